//! Conditions of a room: types, reasons and transition times.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use crate::reason::ReasonAndMessage;

/// Present unless the room is hibernated: whether clients can join and send messages, and the spec is valid.
pub const READY: &str = "Ready";
/// Always present: whether the room is ready, and nothing of its spec remains to be applied.
pub const ROLLED_OUT: &str = "RolledOut";
/// Present while the operator brings the room to its spec.
pub const RECONCILING: &str = "Reconciling";
/// Present while nothing will change without intervention.
pub const STALLED: &str = "Stalled";
/// Present while the spec asks for hibernation: whether all pods are gone. Also a reason.
pub const HIBERNATED: &str = "Hibernated";
/// Present while the number of running nodes differs from `spec.replicas`.
pub const SCALING_LIMITED: &str = "ScalingLimited";

/// Present while more clients are connected than have places when a node is lost.
pub const FAILOVER_LIMITED: &str = "FailoverLimited";
/// Present while an autoscaler works against the operator.
pub const AUTOSCALER_CONFLICT: &str = "AutoscalerConflict";
/// Present while settings of the spec have no effect.
pub const SETTINGS_IGNORED: &str = "SettingsIgnored";
/// Present while the identity provider may let in people whom the spec does not mean.
pub const SIGN_IN_UNRESTRICTED: &str = "SignInUnrestricted";
/// Present while a node runs on a volume whose claim was deleted.
pub const VOLUME_DELETED: &str = "VolumeDeleted";
/// Present while data waits for its deletion.
pub const DELETION_PENDING: &str = "DeletionPending";
/// Present while the limit on the size of history removes messages, or is more than the room can hold.
pub const HISTORY_LIMITED: &str = "HistoryLimited";
/// Present while the nodes cannot use entries in the Secret of accounts.
pub const ACCOUNTS_INVALID: &str = "AccountsInvalid";
/// Present from a loss of the room's data until it is back, or the loss is accepted. Also a reason of Stalled.
pub const DATA_LOST: &str = "DataLost";
/// Present while more backups are kept than the spec asks for.
pub const RETENTION_HELD: &str = "RetentionHeld";
/// Present in stateless rooms: whether the nodes reach the store that holds the log.
pub const STORE_REACHABLE: &str = "StoreReachable";
/// Present while the spec asks for backups: whether a good one is as young as the schedule demands.
pub const BACKED_UP: &str = "BackedUp";
/// Present while the spec names a backup: whether the room began with it.
pub const RESTORED: &str = "Restored";

