//! Interprets the statuses of released operators and chat nodes, where those offer only text. No other code may
//! depend on the wording of a status message. [`workloads::compatibility`] does the same for termination messages.

use api::{ArchiveFailure, BackupFailure, ChatRoomStatus, ConditionDetails, condition_types};
use contract::status::{NodeStatus, OUT_OF_MEMORY_REASON};

/// Returns `status.conditionDetails`. Operators before 0.6.0 do not write that field, so if it is absent, the details
/// are recovered from the messages of the conditions.
///
/// `failedWriteObject` is not recovered, because its absence only causes one more status update.
pub(crate) fn condition_details(status: &ChatRoomStatus) -> ConditionDetails {
    if !status.condition_details.is_empty() {
        return status.condition_details.clone();
    }
    let message = |type_, expected: &str| {
        let condition = condition_types::find(&status.conditions, type_)?;
        (condition.status == expected).then_some(condition.message.as_str())
    };
    ConditionDetails {
        backup_failure: message(condition_types::BACKED_UP, "False").and_then(parse_backup_failure),
        archive_failure: message(condition_types::ARCHIVED, "False").map(parse_archive_failure),
        failed_write_object: None,
        diverged_pods: Vec::new(),
        lost_disks: None,
        spread_attempt: None,
        failover_capacity: message(condition_types::FAILOVER_LIMITED, "True")
            .and_then(parse_failover_capacity),
    }
}

/// Extracts `Job NAME: CAUSE` from the message of a `BackedUp` condition.
fn parse_backup_failure(message: &str) -> Option<BackupFailure> {
    let (failures, _last_backup) = message
        .split_once("; the last good backup is ")
        .or_else(|| message.split_once("; there is no backup yet"))?;
    let failure = failures.strip_prefix("Job ").or_else(|| Some(failures.split_once("; Job ")?.1))?;
    let (job, cause) = failure.split_once(": ")?;
    Some(BackupFailure {
        job: job.into(),
        message: cause.into(),
        timed_out: cause.contains("spec.backup.timeout"),
    })
}

/// Removes the description of the latest gap from the message of an `Archived` condition.
fn parse_archive_failure(message: &str) -> ArchiveFailure {
    let cause =
        message.rsplit_once("; the log archive has a gap after ").map_or(message, |(cause, _gap)| cause);
    ArchiveFailure { message: cause.into() }
}

fn parse_failover_capacity(message: &str) -> Option<u64> {
    message.strip_prefix("more than ")?.split_once(" clients are connected")?.0.parse().ok()
}

/// Returns whether the `reason` of a chat node that is waiting for its store contains an error.
///
/// Until its first attempt to connect has failed, a node reports no reason, or only the prefix "waiting for the
/// store:".
pub(crate) fn has_store_error(status: &NodeStatus) -> bool {
    !status.reason.is_empty() && !status.reason.trim_end().ends_with(':')
}

/// Returns whether a chat node is read-only solely because it is out of memory.
pub(crate) fn is_out_of_memory(status: &NodeStatus) -> bool {
    status.reason == OUT_OF_MEMORY_REASON
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing;

    fn status_with(type_: &str, status: &str, message: &str) -> ChatRoomStatus {
        let condition = json!({
            "type": type_, "status": status, "reason": "Any", "message": message,
            "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        serde_json::from_value(json!({"conditions": [condition]})).unwrap()
    }

    #[test]
    fn backup_failure_is_recovered_from_a_released_message() {
        let timeout = "no bucket. No attempt succeeded within spec.backup.timeout";
        for (message, expected) in [
            ("Job night: no bucket; there is no backup yet".to_owned(), Some(("no bucket", false))),
            (
                format!(
                    "Job night: {timeout}; the last good backup is a.tar.gz, taken at 2026-01-01T03:00:00Z"
                ),
                Some((timeout, true)),
            ),
            (
                "spec.backup.schedule matches no date; Job night: S3: denied; there is no backup yet"
                    .to_owned(),
                Some(("S3: denied", false)),
            ),
            ("a backup is overdue: Job night has not finished; there is no backup yet".to_owned(), None),
        ] {
            let expected = expected.map(|(cause, timed_out)| BackupFailure {
                job: "night".into(),
                message: cause.into(),
                timed_out,
            });
            let details = condition_details(&status_with("BackedUp", "False", &message));
            assert_eq!(details.backup_failure, expected, "{message}");
        }
    }

    #[test]
    fn archive_failure_is_recovered_without_the_gap() {
        let cause = "the archiver is failing: no bucket";
        let with_gap =
            format!("{cause}; the log archive has a gap after 2026-01-01T03:00:00Z, because it fell behind");
        for message in [cause, &with_gap] {
            let details = condition_details(&status_with("Archived", "False", message));
            assert_eq!(details.archive_failure, Some(ArchiveFailure { message: cause.into() }));
        }
        assert!(
            condition_details(&status_with("Archived", "Unknown", "the archiver is starting")).is_empty()
        );
    }

    #[test]
    fn failover_capacity_is_recovered_unless_details_are_recorded() {
        let message = "more than 200 clients are connected, so some will be refused when one of the 3 nodes is lost: \
                       let spec.autoscaling keep more nodes, or raise spec.node.maxConnections, which is 100";
        let mut status = status_with("FailoverLimited", "True", message);
        assert_eq!(condition_details(&status).failover_capacity, Some(200));
        status.condition_details.failover_capacity = Some(300);
        assert_eq!(condition_details(&status).failover_capacity, Some(300));
    }

    #[test]
    fn reasons_of_released_nodes_are_understood() {
        let node = |reason: &str| NodeStatus { reason: reason.into(), ..testing::serving_node() };
        assert!(has_store_error(&node("waiting for the store: connection refused")));
        assert!(!has_store_error(&node("waiting for the store: ")) && !has_store_error(&node("")));
        assert!(is_out_of_memory(&node(
            "this node is out of memory: an administrator should raise its memory limit"
        )));
        assert!(!is_out_of_memory(&node("")));
    }
}
