//! The replay buffer: the latest events of a shard, kept for clients that resume. Cheap to clone.
//!
//! An index finds the events that concern a client. After the loss of a node, thousands of clients resume at
//! once; reading all that was said meanwhile for each of them would take minutes.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

pub use chat_entry::replay_budget::ReplayBudget;

use crate::{
    command::Target,
    common::CommonState,
    event::{Event, EventKind},
    ids::{ChannelId, Position, ShardId, UserId},
    snapshot::RestoreError,
};

/// Maximum number of events in a shard's replay buffer, whatever the resume window says.
pub const MAX_REPLAY_EVENTS: usize = 65_536;
/// A buffer with larger events has fewer.
const BYTES_PER_EVENT: usize = 512;

/// Returns the maximum number of events that a shard keeps, in a room with this many channel shards.
fn share_of_budget(budget: ReplayBudget, shard: ShardId, shards: u16) -> usize {
    let parts = if shard == ShardId::DIRECTORY { 2 } else { shards.clamp(1, 16) };
    (budget.0 as usize / usize::from(parts)).min(MAX_REPLAY_EVENTS)
}

/// The events that a buffer keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplayLimits {
    now_ms: u64,
    pub(crate) window_ms: u64,
    /// How far an event may be ahead of the log's time without being one of a wrong clock.
    pub(crate) lead_ms: u64,
    events: usize,
}

impl ReplayLimits {
    /// `shards` is the number of the room's channel shards; it does not matter for the directory.
    pub(crate) fn of(common: &CommonState, shards: u16) -> Self {
        let (now_ms, window_ms) = (common.time_ms, common.settings.resume_window_ms);
        let share = share_of_budget(common.replay_budget, common.shard, shards);
        let events = if common.level >= ReplayBudget::SINCE { share } else { MAX_REPLAY_EVENTS };
        Self { now_ms, window_ms, lead_ms: 0, events }
    }
}

/// Events per block. A clone copies one pointer per block, and the next push copies at most one
/// block.
const BLOCK: usize = 256;
/// Events of the largest index.
const MAX_INDEXED: usize = 64 * BLOCK;

/// Whom an event concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Concern {
    /// The members of this channel.
    Channel(ChannelId),
    /// The same, but the event only says who came or left.
    Members(ChannelId),
    /// This user, as the one who acted or in another way.
    User(UserId),
    /// Everybody who shares a channel with the user of whom the event is: a change of nick, away status, real
    /// name or account, or the QUIT.
    Acquaintances,
    /// Everybody who may have seen messages that are erased now.
    Erasures,
}

/// An event that concerns a client.
#[derive(Clone, Copy, Debug)]
pub struct Found<'a> {
    pub event: &'a Arc<Event>,
    /// See [`ReplayBuffer::directory_position`].
    pub directory_position: Position,
}

#[derive(Clone, Debug, Default)]
struct Block {
    events: Vec<Arc<Event>>,
    /// For each event, the highest directory position of all events up to it.
    directory_positions: Vec<Position>,
    /// Whether an event changed what others see of a user.
    has_changes: bool,
}

impl Block {
    fn after(previous: Option<&Self>, event: Arc<Event>) -> Self {
        let reached = previous.and_then(Self::directory_position).unwrap_or_default();
        let mut block = Self::default();
        block.push_at(reached, event);
        block
    }

    fn push(&mut self, event: Arc<Event>) {
        self.push_at(self.directory_position().unwrap_or_default(), event);
    }

    fn push_at(&mut self, reached: Position, event: Arc<Event>) {
        self.directory_positions.push(reached.max(event.directory_position));
        self.has_changes |= event.kind.changes_user().is_some();
        self.events.push(event);
    }

    /// That of its last event.
    fn directory_position(&self) -> Option<Position> {
        self.directory_positions.last().copied()
    }
}

