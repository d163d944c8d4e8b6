//! A timeline: a sequence of log files without a gap, and the manifest that describes it.
//!
//! The manifest is `log/NAME.json`, and the log files are in `log/NAME/`. The manifest is rewritten after each
//! log file, so a restore notices if the newest files are missing. It contains no chat data and is never
//! encrypted, so the archiver can resume without the private key. `recovery.rs` handles a manifest that is
//! missing or out of date.

use std::fmt;

use chat_state::directory::DataId;
use contract::{
    backup::EXTENSION,
    log_archive::{ArchiveGap, DIRECTORY},
};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Cut, FORMAT, LogFile, LogFileName};
use crate::{
    name::{BackupName, Label},
    provenance::Provenance,
    storage::{BackupStorage, StorageError},
};

pub(crate) const MANIFEST_EXTENSION: &str = ".json";

/// The name of a timeline, such as `20261225T030000Z-5f3a9c1e-id_1a2b3c4d`. Like the name of a backup, it
/// consists of a time, the room's label and the data ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TimelineName(BackupName);

impl TimelineName {
    pub fn new(started_at: Timestamp, label: Option<Label>, data_id: DataId) -> Self {
        Self(BackupName::new(started_at, label).with_data_id(Some(&data_id.to_string())))
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let name = BackupName::parse(&format!("{name}{EXTENSION}"))?;
        name.label_and_data_id().1.is_some().then_some(Self(name))
    }

    /// Returns when the timeline started, truncated to whole seconds.
    pub fn started_at(&self) -> Timestamp {
        self.0.taken_at
    }

    /// Returns the room's label, including the data ID.
    pub fn label(&self) -> Option<&Label> {
        self.0.label.as_ref()
    }

    /// Returns whether `backup` belongs to the same room, and was taken after the timeline started.
    pub fn precedes(&self, backup: &BackupName) -> bool {
        backup.label == self.0.label && self.started_at() < backup.taken_at
    }

    pub(crate) fn data_id(&self) -> DataId {
        self.0.data_id().expect("the name of a timeline has a data ID")
    }

    pub(crate) fn directory(&self) -> String {
        format!("{DIRECTORY}/{self}")
    }

    pub(crate) fn manifest_path(&self) -> String {
        self.directory() + MANIFEST_EXTENSION
    }

    pub(super) fn file_path(&self, file: impl fmt::Display) -> String {
        format!("{}/{file}", self.directory())
    }
}

impl fmt::Display for TimelineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.to_string().trim_end_matches(EXTENSION))
    }
}

impl TryFrom<String> for TimelineName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Self::parse(&name).ok_or_else(|| format!("{name:?} is not the name of a timeline"))
    }
}

impl From<TimelineName> for String {
    fn from(name: TimelineName) -> Self {
        name.to_string()
    }
}

/// The manifest of a timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Timeline {
    pub format: u8,
    pub name: TimelineName,
    pub data_id: DataId,
    /// The gap that precedes this timeline. `None` for a room's first timeline.
    pub gap: Option<ArchiveGap>,
    /// The backup that the archiver took for this timeline. `None` until that backup is stored.
    pub base: Option<BaseBackup>,
    pub file_count: u64,
    /// The time of the newest archived entry, or the start of the timeline if it has no entries.
    pub until: Timestamp,
    /// Whether the newest log file is encrypted.
    pub is_encrypted: bool,
    /// The [fingerprint](crate::encryption::Recipients::fingerprint) of the keys to which the files are encrypted.
    /// `None` if they are not encrypted, or if the archiver did not record its keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recipients: Option<String>,
    /// The cut before the first entry.
    pub start: Cut,
    /// The cut after the newest archived entry.
    pub end: Cut,
    /// The provenance of the room's data at `end`. `None` below feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provenance: Option<Provenance>,
}

/// The backup that the archiver takes at the start of a timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseBackup {
    /// File name of the backup.
    pub name: String,
    /// The time of the newest entry that the backup includes.
    pub time: Timestamp,
}

impl Timeline {
    pub fn new(name: TimelineName, data_id: DataId, start: Cut, gap: Option<ArchiveGap>) -> Self {
        Self {
            format: FORMAT,
            until: name.started_at(),
            name,
            data_id,
            gap,
            base: None,
            file_count: 0,
            is_encrypted: false,
            recipients: None,
            end: start.clone(),
            start,
            provenance: None,
        }
    }

    /// Stores the manifest.
    pub fn save(&self, storage: &dyn BackupStorage) -> Result<(), StorageError> {
        storage.put(&self.name.manifest_path(), &serde_json::to_vec(self).expect("a manifest is plain data"))
    }

    /// Stores the next log file, whose entries end at `through`, and then the manifest. Returns the new manifest.
    ///
    /// Two archivers that run at the same time can use a number twice. Both files contain valid entries, and a
    /// replay skips the duplicates.
    pub fn append(
        &self,
        storage: &dyn BackupStorage,
        file: &LogFile,
        through: &Cut,
        provenance: Option<&Provenance>,
    ) -> Result<Self, StorageError> {
        storage.put(&self.name.file_path(file.name), &file.bytes)?;
        let LogFileName { number, until, is_encrypted, .. } = file.name;
        let extended = Self {
            file_count: number,
            until,
            is_encrypted,
            end: through.clone(),
            provenance: provenance.cloned(),
            ..self.clone()
        };
        extended.save(storage)?;
        Ok(extended)
    }

    /// Returns the latest time to which this timeline can restore the room.
    pub fn latest_time(&self) -> Timestamp {
        self.base.as_ref().map_or(self.until, |base| base.time.max(self.until))
    }
}
