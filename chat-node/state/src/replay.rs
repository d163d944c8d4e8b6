//! Replay: finds the events that a client missed while it was disconnected.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    channels::{ChannelShard, Forgotten, Member, Ranks},
    command::{MemberPrefix, ModeChange, Target},
    directory::{Directory, is_mailbox},
    event::{Event, EventKind},
    ids::{ChannelId, Position, ShardId, UserId},
    replay_buffer::{Concern, Found},
};

/// Channels with more members are large: what is said about their members costs a line for each of the others.
pub const LARGE_CHANNEL: usize = 1_000;
/// If clearly more people came to or left a large channel, a replay does not show them.
const MAX_SHOWN_IN_LARGE: usize = 1_000;

#[derive(Clone, Debug, PartialEq)]
pub struct Replay {
    pub gaps: Vec<Gap>,
    /// In the order in which the client is to be shown them.
    pub events: Vec<Replayed>,
    /// Users that were forgotten in a shared channel and whose nick is not released yet: their QUIT
    /// is still to come.
    pub pending_quits: BTreeSet<UserId>,
    /// Number of events that were read: those that concern the user, whether they are shown or not.
    pub read: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Replayed {
    pub shard: ShardId,
    pub event: Arc<Event>,
    /// Directory position that the client has reached when it is shown this event. The names in the
    /// line are those at that position.
    pub directory_at: Position,
}

/// Events that the client missed and that were evicted from the replay buffer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// In a channel that the user was in when the replay begins; it may have left since. `oldest`
    /// is the position of the oldest event in the shard's replay buffer.
    Channel { channel: ChannelId, name: Arc<str>, oldest: Position },
    /// Direct messages, invitations, or the event by which the user left a channel. In the
    /// directory, the user's own nick change.
    Direct { shard: ShardId, oldest: Position },
}

/// The events that `user` missed after the positions in `seen`. The client has seen nothing of a
/// shard that `seen` does not name. Every state machine must have been applied up to its position
/// in `seen`.
///
/// Events that are still in the replay buffers are replayed exactly:
/// - Channel events, direct messages with own echoes, TAGMSG and STATUSMSG are shown if the user
///   was a member (of the required rank) at that position. This is found by going back from the
///   current membership.
/// - Changes of nick, away status, real name and account are shown if the two users shared a channel at that
///   point of the merged order. A QUIT (`NickReleased`) is shown if they shared one when a shard
///   forgot the user who left.
/// - A gap in a channel is reported only if an event of *that channel* was evicted, not because the
///   window moved past a quiet client. The QUIT of a member counts as such an event if it was
///   evicted and the client had passed only the `Forgotten` event before it, which clients do not
///   see.
/// - Who came to or left a large channel is not shown if they were many.
///
/// Where the answer is not known any more, these rules apply:
/// - A node may deliver a nick change before a JOIN whose proposer had not seen the change yet.
///   Such a change counts as after the JOIN, unless the client names the change or a later
///   directory position. With such a JOIN, the client is told a position to name
///   ([`names_changed`]).
/// - A QUIT whose `Forgotten` event was evicted is shown. If the QUIT itself was evicted, it is
///   known only for the last 1,024 users who left.
/// - A gap in a channel that has ended since is reported as long as the event by which the user
///   left the channel is in the replay buffer. After that, the leave itself is reported as missing.
/// - A gap is not reported if it held only an invitation in a shard where the user never acted, or
///   only own messages to a channel from outside.
///
/// The streams are merged by time, but within the order of the log: an event comes after the
/// directory events that its proposer had seen, and a `NickReleased` after the `Forgotten` events
/// that it names.
pub fn replay<'a>(
    user: UserId,
    directory: &'a Directory,
    shards: impl IntoIterator<Item = &'a ChannelShard>,
    seen: &BTreeMap<ShardId, Position>,
) -> Replay {
    let (mut view, mut gaps) = View::before_replay(user, directory, shards, seen);
    let read = view.changes.len() + view.shards.values().map(|view| view.events.len()).sum::<usize>();
    #[cfg(feature = "mutations")]
    let read = if crate::known_bugs::is_active(crate::known_bugs::Mutation::ReplayReadsAll) {
        view.shards.values().map(|view| view.shard.replay_buffer().len()).sum()
    } else {
        read
    };
    let events = view.merge();
    // Report this gap only if the client would not recognise itself in the replayed lines. A client
    // that was disconnected for long and missed nothing gets no gap.
    if view.is_own_change_evicted(directory)
        && events.iter().any(|replayed| replayed.event.actor == Some(user))
    {
        gaps.insert(Gap::Direct { shard: ShardId::DIRECTORY, oldest: directory.replay_buffer().oldest() });
    }
    view.add_forgotten_before(directory);
    Replay { gaps: gaps.into_iter().collect(), events, pending_quits: view.pending_quits, read }
}

