//! The history of each channel as a plain list. The rules of what stays are deliberately written here a second time.

use std::{collections::BTreeMap, sync::Arc};

use chat_state::{
    channels::ChannelShard,
    command::{ChannelCommand, Command, Target},
    event::{Event, EventKind},
    ids::{ChannelId, Index, PersonId, Position, ShardId},
};

#[derive(Default)]
pub(crate) struct PlainHistory {
    /// Otherwise no limit may remove a message, whatever the clocks and the configurations do.
    pub(crate) follows_limits: bool,
    channels: BTreeMap<ChannelId, Vec<Stored>>,
    expired_before_ms: BTreeMap<ShardId, u64>,
    /// Position of the last erasure of each author.
    erased: BTreeMap<(ShardId, PersonId), Position>,
}

pub(crate) struct Stored {
    pub(crate) event: Arc<Event>,
    /// The entry that removed it.
    pub(crate) gone_at: Option<Index>,
    /// Whether its text has to leave the disks.
    pub(crate) is_to_purge: bool,
}

impl PlainHistory {
    pub(crate) fn new(follows_limits: bool) -> Self {
        Self { follows_limits, ..Self::default() }
    }

    /// Every message that the channel has ever had.
    pub(crate) fn of(&self, channel: ChannelId) -> &[Stored] {
        self.channels.get(&channel).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Stored> {
        self.channels.values().flatten()
    }

    pub(crate) fn is_gone(&self, shard: ShardId, position: Position) -> bool {
        let mut all =
            self.channels.iter().filter(|(channel, _)| channel.shard == shard).flat_map(|(_, all)| all);
        all.any(|stored| stored.event.position == position && stored.gone_at.is_some())
    }

    /// Whether the event is an erased message, of any conversation.
    pub(crate) fn is_erased(&self, shard: ShardId, event: &Event) -> bool {
        event
            .author()
            .and_then(|author| self.erased.get(&(shard, author)))
            .is_some_and(|at| event.position < *at)
    }

    /// The shard has begun an entry.
    pub(crate) fn age(&mut self, shard: &ChannelShard) {
        if self.follows_limits {
            let before_ms = self.expired_before_ms.entry(shard.shard()).or_default();
            *before_ms = shard.age_ms().saturating_sub(shard.history_limits().max_age_ms).max(*before_ms);
            self.remove(shard);
        }
    }

    pub(crate) fn record(&mut self, shard: &ChannelShard, command: &Command, event: &Arc<Event>) {
        match (&event.kind, command) {
            (EventKind::Message { target: Target::Channel { channel, .. }, number: 1.., .. }, _) => {
                let stored = Stored { event: Arc::clone(event), gone_at: None, is_to_purge: false };
                self.channels.entry(*channel).or_default().push(stored);
            }
            (_, Command::Channel(ChannelCommand::Erase { users })) => {
                self.erased.extend(
                    users.iter().map(|user| ((shard.shard(), PersonId::Guest(*user)), event.position)),
                );
            }
            // Lower limits may have taken effect.
            (EventKind::DeletionsChanged, _) => self.age(shard),
            _ => {}
        }
        if self.follows_limits {
            self.remove(shard);
        }
    }

    /// The shard has ended an entry. A channel may have ended with it.
    pub(crate) fn end(&mut self, shard: &ChannelShard) {
        let has_ended =
            |channel: &ChannelId| channel.shard == shard.shard() && shard.channel(*channel).is_none();
        for stored in
            self.channels.iter_mut().filter(|(channel, _)| has_ended(channel)).flat_map(|(_, all)| all)
        {
            stored.gone_at.get_or_insert(shard.index());
        }
    }

    fn remove(&mut self, shard: &ChannelShard) {
        let (id, mut channels) = (shard.shard(), std::mem::take(&mut self.channels));
        let before_ms = self.expired_before_ms.get(&id).copied().unwrap_or(0);
        for (_, all) in channels.iter_mut().filter(|(channel, _)| channel.shard == id) {
            let surplus = all.len().saturating_sub(shard.history_limits().max_messages as usize);
            for (nth, stored) in all.iter_mut().enumerate().filter(|(_, stored)| !stored.is_to_purge) {
                stored.is_to_purge = stored.event.time_ms < before_ms || self.is_erased(id, &stored.event);
                if stored.is_to_purge || nth < surplus {
                    stored.gone_at.get_or_insert(shard.index());
                }
            }
        }
        self.channels = channels;
    }
}
