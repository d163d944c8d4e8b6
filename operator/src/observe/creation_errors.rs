//! Finds out why Kubernetes cannot create the pods of a StatefulSet or Job, for example because of a quota or
//! an admission policy. For these kinds the reason is only in events, whereas a Deployment has a condition.

use std::collections::BTreeMap;

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Event};
use kube::{Api, Client, Resource, ResourceExt, api::ListParams};

use crate::{build::Objects, error::Error};

/// Returns the errors that prevent the room's StatefulSets from creating pods, keyed by StatefulSet name.
pub(super) async fn stateful_set_errors(
    client: &Client,
    namespace: &str,
    objects: &Objects,
) -> Result<BTreeMap<String, String>, Error> {
    let mut errors = BTreeMap::new();
    for set in [&objects.stateful_set, &objects.store_stateful_set].into_iter().flatten() {
        if is_missing_pods(set)
            && let Some(message) = last_failure_message(client, namespace, set.as_ref()).await?
        {
            errors.insert(set.name_any(), message);
        }
    }
    Ok(errors)
}

/// Returns the message of a workload's latest `FailedCreate` event, which explains why a pod could not be
/// created.
pub async fn last_failure_message<K: Resource<DynamicType = ()>>(
    client: &Client,
    namespace: &str,
    workload: &K,
) -> Result<Option<String>, Error> {
    Ok(last_failure_event(client, namespace, workload).await?.and_then(|event| event.message))
}

/// Returns a workload's latest `FailedCreate` event. Returns `None` if there is none, or if the operator may
/// not list events.
pub(super) async fn last_failure_event<K: Resource<DynamicType = ()>>(
    client: &Client,
    namespace: &str,
    workload: &K,
) -> Result<Option<Event>, Error> {
    let (kind, name) = (K::kind(&()), workload.name_any());
    let fields = format!(
        "involvedObject.kind={kind},involvedObject.name={name},involvedObject.uid={},reason=FailedCreate",
        workload.uid().unwrap_or_default()
    );
    let events: Api<Event> = Api::namespaced(client.clone(), namespace);
    let events = match events.list(&ListParams::default().fields(&fields)).await {
        Ok(events) => events.items,
        // With RBAC rules that are older than the operator, continue without the reason.
        Err(kube::Error::Api(status)) if status.code == 403 => return Ok(None),
        Err(error) => return Err(Error::read(&format!("events of {kind}"), &name, error)),
    };
    Ok(events.into_iter().max_by_key(|event| event.last_timestamp.as_ref().map(|time| time.0)))
}

/// Returns whether a StatefulSet has fewer pods than desired, although its controller has observed the latest
/// spec.
fn is_missing_pods(set: &StatefulSet) -> bool {
    set.status.as_ref().is_some_and(|status| {
        status.observed_generation >= set.metadata.generation
            && Some(status.replicas) < set.spec.replicas
            && set.metadata.deletion_timestamp.is_none()
    })
}
