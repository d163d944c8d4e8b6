-- $1 shard, $2 name, $3 piece.
WITH settings AS MATERIALIZED (
    -- Heartbeats use the same connection, so this waits for no disk or standby, and hardly for a lock. A deletion that
    -- fails, or that a crash takes back, is repeated.
    SELECT set_config('synchronous_commit', 'off', true), set_config('lock_timeout', '200ms', true)
)
DELETE FROM ROOM.files USING settings WHERE shard = $1 AND name = $2 AND piece = $3
