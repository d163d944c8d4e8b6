//! The ChatRoom under test: its manifest, and queries of its status and pods.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use tokio::{net::TcpStream, time::timeout};

use crate::cluster::Cluster;

pub const NAME: &str = "lounge";
/// CPU request of a chat node. Autoscalers compute the utilization relative to it.
const CPU_REQUEST: &str = "20m";
const OPENS_WITHIN: Duration = Duration::from_secs(20);
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// Namespace of the operator.
pub const OPERATOR_NAMESPACE: &str = "chatroom-system";

/// Where a room's log is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Log {
    /// On the volume of its only node.
    SingleVolume,
    /// Replicated on the volumes of its nodes, one of which may fail.
    Replicated,
    /// In a store that the operator runs.
    ManagedStore,
    /// In an external store of this kind, whose URL is under the key `url` of this Secret.
    ExternalStore { kind: &'static str, secret: &'static str },
}

/// The fields in which the rooms of the scenarios differ.
#[derive(Clone, Debug)]
pub struct RoomSpec {
    pub name: &'static str,
    pub namespace: &'static str,
    pub image: String,
    pub topic: String,
    /// `None` leaves `spec.replicas` to `/scale`.
    pub replicas: Option<u32>,
    pub log: Log,
    pub memory_limit: &'static str,
    /// Limits the log to the feature level of an earlier version.
    pub feature_level: Option<u16>,
    pub storage_class: &'static str,
    pub paused: bool,
}

impl RoomSpec {
    pub fn manifest(&self) -> String {
        let Self { name, namespace, image, topic, log, memory_limit, storage_class, paused, .. } = self;
        let replicas = self.replicas.map_or_else(String::new, |replicas| format!("\n  replicas: {replicas}"));
        let level =
            self.feature_level.map_or_else(String::new, |level| format!("\n    featureLevel: {level}"));
        let volume = format!("size: 32Mi, className: {storage_class}");
        let mode = match log {
            Log::SingleVolume => format!(
                "stateful: {{shards: 4, tolerate: {{nodeFailures: 0}}, storage: {{{volume}, retain: Delete}}}}"
            ),
            Log::Replicated => format!(
                "stateful: {{shards: 4, tolerate: {{nodeFailures: 1}}, storage: {{{volume}, retain: Delete}}}}"
            ),
            Log::ManagedStore => format!("stateless: {{shards: 2, store: {{managed: {{{volume}}}}}}}"),
            Log::ExternalStore { kind, secret } => format!(
                "stateless: {{shards: 2, store: {{{kind}: {{urlFrom: {{secretKeyRef: {{name: {secret}, key: url}}}}}}}}}}"
            ),
        };
        format!(
            "apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata: {{name: {name}, namespace: {namespace}}}
spec:{replicas}
  paused: {paused}
  mode: {{{mode}}}
  node:
    image: '{image}'
    imagePullPolicy: Never
    drainDeadline: 10s{level}
    resources: {{requests: {{cpu: {CPU_REQUEST}}}, limits: {{memory: {memory_limit}}}}}
  chat:
    motd: Under test.
    history: {{maxMessages: 50000}}
    channels: [{{name: '#lounge', topic: '{topic}'}}]
  service: {{type: NodePort}}
"
        )
    }
}

/// A condition's status, reason and message.
pub struct Condition {
    pub status: String,
    pub reason: String,
    pub message: String,
}

/// Reference to a ChatRoom in the cluster.
#[derive(Clone, Copy)]
pub struct Room<'a> {
    pub cluster: &'a Cluster,
    pub namespace: &'a str,
    pub name: &'a str,
}

