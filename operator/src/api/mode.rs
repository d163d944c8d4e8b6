//! `ChatRoom.spec.mode`: where the log is stored.

use contract::{config, duration::Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::DurationText;

/// Where the room's log is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.stateful) == has(oldSelf.stateful)",
    "message": "a room cannot change between stateful and stateless: set mode back, or create another ChatRoom"
}]))]
pub enum Mode {
    /// The nodes keep the log on their own volumes, each entry on the volumes of a majority.
    Stateful(Stateful),
    /// The log is in a store that all nodes share. The nodes themselves hold no data, so any number
    /// of them can run, and clients can use any of them.
    Stateless(Stateless),
}

/// A room whose nodes keep the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Stateful {
    /// Number of shards (separate logs) that the channels are distributed over. Immutable.
    #[schemars(range(min = 1, max = config::MAX_SHARDS))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self == oldSelf",
        "message": "shards cannot change once the room exists: set it back, or create another ChatRoom"
    }]))]
    pub shards: u16,

    /// Failures that the room must survive.
    pub tolerate: Tolerate,

    /// Volume of each node.
    pub storage: Storage,

    /// Keeps the history of each shard on its 2f + 1 voters only, so that the room holds more than one volume, and
    /// more nodes hold more. A snapshot of one volume is no backup of such a room. It can be changed without a restart.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub split_history: bool,

    /// The room's status.cluster.id. Gives up the history that no node has after an unsafe recovery or an incomplete
    /// restore. It has no effect after the next one, which changes that ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = "^[0-9a-f]{16}$"))]
    pub abandon_history_of: Option<String>,

    /// How long a node may be missing, because its Kubernetes node is lost or its pod is unschedulable,
    /// before another node with a new volume replaces it. Choose more than a new Kubernetes node takes to
    /// start, if an autoscaler adds them.
    pub replace_after: DurationText,
}

impl Default for Stateful {
    fn default() -> Self {
        Self {
            shards: default_shards(),
            tolerate: Tolerate::default(),
            storage: Storage::default(),
            split_history: false,
            abandon_history_of: None,
            replace_after: Span::from_secs(60).into(),
        }
    }
}

/// Failures that a room must survive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Tolerate {
    /// Number of nodes, f, that may fail at the same time without interrupting the chat. Every message is on
    /// the disks of f + 1 nodes before its sender sees the acknowledgement, and the room has at least 2f + 1
    /// nodes; 0 allows a room with a single node. It can be changed without downtime.
    #[schemars(range(min = 0, max = config::MAX_TOLERATED))]
    pub node_failures: u16,
}

impl Default for Tolerate {
    fn default() -> Self {
        Self { node_failures: config::DEFAULT_TOLERATED }
    }
}

/// Volume of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)",
    "message": "className cannot change once the room exists: set it back, or create another ChatRoom"
}]))]
pub struct Storage {
    /// Size of each volume, such as 1Gi. It can only grow, and only if the StorageClass allows
    /// volume expansion.
    #[schemars(length(max = 32))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0",
        "message": "write a size of at least 16Mi, such as 1Gi"
    }]))]
    pub size: String,

    /// StorageClass of the volumes; the cluster's default if omitted. Immutable.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,

    /// Whether volumes are retained or deleted when the room is deleted, and when it is scaled
    /// down. A new room with the same name finds retained volumes again.
    pub retain: Retain,
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: "1Gi".into(), class_name: None, retain: Retain::Retain }
    }
}

/// Whether volumes that are no longer needed are retained or deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Retain {
    Retain,
    Delete,
}

/// A room whose log is in a shared store.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Stateless {
    /// Number of shards (separate logs) that the channels are distributed over. Immutable.
    #[serde(default = "default_shards")]
    #[schemars(range(min = 1, max = config::MAX_SHARDS))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self == oldSelf",
        "message": "shards cannot change once the room exists: set it back, or create another ChatRoom"
    }]))]
    pub shards: u16,

    /// The store: exactly one of the keys, which cannot be replaced by another one later.
    pub store: Store,
}

