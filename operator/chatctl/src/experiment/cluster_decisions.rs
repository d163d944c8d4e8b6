//! Reconstructs the decisions of an autoscaler that runs in the cluster.
//!
//! Such an autoscaler first writes `spec.replicas`, and publishes the reason in a status a moment later. The
//! status holds only the latest decision. Each observed change therefore waits for the matching report.

use std::{collections::VecDeque, time::Duration};

use autoscaler::Observation;
use elasticity::decision::ScalingDecision;
use k8s_openapi::jiff::Timestamp;
use operator::api::ChatRoom;

/// Time for which a change of the replica count waits for its reason.
const REPORT_TIMEOUT: Duration = Duration::from_secs(15);
const UNKNOWN_REASON: &str = "spec.replicas changed, but no autoscaler reported a reason in time";

/// The latest decision that an autoscaler has published in a status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) at: Timestamp,
    pub(super) to: u32,
    pub(super) reason: String,
}

impl Report {
    /// Returns the latest decision of the built-in autoscaler.
    pub(super) fn from_room(room: &ChatRoom) -> Option<Self> {
        let decision = room.status.as_ref()?.autoscaling.as_ref()?;
        Some(Self { at: decision.at.0, to: decision.to.try_into().ok()?, reason: decision.reason.clone() })
    }
}

/// The changes of a room's `spec.replicas` whose reasons are not known yet.
pub(super) struct ObservedChanges {
    replicas: u32,
    /// Changes without a reason, oldest first.
    pending: VecDeque<ScalingDecision>,
    /// Time and replica count of the last report that explained a change. A report explains only one change.
    used_report: Option<(Timestamp, u32)>,
}

impl ObservedChanges {
    pub(super) fn new(replicas: u32) -> Self {
        Self { replicas, pending: VecDeque::new(), used_report: None }
    }

    /// Notes a change if the replica count differs from the previous observation.
    pub(super) fn observe(&mut self, observation: &Observation, now: Duration) {
        if observation.replicas == self.replicas {
            return;
        }
        self.pending.push_back(ScalingDecision {
            seconds: now.as_secs_f64(),
            from: self.replicas,
            to: observation.replicas,
            reason: UNKNOWN_REASON.to_owned(),
            connected: observation.nodes.iter().flatten().map(|load| load.connections).sum(),
            serving: observation.count_nodes_and_connections().0,
            forecast: None,
        });
        self.replicas = observation.replicas;
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns, oldest first, the change that `report` explains and the changes that can no longer get a
    /// reason, because their reports were overwritten or are overdue.
    pub(super) fn take_explained(&mut self, report: Option<Report>, now: Duration) -> Vec<ScalingDecision> {
        let is_overdue =
            |change: &&ScalingDecision| now.as_secs_f64() - change.seconds >= REPORT_TIMEOUT.as_secs_f64();
        let mut count = self.pending.iter().take_while(is_overdue).count();
        if let Some(report) = report.filter(|report| self.used_report != Some((report.at, report.to)))
            && let Some(index) = self.pending.iter().rposition(|change| change.to == report.to)
        {
            self.used_report = Some((report.at, report.to));
            self.pending[index].reason = report.reason;
            count = count.max(index + 1);
        }
        self.pending.drain(..count).collect()
    }

    /// Returns the changes that still have no reason.
    pub(super) fn take_all(&mut self) -> Vec<ScalingDecision> {
        self.pending.drain(..).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes `replicas` and the report `(second, to)` at `second`. Returns `from>to reason` for each result.
    fn poll(
        changes: &mut ObservedChanges,
        second: u64,
        replicas: u32,
        report: Option<(i64, u32)>,
    ) -> Vec<String> {
        let now = Duration::from_secs(second);
        changes.observe(&Observation { replicas, nodes: Vec::new(), is_healthy: true }, now);
        let report = report.map(|(at, to)| Report {
            at: Timestamp::from_second(at).unwrap(),
            to,
            reason: format!("at {at}"),
        });
        let describe = |change: ScalingDecision| format!("{}>{} {}", change.from, change.to, change.reason);
        changes.take_explained(report, now).into_iter().map(describe).collect()
    }

    #[test]
    fn a_change_waits_for_its_own_report() {
        let changes = &mut ObservedChanges::new(2);
        assert_eq!(poll(changes, 1, 3, None), [""; 0]);
        assert_eq!(poll(changes, 2, 3, Some((1, 3))), ["2>3 at 1"]);
        assert_eq!(poll(changes, 3, 4, Some((1, 3))), [""; 0]);
        assert_eq!(poll(changes, 4, 3, Some((1, 3))), [""; 0], "the old report has the same replica count");
        assert_eq!(
            poll(changes, 5, 3, Some((4, 3))),
            [format!("3>4 {UNKNOWN_REASON}"), "4>3 at 4".to_owned()]
        );
    }

    #[test]
    fn a_change_without_a_report_is_still_recorded() {
        let changes = &mut ObservedChanges::new(2);
        assert_eq!(poll(changes, 1, 3, None), [""; 0]);
        assert_eq!(poll(changes, 16, 5, None), [format!("2>3 {UNKNOWN_REASON}")]);
        assert_eq!(changes.take_all().iter().map(|change| change.to).collect::<Vec<_>>(), [5]);
    }
}
