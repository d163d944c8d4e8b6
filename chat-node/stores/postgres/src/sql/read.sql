-- Entries of all shards from the last ones on that this node has read. Those come again, without payload,
-- to show that they are still the same.
-- $1 shards, $2 the last index that was read of each, $3 most entries of a shard.
SELECT e.shard, e.index, e.time, CASE WHEN e.index > p.after THEN e.payload END
FROM unnest($1::int4[], $2::int8[]) p (shard, after)
CROSS JOIN LATERAL (
    SELECT * FROM ROOM.entries e
    WHERE e.shard = p.shard AND e.index >= p.after
    ORDER BY e.index LIMIT $3
) e
ORDER BY e.shard, e.index
