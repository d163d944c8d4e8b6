//! Tracks the ready pods of a Service, so that clients can connect to pods directly as some load balancers
//! do.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use anyhow::{Context, Result};
use clients::endpoints::{Endpoint, Endpoints};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    sync::watch,
    time::sleep,
};

use crate::cluster::Cluster;

/// Port on which a chat node accepts IRC connections.
const IRC_PORT: u16 = 6667;

/// Returns a continuously updated list of the ready pods of a Service.
///
/// The list keeps its last value while the API server is down.
pub fn watch_ready_endpoints(cluster: &Cluster, namespace: &str, service: &str) -> Endpoints {
    let (sender, receiver) = watch::channel(Vec::new());
    let (cluster, namespace, service) = (cluster.clone(), namespace.to_owned(), service.to_owned());
    tokio::spawn(async move {
        let follow_always = async {
            loop {
                // Restart the watch when it ends, which happens periodically and when the API server stops.
                watch_endpoint_slices(&cluster, &namespace, &service, &sender).await.ok();
                sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            () = sender.closed() => {}
            () = follow_always => {}
        }
    });
    Endpoints::from_watch(receiver)
}

/// kubectl output template for an EndpointSlice. Prints its name, followed by `address=pod=ready` for each
/// endpoint.
const OUTPUT_TEMPLATE: &str = "jsonpath={.metadata.name}{range .endpoints[*]} \
     {.addresses[0]}={.targetRef.name}={.conditions.ready}{end}{\"\\n\"}";

async fn watch_endpoint_slices(
    cluster: &Cluster,
    namespace: &str,
    service: &str,
    sender: &watch::Sender<Vec<Endpoint>>,
) -> Result<()> {
    let selector = format!("kubernetes.io/service-name={service}");
    let args = ["get", "endpointslices", "--namespace", namespace, "--selector", &selector, "--watch"];
    let mut child = cluster.spawn("kubectl", &[&args[..], &["--output", OUTPUT_TEMPLATE]].concat())?;
    let stdout = child.stdout.take().context("kubectl's output is piped")?;
    let mut lines = BufReader::new(stdout).lines();
    let mut slices: BTreeMap<String, Vec<Endpoint>> = BTreeMap::new();
    while let Some(line) = lines.next_line().await? {
        let Some((name, endpoints)) = parse_endpoint_slice(&line) else { continue };
        slices.insert(name, endpoints);
        sender.send_replace(slices.values().flatten().cloned().collect());
    }
    Ok(())
}

fn parse_endpoint_slice(line: &str) -> Option<(String, Vec<Endpoint>)> {
    let mut words = line.split_whitespace();
    let name = words.next()?.to_owned();
    let endpoint = |word: &str| {
        let mut parts = word.split('=');
        let (address, pod, ready) = (parts.next()?, parts.next()?, parts.next()?);
        let address = SocketAddr::new(address.parse::<IpAddr>().ok()?, IRC_PORT);
        (ready == "true").then(|| Endpoint { pod: Some(pod.to_owned()), address })
    };
    Some((name, words.filter_map(endpoint).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ready_endpoints_are_listed() {
        let (name, endpoints) =
            parse_endpoint_slice("plaza-x 10.244.0.3=plaza-a=true 10.244.1.4=plaza-b=false").unwrap();
        let ready = Endpoint { pod: Some("plaza-a".into()), address: "10.244.0.3:6667".parse().unwrap() };
        assert_eq!((name.as_str(), endpoints), ("plaza-x", vec![ready]));
        assert_eq!(parse_endpoint_slice("plaza-x").unwrap().1, []);
    }
}
