//! The list of identities under which rooms of one name have used an external store. This module does no I/O.
//!
//! Data in an external store outlives its ChatRoom, and can be opened only with the room's identity. The list is
//! therefore a ConfigMap without an owner, in which a recreated room finds its data. Each key is an identity. Its value
//! starts with the creation time of the first ChatRoom that used the identity, so the values sort by age.

use std::{cmp::Reverse, sync::Arc};

use api::{ChatRoom, Mode, Stateless, Store, names};
use k8s_openapi::{api::core::v1::ConfigMap, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::ResourceExt;

use super::Observed;

/// Maximum length of the list, which keeps the ConfigMap below 100 kB. The oldest identities are dropped first.
const MAX_IDENTITIES: usize = 100;
/// Maximum length of a key in a ConfigMap.
const MAX_KEY_BYTES: usize = 253;

/// Describes the room's external store. Returns `None` if the room needs no list, because it has no external store or
/// belongs to an experiment.
pub(super) fn describe_store(room: &ChatRoom) -> Option<String> {
    let Mode::Stateless(Stateless { store, shards, .. }) = &room.spec.mode else { return None };
    let (kind, url) = match store {
        Store::Managed(_) => return None,
        Store::Valkey(store) => ("Valkey", &store.url_from),
        Store::Postgres(store) => ("PostgreSQL", &store.url_from),
        Store::JetStream(store) => ("JetStream", &store.url_from),
    };
    let is_experiment = room.labels().contains_key(names::EXPERIMENT_LABEL);
    (!is_experiment).then(|| format!("{kind}, Secret {}, shards {shards}", url.secret_key_ref.name))
}

/// Returns whether the `description` of a listed identity has the same store and number of shards as `room`.
pub(super) fn describes_store_of(description: &str, room: &ChatRoom) -> bool {
    describe_store(room).is_some_and(|store| description.ends_with(&store))
}

/// Returns the listed identities with their descriptions, newest first.
pub fn entries(list: Option<&ConfigMap>) -> Vec<(String, String)> {
    let data = list.and_then(|list| list.data.clone());
    let mut entries: Vec<_> = data.into_iter().flatten().collect();
    entries.sort_by_key(|(_, description)| Reverse(description.clone()));
    entries
}

/// Returns the ConfigMap to write if the room has served clients under an identity that is not listed yet.
pub fn pending_update(room: &ChatRoom, observed: &Observed) -> Option<Arc<ConfigMap>> {
    let store = describe_store(room)?;
    let identity = room.status.as_ref()?.data.as_ref()?.identity.clone()?;
    let mut entries = entries(observed.identity_list.as_deref());
    // UIDs are always valid keys. Any other identity comes from the user's annotation.
    if !is_valid_key(&identity) || entries.iter().any(|(listed, _)| *listed == identity) {
        return None;
    }
    entries.truncate(MAX_IDENTITIES - 1);
    entries.push((identity, format!("created {:.0}, {store}", room.creation_timestamp()?.0)));
    let annotations =
        names::ARGO_CD_NO_PRUNE_ANNOTATIONS.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let metadata = ObjectMeta {
        name: Some(names::identity_list(&room.name_any())),
        namespace: room.namespace(),
        labels: Some(names::labels(&room.name_any())),
        annotations: Some(annotations.into()),
        ..ObjectMeta::default()
    };
    Some(Arc::new(ConfigMap { metadata, data: Some(entries.into_iter().collect()), ..ConfigMap::default() }))
}

fn is_valid_key(key: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    key.len() <= MAX_KEY_BYTES && !key.starts_with('.') && key.chars().all(is_allowed)
}
