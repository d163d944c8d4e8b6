//! Types and names that the operator and the commands `chat-node backup` and `chat-node restore` share.

use serde::{Deserialize, Serialize};

/// GET: the room's state as a tar archive. Served at the control port, and at the admin port only if
/// `listeners.backupsOnAdmin` allows it. 503 with a reason if the node may be behind, or is sending another backup.
pub const BACKUP: &str = "/v1/backup";

/// End of the name of a stored backup.
pub const EXTENSION: &str = ".tar.gz";
pub const S3_SCHEME: &str = "s3://";

// Variables of AWS' own tools.
pub const ACCESS_KEY_VARIABLE: &str = "AWS_ACCESS_KEY_ID";
pub const SECRET_KEY_VARIABLE: &str = "AWS_SECRET_ACCESS_KEY";
pub const ENDPOINT_VARIABLE: &str = "AWS_ENDPOINT_URL";
pub const REGION_VARIABLE: &str = "AWS_REGION";
pub const CA_VARIABLE: &str = "AWS_CA_BUNDLE";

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
    },
    Restored {
        name: String,
    },
    /// Nothing was restored, since the room has data.
    HasData,
}
