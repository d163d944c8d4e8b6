//! Helpers that build the manifest of a ChatRoom under test and query its status and pods.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clients::{endpoints::Endpoints, flood::connect_guest, group::ClientGroup, irc::Connection};
use serde_json::{Value, json};
use tokio::{net::TcpStream, time::timeout};

use crate::{availability, cluster::Cluster};

/// Name of the room that the single-node scenarios share.
pub const SINGLE_NODE_ROOM_NAME: &str = "lounge";
/// CPU request of a chat node. Autoscalers compute CPU utilization relative to this value.
const CPU_REQUEST: &str = "20m";
const NODE_PORT_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the followers of a Raft leader wait for its next message before they may replace it. Mirrors
/// `FOLLOWER_LEASE` of the chat node.
const FOLLOWER_LEASE_MS: u64 = 500;
/// Namespace in which the operator is installed.
pub const OPERATOR_NAMESPACE: &str = "chatroom-system";

/// Condition types that describe the room as a whole. Their messages leave the details of pods to `status.nodes`, and
/// may refer to each other for a cause.
const ROOM_CONDITIONS: [&str; 6] = ["Stalled", "Available", "Degraded", "Ready", "Reconciling", "RolledOut"];

/// Storage backend for a room's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogBackend {
    /// The log is stored on the volume of a single chat node.
    SingleVolume,
    /// The log is replicated with Raft across the chat nodes' volumes, and tolerates one node failure.
    Replicated,
    /// The log is stored in a Valkey server that the operator manages.
    ManagedStore,
    /// The log is stored in an external store of type `kind`. The Secret `secret` holds the store's URL under
    /// the key `url`.
    ExternalStore { kind: &'static str, secret: &'static str },
}

/// Parameters for generating the manifest of a ChatRoom under test.
#[derive(Clone, Debug)]
pub struct RoomSpec {
    pub name: &'static str,
    pub namespace: &'static str,
    pub image: String,
    pub topic: String,
    /// Value of `spec.replicas`. `None` omits the field, so that it can be set through the scale subresource.
    pub replicas: Option<u32>,
    pub log: LogBackend,
    pub memory_limit: &'static str,
    /// Value of `spec.node.featureLevel`, which restricts the feature level to that of an earlier release.
    /// `None` omits the field.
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
            LogBackend::SingleVolume => format!(
                "stateful: {{shards: 4, tolerate: {{nodeFailures: 0}}, storage: {{{volume}, retain: Delete}}}}"
            ),
            LogBackend::Replicated => format!(
                "stateful: {{shards: 4, tolerate: {{nodeFailures: 1}}, storage: {{{volume}, retain: Delete}}}}"
            ),
            LogBackend::ManagedStore => {
                format!("stateless: {{shards: 2, store: {{managed: {{{volume}, retain: Delete}}}}}}")
            }
            LogBackend::ExternalStore { kind, secret } => format!(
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
    # The clients write from one address, and their checks expect a history without holes.
    history: {{maxMessages: 50000, maxSharePercent: 100}}
    channels: [{{name: '#lounge', topic: '{topic}'}}]
  service: {{type: NodePort}}
"
        )
    }
}

/// The status, reason and message of a Kubernetes status condition.
pub struct Condition {
    pub status: String,
    pub reason: String,
    pub message: String,
}

/// The Warning events of a room at one time: the reason and message of each, keyed by the event's UID.
#[derive(Default)]
pub struct Warnings(BTreeMap<String, String>);

/// Returns whether `warning` reports that a leader was replaced after it had been silent for its whole lease.
///
/// All Kubernetes nodes share the test host, so any process can stall that long, and the room is then right to fail
/// over. A leader that exits without a handover closes its connections, and is usually replaced sooner.
fn is_failover_after_stall(warning: &str) -> bool {
    let leaderless_ms = warning
        .strip_prefix("FailedOver:")
        .and_then(|message| message.strip_suffix(" ms")?.rsplit(' ').next()?.parse::<u64>().ok());
    leaderless_ms.is_some_and(|leaderless_ms| leaderless_ms >= FOLLOWER_LEASE_MS)
}

/// Handle to a ChatRoom in the cluster.
#[derive(Clone, Copy)]
pub struct Room<'a> {
    pub cluster: &'a Cluster,
    pub namespace: &'a str,
    pub name: &'a str,
}

