//! Paths, names and addresses of the cluster, and the path of the build cache.

use std::env;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use crate::ip_family::ipv4_address;

/// Directory with all files of the running cluster; `down` removes it.
pub const STATE: &str = "/var/lib/chatroom-devcluster";
/// Lock file of the commands that change the cluster. It is outside of [`STATE`], since `down`
/// removes that directory while it holds the lock.
pub(crate) const LOCK: &str = "/run/chatroom-devcluster.lock";
/// Name of the cgroup, in every hierarchy, that contains all processes of the cluster.
pub(crate) const CGROUP: &str = "chatroom-devcluster";
/// Name of the host's network interface in the cluster's network.
pub(crate) const HOST_LINK: &str = "chat-devcluster";
/// Maximum number of Kubernetes nodes; the limit keeps the address plan simple.
pub const MAX_NODES: usize = 32;

/// Last part of the addresses of the host, the control plane and the Kubernetes nodes.
pub(crate) const HOST_NUMBER: u8 = 1;
pub(crate) const CONTROL_PLANE_NUMBER: u8 = 2;
pub(crate) const CONTROL_PLANE_ADDRESS: Ipv4Addr = ipv4_address(CONTROL_PLANE_NUMBER);
pub(crate) const API_PORT: u16 = 6443;

pub(crate) const LAN: &str = "lan";
pub(crate) const CONTROL_PLANE: &str = "control-plane";

pub(crate) fn node_name(index: usize) -> String {
    format!("node{index}")
}

pub(crate) fn node_number(index: usize) -> u8 {
    u8::try_from(10 + index).expect("the index is below MAX_NODES")
}

pub(crate) fn state() -> &'static Path {
    Path::new(STATE)
}

pub(crate) fn machine_dir(machine: &str) -> PathBuf {
    state().join("machines").join(machine)
}

/// The copy of this program that the machines run, so that a rebuild does not affect a running
/// cluster.
pub(crate) fn own_program() -> PathBuf {
    state().join("bin/devcluster")
}

pub(crate) fn pki_dir() -> PathBuf {
    state().join("pki")
}

/// Directory of the user who started the cluster. kubectl creates a lock file beside a kubeconfig that it changes.
pub(crate) fn admin_dir() -> PathBuf {
    state().join("admin")
}

/// The administrator's kubeconfig, with the certificates embedded.
#[must_use]
pub fn kubeconfig() -> PathBuf {
    admin_dir().join("kubeconfig")
}

/// Cache directory for built programs and images.
///
/// # Errors
/// If neither `XDG_CACHE_HOME` nor `HOME` is set.
pub fn cache() -> Result<PathBuf> {
    let base = match (env::var_os("XDG_CACHE_HOME"), env::var_os("HOME")) {
        (Some(dir), _) if Path::new(&dir).is_absolute() => PathBuf::from(dir),
        (_, Some(home)) if !home.is_empty() => Path::new(&home).join(".cache"),
        _ => bail!("cannot find a directory for the cache: set HOME, or XDG_CACHE_HOME to an absolute path"),
    };
    Ok(base.join("chatroom").join("devcluster"))
}
