//! `ChatRoom.spec.backup` and `spec.restore`, and their counterparts in the status.

use contract::{
    backup::{History, ListedBackup, S3_SCHEME},
    duration::Span,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ArchiveGap, CaSource, DurationText, LogArchive, Resources, SecretSource, TimeText, s3_rules};

/// Settings for scheduled backups of a running room.
///
/// Backups are stored under NAMESPACE/ROOM at the destination. The BackedUp condition is true while the last
/// successful backup is recent enough for the schedule. Changing these settings does not restart the nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Destination of the backups. Exactly one field must be set.
    pub to: BackupLocation,

    /// Cron schedule, as in a CronJob: minute, hour, day of the month, month, day of the week; or @hourly,
    /// @daily, @weekly.
    #[serde(default = "default_schedule")]
    #[schemars(length(min = 1, max = 200))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": r"self.matches('^\\s*(@.+|\\S+(\\s+\\S+){4})\\s*$')",
        "message": "must be a cron expression with five fields (minute, hour, day of the month, month, day of the week) and no seconds, such as \"0 3 * * *\""
    }]))]
    pub schedule: String,

    /// Time zone of the schedule, such as Europe/Berlin.
    #[serde(default = "utc")]
    #[schemars(length(min = 1, max = 100))]
    pub time_zone: String,

    /// If true, no scheduled backups are started. Log archiving continues.
    #[serde(default)]
    pub suspend: bool,

    /// Continuous archiving of the room's log to the same destination, which allows a restore to any point in
    /// time. `archive: {}` enables it with the defaults. The Archived condition reports its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<LogArchive>,

    /// Number of backups to retain. Lowering `keep` or `keepFor` takes effect only after
    /// `chat.deletionGracePeriod`. Backups from before a data loss, or from an earlier room with the same
    /// name, are never deleted.
    #[serde(default = "default_keep")]
    #[schemars(range(min = 1, max = 100_000))]
    pub keep: u32,

    /// Minimum time for which each backup is retained, such as 30d, even if there are more than `keep`
    /// backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_for: Option<DurationText>,

    /// Public-key encryption of the backups. The room has no private key, so it cannot read them. If omitted,
    /// backups are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<BackupEncryption>,

    /// Timeout for a backup. A failed backup is retried until the timeout expires.
    #[serde(default = "default_timeout")]
    pub timeout: DurationText,

    /// CPU and memory of the backup pod and of the log archiver. Defaults to the limits of a chat node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

/// Encryption of backups with age (https://age-encryption.org).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
// The rule is on the object instead of the field, because the API server echoes a string that violates a
// rule, which would leak the private key.
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.recipients.all(key, !key.matches('(?i)AGE-SECRET-KEY-|AGE-PLUGIN-|PRIVATE KEY-----'))",
    "message": "recipients must not contain a private key: use the public key (age1...), which `age-keygen -y KEY_FILE` prints"
}]))]
pub struct BackupEncryption {
    /// Public keys, such as age1..., as printed by `age-keygen -y`. Any of the matching private keys can
    /// decrypt a backup.
    #[schemars(length(min = 1, max = 20), inner(length(max = 4096)))]
    pub recipients: Vec<String>,
}

