//! A candidate for a restore: a backup together with the timeline that continues it.

use chat_state::{directory::DataId, provenance::Restores};
use contract::backup::History;
use jiff::Timestamp;

use super::lineage_time;
use crate::{
    inventory::StoredBackup,
    log_archive::{Cut, StoredTimeline, Timeline, format_time},
    name::{Label, TIME_FORMAT},
    provenance::Provenance,
};

/// The data that a backup and the timeline after it contain. At least one of the two is present.
#[derive(Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) backup: Option<&'a StoredBackup>,
    pub(crate) stored_timeline: Option<&'a StoredTimeline>,
    /// The time of the newest data.
    pub(crate) until: Timestamp,
    pub(crate) provenance: Option<Provenance>,
    /// Whether the backup has no header, and might belong to another timeline instead.
    pub(super) is_ambiguous: bool,
}

impl<'a> Candidate<'a> {
    pub(super) fn new(backup: Option<&'a StoredBackup>, stored_timeline: Option<&'a StoredTimeline>) -> Self {
        let taken_at = backup.map(|backup| backup.taken_at);
        let archived_until = stored_timeline.map(|stored| stored.timeline.latest_time());
        let until = taken_at.max(archived_until).expect("there is a backup or a timeline");
        let header = backup.and_then(|backup| backup.header.as_ref());
        let of_backup = header.and_then(|header| header.provenance.clone());
        let provenance = match stored_timeline {
            None => of_backup,
            Some(StoredTimeline { timeline, has_exact_end, .. }) => match (of_backup, &timeline.provenance) {
                (Some(mut merged), Some(archived)) => {
                    merged.changes.merge(&archived.changes);
                    Some(merged)
                }
                (of_backup @ Some(_), None) => {
                    let covers_end =
                        *has_exact_end && header.is_some_and(|own| own.cut.covers(&timeline.end));
                    of_backup.filter(|_| covers_end || timeline.file_count == 0)
                }
                (None, archived) => archived.clone().filter(|_| archived_until >= taken_at),
            },
        };
        Self { backup, stored_timeline, until, provenance, is_ambiguous: false }
    }

