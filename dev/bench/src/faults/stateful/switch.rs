//! A virtual network switch that can drop packets between nodes.
//!
//! Each node has its own network namespace, and a Linux bridge connects the namespaces. The bridge is in this
//! process's network namespace, so everything is cleaned up when the process exits.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use harness::{
    process::{Process, run},
    wait_until,
};

use crate::{process::command_in_netns, room::Room};

/// Returns the IP address of the node at `index` on the bridge network.
fn node_ip(index: usize) -> String {
    format!("10.77.0.{}", index + 1)
}

pub(super) struct Switch {
    /// One sleeping process per node, which keeps the node's network namespace alive.
    namespace_holders: Vec<Process>,
}

impl Switch {
    pub(super) fn new(nodes: usize) -> Result<Self> {
        ensure_own_network_namespace()?;
        run_ip_batch(
            None,
            "link set lo up\nlink add br0 type bridge\nlink set br0 up\naddr add 10.77.0.254/24 dev br0\n",
        )?;
        let mut namespace_holders = Vec::new();
        for n in 0..nodes {
            let holder = Process::start(Command::new("unshare").args(["--net", "sleep", "infinity"]))?;
            let id = holder.id();
            let here = fs::read_link("/proc/self/ns/net")?;
            wait_until("a process has its own network", || {
                fs::read_link(format!("/proc/{id}/ns/net")).ok().filter(|network| *network != here)
            })?;
            run_ip_batch(
                None,
                &format!(
                    "link add node{n} type veth peer name eth0 netns {id}\nlink set node{n} master br0 up\n"
                ),
            )?;
            let address = node_ip(n);
            run_ip_batch(
                Some(id),
                &format!("link set lo up\naddr add {address}/24 dev eth0\nlink set eth0 up\n"),
            )?;
            namespace_holders.push(holder);
        }
        Ok(Self { namespace_holders })
    }

    /// Attaches the nodes of `room` to this switch, each in its own network namespace. Must be called before
    /// the nodes start.
    pub(super) fn attach_nodes(&self, room: &mut Room) -> Result<()> {
        for (n, holder) in self.namespace_holders.iter().enumerate() {
            room.move_to_network(n, holder.id(), node_ip(n).parse()?);
        }
        Ok(())
    }

    /// Drops `percent` percent of the packets for each `(source, destination)` pair of nodes. Replaces any
    /// earlier rules.
    pub(super) fn drop_packets(&self, pairs: &[(usize, usize)], percent: u8) -> Result<()> {
        let pairs: Vec<_> =
            pairs.iter().map(|(from, to)| format!("{} . {}", node_ip(*from), node_ip(*to))).collect();
        let random_match =
            if percent < 100 { format!("numgen random mod 100 < {percent} ") } else { String::new() };
        let rules = format!(
            "flush ruleset\ntable bridge faults {{\nchain forward {{\ntype filter hook forward priority 0; policy accept;\n\
             ip saddr . ip daddr {{ {} }} {random_match}counter drop\n}}\n}}\n",
            pairs.join(", ")
        );
        run(Command::new("nft").args(["-f", "-"]), &rules).map(drop)
    }

    /// Removes all packet drop rules, and returns the number of packets that they dropped.
    pub(super) fn heal(&self) -> Result<u64> {
        let rules = run(Command::new("nft").args(["list", "ruleset"]), "")?;
        run(Command::new("nft").args(["flush", "ruleset"]), "")?;
        Ok(count_dropped_packets(&rules))
    }
}

/// Returns the sum of the packet counters in the output of `nft list ruleset`.
fn count_dropped_packets(rules: &str) -> u64 {
    let counts = rules
        .split("counter packets ")
        .skip(1)
        .filter_map(|rest| rest.split(' ').next()?.parse::<u64>().ok());
    counts.sum()
}

/// Fails unless this process runs in its own network namespace. This protects the host's network
/// configuration.
fn ensure_own_network_namespace() -> Result<()> {
    let devices = fs::read_to_string("/proc/self/net/dev")?;
    let has_other_devices =
        devices.lines().skip(2).filter_map(|line| line.split(':').next()).any(|name| name.trim() != "lo");
    ensure!(
        !has_other_devices,
        "this command changes networks and needs a network namespace of its own: run it as `cargo xtask faults`"
    );
    Ok(())
}

/// Runs a batch of `ip` commands, one per line. If `netns_pid` is set, they run in the network namespace of
/// that process.
fn run_ip_batch(netns_pid: Option<u32>, batch: &str) -> Result<()> {
    let mut command =
        netns_pid.map_or_else(|| Command::new("ip"), |netns_pid| command_in_netns(netns_pid, "ip"));
    run(command.args(["-batch", "-"]), batch).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_packets_are_read_from_the_rules() {
        let rules = "ip saddr . ip daddr { 10.77.0.1 . 10.77.0.2 } counter packets 12 bytes 720 drop\n}";
        assert_eq!(count_dropped_packets(rules), 12);
        assert_eq!(count_dropped_packets(""), 0);
    }
}
