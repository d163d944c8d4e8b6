-- Begins a new lineage of a shard with an entry that says so, unless another node was faster.
-- $1 shard, $2 present lineage, $3 new lineage, $4 id of the row in ROOM.run, $5 payload.
WITH locks AS MATERIALIZED (
    SELECT set_config('lock_timeout', '2s', true)
), head AS (
    UPDATE ROOM.shards s SET last = LAST_INDEX + 1, lineage = $3, run = $4
    FROM locks
    WHERE shard = $1 AND lineage = $2 AND run <> $4
    RETURNING last
)
INSERT INTO ROOM.entries (shard, index, time, payload)
SELECT $1, last, (extract(epoch FROM clock_timestamp()) * 1000000)::int8, $5 FROM head
