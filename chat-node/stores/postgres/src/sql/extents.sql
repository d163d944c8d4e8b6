-- Last entry, last entry in the snapshot, first entry, and the time of the last entry of each shard.
WITH ends AS MATERIALIZED (
    SELECT s.shard, s.snapshot, LAST_INDEX AS last FROM ROOM.shards s
)
SELECT
    s.last,
    s.snapshot,
    (FIRST_INDEX),
    (SELECT e.time FROM ROOM.entries e WHERE e.shard = s.shard AND e.index = s.last)
FROM ends s
ORDER BY s.shard
