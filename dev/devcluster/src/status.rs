//! Formats the output of `devcluster status`.

use std::fmt::Write as _;

use anyhow::Result;

use crate::cluster::Cluster;
use crate::layout::{CONTROL_PLANE, LAN_MACHINE, kubeconfig_path, node_name};
use crate::machine::{memory_usage_bytes, running_pid};
use crate::network::link_is_up;

/// Returns a table of each machine's state and memory usage, followed by the output of `kubectl get nodes`.
///
/// # Errors
/// Fails only if formatting fails. An unreachable API server is reported in the returned text.
pub(crate) fn format_report(cluster: &Cluster) -> Result<String> {
    let mut text = String::new();
    writeln!(text, "{:<15} {:<12} {:>9}", "MACHINE", "STATE", "MEMORY")?;
    let mut total = 0;
    let lan = running_pid(&cluster.cgroups, LAN_MACHINE);
    let nodes = (0..cluster.node_count()).map(node_name);
    for name in [LAN_MACHINE, CONTROL_PLANE].map(str::to_owned).into_iter().chain(nodes) {
        let bytes = memory_usage_bytes(&cluster.cgroups, &name);
        total += bytes;
        let state = match (running_pid(&cluster.cgroups, &name), lan) {
            (None, _) => "powered off",
            _ if cluster.cgroups.is_frozen(&name) => "frozen",
            (Some(_), Some(lan)) if name != LAN_MACHINE && !link_is_up(lan, &name) => "cut off",
            _ => "running",
        };
        writeln!(text, "{name:<15} {state:<12} {:>5} MiB", bytes >> 20)?;
    }
    writeln!(text, "{:<15} {:<12} {:>5} MiB\n", "", "", total >> 20)?;
    match cluster.kubectl(&["get", "nodes", "--request-timeout=5s"]) {
        Ok(nodes) => text += &nodes,
        Err(error) => writeln!(text, "The API server does not respond: {error:#}")?,
    }
    writeln!(text, "\nkubeconfig: {}", kubeconfig_path().display())?;
    Ok(text)
}
