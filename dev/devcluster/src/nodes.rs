//! Loads images into the Kubernetes nodes of a running cluster; checks their readiness and
//! policies.

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use host::Patience;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use kube::core::ObjectList;

use crate::addons::fingerprint;
use crate::cluster::Cluster;
use crate::layout::{machine_dir, node_name, state};
use crate::machine::{MachineFiles, in_network, running};
use crate::node::{AGENT, socket};
use crate::policy::TABLE;
use crate::process::{SHORT, run};
use crate::wait::Wait;

/// Keeps an image archive for nodes that are powered off or added later.
pub(crate) fn keep_image(archive: &Path) -> Result<()> {
    let name = archive.file_name().with_context(|| format!("{} is not a file", archive.display()))?;
    let kept = state().join("images").join(name);
    if kept.exists() && fingerprint(&kept)? == fingerprint(archive)? {
        return Ok(());
    }
    if kept.exists() {
        fs::remove_file(&kept)?;
    }
    // A hard link takes no space, but does not work across file systems.
    if fs::hard_link(archive, &kept).is_err() {
        fs::copy(archive, &kept).with_context(|| format!("cannot read {}", archive.display()))?;
        fs::File::open(&kept)?.set_modified(fs::metadata(archive)?.modified()?)?;
    }
    Ok(())
}

/// Loads all kept images that a node does not have.
pub(crate) fn import_images(cluster: &Cluster, index: usize) -> Result<()> {
    let node = node_name(index);
    Wait::on(&cluster.cgroups, vec![node.clone()], &["containerd"]).until("containerd", || {
        UnixStream::connect(socket(&node)).map(drop).with_context(|| {
            format!(
                "containerd on {node} does not answer; see its log {}",
                MachineFiles::of(&node).log("containerd").display()
            )
        })
    })?;
    let imported = machine_dir(&node).join("imported");
    fs::create_dir_all(&imported)?;
    let mut archives: Vec<PathBuf> =
        fs::read_dir(state().join("images"))?.flatten().map(|entry| entry.path()).collect();
    archives.sort();
    for archive in archives {
        let marker = imported.join(archive.file_name().unwrap_or_default());
        let fingerprint = fingerprint(&archive)?;
        if fs::read_to_string(&marker).is_ok_and(|known| known == fingerprint) {
            continue;
        }
        let mut ctr = Command::new(cluster.programs.path("ctr"));
        ctr.arg("--address").arg(socket(&node)).args(["--namespace", "k8s.io", "images", "import"]);
        // The work is containerd's, and `ctr` fails as soon as that ends.
        run(ctr.arg(&archive), Patience::DEADLINE)
            .with_context(|| format!("cannot load the image {}", archive.display()))?;
        fs::write(&marker, fingerprint)?;
    }
    Ok(())
}

/// Fails unless every running node is Ready and has renewed its Lease since this time, and since its
/// machine booted.
pub(crate) fn check_ready(cluster: &Cluster, since: SystemTime) -> Result<()> {
    let nodes: ObjectList<Node> = get(cluster, &["get", "nodes", "-o", "json"])?;
    let leases: ObjectList<Lease> = get(cluster, &["get", "leases", "-n", "kube-node-lease", "-o", "json"])?;
    let mut waiting = Vec::new();
    for index in (0..cluster.nodes()).filter(|&index| cluster.is_powered(index)) {
        let name = node_name(index);
        let ready = nodes.iter().find(|node| node.name_any() == name).is_some_and(is_ready);
        let renewed = leases
            .iter()
            .find(|lease| lease.name_any() == name)
            .and_then(|lease| lease.spec.as_ref()?.renew_time.as_ref())
            .map(|time| SystemTime::from(time.0));
        // The Node object may still be Ready although the node has died: the Lease shows that it is
        // alive.
        let booted = fs::metadata(MachineFiles::of(&name).pid())?.modified()?;
        if !ready || renewed.is_none_or(|renewed| renewed < booted.max(since)) {
            waiting.push(name);
        }
    }
    ensure!(
        waiting.is_empty(),
        "these nodes are not Ready: {}; see `kubectl describe nodes` and the logs in {}",
        waiting.join(", "),
        state().join("machines/*/log").display()
    );
    Ok(())
}

fn is_ready(node: &Node) -> bool {
    let conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Fails unless every running node has the nftables table of its NetworkPolicies.
pub(crate) fn check_policies(cluster: &Cluster) -> Result<()> {
    for index in (0..cluster.nodes()).filter(|&index| cluster.is_powered(index)) {
        let name = node_name(index);
        let pid = running(&cluster.cgroups, &name).with_context(|| format!("{name} has just stopped"))?;
        let log = MachineFiles::of(&name).log(AGENT);
        run(in_network(pid, "nft").args(["list", "table"]).args(TABLE.split(' ')), SHORT).with_context(
            || format!("the agent of {name} has not loaded its rules; see its log {}", log.display()),
        )?;
    }
    Ok(())
}

fn get<T: serde::de::DeserializeOwned>(cluster: &Cluster, arguments: &[&str]) -> Result<T> {
    serde_json::from_str(&cluster.kubectl(arguments)?).context("the output of kubectl is not valid JSON")
}
