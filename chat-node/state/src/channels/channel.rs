//! A channel: its state, and what each user may do in it.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_protocol::mask::{QUIET, names};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    command::{ChannelFlag, ListKind, MemberPrefix},
    ids::{ChannelId, FeatureLevel, Position, UserId},
    names::glob,
    outcome::Refusal,
};

/// Maximum number of invitations that a channel remembers. Over it, those of the oldest users are
/// dropped first.
pub(crate) const MAX_INVITATIONS: usize = 256;

/// The lowest feature level at which masks may contain networks, and [`QUIET`] has a meaning.
const EXTENDED_MASKS_SINCE: FeatureLevel = FeatureLevel(3);

/// `nick!user@host`, and the feature level of the shard.
#[derive(Debug)]
pub(super) struct Person<'a> {
    pub(super) prefix: &'a str,
    /// The address, if others see another host.
    address: Option<&'a str>,
    /// The prefix with that address. Only a channel with masks needs it.
    hidden_prefix: OnceCell<Option<String>>,
    pub(super) account: Option<&'a str>,
    pub(super) level: FeatureLevel,
}

impl<'a> Person<'a> {
    pub(super) fn new(
        prefix: &'a str,
        address: Option<&'a str>,
        account: Option<&'a str>,
        level: FeatureLevel,
    ) -> Self {
        Self { prefix, address, hidden_prefix: OnceCell::new(), account, level }
    }

    pub(super) fn is(&self, mask: &str) -> bool {
        // Earlier versions know no other masks.
        if self.level < EXTENDED_MASKS_SINCE {
            return glob(mask, self.prefix);
        }
        let with_address = || Some(format!("{}@{}", self.prefix.rsplit_once('@')?.0, self.address?));
        let prefixes =
            [self.prefix].into_iter().chain(self.hidden_prefix.get_or_init(with_address).as_deref());
        names(mask, prefixes, self.account)
    }
}

/// The authority with which a user acts on a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Authority {
    /// Its rank in the channel.
    Member,
    /// A server operator may do in every channel what its operators may.
    ServerOperator,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Channel {
    pub id: ChannelId,
    /// As the creator typed it.
    pub name: Arc<str>,
    pub created_ms: u64,
    pub topic: Option<Topic>,
    pub members: BTreeMap<UserId, Member>,
    pub flags: BTreeSet<ChannelFlag>,
    pub key: Option<String>,
    pub limit: Option<u32>,
    pub bans: Vec<ListEntry>,
    pub exceptions: Vec<ListEntry>,
    pub invitations: Vec<ListEntry>,
    /// Users that an operator invited and that have not joined yet, at feature levels before `admission.rs`.
    pub(crate) invited: BTreeSet<UserId>,
    /// The topic that the settings declare for the channel. While this is set, the channel exists
    /// without members.
    pub declared: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    pub text: String,
    /// `nick!user@host`; empty if the settings set the topic.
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
    /// Position of the join.
    pub joined: Position,
    /// Directory position that the proposer of the join had seen. The prefix in the join is the one
    /// at that position.
    pub joined_directory_position: Position,
}

/// The ranks of a member, as bits by the numbers of [`MemberPrefix`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranks(u8);

impl Ranks {
    /// Marks the rank of operator as lent, whether the member has it at present or not. From feature level 5 on.
    const LENT: u8 = 1 << 7;

    pub(super) fn lend(&mut self, is_operator: bool) {
        self.set(MemberPrefix::Operator, is_operator);
        self.0 |= Self::LENT;
    }

    pub(crate) fn only(rank: Option<MemberPrefix>) -> Self {
        let mut ranks = Self::default();
        if let Some(rank) = rank {
            ranks.set(rank, true);
        }
        ranks
    }

    fn contains(self, rank: MemberPrefix) -> bool {
        self.0 & (1 << rank as u8) != 0
    }

