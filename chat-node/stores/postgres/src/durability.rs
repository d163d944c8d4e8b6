//! Derives the durability of acknowledged appends from the server's settings.

use chat_log::log::Durability;

/// The PostgreSQL settings that affect durability, as reported by the server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DurabilitySettings {
    pub(crate) fsync: String,
    pub(crate) synchronous_commit: String,
    pub(crate) synchronous_standby_names: String,
    /// Number of connected standbys and other receivers of the write-ahead log.
    pub(crate) replica_count: i64,
}

/// The SQL select list that reads the durability settings as text, in the order expected by
/// [`DurabilitySettings::from_columns`].
pub(crate) const SETTINGS_COLUMNS: &str = "current_setting('fsync'), current_setting('synchronous_commit'), \
     current_setting('synchronous_standby_names'), (SELECT count(*) FROM pg_stat_get_wal_senders())::text";

/// The synchronous standby name that identifies a database hosted by Neon.
///
/// Neon replicates the write-ahead log to several hosts. Its databases are therefore durable even though they
/// have no local disk and run with `fsync` off.
const NEON_STANDBY_NAME: &str = "walproposer";

/// The durability of acknowledged appends, with an optional warning that says what can be lost and which
/// setting to change.
pub(crate) type DurabilityGuarantee = (Durability, Option<String>);

impl DurabilitySettings {
    pub(crate) fn from_columns([fsync, commit, standbys, replicas]: [String; 4]) -> Self {
        Self {
            fsync,
            synchronous_commit: commit,
            synchronous_standby_names: standbys,
            replica_count: replicas.parse().unwrap_or_default(),
        }
    }

    pub(crate) fn guarantee(&self) -> DurabilityGuarantee {
        let has_standbys = !self.synchronous_standby_names.trim().is_empty();
        if self.synchronous_standby_names.contains(NEON_STANDBY_NAME) {
            return (Durability::QuorumFsync, None);
        }
        let (durability, caveat) = match (&*self.fsync, &*self.synchronous_commit, has_standbys) {
            ("off", ..) => (
                Durability::Memory,
                "a failure of the database's host can damage or lose everything: set fsync to on",
            ),
            (_, "off", _) => (
                Durability::BestEffort,
                "messages acknowledged in the last second or so are lost when the database crashes: set \
                 synchronous_commit to on",
            ),
            (_, "on" | "remote_apply", true) => return (Durability::QuorumFsync, None),
            (_, "remote_write", true) => (
                Durability::LocalFsync,
                "standbys acknowledge messages before they are on their disks: set synchronous_commit to on",
            ),
            (_, _, true) => (
                Durability::LocalFsync,
                "commits do not wait for the synchronous standbys, so a failover can lose the latest acknowledged \
                 messages: set synchronous_commit to on",
            ),
            (_, _, false) if self.replica_count > 0 => (
                Durability::LocalFsync,
                "the database's standbys replicate asynchronously, so a failover can lose the latest acknowledged messages: \
                 set synchronous_standby_names",
            ),
            (_, _, false) => return (Durability::LocalFsync, None),
        };
        (durability, Some(caveat.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_that_loses_messages_is_reported() {
        for (fsync, commit, standbys, replicas, durability, to_change) in [
            ("on", "on", "", "0", Durability::LocalFsync, ""),
            ("on", "on", "", "1", Durability::LocalFsync, "set synchronous_standby_names"),
            ("on", "on", "ANY 1 (a, b)", "2", Durability::QuorumFsync, ""),
            ("on", "remote_apply", "a", "1", Durability::QuorumFsync, ""),
            ("on", "remote_write", "a", "1", Durability::LocalFsync, "set synchronous_commit to on"),
            ("on", "local", "a", "1", Durability::LocalFsync, "set synchronous_commit to on"),
            ("on", "off", "a", "1", Durability::BestEffort, "set synchronous_commit to on"),
            ("off", "on", "a", "1", Durability::Memory, "set fsync to on"),
            ("off", "on", "walproposer", "0", Durability::QuorumFsync, ""),
        ] {
            let settings = [fsync, commit, standbys, replicas].map(ToOwned::to_owned);
            let (found, caveat) = DurabilitySettings::from_columns(settings).guarantee();
            assert_eq!(found, durability, "{fsync}, {commit}, {standbys}, {replicas}");
            assert!(caveat.as_deref().unwrap_or("").ends_with(to_change), "{caveat:?}");
            assert_eq!(caveat.is_none(), to_change.is_empty(), "{caveat:?}");
        }
    }
}