/// The gaps that [`replay`] reports.
pub fn gaps<'a>(
    user: UserId,
    directory: &'a Directory,
    shards: &'a [ChannelShard],
    seen: &BTreeMap<ShardId, Position>,
) -> Vec<Gap> {
    let (view, gaps) = View::before_replay(user, directory, shards, seen);
    if view.is_own_change_evicted(directory) {
        return replay(user, directory, shards, seen).gaps;
    }
    gaps.into_iter().collect()
}

/// Whether others saw a change of a user between two directory positions, or may have seen one that
/// was evicted.
pub fn names_changed(directory: &Directory, after: Position, up_to: Position) -> bool {
    let replay_buffer = directory.replay_buffer();
    after.0 + 1 < replay_buffer.oldest().0 || replay_buffer.has_change(after, up_to)
}

/// Whether so many people came and went in a large channel that a replay leaves them out.
fn is_busy(shard: &ChannelShard, channel: ChannelId, after: Position) -> bool {
    let is_large = shard.channel(channel).is_some_and(|channel| channel.members.len() > LARGE_CHANNEL);
    is_large && shard.replay_buffer().has_more_than(MAX_SHOWN_IN_LARGE, after, Concern::Members(channel))
}

/// Whether a name change or the QUIT of a user who left the channel may have been evicted.
fn is_leaver_change_evicted(directory: &Directory, user: UserId, shown: Position) -> bool {
    last_evicted_change_of(directory, user).is_none_or(|last_evicted_change| last_evicted_change > shown)
}

/// The newest name change of a user that was evicted; none if the user is gone.
fn last_evicted_change_of(directory: &Directory, user: UserId) -> Option<Position> {
    let known = directory.user(user).or_else(|| directory.closing_user(user).map(|closing| &closing.user));
    known.map(|user| user.last_evicted_change)
}

/// The user's membership of a channel at the current point of the replay.
#[derive(Clone, Copy)]
struct ReplayMember(Member);

impl ReplayMember {
    fn joined(operator: bool) -> Self {
        let ranks = Ranks::only(operator.then_some(MemberPrefix::Operator));
        Self(Member { ranks, joined: Position(0), joined_directory_position: Position(0) })
    }
}

/// The beginning or the end of a membership.
struct Change {
    position: Position,
    is_in: bool,
}

struct ShardView<'a> {
    shard: &'a ChannelShard,
    after: Position,
    /// The events after that position that concern the user or a channel that it was in.
    events: Vec<Found<'a>>,
    /// Position that the replay has reached: that before the next of these events.
    cursor: Position,
    /// Memberships of the users that the directory's events name, in order.
    changes: BTreeMap<(UserId, ChannelId), Vec<Change>>,
}

/// The user's view at the current point of the replay.
struct View<'a> {
    user: UserId,
    /// Directory position from which the replay begins.
    directory_seen: Position,
    /// The directory's events after that position that may have to be shown.
    changes: Vec<Found<'a>>,
    shards: BTreeMap<ShardId, ShardView<'a>>,
    membership: BTreeMap<ChannelId, ReplayMember>,
    /// Users that were forgotten in a shared channel and whose QUIT is still to come.
    pending_quits: BTreeSet<UserId>,
}

