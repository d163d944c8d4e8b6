-- Invalidates the row in ROOM.run, unless a later lineage has begun or is about to begin.
-- $1 the lineage of the directory shard that the caller knows.
UPDATE ROOM.run r SET made_in = 0
FROM ROOM.shards s
WHERE s.shard = 0 AND s.run = r.id AND s.lineage <= $1