pub const BACKUP_STORED: &str = "BackupStored";
pub const BACKUP_FAILED: &str = "BackupFailed";
pub const BACKUP_OVERDUE: &str = "BackupOverdue";
pub const BACKUP_SUSPENDED: &str = "BackupSuspended";
pub const SCHEDULE_NEVER_COMES: &str = "ScheduleNeverComes";
pub const RESULT_LOST: &str = "ResultLost";
pub const NO_BACKUP_YET: &str = "NoBackupYet";
pub const EXPIRED_BACKUPS_KEPT: &str = "ExpiredBackupsKept";
pub const RESTORING: &str = "Restoring";
pub const RESTORE_FAILED: &str = "RestoreFailed";
pub const ROOM_HAD_DATA: &str = "RoomHadData";
pub const NO_BACKUP: &str = "NoBackup";
pub const STORE_ANSWERS: &str = "StoreAnswers";
pub const STORE_UNREACHABLE: &str = "StoreUnreachable";
pub const STORE_REFUSED: &str = "StoreRefused";
pub const STORE_DATA_LOST: &str = "StoreDataLost";
pub const RETENTION_LOWERED: &str = "RetentionLowered";
pub const NO_NODE_KNOWS: &str = "NoNodeKnows";
pub const SCALING: &str = "Scaling";
pub const SCALED_TO_ZERO: &str = "ScaledToZero";
pub const HIBERNATING: &str = "Hibernating";
pub const NO_PODS: &str = "PodsRefused";
pub const SERVING: &str = "Serving";
pub const INVALID_SPEC: &str = "InvalidSpec";
pub const NAME_TAKEN: &str = "NameTaken";
pub const REFUSED: &str = "RefusedByApiServer";
pub const WRITE_FAILED: &str = "WriteFailed";
pub const RECONCILE_FAILED: &str = "ReconcileFailed";
pub const DELETING: &str = "Deleting";
pub const WAITING_FOR_DELETION: &str = "WaitingForDeletion";
pub const CREATING: &str = "Creating";
pub const STARTING: &str = "Starting";
pub const STOPPING: &str = "Stopping";
pub const NODE_LOST: &str = "NodeLost";
pub const VOLUME_PENDING: &str = "VolumePending";
pub const NODE_SILENT: &str = "NodeSilent";
pub const NODE_RECOVERING: &str = "Recovering";
pub const NODE_READ_ONLY: &str = "ReadOnly";
pub const NODE_DRAINING: &str = "Draining";
pub const NO_ENDPOINT: &str = "NoEndpoint";
pub const ROLLING: &str = "Rolling";
pub const RECONFIGURING: &str = "Reconfiguring";
pub const GROWING: &str = "GrowingVolume";
pub const GROWTH_REFUSED: &str = "VolumeGrowthRefused";
pub const DEADLINE_EXCEEDED: &str = "ProgressDeadlineExceeded";
pub const TWO_AUTOSCALERS: &str = "TwoAutoscalers";
pub const TARGETS_WORKLOAD: &str = "TargetsWorkload";
pub const BELOW_TOLERANCE: &str = "BelowTolerance";
pub const TOO_MANY_CLIENTS: &str = "TooManyClients";
pub const NODE_WAITING: &str = "WaitingForMembership";
pub const NODE_JOINING: &str = "Joining";
pub const NODE_LEAVING: &str = "Leaving";
pub const NODE_REMOVED: &str = "Removed";
pub const BOOTSTRAPPING: &str = "Founding";
pub const VOLUMES_LOST: &str = "VolumesLost";
pub const VOLUMES_MIXED: &str = "VolumesMixed";
pub const MAJORITY_LOST: &str = "MajorityLost";
pub const UNSAFE_RECOVERY: &str = "Rescuing";
pub const NODE_REFUSES: &str = "NodeRefuses";
pub const CHANGING_MEMBERS: &str = "ChangingMembers";
pub const FEATURE_LEVEL_HELD: &str = "FeatureLevelHeld";
pub const NOBODY_CAN_CONNECT: &str = "NobodyCanConnect";
pub const NAMES_FROM_ADDRESSES: &str = "NamesFromAddresses";
pub const RULES_NOT_ENFORCED: &str = "RulesNotEnforced";
pub const GRACE_PERIOD: &str = "GracePeriod";
/// Reasons of Reconciling and Stalled in a room with split history.
pub const MOVING_HISTORY: &str = "MovingHistory";
pub const HISTORY_MISSING: &str = "HistoryMissing";
pub const HISTORY_STAYS_SPLIT: &str = "HistoryStaysSplit";
/// Reasons of HistoryLimited.
pub const SIZE_LIMIT_REACHED: &str = "SizeLimitReached";
pub const LIMIT_DOES_NOT_FIT: &str = "LimitDoesNotFit";
pub const INVALID_ENTRIES: &str = "InvalidEntries";
pub const NO_USABLE_ACCOUNT: &str = "NoUsableAccount";
pub const PAUSED: &str = "Paused";
pub const COMPLETE: &str = "Complete";
pub const CLAIM_DELETED: &str = "ClaimDeleted";

/// A condition without its transition time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoomCondition {
    pub type_: &'static str,
    pub status: ConditionStatus,
    pub detail: ReasonAndMessage,
}

/// Status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    True,
    False,
    Unknown,
}

impl ConditionStatus {
    fn as_str(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

impl From<bool> for ConditionStatus {
    fn from(value: bool) -> Self {
        if value { Self::True } else { Self::False }
    }
}

/// Longest message that the API server accepts.
const MAX_MESSAGE_BYTES: usize = 32_768;

/// Adds the transition times: a condition with an unchanged status keeps its last one.
pub fn with_times(
    new_conditions: Vec<RoomCondition>,
    old: &[Condition],
    generation: i64,
    now: &Time,
) -> Vec<Condition> {
    new_conditions
        .into_iter()
        .map(|new| {
            let status = new.status.as_str();
            let before =
                old.iter().find(|condition| condition.type_ == new.type_ && condition.status == status);
            Condition {
                last_transition_time: before
                    .map_or_else(|| now.clone(), |before| before.last_transition_time.clone()),
                type_: new.type_.into(),
                status: status.into(),
                reason: new.detail.reason,
                message: shortened(new.detail.message, MAX_MESSAGE_BYTES),
                observed_generation: Some(generation),
            }
        })
        .collect()
}

/// Returns the condition of the given type.
pub fn find<'a>(conditions: &'a [Condition], type_: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == type_)
}

/// Shortens a text to the number of bytes that the API server accepts.
pub(super) fn shortened(mut text: String, max_bytes: usize) -> String {
    if text.len() > max_bytes {
        text.truncate(text.floor_char_boundary(max_bytes - 3));
        text.push_str("...");
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_reference_explains_every_type_and_reason() {
        let reference = include_str!("../../../docs/reference.md");
        let constants =
            include_str!("condition_types.rs").lines().filter(|line| line.starts_with("pub const "));
        let missing: Vec<_> = constants
            .filter_map(|line| line.split('"').nth(1))
            .filter(|name| !['`', ' '].iter().any(|before| reference.contains(&format!("{before}{name}`"))))
            .collect();
        assert!(missing.is_empty(), "docs/reference.md lacks {missing:?}");
    }
}
