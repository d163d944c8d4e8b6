//! Records which memberships and ranks depend on a source that can end: the member's account, the rank of that
//! account, or server operator status. `member_sync.rs` revokes them.

use serde::{Deserialize, Serialize};

use crate::{
    channels::{Member, Ranks},
    command::MemberRank,
    ids::{ChannelId, UserId},
    shared_map::SharedMap,
};

/// The sources of each member's rights. Members with the default sources, which are most members, have no entry.
///
/// Empty unless the feature level supports `Feature::AccountRanks`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RightSources(SharedMap<(ChannelId, UserId), MemberSources>);

/// What one membership and its ranks depend on. The member's other ranks are *independent*.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct MemberSources {
    pub(super) admission: Admission,
    /// The rank that the access list or the settings gave to the account at the latest `SyncMember`.
    pub(super) account_rank: Option<MemberRank>,
    /// The ranks that end when `account_rank` changes.
    pub(super) from_account: Ranks,
    /// The ranks that end with the member's server operator status.
    pub(super) from_server_operator: Ranks,
    /// Whether the member got its ranks before the shard recorded sources. A rank that equals the account's rank is
    /// then assumed to come from the account.
    pub(super) has_unattributed_ranks: bool,
}

/// The reason why a member may be in a channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) enum Admission {
    /// The member needed neither a rank nor server operator status to join.
    #[default]
    Ordinary,
    /// Only this rank of the member's account allowed the join.
    AccountRank(MemberRank),
    /// Only server operator status allowed the join.
    ServerOperator,
    /// The join restrictions must be checked again, for example because the member's account was deleted.
    Unverified,
    /// Another user of the member's account was kicked, so this member must be removed too.
    Kicked,
}

impl RightSources {
    pub(super) fn get(&self, channel: ChannelId, user: UserId) -> MemberSources {
        self.0.get(&(channel, user)).copied().unwrap_or_default()
    }

    pub(super) fn set(&mut self, channel: ChannelId, user: UserId, sources: MemberSources) {
        if sources == MemberSources::default() {
            self.remove(channel, user);
        } else {
            self.0.insert((channel, user), sources);
        }
    }

    pub(super) fn set_admission(&mut self, channel: ChannelId, user: UserId, admission: Admission) {
        self.set(channel, user, MemberSources { admission, ..self.get(channel, user) });
    }

    pub(super) fn remove(&mut self, channel: ChannelId, user: UserId) {
        self.0.remove(&(channel, user));
    }

    /// Makes the memberships and ranks of the founder's users independent of the channel's registration.
    pub(super) fn make_founder_independent(&mut self, channel: ChannelId) {
        for user in self.users_in(channel).collect::<Vec<_>>() {
            let sources = self.get(channel, user);
            if sources.account_rank == Some(MemberRank::Founder) && sources.admission != Admission::Kicked {
                self.remove(channel, user);
            }
        }
    }

    pub(super) fn users(&self) -> impl Iterator<Item = UserId> {
        self.0.keys().map(|(_, user)| *user)
    }

    pub(super) fn users_in(&self, channel: ChannelId) -> impl Iterator<Item = UserId> {
        let keys = self.0.keys_from(move |(other, _)| *other < channel);
        keys.take_while(move |(other, _)| *other == channel).map(|(_, user)| *user)
    }
}

impl MemberSources {
    /// Returns the member's highest independent rank. No other rank may be saved beyond the membership.
    pub(super) fn independent_rank(self, member: &Member) -> Option<MemberRank> {
        if member.has_provider_rank() || self.admission == Admission::Kicked {
            return None;
        }
        member.ranks.without(self.from_account).without(self.from_server_operator).highest()
    }

    /// Returns whether the membership earns rights that outlast it: an entry in the account's channel list, the
    /// permission to rejoin, and access to the channel's archive.
    pub(super) fn earns_lasting_access(self) -> bool {
        matches!(self.admission, Admission::Ordinary | Admission::AccountRank(_))
    }
}