/// Selects the backup from which a new room is restored. The source room may use any mode, but must have the
/// same number of shards. A room that already has data is never modified. The Restored condition reports the
/// outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// Location of the backup, as in `backup.to` of the source room. Exactly one field must be set.
    pub from: BackupLocation,

    /// Namespace of the room that was backed up. Defaults to this room's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = DNS_LABEL_PATTERN))]
    pub namespace: Option<String>,

    /// Name of the room that was backed up. Defaults to this room's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = DNS_LABEL_PATTERN))]
    pub room: Option<String>,

    /// Name of the backup, as in `status.lastBackup.name` of the source room. Without `time`, exactly this
    /// backup is restored. Defaults to the latest backup and the log that was archived after it. Required if
    /// the latest backup is incomplete, or if several histories compete in the backup directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[-._a-zA-Z0-9]+[.]tar[.]gz([.]age)?$')",
        "message": "must be a backup file name without a directory, such as 20261225T030000Z-5f3a9c1e.tar.gz; omit it to restore the latest backup"
    }]))]
    pub backup: Option<String>,

    /// Point in time to restore, in RFC 3339 format with a UTC offset, such as 2026-12-25T14:04:59+01:00. The
    /// source room's log archive must cover this time. If `backup` is set, the log is replayed from that backup.
    /// The value `latest` restores the newest data of the history that `backup` belongs to. Without `backup`, it is
    /// the same as omitting the time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<TimeText>,

    /// Names of the histories that this restore may leave behind, such as restored-20261225T140500Z. A restore
    /// stops if it would discard what users wrote after an earlier restore with the same settings. Its message
    /// gives the name to add here. No file is deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20), inner(length(max = 200), regex(pattern = HISTORY_NAME_PATTERN)))]
    pub discard: Vec<String>,

    /// If true, the room starts empty when no backups are found. Any other error still blocks startup, and a
    /// backup that is selected by name or by a point in time must exist.
    #[serde(default)]
    pub optional: bool,

    /// Secret with the private key for an encrypted backup, as an `age-keygen` file with one or more keys.
    /// Only the restore pod receives the key. The Secret does not need to exist until the restore runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_key_from: Option<SecretSource>,

    /// CPU, memory and ephemeral storage of the restore pod. Defaults to the limits of a chat node. Replaying a log
    /// archive needs up to twice the size of the replayed messages as `ephemeral-storage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

const DNS_LABEL_PATTERN: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";
const HISTORY_NAME_PATTERN: &str = "^[-._a-zA-Z0-9]+$";

/// A location where backups are stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum BackupLocation {
    /// A bucket in S3 or in S3-compatible object storage.
    S3(S3Bucket),
    /// An existing PersistentVolumeClaim.
    Volume(BackupVolume),
}

impl BackupLocation {
    /// Returns a human-readable description of the location, without credentials or other access settings.
    pub fn describe(&self) -> String {
        match self {
            Self::Volume(volume) => format!("PersistentVolumeClaim {}", volume.claim_name),
            Self::S3(s3) => {
                let server = s3.endpoint.as_ref().map(|url| format!(" at {}", url.trim_end_matches('/')));
                s3.url() + &server.unwrap_or_default()
            }
        }
    }
}

impl S3Bucket {
    /// Returns the `s3://` URL of the bucket, including the prefix.
    pub fn url(&self) -> String {
        let prefix = self.prefix.iter().flat_map(|prefix| prefix.split('/')).filter(|part| !part.is_empty());
        prefix.fold(format!("{S3_SCHEME}{}", self.bucket), |url, part| format!("{url}/{part}"))
    }
}

/// Location and access settings of an S3 bucket for backups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.secretName) || has(self.serviceAccountName)",
    "message": "S3 credentials are required: set secretName (a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY) or serviceAccountName (a ServiceAccount with an IAM role)"
}]))]
pub struct S3Bucket {
    /// Name of the bucket, which must exist.
    #[schemars(length(min = 1, max = 255))]
    #[schemars(extend("x-kubernetes-validations" = [s3_rules::bucket()]))]
    pub bucket: String,

    /// Key prefix within the bucket, such as backups/chat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [s3_rules::prefix()]))]
    pub prefix: Option<String>,

    /// Endpoint URL, for object storage other than AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [s3_rules::endpoint()]))]
    pub endpoint: Option<String>,

    /// Region of the bucket. Defaults to the EKS cluster's region when a ServiceAccount role is used, and
    /// otherwise to us-east-1, which most S3-compatible servers accept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub region: Option<String>,

    /// Name of a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. All its keys become
    /// environment variables, so it can also set HTTPS_PROXY, for example. The Secret is never exposed to the
    /// chat nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Name of a ServiceAccount whose IAM role can access the bucket (IRSA or EKS Pod Identity).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// URL of the STS endpoint from which IRSA obtains credentials. Defaults to the endpoint in the bucket's
    /// region, which a private cluster in another region may be unable to reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^https://[^/@ ]+(/[^ ]*)?$')",
        "message": "must be a URL of the form https://HOST, such as https://sts.eu-central-1.amazonaws.com"
    }]))]
    pub sts_endpoint: Option<String>,

    /// Source of CA certificates that are trusted in addition to the public CAs. For a self-signed server,
    /// use the server's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,
}

