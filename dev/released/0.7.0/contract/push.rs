//! Web Push: its configuration, and the rules for the push services that a node may contact.
//!
//! Users choose the URL of their push service (the *endpoint*). Without these rules, they could make a node send
//! requests into its private network (server-side request forgery).

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::PathBuf,
};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};

use super::files::InvalidSetting;

/// The push services that every room allows: those of Chrome, Firefox, Safari and Edge, which other browsers use too,
/// and the gateway of the IRC client Goguma. Goguma shows no notifications of its own in a room that offers pushes.
pub const DEFAULT_HOSTS: [&str; 6] = [
    "fcm.googleapis.com",
    "jmt17.google.com",
    "*.push.services.mozilla.com",
    "*.push.apple.com",
    "*.notify.windows.com",
    "pushgarden.emersion.fr",
];
pub const HTTPS_PORT: u16 = 443;
/// Maximum length of an endpoint URL. Microsoft Edge uses the longest URLs, at about 500 bytes.
pub const MAX_ENDPOINT_BYTES: usize = 2_048;
pub const MAX_CONTACT_BYTES: usize = 256;
/// Maximum number of entries in `allowedHosts`, and in `allowedNetworks`.
pub const MAX_LIST_ENTRIES: usize = 32;

/// The IPv4 networks that are not public, from IANA's registry of special-purpose addresses.
pub const NON_PUBLIC_IPV4: [Ipv4Net; 13] = [
    ipv4([0, 0, 0], 8),
    ipv4([10, 0, 0], 8),
    ipv4([100, 64, 0], 10),
    ipv4([127, 0, 0], 8),
    ipv4([169, 254, 0], 16),
    ipv4([172, 16, 0], 12),
    ipv4([192, 0, 0], 24),
    ipv4([192, 0, 2], 24),
    ipv4([192, 168, 0], 16),
    ipv4([198, 18, 0], 15),
    ipv4([198, 51, 100], 24),
    ipv4([203, 0, 113], 24),
    ipv4([224, 0, 0], 3),
];
/// The range of global unicast addresses.
pub const GLOBAL_IPV6: Ipv6Net = ipv6([0x2000, 0], 3);
/// The parts of [`GLOBAL_IPV6`] that are not public: protocol assignments such as Teredo, documentation, and 6to4.
const NON_PUBLIC_IPV6: [Ipv6Net; 3] =
    [ipv6([0x2001, 0], 23), ipv6([0x2001, 0xdb8], 32), ipv6([0x2002, 0], 16)];
/// The prefix through which an IPv6-only cluster reaches IPv4 addresses (RFC 6052).
pub const NAT64: Ipv6Net = ipv6([0x64, 0xff9b], 96);

const fn ipv4([a, b, c]: [u8; 3], prefix_length: u8) -> Ipv4Net {
    Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, 0), prefix_length)
}

const fn ipv6([a, b]: [u16; 2], prefix_length: u8) -> Ipv6Net {
    Ipv6Net::new_assert(Ipv6Addr::new(a, b, 0, 0, 0, 0, 0, 0), prefix_length)
}

/// Settings for push notifications. Set the same values on every node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Push {
    /// E-mail address or `https://` URL at which the operators of push services can contact you. Apple's service
    /// rejects pushes without a real one.
    pub contact: String,
    /// Push services to allow in addition to those of the major browsers and Goguma. An entry is a host name,
    /// `*.DOMAIN` or an IP address, optionally followed by `:PORT`. The default port is 443.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_hosts: Vec<String>,
    /// Private networks, such as `10.2.0.0/16`, to which the names of push services may resolve. Other private,
    /// loopback and link-local addresses are rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<String>", extend("format" = "network")))]
    pub allowed_networks: Vec<IpNet>,
    /// File with additional CA certificates (PEM) for verifying push services. It is reloaded when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
}

/// A host and port, from an endpoint or from an entry of `allowedHosts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// A lowercase name or an IP address. In an entry of `allowedHosts`, the name may start with `*.`.
    host: String,
    pub port: u16,
}

impl Authority {
    /// Parses an entry of `allowedHosts`.
    pub fn parse_pattern(text: &str) -> Option<Self> {
        match text.strip_prefix("*.") {
            Some(domain) => {
                let Self { host, port } = Self::parse(domain).filter(|domain| domain.address().is_none())?;
                Some(Self { host: format!("*.{host}"), port })
            }
            None => Self::parse(text),
        }
    }

