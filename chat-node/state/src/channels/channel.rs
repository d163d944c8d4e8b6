//! The state of a channel, and the permission checks for its users.

use std::{cell::OnceCell, collections::BTreeSet, sync::Arc};

use chat_features::{Feature, FeatureLevel};
use chat_protocol::mask::{QUIET_PREFIX, matches_user};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    channels::{Authority, Members},
    command::{ChannelFlag, ListKind, MemberRank},
    ids::{ChannelId, Position, UserId},
    names::glob,
    outcome::Refusal,
};

/// Member count above which a channel is *large*. Sending every join and departure to every member takes quadratic
/// time, so large channels have limits on presence updates.
pub const LARGE_CHANNEL_THRESHOLD: usize = 1_000;

/// Maximum number of invitations per channel for guests (users without an account). Beyond this limit, the
/// invitation of the guest who connected first is dropped.
///
/// At lower feature levels, which cannot invite accounts, the limit applies to all invitations.
pub(crate) const MAX_INVITATIONS: usize = 256;

/// The attributes of a user that ban, exception and invitation masks are matched against.
#[derive(Debug)]
pub(super) struct MaskSubject<'a> {
    /// The user's `nick!user@host`, as other users see it.
    pub(super) prefix: &'a str,
    /// The user's real address, if the visible host is cloaked.
    address: Option<&'a str>,
    /// The user's `nick!user@host` with the real address as the host. Computed lazily, because only channels
    /// with masks need it.
    uncloaked_prefix: OnceCell<Option<String>>,
    pub(super) account: Option<&'a str>,
    pub(super) level: FeatureLevel,
}

impl<'a> MaskSubject<'a> {
    pub(super) fn new(
        prefix: &'a str,
        address: Option<&'a str>,
        account: Option<&'a str>,
        level: FeatureLevel,
    ) -> Self {
        Self { prefix, address, uncloaked_prefix: OnceCell::new(), account, level }
    }

