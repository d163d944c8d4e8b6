//! Decides whether a node continues after its write-ahead log has lost its newest file.

use std::sync::Arc;

use chat_log::{
    cause::Cause,
    disk::Disk,
    identity::Identity,
    wal::{LossKind, WalError, WalOptions},
};

use super::{DataDir, DataDirError, unsafe_recovery::FindConsistentCut};

#[derive(Debug, thiserror::Error)]
#[error("the remaining files do not contain the state of shard {0}")]
struct ShardLost(u16);

impl DataDir {
    /// Gives up the lost entries of the write-ahead log's newest file, as an administrator has requested. Only
    /// reads the log unless that file is lost and is named `file`.
    ///
    /// This also works for the data directory of a local log.
    pub fn accept_loss_of(
        file: &str,
        disk: Arc<dyn Disk>,
        identity: &Identity,
        consistent_cut: &FindConsistentCut,
    ) -> Result<(), DataDirError> {
        let mut data_dir = Self::read(disk, identity, &WalOptions::new(0))?;
        let Some(lost) = data_dir.report.lost_end.filter(|lost| lost.file_name() == file) else {
            return Ok(());
        };
        let unsalvageable = |reason: Cause| DataDirError::Unsalvageable { lost, reason };
        if let Some(group) = (0..=identity.shards).find(|group| !data_dir.can_restart(*group)) {
            return Err(unsalvageable(ShardLost(group).into()));
        }
        // The remaining entries are a prefix of the log, but a snapshot may refer to lost entries of another shard.
        data_dir.find_consistent_cut(consistent_cut)?.map_err(unsalvageable)?;
        data_dir.wal.accept_loss(lost)?;
        tracing::warn!(
            "{lost}. The node continues without the lost entries, as an administrator has requested"
        );
        data_dir.align_with_snapshots()
    }

    /// Fails if the write-ahead log has lost its end, unless other voters can send the entries again.
    pub(super) fn accept_replicated_loss(&mut self) -> Result<(), DataDirError> {
        let Some(lost) = self.report.lost_end else { return Ok(()) };
        // The earlier files are then a complete older state, which rollback protection handles.
        let is_rolled_back =
            lost.kind != LossKind::Truncated && self.logs.iter().any(|log| log.vote.is_some());
        let may_be_only_copy = (0..=self.identity.shards).any(|group| self.is_sole_voter(group));
        if !is_rolled_back || may_be_only_copy {
            return Err(WalError::LostEnd(lost).into());
        }
        tracing::warn!("{lost}. This member copies the lost entries from the other members");
        Ok(self.wal.accept_loss(lost)?)
    }

    fn can_restart(&self, group: u16) -> bool {
        let log = &self.logs[usize::from(group)];
        match self.identity.cluster {
            Some(_) => self.is_sole_voter(group) || log.vote.is_some(),
            None => log.last().is_some() || self.snapshots[usize::from(group)].is_some(),
        }
    }
}
