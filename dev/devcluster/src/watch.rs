//! Watches of API objects for the agent of a Kubernetes node: local copies, and a notification for
//! each change.

use std::path::Path;

use anyhow::{Context, Result};
use futures::StreamExt as _;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client, Config, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tracing::warn;

/// Creates a client from a kubeconfig file.
pub(crate) async fn client(kubeconfig: &Path) -> Result<Client> {
    let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    Ok(Client::try_from(config)?)
}

/// Keeps a copy of all objects of a kind, and sends to `changed` on each change. Returns once the
/// copy is complete.
///
/// # Errors
/// If the watch ends before the copy is complete.
pub(crate) async fn follow<K>(client: &Client, changed: &mpsc::Sender<()>) -> Result<Store<K>>
where
    K: Resource<DynamicType = ()> + Clone + std::fmt::Debug + DeserializeOwned + Send + Sync + 'static,
{
    let (reader, writer) = reflector::store();
    let changed = changed.clone();
    let api = Api::<K>::all(client.clone());
    tokio::spawn(async move {
        let config = watcher::Config::default();
        let mut events = reflector::reflector(writer, watcher(api, config)).default_backoff().boxed();
        while let Some(event) = events.next().await {
            match event {
                // If the channel is full, a notification is pending already.
                Ok(_) => drop(changed.try_send(())),
                Err(error) => warn!("{error}"),
            }
        }
    });
    reader.wait_until_ready().await.with_context(|| format!("the watch of {} ended", K::plural(&())))?;
    Ok(reader)
}
