//! Maps the host names in transcripts to IP addresses. A real client cannot connect from `alice.example`, so
//! it uses an address with the same number of characters.

use std::{cmp::Reverse, net::Ipv4Addr};

#[derive(Default)]
pub(super) struct HostAddresses(Vec<(String, Ipv4Addr)>);

impl HostAddresses {
    /// Returns the address for `host`, and assigns an unused address on the first call for that host.
    pub(super) fn address_of(&mut self, host: &str) -> Ipv4Addr {
        if let Ok(address) = host.parse() {
            return address;
        }
        if let Some((_, address)) = self.0.iter().find(|(known, _)| known == host) {
            return *address;
        }
        let is_free = |address: &Ipv4Addr| self.0.iter().all(|(_, taken)| taken != address);
        let address = (0..9).map(|number| address_with_length(host.len(), number)).find(is_free);
        let address = address.expect("at most nine hosts have the same length");
        self.0.push((host.to_owned(), address));
        // Replace longer addresses first, because one address can be the start of another.
        self.0.sort_by_key(|(host, _)| Reverse(host.len()));
        address
    }

    /// Replaces each assigned address in `line` with its host name.
    pub(super) fn addresses_to_hosts(&self, line: &str) -> String {
        self.0.iter().fold(line.to_owned(), |line, (host, address)| line.replace(&address.to_string(), host))
    }

    /// Replaces each known host name in `line` with its address.
    pub(super) fn hosts_to_addresses(&self, line: &str) -> String {
        self.0.iter().fold(line.to_owned(), |line, (host, address)| line.replace(host, &address.to_string()))
    }
}

/// Returns an IPv4 address whose text is as close as possible to `length` characters. `number` is added to
/// the last octet.
fn address_with_length(length: usize, number: u8) -> Ipv4Addr {
    // Each part has from one to three digits, and there are three dots.
    let digits = length.saturating_sub(3).clamp(5, 12);
    let (first, mut left) = if digits > 11 { (100, 9) } else { (10, digits - 2) };
    let mut parts = [0; 3];
    for (n, part) in parts.iter_mut().enumerate() {
        let own = left.div_ceil(3 - n);
        left -= own;
        *part = [1, 10, 100][own.clamp(1, 3) - 1];
    }
    let [second, third, fourth] = parts;
    Ipv4Addr::new(first, second, third, fourth + number)
}

#[test]
fn hosts_have_addresses_of_the_same_length() {
    let mut addresses = HostAddresses::default();
    for host in ["ann.example", "alice.example", "bob.example", "somebody.example"] {
        let address = addresses.address_of(host).to_string();
        assert_eq!(address.len(), host.len().min(15), "{host}: {address}");
        assert_eq!(
            addresses.addresses_to_hosts(&format!("ann!a@{address} QUIT")),
            format!("ann!a@{host} QUIT")
        );
    }
}