    /// Returns the backup. Must not be called for an [orphan](super::Histories::orphans).
    pub(crate) fn backup(&self) -> &'a StoredBackup {
        self.backup.expect("only an orphan has no backup")
    }

    pub(crate) fn timeline(&self) -> Option<&'a Timeline> {
        self.stored_timeline.map(|stored| &stored.timeline)
    }

    pub(crate) fn data_id(&self) -> Option<DataId> {
        self.timeline().map(|timeline| timeline.data_id).or_else(|| self.backup?.name.data_id())
    }

    pub(super) fn label(&self) -> Option<&'a Label> {
        self.backup.map_or_else(|| self.timeline()?.name.label(), |backup| backup.name.label.as_ref())
    }

    /// Returns the restores that the data has gone through. The backup records them even if the changes in its timeline
    /// are unknown.
    pub(crate) fn restores(&self) -> Option<&Restores> {
        let of_backup = || self.backup?.header.as_ref()?.provenance.as_ref();
        self.provenance.as_ref().or_else(of_backup).map(|provenance| &provenance.restores)
    }

    /// Returns a cut with the lineages of this candidate's log, if any file records them.
    pub(super) fn cut(&self) -> Option<&'a Cut> {
        let of_timeline = || self.timeline().map(|timeline| &timeline.start).filter(|cut| !cut.0.is_empty());
        self.backup.and_then(|backup| Some(&backup.header.as_ref()?.cut)).or_else(of_timeline)
    }

    pub(crate) fn has_same_timeline(&self, other: &Self) -> bool {
        self.timeline().zip(other.timeline()).is_some_and(|(own, other)| own.name == other.name)
    }

    /// Returns whether both candidates are known to come from one uninterrupted log.
    pub(crate) fn has_same_log(&self, other: &Self) -> bool {
        let has_same_lineages =
            self.cut().zip(other.cut()).is_some_and(|(own, other)| own.has_same_lineages(other));
        self.has_same_timeline(other)
            || (self.data_id() == other.data_id() && has_same_lineages && !self.contradicts(other))
    }

    /// Returns whether two candidates have the same lineages, but cannot come from the same log. Their version vectors
    /// are then not comparable.
    ///
    /// This happens if a rollback starts no lineage: with Raft members from before release 0.7.0, or if the memory of
    /// the chat nodes is rolled back too.
    pub(crate) fn contradicts(&self, other: &Self) -> bool {
        self.lacks_end_of(other) || other.lacks_end_of(self)
    }

    /// Returns whether this candidate started after the end of `earlier` in the same lineages, and yet has fewer
    /// entries or changes.
    fn lacks_end_of(&self, earlier: &Self) -> bool {
        let start = match (self.timeline(), self.backup) {
            (Some(timeline), _) => {
                timeline.gap.as_ref().map(|_| (timeline.name.started_at(), &timeline.start))
            }
            (None, backup) => backup.and_then(|backup| Some((backup.taken_at, &backup.header.as_ref()?.cut))),
        };
        let end = earlier.timeline().map(|timeline| &timeline.end).or_else(|| earlier.cut());
        let provenances = self.provenance.as_ref().zip(earlier.provenance.as_ref());
        start.zip(end).is_some_and(|((started_at, start), end)| {
            let is_later = !self.has_same_timeline(earlier) && started_at > earlier.until;
            is_later
                && self.data_id() == earlier.data_id()
                && start.has_same_lineages(end)
                && (!start.covers(end) || provenances.is_some_and(|(own, other)| !own.contains(other)))
        })
    }

    /// Returns whether this candidate's log is known to be in an earlier lineage than the log of `other`.
    pub(super) fn has_earlier_lineage_than(&self, other: &Self) -> bool {
        self.cut().zip(other.cut()).is_some_and(|(own, other)| {
            own.0.iter().zip(&other.0).any(|(own, other)| own.lineage < other.lineage)
        })
    }

    /// Returns whether the backup has no data from users, and the timeline adds none.
    pub(crate) fn is_unused(&self) -> bool {
        let header = self.backup.and_then(|backup| backup.header.as_ref());
        header.is_some_and(|header| {
            header.is_unused && self.provenance.is_some() && header.provenance == self.provenance
        })
    }

    /// Returns whether both candidates were written by one room, without a restore or a data loss in between.
    pub(crate) fn has_same_room(&self, other: &Self) -> bool {
        let last_restore = |candidate: &Self| candidate.restores().and_then(Restores::last_lineage);
        self.label() == other.label() && last_restore(self) == last_restore(other)
    }

    /// Returns the key that decides between two candidates with the same changes. The choice of the latest explicit
    /// restore comes first, and then the time.
    pub(super) fn rank(&self) -> impl Ord + use<'a> {
        (self.restores().and_then(|restores| restores.discarded.lineage), self.order_in_time())
    }

    /// Returns a key that orders candidates by time. It is unique within a directory.
    pub(super) fn order_in_time(&self) -> impl Ord + use<'a> {
        let backup =
            self.backup.map(|backup| (backup.taken_at, &backup.name, !backup.is_copy(), &backup.file));
        (self.until, !self.is_ambiguous, backup, self.timeline().map(|timeline| &timeline.name))
    }

    /// Returns the name of an orphan's base backup, if it had one.
    pub(super) fn lost_base(&self) -> Option<&'a String> {
        Some(&self.timeline()?.base.as_ref()?.name)
    }

    /// Returns the name by which an administrator confirms that this history may be discarded.
    pub(crate) fn history_name(&self) -> String {
        match self.restores().and_then(Restores::last_lineage) {
            Some(lineage) => format!("restored-{}", lineage_time(lineage).strftime(TIME_FORMAT)),
            None => self.label().map_or_else(|| "unlabelled".to_owned(), Label::to_string),
        }
    }

    /// Describes the history that ends with this candidate, with the number of changes that `other` lacks.
    pub(crate) fn describe(&self, other: Option<&Self>) -> History {
        let other =
            other.filter(|other| !self.contradicts(other)).and_then(|other| other.provenance.as_ref());
        History {
            name: self.history_name(),
            backup: self
                .backup
                .map(|backup| &backup.file)
                .or_else(|| self.lost_base())
                .cloned()
                .unwrap_or_default(),
            until: format_time(self.until),
            changes: self
                .provenance
                .as_ref()
                .zip(other)
                .and_then(|(own, other)| own.count_missing_from(other)),
        }
    }
}
