//! Derives from a server's settings how durable an acknowledged entry is, and what can still be lost.

use chat_log::log::Durability;

use crate::replication::RequiredReplicas;

/// The server settings that determine whether acknowledged entries can be lost. A field is `None` if the
/// server does not report the setting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DurabilitySettings {
    /// Whether the server keeps an append-only file.
    pub(crate) appendonly: Option<bool>,
    pub(crate) appendfsync: Option<String>,
    pub(crate) no_appendfsync_on_rewrite: Option<bool>,
    /// Whether the server can replay its append-only file (AOF) after a restart.
    ///
    /// Writes from Lua scripts are stored in the AOF as transactions. Many server versions replay them with
    /// the permissions of the `default` user, and skip any write that this user is not allowed to make.
    pub(crate) can_replay_aof: bool,
    pub(crate) maxmemory_policy: Option<String>,
    /// Number of replicas that are connected to the server.
    pub(crate) connected_replicas: u32,
    /// How many replicas must confirm an entry before it is acknowledged.
    pub(crate) required_replicas: RequiredReplicas,
}

impl DurabilitySettings {
    pub(crate) fn durability(&self) -> Durability {
        if self.appendonly != Some(true) || !self.can_replay_aof {
            return Durability::Memory;
        }
        if self.required_replicas.on_disk > 0 {
            return Durability::QuorumFsync;
        }
        let flushes_always = self.appendfsync.as_deref() == Some("always")
            // With `no-appendfsync-on-rewrite`, the server acknowledges writes without fsync during a
            // rewrite.
            && self.no_appendfsync_on_rewrite == Some(false);
        if flushes_always { Durability::LocalFsync } else { Durability::BestEffort }
    }

    /// Returns a warning that describes how acknowledged data can be lost and how to prevent it. Returns
    /// `None` if there is no known risk.
    pub(crate) fn caveat(&self) -> Option<String> {
        let caveats: Vec<&str> = [self.restart_caveat(), self.eviction_caveat(), self.failover_caveat()]
            .into_iter()
            .flatten()
            .collect();
        (!caveats.is_empty()).then(|| caveats.join("; "))
    }

