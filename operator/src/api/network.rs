//! `ChatRoom.spec.listeners`, `service` and `networkPolicy`: how clients reach the room.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{NetworkPolicyEgressRule, NetworkPolicyIngressRule};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::DurationText;

/// Ports that clients connect to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.irc.enabled || self.web.enabled || has(self.ircs) || has(self.webs)",
        "message": "clients need at least one listener: enable irc or web, or set ircs or webs"
    },
    {
        "rule": "!self.irc.enabled || !self.web.enabled || self.irc.port != self.web.port",
        "message": "irc and web need different ports: the usual ones are 6667 and 8080"
    },
    {
        "rule": "!has(self.ircs) || ((!self.irc.enabled || self.irc.port != self.ircs.port) \
                 && (!self.web.enabled || self.web.port != self.ircs.port))",
        "message": "ircs needs a port of its own: the usual one is 6697"
    },
    {
        "rule": "!has(self.webs) || ((!self.irc.enabled || self.irc.port != self.webs.port) \
                 && (!self.web.enabled || self.web.port != self.webs.port) \
                 && (!has(self.ircs) || self.ircs.port != self.webs.port))",
        "message": "webs needs a port of its own: the usual one is 8443"
    }
]))]
pub struct Listeners {
    /// IRC over TCP, plain text.
    pub irc: IrcListener,

    /// IRC over TLS; disabled if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ircs: Option<SecureIrcListener>,

    /// The web client and IRC over WebSocket, plain text.
    pub web: WebListener,

    /// The web client and IRC over WebSocket, over TLS; disabled if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webs: Option<SecureWebListener>,

    /// Networks, such as 10.0.0.0/8, of the proxies and load balancers that may pass on client addresses: by
    /// the PROXY protocol, or on the web listeners by `Forwarded` or `X-Forwarded-For`. Without this, all
    /// clients of a proxy share its address, and so its limits and bans.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 64)))]
    pub trusted_proxies: Vec<String>,
}

/// IRC over TCP.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct IrcListener {
    /// Whether this listener is enabled.
    pub enabled: bool,

    /// Port of the Service.
    #[schemars(range(min = 1, max = 65_535))]
    pub port: u16,
}

/// IRC over TLS.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecureIrcListener {
    /// Port of the Service.
    #[serde(default = "ircs_port")]
    #[schemars(range(min = 1, max = 65_535))]
    pub port: u16,

    /// Name of a Secret in the room's namespace with the certificate (`tls.crt`) and its key (`tls.key`), as
    /// cert-manager and `kubectl create secret tls` create it. The nodes reload a renewed certificate without
    /// a restart.
    #[schemars(length(min = 1, max = 253))]
    pub certificate_secret: String,

    /// How long clients that support `sts` (strict transport security) connect only over TLS after
    /// they have done so once, such as 30d; with 0s, only that connection moves to TLS. If omitted,
    /// `sts` is not offered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_duration: Option<DurationText>,
}

/// The web client and IRC over WebSocket, over TLS.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecureWebListener {
    /// Port of the Service.
    #[serde(default = "webs_port")]
    #[schemars(range(min = 1, max = 65_535))]
    pub port: u16,

    /// Name of a Secret in the room's namespace with the certificate (`tls.crt`) and its key (`tls.key`), as
    /// cert-manager and `kubectl create secret tls` create it. The nodes reload a renewed certificate without
    /// a restart.
    #[schemars(length(min = 1, max = 253))]
    pub certificate_secret: String,

    /// Origins, such as https://chat.example.org, whose pages may open a WebSocket here, in addition to the
    /// node's own web client.
    #[serde(default)]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    #[schemars(extend("x-kubernetes-list-type" = "set", "x-kubernetes-validations" = [{
        "rule": "self.all(origin, origin.matches('^https?://[^/[:space:]]+$'))",
        "message": "an origin is a scheme and a host without a path: write https://chat.example.org"
    }]))]
    pub allowed_origins: Vec<String>,
}

fn ircs_port() -> u16 {
    contract::ports::IRCS
}

fn webs_port() -> u16 {
    contract::ports::WEBS
}

/// The web client and IRC over WebSocket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct WebListener {
    /// Whether this listener is enabled.
    pub enabled: bool,

    /// Port of the Service.
    #[schemars(range(min = 1, max = 65_535))]
    pub port: u16,

    /// Origins, such as https://chat.example.org, whose pages may open a WebSocket here, in addition to the
    /// node's own web client.
    #[schemars(length(max = 64), inner(length(max = 253)))]
    #[schemars(extend("x-kubernetes-list-type" = "set", "x-kubernetes-validations" = [{
        "rule": "self.all(origin, origin.matches('^https?://[^/[:space:]]+$'))",
        "message": "an origin is a scheme and a host without a path: write https://chat.example.org"
    }]))]
    pub allowed_origins: Vec<String>,
}