/// The memberships that an event begins (`true`) or ends (`false`).
fn membership_changes(event: &Event) -> Vec<(UserId, ChannelId, bool)> {
    match (&event.kind, event.actor) {
        (EventKind::Joined { channel, .. }, Some(actor)) => vec![(actor, *channel, true)],
        (EventKind::Parted { channel, .. }, Some(actor)) => vec![(actor, *channel, false)],
        (EventKind::Kicked { channel, target, .. }, _) => vec![(*target, *channel, false)],
        (EventKind::Forgotten { user, channels }, _) => {
            channels.iter().map(|channel| (*user, *channel, false)).collect()
        }
        _ => Vec::new(),
    }
}

impl<'a> View<'a> {
    /// The view of a client that has seen this much, and the gaps since then.
    fn before_replay(
        user: UserId,
        directory: &'a Directory,
        shards: impl IntoIterator<Item = &'a ChannelShard>,
        seen: &BTreeMap<ShardId, Position>,
    ) -> (Self, BTreeSet<Gap>) {
        let shards: Vec<&ChannelShard> = shards.into_iter().collect();
        let seen_of = |shard: ShardId| seen.get(&shard).copied().unwrap_or_default();
        // The client missed no directory events from before the user was opened, and none that precede
        // an event that it has seen: if they had been for this user, it would have seen them too.
        let behind_seen = shards
            .iter()
            .filter_map(|shard| shard.replay_buffer().directory_position(seen_of(shard.shard())));
        let directory_seen = behind_seen.fold(seen_of(ShardId::DIRECTORY).max(Position(user.0)), Ord::max);
        let concerned = BTreeSet::from([Concern::Acquaintances, Concern::User(user)]);
        let mut view = Self {
            user,
            directory_seen,
            changes: directory.replay_buffer().concerning(directory_seen, &concerned),
            shards: BTreeMap::new(),
            membership: BTreeMap::new(),
            pending_quits: BTreeSet::new(),
        };
        let changed = view.changes.iter().filter_map(|found| found.event.kind.changes_user()).collect();
        let mut gaps = BTreeSet::new();
        for shard in shards {
            view.rewind(shard, seen_of(shard.shard()), &changed);
        }
        for shard in view.shards.values() {
            view.find_gaps(directory, shard, &mut gaps);
        }
        (view, gaps)
    }

    /// Whether a change of the user's own name is missing in the replay.
    fn is_own_change_evicted(&self, directory: &Directory) -> bool {
        last_evicted_change_of(directory, self.user).is_some_and(|last| last > self.directory_seen)
    }

    /// Goes back from the current membership to that after the event at `after`. `changed` are the users whom
    /// the directory's events name.
    fn rewind(&mut self, shard: &'a ChannelShard, after: Position, changed: &BTreeSet<UserId>) {
        for id in shard.channels_of(self.user) {
            if let Some(member) = shard.channel(id).and_then(|channel| channel.member(self.user)) {
                self.membership.insert(id, ReplayMember(*member));
            }
        }
        let replay_buffer = shard.replay_buffer();
        let mut concerned = BTreeSet::from([Concern::User(self.user)]);
        let own = replay_buffer.concerning(after, &concerned);
        let left = own.iter().flat_map(|found| membership_changes(found.event));
        let left = left.filter(|(who, ..)| *who == self.user).map(|(_, channel, _)| channel);
        for channel in shard.channels_of(self.user).chain(left) {
            concerned.insert(Concern::Channel(channel));
            if !is_busy(shard, channel, after) {
                concerned.insert(Concern::Members(channel));
            }
        }
        let events = replay_buffer.concerning(after, &concerned);
        let mut changes: BTreeMap<(UserId, ChannelId), Vec<Change>> = BTreeMap::new();
        for Found { event, .. } in events.iter().rev() {
            for (who, channel, is_in) in membership_changes(event) {
                if who == self.user {
                    if is_in {
                        self.membership.remove(&channel);
                    } else if let Some(member) = shard.departed(event.position) {
                        self.membership.insert(channel, ReplayMember(*member));
                    }
                } else if changed.contains(&who) {
                    changes
                        .entry((who, channel))
                        .or_default()
                        .push(Change { position: event.position, is_in });
                }
            }
            self.apply_mode_change(event, true);
        }
        for list in changes.values_mut() {
            list.reverse();
        }
        let cursor = before_next(events.first(), shard);
        self.shards.insert(shard.shard(), ShardView { shard, after, events, cursor, changes });
    }

