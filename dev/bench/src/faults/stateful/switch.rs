//! Network between the nodes: each has a network namespace of its own, and a bridge connects them
//! and drops packets on demand. The bridge is in the network namespace of this process, and
//! everything ends with this process.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use harness::{
    process::{Process, run},
    wait_until,
};

use crate::{process::in_network, room::Room};

/// Address of a node on the bridge.
fn address(n: usize) -> String {
    format!("10.77.0.{}", n + 1)
}

pub(super) struct Switch {
    /// For each node, a process that only keeps its network namespace.
    holders: Vec<Process>,
}

impl Switch {
    pub(super) fn new(nodes: usize) -> Result<Self> {
        ensure_own_network()?;
        ip(
            None,
            "link set lo up\nlink add br0 type bridge\nlink set br0 up\naddr add 10.77.0.254/24 dev br0\n",
        )?;
        let mut holders = Vec::new();
        for n in 0..nodes {
            let holder = Process::start(Command::new("unshare").args(["--net", "sleep", "infinity"]))?;
            let id = holder.id();
            let here = fs::read_link("/proc/self/ns/net")?;
            wait_until("a process has its own network", || {
                fs::read_link(format!("/proc/{id}/ns/net")).ok().filter(|network| *network != here)
            })?;
            ip(
                None,
                &format!(
                    "link add node{n} type veth peer name eth0 netns {id}\nlink set node{n} master br0 up\n"
                ),
            )?;
            let address = address(n);
            ip(Some(id), &format!("link set lo up\naddr add {address}/24 dev eth0\nlink set eth0 up\n"))?;
            holders.push(holder);
        }
        Ok(Self { holders })
    }

    /// Moves the nodes of a room that does not run yet into the networks.
    pub(super) fn connect(&self, room: &mut Room) -> Result<()> {
        for (n, holder) in self.holders.iter().enumerate() {
            room.move_to_network(n, holder.id(), address(n).parse()?);
        }
        Ok(())
    }

    /// Drops so many percent of the packets from the first node of each pair to the second. All
    /// others arrive.
    pub(super) fn drop_packets(&self, pairs: &[(usize, usize)], percent: u8) -> Result<()> {
        let pairs: Vec<_> =
            pairs.iter().map(|(from, to)| format!("{} . {}", address(*from), address(*to))).collect();
        let by_chance =
            if percent < 100 { format!("numgen random mod 100 < {percent} ") } else { String::new() };
        let rules = format!(
            "flush ruleset\ntable bridge faults {{\nchain forward {{\ntype filter hook forward priority 0; policy accept;\n\
             ip saddr . ip daddr {{ {} }} {by_chance}counter drop\n}}\n}}\n",
            pairs.join(", ")
        );
        run(Command::new("nft").args(["-f", "-"]), &rules).map(drop)
    }

    /// Lets all packets through again. Returns how many were dropped.
    pub(super) fn heal(&self) -> Result<u64> {
        let rules = run(Command::new("nft").args(["list", "ruleset"]), "")?;
        run(Command::new("nft").args(["flush", "ruleset"]), "")?;
        Ok(dropped(&rules))
    }
}

/// Number of packets that the rules have dropped.
fn dropped(rules: &str) -> u64 {
    let counts = rules
        .split("counter packets ")
        .skip(1)
        .filter_map(|rest| rest.split(' ').next()?.parse::<u64>().ok());
    counts.sum()
}

/// Fails unless this process has a network namespace of its own. The host's network must stay as it
/// is.
fn ensure_own_network() -> Result<()> {
    let devices = fs::read_to_string("/proc/self/net/dev")?;
    let others =
        devices.lines().skip(2).filter_map(|line| line.split(':').next()).any(|name| name.trim() != "lo");
    ensure!(
        !others,
        "this command changes networks and needs a network namespace of its own: run it as `cargo xtask faults`"
    );
    Ok(())
}

/// Runs commands of `ip`, one per line, here or in the network namespace of a process.
fn ip(holder: Option<u32>, batch: &str) -> Result<()> {
    let mut command = holder.map_or_else(|| Command::new("ip"), |holder| in_network(holder, "ip"));
    run(command.args(["-batch", "-"]), batch).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_packets_are_read_from_the_rules() {
        let rules = "ip saddr . ip daddr { 10.77.0.1 . 10.77.0.2 } counter packets 12 bytes 720 drop\n}";
        assert_eq!(dropped(rules), 12);
        assert_eq!(dropped(""), 0);
    }
}
