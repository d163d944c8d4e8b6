//! Waits for the components of a running cluster to become ready.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use tracing::info;

use crate::cluster::Cluster;
use crate::control_plane::{API_SERVER, CONTROLLER_MANAGER};
use crate::layout::{API_PORT, CONTROL_PLANE, CONTROL_PLANE_ADDRESS, LAN_MACHINE, machine_dir, node_name};
use crate::wait::Waiter;
use crate::{addons, node, nodes};

/// Names of all cluster daemons, in dependency order.
const DAEMONS: [&str; 8] = [
    "etcd",
    API_SERVER,
    "containerd",
    "kubelet",
    CONTROLLER_MANAGER,
    "kube-scheduler",
    "kube-proxy",
    node::AGENT_NAME,
];
pub(crate) const API_DAEMONS: &[&str] = DAEMONS.split_at(2).0;
const NODE_READINESS_DAEMONS: &[&str] = DAEMONS.split_at(4).0;

impl Cluster {
    /// Waits until every running node is Ready, and DNS and NetworkPolicies work.
    ///
    /// Does not wait for metrics, which become available a few seconds later and are only needed for
    /// autoscaling.
    ///
    /// # Errors
    /// Fails if a daemon keeps crashing or the cluster stops making progress. The error says what is not
    /// ready.
    pub fn wait_ready(&self) -> Result<()> {
        info!("waiting for {} nodes", self.options.nodes);
        self.wait_nodes_ready()?;
        info!("waiting for DNS and network policies");
        self.wait_for_rollout("kube-system", "deployment/coredns")?;
        self.waiter(&DAEMONS).until("DNS and NetworkPolicies", || {
            nodes::check_policies_loaded(self)?;
            addons::check_dns(self.options.ip_family)
        })
    }

    /// Waits until every running node is Ready and has renewed its Lease since it booted.
    ///
    /// # Errors
    /// Fails if a daemon keeps crashing or the cluster stops making progress. The error lists the nodes that
    /// are not Ready.
    pub fn wait_nodes_ready(&self) -> Result<()> {
        self.wait_nodes_ready_since(SystemTime::UNIX_EPOCH)
    }

    pub(crate) fn wait_nodes_ready_since(&self, since: SystemTime) -> Result<()> {
        self.waiter(NODE_READINESS_DAEMONS).until("all nodes to be Ready", || nodes::check_ready(self, since))
    }

    pub(crate) fn wait_for_rollout(&self, namespace: &str, workload: &str) -> Result<()> {
        self.waiter(&DAEMONS).until(workload, || {
            let status = self.kubectl(&["-n", namespace, "rollout", "status", workload, "--watch=false"])?;
            // With `--watch=false`, kubectl succeeds even if the rollout is incomplete.
            ensure!(!status.starts_with("Waiting"), "{}", status.trim());
            Ok(())
        })
    }

    pub(crate) fn wait_for_api(&self) -> Result<()> {
        self.waiter(API_DAEMONS).until("the API server", || {
            ensure!(
                is_api_port_open(),
                "its port does not accept connections; its logs are in {}",
                machine_dir(CONTROL_PLANE).join("log").display()
            );
            self.kubectl(&["get", "--raw", "/readyz", "--request-timeout=30s"]).map(drop)
        })
    }

    /// Returns a [`Waiter`] that fails early if one of the cluster's running machines stops, or if one of
    /// `daemons` is crash-looping.
    pub(crate) fn waiter<'a>(&'a self, daemons: &[&'a str]) -> Waiter<'a> {
        let nodes = (0..self.node_count()).filter(|&node| self.is_powered_on(node)).map(node_name);
        let machines = [LAN_MACHINE, CONTROL_PLANE].map(str::to_owned).into_iter().chain(nodes);
        Waiter::new(&self.cgroups, machines.collect(), daemons)
    }
}

pub(crate) fn is_api_port_open() -> bool {
    let address = SocketAddr::from((CONTROL_PLANE_ADDRESS, API_PORT));
    TcpStream::connect_timeout(&address, Duration::from_millis(300)).is_ok()
}
