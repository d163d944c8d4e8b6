//! Pure builders for the objects of a room, one file per kind.
//!
//! Both workloads (`deployment.rs`, `stateful_set.rs`) get their pods from `node_pod.rs`, with `env.rs`,
//! `security.rs`, `volumes.rs` and the user's `pod_overrides.rs`. `store/mod.rs` builds the managed Valkey, and
//! `backup/mod.rs` the Jobs.

pub mod backup;
mod certificate_secret;
mod client_service;
mod config_map;
mod deployment;
mod disruption_budget;
pub(crate) mod env;
mod metadata;
pub(crate) mod network_policy;
mod node_pod;
mod peer_service;
mod pod_overrides;
pub(crate) mod security;
mod service_account;
mod stateful_set;
mod store;
mod volumes;

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{ConfigMap, PodTemplateSpec, Secret, Service, ServiceAccount},
        networking::v1::NetworkPolicy,
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta},
};

use crate::{
    names,
    validate::{ManagedStore, Room, Shape, Volume},
};

pub use config_map::{control_hash, read as read_config};
pub use node_pod::{AUTHOR_VOLUMES, STORE_URL_VOLUME, VOLUMES};
pub(crate) use store::stateful_set::managed_store_mib;

/// File from which a node reads the URL of its store.
pub const STORE_URL_FILE: &str = "/etc/chat-store/url";

/// File with the CA certificates that the store's certificate is verified with.
pub const STORE_CA_FILE: &str = "/etc/chat-store-ca/ca.crt";

/// File with credentials for the store, if they are not in its URL.
pub const STORE_CREDENTIALS_FILE: &str = "/etc/chat-store-credentials/creds";

/// Directory with the certificates for a node's control port.
pub const CONTROL_DIRECTORY: &str = "/etc/chat-control";

/// Directory with the certificates for connections between nodes.
pub const PEER_DIRECTORY: &str = "/etc/chat-peers";

/// Directory with the certificate for IRC over TLS.
pub const IRCS_DIRECTORY: &str = "/etc/chat-ircs";

/// Directory with the certificate for the web page and WebSocket over TLS.
pub const WEBS_DIRECTORY: &str = "/etc/chat-webs";

/// Directory with the accounts that the room's author manages.
pub const ACCOUNTS_DIRECTORY: &str = "/etc/chat-accounts";

/// File with the CA certificates that the identity provider's certificate is verified with.
pub const IDENTITY_PROVIDER_CA_FILE: &str = "/etc/chat-identity-provider-ca/ca.crt";

/// File with the secret by which the identity provider knows the room.
pub const CLIENT_SECRET_FILE: &str = "/etc/chat-identity-provider/client-secret";

/// Annotations of the StatefulSet or Deployment with the nodes.
fn workload_annotations(
    room: &Room,
    template: &PodTemplateSpec,
    build_inputs: &BuildInputs,
) -> BTreeMap<String, String> {
    let hash = hash(template);
    let upgrade = build_inputs.is_upgrade.then(|| (names::UPGRADE_ANNOTATION.into(), hash.clone()));
    let fixed = (names::FIXED_CONFIG_ANNOTATION.into(), self::hash(&room.config.fixed_part()));
    [(names::TEMPLATE_ANNOTATION.into(), hash), fixed].into_iter().chain(upgrade).collect()
}

/// Whether the operator mounts something at a path of the nodes' or the store's container.
pub fn is_own_directory(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    path == "/data" || path.starts_with("/data/") || path.starts_with("/etc/chat-")
}

/// Objects of a room: those that exist, those that it should have, or those that have to be
/// written. Code that handles them lists every field, so that a new kind cannot be forgotten. The
/// Secrets are not included, because they are never read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Objects {
    pub service_account: Option<Arc<ServiceAccount>>,
    pub config_map: Option<Arc<ConfigMap>>,
    pub client_service: Option<Arc<Service>>,
    pub network_policy: Option<Arc<NetworkPolicy>>,
    /// The nodes of a stateful room.
    pub stateful_set: Option<Arc<StatefulSet>>,
    pub peer_service: Option<Arc<Service>>,
    /// The nodes of a stateless room.
    pub deployment: Option<Arc<Deployment>>,
    pub disruption_budget: Option<Arc<PodDisruptionBudget>>,
    /// The managed store of a stateless room.
    pub store_service: Option<Arc<Service>>,
    pub store_network_policy: Option<Arc<NetworkPolicy>>,
    pub store_stateful_set: Option<Arc<StatefulSet>>,
}