impl Room<'_> {
    pub async fn get(&self) -> Result<Value> {
        self.cluster.get_object("/apis/chatroom.dev/v1alpha1/…/chatrooms", self.namespace, self.name).await
    }

    /// Returns a manifest that recreates the room with its current spec.
    pub async fn manifest(&self) -> Result<String> {
        let room = self.get().await?;
        let metadata = json!({"name": self.name, "namespace": self.namespace});
        let manifest = json!({
            "apiVersion": room["apiVersion"], "kind": room["kind"], "metadata": metadata, "spec": room["spec"],
        });
        Ok(manifest.to_string())
    }

    /// Waits until the room is Ready and all desired nodes are serving. `Ready` alone stays true while a planned change
    /// stops or adds nodes.
    pub async fn wait_ready(&self, time_limit: Duration) -> Result<()> {
        self.cluster
            .wait_until("the room is Ready with all nodes for its current generation", time_limit, || async {
                let room = self.get().await?;
                let generation = &room["metadata"]["generation"];
                let Some(ready) = find_condition(&room, "Ready") else {
                    return Ok(Err("no Ready condition".into()));
                };
                let is_current = &room["status"]["observedGeneration"] == generation;
                let serving = room["status"]["readyReplicas"].as_u64().unwrap_or_default();
                Ok(if is_current && ready.status == "True" && serving >= desired_nodes(&room) {
                    Ok(())
                } else {
                    let explanation = explain_condition(&room, "Ready");
                    Err(format!(
                        "{} {} with {serving} serving nodes: {explanation}",
                        ready.status, ready.reason
                    ))
                })
            })
            .await
    }

    /// Waits until the condition `condition_type` has the given status, and its [explanation](explain_condition)
    /// contains all of `substrings`.
    pub async fn wait_condition(
        &self,
        condition_type: &str,
        status: &str,
        substrings: &[&str],
        time_limit: Duration,
    ) -> Result<()> {
        let what =
            format!("the condition {condition_type} is {status} and its explanation contains {substrings:?}");
        self.cluster
            .wait_until(&what, time_limit, || async {
                let room = self.get().await?;
                let Some(found) = find_condition(&room, condition_type) else {
                    return Ok(Err(format!("no condition {condition_type}")));
                };
                let explanation = explain_condition(&room, condition_type);
                let message_matches = substrings.iter().all(|word| explanation.contains(word));
                Ok(if found.status == status && message_matches {
                    Ok(())
                } else {
                    Err(format!("{} {}: {explanation}", found.status, found.reason))
                })
            })
            .await
    }

    /// Waits until the reason of a node in `status.nodes` contains all of `substrings`, and returns that reason.
    pub async fn wait_node_reason(&self, substrings: &[&str], time_limit: Duration) -> Result<String> {
        let found = OnceCell::new();
        let has_reason = async || {
            let room = self.get().await?;
            let matches = |reason: &&str| substrings.iter().all(|word| reason.contains(word));
            let Some(reason) = node_reasons(&room).find(matches) else {
                return Ok(Err(room["status"]["nodes"].to_string()));
            };
            found.get_or_init(|| reason.to_owned());
            Ok(Ok(()))
        };
        self.cluster
            .wait_until(&format!("the reason of a node contains {substrings:?}"), time_limit, has_reason)
            .await?;
        Ok(found.into_inner().unwrap_or_default())
    }

    /// Returns the Warning events of the ChatRoom.
    pub async fn warnings(&self) -> Result<Warnings> {
        let uid = self.get().await?["metadata"]["uid"].take();
        let mut warnings = Warnings::default();
        for event in self.cluster.list_objects("/api/v1/…/events", self.namespace, "").await? {
            if event["involvedObject"]["uid"] == uid && event["type"] == "Warning" {
                let [reason, message] =
                    ["reason", "message"].map(|key| event[key].as_str().unwrap_or_default());
                warnings.0.insert(event["metadata"]["uid"].to_string(), format!("{reason}: {message}"));
            }
        }
        Ok(warnings)
    }

    /// Returns the Warning events of the ChatRoom that are not in `before`, each as `REASON: MESSAGE`.
    pub async fn warnings_since(&self, before: &Warnings) -> Result<Vec<String>> {
        let mut warnings = self.warnings().await?.0;
        warnings.retain(|uid, _| !before.0.contains_key(uid));
        Ok(warnings.into_values().collect())
    }

    /// Fails if the ChatRoom has a Warning event that is not in `before`, except for the failover of a stalled leader.
    pub async fn check_no_warnings_since(&self, before: &Warnings) -> Result<()> {
        let mut warnings = self.warnings_since(before).await?;
        for warning in warnings.extract_if(.., |warning| is_failover_after_stall(warning)) {
            eprintln!("note: a chat node of the room {} stalled: {warning}", self.name);
        }
        ensure!(warnings.is_empty(), "the healthy room {} emitted warnings: {warnings:?}", self.name);
        Ok(())
    }

    /// Starts clients like [`ClientGroup::start`], and [observes](Self::observe_clients) them.
    pub async fn start_clients(
        &self,
        endpoints: Endpoints,
        writers: usize,
        readers: usize,
    ) -> Result<ClientGroup> {
        let group = ClientGroup::start(endpoints, writers, readers).await?;
        self.observe_clients(&group);
        Ok(group)
    }

    /// Makes the scenario fail if the room's `Available` condition contradicts the current writers of `group`.
    pub fn observe_clients(&self, group: &ClientGroup) {
        self.cluster.availability.observe(*self, group);
    }

    /// Connects a guest through the Service, and checks that the room's `Available` condition agrees.
    pub async fn connect_guest(&self, nick: &str) -> Result<Connection> {
        let guest = connect_guest(self.irc_addresses(&[]).await?[0], nick).await?;
        self.confirm_available(true).await?;
        Ok(guest)
    }

    /// Fails unless the `Available` condition soon matches what a client has just seen. This is the comparison for
    /// scenarios without [observed](Self::observe_clients) writers.
    pub async fn confirm_available(&self, is_available: bool) -> Result<()> {
        let status = if is_available { "True" } else { "False" };
        let confirmed = self.wait_condition("Available", status, &[], availability::MAX_DIFFERENCE).await;
        confirmed.context("the condition Available contradicts a client")
    }

    /// Returns the addresses at which IRC clients outside the cluster can reach the room.
    ///
    /// These are the room's NodePort on every Kubernetes node except `excluded_nodes`.
    pub async fn irc_addresses(&self, excluded_nodes: &[usize]) -> Result<Vec<SocketAddr>> {
        self.service_addresses("irc", excluded_nodes).await
    }

    /// Returns the NodePort addresses of the Service port `port_name`, after waiting until each accepts
    /// connections.
    pub async fn service_addresses(
        &self,
        port_name: &str,
        excluded_nodes: &[usize],
    ) -> Result<Vec<SocketAddr>> {
        let service = self.cluster.get_object("/api/v1/…/services", self.namespace, self.name).await?;
        let ports = service["spec"]["ports"].as_array().context("the Service has no ports")?;
        let found = ports.iter().find(|port| port["name"] == port_name);
        let found = found.with_context(|| format!("the Service has no port {port_name}"))?;
        let port = found["nodePort"].as_u64().and_then(|port| u16::try_from(port).ok());
        let addresses =
            self.cluster.node_port_addresses(port.context("the Service has no NodePort")?, excluded_nodes);
        for address in &addresses {
            // kube-proxy opens a NodePort a moment after the room is Ready.
            let connected = || async {
                let attempt = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
                Ok(attempt
                    .map_err(|elapsed| elapsed.to_string())
                    .and_then(|result| result.map_err(|error| error.to_string()))
                    .map(drop))
            };
            self.cluster
                .wait_until(&format!("{address} accepts connections"), NODE_PORT_TIMEOUT, connected)
                .await?;
        }
        Ok(addresses)
    }

    /// Waits until the room has an event with `reason` whose message contains `text`.
    pub async fn wait_for_event(&self, reason: &str, text: &str, time_limit: Duration) -> Result<()> {
        let selector = format!("--field-selector=reason={reason},involvedObject.name={}", self.name);
        self.cluster
            .wait_until(&format!("an event says \"{text}\""), time_limit, || async {
                let events = self.kubectl(&["get", "events", &selector]).await?;
                Ok(if events.contains(text) { Ok(()) } else { Err(events) })
            })
            .await
    }

    /// Waits until the room is Ready and has exactly `nodes` chat nodes, all ready and none terminating.
    pub async fn wait_nodes(&self, nodes: u64, time_limit: Duration) -> Result<()> {
        self.cluster
            .wait_until(&format!("the room has exactly {nodes} nodes, all ready"), time_limit, || async {
                let room = self.get().await?;
                let status = &room["status"];
                let [replicas, ready, stopping] = ["replicas", "readyReplicas", "terminatingReplicas"]
                    .map(|key| status[key].as_u64().unwrap_or_default());
                let current = status["observedGeneration"] == room["metadata"]["generation"];
                let has_converged = current && (replicas, ready, stopping) == (nodes, nodes, 0);
                let now =
                    || format!("{ready} of {replicas} ready, {stopping} terminating: {}", status["message"]);
                Ok(if has_converged { Ok(()) } else { Err(now()) })
            })
            .await?;
        self.wait_ready(time_limit).await
    }

    /// Waits until the operator has finished reconciling the room's current spec, including any rollout.
    pub async fn wait_reconciled(&self, time_limit: Duration) -> Result<()> {
        self.cluster
            .wait_until("the room is no longer Reconciling", time_limit, || async {
                let room = self.get().await?;
                let is_current = room["status"]["observedGeneration"] == room["metadata"]["generation"];
                let pending = find_condition(&room, "Reconciling").map(|found| found.message);
                Ok(match pending {
                    None if is_current => Ok(()),
                    pending => {
                        Err(pending
                            .unwrap_or_else(|| "the status describes an earlier generation".to_owned()))
                    }
                })
            })
            .await
    }

    /// Runs kubectl in the room's namespace. The timeout is long enough for `kubectl wait`.
    pub async fn kubectl(&self, args: &[&str]) -> Result<String> {
        self.cluster
            .run("kubectl", &[args, &["--namespace", self.namespace]].concat(), Duration::from_mins(4))
            .await
    }

    /// Creates the room's namespace if it does not exist.
    pub async fn create_namespace(&self) -> Result<()> {
        let namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}});
        self.cluster.apply(&namespace.to_string()).await.map(drop)
    }

    /// Creates a Secret with one key, and the room's namespace if necessary.
    pub async fn create_secret(&self, name: &str, key: &str, value: &str) -> Result<()> {
        self.create_namespace().await?;
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": self.namespace},
            "stringData": {key: value},
        });
        self.cluster.apply(&secret.to_string()).await.map(drop)
    }

    /// Applies a JSON merge patch to the room's spec.
    pub async fn patch_spec(&self, spec: Value) -> Result<()> {
        let patch = json!({"spec": spec}).to_string();
        self.kubectl(&["patch", "chatroom", self.name, "--type=merge", "--patch", &patch]).await.map(drop)
    }

    /// Installs or upgrades the room's Helm release with `values`, and waits for the rollout to finish.
    pub async fn deploy(&self, values: &Value) -> Result<()> {
        let release = ["upgrade", "--install", self.name, "charts/chatroom", "--namespace", self.namespace];
        let values = values.as_object().into_iter().flatten();
        let values: Vec<_> = values.map(|(key, value)| format!("--set-json={key}={value}")).collect();
        let values: Vec<_> = values.iter().map(String::as_str).collect();
        self.cluster.helm(&[&release[..], &["--wait", "--timeout=200s"], &values].concat()).await?;
        self.wait_rolled_out().await
    }

    /// Waits for the room's `RolledOut` condition. Uses `kubectl wait`, which the documentation recommends
    /// for deployment pipelines.
    pub async fn wait_rolled_out(&self) -> Result<()> {
        let room = format!("chatroom/{}", self.name);
        self.kubectl(&["wait", &room, "--for=condition=RolledOut", "--timeout=230s"]).await.map(drop)
    }

    /// Waits until the ChatRoom's field at the JSON pointer `pointer` equals `value`.
    pub async fn wait_for_field(&self, pointer: &str, value: Value, time_limit: Duration) -> Result<()> {
        self.cluster
            .wait_until(&format!("{pointer} of the room is {value}"), time_limit, || async {
                let found = self.get().await?.pointer(pointer).cloned().unwrap_or_default();
                Ok(if found == value { Ok(()) } else { Err(found.to_string()) })
            })
            .await
    }

    /// Returns the pods of the room's chat nodes.
    pub async fn pods(&self) -> Result<Vec<Value>> {
        self.pods_of_app("chat-node").await
    }

    /// Returns the room's pods whose `app.kubernetes.io/name` label is `app` (`chat-node` or `chat-store`).
    pub async fn pods_of_app(&self, app: &str) -> Result<Vec<Value>> {
        let selector = format!("app.kubernetes.io/name={app},chatroom.dev/room={}", self.name);
        self.cluster.list_objects("/api/v1/…/pods", self.namespace, &selector).await
    }

    /// Returns the room's chat node pod on a Kubernetes node. Fails unless there is exactly one.
    pub async fn pod_on_node(&self, node: usize) -> Result<Value> {
        let mut pods = self.pods().await?;
        pods.retain(|pod| node_index_of(pod).is_ok_and(|index| index == node));
        ensure!(pods.len() == 1, "room {} has {} pods on node{node} instead of one", self.name, pods.len());
        Ok(pods.remove(0))
    }

    /// Returns the names of the pods that are ready in the EndpointSlices of the room's Service.
    pub async fn pods_in_service(&self) -> Result<BTreeSet<String>> {
        let selector = format!("kubernetes.io/service-name={}", self.name);
        let path = "/apis/discovery.k8s.io/v1/…/endpointslices";
        let slices = self.cluster.list_objects(path, self.namespace, &selector).await?;
        let endpoints = slices.iter().filter_map(|slice| slice["endpoints"].as_array()).flatten();
        let ready = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true);
        Ok(ready.filter_map(|endpoint| endpoint["targetRef"]["name"].as_str()).map(str::to_owned).collect())
    }

    /// Waits until the room's Service routes to exactly `count` pods.
    pub async fn wait_pods_in_service(&self, count: usize, time_limit: Duration) -> Result<()> {
        let has_count = async || {
            let pods = self.pods_in_service().await?;
            Ok(if pods.len() == count { Ok(()) } else { Err(format!("{pods:?}")) })
        };
        self.cluster.wait_until(&format!("the Service has {count} ready pods"), time_limit, has_count).await
    }

    pub async fn first_pod(&self) -> Result<Value> {
        let pod = format!("{}-0", self.name);
        self.cluster.get_object("/api/v1/…/pods", self.namespace, &pod).await
    }

    /// Returns the index of the Kubernetes node that runs the room's first pod.
    pub async fn first_pod_node_index(&self) -> Result<usize> {
        node_index_of(&self.first_pod().await?)
    }
}

