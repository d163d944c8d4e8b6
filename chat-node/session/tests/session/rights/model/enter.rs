//! The table "Enter".

use std::collections::{BTreeMap, BTreeSet};

use super::{Expected, MessageNumber, Model, Person, Visit, VisitNumber};
use crate::rights::steps::{Key, Mask, Name, Rank};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// A ban that is older than the person's invitation.
    OlderBan,
    Ban,
    InviteOnly,
    AccountsOnly,
    Key,
    Limit,
}

/// The column "who".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    Operator,
    Voice,
    Invitation,
    InvitePass,
    KeyPass,
    InviteException,
    BanException,
}

impl Right {
    pub(crate) const ALL: [Self; 7] = [
        Self::Operator,
        Self::Voice,
        Self::Invitation,
        Self::InvitePass,
        Self::KeyPass,
        Self::InviteException,
        Self::BanException,
    ];

    /// The column "passes".
    fn passes(self, obstacle: Obstacle) -> bool {
        use Obstacle::{AccountsOnly, Ban, InviteOnly, Key, Limit, OlderBan};
        match self {
            Self::Operator => true,
            Self::Voice => matches!(obstacle, InviteOnly | Key | Limit),
            Self::Invitation => matches!(obstacle, InviteOnly | AccountsOnly | OlderBan),
            Self::InvitePass | Self::InviteException => obstacle == InviteOnly,
            Self::KeyPass => obstacle == Key,
            Self::BanException => matches!(obstacle, Ban | OlderBan),
        }
    }
}

/// Rights are kept here and name a [`Person`], so they end "with the account, and with the channel".
#[derive(Default)]
pub(crate) struct Channel {
    pub(crate) members: BTreeMap<VisitNumber, Option<Rank>>,
    /// Its last member was disconnected, less than a resume window ago.
    pub(super) awaits_return: bool,
    /// With the founder. Empty unless the channel is registered or declared.
    pub(crate) access: BTreeMap<Person, Rank>,
    /// While `+i` is set: the accounts that pass it.
    pub(super) invite_passes: Option<BTreeSet<Person>>,
    /// While `+k` is set: the key, and the accounts that need not give it.
    pub(crate) key: Option<(Key, BTreeSet<Person>)>,
    pub(super) is_accounts_only: bool,
    pub(super) only_accounts_speak: bool,
    pub(super) limit: Option<usize>,
    /// With the time at which each was set.
    pub(crate) bans: BTreeMap<Mask, usize>,
    pub(super) ban_exceptions: BTreeSet<Person>,
    pub(super) invite_exceptions: BTreeSet<Person>,
    pub(super) invitations: BTreeMap<Person, Invitation>,
    /// Visits that met `+i` or `+k` as an account at their last join.
    pub(super) let_in: BTreeSet<VisitNumber>,
    pub(super) history: Vec<MessageNumber>,
}

#[derive(Clone, Copy)]
pub(super) struct Invitation {
    pub(super) at: usize,
    pub(super) nick: Name,
}

impl Channel {
    fn has(&self, Visit { person, guest, .. }: Visit, right: Right) -> bool {
        let rank = self.access.get(&person).copied();
        match right {
            Right::Operator => rank >= Some(Rank::Op),
            Right::Voice => matches!(rank, Some(Rank::HalfOp | Rank::Voice)),
            Right::Invitation => self.is_invited(person) || self.is_invited(guest),
            Right::InvitePass => self.invite_passes.as_ref().is_some_and(|passes| passes.contains(&person)),
            Right::KeyPass => self.key.as_ref().is_some_and(|(_, passes)| passes.contains(&person)),
            Right::InviteException => self.invite_exceptions.contains(&person),
            Right::BanException => self.ban_exceptions.contains(&person),
        }
    }

    pub(crate) fn is_invited(&self, person: Person) -> bool {
        self.invitations.contains_key(&person)
    }

    fn obstacles(&self, visit: Visit, account: Option<Name>, given: Option<Key>) -> Vec<Obstacle> {
        let invitations =
            [visit.person, visit.guest].into_iter().filter_map(|person| self.invitations.get(&person));
        let invited_at = invitations.map(|invitation| invitation.at).max().unwrap_or(0);
        let masks = [Some(Mask::Nick(visit.nick)), account.map(Mask::Account)];
        let bans = masks.into_iter().filter_map(|mask| self.bans.get(&mask?));
        let bans = bans.map(|at| if *at < invited_at { Obstacle::OlderBan } else { Obstacle::Ban });
        let modes = [
            self.invite_passes.is_some().then_some(Obstacle::InviteOnly),
            (self.is_accounts_only && account.is_none()).then_some(Obstacle::AccountsOnly),
            self.key.as_ref().is_some_and(|(key, _)| Some(*key) != given).then_some(Obstacle::Key),
            self.limit.is_some_and(|limit| self.members.len() >= limit).then_some(Obstacle::Limit),
        ];
        bans.chain(modes.into_iter().flatten()).collect()
    }