    /// Returns a warning if the server is known to lose data whenever it restarts. A hosted server that hides its
    /// settings may persist the data in another way.
    pub(crate) fn volatility_caveat(&self) -> Option<&'static str> {
        self.restart_caveat().filter(|_| self.appendonly.is_some() && self.durability() == Durability::Memory)
    }

    /// Returns a warning if the persistence settings are unsafe: a restart or host failure can lose data, or
    /// the fsync settings block writes.
    fn restart_caveat(&self) -> Option<&'static str> {
        Some(match (self.appendonly, self.appendfsync.as_deref()) {
            (Some(false), _) => {
                "acknowledged messages are lost when the store restarts, because it keeps no append-only file: set \
                 appendonly yes and appendfsync always in the store"
            }
            (None, _) => {
                "acknowledged messages may be lost when the store restarts, because it does not report whether it keeps \
                 an append-only file: ask its provider for appendonly yes and appendfsync always"
            }
            _ if !self.can_replay_aof => {
                "all messages are lost when the store restarts, because it replays its append-only file as the user \
                 `default`, which has no permission to write: protect that user with a password instead of removing its \
                 permissions"
            }
            (_, Some("no")) if self.required_replicas.on_disk > 0 => {
                "the room accepts no messages, because the store does not confirm that it flushes them: set appendfsync \
                 always or everysec in the store and its replicas"
            }
            _ if self.required_replicas.on_disk > 0 && self.no_appendfsync_on_rewrite == Some(true) => {
                "the room accepts no messages while the store writes a snapshot or rewrites its append-only file: set \
                 no-appendfsync-on-rewrite no in the store and its replicas"
            }
            // Entries are acknowledged only after a confirmed fsync, so the remaining settings do not matter.
            _ if self.required_replicas.on_disk > 0 => return None,
            (_, None) => {
                "messages acknowledged in the last seconds may be lost when the store's host fails, because the store \
                 does not report how it flushes them: give its user the permission +config|get, or ask its provider for \
                 appendfsync always"
            }
            (_, Some("no")) => {
                "messages acknowledged in the last half minute or so are lost when the store's host fails: set \
                 appendfsync always in the store"
            }
            (_, Some("always")) if self.no_appendfsync_on_rewrite != Some(false) => {
                "messages acknowledged while the store rewrites its append-only file are lost when its host fails: set \
                 no-appendfsync-on-rewrite no in the store"
            }
            (_, Some("always")) => return None,
            (_, Some(_)) => {
                "messages acknowledged in the last second or so are lost when the store's host fails: set appendfsync \
                 always in the store"
            }
        })
    }

    /// Returns a warning if the server does not report its `maxmemory-policy`.
    ///
    /// A policy that evicts keys needs no warning, because such a server is rejected when connecting.
    fn eviction_caveat(&self) -> Option<&'static str> {
        self.maxmemory_policy.is_none().then_some(
            "the store does not report whether it evicts keys when its memory is full, which would lose messages: make \
             sure that its maxmemory-policy is noeviction",
        )
    }

    fn failover_caveat(&self) -> Option<&'static str> {
        (self.connected_replicas > 0 && !self.required_replicas.is_enabled()).then_some(
            "a failover of the store can lose the latest acknowledged messages: add ?replicas=1 to its URL to wait for a \
             replica",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn durable() -> DurabilitySettings {
        DurabilitySettings {
            appendonly: Some(true),
            appendfsync: Some("always".to_owned()),
            no_appendfsync_on_rewrite: Some(false),
            can_replay_aof: true,
            maxmemory_policy: Some("noeviction".to_owned()),
            connected_replicas: 0,
            required_replicas: RequiredReplicas::default(),
        }
    }

    #[test]
    fn each_weakness_is_named_with_its_remedy() {
        assert_eq!((durable().durability(), durable().caveat()), (Durability::LocalFsync, None));
        let appendfsync = |value: &str| Some(value.to_owned());
        for (settings, durability, remedy) in [
            (
                DurabilitySettings { appendonly: Some(false), ..durable() },
                Durability::Memory,
                "set appendonly yes",
            ),
            (DurabilitySettings { appendonly: None, ..durable() }, Durability::Memory, "ask its provider"),
            (
                DurabilitySettings { can_replay_aof: false, ..durable() },
                Durability::Memory,
                "with a password",
            ),
            (DurabilitySettings { appendfsync: None, ..durable() }, Durability::BestEffort, "+config|get"),
            (
                DurabilitySettings { appendfsync: appendfsync("no"), ..durable() },
                Durability::BestEffort,
                "half minute",
            ),
            (
                DurabilitySettings { appendfsync: appendfsync("everysec"), ..durable() },
                Durability::BestEffort,
                "last second",
            ),
            (
                DurabilitySettings { no_appendfsync_on_rewrite: Some(true), ..durable() },
                Durability::BestEffort,
                "set no-appendfsync-on-rewrite no",
            ),
            (
                DurabilitySettings { maxmemory_policy: None, ..durable() },
                Durability::LocalFsync,
                "is noeviction",
            ),
            (
                DurabilitySettings { connected_replicas: 1, ..durable() },
                Durability::LocalFsync,
                "a failover of the store",
            ),
        ] {
            let caveat = settings.caveat().expect("a weakness");
            assert!(caveat.contains(remedy), "{caveat}");
            assert_eq!(settings.durability(), durability, "{caveat}");
        }
    }

    #[test]
    fn confirmations_of_replicas_count() {
        let copies = |in_memory, on_disk| DurabilitySettings {
            connected_replicas: 2,
            required_replicas: RequiredReplicas { in_memory, on_disk },
            ..durable()
        };
        assert_eq!((copies(1, 0).durability(), copies(1, 0).caveat()), (Durability::LocalFsync, None));
        let lazy = DurabilitySettings { appendfsync: Some("everysec".to_owned()), ..copies(0, 1) };
        assert_eq!((lazy.durability(), lazy.caveat()), (Durability::QuorumFsync, None));
        let never = DurabilitySettings { appendfsync: Some("no".to_owned()), ..copies(0, 1) };
        let paused = DurabilitySettings { no_appendfsync_on_rewrite: Some(true), ..copies(0, 1) };
        for (settings, remedy) in [(never, "set appendfsync"), (paused, "set no-appendfsync-on-rewrite no")] {
            let caveat = settings.caveat().expect("the room is read-only");
            assert!(caveat.contains(remedy), "{caveat}");
        }
    }

    #[test]
    fn only_a_server_that_reports_no_persistence_is_volatile() {
        for (settings, is_volatile) in [
            (DurabilitySettings { appendonly: Some(false), ..durable() }, true),
            (DurabilitySettings { can_replay_aof: false, ..durable() }, true),
            (DurabilitySettings { appendonly: None, ..durable() }, false),
            (DurabilitySettings { appendfsync: Some("no".into()), ..durable() }, false),
        ] {
            assert_eq!(settings.volatility_caveat().is_some(), is_volatile, "{settings:?}");
        }
    }
}