/// A volume for backups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupVolume {
    /// Name of a PersistentVolumeClaim in the room's namespace. Only the log archiver and the pods that take or
    /// restore a backup mount it.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
}

/// The latest backup that was verified and stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LastBackup {
    /// File name of the backup, for use in `spec.restore.backup`.
    pub name: String,

    /// Point in time that the backup captures.
    pub taken_at: Time,

    /// Size of the backup file in bytes.
    pub bytes: u64,

    /// Damaged history that the backup lacks. Set only if the backup is incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaps: Option<String>,

    /// File name of the last complete backup. Set only if this backup is incomplete and the backup directory
    /// contains a complete backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_complete: Option<String>,

    /// Name of the Job that took the backup.
    pub job: String,

    /// Bucket or volume in which the backup is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,

    /// Error that prevented the deletion of expired backups, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_deleted: Option<String>,

    /// Backups in the same directory that come from another room, or from data that this room held earlier.
    /// Only the latest backup from each source is listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<OtherBackup>,

    /// Histories in the same directory that competed with the room's own history when the backup was stored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub competing: Vec<BackupHistory>,
}

/// A history in a backup directory: backups and archived log entries that continue each other. A directory has
/// several histories if a room lost its data or was rewound, or if a restored copy ran beside the original.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupHistory {
    /// Name of the history, for use in `spec.restore.discard`.
    pub name: String,

    /// File name of the history's newest backup. To restore the history, set `spec.restore.backup` to this name
    /// and `spec.restore.time` to latest.
    pub backup: String,

    /// Time of the history's newest data, in RFC 3339 format.
    pub until: String,

    /// Number of changes by users that the history has and this room lacks. Unset if the number is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<u64>,
}

impl From<History> for BackupHistory {
    fn from(History { name, backup, until, changes }: History) -> Self {
        Self { name, backup, until, changes }
    }
}

impl From<BackupHistory> for History {
    fn from(BackupHistory { name, backup, until, changes }: BackupHistory) -> Self {
        Self { name, backup, until, changes }
    }
}

/// A backup that was found in the room's backup directory, but is not a backup of the room's current data. It
/// comes from another room, or from data that this room held earlier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OtherBackup {
    /// File name of the backup, for use in `spec.restore.backup`.
    pub name: String,

    /// Point in time that the backup captures.
    pub taken_at: Time,

    /// Size of the backup file in bytes.
    pub bytes: u64,
}

impl OtherBackup {
    /// Converts the backups that a Job reported to their status form. Skips backups with an invalid
    /// timestamp.
    pub fn from_report(others: Vec<ListedBackup>) -> Vec<Self> {
        let convert = |ListedBackup { name, taken_at, bytes, .. }| {
            Some(Self { name, taken_at: Time(taken_at.parse().ok()?), bytes })
        };
        others.into_iter().filter_map(convert).collect()
    }
}

/// Outcome of `spec.restore`. Once it is set, no further backup is restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreResult {
    /// Whether the room was restored from a backup. False if the room already had data or no backup existed.
    pub restored: bool,

    /// Name of the restored backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,

    /// Point in time to which the room was restored, in RFC 3339 format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,

    /// Gap that prevented the restore from reaching the latest entries of the log archive, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<ArchiveGap>,

    /// Backups in the same directory that come from a different room or data set than the restored backup.
    /// Only the latest backup from each source is listed. Set only if `spec.restore.backup` was omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<OtherBackup>,

    /// Histories that have data which the restored room lacks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_behind: Vec<BackupHistory>,

    /// Reasons why the restored room may lack further data, such as a missing log archive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,

    /// Whether the room started empty because the restore is optional and the backup directory was empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub began_empty: bool,

    /// Whether the backup's message history still has to be transferred to the nodes. Applies only to rooms
    /// with `splitHistory`, in which each node stores part of the history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub history_pending: bool,
}

impl RestoreResult {
    /// Returns whether the restore reported that the room lacks, or may lack, data that was saved.
    pub fn may_lack_data(&self) -> bool {
        !self.left_behind.is_empty() || !self.warnings.is_empty()
    }
}

fn default_schedule() -> String {
    "0 3 * * *".into()
}

fn utc() -> String {
    "Etc/UTC".into()
}

fn default_keep() -> u32 {
    14
}

fn default_timeout() -> DurationText {
    Span::from_secs(3600).into()
}