/// Finds events by whom they concern. It covers one or more whole blocks.
#[derive(Debug)]
struct Index {
    /// Position of the first event.
    first: Position,
    /// Number of events.
    len: usize,
    /// In order, each with the end of its part of `events`.
    concerns: Vec<(Concern, u32)>,
    /// Their distances from the first one, in order for each concern.
    events: Vec<u16>,
}

impl Index {
    fn of(block: &Block) -> Self {
        let mut entries = Vec::with_capacity(2 * BLOCK);
        for (nth, event) in (0..).zip(&block.events) {
            concerns(event, |concern| entries.push((concern, nth)));
        }
        // The events of each concern stay in order, and a block with few concerns takes few passes.
        entries.sort_by_key(|(concern, _)| *concern);
        entries.dedup();
        let mut index = Self::empty(block.events[0].position, block.events.len(), entries.len());
        entries.into_iter().for_each(|(concern, nth)| index.add(concern, [nth]));
        index
    }

    /// Of this and the events that follow.
    fn with(&self, next: &Self) -> Self {
        let shift = u16::try_from(self.len).expect("indexes have less than MAX_INDEXED events");
        let mut index = Self::empty(self.first, self.len + next.len, self.events.len() + next.events.len());
        let mut parts: Vec<_> = self.parts(0).chain(next.parts(shift)).collect();
        // Two sorted halves: this merges them.
        parts.sort_by_key(|(concern, ..)| *concern);
        for (concern, events, shift) in parts {
            index.add(concern, events.iter().map(|nth| nth + shift));
        }
        index.concerns.shrink_to_fit();
        index
    }

    fn empty(first: Position, len: usize, entries: usize) -> Self {
        Self { first, len, concerns: Vec::new(), events: Vec::with_capacity(entries) }
    }

    /// Concerns must be added in order.
    fn add(&mut self, concern: Concern, events: impl IntoIterator<Item = u16>) {
        self.events.extend(events);
        self.concerns.pop_if(|(last, _)| *last == concern);
        self.concerns.push((concern, u32::try_from(self.events.len()).expect("an event has few concerns")));
    }

    fn parts(&self, shift: u16) -> impl Iterator<Item = (Concern, &[u16], u16)> {
        (0..self.concerns.len()).map(move |at| (self.concerns[at].0, self.part(at), shift))
    }

    fn part(&self, at: usize) -> &[u16] {
        let start = at.checked_sub(1).map_or(0, |before| self.concerns[before].1);
        &self.events[start as usize..self.concerns[at].1 as usize]
    }

    fn end(&self) -> Position {
        Position(self.first.0 + self.len as u64)
    }

    fn position(&self, nth: u16) -> Position {
        Position(self.first.0 + u64::from(nth))
    }

    /// The events after `position` with this concern.
    fn find(&self, position: Position, concern: Concern) -> &[u16] {
        let at = self.concerns.binary_search_by_key(&concern, |(other, _)| *other);
        let events = at.map_or(&[][..], |at| self.part(at));
        &events[events.partition_point(|nth| self.position(*nth) <= position)..]
    }
}

/// Calls a function with everybody whom an event concerns.
fn concerns(event: &Event, mut call: impl FnMut(Concern)) {
    if let Some(actor) = event.actor {
        call(Concern::User(actor));
    }
    match &event.kind {
        EventKind::Joined { channel, .. } | EventKind::Parted { channel, .. } => {
            call(Concern::Members(*channel));
        }
        EventKind::TopicChanged { channel, .. }
        | EventKind::ModeChanged { channel, .. }
        | EventKind::Message { target: Target::Channel { channel, .. }, .. } => {
            call(Concern::Channel(*channel));
        }
        EventKind::Kicked { channel, target, .. } | EventKind::Invited { channel, target, .. } => {
            call(Concern::Channel(*channel));
            call(Concern::User(*target));
        }
        EventKind::Message { target: Target::User { user }, .. } => call(Concern::User(*user)),
        EventKind::Settings { topics, .. } => {
            topics.iter().for_each(|(channel, _)| call(Concern::Channel(*channel)));
        }
        EventKind::Forgotten { user, channels } => {
            call(Concern::User(*user));
            channels.iter().for_each(|channel| call(Concern::Members(*channel)));
        }
        EventKind::UserModesChanged { user, .. } => call(Concern::User(*user)),
        EventKind::MessagesErased { .. } => call(Concern::Erasures),
        kind if kind.changes_user().is_some() => call(Concern::Acquaintances),
        _ => {}
    }
}

