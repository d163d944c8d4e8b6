//! Connection limits per node and per client address. A draining node admits no new chat clients, but
//! still serves HTTP requests.
//!
//! A full node keeps extra slots for clients that resume a session, so that new clients cannot displace a
//! user who briefly lost the connection. Only the session layer can tell whether a client resumes.
//!
//! If the room has server operators, a few more slots are reserved for them, even when the node is out of
//! memory. The session layer disconnects all other clients from those slots.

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
use contract::config::NodeConfig;

/// Maximum expected wait in the login queue. If the wait is longer, new connections are rejected.
///
/// Most clients time out after ten seconds or more, so a longer wait would be wasted.
const MAX_LOGIN_WAIT: Duration = Duration::from_secs(10);

/// How long the node counts as overloaded after it had no free slot for a new connection.
///
/// Rejected clients are expected to retry within this time.
const OVERLOAD_WINDOW: Duration = Duration::from_secs(3);

/// Ratio of regular connection slots to the extra slots that are reserved for clients resuming a session.
const SLOTS_PER_RESUME_SLOT: u32 = 10;

/// Minimum number of connections that are allowed even under high memory pressure. So few connections use
/// little memory.
const MIN_CONNECTION_LIMIT: u32 = 200;

/// Number of connection slots that are reserved for server operators.
pub(crate) const OPERATOR_SLOTS: u32 = 32;
/// Maximum number of operator slots that one address may use. A browser opens up to six connections to load
/// the web client, and one more for its WebSocket.
const OPERATOR_SLOTS_PER_ADDRESS: u32 = 8;

/// Returns the number of extra connection slots that a full node reserves for clients that resume a session.
pub(crate) fn resume_slots(max_connections: u32) -> u32 {
    max_connections.div_ceil(SLOTS_PER_RESUME_SLOT)
}

/// Counts the open client connections across all listeners, and enforces the connection limits.
#[derive(Debug)]
pub(crate) struct Admission {
    state: Mutex<AdmissionState>,
    rejected: [AtomicU64; RejectReason::ALL.len()],
    /// Each HTTP request in progress holds a clone.
    http_requests: Arc<()>,
}

#[derive(Debug, Default)]
struct AdmissionState {
    max: u32,
    max_per_address: u32,
    /// Number of open connections, not counting those in operator slots.
    total: u32,
    has_server_operators: bool,
    used_operator_slots: u32,
    /// The connection limit that applies under high memory pressure.
    ///
    /// It is the number of connections that were open when the pressure rose, subject to a minimum. A new
    /// connection is then admitted only after another has closed and freed its memory.
    low_memory_limit: u32,
    pressure: MemoryPressure,
    /// Number of open connections per client network (see [`network_of`]). Loopback addresses are not
    /// counted.
    by_address: HashMap<IpAddr, u32>,
    /// Like `by_address`, for the connections in operator slots.
    operator_slots_by_address: HashMap<IpAddr, u32>,
    draining: bool,
    /// The last time that a new connection found all regular slots in use.
    last_full_at: Option<Instant>,
}

impl AdmissionState {
    /// Returns the connection limit for new clients at the current memory pressure.
    fn effective_limit(&self) -> u32 {
        match self.pressure {
            MemoryPressure::Low => self.max,
            MemoryPressure::High | MemoryPressure::Full => self.max.min(self.low_memory_limit),
            MemoryPressure::Critical => 0,
        }
    }

    /// Returns the reason to report when there is no slot for a client.
    fn capacity_reason(&self) -> RejectReason {
        if self.effective_limit() < self.max { RejectReason::LowMemory } else { RejectReason::NodeFull }
    }

    fn address_counts(&mut self, slot: Slot) -> &mut HashMap<IpAddr, u32> {
        if slot == Slot::Operator { &mut self.operator_slots_by_address } else { &mut self.by_address }
    }
}

/// The kind of connection slot that a client was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    Regular,
    /// The node is full. The client must resume a session, or sign in as a server operator.
    Resume,
    /// The slots for resuming are in use too. The client must be a server operator.
    Operator,
}

