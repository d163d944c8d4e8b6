//! The agent of one Kubernetes node: enforces NetworkPolicies and provisions volumes, which
//! Kubernetes leaves to add-ons.

use std::path::Path;

use anyhow::Result;

use crate::{policy, volumes, watch};

/// Runs until the process is killed.
///
/// # Errors
/// If the kubeconfig is invalid or a watch ends; the machine's init process then restarts the
/// agent.
pub(crate) async fn run(node: &str, kubeconfig: &Path) -> Result<()> {
    let client = watch::client(kubeconfig).await?;
    tokio::try_join!(policy::enforce(node, client.clone()), volumes::provide(node, client)).map(drop)
}
