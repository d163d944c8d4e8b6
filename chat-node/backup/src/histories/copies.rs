//! Decides whether a later backup contains the data of an expired file, so that the file may be deleted.
//!
//! The later backup may have expired too. It then needs a still later copy, so one copy always remains.

use std::collections::BTreeMap;

use chat_state::ids::{Lineage, Position};

use super::{Candidate, Histories};
use crate::{inventory::StoredBackup, log_archive::Cut, name::BackupName, provenance::Provenance};

/// The backup that is being taken while retention runs.
#[derive(Clone, Copy)]
pub struct NewestBackup<'a> {
    pub name: &'a BackupName,
    /// For each shard of the backup, all lineages with the position of their last event. Empty until the backup is stored.
    ///
    /// Unlike a version vector, this record never drops a lineage, and exists at every feature level.
    pub lineage_ends: &'a [BTreeMap<Lineage, Position>],
}

impl NewestBackup<'_> {
    /// Returns whether the backup's log includes every event up to `cut`.
    fn descends_from(&self, cut: &Cut) -> bool {
        let mut shards = self.lineage_ends.iter().zip(&cut.0);
        self.lineage_ends.len() == cut.0.len()
            && shards.all(|(ends, shard)| ends.get(&shard.lineage).is_some_and(|end| shard.position <= *end))
    }
}

impl Histories<'_> {
    /// Returns whether a later backup of the same room makes `old` redundant.
    ///
    /// That backup must itself contain the changes of `old`, except for those in a timeline that both have in common.
    /// If a file of `old` records no cut, only names and times can be compared.
    pub(crate) fn has_later_copy(&self, old: &Candidate<'_>, newest: NewestBackup<'_>) -> bool {
        let header = old.backup.and_then(|backup| backup.header.as_ref());
        let timeline = old.timeline().filter(|timeline| !timeline.end.0.is_empty());
        let may_be_incomplete = old.backup.is_some_and(|backup| backup.name.is_incomplete);
        self.candidates.iter().any(|later| {
            let copy = later.backup();
            let is_eligible = copy.name.label_and_data_id().0 == newest.name.label_and_data_id().0
                && old.backup.is_none_or(|backup| backup.name < copy.name)
                && (may_be_incomplete || !copy.name.is_incomplete)
                && !copy.is_copy();
            let has_backup = || {
                header.is_none_or(|header| contains(copy, &header.cut, header.provenance.as_ref(), newest))
            };
            let has_timeline = || {
                later.has_same_timeline(old)
                    || timeline.is_none_or(|log| contains(copy, &log.end, log.provenance.as_ref(), newest))
            };
            is_eligible && self.continues(later, old) && has_backup() && has_timeline()
        })
    }
}

/// Returns whether `backup` is known to contain the changes of a file that has the given cut and provenance.
fn contains(
    backup: &StoredBackup,
    cut: &Cut,
    provenance: Option<&Provenance>,
    newest: NewestBackup<'_>,
) -> bool {
    let header = backup.header.as_ref();
    let has_all_events = header.is_some_and(|header| header.cut.covers(cut))
        || (backup.name == *newest.name && newest.descends_from(cut));
    match header.and_then(|header| header.provenance.as_ref()).zip(provenance) {
        Some((own, other)) => {
            own.contains(other) && (has_all_events || own.changes.counts_latest_lineage_of(&other.changes))
        }
        None => has_all_events,
    }
}
