//! Gaps: events that a resume can no longer replay. They are reported to the client, and the
//! affected channels are sent again in their current state.

use std::collections::{BTreeMap, BTreeSet};

use chat_protocol::{LineWriter, MsgId, Source};
use chat_state::{
    command::{Command, CommonCommand},
    ids::{ChannelId, Lineage, MAX_COUNTER, Position, PositionStatus, ShardId, UserId},
    replay::{Gap, gaps},
};

use crate::{
    connection::registration::ResumeCursor,
    lines::msgid,
    replicas::{ChannelRef, Replicas},
    types::{ConnectionId, Identity},
    worker::Worker,
};

/// Streams that lost events which the client had seen, with the last position that both histories
/// have in common.
pub(crate) type LostStreams = BTreeMap<ShardId, Position>;

impl Worker {
    /// Converts a msgid into a cursor. Returns `None` if the room has no such shard.
    pub(crate) fn cursor_at(&self, msgid: MsgId) -> Option<ResumeCursor> {
        let shard = ShardId(u16::try_from(msgid.stream.shard).ok().filter(|n| *n <= self.config.shards)?);
        Some(ResumeCursor {
            shard,
            lineage: Lineage(msgid.stream.lineage),
            position: Position(msgid.position.min(MAX_COUNTER)),
        })
    }

    /// Whether this node may not have applied yet what the client saw on another node.
    pub(crate) fn is_behind(&self, seen: &ResumeCursor, attached_at: Position) -> bool {
        let missing = match self.replicas.position_status(seen.shard, seen.lineage, seen.position) {
            PositionStatus::Current(position) => self.replicas.position(seen.shard) < position,
            PositionStatus::Lost(_) | PositionStatus::Replaced(_) => false,
            PositionStatus::Future => true,
        };
        missing && !self.resumes.has_local_log && !self.has_applied_since(seen.shard, attached_at)
    }

    /// Whether this worker has applied an entry of the shard that this node proposed after the
    /// given directory position. If so, anything that the client saw before that position and that
    /// is missing here is no longer part of the log.
    fn has_applied_since(&self, shard: ShardId, directory_at: Position) -> bool {
        let directory_seen = match shard {
            ShardId::DIRECTORY => Some(self.replicas.directory().position()),
            shard => {
                let own = self.incarnation.and_then(|own| self.replicas.shard(shard).producers().get(own));
                own.map(|producer| producer.directory_seen)
            }
        };
        directory_seen.is_some_and(|directory_seen| directory_seen >= directory_at)
    }

    /// Proposes a no-op to each shard that seems to be behind. Once it is committed, it is known
    /// whether the log contains what the client saw.
    pub(crate) fn propose_noops(&mut self, seen: &[ResumeCursor], attached_at: Position) {
        let behind: BTreeSet<ShardId> =
            seen.iter().filter(|seen| self.is_behind(seen, attached_at)).map(|seen| seen.shard).collect();
        for shard in behind {
            let level = self.replicas.shard(shard).level();
            self.request(shard, None, Command::Common(CommonCommand::RaiseLevel(level)));
        }
    }

    /// Reports the gaps to the client. Returns the channels whose current state has to be sent:
    /// those that the user is still in. For the others, the replay contains how the user left.
    pub(crate) fn send_gaps(&mut self, id: ConnectionId, user: UserId, gaps: &[Gap]) -> Vec<ChannelRef> {
        let mut to_resync = Vec::new();
        for gap in gaps {
            let (target, shard, oldest) = match gap {
                Gap::Channel { channel, name, oldest } => {
                    to_resync.extend(self.replicas.joined(user, *channel));
                    (name.to_string(), channel.shard, oldest)
                }
                // The gap is in the client's own direct messages.
                Gap::Direct { shard, oldest } => (self.client_name(id), *shard, oldest),
            };
            let oldest = msgid(shard, self.replicas.lineage_at(shard, *oldest), *oldest).to_string();
            self.to(id).reply(|server, out| {
                LineWriter::begin(out)
                    .command(Source::Server(server), "RESUME")
                    .param("GAP")
                    .param(&target)
                    .param(&oldest)
                    .finish();
            });
        }
        to_resync
    }

    /// Sends the current state of a channel.
    pub(crate) fn resync_channel(&mut self, id: ConnectionId, identity: Identity, known: &ChannelRef) {
        let Some(prefix) = self.replicas.prefix_of(identity) else { return };
        self.to(id).reply(|_, out| {
            LineWriter::begin(out).command(Source::User(&prefix), "JOIN").param(&known.name).finish();
        });
        self.to(id).of(identity).channel_modes(known);
        self.to(id).send_topic_and_names(known);
    }
}

impl Replicas {
    /// Shards in which the client names a position that does not exist, or no longer does.
    pub(crate) fn diverged_shards(&self, seen: &[ResumeCursor]) -> BTreeSet<ShardId> {
        let lost = seen.iter().filter(|seen| {
            !matches!(
                self.position_status(seen.shard, seen.lineage, seen.position),
                PositionStatus::Current(_)
            )
        });
        lost.map(|seen| seen.shard).collect()
    }