/// Inputs of the builders besides the room. They depend on what exists.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BuildInputs {
    /// Revision of the chat settings.
    pub revision: u64,
    /// Hash of the Secrets with certificates.
    pub control: String,
    /// Volume size in the claim template, which Kubernetes does not allow to change in place.
    pub template_size: Option<Quantity>,
    /// External traffic policy of the client Service.
    pub traffic_policy: Option<String>,
    /// Whether the managed store needs a CPU limit.
    pub limits_store_cpu: bool,
    /// Whether a new operator changes the pod template, and not the room's spec.
    pub is_upgrade: bool,
    /// Whether the rollout of a Deployment waits.
    pub is_held: bool,
    /// Whether a shard waits for a copy of its history, although all pods may be ready.
    pub awaits_history: bool,
    /// Replicas of the Deployment or StatefulSet.
    pub replicas: i32,
    /// The StatefulSet's pods with this ordinal and above have the newest template.
    pub partition: i32,
}

/// Builds the objects that a room should have.
pub fn objects(room: &Room, build_inputs: &BuildInputs) -> Objects {
    let stateful = room.volume();
    let is_stateless = matches!(room.shape, Shape::Stateless(_));
    let store = room.managed_store();
    let size = |volume: &Volume| build_inputs.template_size.clone().unwrap_or_else(|| volume.size.clone());
    Objects {
        service_account: Some(service_account::build(room).into()),
        config_map: Some(config_map::build(room, build_inputs).into()),
        client_service: Some(client_service::build(room, build_inputs).into()),
        network_policy: room.network_policy.enabled.then(|| network_policy::build(room).into()),
        stateful_set: stateful
            .map(|volume| stateful_set::build(room, volume, &size(volume), build_inputs).into()),
        peer_service: stateful.map(|_| peer_service::build(room).into()),
        deployment: is_stateless.then(|| deployment::build(room, build_inputs).into()),
        disruption_budget: Some(disruption_budget::build(room, build_inputs).into()),
        store_service: store.map(|_| store::service::build(room).into()),
        store_network_policy: store
            .filter(|_| room.network_policy.enabled)
            .map(|_| store::network_policy::build(room).into()),
        store_stateful_set: store.map(|store| store::stateful_set::build(room, store, build_inputs).into()),
    }
}

/// Secret of the managed store with the given password, which consists of letters and digits.
pub fn store_secret(room: &Room, store: &ManagedStore, password: &str) -> Secret {
    store::secret::build(room, store, password)
}

/// Secrets with the certificates that the operator signs, as of `now`: for the control ports, for
/// connections between stateful nodes, and for fetching backups.
pub fn certificate_secrets(room: &Room, now: Timestamp) -> Vec<Secret> {
    let identity = &room.identity;
    let control = certificate_secret::build(
        room,
        names::control_secret(&room.name, identity),
        &room.authority.node_files(now),
    );
    let peers = room.stateful().map(|_| {
        certificate_secret::build(
            room,
            names::peer_secret(&room.name, identity),
            &room.authority.peer_files(now),
        )
    });
    let backup = room.has_backup_clients().then(|| {
        let name = names::backup_secret(&room.name, identity);
        certificate_secret::build(room, name, &room.authority.backup_files(now))
    });
    [Some(control), peers, backup].into_iter().flatten().collect()
}

/// Hash of the pod template that a room's nodes should have.
pub fn node_template_hash(room: &Room) -> String {
    hash(&node_pod::template(room))
}

/// Hash of the pod template that a StatefulSet or Deployment has.
pub fn template_hash(workload: &ObjectMeta) -> Option<&str> {
    workload.annotations.as_ref()?.get(names::TEMPLATE_ANNOTATION).map(String::as_str)
}

/// Short hash of a value's JSON, used in annotations.
pub fn hash(value: &impl serde::Serialize) -> String {
    use sha2::{Digest, Sha256};
    let json = serde_json::to_vec(value).expect("objects and configurations have string keys");
    Sha256::digest(&json).iter().take(10).map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
