//! The rule that a right ends with its source: an account, a setting, a provider's claim, or a grant in a channel.
//!
//! Steps change only the sources. [`Model::follow_sources`] then derives the rights of all users again.

use std::collections::BTreeSet;

use super::{Expected, JoinRestriction, Model, PresenceId, Right, Session, User, users::Ending};
use crate::rights::steps::{Device, Group, Key, Name, Rank, Setting};

/// A presence in a channel, with the sources of its membership and ranks.
#[derive(Clone, Default)]
pub(crate) struct Member {
    pub(super) basis: Basis,
    /// The ranks that last as long as the membership, such as the creator's rank and ranks that other users gave.
    pub(super) independent_ranks: BTreeSet<Rank>,
    /// Whether the member has appointed itself as a server operator.
    pub(super) is_self_appointed: bool,
    pub(super) account_rank: Option<Rank>,
    /// Whether `MODE` has removed `account_rank` from this membership.
    pub(super) is_demoted: bool,
}

/// What a membership depends on.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Basis {
    #[default]
    Nothing,
    AccountRank,
    ServerOperator,
    DeletedAccount,
}

/// A right that is currently in effect. The test uses these values to prove that revocations had something to revoke.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HeldRight {
    Connection(Device),
    DetachedSession(Device),
    AlwaysOn(Name),
    ServerOperator(Name),
    Membership(Name, Name),
    Rank(Name, Name),
    DeviceToken(Device),
    Push(Device),
}

impl Member {
    pub(crate) fn rank(&self) -> Option<Rank> {
        let appointed =
            self.independent_ranks.last().copied().max(self.is_self_appointed.then_some(Rank::Op));
        appointed.max(self.account_rank.filter(|_| !self.is_demoted))
    }
}

impl Model {
    pub(super) fn follow_sources(&mut self) {
        for (id, mut presence) in self.presences.clone() {
            presence.operator_account.take_if(|account| !self.may_be_server_operator(*account));
            self.presences.insert(id, presence);
        }
        for name in self.channels.keys().copied().collect::<Vec<_>>() {
            let is_operator = |user: &User| {
                let by_name = Setting::ChannelOperator(name, self.accounts[user].name);
                self.is_appointed_by(*user, by_name, Setting::ChannelOperatorRule(name))
            };
            self.channel(name).declared_operators =
                self.accounts.keys().copied().filter(is_operator).collect();
            for (id, member) in self.channels[name].members.clone() {
                self.update_member(name, id, member);
            }
        }
        for (id, presence) in self.presences.clone() {
            if !self.may_stay(presence) {
                self.sessions.retain(|_, session| session.presence != id);
            }
            if !self.has_session(id) && !self.is_always_on(id) {
                self.end_presence(id, Ending::Disconnected);
            }
        }
        self.end_empty_channels();
    }

    fn update_member(&mut self, name: Name, id: PresenceId, mut member: Member) {
        let presence = self.presences[&id];
        let account_rank = self.channels[name].account_rank(presence.user);
        let has_lost_basis = match member.basis {
            Basis::Nothing => false,
            Basis::AccountRank => account_rank < member.account_rank,
            Basis::ServerOperator => presence.operator_account.is_none(),
            Basis::DeletedAccount => true,
        };
        member.is_demoted &= account_rank == member.account_rank;
        member.is_self_appointed &= presence.operator_account.is_some();
        member.account_rank = account_rank;
        if has_lost_basis {
            let Some(basis) = self.basis_of_join(id, name, None) else {
                self.channel(name).members.remove(&id);
                if !self.may_stay(presence) {
                    self.channel(name).ambiguous_accounts.insert(presence.user);
                }
                let others = self.memberships(presence.user, name);
                let is_last = others
                    .iter()
                    .all(|other| self.channels[name].members[other].basis == Basis::ServerOperator);
                if member.basis != Basis::ServerOperator && is_last {
                    self.end_passes(presence.user, name);
                }
                return;
            };
            member.basis = basis;
            let may_stay = self.may_stay(presence);
            if basis != Basis::ServerOperator
                && let Some(account) = self.accounts.get_mut(&presence.user)
            {
                if may_stay {
                    account.channels.insert(name);
                    self.channel(name).joined_accounts.insert(presence.user);
                } else if !self.channels[name].joined_accounts.contains(&presence.user) {
                    // Unspecified: whether the server checks the membership again, and records it for the account,
                    // before it disconnects the user.
                    account.unspecified_channels.insert(name);
                }
            }
        }
        self.channel(name).members.insert(id, member);
    }