    /// Parses `HOST[:PORT]`. Rejects credentials, percent-encoding and non-standard IP address notations, because the
    /// HTTP client's URL parser could interpret them as a different host.
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) if !port.starts_with(['+', '0']) => (host, port.parse().ok()?),
            Some(_) => return None,
            None => (text, HTTPS_PORT),
        };
        if let Some(bracketed) = host.strip_prefix('[') {
            return Some(Self {
                host: bracketed.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(),
                port,
            });
        }
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        };
        let last_label = host.rsplit('.').next()?;
        let is_name = host.split('.').all(is_label)
            && last_label.starts_with(|first: char| first.is_ascii_alphabetic());
        (is_name || host.parse::<Ipv4Addr>().is_ok()).then(|| Self { host: host.to_ascii_lowercase(), port })
    }

    /// Returns the host if it is an IP address.
    pub fn address(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    fn matches(&self, endpoint: &Self) -> bool {
        let has_host = match self.host.strip_prefix('*') {
            Some(suffix) => endpoint.host.ends_with(suffix),
            None => endpoint.host == self.host,
        };
        has_host && endpoint.port == self.port
    }
}

impl Push {
    pub fn validate(&self) -> Result<(), InvalidSetting> {
        let invalid = |key, problem: String| Err(InvalidSetting { key, problem });
        if self.contact_url().is_none() {
            return invalid("contact", "must be an e-mail address or an https:// URL".to_owned());
        }
        for (key, count) in
            [("allowedHosts", self.allowed_hosts.len()), ("allowedNetworks", self.allowed_networks.len())]
        {
            if count > MAX_LIST_ENTRIES {
                return invalid(key, format!("has {count} entries, must have at most {MAX_LIST_ENTRIES}"));
            }
        }
        match self.allowed_hosts.iter().find(|host| Authority::parse_pattern(host).is_none()) {
            Some(host) => invalid(
                "allowedHosts",
                format!(
                    "`{host}` is not a host: write it like push.example.org, *.example.org or 10.0.0.7:8443"
                ),
            ),
            None => Ok(()),
        }
    }

    /// Returns `contact` as the URL for the `sub` claim of a VAPID token, or `None` if it is invalid.
    pub fn contact_url(&self) -> Option<String> {
        let contact = self.contact.trim();
        if contact.len() > MAX_CONTACT_BYTES || !contact.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        if contact.strip_prefix("https://").is_some_and(|rest| !rest.is_empty()) {
            return Some(contact.to_owned());
        }
        let address = contact.strip_prefix("mailto:").unwrap_or(contact);
        let (user, domain) = address.split_once('@')?;
        (!user.is_empty() && !user.contains(':') && Authority::parse(domain).is_some())
            .then(|| format!("mailto:{address}"))
    }

    /// Returns the push service of an endpoint: the first allowed host that matches. The error is a message for
    /// the user.
    pub fn service_of(&self, endpoint: &str) -> Result<&str, String> {
        let is_plain =
            endpoint.len() <= MAX_ENDPOINT_BYTES && endpoint.bytes().all(|byte| byte.is_ascii_graphic());
        let after_scheme = endpoint.strip_prefix("https://").filter(|_| is_plain);
        let authority = after_scheme.and_then(|rest| Authority::parse(rest.split(['/', '?']).next()?));
        let authority = authority.ok_or_else(|| {
            format!("The endpoint must be an https:// URL of at most {MAX_ENDPOINT_BYTES} bytes")
        })?;
        let mut services = DEFAULT_HOSTS.into_iter().chain(self.allowed_hosts.iter().map(String::as_str));
        let is_match = |service: &&str| {
            Authority::parse_pattern(service).is_some_and(|pattern| pattern.matches(&authority))
        };
        services.find(is_match).ok_or_else(|| {
            let Authority { host, port } = &authority;
            format!("This room does not send pushes to {host}:{port}. An administrator can add it to push.allowedHosts")
        })
    }

    /// Returns whether the node may connect to `address`, a resolved IP address of a push service. The address must
    /// be public or in `allowedNetworks`.
    pub fn allows_address(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        is_public(address) || self.allowed_networks.iter().any(|network| network.contains(&address))
    }
}

fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => !NON_PUBLIC_IPV4.iter().any(|network| network.contains(&address)),
        IpAddr::V6(address) if NAT64.contains(&address) => {
            is_public(Ipv4Addr::from_bits(address.to_bits() as u32).into())
        }
        IpAddr::V6(address) => {
            GLOBAL_IPV6.contains(&address)
                && !NON_PUBLIC_IPV6.iter().any(|network| network.contains(&address))
        }
    }
}