/// Returns the names of the rooms in `namespace` that are Ready and not being deleted.
pub async fn ready_room_names(cluster: &Cluster, namespace: &str) -> Result<Vec<String>> {
    let rooms = cluster.list_objects("/apis/chatroom.dev/v1alpha1/…/chatrooms", namespace, "").await?;
    let is_ready = |room: &&Value| find_condition(room, "Ready").is_some_and(|ready| ready.status == "True");
    let ready = rooms.iter().filter(is_ready).filter(|room| room["metadata"]["deletionTimestamp"].is_null());
    Ok(ready.filter_map(|room| Some(room["metadata"]["name"].as_str()?.to_owned())).collect())
}

/// Returns the index of the Kubernetes node that runs `pod`.
pub fn node_index_of(pod: &Value) -> Result<usize> {
    let name = pod["spec"]["nodeName"].as_str().unwrap_or_default();
    match name.strip_prefix("node").and_then(|number| number.parse().ok()) {
        Some(number) => Ok(number),
        None => bail!("the pod is not on a Kubernetes node of the development cluster: {name:?}"),
    }
}

pub fn pod_name(pod: &Value) -> Result<&str> {
    pod["metadata"]["name"].as_str().context("the pod has no name")
}

pub fn pod_address(pod: &Value, port: u16) -> Result<SocketAddr> {
    let ip = pod["status"]["podIP"].as_str().context("the pod has no IP address")?;
    Ok(SocketAddr::new(ip.parse()?, port))
}