impl Default for IrcListener {
    fn default() -> Self {
        Self { enabled: true, port: contract::ports::IRC }
    }
}

impl Default for WebListener {
    fn default() -> Self {
        Self { enabled: true, port: contract::ports::WEB, allowed_origins: Vec::new() }
    }
}

/// The Service that clients connect to. It has the same name as the room.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "!has(self.externalTrafficPolicy) || self.type != 'ClusterIP'",
        "message": "externalTrafficPolicy needs the type LoadBalancer or NodePort: set type, or remove it"
    },
    {
        "rule": "self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges))",
        "message": "loadBalancerClass and loadBalancerSourceRanges need the type LoadBalancer: set type, or remove them"
    },
    {
        "rule": "!has(self.nodePorts) || self.type != 'ClusterIP'",
        "message": "nodePorts needs the type NodePort or LoadBalancer: set type, or remove it"
    }
]))]
pub struct Service {
    /// Type of the Service, which decides from where it can be reached.
    #[serde(rename = "type")]
    pub type_: ServiceType,

    /// Fixed ports on the Kubernetes nodes, by listener, such as `irc: 30667`. Kubernetes chooses the
    /// others. Only for the types NodePort and LoadBalancer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_ports: Option<NodePorts>,

    /// Whether all connections from one client address go to the same node. Not necessary, as
    /// sessions resume on any node.
    pub session_affinity: SessionAffinity,

    /// Annotations of the Service, for example for load balancers.
    pub annotations: BTreeMap<String, String>,

    /// Labels of the Service, in addition to the operator's own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,

    /// Whether a Kubernetes node may pass connections on to nodes of the room elsewhere (Cluster),
    /// which hides the addresses of clients, or only to its own (Local). Only for the types
    /// LoadBalancer, where a new Service gets Local if this is omitted, and NodePort.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<ExternalTrafficPolicy>,

    /// The load balancer implementation, if the cluster has several. Only for the type LoadBalancer;
    /// immutable in Kubernetes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub load_balancer_class: Option<String>,

    /// Networks from which clients may reach the load balancer, such as 203.0.113.0/24; all if
    /// omitted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 64)))]
    pub load_balancer_source_ranges: Vec<String>,

    /// Address families of the Service: IPv4, IPv6 or both; the cluster's default if omitted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2))]
    pub ip_families: Vec<IpFamily>,

    /// Whether the Service has addresses of one family or of both; one if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,
}

/// Ports on the Kubernetes nodes. Most clusters allow 30000 to 32767.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodePorts {
    /// Port for IRC over TCP.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub irc: Option<u16>,

    /// Port for IRC over TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub ircs: Option<u16>,

    /// Port for the web client.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub web: Option<u16>,

    /// Port for the web client over TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub webs: Option<u16>,
}

impl Service {
    /// Whether clients may reach the room over IPv6 even if the cluster prefers IPv4.
    pub fn uses_ipv6(&self) -> bool {
        self.ip_families.contains(&IpFamily::IPv6)
            || self.ip_family_policy.is_some_and(|policy| policy != IpFamilyPolicy::SingleStack)
    }
}

/// The NetworkPolicies of the room: clients reach the client ports, the operator reaches the admin and
/// control ports, and nodes reach DNS and their store, or each other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct NetworkPolicy {
    /// Whether the operator creates them. Disable them if the platform has its own, or if a service
    /// mesh needs more.
    pub enabled: bool,

    /// Additional ingress rules for the nodes, as in a NetworkPolicy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ingress: Vec<NetworkPolicyIngressRule>,

    /// Additional egress rules for the nodes, as in a NetworkPolicy: a sidecar may need one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub egress: Vec<NetworkPolicyEgressRule>,
}

impl Default for NetworkPolicy {
    fn default() -> Self {
        Self { enabled: true, ingress: Vec::new(), egress: Vec::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExternalTrafficPolicy {
    Cluster,
    Local,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IpFamily {
    IPv4,
    IPv6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IpFamilyPolicy {
    SingleStack,
    PreferDualStack,
    RequireDualStack,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    #[default]
    ClusterIP,
    NodePort,
    LoadBalancer,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SessionAffinity {
    #[default]
    None,
    ClientIP,
}
