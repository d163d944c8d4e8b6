//! Connection limits per node and per client address. A draining node admits no connections.
//!
//! A full node still has some places for clients that lost their connection: nobody else may take
//! somebody's place in the room meanwhile. Only the session layer sees whether a client resumes.

use std::{
    borrow::Cow,
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use chat_protocol::name::network_of;
use chat_session::MemoryPressure;

/// Longest wait for a turn to log in. Most clients give up after ten seconds or more, and a client that gives up
/// has waited in vain.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// Clients that were refused try again within this time.
const OVERRUN_FOR: Duration = Duration::from_secs(3);

/// One more connection for each of so many is admitted, if its client resumes a session.
const PLACES_PER_RETURNING: u32 = 10;

/// So many connections take little memory, and are admitted even when it is low.
const FEW: u32 = 200;

/// Number of places for clients that return to a full node.
pub(crate) fn places_for_returning(max: u32) -> u32 {
    max.div_ceil(PLACES_PER_RETURNING)
}

/// Counts the open connections of all listeners.
#[derive(Debug)]
pub(crate) struct Admission {
    open: Mutex<Open>,
    refused: [AtomicU64; Refusal::ALL.len()],
}

#[derive(Debug, Default)]
struct Open {
    max: u32,
    max_per_address: u32,
    total: u32,
    /// The connections when memory became low. The memory of those that leave serves others.
    affordable: u32,
    pressure: MemoryPressure,
    /// Connections per [`network_of`], except for loopback addresses.
    by_address: HashMap<IpAddr, u32>,
    draining: bool,
    /// When a connection was last refused because the node was full.
    last_full: Option<Instant>,
}

impl Open {
    /// Number of connections up to which new clients are admitted.
    fn places(&self) -> u32 {
        match self.pressure {
            MemoryPressure::Low => self.max,
            MemoryPressure::High => self.max.min(self.affordable),
            MemoryPressure::Critical => 0,
        }
    }
}

/// Why a connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    NodeFull,
    LowMemory,
    AddressFull,
    Draining,
    /// More clients are connecting than the node can serve soon. This one should return after so many seconds.
    Busy {
        seconds: u64,
    },
}

/// Permission for one open connection. Dropping it frees the slot.
#[derive(Debug)]
pub(crate) struct Permit {
    admission: Arc<Admission>,
    /// Whether the client has to resume a session.
    pub(crate) must_resume: bool,
    /// The address for which the connection counts, once it is known.
    address: Option<IpAddr>,
}

impl Refusal {
    pub(crate) const ALL: [Self; 5] =
        [Self::NodeFull, Self::AddressFull, Self::Draining, Self::Busy { seconds: 0 }, Self::LowMemory];

    /// The message for the user.
    pub(crate) fn text(self) -> Cow<'static, str> {
        match self {
            Self::NodeFull => "This server is full, try again later".into(),
            Self::LowMemory => "This server is low on memory, try again later".into(),
            Self::AddressFull => "Too many connections from your address".into(),
            Self::Draining => "This server is being stopped, please reconnect".into(),
            Self::Busy { seconds } => {
                format!("Many people are connecting: please try again in {seconds} seconds").into()
            }
        }
    }

    /// When the client should try again.
    pub(crate) fn retry_after_seconds(self) -> u64 {
        if let Self::Busy { seconds } = self { seconds } else { 5 }
    }

    fn index(self) -> usize {
        match self {
            Self::NodeFull => 0,
            Self::AddressFull => 1,
            Self::Draining => 2,
            Self::Busy { .. } => 3,
            Self::LowMemory => 4,
        }
    }

    /// Value of the metric's label `reason`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::NodeFull => "node_full",
            Self::AddressFull => "address_full",
            Self::Draining => "draining",
            Self::Busy { .. } => "busy",
            Self::LowMemory => "low_memory",
        }
    }
}

