//! Loopback addresses that are reserved for one process, for the servers that it starts on this host.
//!
//! A port that is free now may be in use a moment later. A program that reports its port can listen
//! on port 0. A process that must know a port before the listener exists, or needs the same port after
//! a restart, reserves an address instead. Linux answers on all of 127.0.0.0/8, so each such process
//! takes one of those addresses for itself.

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    sync::{
        LazyLock,
        atomic::{AtomicU16, Ordering},
    },
};

/// The UDP port that marks a process's address as taken; the ports for listeners follow it.
const MARK: u16 = 23_400;

/// Linux uses the ports from here on for port 0 and outgoing connections.
const EPHEMERAL: u16 = 32_768;

/// More attempts than are ever necessary, unless a program has bound the mark on all addresses.
const MAX_DRAWS: usize = 100;

/// The address of this process, reserved until the process ends.
static OWN: LazyLock<(Ipv4Addr, UdpSocket)> = LazyLock::new(|| {
    for _ in 0..MAX_DRAWS {
        let ip = draw();
        match UdpSocket::bind((ip, MARK)) {
            Ok(mark) => return (ip, mark),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            Err(error) => panic!("cannot reserve an address in 127.0.0.0/8: {error}"),
        }
    }
    panic!("cannot reserve an address in 127.0.0.0/8: UDP port {MARK} is in use on all of them");
});

/// Reserves an address and port for a listener until this process ends. No other process that reserves
/// addresses listens there, even while the listener does not exist yet or is restarting.
///
/// # Panics
///
/// If this host has no free address left, or no randomness.
pub fn reserve() -> SocketAddr {
    static NEXT: AtomicU16 = AtomicU16::new(MARK + 1);
    let port = NEXT.fetch_add(1, Ordering::Relaxed);
    assert!((MARK..EPHEMERAL).contains(&port), "this process has reserved all ports of its address");
    SocketAddr::from((OWN.0, port))
}

/// A random address outside of 127.0.0.0/16, where programs listen by default and some tests choose
/// addresses by number.
fn draw() -> Ipv4Addr {
    let [second, third, fourth, _] = getrandom::u32().expect("the system's randomness").to_ne_bytes();
    Ipv4Addr::new(127, second.clamp(1, 254), third, fourth.clamp(1, 254))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_listener_comes_back_to_its_address_and_no_other_process_takes_it() {
        let (one, other) = (reserve(), reserve());
        assert_ne!(one, other);
        for _ in 0..2 {
            let listener = TcpListener::bind(one).expect("the address is free");
            assert_eq!(listener.local_addr().expect("bound"), one);
        }
        // Another process that draws the same address gets this error.
        let taken = UdpSocket::bind((one.ip(), MARK)).map(drop).map_err(|error| error.kind());
        assert_eq!(taken, Err(ErrorKind::AddrInUse));
    }
}
