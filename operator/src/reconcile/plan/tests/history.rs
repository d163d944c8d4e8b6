//! The size of history in the status, and the warnings about its limit.

use api::{Resources, condition_types::HISTORY_LIMITED};
use contract::history_size::{HistorySize, MIB};

use super::{
    deletions::{condition, report, serving},
    stateless,
};
use crate::build;

#[test]
fn history_limit_is_reported_while_it_removes_messages() {
    let mut model = serving();
    let size = |mib: u64, full_shards| {
        Some(HistorySize {
            bytes: mib * MIB - 5,
            max_bytes: 256 * MIB,
            full_shards,
            reached_max_messages: None,
        })
    };
    report(&mut model, |status| status.history = size(64, 1));
    let history = model.status().history.clone().expect("reported");
    assert_eq!((&*history.size, &*history.max_size), ("64Mi", "256Mi"));
    let message = &condition(&model, HISTORY_LIMITED).expect("a warning").message;
    assert!(message.contains("256Mi") && message.contains("spec.chat.history.maxBytes"), "{message}");
    assert!(model.reconcile().is_empty(), "a full room causes no writes");
    report(&mut model, |status| status.history = size(50, 0));
    assert_eq!(condition(&model, HISTORY_LIMITED), None);
}

#[test]
fn count_limit_is_reported_while_it_removes_messages() {
    let mut model = serving();
    let size = |reached_max_messages| {
        Some(HistorySize { bytes: MIB, max_bytes: 1 << 50, full_shards: 0, reached_max_messages })
    };
    report(&mut model, |status| status.history = size(Some(500)));
    let limited = condition(&model, HISTORY_LIMITED).expect("a warning");
    assert_eq!(limited.reason, "CountLimitReached");
    assert!(
        limited.message.contains("500 messages") && limited.message.contains("maxMessages"),
        "{limited:?}"
    );
    report(&mut model, |status| status.history = size(None));
    assert_eq!(condition(&model, HISTORY_LIMITED), None);
}

#[test]
fn a_limit_reaches_the_nodes_and_is_compared_with_memory_and_store() {
    let mut model = stateless::managed(1);
    let mut with_limit = |limit: Option<&str>| {
        model.edit(|spec| {
            spec.chat.history.max_bytes = limit.map(str::to_owned);
            spec.node.resources =
                serde_json::from_str::<Resources>(r#"{"limits": {"memory": "512Mi"}}"#).unwrap();
        });
        model.settle();
        let config = build::read_config(model.observed.objects.config_map.as_ref().unwrap()).unwrap();
        assert_eq!(config.chat.history.max_bytes.as_deref(), limit.or(Some("1024Ti")));
        condition(&model, HISTORY_LIMITED).map(|found| found.message.clone())
    };
    assert_eq!((with_limit(None), with_limit(Some("100Mi"))), (None, None));
    let message = with_limit(Some("10Gi")).expect("a warning");
    assert!(message.contains("20Gi of the managed store's memory, which has 341Mi"), "{message}");
}
