//! Limits the number of concurrent requests that web clients make the node send to the identity provider.

use std::{
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};

use chat_protocol::name::network_of;

const MAX_REQUESTS: usize = 16;
/// Maximum number of concurrent requests for one client address. Loopback addresses are exempt.
const MAX_REQUESTS_PER_ADDRESS: usize = 12;

pub(super) struct RequestLimiter {
    /// The client address of each request in progress.
    in_progress: Mutex<Vec<IpAddr>>,
}

/// A permit for one request. Dropping it ends the request.
pub(super) struct RequestPermit<'a> {
    limiter: &'a RequestLimiter,
    address: IpAddr,
}

impl RequestLimiter {
    pub(super) const fn new() -> Self {
        Self { in_progress: Mutex::new(Vec::new()) }
    }

    /// Acquires a permit for a request from `client`, or returns an error message for the client.
    pub(super) fn try_acquire(&self, client: IpAddr) -> Result<RequestPermit<'_>, &'static str> {
        let (address, mut in_progress) = (network_of(client), self.lock());
        let own_count = in_progress.iter().filter(|other| **other == address).count();
        if own_count >= MAX_REQUESTS_PER_ADDRESS && !address.is_loopback() {
            return Err("Too many sign-ins from your address are in progress, please try again.\n");
        }
        if in_progress.len() >= MAX_REQUESTS {
            return Err("Too many sign-ins are in progress, please try again.\n");
        }
        in_progress.push(address);
        Ok(RequestPermit { limiter: self, address })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<IpAddr>> {
        self.in_progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for RequestPermit<'_> {
    fn drop(&mut self) {
        let mut in_progress = self.limiter.lock();
        if let Some(at) = in_progress.iter().position(|address| *address == self.address) {
            in_progress.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_take_all_permits() {
        let limiter = RequestLimiter::new();
        let acquire_all = |host| {
            Vec::from_iter((0..128).filter_map(|_| limiter.try_acquire(IpAddr::from([192, 0, 2, host])).ok()))
        };
        let (first, second) = (acquire_all(1), acquire_all(2));
        assert_eq!((first.len(), second.len(), acquire_all(3).len()), (12, 4, 0));
        drop(first);
        assert_eq!(acquire_all(3).len(), 12);
    }
}
