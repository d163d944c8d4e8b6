-- Makes sure that there is a valid row in ROOM.run. Several statements, which are one transaction.
SELECT set_config('lock_timeout', '2s', true);

-- What was committed before a restart is visible even if no standby has it yet. This commit waits for the
-- standbys, and so for everything before it.
UPDATE ROOM.shards SET snapshot = snapshot WHERE shard = 0;

INSERT INTO ROOM.run AS r (id, made_in)
VALUES (floor(random() * 9007199254740991)::int8, 'ROOM.run'::regclass)
ON CONFLICT (one) DO UPDATE
SET id = excluded.id, made_in = excluded.made_in, started = excluded.started, leader = ''
WHERE r.made_in <> excluded.made_in OR r.started <> excluded.started;

-- Before its first entry, a shard can have lost nothing.
UPDATE ROOM.shards s SET run = r.id FROM ROOM.run r WHERE s.last = 0 AND s.run <> r.id;