    pub(super) fn claim_rank(&mut self, visit: VisitNumber, person: Person) {
        let due = self.access.get(&person).copied();
        self.members.entry(visit).and_modify(|rank| *rank = due.max(*rank));
    }

    pub(super) fn passes(&mut self) -> impl Iterator<Item = &mut BTreeSet<Person>> {
        self.invite_passes.iter_mut().chain(self.key.iter_mut().map(|(_, passes)| passes))
    }
}

impl Model {
    pub(super) fn join(&mut self, number: VisitNumber, name: Name, given: Option<Key>) -> Option<Expected> {
        let visit = self.visits[&number];
        let (person, account) = (visit.person, self.account_name(visit.person));
        let first_rank = (!self.channels.contains_key(name)).then_some(Rank::Op);
        let channel = self.channels.entry(name).or_default();
        if channel.members.contains_key(&number) {
            return None;
        }
        let (mut remaining, mut needed) = (Vec::new(), Vec::new());
        channel.let_in.remove(&number);
        for obstacle in channel.obstacles(visit, account, given) {
            channel.let_in.extend(
                (account.is_some() && matches!(obstacle, Obstacle::InviteOnly | Obstacle::Key))
                    .then_some(number),
            );
            let helps = |right: &Right| channel.has(visit, *right) && right.passes(obstacle);
            match Right::ALL.into_iter().filter(helps).collect::<Vec<_>>()[..] {
                [] => remaining.push(obstacle),
                [only] => needed.push(only),
                _ => {}
            }
        }
        if !remaining.is_empty() {
            return Some(Expected::NotJoined(remaining));
        }
        channel.members.insert(number, first_rank);
        channel.claim_rank(number, person);
        channel.awaits_return = false;
        // "For a guest, the first join." One who has signed in since is like one who signs in as a member.
        let was_invited_guest = channel.invitations.remove(&visit.guest).is_some();
        if let Some(account) = self.accounts.get_mut(&person) {
            account.channels.insert(name);
            if let Some((_, passes)) = channel.key.as_mut().filter(|(key, _)| Some(*key) == given) {
                passes.insert(person);
            }
            if let Some(passes) = channel.invite_passes.as_mut().filter(|_| was_invited_guest) {
                passes.insert(person);
            }
        }
        Some(Expected::Joined(needed))
    }

    pub(super) fn part(&mut self, visit: VisitNumber, name: Name) -> Option<()> {
        let person = self.visits[&visit].person;
        let mut members = self.channels.get(name).into_iter().flat_map(|channel| channel.members.keys());
        // "`PART` also removes one that it cannot enter any more."
        if members.any(|member| self.visits[member].person == person) || self.awaits_upgrade {
            self.only_member_of_its_person(visit, name)?;
            self.channels.get_mut(name)?.members.remove(&visit);
        }
        self.end_passes(person, name);
        Some(())
    }

    /// Open: whether an account has left that is still a member under another nick.
    pub(super) fn only_member_of_its_person(&self, visit: VisitNumber, name: Name) -> Option<()> {
        let members = self.channels.get(name)?.members.keys();
        let own = members.filter(|member| self.visits[*member].person == self.visits[&visit].person);
        own.eq([&visit]).then_some(())
    }

    /// "It parts or is kicked."
    pub(super) fn end_passes(&mut self, person: Person, name: Name) {
        for passes in self.channels.get_mut(name).into_iter().flat_map(Channel::passes) {
            passes.remove(&person);
        }
        if let Some(account) = self.accounts.get_mut(&person) {
            account.channels.remove(name);
        }
        self.end_empty_channels();
    }

    /// Open: what the next account passes, if a deleted one has brought the guest past a lock.
    pub(super) fn may_sign_in(&self, visit: VisitNumber) -> Option<()> {
        let was_let_in =
            |channel: &Channel| channel.members.contains_key(&visit) && channel.let_in.contains(&visit);
        (!self.channels.values().any(was_let_in)).then_some(())
    }

    /// The account passes where the guest is a member. "An invitation that the guest has not used stays with the visit."
    pub(super) fn hand_over_channels(&mut self, visit: VisitNumber, account: Person) {
        for (name, channel) in &mut self.channels {
            if channel.members.contains_key(&visit) {
                channel.passes().for_each(|passes| passes.extend([account]));
                self.accounts.entry(account).and_modify(|account| account.channels.extend([*name]));
            }
        }
    }

    pub(super) fn end_empty_channels(&mut self) {
        self.channels.retain(|_, channel| {
            !channel.members.is_empty() || !channel.access.is_empty() || channel.awaits_return
        });
    }
}
