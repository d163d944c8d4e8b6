-- What the schema holds: one row.
CREATE TABLE IF NOT EXISTS ROOM.room (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    name text NOT NULL,
    format int4 NOT NULL,
    shards int4 NOT NULL
);

-- The end of each shard's log. Pages keep space, so that updates need no index.
CREATE TABLE IF NOT EXISTS ROOM.shards (
    shard int4 PRIMARY KEY,
    lineage int8 NOT NULL DEFAULT 0,
    -- The row in ROOM.run under which the lineage began.
    run int8 NOT NULL DEFAULT 0,
    -- In format 2, later entries may exist.
    last int8 NOT NULL DEFAULT 0,
    -- Last entry that the newest snapshot covers, and the name of that snapshot in ROOM.files.
    snapshot int8 NOT NULL DEFAULT 0,
    snapshot_name text NOT NULL DEFAULT ''
) WITH (fillfactor = 10);

CREATE TABLE IF NOT EXISTS ROOM.entries (
    shard int4 NOT NULL,
    index int8 NOT NULL,
    -- Microseconds since 1970, by the server's clock.
    time int8 NOT NULL,
    payload bytea NOT NULL,
    PRIMARY KEY (shard, index)
);
ALTER TABLE ROOM.entries ALTER payload SET STORAGE EXTERNAL;

-- Snapshots and parts of the history, in pieces. Uploads become active with their snapshot.
CREATE TABLE IF NOT EXISTS ROOM.files (
    shard int4 NOT NULL,
    name text NOT NULL,
    piece int4 NOT NULL,
    active boolean NOT NULL DEFAULT false,
    uploaded timestamptz NOT NULL DEFAULT now(),
    content bytea NOT NULL,
    PRIMARY KEY (shard, name, piece)
);
ALTER TABLE ROOM.files ALTER content SET STORAGE EXTERNAL;

-- Identifies an uninterrupted run of the server; see lib.rs.
CREATE UNLOGGED TABLE IF NOT EXISTS ROOM.run (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    id int8 NOT NULL,
    -- The id of this table, which differs after a restore.
    made_in oid NOT NULL,
    started timestamptz NOT NULL DEFAULT pg_postmaster_start_time(),
    leader text NOT NULL DEFAULT ''
);

CREATE UNLOGGED TABLE IF NOT EXISTS ROOM.nodes (
    incarnation int8 PRIMARY KEY,
    beats int8 NOT NULL
) WITH (fillfactor = 10);