impl Room<'_> {
    pub async fn get(&self) -> Result<Value> {
        self.cluster.object("/apis/chatroom.dev/v1alpha1/…/chatrooms", self.namespace, self.name).await
    }

    /// Returns a manifest that creates the room again with the same spec.
    pub async fn manifest(&self) -> Result<String> {
        let room = self.get().await?;
        let metadata = json!({"name": self.name, "namespace": self.namespace});
        let manifest = json!({
            "apiVersion": room["apiVersion"], "kind": room["kind"], "metadata": metadata, "spec": room["spec"],
        });
        Ok(manifest.to_string())
    }

    pub async fn wait_ready(&self, within: Duration) -> Result<()> {
        self.cluster
            .until("the room is Ready for its current generation", within, || async {
                let room = self.get().await?;
                let generation = &room["metadata"]["generation"];
                let Some(ready) = condition(&room, "Ready") else {
                    return Ok(Err("no Ready condition".into()));
                };
                let current = &room["status"]["observedGeneration"] == generation;
                Ok(if current && ready.status == "True" {
                    Ok(())
                } else {
                    Err(format!("{} {}: {}", ready.status, ready.reason, ready.message))
                })
            })
            .await
    }

    /// Waits until a condition has this status and a message with all of these words.
    pub async fn wait_condition(
        &self,
        kind: &str,
        status: &str,
        words: &[&str],
        within: Duration,
    ) -> Result<()> {
        let what = format!("the condition {kind} is {status} and its message contains {words:?}");
        self.cluster
            .until(&what, within, || async {
                let room = self.get().await?;
                let Some(found) = condition(&room, kind) else {
                    return Ok(Err(format!("no condition {kind}")));
                };
                let says = words.iter().all(|word| found.message.contains(word));
                Ok(if found.status == status && says {
                    Ok(())
                } else {
                    Err(format!("{} {}: {}", found.status, found.reason, found.message))
                })
            })
            .await
    }

    /// Addresses for IRC clients outside of the cluster: the room's NodePort on each Kubernetes
    /// node that is not `down`.
    pub async fn irc_addresses(&self, down: &[usize]) -> Result<Vec<SocketAddr>> {
        self.addresses("irc", down).await
    }

    /// Like [`Room::irc_addresses`], for the Service's port with this name.
    pub async fn addresses(&self, name: &str, down: &[usize]) -> Result<Vec<SocketAddr>> {
        let service = self.cluster.object("/api/v1/…/services", self.namespace, self.name).await?;
        let ports = service["spec"]["ports"].as_array().context("the Service has no ports")?;
        let found = ports.iter().find(|port| port["name"] == name);
        let found = found.with_context(|| format!("the Service has no port {name}"))?;
        let port = found["nodePort"].as_u64().and_then(|port| u16::try_from(port).ok());
        let addresses = self.cluster.node_ports(port.context("the Service has no NodePort")?, down);
        for address in &addresses {
            // kube-proxy opens a NodePort a moment after the room is Ready.
            let connected = || async {
                let attempt = timeout(CONNECTS_WITHIN, TcpStream::connect(address)).await;
                Ok(attempt
                    .map_err(|late| late.to_string())
                    .and_then(|made| made.map_err(|why| why.to_string()))
                    .map(drop))
            };
            self.cluster.until(&format!("{address} accepts connections"), OPENS_WITHIN, connected).await?;
        }
        Ok(addresses)
    }

    /// Waits until the status reports exactly this many nodes, all ready and none terminating, and
    /// the room is Ready.
    pub async fn wait_nodes(&self, nodes: u64, within: Duration) -> Result<()> {
        self.cluster
            .until(&format!("the room has exactly {nodes} nodes, all ready"), within, || async {
                let room = self.get().await?;
                let status = &room["status"];
                let [replicas, ready, stopping] = ["replicas", "readyReplicas", "terminatingReplicas"]
                    .map(|key| status[key].as_u64().unwrap_or_default());
                let current = status["observedGeneration"] == room["metadata"]["generation"];
                let arrived = current && (replicas, ready, stopping) == (nodes, nodes, 0);
                let now =
                    || format!("{ready} of {replicas} ready, {stopping} terminating: {}", status["message"]);
                Ok(if arrived { Ok(()) } else { Err(now()) })
            })
            .await?;
        self.wait_ready(within).await
    }

    /// Waits until the operator has nothing left to do for the room, such as the rest of a rollout.
    pub async fn wait_reconciled(&self, within: Duration) -> Result<()> {
        self.cluster
            .until("the room is no longer Reconciling", within, || async {
                let room = self.get().await?;
                let is_current = room["status"]["observedGeneration"] == room["metadata"]["generation"];
                let left = condition(&room, "Reconciling").map(|found| found.message);
                Ok(match left {
                    None if is_current => Ok(()),
                    left => Err(left.unwrap_or_else(|| "the status is that of an earlier spec".to_owned())),
                })
            })
            .await
    }

    /// Runs kubectl in the room's namespace, with time to wait for something.
    pub async fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.cluster
            .run("kubectl", &[args, &["--namespace", self.namespace]].concat(), Duration::from_secs(120))
            .await
    }

    /// Merges fields into the spec.
    pub async fn patch(&self, spec: Value) -> Result<()> {
        let patch = json!({"spec": spec}).to_string();
        self.kubectl(&["patch", "chatroom", self.name, "--type=merge", "--patch", &patch]).await.map(drop)
    }

    /// Installs or upgrades the room's release as a pipeline does.
    pub async fn deploy(&self, values: &Value) -> Result<()> {
        let release = ["upgrade", "--install", self.name, "charts/chatroom", "--namespace", self.namespace];
        let values = values.as_object().into_iter().flatten();
        let values: Vec<_> = values.map(|(key, value)| format!("--set-json={key}={value}")).collect();
        let values: Vec<_> = values.iter().map(String::as_str).collect();
        self.cluster.helm(&[&release[..], &["--wait", "--timeout=200s"], &values].concat()).await?;
        self.wait_rolled_out().await
    }

    /// Waits as the documentation tells pipelines to.
    pub async fn wait_rolled_out(&self) -> Result<()> {
        let room = format!("chatroom/{}", self.name);
        self.kubectl(&["wait", &room, "--for=condition=RolledOut", "--timeout=110s"]).await.map(drop)
    }

    /// Waits until the value at a JSON pointer of the room is this one.
    pub async fn wait_value(&self, pointer: &str, value: Value, within: Duration) -> Result<()> {
        self.cluster
            .until(&format!("{pointer} of the room is {value}"), within, || async {
                let found = self.get().await?.pointer(pointer).cloned().unwrap_or_default();
                Ok(if found == value { Ok(()) } else { Err(found.to_string()) })
            })
            .await
    }

    /// The pods of the room's chat nodes.
    pub async fn pods(&self) -> Result<Vec<Value>> {
        self.pods_of("chat-node").await
    }

    /// The room's pods of one app: `chat-node` or `chat-store`.
    pub async fn pods_of(&self, app: &str) -> Result<Vec<Value>> {
        let selector = format!("app.kubernetes.io/name={app},chatroom.dev/room={}", self.name);
        self.cluster.objects("/api/v1/…/pods", self.namespace, &selector).await
    }

    pub async fn pod(&self) -> Result<Value> {
        let pod = format!("{}-0", self.name);
        self.cluster.object("/api/v1/…/pods", self.namespace, &pod).await
    }

    /// The number of the Kubernetes node that the room's first pod runs on.
    pub async fn pod_node(&self) -> Result<usize> {
        node_of(&self.pod().await?)
    }
}

/// The names of the rooms in a namespace that are Ready.
pub async fn ready_rooms(cluster: &Cluster, namespace: &str) -> Result<Vec<String>> {
    let rooms = cluster.objects("/apis/chatroom.dev/v1alpha1/…/chatrooms", namespace, "").await?;
    let ready =
        rooms.iter().filter(|room| condition(room, "Ready").is_some_and(|ready| ready.status == "True"));
    Ok(ready.filter_map(|room| Some(room["metadata"]["name"].as_str()?.to_owned())).collect())
}

/// The number of the Kubernetes node that a pod runs on.
pub fn node_of(pod: &Value) -> Result<usize> {
    let name = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    match name.strip_prefix("node").and_then(|number| number.parse().ok()) {
        Some(number) => Ok(number),
        None => bail!("the pod is not on a Kubernetes node of the development cluster: {name:?}"),
    }
}

pub fn condition(room: &Value, kind: &str) -> Option<Condition> {
    let found =
        room["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)?;
    let text = |key: &str| found[key].as_str().unwrap_or_default().to_owned();
    Some(Condition { status: text("status"), reason: text("reason"), message: text("message") })
}
