//! `ChatRoom.spec.backup` and `spec.restore`, and their counterparts in the status.

use contract::{
    backup::{ListedBackup, S3_SCHEME},
    duration::Span,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CaSource, DurationText, Resources, SecretSource};

/// Scheduled online backups. They are stored in the folder NAMESPACE/ROOM of the destination. The condition
/// BackedUp is true while the last good one is as young as the schedule demands. A change restarts no node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Where the backups are stored: exactly one of the keys.
    pub to: BackupPlace,

    /// Cron schedule, as in a CronJob: minute, hour, day of the month, month, day of the week; or @hourly,
    /// @daily, @weekly.
    #[serde(default = "every_night")]
    #[schemars(length(min = 1, max = 200))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": r"self.matches('^\\s*(@.+|\\S+(\\s+\\S+){4})\\s*$')",
        "message": "write five fields, without seconds: minute, hour, day of the month, month, day of the week, such as \"0 3 * * *\""
    }]))]
    pub schedule: String,

    /// Time zone of the schedule, such as Europe/Berlin.
    #[serde(default = "utc")]
    #[schemars(length(min = 1, max = 100))]
    pub time_zone: String,

    /// While true, no scheduled backup starts.
    #[serde(default)]
    pub suspend: bool,

    /// Number of backups to keep. A lower number, like a shorter keepFor, takes effect after
    /// chat.deletionGracePeriod. Backups of an earlier room of the same name, or of lost data, are never deleted.
    #[serde(default = "two_weeks")]
    #[schemars(range(min = 1, max = 100_000))]
    pub keep: u32,

    /// Backups that are younger than this, such as 30d, are kept as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_for: Option<DurationText>,

    /// Encrypts the backups to public keys, so that the room cannot read them. If omitted, they are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<BackupEncryption>,

    /// Time limit for a backup. Until then, one that fails is tried again.
    #[serde(default = "an_hour")]
    pub timeout: DurationText,

    /// CPU and memory of the pod that takes a backup. If omitted, it has the limits of a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

/// Encryption of backups with age (https://age-encryption.org).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
// On the object, since the API server repeats a string that breaks a rule.
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.recipients.all(key, !key.matches('(?i)AGE-SECRET-KEY-|AGE-PLUGIN-|PRIVATE KEY-----'))",
    "message": "recipients has a private key, which the room must not get: write its public key (age1...), which `age-keygen -y KEY_FILE` prints"
}]))]
pub struct BackupEncryption {
    /// Public keys, such as age1..., as `age-keygen -y` prints them. The private key of each opens a backup.
    #[schemars(length(min = 1, max = 20), inner(length(max = 4096)))]
    pub recipients: Vec<String>,
}

/// The backup that a new room is restored from. It may come from a room of any mode with the same number of
/// shards. A room that has data is never changed: the condition Restored says what happened.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// Where the backup is, as in `backup.to` of its room: exactly one of the keys.
    pub from: BackupPlace,

    /// Namespace of the room that was backed up. If omitted, that of this room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = LABEL))]
    pub namespace: Option<String>,

    /// Name of the room that was backed up. If omitted, that of this room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = LABEL))]
    pub room: Option<String>,

    /// Name of the backup, as in `status.lastBackup.name` of its room. If omitted, the newest one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[-._a-zA-Z0-9]+[.]tar[.]gz([.]age)?$')",
        "message": "write the name of the file without its folder, such as 20261225T030000Z-5f3a9c1e.tar.gz, or omit it for the newest backup"
    }]))]
    pub backup: Option<String>,

    /// If true, the room starts empty if the folder of its backups is empty. Any error still holds the room back, and a
    /// backup that is named must exist.
    #[serde(default)]
    pub optional: bool,

    /// The private key for an encrypted backup: a file of `age-keygen`, with one key or more. Only the pod that restores
    /// the backup gets it, and the Secret need not exist until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_key_from: Option<SecretSource>,

    /// CPU and memory of the pod that restores the backup. If omitted, it has the limits of a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

const LABEL: &str = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$";

/// A location of backups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum BackupPlace {
    /// A bucket in S3 or in S3-compatible object storage.
    S3(S3Bucket),
    /// A volume that you provide.
    Volume(BackupVolume),
}

