//! Heartbeats of the nodes, and which node leads.
//!
//! Heartbeats are plain NATS messages, which are not stored: they cost no writes, and a full stream
//! does not stop them. Only the leader is a message of the stream, which one node can replace.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::{Duration, Instant},
};

use async_nats::Subscriber;
use chat_entry::ids::Incarnation;
use chat_log::shared::{
    leader_election::LeaderElection,
    store::{Heartbeat, StoreError},
};
use futures::{FutureExt, StreamExt};

use crate::{
    api::Removed,
    connection::Connection,
    connections::{Connections, Verified},
    error::ApiError,
};

/// Time after which the counter of a silent node is forgotten. The failure detector has noticed its
/// silence long before.
const FORGET_AFTER: Duration = Duration::from_secs(120);

/// Payload of the last heartbeat of a node that stops, instead of its counter.
const LEAVES: &str = "leaves";

pub(crate) struct Heartbeats {
    started: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    leader_election: LeaderElection,
    /// The nodes' heartbeats, and the connection that brings them.
    subscription: Option<(Weak<Connection>, Subscriber)>,
    /// The counter of each node, and when it was last received.
    counters: BTreeMap<Incarnation, (u64, Duration)>,
    own: u64,
    /// How often this node has subscribed. Heartbeats before that were lost, so that all nodes count as
    /// heard: the silence was this node's.
    subscriptions: u64,
}

impl Heartbeats {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the heartbeats")
    }

    /// Sends a heartbeat, and evaluates those of the other nodes.
    pub(crate) async fn send(
        &self,
        connections: &Connections,
        verified: &Verified,
        me: Incarnation,
    ) -> Result<Heartbeat, StoreError> {
        let connection = &verified.connection;
        let failed = |error| connections.failed(connection, error);
        let subject = connections.names.heartbeats();
        let here = Arc::downgrade(connection);
        let existing = self.state().subscription.take().filter(|(of, _)| of.ptr_eq(&here));
        let subscription = match existing {
            Some(subscription) => subscription,
            None => {
                let subscriber = connection.subscribe(subject.clone()).await.map_err(failed)?;
                self.state().subscriptions += 1;
                (here, subscriber)
            }
        };
        let (count, request) = {
            let mut state = self.state();
            state.own += 1;
            let request = state.leader_election.heartbeat_request(me, self.started.elapsed());
            (state.own, request)
        };
        connection.send(subject, format!("{me} {count}").into()).await.map_err(failed)?;
        let mut leader = leader(connections, verified).await.map_err(failed)?;
        if request.take_over_from.as_deref() == Some(&leader.name) {
            leader = take_over(connections, verified, leader, &me.to_string()).await.map_err(failed)?;
        }
        let mut state = self.state();
        state.subscription = Some(subscription);
        state.receive(self.started.elapsed());
        Ok(state.evaluate(me, count, &leader.name, self.started.elapsed()))
    }

    /// Announces that this node stops, and gives up its leadership.
    pub(crate) async fn leave(
        &self,
        connections: &Connections,
        verified: &Verified,
        me: Incarnation,
    ) -> Result<(), ApiError> {
        let subject = connections.names.heartbeats();
        verified.connection.send(subject, format!("{me} {LEAVES}").into()).await?;
        let leader = leader(connections, verified).await?;
        if leader.name == me.to_string() {
            // This also waits until the server has received the message above.
            take_over(connections, verified, leader, "").await?;
        }
        Ok(())
    }
}

impl State {
    /// Handles the heartbeats that have arrived.
    fn receive(&mut self, now: Duration) {
        let Some((_, subscriber)) = &mut self.subscription else { return };
        while let Some(Some(message)) = subscriber.next().now_or_never() {
            let text = std::str::from_utf8(&message.payload).unwrap_or_default();
            let Some((node, counter)) = text.split_once(' ') else { continue };
            let Ok(node) = node.parse().map(Incarnation) else { continue };
            if counter == LEAVES {
                self.counters.remove(&node);
            } else if let Ok(counter) = counter.parse() {
                self.counters.insert(node, (counter, now));
            }
        }
    }

    fn evaluate(&mut self, me: Incarnation, own: u64, leader: &str, now: Duration) -> Heartbeat {
        self.counters.insert(me, (own, now));
        if let Ok(leader) = leader.parse().map(Incarnation) {
            // A leader that this node has not heard yet is given time to send a heartbeat.
            self.counters.entry(leader).or_insert((0, now));
        }
        self.counters.retain(|_, (_, received)| now.saturating_sub(*received) < FORGET_AFTER);
        let counts =
            self.counters.iter().map(|(node, (counter, _))| (*node, counter + self.subscriptions)).collect();
        self.leader_election.on_heartbeat_reply(me, leader, &counts, now)
    }
}

/// The message that names the leader.
struct Leader {
    /// Its incarnation; empty if there is none.
    name: String,
    /// 0 if there is no message.
    sequence: u64,
}

async fn leader(connections: &Connections, verified: &Verified) -> Result<Leader, ApiError> {
    let names = &connections.names;
    let message = verified.connection.last(&names.stream, &names.leader()).await?;
    Ok(message.map_or(Leader { name: String::new(), sequence: 0 }, |message| Leader {
        name: String::from_utf8_lossy(&message.payload).into_owned(),
        sequence: message.sequence,
    }))
}

/// Replaces the leader, unless another node was faster. Returns the leader afterwards.
async fn take_over(
    connections: &Connections,
    verified: &Verified,
    present: Leader,
    next: &str,
) -> Result<Leader, ApiError> {
    let (connection, names) = (&verified.connection, &connections.names);
    if present.sequence > 0 {
        // The new message then fits into a full stream.
        let removed = Removed::Before(present.sequence + 1);
        connection.purge(&names.stream, &names.leader(), removed).await?;
    }
    match connection.publish(&names.leader(), next.to_owned().into(), Some(0)).await {
        Ok(sequence) => Ok(Leader { name: next.to_owned(), sequence }),
        Err(error) if error.has_code(ApiError::WRONG_LAST_SEQUENCE) => leader(connections, verified).await,
        // Nobody leads until there is space; appends of all nodes request the snapshots that make it.
        Err(error) if error.is_full() => Ok(Leader { name: String::new(), sequence: 0 }),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_lost_its_connection_declares_nobody_dead() {
        let alive_after = |reconnects: bool| {
            let mut state = State::default();
            state.counters.insert(Incarnation(2), (7, Duration::ZERO));
            let mut alive = 0;
            for second in 0..20 {
                state.subscriptions += u64::from(reconnects);
                let now = Duration::from_secs(second);
                alive = state.evaluate(Incarnation(1), second, "1", now).alive.len();
            }
            alive
        };
        assert_eq!(alive_after(true), 2);
        assert_eq!(alive_after(false), 1);
    }
}
