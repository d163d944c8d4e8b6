-- Deletes the entries and files of shards that no node has used, and resets their counters.
-- $1 shards.
WITH deleted_entries AS (
    DELETE FROM ROOM.entries WHERE shard = ANY ($1)
), deleted_files AS (
    DELETE FROM ROOM.files WHERE shard = ANY ($1)
)
UPDATE ROOM.shards SET last = 0, snapshot = 0, snapshot_name = '' WHERE shard = ANY ($1)
