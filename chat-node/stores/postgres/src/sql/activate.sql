-- Puts an uploaded snapshot into use and renames the files that it makes obsolete; or changes nothing. Returns
-- the last entry that the previous snapshot covered.
-- $1 shard, $2 lineage, $3 last entry that it covers, $4 names of its files, $5 its own name.
WITH locks AS MATERIALIZED (
    SELECT set_config('lock_timeout', '2s', true)
), head AS (
    -- The counter must not fall behind the entries that are kept: append.sql would find their indexes free.
    UPDATE ROOM.shards s SET last = greatest(s.last, $3), snapshot = $3, snapshot_name = $5
    FROM locks, (SELECT snapshot FROM ROOM.shards WHERE shard = $1) previous
    WHERE s.shard = $1 AND s.lineage = $2 AND s.snapshot < $3 AND LAST_INDEX >= $3
        -- After waiting for another activation, this statement would still see the files that that one has renamed.
        AND s.snapshot = previous.snapshot
        AND (SELECT count(DISTINCT name) FROM ROOM.files WHERE shard = $1 AND name = ANY ($4)) = cardinality($4)
    RETURNING previous.snapshot
), used AS (
    UPDATE ROOM.files SET active = true FROM head WHERE shard = $1 AND name = ANY ($4) AND NOT active
), unused AS (
    -- Under these names, the files are gone for every node, and obsolete.rs deletes them. Uploads of a node that died
    -- before this step stay for ten minutes.
    UPDATE ROOM.files SET name = concat('obsolete-', $3, '-', name), active = false FROM head
    WHERE shard = $1 AND name <> ALL ($4) AND name NOT LIKE 'obsolete-%'
        AND (active OR uploaded < now() - interval '10 minutes')
)
SELECT snapshot FROM head