/// Store that holds a stateless room's log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.managed) == has(oldSelf.managed) && has(self.valkey) == has(oldSelf.valkey) && has(self.postgres) == has(oldSelf.postgres)",
    "message": "the kind of store cannot change, as the new store would not have this room's log: set store back, or create another ChatRoom"
}]))]
pub enum Store {
    /// For evaluation: one small Valkey server that the operator runs, with its own volume and
    /// password. Nobody can send messages while it restarts. Its volume is deleted with the
    /// room, unless `retain` says otherwise. Use `{}`.
    Managed(ManagedStore),
    /// Your own Valkey (7.2 or newer) or Redis (6.2 or newer): one server, a primary with replicas, also
    /// behind Sentinel, or a cluster. It must have `maxmemory-policy noeviction`. With `appendonly yes`
    /// and `appendfsync always`, every acknowledged message is on its disk.
    Valkey(ValkeyStore),
    /// Your own PostgreSQL (13 or newer), also behind PgBouncer. The nodes create a schema for the
    /// room. With `synchronous_standby_names`, every acknowledged message is on the disks of two servers.
    Postgres(PostgresStore),
    /// Your own NATS with JetStream: 2.12 or newer in a cluster, 2.9 or newer as a single server. The
    /// nodes create a stream for the room. With `sync_interval: always` and three servers, every
    /// acknowledged message is on the disks of two of them.
    #[serde(rename = "jetstream")]
    JetStream(JetStreamStore),
}

/// The store that the operator runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)",
    "message": "className cannot change once the room exists: set it back, or create another ChatRoom"
}]))]
pub struct ManagedStore {
    /// Size of the store's volume, such as 1Gi. Immutable.
    #[schemars(length(max = 32))]
    #[schemars(extend("x-kubernetes-validations" = [
        {
            "rule": "isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0",
            "message": "write a size of at least 16Mi, such as 1Gi"
        },
        {
            "rule": "self == oldSelf",
            "message": "the size of a managed store cannot change: set it back, or create another ChatRoom"
        }
    ]))]
    pub size: String,

    /// StorageClass of the store's volume; the cluster's default if omitted. Immutable.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,

    /// Whether the store's volume is retained or deleted when the room is deleted. A new room with
    /// the same name continues with the data on a retained volume.
    pub retain: Retain,
}

impl Default for ManagedStore {
    fn default() -> Self {
        Self { size: "1Gi".into(), class_name: None, retain: Retain::Delete }
    }
}

/// Your own store. The operator reads neither its Secret nor its certificates: the nodes mount
/// them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ValkeyStore {
    /// Source of the store's URL: `redis://USER:PASSWORD@HOST:PORT/DATABASE`, or `rediss://` for TLS. With
    /// `?replicas=1`, a message is acknowledged once a replica has it too. The nodes reload it when it
    /// changes, for example for a new password. It must keep pointing to the same data.
    pub url_from: SecretSource,

    /// Source of the CA certificates (PEM) that verify the store's certificate if the URL is `rediss://`. If
    /// omitted, those in the node's image are used; the project's own image has none. Reloaded when it
    /// changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,
}

/// Your own database. The operator reads neither its Secret nor its certificates: the nodes mount
/// them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PostgresStore {
    /// Source of the database's URL: `postgresql://USER:PASSWORD@HOST:PORT/DATABASE`, with several hosts,
    /// separated by commas, if any of them may become the primary. The nodes reload it when it changes, for
    /// example for a new password. It must keep pointing to the same data.
    pub url_from: SecretSource,

    /// Source of the CA certificates (PEM) that verify the database's certificate. If omitted, the URL's
    /// `sslmode` decides, as in other PostgreSQL clients. Reloaded when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,
}

/// Your own NATS. The operator reads neither its Secrets nor its certificates: the nodes mount them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct JetStreamStore {
    /// Source of the servers' URL: `nats://USER:PASSWORD@HOST:PORT`, or `tls://`, with several servers
    /// separated by commas. The nodes reload it when it changes. It must keep pointing to the same account.
    pub url_from: SecretSource,

    /// Source of the CA certificates (PEM) that verify the servers' certificates. If omitted, those in the
    /// node's image are used; the project's own image has none. Reloaded when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,

    /// Source of a credentials file (a JWT and its key), if the URL has no user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_from: Option<SecretSource>,

    /// Number of replicas of the stream. If omitted, one for each server, but at most 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 5))]
    pub replicas: Option<u16>,
}

/// Source of a secret value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretSource {
    /// A key of a Secret in the room's namespace.
    pub secret_key_ref: KeyRef,
}

/// Source of CA certificates: exactly one of the keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum CaSource {
    /// A key of a Secret in the room's namespace.
    SecretKeyRef(KeyRef),
    /// A key of a ConfigMap in the room's namespace.
    ConfigMapKeyRef(KeyRef),
}

/// A key of a Secret or ConfigMap.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KeyRef {
    /// Name of the object.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// Key in the object.
    #[schemars(length(min = 1, max = 253))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[-._a-zA-Z0-9]+$') && !self.startsWith('..') && self != '.'",
        "message": "a key of a Secret or ConfigMap consists of letters, digits, '-', '_' and '.'"
    }]))]
    pub key: String,
}

fn default_shards() -> u16 {
    config::DEFAULT_SHARDS
}
