//! Reserves loopback addresses for the servers that this process starts.
//!
//! A port that is free now may be taken a moment later. A server that reports its port can listen on port 0.
//! That is not possible if the port must be known in advance, or must stay the same after a restart. Linux
//! routes all of 127.0.0.0/8 to the loopback interface, so each process reserves one IP address in that range
//! and allocates ports on it.

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    sync::{
        LazyLock,
        atomic::{AtomicU16, Ordering},
    },
};

/// UDP port that a process binds to reserve a loopback IP address. Listener ports are allocated from the next
/// port upward.
const RESERVATION_PORT: u16 = 23_400;

/// Start of Linux's default ephemeral port range, which is used for port 0 and outgoing connections.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// Maximum number of random loopback addresses to try before giving up.
///
/// The limit is only reached if another process has bound [`RESERVATION_PORT`] on all addresses.
const MAX_ATTEMPTS: usize = 100;

/// This process's loopback IP address, and the UDP socket that reserves it until the process exits.
static RESERVED_IP: LazyLock<(Ipv4Addr, UdpSocket)> = LazyLock::new(|| {
    for _ in 0..MAX_ATTEMPTS {
        let ip = random_loopback_ip();
        match UdpSocket::bind((ip, RESERVATION_PORT)) {
            Ok(mark) => return (ip, mark),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            Err(error) => panic!("cannot reserve an address in 127.0.0.0/8: {error}"),
        }
    }
    panic!("cannot reserve an address in 127.0.0.0/8: UDP port {RESERVATION_PORT} is in use on all of them");
});

/// Returns a loopback address and port that stay reserved until this process exits.
///
/// No other process that uses this function gets the same address, even while no listener is bound to it.
///
/// # Panics
///
/// Panics if no address or port is left, or if the system's random number generator fails.
pub fn reserve() -> SocketAddr {
    static NEXT: AtomicU16 = AtomicU16::new(RESERVATION_PORT + 1);
    let port = NEXT.fetch_add(1, Ordering::Relaxed);
    assert!(
        (RESERVATION_PORT..FIRST_EPHEMERAL_PORT).contains(&port),
        "this process has reserved all ports of its address"
    );
    SocketAddr::from((RESERVED_IP.0, port))
}

/// Returns a random loopback address. It avoids 127.0.0.0/16, where servers listen by default and some tests
/// use fixed addresses.
fn random_loopback_ip() -> Ipv4Addr {
    let [second, third, fourth, _] = getrandom::u32().expect("the system's randomness").to_ne_bytes();
    Ipv4Addr::new(127, second.clamp(1, 254), third, fourth.clamp(1, 254))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_reserved_address_can_be_rebound_and_cannot_be_reserved_again() {
        let (one, other) = (reserve(), reserve());
        assert_ne!(one, other);
        for _ in 0..2 {
            let listener = TcpListener::bind(one).expect("the address is free");
            assert_eq!(listener.local_addr().expect("bound"), one);
        }
        // Another process that picks the same IP address gets this error.
        let taken = UdpSocket::bind((one.ip(), RESERVATION_PORT)).map(drop).map_err(|error| error.kind());
        assert_eq!(taken, Err(ErrorKind::AddrInUse));
    }
}