#[derive(Clone, Debug)]
pub struct ReplayBuffer {
    /// All blocks but the last hold [`BLOCK`] events.
    blocks: VecDeque<Arc<Block>>,
    /// Of all blocks but the last. Those of the same size are merged, so that few have to be searched.
    indexes: VecDeque<Arc<Index>>,
    /// Slots of the first block whose events were evicted.
    skipped: usize,
    len: usize,
    bytes: usize,
    /// Position of the oldest event; in an empty buffer, of the next event.
    oldest: Position,
}

impl ReplayBuffer {
    pub(crate) fn starting_at(oldest: Position) -> Self {
        Self { blocks: VecDeque::new(), indexes: VecDeque::new(), skipped: 0, len: 0, bytes: 0, oldest }
    }

    /// Restores the buffer from a snapshot. `events` are those from `oldest` to `newest`, without
    /// gaps.
    pub(crate) fn refill(
        oldest: Position,
        events: Vec<Arc<Event>>,
        newest: Position,
    ) -> Result<Self, RestoreError> {
        if oldest == Position(0) {
            return Err(RestoreError::Contradiction("the replay buffer begins before the first event"));
        }
        let mut replay_buffer = Self::starting_at(oldest);
        for event in events {
            if event.position != replay_buffer.next() {
                return Err(RestoreError::Contradiction("the replay buffer has a gap"));
            }
            replay_buffer.push(event);
        }
        if replay_buffer.next().0.checked_sub(1) != Some(newest.0) {
            return Err(RestoreError::Contradiction(
                "the replay buffer does not end at the snapshot's position",
            ));
        }
        Ok(replay_buffer)
    }

    /// Position of the next event.
    fn next(&self) -> Position {
        Position(self.oldest.0.saturating_add(self.len as u64))
    }

    /// Adds an event, whose position must follow that of the last one.
    pub(crate) fn push(&mut self, event: Arc<Event>) {
        debug_assert_eq!(event.position, self.next(), "positions have no gaps");
        self.bytes += weight(&event);
        self.len += 1;
        match self.blocks.back_mut() {
            Some(block) if block.events.len() < BLOCK => Arc::make_mut(block).push(event),
            last => {
                let block = Block::after(last.as_deref().map(Arc::as_ref), event);
                self.index_last();
                self.blocks.push_back(Arc::new(block));
            }
        }
    }

    /// Indexes the last block, which is full.
    fn index_last(&mut self) {
        let Some(block) = self.blocks.back() else { return };
        let mut index = Index::of(block);
        while let Some(last) =
            self.indexes.pop_back_if(|last| last.len == index.len && last.len < MAX_INDEXED)
        {
            index = last.with(&index);
        }
        self.indexes.push_back(Arc::new(index));
    }

    /// Evicts the oldest event if the buffer is over a limit. Call this until it returns none.
    pub(crate) fn pop_expired(&mut self, limits: ReplayLimits) -> Option<Arc<Event>> {
        let ReplayLimits { now_ms, window_ms, lead_ms, events } = limits;
        let time_ms = self.get(self.oldest)?.time_ms;
        // An event from the future has the time of a clock that was wrong.
        let is_recent = time_ms.abs_diff(time_ms.clamp(now_ms, now_ms.saturating_add(lead_ms))) <= window_ms;
        if is_recent && self.len <= events && self.bytes <= events * BYTES_PER_EVENT {
            return None;
        }
        self.pop_oldest()
    }