    /// Finds the gaps, among them those of the channels that the user was in when the replay
    /// begins.
    fn find_gaps(&self, directory: &Directory, view: &ShardView<'_>, gaps: &mut BTreeSet<Gap>) {
        let ShardView { shard, after, .. } = *view;
        let directory_seen = self.directory_seen;
        let oldest = shard.replay_buffer().oldest();
        let oldest_name = directory.replay_buffer().oldest();
        let quits: Vec<&Forgotten> =
            directory.evicted_releases(directory_seen).filter_map(|user| shard.forgotten(user)).collect();
        for (id, ReplayMember(own)) in self.membership.iter().filter(|(id, _)| id.shard == shard.shard()) {
            let events_evicted =
                shard.last_evicted_in_channel(*id).is_some_and(|last| last > after && last >= own.joined);
            let shown = directory_seen.max(own.joined_directory_position);
            let is_name_evicted = |(other, member): (&UserId, &Member)| {
                last_evicted_change_of(directory, *other).is_some_and(|last_evicted_change| {
                    last_evicted_change > shown.max(member.joined_directory_position)
                })
            };
            let names_evicted = || {
                shard.channel(*id).is_some_and(|channel| channel.members.iter().any(is_name_evicted))
                    || view.leavers(*id).any(|user| is_leaver_change_evicted(directory, user, shown))
            };
            // The `Forgotten` event came before the replay, and the QUIT that followed it was
            // evicted.
            let is_quit_evicted =
                |left: &&Forgotten| left.channels.contains(id) && (own.joined..=after).contains(&left.at);
            let quits_evicted = || quits.iter().any(is_quit_evicted);
            if events_evicted
                || (directory_seen.0 + 1 < oldest_name.0 && (names_evicted() || quits_evicted()))
            {
                let name = view.name_of(*id).expect("the channel exists, or the replay buffer has the leave");
                gaps.insert(Gap::Channel { channel: *id, name, oldest });
            }
        }
        if shard.last_evicted_for_user(self.user).is_some_and(|last| last > after) {
            gaps.insert(Gap::Direct { shard: shard.shard(), oldest });
        }
    }

    /// Applies a mode change to the user's own rank, or reverts it if `back` is set.
    fn apply_mode_change(&mut self, event: &Event, back: bool) {
        let EventKind::ModeChanged { channel, changes, .. } = &event.kind else { return };
        let Some(membership) = self.membership.get_mut(channel) else { return };
        let own = changes.iter().filter_map(|change| match change {
            ModeChange::Member { prefix, user, set, .. } if *user == self.user => Some((*prefix, *set)),
            _ => None,
        });
        if back {
            let mut own: Vec<_> = own.collect();
            own.reverse();
            for (prefix, set) in own {
                membership.0.set(prefix, !set);
            }
        } else {
            for (prefix, set) in own {
                membership.0.set(prefix, set);
            }
        }
    }

    /// Adds the closing users that were forgotten before the replay begins and whose nick is not
    /// released yet.
    fn add_forgotten_before(&mut self, directory: &Directory) {
        for (user, closing) in directory.closing() {
            let forgotten = closing
                .user
                .reach
                .iter()
                .filter_map(|shard| Some((*shard, self.shards.get(shard)?.shard.forgotten(user)?.at)));
            let mut forgotten: Vec<(ShardId, Position)> = forgotten.collect();
            forgotten.retain(|(shard, at)| self.shared_before_replay(user, *shard, *at));
            if !forgotten.is_empty() {
                self.pending_quits.insert(user);
            }
        }
    }