impl Admission {
    pub(crate) fn new(max: u32, max_per_address: u32) -> Arc<Self> {
        let open = Mutex::new(Open { max, max_per_address, ..Open::default() });
        Arc::new(Self { open, refused: Default::default() })
    }

    /// Sets the limits for new connections. Open ones stay.
    pub(crate) fn set_limits(&self, max: u32, max_per_address: u32) {
        let mut open = self.open();
        (open.max, open.max_per_address) = (max, max_per_address);
    }

    pub(crate) fn set_memory_pressure(&self, pressure: MemoryPressure) {
        let mut open = self.open();
        if open.pressure == MemoryPressure::Low {
            open.affordable = open.total.max(FEW);
        }
        open.pressure = pressure;
    }

    /// Requests a permit for a connection whose client is not known yet, and would wait for so long.
    pub(crate) fn admit(self: &Arc<Self>, wait: Duration) -> Result<Permit, Refusal> {
        let mut open = self.open();
        if open.draining {
            return Err(self.refuse(Refusal::Draining));
        }
        if wait > MAX_WAIT {
            // Those who are refused at the same time return at different ones.
            let spread = self.refused(Refusal::Busy { seconds: 0 }) % wait.as_secs();
            return Err(self.refuse(Refusal::Busy { seconds: wait.as_secs() + spread }));
        }
        let max = open.places();
        let must_resume = open.total >= max;
        if must_resume {
            open.last_full = Some(Instant::now());
        }
        if open.total >= max.saturating_add(places_for_returning(max)) {
            return Err(self.refuse(if max < open.max { Refusal::LowMemory } else { Refusal::NodeFull }));
        }
        open.total += 1;
        Ok(Permit { admission: Arc::clone(self), must_resume, address: None })
    }

    fn refuse(&self, refusal: Refusal) -> Refusal {
        self.refused[refusal.index()].fetch_add(1, Ordering::Relaxed);
        refusal
    }

    /// Refuses all connections from now on.
    pub(crate) fn close(&self) {
        self.open().draining = true;
    }

    /// Whether more clients want to connect than the node accepts. A refusal is out of date once a tenth of the
    /// places are free: those who were refused would have taken them.
    pub(crate) fn is_overrun(&self) -> bool {
        let open = self.open();
        let places = open.places();
        open.last_full.is_some_and(|at| at.elapsed() < OVERRUN_FOR) && open.total >= places - places / 10
    }

