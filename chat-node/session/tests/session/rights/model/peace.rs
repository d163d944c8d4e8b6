//! The table "Write": who may send direct messages and invitations to a person.

use std::collections::BTreeSet;

use super::{Model, Person, Visit, VisitNumber};
use crate::rights::steps::{Mask, Preference};

#[derive(Clone, Default, PartialEq)]
pub(super) struct Preferences {
    is_accounts_only: bool,
    accepted: BTreeSet<VisitNumber>,
    silenced: BTreeSet<Mask>,
}

impl Model {
    /// "A guest who signs in keeps its own, unless the account has some."
    fn preferences_of(&self, person: Person, guest: Option<Person>) -> Preferences {
        self.preferences.get(&person).or_else(|| self.preferences.get(&guest?)).cloned().unwrap_or_default()
    }

    pub(super) fn prefer(&mut self, visit: VisitNumber, preference: Preference, is_set: bool) -> Option<()> {
        let Visit { person, guest, .. } = self.visits[&visit];
        let before = self.preferences_of(person, Some(guest));
        let mut after = before.clone();
        match preference {
            Preference::AccountsOnly => after.is_accounts_only = is_set,
            Preference::Accept(nick) => list(&mut after.accepted, self.holder_of(nick)?, is_set),
            Preference::Silence(mask) => list(&mut after.silenced, mask, is_set),
        }
        if after != before {
            self.preferences.remove(&guest);
            self.preferences.insert(person, after);
            self.preferences.retain(|kept_for, kept| {
                kept.accepted.retain(|accepted| self.visits.contains_key(accepted) || *kept_for != person);
                *kept != Preferences::default()
            });
        }
        Some(())
    }

    pub(super) fn hand_over_preferences(&mut self, guest: Person, person: Person) {
        if let Some(own) = self.preferences.remove(&guest) {
            self.preferences.entry(person).or_insert(own);
        }
    }

    /// `present` is the visit of the recipient that has the nick.
    pub(super) fn may_write_to(
        &self,
        sender: VisitNumber,
        recipient: Person,
        present: Option<VisitNumber>,
    ) -> Option<bool> {
        let (from, guest) = (self.visits[&sender], present.map(|visit| self.visits[&visit].guest));
        let (preferences, account) = (self.preferences_of(recipient, guest), self.account_name(from.person));
        if present == Some(sender) {
            return Some(true);
        }
        let mut masks = [Mask::Nick(from.nick)].into_iter().chain(account.map(Mask::Account));
        if masks.any(|mask| preferences.silenced.contains(&mask)) {
            return Some(false);
        }
        if !preferences.is_accounts_only || account.is_some() || preferences.accepted.contains(&sender) {
            return Some(true);
        }
        let written = self.messages.iter().filter(|message| {
            message.from.person == recipient
                && message.to.is_some_and(|to| to.original == from.guest)
                && !message.is_erased
        });
        let written: Vec<_> = written.collect();
        let is_certain = written.iter().any(|message| {
            !message.predates_upgrade && [Some(recipient), guest].contains(&Some(message.from.original))
        });
        // Open: it has written only before the upgrade, or as the guest of another visit.
        (is_certain || written.is_empty()).then_some(is_certain)
    }
}

pub(super) fn list<T: Ord>(entries: &mut BTreeSet<T>, entry: T, is_set: bool) {
    if is_set {
        entries.insert(entry);
    } else {
        entries.remove(&entry);
    }
}
