//! Determines which messages of a channel's only writer were lost or duplicated.
//!
//! Unlike [`crate::checkers`], which describes what each client saw wrongly, this module counts messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use crate::record::{ClientRecord, SeenMessage, message_number};

/// The numbers of the messages that were not delivered exactly once.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DeliveryFaults {
    /// Acknowledged messages that a member of the channel never received, or that are missing from the history.
    pub lost: BTreeSet<u64>,
    /// Messages that a member received more than once, or that are stored more than once.
    pub duplicated: BTreeSet<u64>,
}

impl DeliveryFaults {
    /// Adds the faults in what the client `member` received from `writer`.
    ///
    /// A member must receive every message that was sent after it joined. A disconnected member has left or would
    /// still catch up, so it is checked only up to the last message that it received.
    pub fn check_member(&mut self, writer: &ClientRecord, member: &ClientRecord) {
        let received = count_by_number(member.sessions.iter().flatten());
        let first_after_join = member.joined_at.and_then(|joined_at| {
            writer.times.iter().find(|(_, times)| times.sent > joined_at).map(|(id, _)| *id)
        });
        let first = first_after_join.into_iter().chain(received.keys().next().copied()).min();
        let last = if member.is_connected() { u64::MAX } else { received.keys().last().map_or(0, |id| *id) };
        self.check(writer, &received, first.unwrap_or(u64::MAX), last);
    }

    /// Adds the faults in the channel's `history`. A history of at least `capacity` messages may have evicted its
    /// oldest messages.
    pub fn check_history(&mut self, writer: &ClientRecord, history: &[SeenMessage], capacity: usize) {
        let stored = count_by_number(history.iter());
        let first = stored.keys().next().filter(|_| history.len() >= capacity).map_or(1, |id| *id);
        self.check(writer, &stored, first, u64::MAX);
    }

    /// Checks that `counts` has each acknowledged message from `first` to `last`, and no message twice.
    fn check(&mut self, writer: &ClientRecord, counts: &BTreeMap<u64, usize>, first: u64, last: u64) {
        let expected = writer.acknowledged.range(first..).map(|(id, _)| *id).take_while(|id| *id <= last);
        self.lost.extend(expected.filter(|id| !counts.contains_key(id)));
        self.duplicated.extend(counts.iter().filter(|(_, count)| **count > 1).map(|(id, _)| *id));
    }
}

fn count_by_number<'a>(messages: impl Iterator<Item = &'a SeenMessage>) -> BTreeMap<u64, usize> {
    let mut counts = BTreeMap::new();
    for id in messages.filter_map(|seen| message_number(&seen.text)) {
        *counts.entry(id).or_default() += 1;
    }
    counts
}

/// A writer's latest acknowledged message.
#[derive(Clone, Copy, Debug)]
pub struct LatestMessage {
    id: u64,
    sent: Instant,
}

impl LatestMessage {
    /// Returns `None` if no message of `writer` was acknowledged.
    pub fn of(writer: &ClientRecord) -> Option<Self> {
        let id = *writer.acknowledged.keys().last()?;
        Some(Self { id, sent: writer.times.get(&id)?.sent })
    }

    /// Returns whether `member` should receive this message, but has not received it yet.
    pub fn is_awaited_by(self, member: &ClientRecord) -> bool {
        match member.sessions.iter().flatten().next_back() {
            Some(latest_seen) => message_number(&latest_seen.text) < Some(self.id),
            None => member.joined_at.is_some_and(|joined_at| joined_at < self.sent),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::record::{ConnectionRecord, MessageTimes};

    /// A channel whose writer sends the message `n` at second `n`.
    struct Channel {
        start: Instant,
        writer: ClientRecord,
    }

    fn seen(ids: &[u64]) -> Vec<SeenMessage> {
        let message = |id: &u64| SeenMessage {
            msgid: format!("1.0-{id}"),
            sender: "ann".into(),
            text: format!("ann says {id}"),
        };
        ids.iter().map(message).collect()
    }

    impl Channel {
        fn with_acknowledged(count: u64) -> Self {
            let start = Instant::now();
            let mut writer = ClientRecord::default();
            for id in 1..=count {
                let sent = start + Duration::from_secs(id);
                writer.times.insert(id, MessageTimes { sent, acknowledged: Some(sent) });
                writer.acknowledged.insert(id, format!("1.0-{id}"));
            }
            Self { start, writer }
        }

        fn member(&self, joined_at_second: f64, received: &[u64]) -> ClientRecord {
            let connection = ConnectionRecord { pod: None, close_reason: None, closed_on_request: false };
            ClientRecord {
                joined_at: Some(self.start + Duration::from_secs_f64(joined_at_second)),
                sessions: vec![seen(received)],
                connection_records: vec![connection],
                ..ClientRecord::default()
            }
        }

        /// Returns the lost and the duplicated messages.
        fn faults(&self, members: &[ClientRecord]) -> [Vec<u64>; 2] {
            let mut faults = DeliveryFaults::default();
            for member in members {
                faults.check_member(&self.writer, member);
            }
            [faults.lost, faults.duplicated].map(Vec::from_iter)
        }
    }

    #[test]
    fn a_message_counts_once_however_many_members_miss_or_repeat_it() {
        let channel = Channel::with_acknowledged(6);
        let members = vec![channel.member(0.0, &[2, 4, 4, 5]); 9];
        assert_eq!(channel.faults(&members), [vec![1, 3, 6], vec![4]]);
    }

    #[test]
    fn a_member_loses_nothing_from_before_its_join_or_after_its_departure() {
        let channel = Channel::with_acknowledged(6);
        let mut departed = channel.member(1.5, &[2, 4]);
        departed.connection_records[0].close_reason = Some("left".into());
        let members = [channel.member(4.5, &[5, 6]), channel.member(6.5, &[]), departed];
        assert_eq!(channel.faults(&members), [vec![3], vec![]]);
    }

    #[test]
    fn an_unacknowledged_message_is_not_lost() {
        let mut channel = Channel::with_acknowledged(3);
        channel.writer.acknowledged.remove(&3);
        assert_eq!(channel.faults(&[channel.member(0.0, &[1, 2])]), [Vec::<u64>::new(), vec![]]);
    }

    #[test]
    fn only_a_full_history_may_lack_the_oldest_messages() {
        let channel = Channel::with_acknowledged(5);
        for (capacity, lost) in [(3, vec![4]), (4, vec![1, 2, 4])] {
            let mut faults = DeliveryFaults::default();
            faults.check_history(&channel.writer, &seen(&[3, 5, 5]), capacity);
            assert_eq!(faults, DeliveryFaults { lost: lost.into_iter().collect(), duplicated: [5].into() });
        }
    }

    #[test]
    fn members_await_the_latest_message_unless_they_joined_later() {
        let channel = Channel::with_acknowledged(3);
        let latest = LatestMessage::of(&channel.writer).unwrap();
        let members = [(0.0, &[1, 2][..]), (0.0, &[1, 2, 3]), (2.5, &[]), (3.5, &[])];
        let awaits =
            members.map(|(joined, received)| latest.is_awaited_by(&channel.member(joined, received)));
        assert_eq!(awaits, [true, false, true, false]);
    }
}
