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

use super::{ClusterView, render_ruleset};
use crate::process::{SHORT_TIMEOUT, run_with_input};
use crate::watch::spawn_reflector;

/// Delay between a change and reloading the rules, so that a burst of changes causes only one reload.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(20);
/// Delay before retrying after `nft` fails.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Enforces NetworkPolicies for the pods on `node` until the process is killed.
///
/// The rules are loaded into the network namespace of the current process.
///
/// # Errors
/// Fails if a watch terminates permanently. Interrupted watches are restarted. If `nft` rejects a ruleset,
/// the error is logged and loading is retried.
pub(crate) async fn enforce(node: &str, client: Client) -> Result<()> {
    let (changed, mut changes) = mpsc::channel(1);
    let policies = spawn_reflector::<NetworkPolicy>(&client, &changed).await?;
    let pods = spawn_reflector::<Pod>(&client, &changed).await?;
    let namespaces = spawn_reflector::<Namespace>(&client, &changed).await?;
    let mut loaded = String::new();
    loop {
        let view =
            ClusterView { policies: policies.state(), pods: pods.state(), namespaces: namespaces.state() };
        let wanted = render_ruleset(&view, node);
        if wanted != loaded {
            let rules = wanted.clone();
            let result = tokio::task::spawn_blocking(move || {
                run_with_input(Command::new("nft").args(["-f", "-"]), &rules, SHORT_TIMEOUT)
            });
            match result.await? {
                Ok(_) => {
                    info!("loaded {} rules", wanted.matches(" return").count());
                    loaded = wanted;
                }
                Err(error) => {
                    warn!("{error:#}");
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }
        }
        changes.recv().await.context("the watches terminated")?;
        sleep(DEBOUNCE_DELAY).await;
    }
}
