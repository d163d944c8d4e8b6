//! Converts `spec.listeners` into the nodes' listener configuration.

use std::net::{Ipv4Addr, SocketAddr};

use api::names;
use contract::{
    config::{self, TcpListener},
    ports,
};

use super::ValidationErrors;
use crate::build::{CONTROL_TLS_DIRECTORY, IRC_TLS_DIRECTORY, PEER_TLS_DIRECTORY, WEB_TLS_DIRECTORY};

pub(super) fn node_listeners(spec: &api::ChatRoomSpec, errors: &mut ValidationErrors) -> config::Listeners {
    let api::ChatRoomSpec { listeners, mode, closed, .. } = spec;
    let any = |port| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    // A node requires a client listener, so a closed room binds its client listeners to ephemeral loopback ports.
    // Unlike the usual ports, these are not the target of a sidecar proxy or of port forwarding.
    let client_address = |port| if *closed { SocketAddr::from((Ipv4Addr::LOCALHOST, 0)) } else { any(port) };
    let file = |directory: &str, name: &str| std::path::Path::new(directory).join(name);
    let trusted_proxies = parse_networks("spec.listeners.trustedProxies", &listeners.trusted_proxies, errors);
    config::Listeners {
        irc: listeners.irc.enabled.then(|| TcpListener { address: client_address(ports::IRC) }),
        ircs: listeners.ircs.as_ref().map(|ircs| config::SecureTcpListener {
            address: client_address(ports::IRCS),
            certificate_file: file(IRC_TLS_DIRECTORY, names::CERTIFICATE_KEY),
            key_file: file(IRC_TLS_DIRECTORY, names::PRIVATE_KEY_KEY),
            sts_duration: ircs
                .sts_duration
                .as_ref()
                .map(|text| errors.parse_duration("spec.listeners.ircs.stsDuration", text)),
            // Clients connect to the port of the Service.
            sts_port: std::num::NonZeroU16::new(ircs.port),
        }),
        web: listeners.web.enabled.then(|| config::WebListener {
            address: client_address(ports::WEB),
            allowed_origins: lowercase_origins(&listeners.web.allowed_origins),
        }),
        webs: listeners.webs.as_ref().map(|webs| config::SecureWebListener {
            address: client_address(ports::WEBS),
            certificate_file: file(WEB_TLS_DIRECTORY, names::CERTIFICATE_KEY),
            key_file: file(WEB_TLS_DIRECTORY, names::PRIVATE_KEY_KEY),
            allowed_origins: lowercase_origins(&webs.allowed_origins),
        }),
        // Passed as an environment variable, so that the field can be set before the nodes are upgraded.
        allow_plaintext_passwords: false,
        trusted_proxies,
        admin: any(ports::ADMIN),
        allow_unauthenticated_admin: false,
        backups_on_admin: false,
        control: Some(config::ControlListener {
            address: any(ports::CONTROL),
            certificate_file: file(CONTROL_TLS_DIRECTORY, names::CERTIFICATE_KEY),
            key_file: file(CONTROL_TLS_DIRECTORY, names::PRIVATE_KEY_KEY),
            client_ca_file: file(CONTROL_TLS_DIRECTORY, names::CA_CERTIFICATES_KEY),
        }),
        peer: match mode {
            api::Mode::Stateful(_) => Some(config::PeerListener {
                address: any(ports::PEER),
                tls: Some(config::PeerTls {
                    certificate_file: file(PEER_TLS_DIRECTORY, names::CERTIFICATE_KEY),
                    key_file: file(PEER_TLS_DIRECTORY, names::PRIVATE_KEY_KEY),
                    ca_file: file(PEER_TLS_DIRECTORY, names::CA_CERTIFICATES_KEY),
                }),
                allow_unauthenticated: false,
            }),
            api::Mode::Stateless(_) => None,
        },
    }
}

/// Parses a list of CIDRs, and reports the invalid ones as errors of `field`.
pub(super) fn parse_networks<Network: std::str::FromStr>(
    field: &'static str,
    texts: &[String],
    errors: &mut ValidationErrors,
) -> Vec<Network> {
    let mut networks = Vec::new();
    for text in texts {
        if let Ok(network) = text.parse() {
            networks.push(network);
        } else {
            let problem = format!(
                "{text} is not a valid CIDR: use a value such as 10.0.0.0/8, or 192.0.2.1/32 for a single address"
            );
            errors.add(field, problem);
        }
    }
    networks
}

/// Converts origins to lowercase, which is how browsers send them.
fn lowercase_origins(origins: &[String]) -> Vec<String> {
    origins.iter().map(|origin| origin.to_ascii_lowercase()).collect()
}

/// Returns `spec.node.stopDelay` in seconds. The default depends on the Service type, and covers the time
/// that a typical load balancer needs to deregister a deleted pod.
pub(super) fn stop_delay_seconds(
    node: &api::Node,
    service: &api::Service,
    errors: &mut ValidationErrors,
) -> i64 {
    const FIELD: &str = "spec.node.stopDelay";
    let Some(text) = &node.stop_delay else {
        return match (service.type_, service.external_traffic_policy) {
            (api::ServiceType::LoadBalancer, _) => 30,
            (api::ServiceType::NodePort, Some(api::ExternalTrafficPolicy::Local)) => 15,
            _ => 0,
        };
    };
    let span = errors.parse_duration(FIELD, text);
    if span > super::MAX_DRAIN_DURATION {
        errors.add(FIELD, format!("{span} is too long: the maximum is {}", super::MAX_DRAIN_DURATION));
    }
    i64::try_from(span.as_secs()).unwrap_or(i64::MAX)
}
