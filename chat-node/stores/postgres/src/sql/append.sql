-- Appends an entry with the next index of its shard and the server's time. No row: another lineage, or
-- the server may have lost the end of the log.
-- For format 1. In format 2, it is either right or fails because an entry has that index.
-- $1 shard, $2 lineage, $3 payload.
WITH locks AS MATERIALIZED (
    -- A commit that waits for a standby keeps its rows locked, and its connection remains on the server
    -- after this node has given up. Without this limit, every attempt would add one, until the server
    -- has none left for anybody.
    SELECT set_config('lock_timeout', '2s', true)
), head AS (
    UPDATE ROOM.shards s SET last = last + 1
    FROM locks, ROOM.run r
    WHERE s.shard = $1 AND s.lineage = $2
        AND s.run = r.id AND r.made_in = r.tableoid AND r.started = pg_postmaster_start_time()
    RETURNING s.last
)
INSERT INTO ROOM.entries (shard, index, time, payload)
SELECT $1, last, (extract(epoch FROM clock_timestamp()) * 1000000)::int8, $3 FROM head
RETURNING index