/// The reason why a connection is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejectReason {
    NodeFull,
    LowMemory,
    AddressFull,
    Draining,
    /// Too many clients are waiting to log in. The client should retry after `seconds`.
    Busy {
        seconds: u64,
    },
}

/// A permit for one open connection. Dropping it frees the connection slot.
#[derive(Debug)]
pub(crate) struct Permit {
    admission: Arc<Admission>,
    pub(crate) slot: Slot,
    /// The client address whose connection limit this permit counts against. `None` if it has not been
    /// counted.
    address: Option<IpAddr>,
}

impl RejectReason {
    pub(crate) const ALL: [Self; 5] =
        [Self::NodeFull, Self::AddressFull, Self::Draining, Self::Busy { seconds: 0 }, Self::LowMemory];

    /// Returns the message that is sent to the rejected client.
    pub(crate) fn message(self) -> Cow<'static, str> {
        match self {
            Self::NodeFull => "This server is full, try again later (maxConnections)".into(),
            Self::LowMemory => "This server is low on memory, try again later or ask an administrator to raise its memory limit".into(),
            Self::AddressFull => "Too many connections from your address (maxConnectionsPerAddress)".into(),
            Self::Draining => "This server is being stopped, please reconnect".into(),
            Self::Busy { seconds } => {
                format!("Many people are connecting: please try again in {seconds} seconds").into()
            }
        }
    }

    /// Returns the number of seconds that the client should wait before retrying.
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

    /// Returns the value of the `reason` label in the metric of rejected connections.
    pub(crate) fn metric_label(self) -> &'static str {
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
    pub(crate) fn from_config(config: &NodeConfig) -> Arc<Self> {
        let admission = Self::new(config.limits.max_connections, config.limits.max_connections_per_address);
        admission.configure(config);
        admission
    }

    pub(crate) fn new(max: u32, max_per_address: u32) -> Arc<Self> {
        let state = Mutex::new(AdmissionState { max, max_per_address, ..AdmissionState::default() });
        Arc::new(Self { state, rejected: Default::default(), http_requests: Arc::default() })
    }

    /// Sets the limits for new connections. Existing connections stay open.
    pub(crate) fn configure(&self, config: &NodeConfig) {
        let mut open = self.lock();
        open.max = config.limits.max_connections;
        open.max_per_address = config.limits.max_connections_per_address;
        open.has_server_operators =
            !config.accounts.operators.is_empty() || !config.accounts.operator_rules.is_empty();
    }

    pub(crate) fn set_memory_pressure(&self, pressure: MemoryPressure) {
        let mut open = self.lock();
        if open.pressure == MemoryPressure::Low {
            open.low_memory_limit = open.total.max(MIN_CONNECTION_LIMIT);
        }
        open.pressure = pressure;
    }

    /// Acquires a permit for a new IRC connection, or returns the reason for rejecting it.
    ///
    /// `expected_wait` is how long the client would wait in the login queue. The per-address limit is checked
    /// later, once the client's address is known.
    pub(crate) fn admit(self: &Arc<Self>, expected_wait: Duration) -> Result<Permit, RejectReason> {
        self.reject_if_draining()?;
        self.admit_http(expected_wait)
    }

    /// Returns an error if the node accepts no more chat clients.
    pub(crate) fn reject_if_draining(&self) -> Result<(), RejectReason> {
        if self.is_draining() { Err(self.record_rejection(RejectReason::Draining)) } else { Ok(()) }
    }

    /// Like [`Self::admit`], but also admits the connection while the node is draining.
    pub(crate) fn admit_http(self: &Arc<Self>, expected_wait: Duration) -> Result<Permit, RejectReason> {
        let mut open = self.lock();
        if expected_wait > MAX_LOGIN_WAIT {
            // Stagger the retry delays, so that clients rejected together do not all retry together.
            let spread = self.rejected_count(RejectReason::Busy { seconds: 0 }) % expected_wait.as_secs();
            return Err(
                self.record_rejection(RejectReason::Busy { seconds: expected_wait.as_secs() + spread })
            );
        }
        let max = open.effective_limit();
        if open.total >= max {
            open.last_full_at = Some(Instant::now());
        }
        let slot = if open.total < max.saturating_add(resume_slots(max)) {
            let slot = if open.total < max { Slot::Regular } else { Slot::Resume };
            open.total += 1;
            slot
        } else if open.has_server_operators && open.used_operator_slots < OPERATOR_SLOTS {
            open.used_operator_slots += 1;
            Slot::Operator
        } else {
            return Err(self.record_rejection(open.capacity_reason()));
        };
        Ok(Permit { admission: Arc::clone(self), slot, address: None })
    }

    fn record_rejection(&self, refusal: RejectReason) -> RejectReason {
        self.rejected[refusal.index()].fetch_add(1, Ordering::Relaxed);
        refusal
    }

    /// Returns a guard that marks an HTTP request as being in progress until it is dropped.
    #[must_use]
    pub(crate) fn track_http_request(&self) -> Arc<()> {
        Arc::clone(&self.http_requests)
    }

    pub(crate) fn has_http_requests(&self) -> bool {
        Arc::strong_count(&self.http_requests) > 1
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.lock().draining
    }

    /// Rejects all further chat clients, because the node is draining.
    pub(crate) fn start_draining(&self) {
        self.lock().draining = true;
    }

    /// Returns whether more clients are trying to connect than the node can accept.
    ///
    /// This is the case if the node was full recently, and at least 90 % of its slots are still in use. If
    /// more slots are free, the rejected clients are evidently no longer retrying.
    pub(crate) fn is_overloaded(&self) -> bool {
        let open = self.lock();
        let limit = open.effective_limit();
        let was_recently_full = open.last_full_at.is_some_and(|at| at.elapsed() < OVERLOAD_WINDOW);
        was_recently_full && open.total >= limit - limit / 10
    }

    /// Returns the total number of connections rejected for the given reason.
    pub(crate) fn rejected_count(&self, reason: RejectReason) -> u64 {
        self.rejected[reason.index()].load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, AdmissionState> {
        // Every change is a single step, so the counts are consistent even after a panic.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permit {
    /// Counts this connection against the connection limit of `address`, and fails if that limit is reached.
    ///
    /// Does nothing for a loopback address, or if the connection is already counted.
    pub(crate) fn count_against_address(&mut self, address: IpAddr) -> Result<(), RejectReason> {
        let address = network_of(address);
        if self.address.is_some() || address.is_loopback() {
            return Ok(());
        }
        let mut open = self.admission.lock();
        let (max, reason) = match self.slot {
            Slot::Operator => (OPERATOR_SLOTS_PER_ADDRESS, open.capacity_reason()),
            Slot::Regular | Slot::Resume => (open.max_per_address, RejectReason::AddressFull),
        };
        let count = open.address_counts(self.slot).entry(address).or_default();
        if *count >= max {
            return Err(self.admission.record_rejection(reason));
        }
        *count += 1;
        self.address = Some(address);
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut open = self.admission.lock();
        match self.slot {
            Slot::Operator => open.used_operator_slots -= 1,
            Slot::Regular | Slot::Resume => open.total -= 1,
        }
        let counts = open.address_counts(self.slot);
        if let Some(address) = self.address
            && let Some(count) = counts.get_mut(&address)
        {
            *count -= 1;
            if *count == 0 {
                counts.remove(&address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv6Addr;

    use super::*;

    fn admit(admission: &Arc<Admission>, address: IpAddr) -> Result<Permit, RejectReason> {
        let mut permit = admission.admit(Duration::ZERO)?;
        permit.count_against_address(address).map(|()| permit)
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
        assert_eq!(admit(&admission, address(1)).expect_err("full"), RejectReason::AddressFull);
        let _other = admit(&admission, address(2)).expect("another address");
        drop(first);
        let _third = admit(&admission, address(1)).expect("room again");
        assert_eq!((admission.rejected_count(RejectReason::AddressFull), admission.lock().total), (1, 3));
        assert!(!admission.is_overloaded(), "the node itself has room");
    }

    #[test]
    fn low_memory_caps_connections_at_their_current_number() {
        let (admission, local) = (Admission::new(1_000, 1), IpAddr::from([127, 0, 0, 1]));
        let mut permits: Vec<_> = (0..300).map(|_| admit(&admission, local).expect("room")).collect();
        admission.set_memory_pressure(MemoryPressure::High);
        let returning: Vec<_> = (0..30).map(|_| admit(&admission, local).expect("a tenth more")).collect();
        assert!(returning.iter().all(|permit| permit.slot == Slot::Resume));
        assert_eq!(admit(&admission, local).expect_err("no more"), RejectReason::LowMemory);
        drop(returning);
        assert!(admission.is_overloaded(), "the room needs more nodes");
        permits.pop();
        assert_eq!(admit(&admission, local).expect("a free place").slot, Slot::Regular);
        admission.set_memory_pressure(MemoryPressure::Full);
        assert_eq!(admit(&admission, local).expect("users can still sign in").slot, Slot::Regular);
        admission.set_memory_pressure(MemoryPressure::Critical);
        assert_eq!(admit(&admission, local).expect_err("none"), RejectReason::LowMemory);
        admission.set_memory_pressure(MemoryPressure::Low);
        permits.extend((0..2).map(|_| admit(&admission, local).expect("room")));
    }

    #[test]
    fn operator_slots_are_bounded_and_one_address_cannot_take_them_all() {
        let admission = Admission::new(10, 128);
        admission.lock().has_server_operators = true;
        admission.set_memory_pressure(MemoryPressure::Critical);
        let admit_all = |host| Vec::from_iter((0..128).filter_map(|_| admit(&admission, address(host)).ok()));
        let permits = [1, 2, 3, 4, 5].map(admit_all);
        assert_eq!(permits.each_ref().map(Vec::len), [8, 8, 8, 8, 0]);
        assert!(permits.iter().flatten().all(|permit| permit.slot == Slot::Operator));
        assert_eq!(admit(&admission, address(6)).expect_err("full"), RejectReason::LowMemory);
        drop(permits);
        assert_eq!(admit_all(1).len(), 8);
    }

    #[test]
    fn an_ipv6_network_of_64_bits_counts_as_one_address() {
        let admission = Admission::new(10, 2);
        let admit = |text: &str| admit(&admission, text.parse().expect("an address"));
        let first = admit("2001:db8:0:1::1").expect("room");
        let _second = admit("2001:db8:0:1:ffff::2").expect("room");
        assert_eq!(admit("2001:db8:0:1::3").expect_err("full"), RejectReason::AddressFull);
        let _other = admit("2001:db8:0:2::1").expect("another network");
        drop(first);
        let _third = admit("2001:db8:0:1::3").expect("room again");
    }

    #[test]
    fn loopback_is_exempt_only_from_the_address_limit() {
        let admission = Admission::new(3, 1);
        let local = IpAddr::from([127, 0, 0, 1]);
        let mut permits: Vec<_> = [local, local, IpAddr::V6(Ipv6Addr::LOCALHOST)]
            .map(|address| admit(&admission, address).expect("exempt"))
            .into();
        assert!(permits.iter().all(|permit| permit.slot == Slot::Regular) && !admission.is_overloaded());
        permits.push(admit(&admission, local).expect("a place for a client that returns"));
        assert!(permits[3].slot == Slot::Resume && admission.is_overloaded());
        assert_eq!(admit(&admission, local).expect_err("full"), RejectReason::NodeFull);
        drop(permits);
        assert!(!admission.is_overloaded(), "the crowd is gone");
        assert_eq!(admission.lock().total, 0);
        assert!(admission.lock().by_address.is_empty());
    }

    #[test]
    fn connections_are_refused_while_draining() {
        let admission = Admission::new(3, 3);
        admission.start_draining();
        assert_eq!(admit(&admission, address(1)).expect_err("closed"), RejectReason::Draining);
    }

    #[test]
    fn a_busy_node_rejects_clients_with_staggered_retry_delays() {
        let admission = Admission::new(3, 3);
        assert!(admission.admit(Duration::from_secs(10)).is_ok());
        let refusals = [(); 3].map(|()| admission.admit(Duration::from_secs(12)).expect_err("busy"));
        assert_eq!(refusals.map(RejectReason::retry_after_seconds), [12, 13, 14]);
        assert_eq!(refusals[1].message(), "Many people are connecting: please try again in 13 seconds");
        assert_eq!(admission.rejected_count(refusals[0]), 3);
    }
}