    /// Number of connections refused for this reason so far.
    pub(crate) fn refused(&self, refusal: Refusal) -> u64 {
        self.refused[refusal.index()].load(Ordering::Relaxed)
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        // Every change is a single step, so the counts are consistent even after a panic.
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permit {
    /// Counts the connection for its client's address, unless it is counted already.
    pub(crate) fn count_for(&mut self, address: IpAddr) -> Result<(), Refusal> {
        let address = network_of(address);
        if self.address.is_some() || address.is_loopback() {
            return Ok(());
        }
        let mut open = self.admission.open();
        let max = open.max_per_address;
        let count = open.by_address.entry(address).or_default();
        if *count >= max {
            return Err(self.admission.refuse(Refusal::AddressFull));
        }
        *count += 1;
        self.address = Some(address);
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut open = self.admission.open();
        open.total -= 1;
        if let Some(address) = self.address
            && let Some(count) = open.by_address.get_mut(&address)
        {
            *count -= 1;
            if *count == 0 {
                open.by_address.remove(&address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    fn admit(admission: &Arc<Admission>, address: IpAddr) -> Result<Permit, Refusal> {
        let mut permit = admission.admit(Duration::ZERO)?;
        permit.count_for(address).map(|()| permit)
    }

    fn address(last: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, last])
    }

    #[test]
    fn connections_per_address_are_limited_and_released() {
        let admission = Admission::new(10, 2);
        let first = admit(&admission, address(1)).expect("room");
        let mapped: IpAddr = "::ffff:192.0.2.1".parse().expect("an address");
        let _second = admit(&admission, mapped).expect("room");
        assert_eq!(admit(&admission, address(1)).expect_err("full"), Refusal::AddressFull);
        let _other = admit(&admission, address(2)).expect("another address");
        drop(first);
        let _third = admit(&admission, address(1)).expect("room again");
        assert_eq!((admission.refused(Refusal::AddressFull), admission.open().total), (1, 3));
        assert!(!admission.is_overrun(), "the node itself has room");
    }

    #[test]
    fn while_memory_is_low_a_client_gets_only_the_place_of_another() {
        let (admission, local) = (Admission::new(1_000, 1), IpAddr::from([127, 0, 0, 1]));
        let mut permits: Vec<_> = (0..300).map(|_| admit(&admission, local).expect("room")).collect();
        admission.set_memory_pressure(MemoryPressure::High);
        let returning: Vec<_> = (0..30).map(|_| admit(&admission, local).expect("a tenth more")).collect();
        assert!(returning.iter().all(|permit| permit.must_resume));
        assert_eq!(admit(&admission, local).expect_err("no more"), Refusal::LowMemory);
        drop(returning);
        assert!(admission.is_overrun(), "the room needs more nodes");
        permits.pop();
        assert!(!admit(&admission, local).expect("a free place").must_resume);
        admission.set_memory_pressure(MemoryPressure::Critical);
        assert_eq!(admit(&admission, local).expect_err("none"), Refusal::LowMemory);
        admission.set_memory_pressure(MemoryPressure::Low);
        permits.extend((0..2).map(|_| admit(&admission, local).expect("room")));
    }

    #[test]
    fn an_ipv6_network_of_64_bits_counts_as_one_address() {
        let admission = Admission::new(10, 2);
        let admit = |text: &str| admit(&admission, text.parse().expect("an address"));
        let first = admit("2001:db8:0:1::1").expect("room");
        let _second = admit("2001:db8:0:1:ffff::2").expect("room");
        assert_eq!(admit("2001:db8:0:1::3").expect_err("full"), Refusal::AddressFull);
        let _other = admit("2001:db8:0:2::1").expect("another network");
        drop(first);
        let _third = admit("2001:db8:0:1::3").expect("room again");
    }

    #[test]
    fn loopback_is_exempt_from_the_address_limit_alone() {
        let admission = Admission::new(3, 1);
        let local = IpAddr::from([127, 0, 0, 1]);
        let mut permits: Vec<_> = [local, local, IpAddr::V6(Ipv6Addr::LOCALHOST)]
            .map(|address| admit(&admission, address).expect("exempt"))
            .into();
        assert!(!permits.iter().any(|permit| permit.must_resume) && !admission.is_overrun());
        permits.push(admit(&admission, local).expect("a place for a client that returns"));
        assert!(permits[3].must_resume && admission.is_overrun());
        assert_eq!(admit(&admission, local).expect_err("full"), Refusal::NodeFull);
        drop(permits);
        assert!(!admission.is_overrun(), "the crowd is gone");
        assert_eq!(admission.open().total, 0);
        assert!(admission.open().by_address.is_empty());
    }

    #[test]
    fn connections_are_refused_while_draining() {
        let admission = Admission::new(3, 3);
        admission.close();
        assert_eq!(admit(&admission, address(1)).expect_err("closed"), Refusal::Draining);
    }

    #[test]
    fn who_would_wait_for_long_is_told_when_to_return() {
        let admission = Admission::new(3, 3);
        assert!(admission.admit(Duration::from_secs(10)).is_ok());
        let refusals = [(); 3].map(|()| admission.admit(Duration::from_secs(12)).expect_err("busy"));
        assert_eq!(refusals.map(Refusal::retry_after_seconds), [12, 13, 14]);
        assert_eq!(refusals[1].text(), "Many people are connecting: please try again in 13 seconds");
        assert_eq!(admission.refused(refusals[0]), 3);
    }
}
