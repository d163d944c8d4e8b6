//! The listeners of a chat node, as in its configuration file.

use std::{
    fmt,
    marker::PhantomData,
    net::{Ipv6Addr, SocketAddr},
    num::NonZeroU16,
    path::PathBuf,
};

use ipnet::IpNet;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, IntoDeserializer, MapAccess, Visitor, value::MapAccessDeserializer},
};

use super::{duration::Span, ports};

/// Where the node listens. `[::]` stands for all IPv4 and IPv6 addresses, and `0.0.0.0` for all IPv4
/// addresses, unless `--any-address` replaces it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Listeners {
    /// IRC over TCP. An address alone is short for `{address: …}`; `null` or `off` disables the listener.
    #[serde(deserialize_with = "address_or_keys")]
    pub irc: Option<TcpListener>,
    /// IRC over TLS; disabled unless set. Its certificate is reloaded when the files change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ircs: Option<SecureTcpListener>,
    /// Web client and WebSocket. An address alone is short for `{address: …}`; `null` or `off` disables the
    /// listener.
    #[serde(deserialize_with = "address_or_keys")]
    pub web: Option<WebListener>,
    /// Web client and WebSocket over TLS; disabled unless set. Its certificate is reloaded when the files
    /// change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webs: Option<SecureWebListener>,
    /// Probes and metrics; also the admin API (`/v1/*`), unless `control` is set.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub admin: SocketAddr,
    /// Whether everybody who reaches `admin` may fetch a backup, which contains all messages.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub backups_on_admin: bool,
    /// The admin API (`/v1/*`) over mutual TLS; disabled unless set. Its certificates are reloaded when the
    /// files change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub control: Option<ControlListener>,
    /// Connections from the other nodes of a room with a `raft` log; disabled unless set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer: Option<PeerListener>,
    /// Networks of the proxies and load balancers that may pass on client addresses: by the PROXY protocol,
    /// or on `web` and `webs` by `Forwarded` and the `X-Forwarded-` headers. Headers from other addresses are
    /// ignored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<String>", extend("format" = "network")))]
    pub trusted_proxies: Vec<IpNet>,
}

/// Reads a listener; an address alone stands for one whose other keys have their defaults.
fn address_or_keys<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + From<SocketAddr>,
{
    struct Either<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de> + From<SocketAddr>> Visitor<'de> for Either<T> {
        type Value = Option<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("struct of a listener, or its address")
        }

        fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        // YAML reads `off`, which the flags have, as false.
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

    deserializer.deserialize_any(Either(PhantomData))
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
    /// Origins (`https://chat.example.org`) whose pages may open a WebSocket here, in addition to the node's
    /// own web client.
    #[serde(default)]
    pub allowed_origins: Vec<String>,
}

impl From<SocketAddr> for WebListener {
    fn from(address: SocketAddr) -> Self {
        Self { address, allowed_origins: Vec::new() }
    }
}

/// IRC over TLS. The files are reloaded when they change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecureTcpListener {
    /// Address to listen on.
    #[serde(default = "any_ircs")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// The certificate and its intermediate certificates, without the root (PEM).
    pub certificate_file: PathBuf,
    /// The certificate's private key (PEM).
    pub key_file: PathBuf,
    /// How long clients that support `sts` must connect only over TLS; if omitted, `sts` is not
    /// offered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_duration: Option<Span>,
    /// The port at which clients reach this listener, if a proxy or Service in front of it uses
    /// another one; if omitted, the port of `address`. Sent to clients that support `sts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_port: Option<NonZeroU16>,
}

/// Web client and WebSocket over TLS. The files are reloaded when they change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecureWebListener {
    /// Address to listen on.
    #[serde(default = "any_webs")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// The certificate and its intermediate certificates, without the root (PEM).
    pub certificate_file: PathBuf,
    /// The certificate's private key (PEM).
    pub key_file: PathBuf,
    /// Further origins that may open a WebSocket here, as in `listeners.web.allowedOrigins`.
    #[serde(default)]
    pub allowed_origins: Vec<String>,
}

/// `/v1/*` over mutual TLS. The files are reloaded when they change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ControlListener {
    /// Address to listen on.
    #[serde(default = "any_control")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// The certificate and its intermediate certificates, without the root (PEM).
    pub certificate_file: PathBuf,
    /// The certificate's private key (PEM).
    pub key_file: PathBuf,
    /// CA certificates (PEM) that verify the clients' certificates.
    pub client_ca_file: PathBuf,
}

/// Listener for the other nodes of a room.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PeerListener {
    /// Address to listen on.
    #[serde(default = "any_peer")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "address")))]
    pub address: SocketAddr,
    /// Mutual TLS between the nodes (PEM files, reloaded when they change). Without it, the node accepts
    /// everybody who can reach the port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<PeerTls>,
}

/// Mutual TLS between nodes, for outgoing and incoming connections (PEM files).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PeerTls {
    /// The node's certificate. It must be valid for the name `peer.chatroom.dev`, and for client and server
    /// authentication.
    pub certificate_file: PathBuf,
    /// The certificate's private key.
    pub key_file: PathBuf,
    /// CA certificates that verify the other node's certificate. These CAs must sign only for nodes
    /// of this room.
    pub ca_file: PathBuf,
}

/// The DNS name in the certificates of all nodes, whatever their addresses.
pub const PEER_NAME: &str = "peer.chatroom.dev";

impl Default for Listeners {
    fn default() -> Self {
        Self {
            irc: Some(TcpListener { address: any(ports::IRC) }),
            ircs: None,
            web: Some(WebListener { address: any(ports::WEB), allowed_origins: Vec::new() }),
            webs: None,
            admin: any(ports::ADMIN),
            backups_on_admin: false,
            control: None,
            peer: None,
            trusted_proxies: Vec::new(),
        }
    }
}

pub(crate) fn any(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))
}

fn any_ircs() -> SocketAddr {
    any(ports::IRCS)
}

fn any_webs() -> SocketAddr {
    any(ports::WEBS)
}

fn any_control() -> SocketAddr {
    any(ports::CONTROL)
}

fn any_peer() -> SocketAddr {
    any(ports::PEER)
}
