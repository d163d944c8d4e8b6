//! Estimates how many clients want a place. That is the number of connections, except while the room is full or
//! the clients of a lost node return. Such steps are held back, and filled in once the number is known again.

use std::time::Duration;

use super::{HALF_LIFE, STEP};
use crate::Observation;

/// Clients of a lost node are expected back for so long.
const RETURN_WITHIN: Duration = Duration::from_secs(30);
/// Clients that waited have found their places after this time.
const ENTER_WITHIN: Duration = Duration::from_secs(3);
/// A room may stay full for days at its maximum. After so many steps, its connections are all that is known.
const MAX_HELD_STEPS: usize = 360;
/// The rise before a room became full is taken from so many steps, and goes on for at most this time.
const RISE_STEPS: usize = 3;
const RISE_FOR: Duration = Duration::from_secs(120);
/// Nodes that were full below their limit are trusted with it again after this time.
const FEWER_PLACES_FOR: Duration = Duration::from_secs(6 * 3_600);

#[derive(Clone, Debug, Default)]
pub(super) struct Demand {
    connected: f64,
    serving: usize,
    /// Most connections in the current step, so that clients who move are not missed, and its end.
    most: f64,
    step_ends: Option<Duration>,
    /// The last steps that are known, the newest first.
    known: [Option<f64>; RISE_STEPS + 1],
    /// Connections in the steps since then.
    held: Vec<f64>,
    unknown_until: Duration,
    full_since: Option<Duration>,
    /// Whether the room was full in one of the held steps.
    has_refused: bool,
    places: Option<Places>,
    /// The sums of the clients at each step, and of those among them without a place. Old steps fade.
    all: f64,
    waited: f64,
}

/// Clients that a node had when the room was last full, which is below its limit if memory was short.
#[derive(Clone, Copy, Debug)]
struct Places {
    clients: f64,
    limit: u32,
    at: Duration,
}

impl Demand {
    /// Returns the clients of each step that has become known, if any has.
    pub(super) fn observe(
        &mut self,
        observation: &Observation,
        limit: u32,
        is_full: bool,
        now: Duration,
    ) -> Option<Vec<f64>> {
        let connections = observation.nodes.iter().flatten().map(|load| u64::from(load.connections));
        self.connected = connections.sum::<u64>() as f64;
        let serving = observation.open().count();
        // When the operator starts, the nodes report one after the other.
        let expected = if self.step_ends.is_none() { usize::MAX } else { self.serving };
        if serving < expected.min(observation.replicas as usize) || serving == 0 {
            self.unknown_until = now + RETURN_WITHIN;
        }
        self.serving = serving;
        if is_full {
            self.unknown_until = self.unknown_until.max(now + ENTER_WITHIN);
            self.full_since.get_or_insert(now);
            self.has_refused = true;
            self.places = Some(Places { clients: self.connected / serving as f64, limit, at: now });
        } else {
            self.full_since = None;
            self.places.take_if(|places| places.limit != limit || now - places.at > FEWER_PLACES_FOR);
            if let Some(places) = &mut self.places {
                let most = observation.open().map(|load| load.connections).max().unwrap_or(0);
                places.clients = places.clients.max(most.into());
            }
        }
        self.most = self.most.max(self.connected);
        let ends = *self.step_ends.get_or_insert(now);
        if now < ends {
            return None;
        }
        self.step_ends = Some((ends + STEP).max(now));
        self.held.push(std::mem::take(&mut self.most));
        (now >= self.unknown_until || self.held.len() >= MAX_HELD_STEPS).then(|| self.fill_in())
    }

    /// The held steps lie on a line between the known ones around them, unless more clients were connected.
    fn fill_in(&mut self) -> Vec<f64> {
        let mut steps = std::mem::take(&mut self.held);
        let (count, to) = (steps.len() as f64, steps.last().copied().unwrap_or_default());
        let from = self.known[0].unwrap_or(to);
        // Nobody waits for a place in a room that has some: its nodes were silent, or their clients on the way.
        let has_refused = std::mem::take(&mut self.has_refused);
        for (at, clients) in steps.iter_mut().enumerate() {
            let kept = 1.0 - std::f64::consts::LN_2 / HALF_LIFE;
            // For this sum, all who are here now came at once.
            self.waited = self.waited * kept + if has_refused { (to - *clients).max(0.0) } else { 0.0 };
            self.all = self.all * kept + to.max(*clients);
            *clients = clients.max(from + (to - from) * (at + 1) as f64 / count);
            self.known.rotate_right(1);
            self.known[0] = Some(*clients);
        }
        steps
    }

    /// The part of their time that clients have been without a place.
    pub(super) fn waiting(&self) -> f64 {
        self.waited / self.all.max(1.0)
    }

    pub(super) fn connected(&self) -> f64 {
        self.connected
    }

    pub(super) fn estimate(&self, now: Duration) -> f64 {
        let last = self.known[0].unwrap_or_default();
        let Some(full_since) = self.full_since else { return self.connected.max(last) };
        let rise =
            self.known[RISE_STEPS].map_or(0.0, |earlier| (last - earlier).max(0.0) / RISE_STEPS as f64);
        let beyond = rise * (now - full_since).min(RISE_FOR).div_duration_f64(STEP);
        self.connected.max(last + beyond.min(last))
    }

    pub(super) fn places_of_a_node(&self, max_connections: u32) -> f64 {
        let max = f64::from(max_connections.max(1));
        // A room counts as full a little before each of its places is taken.
        self.places
            .map(|places| places.clients)
            .filter(|places| (1.0..0.9 * max).contains(places))
            .unwrap_or(max)
    }
}
