//! Server addresses for test clients. The list is either fixed or updated by another task, for example with
//! the ready pods behind a Service.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use tokio::sync::watch;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Name of the pod, or `None` if the address does not belong to a specific pod.
    pub pod: Option<String>,
    pub address: SocketAddr,
}

/// A list of server endpoints that are handed out round-robin. The list may change over time.
#[derive(Clone)]
pub struct Endpoints {
    list: watch::Receiver<Vec<Endpoint>>,
    next_index: Arc<AtomicUsize>,
}

impl Endpoints {
    pub fn fixed(addresses: Vec<SocketAddr>) -> Self {
        Self::from_list(addresses.into_iter().map(|address| Endpoint { pod: None, address }).collect())
    }

    /// Creates a fixed list of endpoints.
    pub fn from_list(endpoints: Vec<Endpoint>) -> Self {
        Self::from_watch(watch::channel(endpoints).1)
    }

    /// Creates a list that always reflects the latest value of a watch channel. `receiver` is dropped when
    /// the last clone of the list is dropped.
    pub fn from_watch(receiver: watch::Receiver<Vec<Endpoint>>) -> Self {
        Self { list: receiver, next_index: Arc::default() }
    }

    /// Returns the next endpoint in round-robin order, or `None` if the list is empty.
    pub fn next(&self) -> Option<Endpoint> {
        let known = self.list.borrow();
        let index = self.next_index.fetch_add(1, Ordering::Relaxed);
        known.get(index % known.len().max(1)).cloned()
    }

    pub fn all(&self) -> Vec<Endpoint> {
        self.list.borrow().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_handed_out_in_turn() {
        let endpoints = Endpoints::fixed(vec!["10.0.0.1:1".parse().unwrap(), "10.0.0.2:1".parse().unwrap()]);
        let ports: Vec<_> = (0..3).map(|_| endpoints.next().unwrap().address.to_string()).collect();
        assert_eq!(ports, ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.1:1"]);
        assert_eq!(Endpoints::fixed(Vec::new()).next(), None);
    }
}
