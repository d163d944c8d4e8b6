//! Records which guests have entered the shared password, so that their access ends when the password does.

use std::sync::Arc;

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    command::{HostKey, OpenSession},
    directory::{Account, Directory, SignIn, apply::Effect},
    entry::Proposal,
    event::EventKind,
    ids::{Position, UserId},
    outcome::Refusal,
    shared_map::SharedMap,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct SharedPasswordGuests {
    /// The position at which the feature level began to support these records.
    recorded_since: Position,
    /// For each guest, the case-folded name of the account whose password it entered. `None` for a guest who connected
    /// before `recorded_since`, and may have entered any password.
    guests: SharedMap<UserId, Option<Arc<str>>>,
}

impl SharedPasswordGuests {
    pub(super) fn remove(&mut self, user: UserId) {
        self.guests.remove(&user);
    }
}

impl Directory {
    /// Returns whether `guest` has entered the current password of the account `shared`. Lower feature levels have no
    /// record of that, and assume that every guest has.
    pub fn has_entered_shared_password(&self, guest: UserId, shared: &Account) -> bool {
        if !self.level().supports(Feature::AccessRevocation) {
            return true;
        }
        let records = &self.accounts.shared_password_guests;
        match records.guests.get(&guest) {
            // A user's ID is the position at which it connected.
            Some(Some(account)) => {
                account.eq_ignore_ascii_case(&shared.name) && guest.0 > shared.password_set_at.0
            }
            Some(None) => records.recorded_since > shared.password_set_at,
            None => false,
        }
    }

    /// Creates a guest with its first session. `shared` is set if the guest has entered the shared password.
    pub(super) fn open_as_guest(
        &mut self,
        proposal: &Proposal,
        open: &OpenSession,
        shared: Option<SignIn<'_>>,
        host_key: Option<&HostKey>,
    ) -> Result<Effect, Refusal> {
        let account = shared.map(|shared| self.validate_sign_in(shared, None)).transpose()?;
        let account = account.map(|account| self.accounts.shared_name(&account));
        let (actor, event) = self.open_user(proposal.producer.incarnation, open, None, host_key)?;
        let records = &mut self.accounts.shared_password_guests;
        let predates_records = proposal.directory_position < records.recorded_since;
        if let EventKind::Opened { user, .. } = event
            && (account.is_some() || predates_records)
        {
            records.guests.insert(user, account);
        }
        Ok((actor, event))
    }

    /// Records the guests who are in the room when the feature level is raised.
    pub(super) fn record_existing_guests(&mut self) {
        let guests = self.regular_users.iter().filter(|user| self.account_of(**user).is_none());
        self.accounts.shared_password_guests = SharedPasswordGuests {
            recorded_since: self.state.common.next_position(),
            guests: guests.map(|user| (*user, None)).collect(),
        };
    }
}
