//! Tests for rooms that fill their storage or memory, and for growing the managed store.

use api::{
    Mode, Stateless, Store,
    condition_types::{
        GROWTH_REFUSED, MEMORY_PRESSURE, STALLED, STORAGE_PRESSURE, STORE_ANSWERS, STORE_REACHABLE,
    },
};
use contract::{
    history_size::MIB,
    status::{NodeState, STORAGE_FULL_REASON},
    storage::{SpaceLevel, SpaceStatus},
};
use jiff::SignedDuration;
use kube::runtime::events::EventType;
use serde_json::json;

use super::{
    deletions::{condition, report, serving},
    started,
};
use crate::{nodes::NodeView, reconcile::report::room_events, testing::Model};

fn space(used_mib: u64, capacity_mib: Option<u64>, level: SpaceLevel) -> SpaceStatus {
    SpaceStatus { used_bytes: used_mib * MIB, capacity_bytes: capacity_mib.map(|mib| mib * MIB), level }
}

fn reason_and_message(model: &Model, type_: &str) -> String {
    condition(model, type_).map_or_else(String::new, |found| format!("{}: {}", found.reason, found.message))
}

#[test]
fn the_status_shows_the_size_and_ignores_fluctuations() {
    let mut model = serving();
    let mut shown_after = |used_mib, capacity_mib| {
        model.now += SignedDuration::from_mins(5);
        report(&mut model, |status| status.storage = Some(space(used_mib, capacity_mib, SpaceLevel::Enough)));
        assert_eq!(condition(&model, STORAGE_PRESSURE), None);
        json!(model.status().storage)
    };
    assert_eq!(shown_after(100, None), json!({"used": "100Mi"}));
    for (used_mib, capacity_mib) in [(100, 1024), (101, 1000), (99, 1030)] {
        assert_eq!(shown_after(used_mib, Some(capacity_mib)), json!({"used": "100Mi", "capacity": "1Gi"}));
    }
    assert_eq!(shown_after(121, Some(2048)), json!({"used": "130Mi", "capacity": "2Gi"}));
}

#[test]
fn a_filling_volume_causes_a_warning_that_only_evidence_clears() {
    let mut model = started();
    let before = model.status().clone();
    report(&mut model, |status| status.storage = Some(space(800, Some(1024), SpaceLevel::Low)));
    let warning = reason_and_message(&model, STORAGE_PRESSURE);
    assert!(warning.starts_with("StorageLow: the volume of lounge-0 is filling up"), "{warning}");
    assert!(warning.contains("storage.size") && warning.contains("spec.chat.history"), "{warning}");
    let events = room_events::for_status_change(Some(&before), model.status());
    assert!(events.iter().any(|event| event.reason == "StorageLow" && event.type_ == EventType::Warning));

    let reporting = model.observed.nodes.clone();
    model.observed.nodes.values_mut().for_each(|view| *view = NodeView::Connecting);
    model.reconcile();
    assert_eq!(reason_and_message(&model, STORAGE_PRESSURE), warning);
    assert!(model.status().storage.is_some());

    model.observed.nodes = reporting;
    report(&mut model, |status| status.storage = Some(space(800, Some(2048), SpaceLevel::Enough)));
    assert_eq!(condition(&model, STORAGE_PRESSURE), None);
}

#[test]
fn a_history_limit_is_suggested_only_while_the_log_can_store_it() {
    let mut model = serving();
    for (reason, is_suggested) in [(STORAGE_FULL_REASON, true), ("the store of this room is full", false)] {
        report(&mut model, |status| {
            status.storage = Some(space(300, Some(341), SpaceLevel::Full));
            status.state = NodeState::ReadOnly;
            status.reason = reason.into();
        });
        let warning = reason_and_message(&model, STORAGE_PRESSURE);
        assert!(warning.starts_with("StorageFull") && warning.contains("managed.size"), "{warning}");
        assert_eq!(warning.contains("spec.chat.history"), is_suggested, "{warning}");
        assert_eq!(condition(&model, STORE_REACHABLE).unwrap().reason == STORE_ANSWERS, is_suggested);
    }
}

#[test]
fn low_memory_causes_a_warning() {
    let mut model = serving();
    for (level, start) in [(SpaceLevel::Low, "MemoryLow"), (SpaceLevel::Full, "MemoryFull")] {
        report(&mut model, |status| status.memory = Some(space(400, Some(512), level)));
        let warning = reason_and_message(&model, MEMORY_PRESSURE);
        assert!(warning.starts_with(start) && warning.contains("limits.memory"), "{warning}");
    }
    report(&mut model, |status| status.memory = None);
    assert_eq!(condition(&model, MEMORY_PRESSURE), None);
}

fn set_store_size(model: &mut Model, size: &str) {
    model.edit(|spec| match &mut spec.mode {
        Mode::Stateless(Stateless { store: Store::Managed(store), .. }) => store.size = size.into(),
        _ => panic!("the room has a managed store"),
    });
}

/// Returns the store's `maxmemory`, and the size in its volume claim template.
fn store_settings(model: &Model) -> String {
    let set = json!(model.observed.objects.store_stateful_set.as_deref());
    let arguments = set["spec"]["template"]["spec"]["containers"][0]["args"].as_array().unwrap();
    let max_memory = arguments.iter().skip_while(|argument| **argument != "--maxmemory").nth(1).unwrap();
    let size = &set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"];
    format!("{} {}", max_memory.as_str().unwrap(), size.as_str().unwrap())
}

#[test]
fn the_managed_store_grows_with_its_volume_and_its_memory_limit() {
    let mut model = serving();
    assert_eq!(store_settings(&model), "341mb 1Gi");
    set_store_size(&mut model, "6Gi");
    model.settle();
    assert_eq!(model.status().volume_size.as_deref(), Some("6Gi"));
    assert_eq!(store_settings(&model), "640mb 1Gi");
    let container = json!({"name": "store", "resources": {"limits": {"memory": "8Gi"}}});
    let template = json!({"spec": {"containers": [container]}});
    model.edit(|spec| spec.pod_template = serde_json::from_value(template).unwrap());
    model.settle();
    assert_eq!(store_settings(&model), "2048mb 1Gi");
}

#[test]
fn the_managed_store_shrinks_only_if_its_data_fits() {
    for (used_mib, expected) in [(200, "341mb 1Gi"), (20, "192mb 1Gi")] {
        let mut model = serving();
        let container = json!({"name": "store", "resources": {"limits": {"memory": "512Mi"}}});
        let template = json!({"spec": {"containers": [container]}});
        model.now += SignedDuration::from_mins(5);
        report(&mut model, |status| status.storage = Some(space(used_mib, Some(341), SpaceLevel::Enough)));
        model.edit(|spec| spec.pod_template = serde_json::from_value(template).unwrap());
        model.reconcile();
        assert_eq!(store_settings(&model), expected);
    }
}

#[test]
fn the_managed_store_never_outgrows_a_volume_that_cannot_be_expanded() {
    let mut model = serving();
    model.allows_volume_expansion = false;
    set_store_size(&mut model, "6Gi");
    for _ in 0..3 {
        model.reconcile();
    }
    let stalled = reason_and_message(&model, STALLED);
    assert!(stalled.starts_with(GROWTH_REFUSED) && stalled.contains("managed.size back"), "{stalled}");
    assert_eq!(store_settings(&model), "341mb 1Gi");
}