    /// Returns what a membership would depend on if the presence joined now, or `None` if it may not join. The member
    /// limit is ignored.
    pub(super) fn basis_of_join(&self, id: PresenceId, name: Name, key: Option<Key>) -> Option<Basis> {
        let (presence, channel) = (self.presences[&id], &self.channels[name]);
        let mut obstacles = channel.obstacles(presence, self.account_name(presence.user), key);
        obstacles.retain(|obstacle| *obstacle != JoinRestriction::Limit);
        let suffice =
            |rights: &[Right]| obstacles.iter().all(|obstacle| channel.bypasses(presence, *obstacle, rights));
        if suffice(&Right::GRANTS) {
            Some(Basis::Nothing)
        } else if suffice(&Right::ALL) {
            Some(Basis::AccountRank)
        } else {
            presence.operator_account.map(|_| Basis::ServerOperator)
        }
    }

    fn may_be_server_operator(&self, user: User) -> bool {
        self.is_admitted(user)
            && self.is_appointed_by(
                user,
                Setting::ServerOperator(self.accounts[&user].name),
                Setting::ServerOperatorRule,
            )
    }

    /// Returns whether one of two settings makes the account an operator. Both ignore self-registered accounts.
    fn is_appointed_by(&self, user: User, by_name: Setting, by_rule: Setting) -> bool {
        let account = &self.accounts[&user];
        let is_trusted = self.registered(user).is_none() || account.claims.is_some();
        (is_trusted && self.has(by_name))
            || (self.has(by_rule) && self.group_of(account) == Some(Group::Admins))
    }

    /// Handles `OPER` with the password of the account `name`, or else for the user's own account.
    pub(super) fn become_server_operator(&mut self, device: Device, name: Option<Name>) -> Option<Expected> {
        let Session { presence: id, has_outdated_sign_in, .. } = self.sessions[&device];
        let presence = self.presences[&id];
        let user = name.map_or(Some(presence.user), |name| self.account_named(name))?;
        let is_proven = self.accounts.get(&user)?.has_password || name.is_none();
        // Unspecified: which account counts after a second `OPER`, and whether an outdated sign-in is a proof.
        (presence.operator_account.is_none() && (name.is_some() || !has_outdated_sign_in)).then_some(())?;
        let is_accepted = is_proven && self.may_be_server_operator(user);
        self.presences.get_mut(&id)?.operator_account = is_accepted.then_some(user);
        Some(Expected::Nothing)
    }

    pub(crate) fn held_rights(&self) -> BTreeSet<HeldRight> {
        let mut rights = BTreeSet::new();
        for (device, session) in &self.sessions {
            let right = if session.is_connected { HeldRight::Connection } else { HeldRight::DetachedSession };
            rights.insert(right(*device));
        }
        for (id, presence) in &self.presences {
            rights.extend((!self.has_session(*id)).then_some(HeldRight::AlwaysOn(presence.nick)));
            rights.extend(presence.operator_account.map(|_| HeldRight::ServerOperator(presence.nick)));
            for (name, channel) in
                self.channels.iter().filter(|(_, channel)| channel.members.contains_key(id))
            {
                rights.insert(HeldRight::Membership(name, presence.nick));
                rights.extend(channel.rank_of(*id).map(|_| HeldRight::Rank(name, presence.nick)));
            }
        }
        let tokens = self.tokens.of_devices.keys().filter(|owner| self.is_device_token_valid(**owner));
        rights.extend(tokens.copied().map(HeldRight::DeviceToken));
        rights.extend(self.active_subscriptions().map(|(device, _)| HeldRight::Push(device)));
        rights
    }
}
