//! Keeps the nftables rules of one Kubernetes node up to date with the cluster's NetworkPolicies.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{Namespace, Pod};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::Client;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::{info, warn};

use super::{ClusterView, ruleset};
use crate::process::{SHORT, run_with_input};
use crate::watch::follow;

/// Delay after a change, so that changes in quick succession are loaded together.
const SETTLE: Duration = Duration::from_millis(20);
/// Delay before the next attempt after an error of `nft`.
const RETRY: Duration = Duration::from_secs(1);

/// Enforces NetworkPolicies for the pods of `node`, in the network namespace of this process. Runs
/// until the process is killed.
///
/// # Errors
/// If a watch ends for good. Interrupted watches are restarted; a ruleset that `nft` rejects is
/// logged and tried again.
pub(crate) async fn enforce(node: &str, client: Client) -> Result<()> {
    let (changed, mut changes) = mpsc::channel(1);
    let policies = follow::<NetworkPolicy>(&client, &changed).await?;
    let pods = follow::<Pod>(&client, &changed).await?;
    let namespaces = follow::<Namespace>(&client, &changed).await?;
    let mut loaded = String::new();
    loop {
        let view =
            ClusterView { policies: policies.state(), pods: pods.state(), namespaces: namespaces.state() };
        let wanted = ruleset(&view, node);
        if wanted != loaded {
            let rules = wanted.clone();
            let result = tokio::task::spawn_blocking(move || {
                run_with_input(Command::new("nft").args(["-f", "-"]), &rules, SHORT)
            });
            match result.await? {
                Ok(_) => {
                    info!("loaded {} rules", wanted.matches(" return").count());
                    loaded = wanted;
                }
                Err(error) => {
                    warn!("{error:#}");
                    sleep(RETRY).await;
                    continue;
                }
            }
        }
        changes.recv().await.context("the watches ended")?;
        sleep(SETTLE).await;
    }
}
