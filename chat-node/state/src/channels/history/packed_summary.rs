//! The compact encoding of the summary of a direct conversation. A typical summary takes about 15 bytes.
//!
//! The encoding omits whatever follows from the conversation's key or from other fields. It is a sequence of
//! varints:
//!
//! 1. The [`Header`].
//! 2. A bit set of the flags below, plus the number of further runs times [`RUN_COUNT_UNIT`].
//! 3. The runs, with positions and times as differences.
//! 4. The optional fields, in the order of their flags.

use std::{collections::VecDeque, sync::Arc};

use chat_entry::conversation::Lane;
use chat_protocol::name::nick_of;

use super::{
    MessageStamp,
    conversation_summary::{LastMessage, MessageRun, Summary, bloom_filter_bits},
    packed_map::{put, take},
};
use crate::ids::{PersonId, Position};

/// The second participant of the key wrote the latest message.
const LATEST_IS_BY_SECOND: u64 = 1;
const FIRST_IS_OWNER: u64 = 1 << 1;
const SECOND_IS_OWNER: u64 = 1 << 2;
/// Both participants have a latest message.
const HAS_TWO_AUTHORS: u64 = 1 << 3;
/// The first message of the lane has been removed.
const HAS_REMOVED: u64 = 1 << 4;
/// The encoding includes the stamp of the latest message and all nicks. Without this flag, the latest message
/// is the end of the last run, and the participants have their default nicks.
const HAS_DETAILS: u64 = 1 << 5;
const RUN_COUNT_UNIT: u64 = 1 << 6;

/// The fields of a summary that the indexes need. They come first, so that they are cheap to decode.
#[derive(Clone, Copy)]
pub(super) struct Header {
    /// The timestamp of the latest message in the oldest run.
    pub(super) expiry_ms: u64,
    pub(super) bytes: u64,
}

impl Header {
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        take(&mut bytes).map(|(expiry_ms, bytes)| Self { expiry_ms, bytes })
    }
}

/// The participants and the lane of a direct conversation. The encoding of its summary depends on them.
#[derive(Clone, Copy)]
pub(super) struct DirectLane {
    pub(super) first: PersonId,
    pub(super) second: PersonId,
    pub(super) lane: Lane,
}

/// The latest message of one author, as it is decoded. An empty nick stands for the default nick.
#[derive(Clone, Copy)]
pub(super) struct PackedMessage<'a> {
    pub(super) stamp: MessageStamp,
    pub(super) from_nick: &'a str,
    pub(super) to_nick: &'a str,
}

/// A decoded summary whose nicks still refer to the encoded bytes.
pub(super) struct Decoded<'a> {
    /// The summary, without its latest messages and its redacted messages.
    summary: Summary,
    pub(super) newest: [Option<PackedMessage<'a>>; 2],
}

impl Decoded<'_> {
    pub(super) fn into_summary(self) -> Summary {
        let to_owned = |PackedMessage { stamp, from_nick, to_nick }| LastMessage {
            stamp,
            // The default value needs no allocation.
            prefix: if from_nick.is_empty() { Arc::default() } else { from_nick.into() },
            to_nick: to_nick.to_owned(),
        };
        Summary { newest: self.newest.into_iter().flatten().map(to_owned).collect(), ..self.summary }
    }
}

/// Returns the stamp that the last message of the last run has, if `author` wrote it.
fn end_stamp(last_run: &MessageRun, last_number: u64, author: PersonId) -> MessageStamp {
    MessageStamp { at: last_run.last, number: last_number, time_ms: last_run.newest_ms, author: Some(author) }
}

impl DirectLane {
    /// Returns the participant who is not `person`, or `person` in a conversation with oneself.
    pub(super) fn peer_of(self, person: PersonId) -> PersonId {
        if person == self.first { self.second } else { self.first }
    }

