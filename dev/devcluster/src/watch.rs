//! Watches Kubernetes objects for the node agent, caching them locally and signalling every change.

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

/// Creates a Kubernetes client from a kubeconfig file.
pub(crate) async fn create_client(kubeconfig: &Path) -> Result<Client> {
    let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
    Ok(Client::try_from(config)?)
}

/// Spawns a reflector for all objects of kind `K`, and returns its store after the initial sync.
///
/// The reflector notifies `changed` whenever an object changes.
///
/// # Errors
/// Fails if the watch terminates before the initial sync is complete.
pub(crate) async fn spawn_reflector<K>(client: &Client, changed: &mpsc::Sender<()>) -> Result<Store<K>>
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
    reader.wait_until_ready().await.with_context(|| format!("the watch of {} terminated", K::plural(&())))?;
    Ok(reader)
}
