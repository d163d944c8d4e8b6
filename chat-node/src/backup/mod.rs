//! Backup and restore. A running node sends its state ([`route`]); the command `backup` fetches that ([`fetch`]) and
//! stores it ([`take`]); the command `backups` shows what is stored ([`list`]); the command [`restore`] writes a backup
//! into an empty log before any node starts. History that is too large for that log follows when the nodes run:
//! [`restore_history`] sends it to their [`history_route`].

use std::{fs, path::Path};

use chat_backup::folder::FolderError;
use contract::backup::{ListedBackup, Report};

mod fetch;
pub(crate) mod history_route;
pub(crate) mod list;
pub(crate) mod restore;
pub(crate) mod restore_history;
pub(crate) mod route;
pub(crate) mod take;

/// The text names the cause, and what helps.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BackupError(String);

impl From<FolderError> for BackupError {
    fn from(error: FolderError) -> Self {
        Self(error.to_string())
    }
}

/// Why an attempt to take or send a backup has failed.
struct Failure {
    reason: String,
    /// Nodes may be starting or electing a leader, and S3 may be restarting.
    may_pass: bool,
}

impl From<FolderError> for Failure {
    fn from(error: FolderError) -> Self {
        Self { reason: error.to_string(), may_pass: error.may_pass }
    }
}

fn other_line(other: &ListedBackup) -> String {
    format!("\nthe folder also has backups of another room or history, the newest is {other}")
}

fn write_report(file: Option<&Path>, report: &Report) -> Result<(), BackupError> {
    let Some(file) = file else { return Ok(()) };
    let json = serde_json::to_vec(report).expect("a report is plain data");
    fs::write(file, json).map_err(|error| BackupError(format!("cannot write {}: {error}", file.display())))
}
