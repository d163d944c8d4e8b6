//! Selects the access policy that is in force: the newer of the log's policy and this node's.
//!
//! A node's own policy applies before it is committed, so that an unavailable log does not delay a revocation.

use chat_state::access::{AccessPolicy, PolicyVersion};

use crate::room::RoomView;

impl RoomView {
    /// Returns the policy in force. Every decision on access reads this, and not the node's configuration.
    pub(crate) fn access(&self) -> &AccessPolicy {
        let now_ms = self.file_comparison_time_ms();
        match self.replicas.directory().access_policy() {
            Some((version, policy)) if !self.configured_policy_version().supersedes(version, now_ms) => {
                policy
            }
            _ => &self.config.access,
        }
    }

    /// Returns the version of this node's policy. A file without a revision is ordered by its time alone.
    pub(crate) fn configured_policy_version(&self) -> PolicyVersion {
        let stored_revision = self.replicas.directory().access_policy().map(|(version, _)| version.revision);
        PolicyVersion {
            revision: self.config.revision.or(stored_revision).unwrap_or_default(),
            changed_at: self.config.changed_at,
        }
    }

    /// Returns the time after which a stored file time lies in the future. This node's clock may be behind the log's.
    pub(crate) fn file_comparison_time_ms(&self) -> u64 {
        self.now.unix_ms.max(self.replicas.directory().time_ms())
    }

    /// Returns whether another node has loaded a later revision of the configuration, and the feature level is too low
    /// for the log to have its policy.
    pub(crate) fn lacks_latest_policy(&self) -> bool {
        let directory = self.replicas.directory();
        directory.access_policy().is_none()
            && self.config.revision.is_some_and(|revision| revision < directory.settings().revision)
    }

    /// Returns whether this node's configuration has a webhook that the policy in force has removed or moved.
    pub(crate) fn is_hook_outdated(&self, hook: &str) -> bool {
        self.config.access.hook_channels.get(hook) != self.access().hook_channels.get(hook)
    }
}