    fn set(&mut self, rank: MemberPrefix, set: bool) {
        let bit = 1 << rank as u8;
        self.0 = if set { self.0 | bit } else { self.0 & !bit };
    }
}

/// Two bytes: all other ranks, and whether the member is an operator. The first version had a boolean for
/// voice and one for operators, which have the same bytes.
impl Serialize for Ranks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut others = *self;
        others.set(MemberPrefix::Operator, false);
        (others.0, self.contains(MemberPrefix::Operator)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Ranks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (others, is_operator) = <(u8, bool)>::deserialize(deserializer)?;
        let mut ranks = Self(others);
        ranks.set(MemberPrefix::Operator, is_operator);
        Ok(ranks)
    }
}

impl Member {
    pub fn has(&self, prefix: MemberPrefix) -> bool {
        self.ranks.contains(prefix)
    }

    pub(crate) fn set(&mut self, prefix: MemberPrefix, set: bool) {
        self.ranks.set(prefix, set);
        if prefix == MemberPrefix::Operator {
            self.ranks.0 &= !Ranks::LENT;
        }
    }

    /// Whether the room decides if the member is an operator, by what the identity provider says.
    pub fn has_lent_rank(&self) -> bool {
        self.ranks.0 & Ranks::LENT != 0
    }

    pub fn highest_prefix(&self) -> Option<MemberPrefix> {
        self.prefixes().next()
    }

    /// Highest first, as `multi-prefix` requires.
    pub fn prefixes(&self) -> impl Iterator<Item = MemberPrefix> + use<> {
        let member = *self;
        MemberPrefix::ALL.into_iter().filter(move |prefix| member.has(*prefix))
    }

    /// Whether the member receives messages for `at_least` and higher ranks.
    pub fn is_at_least(&self, at_least: Option<MemberPrefix>) -> bool {
        at_least.is_none() || self.highest_prefix() >= at_least
    }
}

impl Channel {
    pub(crate) fn new(id: ChannelId, name: &str, created_ms: u64) -> Self {
        Self {
            id,
            name: name.into(),
            created_ms,
            topic: None,
            members: BTreeMap::new(),
            flags: BTreeSet::from([ChannelFlag::NoExternal, ChannelFlag::OpTopic]),
            key: None,
            limit: None,
            bans: Vec::new(),
            exceptions: Vec::new(),
            invitations: Vec::new(),
            invited: BTreeSet::new(),
            declared: None,
        }
    }

    pub fn has(&self, flag: ChannelFlag) -> bool {
        self.flags.contains(&flag)
    }

    pub fn member(&self, user: UserId) -> Option<&Member> {
        self.members.get(&user)
    }

