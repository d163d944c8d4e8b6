//! The tables of a room.

use std::sync::atomic::{AtomicBool, Ordering};

use chat_log::{
    log::Reason,
    shared::{opening::OpenError, store::StoreError},
};
use tokio_postgres::types::Type;

use crate::{connection::Connection, error::classify, format::Format};

/// The last entry of the shard `s`, in every format.
const LAST_INDEX: &str =
    "greatest(s.last, (SELECT index FROM ROOM.entries WHERE shard = s.shard ORDER BY index DESC LIMIT 1))";

/// Longest name that PostgreSQL does not cut.
const MAX_NAME: usize = 63;

/// The schema that holds the tables of a room and nothing else.
pub(crate) struct Schema {
    name: String,
    room: String,
    has_second_format: AtomicBool,
}

impl Schema {
    pub(crate) fn new(room: &str) -> Self {
        let plain: String = room
            .chars()
            .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' })
            .collect();
        let mut name = format!("chatroom_{plain}");
        if plain != room || name.len() > MAX_NAME {
            name.truncate(MAX_NAME - 9);
            name = format!("{name}_{:08x}", crc32c::crc32c(room.as_bytes()));
        }
        Self { name, room: room.to_owned(), has_second_format: AtomicBool::new(false) }
    }

    /// The name of the schema, which is also that of the notifications.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The format of the tables, as far as this node knows.
    pub(crate) fn format(&self) -> Format {
        if self.has_second_format.load(Ordering::Relaxed) { Format::Second } else { Format::First }
    }

    /// Records the number of the format that the database reported. It only rises, but answers may be late.
    pub(crate) fn observe_format(&self, number: i32) {
        self.has_second_format.fetch_or(number == Format::Second as i32, Ordering::Relaxed);
    }

    /// Fills the schema's name in where a statement says `ROOM`, and the ends of the shard `s` where it says
    /// `FIRST_INDEX` and `LAST_INDEX`.
    pub(crate) fn sql(&self, statement: &str) -> String {
        statement
            .replace("FIRST_INDEX", include_str!("sql/first_index.sql"))
            .replace("LAST_INDEX", LAST_INDEX)
            .replace("ROOM", &self.name)
    }

    /// Creates the tables if they do not exist, and checks that they belong to this room.
    pub(crate) async fn create(
        &self,
        connection: &Connection,
        shards: u16,
        address: &str,
    ) -> Result<(), OpenError> {
        let failed = |failure| OpenError::from(classify(&failure, address));
        // Works without any permission for the schema.
        let exists = "SELECT count(*) > 0, coalesce(bool_or(EXISTS (SELECT FROM pg_class WHERE relnamespace = n.oid \
         AND relname = 'room')), false) FROM pg_namespace n WHERE nspname = $1";
        let rows = connection.query(exists, &[(&self.name, Type::TEXT)]).await.map_err(failed)?;
        let (has_schema, has_tables) = rows.first().map_or((false, false), |row| (row.get(0), row.get(1)));
        if !has_tables {
            // Nodes that start at the same time wait for each other here.
            let lock = format!("SELECT pg_advisory_xact_lock({});", crc32c::crc32c(self.name.as_bytes()));
            let schema = if has_schema { "" } else { "CREATE SCHEMA IF NOT EXISTS ROOM;" };
            let tables = self.sql(&format!("{lock}{schema}{}", include_str!("sql/tables.sql")));
            let room = self.room.replace('\'', "''");
            let fill =
                self.sql("INSERT INTO ROOM.shards (shard) SELECT generate_series(0, shards) FROM ROOM.room");
            let tables = format!(
                "{tables} INSERT INTO {}.room (name, format, shards) VALUES ('{room}', {}, {shards}) ON CONFLICT \
                 DO NOTHING; {fill} ON CONFLICT DO NOTHING",
                self.name,
                Format::First as i32
            );
            connection.run(&tables).await.map_err(|failure| match classify(&failure, address) {
                StoreError::Refused(Reason::StoreReadOnly, message) => OpenError::Unavailable(format!(
                    "{message}. Nodes create the room's tables: let their user own the database, or create the schema \
                     for it: CREATE SCHEMA {} AUTHORIZATION …",
                    self.name
                )),
                error => error.into(),
            })?;
        }
        self.check(connection, shards, address).await?;
        match connection.run(&self.sql(include_str!("sql/autovacuum.sql"))).await {
            Err(failure) if !failure.is_answer() => Err(failed(failure)),
            // The room works without it, and the next start tries again.
            _ => Ok(()),
        }
    }

    async fn check(&self, connection: &Connection, shards: u16, address: &str) -> Result<(), OpenError> {
        let name = &self.name;
        let unusable = |what: String| Err(OpenError::Unusable(what));
        let select = self.sql("SELECT name, format, shards FROM ROOM.room");
        let rows = connection.query(&select, &[]).await.map_err(|failure| match classify(&failure, address) {
            StoreError::Refused(Reason::StoreReadOnly, message) => OpenError::Unavailable(format!(
                "{message}. It belongs to another user: write that one into the URL, or make this one its owner"
            )),
            error => error.into(),
        })?;
        let Some(row) = rows.first() else {
            return unusable(format!(
                "the schema {name} in the database at {address} has tables, but no room: another program uses it, or a \
                 restore is incomplete"
            ));
        };
        let (room, format, found): (&str, i32, i32) = (row.get(0), row.get(1), row.get(2));
        if room != self.room {
            return unusable(format!(
                "the schema {name} in the database at {address} holds the room {room:?}, not {:?}",
                self.room
            ));
        }
        let newest = Format::Second as i32;
        if !(Format::First as i32..=newest).contains(&format) {
            return unusable(format!(
                "the database at {address} holds this room in format {format}, but this binary knows formats up to \
                 {newest}. Start the version of the binary that wrote it"
            ));
        }
        if found != i32::from(shards) {
            return unusable(format!(
                "the room {room:?} in the database at {address} has {found} shards, but {shards} are configured. The \
                 number of shards is fixed: configure {found}, or name another room"
            ));
        }
        self.observe_format(format);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_room_has_a_schema_of_its_own() {
        let name = |room: &str| Schema::new(room).name;
        assert_eq!(name("lounge"), "chatroom_lounge");
        let uid = "6f8c2f4e-9d1b-4c55-8a53-0f6b0c1a2b3d";
        let names = [uid, "a/b", "a_b", "a-b", "A_b", &"x".repeat(80), &"x".repeat(81)].map(name);
        for (n, one) in names.iter().enumerate() {
            assert!(one.len() <= MAX_NAME, "{one}");
            assert!(one.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_'), "{one}");
            assert!(!names[n + 1..].contains(one), "{one} twice");
        }
    }
}
