//! Limits the departures that a worker has in flight, so that messages do not queue behind a crowd that leaves.
//!
//! Every node applies the log in order. If thousands of clients leave at once and all their proposals entered the log, a
//! message would wait until each node has applied them. The excess waits here instead, where messages overtake it.
//!
//! A session holds its nick while its departure waits, as it would if the departure waited in the log.

use std::collections::VecDeque;

use chat_state::{
    command::{Command, DisconnectAction},
    directory::{Directory, DirectoryAction},
    entry::Request,
    ids::{Generation, SessionId, ShardId},
};

use crate::types::Now;

/// Maximum number of departures in flight. A node applies this many in a few milliseconds, and the batch is large
/// enough to amortize the cost of a log entry.
const MAX_DEPARTURES_IN_FLIGHT: usize = 128;

/// Time after which a departure no longer counts as in flight, so that a lost request cannot block the queue.
const IN_FLIGHT_TIMEOUT_MS: u64 = 2_000;

/// Queues the requests that close or detach a session, while too many of them are in flight.
#[derive(Default)]
pub(super) struct DepartureLimiter {
    /// The departures that were proposed and are not applied yet, in the order in which the log commits them.
    in_flight: VecDeque<Departure>,
    /// The departures that exceed the limit. There is at most one for each session that was connected to this worker.
    waiting: VecDeque<Request>,
}

struct Departure {
    session: SessionId,
    generation: Generation,
    sent_ms: u64,
}

impl Departure {
    /// Returns the departure that `request` proposes if it is sent `now`, unless the departure is exempt from the limit.
    ///
    /// Two kinds of departure are exempt:
    /// - The client is expected to resume soon, because it was asked to reconnect or was already resuming.
    /// - The account is always on. Its playback starts at the departure, and would omit the messages that overtook it.
    fn from_request(request: &Request, directory: &Directory, now: Now) -> Option<Self> {
        let Command::Directory(command) = &request.command else { return None };
        let DirectoryAction::Disconnect { session, generation, action, .. } = DirectoryAction::from(command)
        else {
            return None;
        };
        let account = directory.session(session).and_then(|session| directory.account_of(session.user));
        let is_always_on = account.is_some_and(|account| account.is_always_on);
        let is_exempt = action == DisconnectAction::DetachForRelocation || is_always_on;
        (!is_exempt).then_some(Self { session, generation, sent_ms: now.monotonic_ms })
    }

    fn is_in_flight(&self, directory: &Directory, now: Now) -> bool {
        let is_still_attached = directory
            .session(self.session)
            .is_some_and(|session| session.generation == self.generation && !session.is_detached());
        is_still_attached && now.monotonic_ms < self.sent_ms + IN_FLIGHT_TIMEOUT_MS
    }
}

impl DepartureLimiter {
    /// Moves the departures that exceed the limit from `requests` into the queue, and moves queued departures to
    /// `requests` as far as the limit allows.
    pub(super) fn hold_and_release(
        &mut self,
        requests: &mut Vec<(ShardId, Request)>,
        directory: &Directory,
        now: Now,
    ) {
        while self.in_flight.pop_front_if(|departure| !departure.is_in_flight(directory, now)).is_some() {}
        let free_slots = MAX_DEPARTURES_IN_FLIGHT - self.in_flight.len();
        let released = self.waiting.drain(..free_slots.min(self.waiting.len()));
        requests.splice(..0, released.map(|request| (ShardId::DIRECTORY, request)));
        let excess =
            requests.extract_if(.., |(_, request)| match Departure::from_request(request, directory, now) {
                Some(_) if self.in_flight.len() == MAX_DEPARTURES_IN_FLIGHT => true,
                departure => {
                    self.in_flight.extend(departure);
                    false
                }
            });
        self.waiting.extend(excess.map(|(_, request)| request));
    }

    /// Moves all queued departures to `requests`, regardless of the limit.
    pub(super) fn release_all(&mut self, requests: &mut Vec<(ShardId, Request)>) {
        requests.splice(..0, self.waiting.drain(..).map(|request| (ShardId::DIRECTORY, request)));
    }
}
