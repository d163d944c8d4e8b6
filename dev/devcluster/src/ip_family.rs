//! The cluster's IP families, and the addresses of its pods, Services and Kubernetes nodes.
//!
//! Machines always connect to the API server over IPv4. This is not visible to pods.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::layout::{CONTROL_PLANE_OCTET, HOST_OCTET, node_octet};

/// The IP family that pods, Services and Kubernetes nodes use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
pub enum IpFamily {
    #[default]
    Ipv4,
    Ipv6,
    /// Dual-stack. Services get IPv4 addresses unless they request otherwise.
    Dual,
}

impl IpFamily {
    pub(crate) fn has_ipv6(self) -> bool {
        self != Self::Ipv4
    }

    /// Returns `ipv4`, `ipv6` or both, depending on which families are enabled. IPv4 comes first.
    fn select_enabled<T>(self, ipv4: T, ipv6: T) -> Vec<T> {
        match self {
            Self::Ipv4 => vec![ipv4],
            Self::Ipv6 => vec![ipv6],
            Self::Dual => vec![ipv4, ipv6],
        }
    }

    /// Returns the cluster-wide pod CIDRs, one per enabled IP family.
    pub(crate) fn cluster_pod_cidrs(self) -> Vec<&'static str> {
        self.select_enabled("10.244.0.0/16", "fd89:244::/32")
    }

    /// Returns the pod CIDRs of a Kubernetes node, one per enabled IP family.
    pub(crate) fn node_pod_cidrs(self, index: usize) -> Vec<String> {
        self.select_enabled(format!("10.244.{index}.0/24"), format!("fd89:244:{index:x}::/64"))
    }

    pub(crate) fn service_cidrs(self) -> Vec<&'static str> {
        self.select_enabled("10.96.0.0/16", "fd89:96::/112")
    }

    /// Returns the default route destinations (`0.0.0.0/0`, `::/0`) of the enabled IP families.
    pub(crate) fn default_route_cidrs(self) -> Vec<&'static str> {
        self.select_enabled("0.0.0.0/0", "::/0")
    }

    /// Returns the wildcard address for listening on all interfaces.
    pub(crate) fn wildcard_address(self) -> IpAddr {
        if self.has_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
    }

    pub(crate) fn dns_service_ip(self) -> IpAddr {
        self.select_enabled(
            Ipv4Addr::new(10, 96, 0, 10).into(),
            Ipv6Addr::new(0xfd89, 0x96, 0, 0, 0, 0, 0, 10).into(),
        )[0]
    }

    /// Returns the IPv4 and IPv6 cluster IPs of the `kubernetes` Service.
    pub(crate) fn kubernetes_service_ips() -> [IpAddr; 2] {
        [Ipv4Addr::new(10, 96, 0, 1).into(), Ipv6Addr::new(0xfd89, 0x96, 0, 0, 0, 0, 0, 1).into()]
    }

    /// Returns the IP addresses of a simulated machine, one per enabled IP family.
    ///
    /// `host_number` is the host part of each address, such as the last octet in IPv4.
    pub(crate) fn machine_addresses(self, host_number: u8) -> Vec<IpAddr> {
        self.select_enabled(ipv4_address(host_number).into(), ipv6_address(host_number).into())
    }

    /// Returns the IP addresses of a Kubernetes node, with the primary address first.
    #[must_use]
    pub fn node_addresses(self, index: usize) -> Vec<IpAddr> {
        self.machine_addresses(node_octet(index))
    }

    /// Returns the address that the API server advertises.
    pub(crate) fn api_server_address(self) -> IpAddr {
        self.machine_addresses(CONTROL_PLANE_OCTET)[0]
    }

    /// Returns the `ip route add` arguments for a route to each of `networks`.
    ///
    /// `gateway` is the host part of the gateway's IP address, such as the last octet in IPv4.
    pub(crate) fn routes_via(networks: &[impl AsRef<str>], gateway: u8) -> Vec<String> {
        let route = |network: &str| {
            if network.contains(':') {
                format!("{network} via {}", ipv6_address(gateway))
            } else {
                format!("{network} via {}", ipv4_address(gateway))
            }
        };
        networks.iter().map(|network| route(network.as_ref())).collect()
    }

    /// Returns the `ip addr add` arguments for a machine's network interface.
    ///
    /// An IPv4 address is always included, even in an IPv6 cluster.
    pub(crate) fn link_addresses(self, host_number: u8) -> Vec<String> {
        let mut addresses = vec![format!("{}/24", ipv4_address(host_number))];
        if self.has_ipv6() {
            // The address is known to be unique, so skip duplicate address detection, which takes a second.
            addresses.push(format!("{}/64 nodad", ipv6_address(host_number)));
        }
        addresses
    }
}

pub(crate) const fn ipv4_address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 89, 0, number)
}

const fn ipv6_address(number: u8) -> Ipv6Addr {
    Ipv6Addr::new(0xfd89, 0, 0, 0, 0, 0, 0, number as u16)
}

/// Returns the `ip route add` arguments for a machine's default routes, which go through the host.
pub(crate) fn default_routes(family: IpFamily) -> Vec<String> {
    let everywhere = if family.has_ipv6() { &["0.0.0.0/0", "::/0"][..] } else { &["0.0.0.0/0"] };
    IpFamily::routes_via(everywhere, HOST_OCTET)
}

/// Joins values with commas, which is the list format of Kubernetes command-line flags.
pub(crate) fn join_with_commas(values: impl IntoIterator<Item = impl ToString>) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_family_has_its_own_addresses() {
        assert_eq!(join_with_commas(IpFamily::Dual.node_addresses(0)), "10.89.0.10,fd89::a");
        assert_eq!(join_with_commas(IpFamily::Ipv6.node_pod_cidrs(31)), "fd89:244:1f::/64");
        assert_eq!(
            IpFamily::routes_via(&IpFamily::Dual.node_pod_cidrs(1), 11),
            ["10.244.1.0/24 via 10.89.0.11", "fd89:244:1::/64 via fd89::b"]
        );
        assert_eq!(IpFamily::Ipv4.link_addresses(2), ["10.89.0.2/24"]);
    }
}