    /// Encodes a summary, except its redacted messages. Returns `None` if the summary has no messages.
    ///
    /// `is_default_nick` tells whether a nick can be omitted, because it is the participant's default nick.
    pub(super) fn encode(
        self,
        summary: &Summary,
        mut is_default_nick: impl FnMut(PersonId, &str) -> bool,
    ) -> Option<Vec<u8>> {
        let (first_run, last_run) = (summary.runs.front()?, summary.runs.back()?);
        let latest = summary.newest.first()?;
        let is_by_second = latest.stamp.author == Some(self.second);
        let author = if is_by_second { self.second } else { self.first };
        let end = end_stamp(last_run, summary.last_number, author);
        let mut nicks = [[""; 2]; 2];
        let mut sender = author;
        for (message, nicks) in summary.newest.iter().zip(&mut nicks) {
            let recipient = self.peer_of(sender);
            *nicks =
                [(sender, nick_of(&message.prefix)), (recipient, &message.to_nick)].map(|(person, nick)| {
                    if nick.is_empty() || is_default_nick(person, nick) { "" } else { nick }
                });
            sender = recipient;
        }
        let has_details = latest.stamp != end || nicks != [[""; 2]; 2];
        let removed = summary.first_number().wrapping_sub(self.lane.first_number());
        let is_owner = |person: PersonId| person.guest().is_some_and(|user| summary.owners.contains(&user));
        let flags = [
            (LATEST_IS_BY_SECOND, is_by_second),
            (FIRST_IS_OWNER, is_owner(self.first)),
            (SECOND_IS_OWNER, is_owner(self.second)),
            (HAS_TWO_AUTHORS, summary.newest.len() > 1),
            (HAS_REMOVED, removed != 0),
            (HAS_DETAILS, has_details),
        ];
        let flags: u64 = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum();

        let mut bytes = Vec::with_capacity(64);
        let further_runs = summary.runs.len() as u64 - 1;
        put(&mut bytes, &(first_run.newest_ms, summary.bytes(), flags + further_runs * RUN_COUNT_UNIT));
        put(&mut bytes, &(first_run.first, first_run.last.0 - first_run.first.0, first_run.count));
        for (previous, run) in summary.runs.iter().zip(summary.runs.iter().skip(1)) {
            let gap = run.first.0.wrapping_sub(previous.last.0);
            let later_ms = run.newest_ms.wrapping_sub(previous.newest_ms);
            put(&mut bytes, &(gap, run.last.0 - run.first.0, run.count, later_ms, run.bytes));
        }
        if let Some(earlier) = summary.newest.get(1) {
            put(&mut bytes, &distance(&earlier.stamp, &end));
        }
        if removed != 0 {
            put(&mut bytes, &removed);
        }
        if has_details {
            put(&mut bytes, &(distance(&latest.stamp, &end), nicks));
        }
        Some(bytes)
    }

    /// Decodes what [`Self::encode`] returned. Returns `None` if `bytes` is malformed.
    pub(super) fn decode(self, mut bytes: &[u8]) -> Option<Decoded<'_>> {
        let bytes = &mut bytes;
        let (expiry_ms, total_bytes, flags): (u64, u64, u64) = take(bytes)?;
        let has = |flag: u64| flags & flag != 0;
        let author = if has(LATEST_IS_BY_SECOND) { self.second } else { self.first };
        let peer = self.peer_of(author);
        let authors =
            bloom_filter_bits(author) | if has(HAS_TWO_AUTHORS) { bloom_filter_bits(peer) } else { 0 };

        let (first, span, count): (Position, u64, u64) = take(bytes)?;
        let last = Position(first.0.checked_add(span)?);
        let mut run = MessageRun { first, last, count, bytes: total_bytes, newest_ms: expiry_ms, authors };
        let mut runs = VecDeque::from([run]);
        let mut total_count = count;
        for _ in 0..flags / RUN_COUNT_UNIT {
            let (gap, span, count, later_ms, run_bytes): (u64, u64, u64, u64, u64) = take(bytes)?;
            let first = Position(run.last.0.wrapping_add(gap));
            let last = Position(first.0.checked_add(span)?);
            let newest_ms = run.newest_ms.wrapping_add(later_ms);
            run = MessageRun { first, last, count, bytes: run_bytes, newest_ms, authors };
            runs.push_back(run);
            runs[0].bytes = runs[0].bytes.checked_sub(run_bytes)?;
            total_count = total_count.checked_add(count)?;
        }

        let earlier = if has(HAS_TWO_AUTHORS) { Some(take(bytes)?) } else { None };
        let removed: u64 = if has(HAS_REMOVED) { take(bytes)? } else { 0 };
        let (latest, nicks): (_, [[&str; 2]; 2]) =
            if has(HAS_DETAILS) { take(bytes)? } else { Default::default() };

        let last_number = (self.lane.first_number() - 1).wrapping_add(removed).wrapping_add(total_count);
        let message = |distance, author, [from_nick, to_nick]: [_; 2]| PackedMessage {
            stamp: stamp_before(&end_stamp(&run, last_number, author), distance),
            from_nick,
            to_nick,
        };
        let owners = [(FIRST_IS_OWNER, self.first), (SECOND_IS_OWNER, self.second)].into_iter();
        let owners = owners.filter(|(flag, _)| has(*flag)).filter_map(|(_, owner)| owner.guest()).collect();
        Some(Decoded {
            summary: Summary { last_number, owners, runs, newest: Vec::new(), redacted: None },
            newest: [
                Some(message(latest, author, nicks[0])),
                earlier.map(|earlier| message(earlier, peer, nicks[1])),
            ],
        })
    }
}

/// Returns how far `stamp` lies before `end`, in positions, sequence numbers and milliseconds.
fn distance(stamp: &MessageStamp, end: &MessageStamp) -> [u64; 3] {
    [
        end.at.0.wrapping_sub(stamp.at.0),
        end.number.wrapping_sub(stamp.number),
        end.time_ms.wrapping_sub(stamp.time_ms),
    ]
}

/// The inverse of [`distance`].
fn stamp_before(end: &MessageStamp, [positions, numbers, ms]: [u64; 3]) -> MessageStamp {
    MessageStamp {
        at: Position(end.at.0.wrapping_sub(positions)),
        number: end.number.wrapping_sub(numbers),
        time_ms: end.time_ms.wrapping_sub(ms),
        author: end.author,
    }
}
