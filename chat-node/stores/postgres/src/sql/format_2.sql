-- Brings the tables from format 1 to format 2; see lib.rs. Several statements, which are one transaction.
SELECT
    set_config('lock_timeout', '1s', true),
    -- Heartbeats wait for this commit, and must not wait for a standby. The next append does.
    set_config('synchronous_commit', 'local', true),
    -- Whoever may use the other tables as their owner may use the new one.
    set_config('role', pg_get_userbyid(relowner), true)
FROM pg_class WHERE oid = 'ROOM.room'::regclass;

-- Nodes that do this at the same time wait for each other here.
UPDATE ROOM.room SET format = 2;

-- One row for each node. Its key changes with every period, so the index leads to the last few versions of the row
-- without passing the older ones. Within a period, updates need no index.
CREATE UNLOGGED TABLE IF NOT EXISTS ROOM.heartbeats (
    incarnation int8 NOT NULL REFERENCES ROOM.nodes ON DELETE CASCADE,
    period int8 NOT NULL,
    beats int8 NOT NULL,
    PRIMARY KEY (incarnation, period)
) WITH (fillfactor = 10);

-- Does what append.sql does, but only locks the shard's row, which makes no new version of it. It is a function
-- because only a second statement sees the entry of the append that the first one waited for.
CREATE OR REPLACE FUNCTION ROOM.append(int4, int8, bytea) RETURNS SETOF int8
LANGUAGE plpgsql
SET lock_timeout = '2s'
SET plan_cache_mode = force_generic_plan
SET enable_seqscan = off
SET enable_sort = off
SET jit = off
AS $$
DECLARE
    counted int8;
BEGIN
    SELECT s.last INTO counted
    FROM ROOM.shards s, ROOM.run r
    WHERE s.shard = $1 AND s.lineage = $2
        AND s.run = r.id AND r.made_in = r.tableoid AND r.started = pg_postmaster_start_time()
    FOR UPDATE OF s;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    -- 0 stands for a shard without entries.
    IF counted = 0 THEN
        UPDATE ROOM.shards SET last = 1 WHERE shard = $1;
    END IF;
    RETURN QUERY
    INSERT INTO ROOM.entries (shard, index, time, payload)
    VALUES (
        $1,
        greatest(counted, (SELECT index FROM ROOM.entries WHERE shard = $1 ORDER BY index DESC LIMIT 1)) + 1,
        (extract(epoch FROM clock_timestamp()) * 1000000)::int8,
        $3
    )
    -- Only a stricter level of isolation leads to a conflict, which the server then reports as such.
    ON CONFLICT DO NOTHING
    RETURNING index;
END
$$;