    /// Returns the position from which each stream continues for the client, and the streams that
    /// lost events which the client had seen.
    ///
    /// For each shard, the latest lineage that is part of the shard's history counts: before the
    /// client was sent anything of that lineage, it was told what earlier ones had lost. A later
    /// lineage that is not part of the history is lost as a whole. It counts unless the client has
    /// been sent events of the current lineage since.
    pub(crate) fn resume_positions(
        &self,
        seen: &[ResumeCursor],
    ) -> (BTreeMap<ShardId, Position>, LostStreams) {
        let (mut resume_positions, mut lost) = (BTreeMap::new(), LostStreams::new());
        for shard in seen.iter().map(|seen| seen.shard).collect::<BTreeSet<_>>() {
            let (mut known, mut unknown) = (None, None);
            for seen in seen.iter().filter(|seen| seen.shard == shard) {
                let place = self.position_status(seen.shard, seen.lineage, seen.position);
                let latest = match place {
                    PositionStatus::Current(_) | PositionStatus::Lost(_) => &mut known,
                    PositionStatus::Replaced(_) | PositionStatus::Future => &mut unknown,
                };
                *latest = (*latest).max(Some((seen.lineage, place)));
            }
            let was_reported = known.is_some_and(|(known, _)| {
                known == self.lineage(shard) || unknown.is_some_and(|(unknown, _)| unknown < known)
            });
            if was_reported {
                unknown = None;
            }
            let end = self.position(shard);
            let (place, left) = match (known, unknown) {
                (Some((_, PositionStatus::Current(at))), None) => (at, None),
                (Some((_, PositionStatus::Current(at) | PositionStatus::Lost(at))), _)
                | (None, Some((_, PositionStatus::Replaced(at)))) => (at, Some(at)),
                _ => (Position(end.0 + 1), Some(end)),
            };
            resume_positions.insert(shard, place);
            #[cfg(feature = "mutations")]
            let left = left.filter(|_| {
                !chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::LossUnreported)
            });
            lost.extend(left.map(|left| (shard, left)));
        }
        (resume_positions, lost)
    }

    /// Adds gaps for streams in which the client names positions that do not exist here. There the
    /// client has seen a different history, so nothing that it knows of the stream counts. The gap
    /// starts after the last position that both histories have in common or, if that is unknown, at
    /// the next event of the stream.
    pub(crate) fn add_diverged_gaps(
        &self,
        user: UserId,
        seen: &BTreeMap<ShardId, Position>,
        lost: &LostStreams,
        gaps: &mut Vec<Gap>,
    ) {
        let beyond = seen.iter().filter(|(shard, at)| self.position(**shard) < **at);
        let beyond = beyond.map(|(shard, _)| (*shard, self.position(*shard)));
        for (shard, last) in lost.iter().map(|(shard, left)| (*shard, *left)).chain(beyond) {
            let oldest = Position(last.0 + 1);
            let mut add = |gap: Gap| {
                // A gap that goes further back covers this one.
                let same = |other: &Gap| match (other, &gap) {
                    (Gap::Channel { channel: a, .. }, Gap::Channel { channel: b, .. }) => a == b,
                    (Gap::Direct { shard: a, .. }, Gap::Direct { shard: b, .. }) => a == b,
                    _ => false,
                };
                if !gaps.iter().any(same) {
                    gaps.push(gap);
                }
            };
            add(Gap::Direct { shard, oldest });
            if !shard.is_directory() {
                for channel in self.shard(shard).channels_of(user) {
                    if let Some(ChannelRef { name, .. }) =
                        self.shard(shard).channel(channel).map(ChannelRef::of)
                    {
                        add(Gap::Channel { channel, name, oldest });
                    }
                }
            }
        }
    }

    /// Adds channels that have to be sent again although none of their events are missing now.
    ///
    /// If the client may not have received all of the previous resume, that resume may have
    /// reported a gap, and the connection may have ended before the channel's current state was
    /// sent. Which gaps those were is unknown, but there cannot be more than for a client that has
    /// seen nothing.
    pub(crate) fn add_unconfirmed_channels(
        &self,
        user: UserId,
        diverged_shards: &BTreeSet<ShardId>,
        to_resync: &mut Vec<ChannelRef>,
    ) {
        if diverged_shards.contains(&ShardId::DIRECTORY) {
            self.add_all_channels(user, to_resync);
            return;
        }
        let all = gaps(user, self.directory(), self.channels(), &BTreeMap::new());
        if missed_own_rename(&all) {
            self.add_all_channels(user, to_resync);
            return;
        }
        let with_gaps = all.into_iter().filter_map(|gap| match gap {
            Gap::Channel { channel, .. } => Some(channel),
            Gap::Direct { .. } => None,
        });
        let lost = self.channels().iter().filter(|shard| diverged_shards.contains(&shard.shard()));
        self.add_channels(user, with_gaps.chain(lost.flat_map(|shard| shard.channels_of(user))), to_resync);
    }

    /// Adds all channels of the user: the client does not know the current nicks of their members.
    pub(crate) fn add_all_channels(&self, user: UserId, to_resync: &mut Vec<ChannelRef>) {
        self.add_channels(user, self.channels_of(user), to_resync);
    }

    fn add_channels(
        &self,
        user: UserId,
        channels: impl Iterator<Item = ChannelId>,
        to_resync: &mut Vec<ChannelRef>,
    ) {
        for channel in channels {
            let known = self.joined(user, channel);
            to_resync.extend(known.filter(|known| to_resync.iter().all(|other| other.id != known.id)));
        }
    }

    /// The channel, if the user is a member.
    fn joined(&self, user: UserId, channel: ChannelId) -> Option<ChannelRef> {
        let channel = self.shard(channel.shard).channel(channel)?;
        channel.member(user).map(|_| ChannelRef::of(channel))
    }
}

/// Whether the user's own nick change is missing. The client would then not recognize its own lines
/// in the batch, so all its channels have to be sent again.
pub(crate) fn missed_own_rename(gaps: &[Gap]) -> bool {
    gaps.iter().any(|gap| matches!(gap, Gap::Direct { shard: ShardId::DIRECTORY, .. }))
}