    pub(super) fn matches(&self, mask: &str) -> bool {
        // Lower feature levels support only plain wildcard masks.
        if !self.level.supports(Feature::ExtendedBans) {
            return glob(mask, self.prefix);
        }
        let with_address = || Some(format!("{}@{}", self.prefix.rsplit_once('@')?.0, self.address?));
        let prefixes =
            [self.prefix].into_iter().chain(self.uncloaked_prefix.get_or_init(with_address).as_deref());
        matches_user(mask, prefixes, self.account)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Channel {
    pub id: ChannelId,
    /// The channel name, in the letter case that its creator used.
    pub name: Arc<str>,
    pub created_ms: u64,
    pub topic: Option<Topic>,
    pub members: Members,
    pub flags: BTreeSet<ChannelFlag>,
    pub key: Option<String>,
    pub limit: Option<u32>,
    pub bans: Vec<ListEntry>,
    pub exceptions: Vec<ListEntry>,
    pub invitations: Vec<ListEntry>,
    /// Users who were invited by an operator and have not joined yet.
    ///
    /// Only used while the feature level is below 5. `admission.rs` tracks invitations at later levels.
    pub(crate) legacy_invitations: BTreeSet<UserId>,
    /// The topic that the room's configuration sets for this channel, or `None` if the channel is not
    /// configured.
    ///
    /// A configured channel exists even without members.
    pub declared_topic: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    pub text: String,
    /// The `nick!user@host` of the user who set the topic. Empty if the topic comes from the room's settings.
    pub by: Arc<str>,
    pub at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListEntry {
    pub mask: String,
    pub by: Arc<str>,
    pub at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub(crate) ranks: Ranks,
    /// The position of the member's JOIN event in this shard.
    pub joined: Position,
    /// The last event of the directory shard (which stores users and nicks) that the joining user's node had
    /// applied at the time of the join.
    ///
    /// The JOIN event carries the member's `nick!user@host` as of that event.
    pub joined_directory_position: Position,
}

/// The ranks of a channel member, as a bit set indexed by [`MemberRank`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranks(u8);

impl Ranks {
    /// Flag that is set if the external identity provider manages the member's channel operator status. The
    /// flag stays set while that status is revoked.
    ///
    /// Only used at feature levels 5 to 7.
    const PROVIDER_CONTROLLED: u8 = 1 << 7;

    pub(super) fn set_operator_from_provider(&mut self, is_operator: bool) {
        self.set(MemberRank::Operator, is_operator);
        self.0 |= Self::PROVIDER_CONTROLLED;
    }

    pub(crate) fn only(rank: Option<MemberRank>) -> Self {
        let mut ranks = Self::default();
        if let Some(rank) = rank {
            ranks.set(rank, true);
        }
        ranks
    }

    /// Returns the ranks from highest to lowest.
    pub(super) fn iter(self) -> impl Iterator<Item = MemberRank> {
        MemberRank::ALL.into_iter().filter(move |rank| self.contains(*rank))
    }

    pub(super) fn highest(self) -> Option<MemberRank> {
        self.iter().next()
    }

    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(super) fn contains(self, rank: MemberRank) -> bool {
        self.0 & (1 << rank as u8) != 0
    }

    pub(super) fn set(&mut self, rank: MemberRank, set: bool) {
        let bit = 1 << rank as u8;
        self.0 = if set { self.0 | bit } else { self.0 & !bit };
    }
}

/// Serializes the ranks as two bytes: the bits of all ranks except operator, then a boolean for operator.
///
/// This is compatible with the original format, which had one boolean for voice and one for operator.
impl Serialize for Ranks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut others = *self;
        others.set(MemberRank::Operator, false);
        (others.0, self.contains(MemberRank::Operator)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Ranks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (others, is_operator) = <(u8, bool)>::deserialize(deserializer)?;
        let mut ranks = Self(others);
        ranks.set(MemberRank::Operator, is_operator);
        Ok(ranks)
    }
}

impl Member {
    pub fn has(&self, prefix: MemberRank) -> bool {
        self.ranks.contains(prefix)
    }

    pub(crate) fn set(&mut self, prefix: MemberRank, set: bool) {
        self.ranks.set(prefix, set);
        if prefix == MemberRank::Operator {
            self.ranks.0 &= !Ranks::PROVIDER_CONTROLLED;
        }
    }

    /// Returns whether the member's channel operator status is managed by the external identity provider.
    pub fn has_provider_rank(&self) -> bool {
        self.ranks.0 & Ranks::PROVIDER_CONTROLLED != 0
    }

    pub fn has_rank(&self) -> bool {
        self.highest_prefix().is_some()
    }

    pub fn highest_prefix(&self) -> Option<MemberRank> {
        self.prefixes().next()
    }

    /// Returns the member's ranks from highest to lowest, as the `multi-prefix` capability requires.
    pub fn prefixes(&self) -> impl Iterator<Item = MemberRank> + use<> {
        self.ranks.iter()
    }

    /// Returns whether the member's rank is `min_rank` or higher. Always returns `true` if `min_rank` is
    /// `None`.
    pub fn is_at_least(&self, min_rank: Option<MemberRank>) -> bool {
        min_rank.is_none() || self.highest_prefix() >= min_rank
    }
}

impl Channel {
    pub(crate) fn new(id: ChannelId, name: &str, created_ms: u64) -> Self {
        Self {
            id,
            name: name.into(),
            created_ms,
            topic: None,
            members: Members::default(),
            flags: BTreeSet::from([ChannelFlag::NoExternal, ChannelFlag::OpTopic]),
            key: None,
            limit: None,
            bans: Vec::new(),
            exceptions: Vec::new(),
            invitations: Vec::new(),
            legacy_invitations: BTreeSet::new(),
            declared_topic: None,
        }
    }

    pub fn has(&self, flag: ChannelFlag) -> bool {
        self.flags.contains(&flag)
    }

    pub fn member(&self, user: UserId) -> Option<&Member> {
        self.members.get(user)
    }

    /// Returns whether the channel has more than [`LARGE_CHANNEL_THRESHOLD`] members.
    pub fn is_large(&self) -> bool {
        self.members.len() > LARGE_CHANNEL_THRESHOLD
    }

    pub fn is_auditorium(&self) -> bool {
        self.has(ChannelFlag::Auditorium)
    }

    /// Returns whether the channel is an auditorium in which `user` has no rank, so that other members receive no
    /// presence updates about `user`.
    pub fn hides_presence_of(&self, user: UserId) -> bool {
        self.is_auditorium() && !self.member(user).is_some_and(Member::has_rank)
    }

    /// Returns whether `viewer` may look up the members who have no rank. In an auditorium, that takes the rank of a
    /// half-operator.
    pub fn shows_all_members_to(&self, viewer: UserId) -> bool {
        !self.is_auditorium() || self.is_at_least(viewer, MemberRank::HalfOperator)
    }

    /// Returns whether `viewer` may look up that `user`, who must be a member, is in the channel.
    pub fn shows_member_to(&self, user: UserId, viewer: UserId) -> bool {
        user == viewer || self.shows_all_members_to(viewer) || self.rank(user).is_some()
    }

    /// Returns the members that an auditorium lists for `viewer`: those with a rank, and then `viewer`.
    pub fn auditorium_members_for(&self, viewer: UserId) -> impl Iterator<Item = (UserId, &Member)> {
        let own = self.member(viewer).filter(|member| !member.has_rank());
        self.members.with_rank().chain(own.map(|member| (viewer, member)))
    }

    /// Returns whether `user` is a member with `rank` or a higher rank.
    pub fn is_at_least(&self, user: UserId, rank: MemberRank) -> bool {
        self.member(user).is_some_and(|member| member.is_at_least(Some(rank)))
    }

    pub fn list(&self, kind: ListKind) -> &Vec<ListEntry> {
        match kind {
            ListKind::Ban => &self.bans,
            ListKind::Exception => &self.exceptions,
            ListKind::Invitation => &self.invitations,
        }
    }

    pub(crate) fn list_mut(&mut self, kind: ListKind) -> &mut Vec<ListEntry> {
        match kind {
            ListKind::Ban => &mut self.bans,
            ListKind::Exception => &mut self.exceptions,
            ListKind::Invitation => &mut self.invitations,
        }
    }

    /// Returns whether any mask in the given list matches the user.
    pub(super) fn list_matches(&self, kind: ListKind, subject: &MaskSubject<'_>) -> bool {
        self.list(kind).iter().any(|entry| subject.matches(&entry.mask))
    }

    /// Returns whether the user matches a ban and no ban exception.
    fn is_banned(&self, subject: &MaskSubject<'_>) -> bool {
        self.list_matches(ListKind::Ban, subject) && !self.list_matches(ListKind::Exception, subject)
    }

    /// Returns whether the user matches a quiet ban and no ban exception. A quiet ban only prevents speaking.
    fn is_quieted(&self, subject: &MaskSubject<'_>) -> bool {
        let mut masks = self.bans.iter().filter_map(|ban| ban.mask.strip_prefix(QUIET_PREFIX));
        subject.level.supports(Feature::ExtendedBans)
            && masks.any(|mask| subject.matches(mask))
            && !self.list_matches(ListKind::Exception, subject)
    }

    /// Checks that the user may send messages to this channel.
    ///
    /// With `+n`, only members may send. With `+m` or a matching ban, only members with voice or a higher
    /// rank may send.
    pub(super) fn check_can_speak(&self, user: UserId, subject: &MaskSubject<'_>) -> Result<(), Refusal> {
        let member = self.member(user);
        if member.is_none() && self.has(ChannelFlag::NoExternal) {
            return Err(Refusal::CannotSend);
        }
        let has_rank = member.is_some_and(Member::has_rank);
        if !has_rank
            && (self.has(ChannelFlag::Moderated) || self.is_banned(subject) || self.is_quieted(subject))
        {
            return Err(Refusal::CannotSend);
        }
        if !has_rank && subject.account.is_none() && self.has(ChannelFlag::OnlyAccountsSpeak) {
            return Err(Refusal::NeedsAccount);
        }
        Ok(())
    }

    /// Checks that a non-member may join the channel.
    ///
    /// Only used while the feature level is below 5. The current rules are in `admission.rs`.
    ///
    /// An invitation from an operator overrides `+i` and bans, but not `+k` or `+l` (RFC 2811, section 4.3).
    pub(super) fn check_legacy_admission(
        &self,
        user: UserId,
        subject: &MaskSubject<'_>,
        key: Option<&str>,
    ) -> Result<(), Refusal> {
        let invited = self.legacy_invitations.contains(&user);
        if !invited && self.is_banned(subject) {
            return Err(Refusal::Banned);
        }
        if !invited && self.has(ChannelFlag::InviteOnly) && !self.list_matches(ListKind::Invitation, subject)
        {
            return Err(Refusal::InviteOnly);
        }
        if !invited && self.has(ChannelFlag::AccountsOnly) && subject.account.is_none() {
            return Err(Refusal::NeedsAccount);
        }
        if self.key.is_some() && self.key.as_deref() != key {
            return Err(Refusal::BadKey);
        }
        if self.is_full() { Err(Refusal::ChannelFull) } else { Ok(()) }
    }

    /// Returns whether a ban, or a mode other than the member limit, can prevent a join.
    pub(super) fn restricts_joins(&self) -> bool {
        self.has(ChannelFlag::InviteOnly)
            || self.has(ChannelFlag::AccountsOnly)
            || self.key.is_some()
            || !self.bans.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.members.len() >= limit as usize)
    }

    /// Returns the user's membership, or an error if the user is not in the channel.
    pub(crate) fn require_member(&self, user: UserId) -> Result<&Member, Refusal> {
        self.member(user).ok_or(Refusal::NotOnChannel)
    }

    pub(crate) fn require_operator(&self, user: UserId, authority: Authority) -> Result<(), Refusal> {
        self.require_rank(user, MemberRank::Operator, authority)
    }

    /// Checks that the user has at least `rank` in this channel, or is acting as a server operator.
    pub(crate) fn require_rank(
        &self,
        user: UserId,
        rank: MemberRank,
        authority: Authority,
    ) -> Result<(), Refusal> {
        if authority == Authority::ServerOperator || self.require_member(user)?.is_at_least(Some(rank)) {
            Ok(())
        } else {
            Err(Refusal::NotOperator)
        }
    }

    pub fn rank(&self, user: UserId) -> Option<MemberRank> {
        self.member(user).and_then(Member::highest_prefix)
    }

    /// Returns whether a member with rank `actor_rank` may kick or demote `target`.
    pub(super) fn can_remove(&self, actor_rank: Option<MemberRank>, target: UserId) -> bool {
        actor_rank.is_some_and(|actor_rank| actor_rank.can_remove(self.rank(target)))
    }

    /// Checks that the user may set the topic. Any member may, unless `+t` restricts it to half-operators and
    /// higher ranks.
    pub(crate) fn check_can_set_topic(&self, user: UserId, authority: Authority) -> Result<(), Refusal> {
        if authority == Authority::ServerOperator {
            return Ok(());
        }
        let operator = self.require_member(user)?.is_at_least(Some(MemberRank::HalfOperator));
        if self.has(ChannelFlag::OpTopic) && !operator { Err(Refusal::NotOperator) } else { Ok(()) }
    }

    /// Sets the topic, or removes it if `text` is empty. Returns a copy of `text`.
    pub(crate) fn set_topic(&mut self, text: &str, by: &Arc<str>, at_ms: u64) -> String {
        self.topic = (!text.is_empty()).then(|| Topic { text: text.to_owned(), by: Arc::clone(by), at_ms });
        text.to_owned()
    }

    pub(crate) fn invite(&mut self, user: UserId) {
        self.legacy_invitations.insert(user);
        if self.legacy_invitations.len() > MAX_INVITATIONS {
            self.legacy_invitations.pop_first();
        }
    }

    pub(crate) fn is_empty_and_undeclared(&self) -> bool {
        self.members.is_empty() && self.declared_topic.is_none()
    }
}