    fn merge(&mut self) -> Vec<Replayed> {
        let mut shown = Vec::new();
        let mut passed = self.directory_seen;
        let mut changes = std::mem::take(&mut self.changes).into_iter().peekable();
        let mut streams: Vec<_> = self
            .shards
            .iter_mut()
            .map(|(shard, view)| (*shard, std::mem::take(&mut view.events).into_iter().peekable()))
            .collect();
        loop {
            let directory_at = changes.peek().map_or(Position(u64::MAX), |found| found.event.position);
            let heads = streams.iter_mut().enumerate().filter_map(|(n, (shard, events))| {
                let Found { event, directory_position } = events.peek()?;
                // The directory events that its proposer had seen come first.
                let waits = *directory_position >= directory_at;
                Some(((waits, event.time_ms, *shard), Some(n)))
            });
            let directory_head = changes.peek().map(|Found { event, .. }| {
                ((self.waits_for_shards(event), event.time_ms, ShardId::DIRECTORY), None)
            });
            // If every event waits for another one, the oldest comes next.
            let Some((_, next)) = heads.chain(directory_head).min_by_key(|(order, _)| *order) else {
                return shown;
            };
            let (shard, found) = match next {
                Some(n) => (streams[n].0, streams[n].1.next()),
                None => (ShardId::DIRECTORY, changes.next()),
            };
            let Found { event, directory_position } = found.expect("the event was peeked");
            passed = passed.max(match next {
                None => event.position,
                // Those that still wait for this event have not been passed.
                Some(_) => directory_position.min(Position(directory_at.0 - 1)),
            });
            let visible = match next {
                None => self.shows_directory(event),
                Some(n) => {
                    if let Some(view) = self.shards.get_mut(&shard) {
                        view.cursor = before_next(streams[n].1.peek(), view.shard);
                    }
                    self.shows(event)
                }
            };
            if visible {
                shown.push(Replayed { shard, event: Arc::clone(event), directory_at: passed });
            }
        }
    }

    fn waits_for_shards(&self, event: &Event) -> bool {
        let EventKind::NickReleased { forgotten, .. } = &event.kind else { return false };
        forgotten.iter().any(|(shard, at)| {
            self.shards
                .get(shard)
                .is_some_and(|view| view.cursor < *at && view.cursor < view.shard.position())
        })
    }

    /// Applies the next event of a channel shard, and returns whether the user is shown it.
    fn shows(&mut self, event: &Event) -> bool {
        let own = event.actor == Some(self.user);
        match &event.kind {
            EventKind::Joined { channel, created, .. } => {
                if own {
                    self.membership.insert(*channel, ReplayMember::joined(*created));
                }
                self.membership.contains_key(channel)
            }
            EventKind::Parted { channel, .. } => {
                let was_in = self.membership.contains_key(channel);
                if own {
                    self.membership.remove(channel);
                }
                was_in
            }
            EventKind::Kicked { channel, target, .. } => {
                let was_in = self.membership.contains_key(channel);
                if *target == self.user {
                    self.membership.remove(channel);
                }
                was_in
            }
            EventKind::TopicChanged { channel, .. } => self.membership.contains_key(channel),
            EventKind::ModeChanged { channel, .. } => {
                self.apply_mode_change(event, false);
                self.membership.contains_key(channel)
            }
            EventKind::Invited { channel, target, .. } => {
                *target == self.user || self.membership.contains_key(channel)
            }
            EventKind::Message { target: Target::Channel { channel, at_least }, .. } => {
                own || self
                    .membership
                    .get(channel)
                    .is_some_and(|membership| membership.0.is_at_least(*at_least))
            }
            EventKind::Message { target: Target::User { user }, .. } => own || *user == self.user,
            EventKind::Settings { topics, .. } => {
                topics.iter().any(|(channel, _)| self.membership.contains_key(channel))
            }
            EventKind::Forgotten { user, channels } => {
                if channels.iter().any(|channel| self.membership.contains_key(channel)) {
                    self.pending_quits.insert(*user);
                }
                false
            }
            _ => false,
        }
    }