    pub(crate) fn pop_oldest(&mut self) -> Option<Arc<Event>> {
        let event = Arc::clone(self.get(self.oldest)?);
        self.bytes -= weight(&event);
        self.len -= 1;
        self.skipped += 1;
        self.oldest = Position(event.position.0 + 1);
        if self.skipped == self.blocks[0].events.len() {
            self.blocks.pop_front();
            self.skipped = 0;
            let oldest = self.oldest;
            self.indexes.pop_front_if(|index| index.end() <= oldest);
        }
        Some(event)
    }

    /// Replaces these events by ones that say nothing.
    pub(crate) fn erase(&mut self, is_erased: impl Fn(&Event) -> bool) {
        let found = self.after(Position(0)).filter(|event| is_erased(event));
        for position in found.map(|event| event.position).collect::<Vec<_>>() {
            self.erase_at(position);
        }
    }

    /// The same for the event at this position, if it is still here.
    pub(crate) fn erase_at(&mut self, position: Position) {
        if self.get(position).is_none() {
            return;
        }
        let slot = self.slot_after(position) - 1;
        let event = &mut Arc::make_mut(&mut self.blocks[slot / BLOCK]).events[slot % BLOCK];
        let blank = Event { actor: None, kind: EventKind::Erased, ..**event };
        self.bytes = self.bytes - weight(event) + weight(&blank);
        *event = Arc::new(blank);
    }

    /// Position of the oldest event; in an empty buffer, of the next event.
    pub fn oldest(&self) -> Position {
        self.oldest
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// The [`weight`] of its events, which is more than their encoded size.
    pub(crate) fn weight(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, position: Position) -> Option<&Arc<Event>> {
        let offset = usize::try_from(position.0.checked_sub(self.oldest.0)?).ok()?;
        if offset >= self.len {
            return None;
        }
        let slot = self.skipped + offset;
        self.blocks.get(slot / BLOCK)?.events.get(slot % BLOCK)
    }

    /// The directory position that somebody has reached who has seen everything up to this event: the highest one
    /// that had to be delivered before an event up to it.
    pub fn directory_position(&self, position: Position) -> Option<Position> {
        self.get(position)?;
        let slot = self.slot_after(position) - 1;
        Some(self.blocks[slot / BLOCK].directory_positions[slot % BLOCK])
    }

    /// The events after `position`, oldest first. Iterating from the back gives the newest first.
    pub fn after(&self, position: Position) -> impl DoubleEndedIterator<Item = &Arc<Event>> {
        (self.slot_after(position)..self.skipped + self.len)
            .map(|slot| &self.blocks[slot / BLOCK].events[slot % BLOCK])
    }

    fn slot_after(&self, position: Position) -> usize {
        let offset = (position.0 + 1).saturating_sub(self.oldest.0);
        self.skipped + usize::try_from(offset).unwrap_or(usize::MAX).min(self.len)
    }

    /// Whether an event after `after` and up to `up_to` changed what others see of a user.
    pub fn has_change(&self, after: Position, up_to: Position) -> bool {
        let (mut slot, end) = (self.slot_after(after), self.slot_after(up_to));
        while slot < end {
            let (block, next) = (&self.blocks[slot / BLOCK], end.min((slot / BLOCK + 1) * BLOCK));
            let mut events = block.events[slot % BLOCK..].iter().take(next - slot);
            if block.has_changes && events.any(|event| event.kind.changes_user().is_some()) {
                return true;
            }
            slot = next;
        }
        false
    }

    /// The events after `position` that concern any of these, oldest first. Reads little else.
    pub fn concerning(&self, position: Position, concerned: &BTreeSet<Concern>) -> Vec<Found<'_>> {
        let mut positions = BTreeSet::new();
        for index in self.indexes_after(position) {
            let found = concerned.iter().flat_map(|concern| index.find(position, *concern));
            positions.extend(found.map(|nth| index.position(*nth)));
        }
        // The last block has no index.
        for event in self.blocks.back().into_iter().flat_map(|block| &block.events) {
            concerns(event, |concern| {
                if concerned.contains(&concern) {
                    positions.insert(event.position);
                }
            });
        }
        let first = self.oldest.max(Position(position.0 + 1));
        let found = positions.range(first..).map(|position| {
            let slot = self.slot_after(*position) - 1;
            let block = &self.blocks[slot / BLOCK];
            Found {
                event: &block.events[slot % BLOCK],
                directory_position: block.directory_positions[slot % BLOCK],
            }
        });
        found.collect()
    }