    /// Whether the user has this rank or a higher one.
    pub fn is_at_least(&self, user: UserId, rank: MemberPrefix) -> bool {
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

    /// Whether a list has a mask for this person.
    pub(super) fn matches(&self, kind: ListKind, person: &Person<'_>) -> bool {
        self.list(kind).iter().any(|entry| person.is(&entry.mask))
    }

    /// Whether a ban matches and no exception does.
    fn is_banned(&self, person: &Person<'_>) -> bool {
        self.matches(ListKind::Ban, person) && !self.matches(ListKind::Exception, person)
    }

    /// The same for bans that only concern speaking.
    fn is_quiet(&self, person: &Person<'_>) -> bool {
        let mut masks = self.bans.iter().filter_map(|ban| ban.mask.strip_prefix(QUIET));
        person.level >= EXTENDED_MASKS_SINCE
            && masks.any(|mask| person.is(mask))
            && !self.matches(ListKind::Exception, person)
    }

    /// Refuses (404) a user that may not speak here. Under `n`, only members may; under `m` or a
    /// ban, only members with voice or a higher rank.
    pub(super) fn can_speak(&self, user: UserId, person: &Person<'_>) -> Result<(), Refusal> {
        let member = self.member(user);
        if member.is_none() && self.has(ChannelFlag::NoExternal) {
            return Err(Refusal::CannotSend);
        }
        let raised = member.is_some_and(|member| member.highest_prefix().is_some());
        if !raised && (self.has(ChannelFlag::Moderated) || self.is_banned(person) || self.is_quiet(person)) {
            return Err(Refusal::CannotSend);
        }
        if !raised && person.account.is_none() && self.has(ChannelFlag::OnlyAccountsSpeak) {
            return Err(Refusal::NeedsAccount);
        }
        Ok(())
    }

    /// Whether a user that is not a member may join, at feature levels before `admission.rs`. An operator's invitation
    /// overrides `i` and bans, but not `k` and `l` (RFC 2811 section 4.3).
    pub(super) fn can_join(
        &self,
        user: UserId,
        person: &Person<'_>,
        key: Option<&str>,
    ) -> Result<(), Refusal> {
        let invited = self.invited.contains(&user);
        if !invited && self.is_banned(person) {
            return Err(Refusal::Banned);
        }
        if !invited && self.has(ChannelFlag::InviteOnly) && !self.matches(ListKind::Invitation, person) {
            return Err(Refusal::InviteOnly);
        }
        if !invited && self.has(ChannelFlag::AccountsOnly) && person.account.is_none() {
            return Err(Refusal::NeedsAccount);
        }
        if self.key.is_some() && self.key.as_deref() != key {
            return Err(Refusal::BadKey);
        }
        if self.is_full() { Err(Refusal::ChannelFull) } else { Ok(()) }
    }

    pub(super) fn is_full(&self) -> bool {
        self.limit.is_some_and(|limit| self.members.len() >= limit as usize)
    }

    /// The user's membership; refuses a user that is not a member.
    pub(crate) fn as_member(&self, user: UserId) -> Result<&Member, Refusal> {
        self.member(user).ok_or(Refusal::NotOnChannel)
    }

    pub(crate) fn as_operator(&self, user: UserId, authority: Authority) -> Result<(), Refusal> {
        self.as_rank(user, MemberPrefix::Operator, authority)
    }

    /// Refuses a user without this rank or a higher one.
    pub(crate) fn as_rank(
        &self,
        user: UserId,
        rank: MemberPrefix,
        authority: Authority,
    ) -> Result<(), Refusal> {
        if authority == Authority::ServerOperator || self.as_member(user)?.is_at_least(Some(rank)) {
            Ok(())
        } else {
            Err(Refusal::NotOperator)
        }
    }

    pub(super) fn rank(&self, user: UserId) -> Option<MemberPrefix> {
        self.member(user).and_then(Member::highest_prefix)
    }

    /// Whether somebody with this rank may remove the other user, and take away its rank.
    pub(super) fn can_remove(&self, own: Option<MemberPrefix>, other: UserId) -> bool {
        own.is_some_and(|own| own.can_remove(self.rank(other)))
    }

    /// Members may set the topic; under `t`, only operators and half-operators.
    pub(crate) fn can_set_topic(&self, user: UserId, authority: Authority) -> Result<(), Refusal> {
        if authority == Authority::ServerOperator {
            return Ok(());
        }
        let operator = self.as_member(user)?.is_at_least(Some(MemberPrefix::HalfOperator));
        if self.has(ChannelFlag::OpTopic) && !operator { Err(Refusal::NotOperator) } else { Ok(()) }
    }

    /// Sets the topic; an empty text removes it. Returns the text.
    pub(crate) fn set_topic(&mut self, text: &str, by: &Arc<str>, at_ms: u64) -> String {
        self.topic = (!text.is_empty()).then(|| Topic { text: text.to_owned(), by: Arc::clone(by), at_ms });
        text.to_owned()
    }

    pub(crate) fn invite(&mut self, user: UserId) {
        self.invited.insert(user);
        if self.invited.len() > MAX_INVITATIONS {
            self.invited.pop_first();
        }
    }

    pub(crate) fn ends_when_empty(&self) -> bool {
        self.members.is_empty() && self.declared.is_none()
    }
}
