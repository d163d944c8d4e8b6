//! A timeline: a sequence of log files without a gap, and the manifest that describes it.
//!
//! The manifest is `log/NAME.json`, and the log files are in `log/NAME/`. The manifest is rewritten after each
//! log file, so a restore notices if the newest files are missing. It contains no chat data and is never
//! encrypted, so the archiver can resume without the private key.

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
    storage::{BackupStorage, StorageError},
};

pub(super) const MANIFEST_EXTENSION: &str = ".json";
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// The name of a timeline, such as `20261225T030000Z-5f3a9c1e-id_1a2b3c4d`. Like the name of a backup, it
/// consists of a time, the room's label and the data ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TimelineName(BackupName);

impl TimelineName {
    pub fn new(started_at: Timestamp, label: Option<Label>, data_id: DataId) -> Self {
        Self(BackupName::new(started_at, label).with_data_id(Some(&data_id.to_string())))
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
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

    pub(super) fn has_data_id_of(&self, backup: &BackupName) -> bool {
        self.0.label_and_data_id().1 == backup.label_and_data_id().1
    }

    pub(super) fn directory(&self) -> String {
        format!("{DIRECTORY}/{self}")
    }

    pub(super) fn manifest_path(&self) -> String {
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
    /// The cut before the first entry.
    pub start: Cut,
    /// The cut after the newest archived entry.
    pub end: Cut,
}

/// The backup that the archiver takes at the start of a timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseBackup {
    /// File name of the backup.
    pub name: String,
    /// The time of the newest entry that the backup includes.
    pub time: Timestamp,
}

/// An element of a timeline's sequence of log files.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileSlot {
    /// The name of the file. For missing files, the name is derived from the neighbouring files: it has the
    /// first missing number, and spans the time of all missing files.
    pub(super) name: LogFileName,
    /// The number of consecutive missing files, or 0 if the file exists.
    pub(super) missing_count: u64,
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
            end: start.clone(),
            start,
        }
    }

    /// Reads a manifest. The inner error describes a manifest that is missing or unusable.
    pub(super) fn load(
        storage: &dyn BackupStorage,
        name: &TimelineName,
    ) -> Result<Result<Self, String>, StorageError> {
        let path = name.manifest_path();
        let decoded = match storage.read(&path, MAX_MANIFEST_BYTES)? {
            Some(bytes) => Self::decode(&bytes, name),
            None => Err("is missing".to_owned()),
        };
        Ok(decoded.map_err(|problem| format!("{} {problem}", storage.location(&path))))
    }

    fn decode(bytes: &[u8], expected_name: &TimelineName) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Versioned {
            format: u8,
        }
        let damaged = |error| format!("is damaged: {error}");
        let Versioned { format } = serde_json::from_slice(bytes).map_err(damaged)?;
        if format != FORMAT {
            return Err(format!(
                "has format {format}, but this binary reads format {FORMAT}: use a newer version"
            ));
        }
        let timeline: Self = serde_json::from_slice(bytes).map_err(damaged)?;
        if timeline.name != *expected_name {
            return Err(format!("belongs to another room or timeline ({})", timeline.name));
        }
        Ok(timeline)
    }

    /// Stores the manifest.
    pub fn save(&self, storage: &dyn BackupStorage) -> Result<(), StorageError> {
        storage.put(&self.name.manifest_path(), &serde_json::to_vec(self).expect("a manifest is plain data"))
    }

    /// Stores the next log file, whose entries end at `through`, and then the manifest. Returns the new manifest.
    ///
    /// A crash between the two writes leaves a file whose number is used again. Both files contain valid
    /// entries, and a replay skips the duplicates.
    pub fn append(
        &self,
        storage: &dyn BackupStorage,
        file: &LogFile,
        through: &Cut,
    ) -> Result<Self, StorageError> {
        storage.put(&self.name.file_path(file.name), &file.bytes)?;
        let LogFileName { number, until, is_encrypted, .. } = file.name;
        let extended = Self { file_count: number, until, is_encrypted, end: through.clone(), ..self.clone() };
        extended.save(storage)?;
        Ok(extended)
    }

    /// Returns the latest time to which this timeline can restore the room.
    pub fn latest_time(&self) -> Timestamp {
        self.base.as_ref().map_or(self.until, |base| base.time.max(self.until))
    }

    /// Returns whether both timelines have the same label, but belong to different lineages of the log.
    pub(super) fn diverges_from(&self, other: &Self) -> bool {
        self.name.label() == other.name.label() && !self.start.has_same_lineages(&other.start)
    }

    /// Lists the timeline's log files in order, with one slot for each run of missing files.
    pub(super) fn list_files(&self, storage: &dyn BackupStorage) -> Result<Vec<FileSlot>, StorageError> {
        let entries = storage.entries_in(&self.name.directory())?;
        let mut files: Vec<_> = entries.iter().filter_map(|entry| LogFileName::parse(&entry.name)).collect();
        files.retain(|file| file.number <= self.file_count);
        files.sort();
        // A placeholder for the next file reveals missing files at the end of the timeline.
        files.push(LogFileName {
            number: self.file_count.saturating_add(1),
            after: self.until,
            until: self.until,
            is_encrypted: self.is_encrypted,
        });
        let mut slots = Vec::with_capacity(files.len());
        let mut next_number = 1;
        let mut after = self.name.started_at();
        for file in files {
            if file.number > next_number {
                let name = LogFileName { number: next_number, after, until: file.after, ..file };
                slots.push(FileSlot { name, missing_count: file.number - next_number });
            }
            slots.push(FileSlot { name: file, missing_count: 0 });
            next_number = file.number.saturating_add(1);
            after = file.until;
        }
        // Remove the placeholder.
        slots.pop();
        Ok(slots)
    }

    /// Returns a clause that lists the missing files of `slot`.
    pub(super) fn describe_missing(&self, storage: &dyn BackupStorage, slot: &FileSlot) -> String {
        if slot.missing_count <= 1 {
            return format!("{} is missing", storage.location(&self.name.file_path(slot.name)));
        }
        let first = slot.name.number;
        let last = first + slot.missing_count - 1;
        format!(
            "the files {first:010}-* to {last:010}-* in {} are missing",
            storage.location(&self.name.directory())
        )
    }
}
