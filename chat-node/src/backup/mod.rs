//! Backup and restore.
//!
//! - A running node serves its state over HTTP ([`route`]).
//! - The `backup` command downloads the state ([`node_client`]) and stores it ([`create`]).
//! - The `backups` command lists the stored backups ([`list`]).
//! - The `restore` command writes a backup into an empty log before any node starts ([`restore`]). It first
//!   reads the backup ([`verified_backup`]), and applies the entries from the log archive, if there is one ([`replay`]).
//! - Message history that is too large for that log is restored once the nodes are running.
//!   [`restore_history`] uploads it to their [`history_route`].

use std::{fmt::Display, fs, path::Path};

use chat_backup::storage::StorageError;
use contract::backup::{History, ListedBackup, Report};

pub(crate) mod create;
pub(crate) mod history_route;
pub(crate) mod list;
pub(crate) mod node_client;
mod progress;
mod replay;
pub(crate) mod restore;
pub(crate) mod restore_history;
pub(crate) mod route;
mod scratch;
mod verified_backup;

/// An error from a backup or restore command. The message describes the cause and how to fix it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BackupError(String);

impl BackupError {
    pub(crate) fn new(cause: impl Display) -> Self {
        Self(cause.to_string())
    }
}

impl From<StorageError> for BackupError {
    fn from(error: StorageError) -> Self {
        Self(error.to_string())
    }
}

/// An error from one attempt to create a backup or to upload its history.
pub(crate) struct AttemptError {
    pub(crate) reason: String,
    /// Whether a retry may succeed, for example because nodes are still starting or electing a leader, or S3
    /// is restarting.
    is_transient: bool,
}

impl From<StorageError> for AttemptError {
    fn from(error: StorageError) -> Self {
        Self { reason: error.to_string(), is_transient: error.is_transient }
    }
}

fn format_gaps(gaps: &str) -> String {
    format!("the backup is incomplete, because the room's history was damaged. It lacks {gaps}")
}

fn format_other_backup(other: &ListedBackup) -> String {
    format!("\nthis location also has backups of another room or history; the latest is {other}")
}

pub(crate) fn format_competing_history(history: &History) -> String {
    format!(
        "this location also has the history {history}, so a restore may stop and ask which one to use. If the room has \
         lost data, restore that history into another room to read it. If a restored copy of the room writes here, \
         give the copy another location"
    )
}

fn write_report(file: Option<&Path>, report: &Report) -> Result<(), BackupError> {
    let Some(file) = file else { return Ok(()) };
    let json = serde_json::to_vec(report).expect("a report is plain data");
    fs::write(file, json).map_err(|error| BackupError(format!("cannot write {}: {error}", file.display())))
}
