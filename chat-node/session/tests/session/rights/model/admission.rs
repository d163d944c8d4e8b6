//! Rules for who may sign in and stay connected: `docs/chat/accounts.md` and `docs/chat/sso.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Account, Model, Presence, User};
use crate::rights::steps::{
    CLAIM_LIFETIME_WINDOWS, DEVICE_TOKEN_LIFETIME_WINDOWS, Device, Group, Name, Proof, Setting, SignIn,
};

/// The tokens that clients have received, valid or not, each under the device that received it.
#[derive(Clone, Default)]
pub(crate) struct Tokens {
    pub(crate) of_devices: BTreeMap<Device, DeviceToken>,
    pub(crate) of_provider: BTreeMap<Device, Claims>,
    /// The logical time before which the provider's tokens are revoked.
    pub(super) provider_revoked_at: usize,
}

#[derive(Clone, Copy)]
pub(crate) struct DeviceToken {
    pub(crate) name: Name,
    pub(super) account: User,
    window: u64,
    pub(super) is_revoked: bool,
}

/// The content of a token from the identity provider.
#[derive(Clone, Copy)]
pub(crate) struct Claims {
    group: Group,
    issued_at: usize,
    window: u64,
}

impl Model {
    /// Returns whether the account may have sessions. Every way of signing in depends on this rule.
    pub(crate) fn is_admitted(&self, user: User) -> bool {
        self.accounts.get(&user).is_some_and(|account| {
            let meets_rules = account.claims.is_none() || self.is_allowed(self.group_of(account));
            meets_rules && !account.is_locked && !self.is_excluded(account.name)
        })
    }

    /// Returns whether a server operator has suspended or banned the account name.
    pub(crate) fn is_excluded(&self, name: Name) -> bool {
        self.suspended.contains(name) || self.banned.contains(name)
    }

    pub(crate) fn may_stay(&self, presence: Presence) -> bool {
        if presence.user != presence.guest {
            return self.is_admitted(presence.user);
        }
        !self.has(Setting::Required) || (presence.knows_shared_password && self.has(Setting::SharedPassword))
    }

    /// Returns the group in the account's claims, unless they have expired.
    pub(super) fn group_of(&self, account: &Account) -> Option<Group> {
        let claims = account.claims?;
        (self.window - claims.window < CLAIM_LIFETIME_WINDOWS).then_some(claims.group)
    }

    fn is_allowed(&self, group: Option<Group>) -> bool {
        !self.has(Setting::Allow) || group >= Some(Group::Staff)
    }

    /// Returns whether the room accepts a sign-in. Records the provider's claims, and creates the provider's account.
    pub(super) fn authenticate(&mut self, device: Device, SignIn(name, proof): SignIn) -> Option<bool> {
        let user = self.account_named(name);
        let account = user.map(|user| &self.accounts[&user]);
        let is_proven = match proof {
            Proof::Plain | Proof::Scram | Proof::Pass | Proof::NickServ => account?.has_password,
            Proof::PreviousPassword => false,
            Proof::Certificate => account.is_some_and(|account| account.has_certificate),
            Proof::DeviceToken(owner) => {
                self.tokens
                    .of_devices
                    .get(&owner)
                    .filter(|token| token.name == name && device.stays_signed_in())?;
                self.is_device_token_valid(owner)
            }
            Proof::NewToken(group) => {
                let claims = Claims { group, issued_at: self.next_number(), window: self.window };
                let is_accepted = self.present_claims(name, claims)?;
                self.tokens.of_provider.insert(device, claims);
                return Some(is_accepted);
            }
            Proof::OldToken(owner) => {
                return self.present_claims(name, *self.tokens.of_provider.get(&owner)?);
            }
        };
        Some(is_proven && user.is_some_and(|user| self.is_admitted(user)))
    }

    fn present_claims(&mut self, name: Name, claims: Claims) -> Option<bool> {
        let is_accepted = self.accepts_claims(name, claims);
        let Some(user) = self.account_named(name) else {
            if is_accepted {
                // Unspecified: what happens to a guest who has the new account's nick.
                self.holder_of(name).is_none().then_some(())?;
                let user = User(self.next_number());
                self.accounts.insert(user, Account { name, claims: Some(claims), ..Account::default() });
            }
            return Some(is_accepted);
        };
        let recorded = self.accounts[&user].claims?;
        if claims.issued_at > recorded.issued_at {
            if self.is_excluded(name) || claims.issued_at < self.tokens.provider_revoked_at {
                // Unspecified: whether such a sign-in updates the claims.
                return (claims.group == recorded.group && claims.window == recorded.window).then_some(false);
            }
            self.accounts.get_mut(&user)?.claims = Some(claims);
        }
        Some(is_accepted)
    }

    /// Returns whether a token of the provider is accepted. An old token cannot override newer claims.
    pub(crate) fn accepts_claims(&self, name: Name, claims: Claims) -> bool {
        let recorded = self.account_named(name).and_then(|user| self.accounts[&user].claims);
        let newer = recorded.filter(|recorded| recorded.issued_at > claims.issued_at);
        newer.into_iter().chain([claims]).all(|claims| self.is_allowed(Some(claims.group)))
            && claims.issued_at > self.tokens.provider_revoked_at
            && !self.is_excluded(name)
    }

    pub(super) fn is_device_token_valid(&self, owner: Device) -> bool {
        let token = self.tokens.of_devices[&owner];
        !token.is_revoked && self.window - token.window < DEVICE_TOKEN_LIFETIME_WINDOWS
    }

    /// Records the device token with which a client has signed in, or which it receives for another proof.
    pub(super) fn remember_device(&mut self, device: Device, SignIn(name, proof): SignIn) {
        let account = self.presence_of(device).user;
        let owner = match proof {
            Proof::DeviceToken(owner) => owner,
            _ if device.stays_signed_in() => {
                let token = DeviceToken { name, account, window: self.window, is_revoked: false };
                self.tokens.of_devices.insert(device, token);
                device
            }
            _ => return,
        };
        self.sessions.entry(device).and_modify(|session| session.token_owner = Some(owner));
    }

    /// Returns the accounts whose current password authenticates an HTTP request.
    pub(crate) fn accounts_with_valid_password(&self) -> BTreeSet<Name> {
        let accounts =
            self.accounts.iter().filter(|(user, account)| account.has_password && self.is_admitted(**user));
        accounts.map(|(_, account)| account.name).collect()
    }
}