    /// Whether more events after `position` have this concern, without reading them. The newest are not counted,
    /// up to [`BLOCK`] of them.
    pub fn has_more_than(&self, limit: usize, position: Position, concern: Concern) -> bool {
        let position = position.max(Position(self.oldest.0.saturating_sub(1)));
        let found = self.indexes_after(position).map(|index| index.find(position, concern).len());
        found.sum::<usize>() > limit
    }

    /// The indexes with events after `position`.
    fn indexes_after(&self, position: Position) -> impl Iterator<Item = &Arc<Index>> {
        self.indexes.iter().rev().take_while(move |index| index.end().0 > position.0 + 1)
    }

    /// Like [`Self::after`], but fails with the position of the oldest event if some were evicted.
    pub fn since(
        &self,
        position: Position,
    ) -> Result<impl DoubleEndedIterator<Item = &Arc<Event>>, Position> {
        if position.0 + 1 < self.oldest.0 { Err(self.oldest) } else { Ok(self.after(position)) }
    }
}

/// Estimated size of an event in bytes: its text and a fixed share for the rest. Part of the state
/// machine, because it decides which events are evicted.
pub(crate) fn weight(event: &Event) -> usize {
    const FRAME: usize = 160;
    FRAME
        + match &event.kind {
            EventKind::Message { message, .. } => {
                message.text.len() + message.tags.len() + message.prefix.len() + message.to_nick.len()
            }
            EventKind::Joined { prefix, real_name, .. } => prefix.len() + real_name.len(),
            EventKind::Parted { prefix, reason, .. } => prefix.len() + reason.as_ref().map_or(0, String::len),
            EventKind::Kicked { prefix, reason, .. } => prefix.len() + reason.len(),
            EventKind::TopicChanged { prefix, topic, .. } => prefix.len() + topic.len(),
            EventKind::AwayChanged { prefix, message, .. } => {
                prefix.len() + message.as_ref().map_or(0, String::len)
            }
            EventKind::Closing { prefix, reason, .. } | EventKind::NickReleased { prefix, reason, .. } => {
                prefix.len() + reason.len()
            }
            EventKind::ModeChanged { prefix, changes, .. } => prefix.len() + 64 * changes.len(),
            EventKind::Forgotten { channels, .. } => 24 * channels.len(),
            EventKind::Settings { topics, .. } => topics.iter().map(|(_, topic)| 24 + topic.len()).sum(),
            EventKind::NodeRegistered { detached, .. } | EventKind::NodeDropped { detached, .. } => {
                8 * detached.len()
            }
            _ => 64,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn channel(n: u64) -> ChannelId {
        ChannelId { shard: ShardId(1), created: Position(n), nth: 0 }
    }

    /// Events of seven users and five channels that follow no simple pattern.
    fn event(n: u64) -> Arc<Event> {
        let random = |below: u64, seed: u64| {
            n.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23 + seed as u32) % below
        };
        let (user, channel) = (UserId(random(7, 1)), channel(random(5, 2)));
        let kind = match random(5, 3) {
            0 => EventKind::Forgotten { user, channels: vec![channel] },
            1 => EventKind::AwayChanged { user, prefix: "a!b@c".into(), message: None },
            2 => EventKind::Invited {
                channel,
                name: "#a".into(),
                prefix: "a!b@c".into(),
                target: user,
                target_nick: String::new(),
            },
            3 => EventKind::Settings { revision: n, topics: vec![(channel, String::new())] },
            _ => EventKind::Erased,
        };
        let actor = (random(3, 4) == 0).then_some(UserId(random(7, 5)));
        Arc::new(Event {
            position: Position(n),
            time_ms: n,
            directory_position: Position(random(900, 6)),
            actor,
            kind,
        })
    }

    #[test]
    fn a_change_is_found_between_the_positions_that_enclose_it() {
        let mut replay_buffer = ReplayBuffer::starting_at(Position(1));
        for n in 1..=1_500 {
            let message = None;
            let kind = match n {
                10 | 1_200 => EventKind::AwayChanged { user: UserId(1), prefix: "a!b@c".into(), message },
                _ => EventKind::Erased,
            };
            replay_buffer.push(Arc::new(Event { kind, ..Event::clone(&event(n)) }));
        }
        for after in [0, 9, 10, 255, 256, 1_024, 1_199, 1_200, 1_500] {
            for up_to in [0, 9, 10, 256, 257, 1_199, 1_200, 1_280, 1_500, 2_000] {
                let expected = [10, 1_200].iter().any(|change| (after + 1..=up_to).contains(change));
                let found = replay_buffer.has_change(Position(after), Position(up_to));
                assert_eq!(found, expected, "after {after}, up to {up_to}");
            }
        }
    }

    #[test]
    fn the_index_finds_what_a_search_of_all_events_finds() {
        const EVENTS: u64 = 40_000;
        let mut replay_buffer = ReplayBuffer::starting_at(Position(1));
        (1..=EVENTS).for_each(|n| replay_buffer.push(event(n)));
        let limits = ReplayLimits { now_ms: 400, window_ms: 100, lead_ms: 0, events: MAX_REPLAY_EVENTS };
        while replay_buffer.pop_expired(limits).is_some() {}
        assert_eq!(replay_buffer.oldest(), Position(300));
        assert!(replay_buffer.indexes.len() < 10, "{} indexes", replay_buffer.indexes.len());
        let concerned = [
            Concern::User(UserId(3)),
            Concern::Members(channel(4)),
            Concern::Channel(channel(2)),
            Concern::Acquaintances,
        ];
        for count in 0..=concerned.len() {
            let concerned = BTreeSet::from_iter(concerned[..count].iter().copied());
            for position in [0, 299, 300, 511, 512, 600, 1_279, 1_280, 9_999, 39_800, EVENTS, 50_000] {
                let mut reached = Position(0);
                let mut expected = Vec::new();
                for event in (1..=EVENTS).map(event) {
                    reached = reached.max(event.directory_position);
                    let mut is_found = false;
                    concerns(&event, |concern| is_found |= concerned.contains(&concern));
                    is_found &= event.position >= replay_buffer.oldest() && event.position.0 > position;
                    expected.extend(is_found.then_some((event.position, reached)));
                }
                let found = replay_buffer.concerning(Position(position), &concerned);
                let found: Vec<_> =
                    found.iter().map(|found| (found.event.position, found.directory_position)).collect();
                assert_eq!(found, expected, "{concerned:?} after {position}");
                if let [concern] = Vec::from_iter(concerned.iter().copied())[..] {
                    let is_more = |limit| replay_buffer.has_more_than(limit, Position(position), concern);
                    assert!(!is_more(found.len()), "{position}");
                    assert!(found.len() <= BLOCK || is_more(found.len() - BLOCK), "{position}");
                }
                assert_eq!(expected.is_empty(), count == 0 || position >= EVENTS);
            }
        }
    }
}
