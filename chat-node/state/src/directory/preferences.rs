//! The preferences of guests and accounts. An account's preferences persist between its sessions and are
//! deleted with the account.

use std::{collections::BTreeSet, mem::discriminant, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    command::{NotificationLevel, Preference},
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::{AccountNumber, PersonId, UserId},
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

type PreferencesByPerson = SharedMap<PersonId, Arc<BTreeSet<Preference>>>;

/// The preferences of each guest and account, such as muted conversations and silenced users.
///
/// Stored only once the feature level supports `Feature::Preferences`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "PreferencesByPerson")]
pub(super) struct Preferences {
    by_person: PreferencesByPerson,
    /// Index from a conversation's case-folded name to its followers, who have set its notification level to
    /// [`NotificationLevel::All`]. Rebuilt when a snapshot is loaded.
    #[serde(skip)]
    followers: SharedMap<(Arc<str>, PersonId)>,
}

impl From<PreferencesByPerson> for Preferences {
    fn from(by_person: PreferencesByPerson) -> Self {
        let entries = by_person.iter().flat_map(|(person, all)| follower_keys(*person, all));
        let followers = entries.map(|key| (key, ())).collect();
        Self { by_person, followers }
    }
}

impl Preferences {
    fn get(&self, person: &PersonId) -> Option<&Arc<BTreeSet<Preference>>> {
        self.by_person.get(person)
    }

    fn insert(&mut self, person: PersonId, all: Arc<BTreeSet<Preference>>) {
        self.remove(&person);
        for key in follower_keys(person, &all) {
            self.followers.insert(key, ());
        }
        self.by_person.insert(person, all);
    }

    pub(super) fn remove(&mut self, person: &PersonId) -> Option<Arc<BTreeSet<Preference>>> {
        let all = self.by_person.remove(person)?;
        for key in follower_keys(*person, &all) {
            self.followers.remove(&key);
        }
        Some(all)
    }
}

/// Returns the keys that [`Preferences::followers`] has for a person with the preferences `all`.
fn follower_keys(person: PersonId, all: &BTreeSet<Preference>) -> impl Iterator<Item = (Arc<str>, PersonId)> {
    all.iter().filter_map(move |preference| match preference {
        Preference::Notify(name, NotificationLevel::All) => Some((folded(name).into(), person)),
        _ => None,
    })
}

impl Directory {
    fn person_of(&self, user: UserId) -> PersonId {
        PersonId::new(user, self.named_account_of(user).map(|account| account.number))
    }

    /// Returns the user's preferences, if any.
    ///
    /// For a signed-in user, these are the account's preferences. If the account has none, the preferences
    /// that the user set as a guest still apply.
    pub fn preferences(&self, user: UserId) -> Option<&BTreeSet<Preference>> {
        if self.preferences.by_person.is_empty() {
            return None;
        }
        let found = self.preferences.get(&self.person_of(user));
        found.or_else(|| self.preferences.get(&PersonId::Guest(user))).map(|found| &**found)
    }

    /// Like [`Self::preferences`], for an account that may be offline.
    pub fn preferences_of_account(&self, account: AccountNumber) -> Option<&Arc<BTreeSet<Preference>>> {
        let as_guest = || {
            self.users_by_account_number(account)
                .find_map(|user| self.preferences.get(&PersonId::Guest(user)))
        };
        self.preferences.get(&PersonId::Account(account)).or_else(as_guest)
    }

    /// Returns the followers of a conversation, who have set its notification level to
    /// [`NotificationLevel::All`], in ascending order from `first`.
    ///
    /// A guest in the result may have signed in since. See [`Self::preferences_of_account`].
    pub fn followers_from(&self, folded_name: &str, first: PersonId) -> impl Iterator<Item = PersonId> {
        let is_before =
            move |(name, person): &(Arc<str>, PersonId)| (&**name, *person) < (folded_name, first);
        let keys = self.preferences.followers.keys_from(is_before);
        keys.take_while(move |(name, _)| **name == *folded_name).map(|(_, person)| *person)
    }

    pub fn has_preference(&self, user: UserId, preference: &Preference) -> bool {
        self.preferences(user).is_some_and(|all| all.contains(preference))
    }

    /// Returns whether the user set `preference` as a guest, before signing in.
    pub fn has_guest_preference(&self, user: UserId, preference: &Preference) -> bool {
        self.preferences.get(&PersonId::Guest(user)).is_some_and(|all| all.contains(preference))
    }

    pub(super) fn set_preference(
        &mut self,
        user: UserId,
        preference: &Preference,
        is_set: bool,
    ) -> Result<Effect, Refusal> {
        if self.has_preference(user, preference) == is_set {
            return Err(Refusal::NoChange);
        }
        let mut all = self.preferences(user).cloned().unwrap_or_default();
        all.retain(|kept| !matches!(kept, Preference::Accept(guest) if self.user(*guest).is_none()));
        if let Some(conversation) = preference.conversation() {
            all.retain(|other| other.conversation() != Some(conversation));
        }
        if !is_set {
            all.remove(preference);
        } else if all.iter().filter(|other| discriminant(*other) == discriminant(preference)).count()
            < preference.max_count()
        {
            all.insert(preference.clone());
        } else {
            return Err(Refusal::ListFull);
        }
        self.replace_preferences(user, all);
        Ok((Some(user), EventKind::PreferencesChanged))
    }

    /// Resets the user's notification level for each of the case-folded `conversations`.
    pub(super) fn remove_notification_levels(&mut self, user: UserId, conversations: &BTreeSet<String>) {
        let mut all = self.preferences(user).cloned().unwrap_or_default();
        all.retain(|preference| preference.conversation().is_none_or(|name| !conversations.contains(name)));
        self.replace_preferences(user, all);
    }

    fn replace_preferences(&mut self, user: UserId, all: BTreeSet<Preference>) {
        self.preferences.remove(&PersonId::Guest(user));
        let person = self.person_of(user);
        if all.is_empty() {
            self.preferences.remove(&person);
        } else {
            self.preferences.insert(person, all.into());
        }
    }

    /// Removes the preferences that a quitting user set as a guest. If the user is signed in to an account
    /// that has no preferences, they are moved to that account.
    pub(super) fn move_guest_preferences_to_account(&mut self, user: UserId) {
        if let Some(own) = self.preferences.remove(&PersonId::Guest(user))
            && let account @ PersonId::Account(_) = self.person_of(user)
            && self.preferences.get(&account).is_none()
        {
            self.preferences.insert(account, own);
        }
    }
}
