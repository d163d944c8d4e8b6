//! File uploads: their configuration, limits and status.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::{duration::Span, history_size};

/// Path on the web ports that accepts uploads. A file's path is `/files/ID/NAME`.
pub const PATH: &str = "/files";

pub const DEFAULT_MAX_FILE_SIZE: &str = "25Mi";
pub const DEFAULT_MAX_ACCOUNT_SIZE: &str = "1Gi";
pub const DEFAULT_MAX_TOTAL_SIZE: &str = "10Gi";
/// Upper bound for `maxFileSize`.
const MAX_FILE_BYTES: u64 = 1 << 30;
/// Maximum length of `publicUrl`, which leaves room for a file's ID and name in one IRC line.
pub const MAX_PUBLIC_URL_BYTES: usize = 128;

pub const DEFAULT_CLEANUP_INTERVAL: Span = Span::from_secs(4 * 3_600);

/// Settings for file uploads. Set the same values on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Files {
    /// URL at which users reach the web client, such as `https://chat.example.org`. Links to files start with it.
    pub public_url: String,
    /// Existing directory that stores the files. All nodes of the room must share it. If neither `directory`
    /// nor `s3` is set, a node with a `local` log uses the subdirectory `files` of its data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<PathBuf>,
    /// S3 bucket that stores the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<FileBucket>,
    /// Whether anyone who has a file's URL can read the file without signing in. If false, only its uploader and the
    /// readers of the uploader's message can.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub public_links: bool,
    /// Maximum size of one file, from 1Mi to 1Gi.
    #[serde(default = "default_max_file_size")]
    pub max_file_size: String,
    /// Maximum total size of one account's files.
    #[serde(default = "default_max_account_size")]
    pub max_account_size: String,
    /// Maximum total size of the room's files.
    #[serde(default = "default_max_total_size")]
    pub max_total_size: String,
    /// Interval between cleanups. A cleanup deletes a file if no message from its uploader links to it, and no backup can.
    /// A new file is retained for at least this long, so that its uploader has time to share it.
    #[serde(default = "default_cleanup_interval")]
    pub cleanup_interval: Span,
    /// Whether cleanups are suspended, so that no file is deleted. The operator sets it while the room has lost
    /// data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub suspend_cleanup: bool,
    /// Unique ID that distinguishes this room from rooms that were started from a copy of its volumes or store. Files
    /// that were uploaded under a different ID, or before a restore, are inherited. The room deletes them only after
    /// `adoptInherited` is set. The operator uses the ChatRoom's UID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// Allows this room to delete inherited files once they are unused. Set it to `files.ownerId` from the node's
    /// status, and only if no other room uses those files. A room that is later restored or copied from this room gets
    /// a new owner ID, so it needs its own confirmation. Also accepts the value that a cleanup reports for files whose
    /// messages were rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt_inherited: Option<String>,
}

/// The location of a room's files in an S3 or S3-compatible bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FileBucket {
    /// Name of the bucket.
    pub bucket: String,
    /// Prefix of the files in the bucket, such as `chat/files`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// URL of the S3 server. If omitted, Amazon S3 is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Region of the bucket. Defaults to `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Directory with one file for each of the variables `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and for
    /// any other `AWS_` or proxy variable. The files are reloaded when they change. If omitted, the variables come
    /// from the node's environment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_directory: Option<PathBuf>,
    /// File with additional CA certificates (PEM) for verifying the server's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
}

pub fn default_max_file_size() -> String {
    DEFAULT_MAX_FILE_SIZE.to_owned()
}

pub fn default_max_account_size() -> String {
    DEFAULT_MAX_ACCOUNT_SIZE.to_owned()
}

pub fn default_max_total_size() -> String {
    DEFAULT_MAX_TOTAL_SIZE.to_owned()
}

fn default_cleanup_interval() -> Span {
    DEFAULT_CLEANUP_INTERVAL
}

/// The size limits of [`Files`], in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SizeLimits {
    pub file_bytes: u64,
    pub account_bytes: u64,
    pub total_bytes: u64,
}

/// An invalid value in [`Files`] or [`Push`](crate::push::Push).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidSetting {
    /// The setting's key within the `files` or `push` section. The configuration file and the ChatRoom use the same
    /// keys.
    pub key: &'static str,
    /// Describes the problem and how to fix it.
    pub problem: String,
}

impl Files {
    /// Checks the public URL and the size limits, and returns the parsed limits.
    pub fn validate(&self) -> Result<SizeLimits, InvalidSetting> {
        if !is_valid_public_url(&self.public_url) {
            let problem = format!(
                "must be the web client's URL, such as https://chat.example.org, with at most \
                 {MAX_PUBLIC_URL_BYTES} ASCII characters and without a query"
            );
            return Err(InvalidSetting { key: "publicUrl", problem });
        }
        let parse = |key, text| history_size::parse(text).map_err(|problem| InvalidSetting { key, problem });
        let limits = SizeLimits {
            file_bytes: parse("maxFileSize", &self.max_file_size)?,
            account_bytes: parse("maxAccountSize", &self.max_account_size)?,
            total_bytes: parse("maxTotalSize", &self.max_total_size)?,
        };
        if limits.file_bytes > MAX_FILE_BYTES {
            let problem = format!("{} is too large: write at most 1Gi", self.max_file_size);
            return Err(InvalidSetting { key: "maxFileSize", problem });
        }
        Ok(limits)
    }

    /// Returns the URL to which clients upload files.
    pub fn upload_url(&self) -> String {
        format!("{}{PATH}", self.public_url.trim_end_matches('/'))
    }
}

fn is_valid_public_url(url: &str) -> bool {
    let Some(("http" | "https", rest)) = url.split_once("://") else { return false };
    let has_host = rest.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[');
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/[]%".contains(&byte);
    has_host && rest.bytes().all(is_allowed) && url.len() <= MAX_PUBLIC_URL_BYTES
}

/// The status of file uploads on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FilesStatus {
    /// Whether the node has checked the storage yet.
    pub is_checked: bool,
    /// Why the node cannot use the storage, and how to fix it. `None` if the latest check succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_problem: Option<String>,
    /// Why the latest cleanup failed. Only the node that runs the cleanups reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cleanup_problem: Option<String>,
    /// Says which backups keep unused files from being deleted, if any. Only the node that runs the cleanups reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retained_for_backups: Option<String>,
    /// Number of files in the room.
    pub count: u64,
    /// Total size of the room's files, as counted against `maxTotalSize`.
    pub bytes: u64,
    /// Number of inherited files, which were uploaded to the original room before this room was restored or copied
    /// from it.
    pub inherited: u64,
    /// The owner ID that the room records with each new file. A restored or copied room gets a new ID, so that it
    /// does not delete the original room's files.
    pub owner_id: String,
}
