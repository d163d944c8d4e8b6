//! `ChatRoom.spec.files`: file uploads and their storage.

use contract::{
    files::{self, MAX_PUBLIC_URL_BYTES},
    history_size::PATTERN as SIZE_PATTERN,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CaSource, s3_rules};

/// Settings for file uploads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.s3) != has(self.volume)",
    "message": "set exactly one of s3 and volume"
}]))]
pub struct Files {
    /// URL at which users reach the web client, such as `https://chat.example.org`. Links to files start with it.
    #[schemars(length(max = MAX_PUBLIC_URL_BYTES))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^https?://[^/@?# ]+(/[^@?# ]*)?$')",
        "message": "must be the web client's URL, such as https://chat.example.org, without credentials or a query"
    }]))]
    pub public_url: String,

    /// A bucket in S3 or in S3-compatible object storage. Exactly one of `s3` and `volume` must be set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<FileBucket>,

    /// An existing PersistentVolumeClaim that all chat nodes share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<FileVolume>,

    /// Whether anyone who has a file's URL can read the file without signing in. By default, only its uploader and
    /// the readers of the uploader's message can. Chat nodes before 0.8.0 reject the value true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_links: Option<bool>,

    /// Maximum size of one file, from 1Mi to 1Gi.
    #[serde(default = "files::default_max_file_size")]
    #[schemars(pattern(SIZE_PATTERN))]
    pub max_file_size: String,

    /// Maximum total size of one account's files.
    #[serde(default = "files::default_max_account_size")]
    #[schemars(pattern(SIZE_PATTERN))]
    pub max_account_size: String,

    /// Maximum total size of the room's files.
    #[serde(default = "files::default_max_total_size")]
    #[schemars(pattern(SIZE_PATTERN))]
    pub max_total_size: String,

    /// Allows a restored or recreated room to delete the files that it inherited, once they are unused. Set it
    /// to the ID in the FileCleanupBlocked condition, and only if the original room and its other copies are
    /// gone, because they would lose those files too. Also accepts the value that the condition reports for files
    /// whose messages were rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 200))]
    pub adopt_inherited: Option<String>,
}

/// Location and access settings of an S3 bucket for files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.secretName) != has(self.serviceAccountName)",
    "message": "set exactly one of secretName (a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY) and serviceAccountName (a ServiceAccount with an IAM role)"
}]))]
pub struct FileBucket {
    /// Name of the bucket, which must exist.
    #[schemars(length(min = 1, max = 255))]
    #[schemars(extend("x-kubernetes-validations" = [s3_rules::bucket()]))]
    pub bucket: String,

    /// Key prefix within the bucket. The room's name is not added, so a restored room with the same prefix
    /// finds its files. Several rooms can share a prefix.
    #[serde(default = "default_prefix")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [s3_rules::prefix()]))]
    pub prefix: String,

    /// Endpoint URL, for object storage other than AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    #[schemars(extend("x-kubernetes-validations" = [s3_rules::endpoint()]))]
    pub endpoint: Option<String>,

    /// Region of the bucket. Defaults to us-east-1, which most S3-compatible servers accept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub region: Option<String>,

    /// Name of a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. It must not be the Secret
    /// of the backups. The chat nodes start even if the Secret is missing, and reload it when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Name of a ServiceAccount whose IAM role can access the bucket (IRSA or EKS Pod Identity). The chat
    /// nodes run with it, so it must exist, and must not be the ServiceAccount of the backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// Source of CA certificates that are trusted in addition to the public CAs. For a self-signed server,
    /// use the server's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,
}

/// A volume for files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FileVolume {
    /// Name of a PersistentVolumeClaim in the room's namespace, which must not be the claim of the backups.
    /// It needs the access mode ReadWriteMany, unless all chat nodes run on one Kubernetes node.
    #[schemars(length(max = 253), regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub claim_name: String,
}

fn default_prefix() -> String {
    "files".into()
}
