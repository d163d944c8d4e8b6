//! Backup and restore. A running node sends its state ([`route`]); the command `backup` fetches that ([`fetch`]) and
//! stores it ([`take`]); the command [`restore`] writes it into an empty log before any node starts.

use std::{fs, path::Path};

use contract::backup::Report;

mod fetch;
pub(crate) mod restore;
pub(crate) mod route;
pub(crate) mod take;

/// The text names the cause, and what helps.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BackupError(String);

impl From<chat_backup::folder::FolderError> for BackupError {
    fn from(error: chat_backup::folder::FolderError) -> Self {
        Self(error.to_string())
    }
}

fn write_report(file: Option<&Path>, report: &Report) -> Result<(), BackupError> {
    let Some(file) = file else { return Ok(()) };
    let json = serde_json::to_vec(report).expect("a report is plain data");
    fs::write(file, json).map_err(|error| BackupError(format!("cannot write {}: {error}", file.display())))
}
