//! The `listeners` section of a chat node's configuration file.

use std::{
    fmt,
    marker::PhantomData,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    num::NonZeroU16,
    path::PathBuf,
};

use ipnet::IpNet;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, IntoDeserializer, MapAccess, Visitor, value::MapAccessDeserializer},
};

use crate::{duration::Span, ports};

/// Addresses that the node listens on. `[::]` means all IPv4 and IPv6 addresses. `0.0.0.0` means all IPv4
/// addresses, unless `--any-address` overrides it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Listeners {
    /// Listener for IRC over plain TCP. A bare address is shorthand for `{address: …}`. Set it to `null` or
    /// `off` to disable the listener.
    #[serde(deserialize_with = "deserialize_listener")]
    pub irc: Option<TcpListener>,
    /// Listener for IRC over TLS, disabled by default. The certificate is reloaded when its files change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ircs: Option<SecureTcpListener>,
    /// Listener for the web client and WebSocket connections. A bare address is shorthand for `{address: …}`.
    /// Set it to `null` or `off` to disable the listener.
    #[serde(deserialize_with = "deserialize_listener")]
    pub web: Option<WebListener>,
    /// Listener for the web client and WebSocket connections over TLS, disabled by default. The certificate
    /// is reloaded when its files change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webs: Option<SecureWebListener>,
    /// Whether `irc` and `web` accept passwords and tokens from other hosts although `ircs` or `webs` is set. A trusted
    /// proxy that reports a TLS connection does not need this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub allow_plaintext_passwords: bool,
    /// Address for health probes and metrics. It also serves the admin API (`/v1/*`) unless `control` is set,
    /// but accepts changes only over the loopback interface.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub admin: SocketAddr,
    /// Whether the `admin` address also accepts changes from other hosts. If so, anyone who can reach that address can
    /// remove members from the room. Has no effect if `control` is set.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub allow_unauthenticated_admin: bool,
    /// Whether backups can be downloaded from the `admin` address. If so, anyone who can reach that address
    /// can read all messages.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub backups_on_admin: bool,
    /// Listener for the admin API (`/v1/*`) over mutual TLS, disabled by default. The certificates are
    /// reloaded when their files change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control: Option<ControlListener>,
    /// Listener for Raft traffic from the room's other nodes, disabled by default. Required if the room uses
    /// a `raft` log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<PeerListener>,
    /// Networks of the proxies and load balancers that are trusted to report client addresses.
    ///
    /// These proxies can use the PROXY protocol. On the `web` and `webs` listeners, they can also use the
    /// `Forwarded` and `X-Forwarded-*` headers. These headers are ignored in requests from any other address.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<String>", extend("format" = "network")))]
    pub trusted_proxies: Vec<IpNet>,
}

impl Listeners {
    /// Returns the message for a client that sends credentials in plaintext, or `None` if the node accepts them.
    pub fn plaintext_rejection(&self) -> Option<String> {
        if self.allow_plaintext_passwords {
            return None;
        }
        let irc_port =
            self.ircs.as_ref().map(|ircs| ircs.sts_port.map_or(ircs.address.port(), NonZeroU16::get));
        // The port of `webs` is omitted, because a Service usually exposes it as another port.
        let remedy = match (irc_port, &self.webs) {
            (None, None) => return None,
            (Some(port), None) => format!("connect with TLS to port {port} in an IRC client"),
            (None, Some(_)) => "use the chat's https:// address".to_owned(),
            (Some(port), Some(_)) => {
                format!("connect with TLS to port {port}, or use the chat's https:// address")
            }
        };
        Some(format!("This connection is not encrypted, so you cannot sign in: {remedy}"))
    }
}

/// Returns whether a connection from `client` has started on this host.
///
/// Other loopback addresses do not count, because Istio's sidecar forwards remote connections from `127.0.0.6`.
pub fn is_localhost(client: IpAddr) -> bool {
    let client = client.to_canonical();
    client == Ipv4Addr::LOCALHOST || client == Ipv6Addr::LOCALHOST
}

/// Deserializes a listener from a mapping, or from a bare address with defaults for the other keys. `null`
/// and `off` yield `None`.
fn deserialize_listener<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + From<SocketAddr>,
{
    struct ListenerVisitor<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de> + From<SocketAddr>> Visitor<'de> for ListenerVisitor<T> {
        type Value = Option<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("struct of a listener, or its address")
        }

        fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        // YAML parses `off`, the spelling that the command-line flags use, as the boolean false.
        fn visit_bool<E: Error>(self, is_on: bool) -> Result<Self::Value, E> {
            self.visit_str(if is_on { "on" } else { "off" })
        }

        fn visit_str<E: Error>(self, address: &str) -> Result<Self::Value, E> {
            if address == "off" {
                return Ok(None);
            }
            SocketAddr::deserialize(address.into_deserializer()).map(|address| Some(address.into()))
        }

        fn visit_u64<E: Error>(self, port: u64) -> Result<Self::Value, E> {
            self.visit_str(&port.to_string())
        }

        fn visit_map<A: MapAccess<'de>>(self, keys: A) -> Result<Self::Value, A::Error> {
            T::deserialize(MapAccessDeserializer::new(keys)).map(Some)
        }
    }

    deserializer.deserialize_any(ListenerVisitor(PhantomData))
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TcpListener {
    /// Address to listen on.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
}

