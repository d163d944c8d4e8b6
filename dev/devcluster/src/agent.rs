//! The agent that runs on each Kubernetes node. It enforces NetworkPolicies and provisions volumes, two tasks
//! that Kubernetes leaves to add-ons.

use std::path::Path;

use anyhow::Result;

use crate::{policy, volumes, watch};

/// Enforces NetworkPolicies and provisions volumes for `node` until the process is killed.
///
/// # Errors
/// Fails if the kubeconfig is invalid or a watch terminates. The machine's init process then restarts the
/// agent.
pub(crate) async fn run(node: &str, kubeconfig: &Path) -> Result<()> {
    let client = watch::create_client(kubeconfig).await?;
    tokio::try_join!(policy::enforce(node, client.clone()), volumes::run_provisioner(node, client)).map(drop)
}
