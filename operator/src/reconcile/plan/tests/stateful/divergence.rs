//! Rooms in which a member has committed entries that the other members lack.

use super::*;

/// Lets the node with this ordinal report a diverged log to one reconcile.
fn report_divergence(model: &mut Model, ordinal: usize) {
    let uid = model.observed.pods[ordinal].uid().unwrap();
    let Some(NodeView::Reported(status)) = model.observed.nodes.get_mut(&uid) else { panic!("no status") };
    status.cluster.as_mut().unwrap().diverged = true;
    model.reconcile();
}

#[test]
fn the_status_explains_a_diverged_log_until_its_volume_is_replaced() {
    let mut model = started(3);
    report_divergence(&mut model, 2);
    assert_eq!(reason(&model, condition_types::STALLED), Some(condition_types::LOG_DIVERGED));
    let text = message(&model, condition_types::READY);
    for part in ["rolled back", "delete pvc/data-lounge-2 pod/lounge-2", "keep the diverged data"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    model.lose_disk(2);
    model.settle();
    assert_eq!((members(&model).len(), model.status().summary.as_str()), (3, "Serving"));
}

#[test]
fn a_diverged_member_is_not_removed_even_if_it_stops_reporting() {
    let mut model = started(4);
    stateful(&mut model, |stateful| stateful.storage.retain = Retain::Delete);
    model.settle();
    report_divergence(&mut model, 3);
    model.hosts_down = ["host-3".to_owned()].into();
    let uid = model.observed.pods[3].uid().unwrap();
    model.observed.nodes.insert(uid, NodeView::Unreachable("timed out".into()));
    scale(&mut model, 3);
    settle_after_timeouts(&mut model);
    assert!(members(&model).contains(&"lounge-3".to_owned()));
    assert!(model.observed.claim_of("lounge-3").is_some());
    assert_eq!(reason(&model, condition_types::STALLED), Some(condition_types::LOG_DIVERGED));
}

#[test]
fn the_only_remaining_volume_is_not_offered_for_deletion() {
    let mut model = started(3);
    report_divergence(&mut model, 2);
    model.lose_disk(0);
    model.hosts_down = ["host-1".to_owned()].into();
    model.step_kubernetes();
    report_divergence(&mut model, 2);
    assert_eq!(reason(&model, condition_types::STALLED), Some(condition_types::LOG_DIVERGED));
    let text = message(&model, condition_types::STALLED);
    assert!(!text.contains("delete pvc/data-lounge-2"), "{text}");
}
