//! `ChatRoom.status.data` and `status.dataLoss`, which identify a room's current and lost data.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Identifies a room's data, so that the operator can detect data loss.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RoomData {
    /// Unique ID of the room's data, which is also part of the backup file names. Unset if
    /// `status.featureLevel` is below 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,

    /// Room ID under which the store keeps the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,

    /// Lower bound on the number of events in the room's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<u64>,

    /// Time at which the room started over with this data after a data loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_at: Option<Time>,
}

/// Record of a data loss that the operator has detected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DataLoss {
    /// Time at which the operator detected the loss. To accept the loss, set the annotation
    /// chatroom.dev/accept-data-loss to this value.
    pub noticed_at: Time,

    /// Identifies the data that was lost.
    pub data: RoomData,

    /// Name of the last backup of the lost data, for use in `spec.restore.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
}