pub fn find_condition(room: &Value, kind: &str) -> Option<Condition> {
    let found =
        room["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)?;
    let text = |key: &str| found[key].as_str().unwrap_or_default().to_owned();
    Some(Condition { status: text("status"), reason: text("reason"), message: text("message") })
}

/// Returns the message of a room's condition, followed by the texts to which that message may refer: the messages of
/// other conditions, and the reasons in `status.nodes`.
pub fn explain_condition(room: &Value, kind: &str) -> String {
    let Some(Condition { message, .. }) = find_condition(room, kind) else { return String::new() };
    if !ROOM_CONDITIONS.contains(&kind) {
        return message;
    }
    let conditions = room["status"]["conditions"].as_array().into_iter().flatten();
    let types = conditions.filter_map(|condition| condition["type"].as_str());
    let referenced = types.filter(|other| message.contains(&format!("condition {other}")));
    let mut texts = vec![message.clone()];
    texts.extend(referenced.filter_map(|other| Some(find_condition(room, other)?.message)));
    texts.extend(node_reasons(room).map(str::to_owned));
    texts.join("; ")
}

fn node_reasons(room: &Value) -> impl Iterator<Item = &str> {
    room["status"]["nodes"].as_array().into_iter().flatten().filter_map(|node| node["reason"].as_str())
}

/// Returns the number of nodes that a room should run. A stateful room runs at least as many as its quorum needs.
fn desired_nodes(room: &Value) -> u64 {
    let spec = &room["spec"];
    let tolerated_failures =
        spec["mode"]["stateful"]["tolerate"]["nodeFailures"].as_u64().unwrap_or_default();
    spec["replicas"].as_u64().unwrap_or_default().max(2 * tolerated_failures + 1)
}
