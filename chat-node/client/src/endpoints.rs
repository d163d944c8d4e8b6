//! Addresses that clients connect to: fixed ones, or a list that somebody keeps up to date, such as the
//! ready pods behind a Service.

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
    /// Name of the pod, if the address is a pod's.
    pub pod: Option<String>,
    pub address: SocketAddr,
}

/// A list of endpoints that may change; clients get them in turn.
#[derive(Clone)]
pub struct Endpoints {
    known: watch::Receiver<Vec<Endpoint>>,
    turn: Arc<AtomicUsize>,
}

impl Endpoints {
    pub fn fixed(addresses: Vec<SocketAddr>) -> Self {
        Self::known(addresses.into_iter().map(|address| Endpoint { pod: None, address }).collect())
    }

    /// A list that never changes.
    pub fn known(endpoints: Vec<Endpoint>) -> Self {
        Self::following(watch::channel(endpoints).1)
    }

    /// A list that the sender keeps up to date. The sender is closed once no copy of it is in use.
    pub fn following(known: watch::Receiver<Vec<Endpoint>>) -> Self {
        Self { known, turn: Arc::default() }
    }

    /// The next endpoint in turn; `None` if the list is empty.
    pub fn next(&self) -> Option<Endpoint> {
        let known = self.known.borrow();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        known.get(turn % known.len().max(1)).cloned()
    }

    pub fn all(&self) -> Vec<Endpoint> {
        self.known.borrow().clone()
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