impl BackupPlace {
    /// Names the place, without the way in which it is reached.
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
    /// The bucket with the prefix.
    pub fn url(&self) -> String {
        let prefix = self.prefix.iter().flat_map(|prefix| prefix.split('/')).filter(|part| !part.is_empty());
        prefix.fold(format!("{S3_SCHEME}{}", self.bucket), |url, part| format!("{url}/{part}"))
    }
}

/// An S3 bucket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.secretName) || has(self.serviceAccountName)",
    "message": "set secretName, a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or serviceAccountName, a ServiceAccount with a role"
}]))]
pub struct S3Bucket {
    /// Name of the bucket, which must exist.
    #[schemars(length(min = 1, max = 255))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[-._a-zA-Z0-9]+$')",
        "message": "write the name of the bucket alone: a folder belongs in prefix, the address of a server in endpoint"
    }]))]
    pub bucket: String,

    /// Folder in the bucket, such as backups/chat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[-._=/a-zA-Z0-9]*$')",
        "message": "a prefix consists of letters, digits, '/', '-', '_', '=' and '.'"
    }]))]
    pub prefix: Option<String>,

    /// Endpoint URL, for object storage other than AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^https?://[^/@ ]+(/[^ ]*)?$')",
        "message": "write https://HOST or http://HOST:PORT, without credentials"
    }]))]
    pub endpoint: Option<String>,

    /// Region of the bucket. If omitted, that of an EKS cluster with a ServiceAccount's role, otherwise us-east-1,
    /// which most other servers accept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub region: Option<String>,

    /// Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. All its keys become environment variables,
    /// so it may also have HTTPS_PROXY, for example. The nodes never get it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// ServiceAccount that has a role with access to the bucket (IRSA or EKS Pod Identity).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// URL of STS, where IRSA gets its credentials. If omitted, that of the bucket's region, which a private cluster
    /// in another region may not reach.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^https://[^/@ ]+(/[^ ]*)?$')",
        "message": "write https://HOST, such as https://sts.eu-central-1.amazonaws.com"
    }]))]
    pub sts_endpoint: Option<String>,

    /// CA certificates that verify the server's certificate, in addition to the public CAs; or the server's own, if
    /// it is self-signed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,
}

/// A volume for backups.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupVolume {
    /// Name of a PersistentVolumeClaim in the room's namespace. Only the pods that take or restore a backup mount it.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
}

/// The newest backup that was verified and stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LastBackup {
    /// Name of the file, for `spec.restore.backup`.
    pub name: String,

    /// Point in time that the backup contains.
    pub taken_at: Time,

    /// Size of the file.
    pub bytes: u64,

    /// The Job that took it.
    pub job: String,

    /// The bucket or the volume that has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<String>,

    /// Why expired backups could not be deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_deleted: Option<String>,

    /// The newest backup of each other room or history in its folder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<OtherBackup>,
}

/// A backup of another room or history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OtherBackup {
    /// Name of the file, for `spec.restore.backup`.
    pub name: String,

    /// Point in time that the backup contains.
    pub taken_at: Time,

    /// Size of the file.
    pub bytes: u64,
}

impl OtherBackup {
    pub fn from_report(others: Vec<ListedBackup>) -> Vec<Self> {
        let convert = |ListedBackup { name, taken_at, bytes, .. }| {
            Some(Self { name, taken_at: Time(taken_at.parse().ok()?), bytes })
        };
        others.into_iter().filter_map(convert).collect()
    }
}

/// Result of `spec.restore`. Once this is present, no other backup is restored any more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreResult {
    /// Whether the room was restored from a backup. If not, it had data already, or there was no backup.
    pub restored: bool,

    /// Name of that backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,

    /// If that backup was chosen for being the newest: the newest of each other room or history in its folder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<OtherBackup>,

    /// Whether the room began empty, because the restore is optional and the folder was empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub began_empty: bool,

    /// Whether the history of that backup has yet to be sent to the nodes, in a room with splitHistory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub history_pending: bool,
}

fn every_night() -> String {
    "0 3 * * *".into()
}

fn utc() -> String {
    "Etc/UTC".into()
}

fn two_weeks() -> u32 {
    14
}

fn an_hour() -> DurationText {
    Span::from_secs(3600).into()
}
