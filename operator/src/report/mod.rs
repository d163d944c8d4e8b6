//! Fifth stage: reports to the user. Writes the status only if it changed, and publishes an event
//! when a condition turns.
//!
//! `status.rs` assembles the status from `conditions.rs` and `guarantees.rs`; `events.rs` publishes the
//! events, and `steps.rs` words the steps of a plan for both. `obstacles.rs` names objects that cannot be written,
//! and `unchecked.rs` withdraws a status that is no longer kept current. The other files report one subject each:
//! `nodes.rs`, the `store.rs`, `volumes.rs`, `backup.rs` with `other_backups.rs`, the last `failover.rs`, spare capacity
//! (`places.rs`), a stateful room that waits (`stateful.rs`), who can `sign_in.rs`, pending `deletions.rs`,
//! `managed_accounts.rs`, `data_loss.rs`, a lowered `retention.rs`, `hibernation.rs`, the size of `history.rs`.

pub mod backup;
pub mod condition_types;
mod conditions;
mod data_loss;
mod deletions;
pub mod events;
mod failover;
mod guarantees;
mod held_level;
mod hibernation;
mod history;
mod managed_accounts;
pub mod nodes;
mod obstacles;
mod other_backups;
mod places;
mod retention;
mod sign_in;
mod split_history;
mod stateful;
pub mod status;
mod steps;
mod store;
pub mod unchecked;
mod volumes;

use std::time::Duration;

use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::{SignedDuration, Timestamp},
};
use kube::{
    Api, Client, Resource,
    api::{ObjectMeta, Patch, PatchParams},
};
use serde_json::json;

use crate::{
    api::{ChatRoom, ChatRoomStatus, Revised},
    counters,
    error::Error,
    metrics::Metrics,
    names,
    observe::StoredRoom,
};

/// Writes the status if it has changed. Returns the delay after which changed counters may be
/// written.
pub async fn report(
    client: &Client,
    metrics: &Metrics,
    room: &ChatRoom,
    fresh: ChatRoomStatus,
    now: Timestamp,
) -> Result<Option<Duration>, Error> {
    let (status, requeue_after) = status_to_write(room.status.as_ref(), fresh, now);
    if let Some(status) = status
        && write(client, metrics, &room.metadata, &status).await?
    {
        events::publish(client, room, events::of_status(room.status.as_ref(), &status)).await;
    }
    Ok(requeue_after)
}

/// Writes a status; returns whether the API server accepted it.
///
/// The status records which member bootstraps a stateful room. That must not be lost, so a status
/// is only written over the version that the operator has read.
pub async fn write(
    client: &Client,
    metrics: &Metrics,
    room: &ObjectMeta,
    status: &ChatRoomStatus,
) -> Result<bool, Error> {
    let (name, namespace) =
        (room.name.clone().unwrap_or_default(), room.namespace.as_deref().unwrap_or_default());
    // The answer may have a spec that this operator cannot parse.
    let api = Api::<StoredRoom>::namespaced(client.clone(), namespace);
    let patch = json!({
        "apiVersion": ChatRoom::api_version(&()),
        "kind": ChatRoom::kind(&()),
        // Rejects the write if the room was recreated under this name or changed since it was read.
        "metadata": {"name": name, "uid": room.uid, "resourceVersion": room.resource_version},
        "status": ChatRoom::guarded(status),
    });
    metrics.count_write("ChatRoom");
    match api.patch_status(&name, &PatchParams::apply(names::OPERATOR).force(), &Patch::Apply(patch)).await {
        Ok(_) => Ok(true),
        // The room was deleted or changed meanwhile. A change triggers another reconcile.
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        Err(error) => Err(Error::write("status of ChatRoom", &name, error)),
    }
}

/// Returns the status to write, if it has changed, and when to check again.
pub fn status_to_write(
    old: Option<&ChatRoomStatus>,
    mut fresh: ChatRoomStatus,
    now: Timestamp,
) -> (Option<ChatRoomStatus>, Option<Duration>) {
    let Some(old) = old else {
        fresh.counters_at = Some(Time(now));
        return (Some(fresh), None);
    };
    let counters_changed = counters::is_significant_change(old.connections, fresh.connections)
        || old.history != fresh.history
        || old
            .nodes
            .iter()
            .zip(&fresh.nodes)
            .any(|(old, new)| counters::is_significant_change(old.connections, new.connections));
    let wait = old.counters_at.as_ref().map_or(Duration::ZERO, |at| {
        let since = now.duration_since(at.0).max(SignedDuration::ZERO).unsigned_abs();
        counters::REWRITE_AFTER.saturating_sub(since)
    });
    let same_but_counters = without_counters(old) == without_counters(&fresh);
    match (same_but_counters, counters_changed) {
        (true, false) => (None, None),
        (true, true) if !wait.is_zero() => (None, Some(wait)),
        _ => {
            fresh.counters_at = old.counters_at.clone().filter(|_| !counters_changed).or(Some(Time(now)));
            (Some(fresh), None)
        }
    }
}

fn without_counters(status: &ChatRoomStatus) -> ChatRoomStatus {
    let mut status = status.clone();
    status.connections = 0;
    status.counters_at = None;
    if let Some(history) = &mut status.history {
        history.size.clear();
        history.nodes.iter_mut().for_each(|node| (node.size, node.remaining) = (String::new(), None));
    }
    for row in &mut status.nodes {
        row.connections = 0;
    }
    status
}

#[cfg(test)]
mod tests;