impl From<SocketAddr> for TcpListener {
    fn from(address: SocketAddr) -> Self {
        Self { address }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct WebListener {
    /// Address to listen on.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// Additional origins, such as `https://chat.example.org`, whose pages may open a WebSocket to this
    /// listener. The node's own web client is always allowed.
    #[serde(default)]
    pub allowed_origins: Vec<String>,
}

impl From<SocketAddr> for WebListener {
    fn from(address: SocketAddr) -> Self {
        Self { address, allowed_origins: Vec::new() }
    }
}

/// Settings of the listener for IRC over TLS. The certificate and key are reloaded when their files change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecureTcpListener {
    /// Address to listen on.
    #[serde(default = "default_ircs_address")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// File with the server certificate and its intermediate certificates (PEM), without the root
    /// certificate.
    pub certificate_file: PathBuf,
    /// File with the certificate's private key (PEM).
    pub key_file: PathBuf,
    /// Duration of the IRCv3 strict transport security (`sts`) policy, during which clients must connect only
    /// over TLS. If omitted, `sts` is not advertised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_duration: Option<Span>,
    /// TLS port advertised to clients in the `sts` policy, and when a plaintext sign-in is rejected. Set it if a
    /// proxy or Service exposes this listener on a different port. Defaults to the port of `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_port: Option<NonZeroU16>,
}

/// Settings of the listener for the web client and WebSocket over TLS. The certificate and key are reloaded
/// when their files change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecureWebListener {
    /// Address to listen on.
    #[serde(default = "default_webs_address")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// File with the server certificate and its intermediate certificates (PEM), without the root
    /// certificate.
    pub certificate_file: PathBuf,
    /// File with the certificate's private key (PEM).
    pub key_file: PathBuf,
    /// Additional origins whose pages may open a WebSocket to this listener, like
    /// `listeners.web.allowedOrigins`.
    #[serde(default)]
    pub allowed_origins: Vec<String>,
}

/// Settings of the listener for the admin API (`/v1/*`) over mutual TLS. The certificates and key are
/// reloaded when their files change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ControlListener {
    /// Address to listen on.
    #[serde(default = "default_control_address")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// File with the server certificate and its intermediate certificates (PEM), without the root
    /// certificate.
    pub certificate_file: PathBuf,
    /// File with the certificate's private key (PEM).
    pub key_file: PathBuf,
    /// File with the CA certificates (PEM) for verifying client certificates.
    pub client_ca_file: PathBuf,
}

/// Settings of the listener for Raft traffic from the room's other nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PeerListener {
    /// Address to listen on.
    #[serde(default = "default_peer_address")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// Mutual TLS between the nodes. The PEM files are reloaded when they change. Required unless `address` is a
    /// loopback address, or `allowUnauthenticated` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<PeerTls>,
    /// Whether the node also communicates with nodes that do not use TLS. If so, anyone who can reach the port can join
    /// the room and read all messages. Set it while you add `tls` to a running room.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub allow_unauthenticated: bool,
}

/// PEM files for mutual TLS between chat nodes, used for both outgoing and incoming connections.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PeerTls {
    /// File with this node's certificate. It must be valid for the name `peer.chatroom.dev`, and for both
    /// client and server authentication.
    pub certificate_file: PathBuf,
    /// File with the certificate's private key.
    pub key_file: PathBuf,
    /// File with the CA certificates for verifying the other nodes' certificates. These CAs must issue
    /// certificates only to nodes of this room.
    pub ca_file: PathBuf,
}

/// The DNS name that every node's peer certificate must be valid for, regardless of the node's address.
pub const PEER_NAME: &str = "peer.chatroom.dev";

impl Default for Listeners {
    fn default() -> Self {
        Self {
            irc: Some(TcpListener { address: wildcard_address(ports::IRC) }),
            ircs: None,
            web: Some(WebListener { address: wildcard_address(ports::WEB), allowed_origins: Vec::new() }),
            webs: None,
            allow_plaintext_passwords: false,
            admin: wildcard_address(ports::ADMIN),
            allow_unauthenticated_admin: false,
            backups_on_admin: false,
            control: None,
            peer: None,
            trusted_proxies: Vec::new(),
        }
    }
}

pub(crate) fn wildcard_address(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))
}

fn default_ircs_address() -> SocketAddr {
    wildcard_address(ports::IRCS)
}

fn default_webs_address() -> SocketAddr {
    wildcard_address(ports::WEBS)
}

fn default_control_address() -> SocketAddr {
    wildcard_address(ports::CONTROL)
}

fn default_peer_address() -> SocketAddr {
    wildcard_address(ports::PEER)
}
