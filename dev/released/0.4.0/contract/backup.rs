//! Types and names that the operator and the commands `chat-node backup`, `backups` and `restore` share.

use std::fmt;

use serde::{Deserialize, Serialize};

/// GET: the room's state as a tar archive. Served at the control port, and at the admin port only if
/// `listeners.backupsOnAdmin` allows it. 503 with a reason if the node may be behind, or is sending another backup.
pub const BACKUP: &str = "/v1/backup";
/// Header of that answer: the [`data_id`](super::status::NodeStatus::data_id) of the state, if it has one.
pub const DATA_ID_HEADER: &str = "chatroom-data-id";
/// Gives a room the history that `restore --without-history` has left out. Served where [`BACKUP`] is, with the
/// [`DATA_ID_HEADER`] of the backup.
///
/// - POST `/v1/history/SHARD`, a catalog: 202 with the names of the chunks to send, one on each line; 200 once the room
///   has that history; 409 if it is not what the room lacks; 503 if another node should take it.
/// - PUT `/v1/history/SHARD/NAME`, a chunk: 200.
pub const HISTORY: &str = "/v1/history/";
/// Precedes the data ID, with which the label in the name of a backup ends.
pub const DATA_ID_PREFIX: &str = "id_";

/// End of the name of a stored backup.
pub const EXTENSION: &str = ".tar.gz";
/// End of the name of an encrypted one.
pub const ENCRYPTED_EXTENSION: &str = ".tar.gz.age";
pub const S3_SCHEME: &str = "s3://";

// Variables of AWS' own tools.
pub const ACCESS_KEY_VARIABLE: &str = "AWS_ACCESS_KEY_ID";
pub const SECRET_KEY_VARIABLE: &str = "AWS_SECRET_ACCESS_KEY";
pub const ENDPOINT_VARIABLE: &str = "AWS_ENDPOINT_URL";
pub const REGION_VARIABLE: &str = "AWS_REGION";
pub const CA_VARIABLE: &str = "AWS_CA_BUNDLE";
pub const STS_VARIABLE: &str = "AWS_ENDPOINT_URL_STS";

/// The report that a command that succeeded writes into the file of `--report`, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Report {
    #[serde(rename_all = "camelCase")]
    Stored {
        /// The name of the file.
        name: String,
        /// RFC 3339.
        taken_at: String,
        bytes: u64,
        /// Why expired backups are still there.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_deleted: Option<String>,
        /// The newest backup of each other room or history in the folder, newest first.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        others: Vec<ListedBackup>,
    },
    Restored {
        name: String,
        /// As in `Stored`; none if the backup was asked for by name.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        others: Vec<ListedBackup>,
    },
    /// Nothing was restored, since the room has data.
    HasData,
    /// Nothing was restored, since the folder is empty. Only with `--optional`.
    NoBackup,
}

/// The output of `chat-node backups --output json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupList {
    /// Oldest first.
    pub backups: Vec<ListedBackup>,
}

/// A backup in a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedBackup {
    /// The name of the file.
    pub name: String,
    /// RFC 3339.
    pub taken_at: String,
    pub bytes: u64,
    pub is_encrypted: bool,
}

impl fmt::Display for ListedBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}, {})", self.name, self.taken_at, size_text(self.bytes))
    }
}

/// The size of a backup for people: `512 B`, `1.5 MiB`.
pub fn size_text(bytes: u64) -> String {
    let units = [("GiB", 1_u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", bytes as f64 / unit as f64),
        None => format!("{bytes} B"),
    }
}
