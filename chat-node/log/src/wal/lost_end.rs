//! The loss of a log's newest segment: its description, and the repair that gives up the lost records.

use std::{io, sync::Arc};

use super::{OpenMode, Wal, WalError, create_first_segment, format::segment_name, marker};

/// The loss of the newest segment, or of a part of it, which a crash cannot explain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}, the newest file of the log, {kind}", segment_name(*.sequence))]
pub struct LostEnd {
    pub sequence: u64,
    pub kind: LossKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LossKind {
    #[error("is missing")]
    Missing,
    #[error("was emptied or overwritten")]
    Erased,
    #[error("was truncated")]
    Truncated,
}

impl LostEnd {
    pub fn file_name(&self) -> String {
        segment_name(self.sequence)
    }
}

impl Wal {
    /// Gives up the lost records of a log that was opened with [`OpenMode::Salvage`], and makes the log writable.
    pub fn accept_loss(&mut self, lost: LostEnd) -> Result<(), WalError> {
        let (disk, last) = (Arc::clone(&self.disk), self.active());
        let file = lost.file_name();
        let repair = || -> io::Result<()> {
            match lost.kind {
                LossKind::Missing => {}
                LossKind::Erased => disk.remove(&file)?,
                LossKind::Truncated => {
                    let mut truncated = disk.open(&file)?;
                    truncated.allocate(last.capacity)?;
                    truncated.sync_data()?;
                }
            }
            marker::remove_others(&*disk, self.options.log_id, last.sequence)
        };
        repair().map_err(|source| WalError::io("accept the loss of", &file, source))?;
        let was_only_segment = lost.kind != LossKind::Truncated && last.sequence == lost.sequence;
        if was_only_segment {
            create_first_segment(&disk, &self.options, lost.sequence)?;
        }
        (*self, _) = Self::open(disk, self.options.clone(), OpenMode::Existing)?;
        Ok(())
    }
}