    fn shows_directory(&mut self, event: &Event) -> bool {
        match &event.kind {
            EventKind::UserModesChanged { user, .. } => *user == self.user,
            // It had no channel.
            EventKind::NickReleased { prefix, .. } if is_mailbox(prefix) => false,
            EventKind::NickReleased { user, forgotten, .. } => {
                self.pending_quits.remove(user)
                    || forgotten.iter().any(|(shard, at)| self.shared_before_replay(*user, *shard, *at))
            }
            kind => kind.changes_user().is_some_and(|other| other == self.user || self.shares_channel(other)),
        }
    }

    fn shares_channel(&self, other: UserId) -> bool {
        self.membership.keys().any(|channel| {
            self.shards.get(&channel.shard).is_some_and(|view| view.was_member(other, *channel))
        })
    }

    /// Whether the two users shared a channel when `other` was forgotten, if that was before the
    /// replay begins. True if it is not known any more.
    fn shared_before_replay(&self, other: UserId, shard: ShardId, at: Position) -> bool {
        let Some(view) = self.shards.get(&shard) else { return false };
        if at > view.after && at >= view.shard.replay_buffer().oldest() {
            // The replay has covered it.
            return false;
        }
        match view.shard.replay_buffer().get(at).map(|event| &event.kind) {
            Some(EventKind::Forgotten { user, channels }) if *user == other => {
                channels.iter().any(|channel| self.was_in(view.shard, *channel, at))
            }
            // `at` is a later position than that of the `Forgotten` event.
            Some(_) => false,
            None => true,
        }
    }

    /// Whether the user was in the channel at a position before the replay.
    fn was_in(&self, shard: &ChannelShard, channel: ChannelId, at: Position) -> bool {
        let own = shard.replay_buffer().concerning(at, &BTreeSet::from([Concern::User(self.user)]));
        let next_change = own
            .iter()
            .flat_map(|found| membership_changes(found.event))
            .find(|(who, changed, _)| *who == self.user && *changed == channel);
        match next_change {
            Some((_, _, is_in)) => !is_in,
            None => shard.channel(channel).is_some_and(|channel| channel.member(self.user).is_some()),
        }
    }
}

/// The position before the next event, or the shard's present one.
fn before_next(next: Option<&Found<'_>>, shard: &ChannelShard) -> Position {
    next.map_or(shard.position(), |next| Position(next.event.position.0 - 1))
}

impl ShardView<'_> {
    /// The users who left a channel since the replay begins.
    fn leavers(&self, channel: ChannelId) -> impl Iterator<Item = UserId> + '_ {
        self.events
            .iter()
            .flat_map(|found| membership_changes(found.event))
            .filter(move |(_, left, is_in)| *left == channel && !is_in)
            .map(|(user, ..)| user)
    }

    /// The name of a channel that exists, or that a user left since the replay begins.
    fn name_of(&self, channel: ChannelId) -> Option<Arc<str>> {
        let present = self.shard.channel(channel).map(|channel| &channel.name);
        let left = || {
            self.events.iter().find_map(|found| match &found.event.kind {
                EventKind::Parted { channel: left, name, .. }
                | EventKind::Kicked { channel: left, name, .. } => (*left == channel).then_some(name),
                _ => None,
            })
        };
        present.or_else(left).cloned()
    }

    /// Whether another user was a member at the current point of the replay.
    fn was_member(&self, user: UserId, channel: ChannelId) -> bool {
        let changes = self.changes.get(&(user, channel)).map_or(&[][..], Vec::as_slice);
        let next = changes.partition_point(|change| change.position <= self.cursor);
        if let Some(last) = next.checked_sub(1).and_then(|last| changes.get(last)) {
            return last.is_in;
        }
        match changes.get(next) {
            Some(change) => !change.is_in,
            None => self.shard.channel(channel).is_some_and(|channel| channel.member(user).is_some()),
        }
    }
}
