//! Device tokens, which keep a device signed in to an account, and signing out.

use std::sync::Arc;

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    command::TokenHash,
    directory::{Accounts, Directory, SignIn, apply::Effect},
    entry::Origin,
    event::EventKind,
    ids::{SessionId, UserId},
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

/// The devices on which each account stays signed in, oldest first, keyed by case-folded account name.
///
/// Stored once the feature level supports [`Feature::DeviceTokens`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Devices(SharedMap<Arc<str>, DevicesOfAccount>);

pub(super) type DevicesOfAccount = Arc<Vec<Device>>;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Device {
    token: TokenHash,
    signed_in_at_ms: u64,
}

impl Devices {
    /// Returns the time at which the device with this token signed in to `account`, or `None` if the token is
    /// unknown.
    pub(super) fn signed_in_at_ms(&self, account: &str, token: &TokenHash) -> Option<u64> {
        Some(self.0.get(account)?.iter().find(|device| device.token == *token)?.signed_in_at_ms)
    }

    pub(super) fn restore(&mut self, account: &str, devices: DevicesOfAccount) {
        self.0.insert(account.into(), devices);
    }

    pub(super) fn share_names(&mut self, share_name: impl Fn(&mut Arc<str>)) {
        self.0.update_entries(|account, _| share_name(account));
    }
}

impl Accounts {
    /// Removes and returns all device tokens of `account`, and ends its push subscriptions.
    pub(super) fn sign_out_devices(&mut self, account: &str) -> DevicesOfAccount {
        self.push.remove_account(account);
        self.devices.0.remove(account).unwrap_or_default()
    }
}

impl Directory {
    /// Returns the time in milliseconds since the device with this token signed in to `account`, or `None` if
    /// the token is not valid.
    pub fn device_age_ms(&self, account: &str, token: &TokenHash, now_ms: u64) -> Option<u64> {
        let signed_in_at_ms = self.accounts.devices.signed_in_at_ms(&folded(account), token)?;
        Some(self.state.common.unconfirmed_jump.corrected_time_ms(now_ms).saturating_sub(signed_in_at_ms))
    }

    pub(super) fn remember_device(
        &mut self,
        by: UserId,
        signed_in: SignIn<'_>,
        token: TokenHash,
        max_devices: u16,
    ) -> Result<Effect, Refusal> {
        let account = self.validate_sign_in(signed_in, Some(by))?;
        if max_devices == 0 || self.account(&account).is_none() {
            return Err(Refusal::Malformed);
        }
        let device = Device { token, signed_in_at_ms: self.expiry_time_ms() };
        let account = self.accounts.shared_name(&account);
        let devices = Arc::make_mut(self.accounts.devices.0.get_or_default(&account));
        devices.reserve_exact(1);
        devices.push(device);
        devices.drain(..devices.len().saturating_sub(max_devices.into()));
        Ok((Some(by), EventKind::DevicesChanged))
    }

    pub(super) fn forget_device(
        &mut self,
        by: UserId,
        account: &str,
        token: &TokenHash,
    ) -> Result<Effect, Refusal> {
        let devices = self.accounts.devices.0.get_mut(folded(account).as_str()).ok_or(Refusal::NoChange)?;
        let at = devices.iter().position(|device| device.token == *token).ok_or(Refusal::NoChange)?;
        Arc::make_mut(devices).remove(at);
        self.accounts.push.remove_device(&folded(account), token);
        Ok((Some(by), EventKind::DevicesChanged))
    }

    pub(super) fn sign_out_everywhere(&mut self, by: UserId) -> Result<Effect, Refusal> {
        let account = self.accounts.account_name_of(by).ok_or(Refusal::NotSignedIn)?.to_owned();
        self.accounts.sign_out_devices(&account);
        self.revoke_provider_tokens(&account);
        Ok((Some(by), EventKind::SignedOut { sessions: self.close_sessions_of(&account, None)? }))
    }

    /// Signs out every device and every session except the session of the server operator `by`.
    pub(super) fn sign_out_all_users(&mut self, by: Origin) -> Result<Effect, Refusal> {
        self.require_server_operator(by.user)?;
        self.accounts.devices = Devices::default();
        self.accounts.push.remove_all_devices();
        self.revoke_all_provider_tokens();
        self.sign_out_devices_of_pending_deletions();
        // An always-on user would keep this status without a session.
        self.accounts.server_operators.retain(|user| *user == by.user);
        self.accounts.attestations.server_operators.retain(|user, _| *user == by.user);
        let users = self.state.users.keys().copied().collect();
        let sessions = self.close_sessions_of_users(users, Some(by.session))?;
        Ok((Some(by.user), EventKind::SignedOut { sessions }))
    }

    /// Signs out all sessions of `account` other than `except`. They may have used a credential that was just
    /// revoked.
    ///
    /// Does nothing until the feature level supports [`Feature::CredentialRevocation`].
    pub(super) fn sign_out_other_sessions(
        &mut self,
        account: &str,
        except: Option<SessionId>,
    ) -> Result<(), Refusal> {
        if self.level().supports(Feature::CredentialRevocation) {
            self.close_sessions_of(account, except)?;
        }
        Ok(())
    }

    /// Closes all sessions of `account` other than `except`, and returns their IDs.
    pub(super) fn close_sessions_of(
        &mut self,
        account: &str,
        except: Option<SessionId>,
    ) -> Result<Vec<SessionId>, Refusal> {
        let remaining_user = except.and_then(|session| Some(self.session(session)?.user));
        self.end_operator_grants(account, remaining_user);
        self.close_sessions_of_users(self.users_of_account(account), except)
    }

    /// Closes all sessions of `users` other than `except`, and returns their IDs.
    ///
    /// Users that are left without a session are removed later by a background job, because one event can
    /// remove only one user. Always-on users, which stay online without a session, are not removed.
    fn close_sessions_of_users(
        &mut self,
        users: Vec<UserId>,
        except: Option<SessionId>,
    ) -> Result<Vec<SessionId>, Refusal> {
        let mut ended = Vec::new();
        for user in users {
            let sessions = self.user_mut(user)?.sessions.clone();
            for session in sessions.iter().filter(|session| Some(**session) != except) {
                self.remove_session_from_user(user, *session)?;
                ended.push(*session);
            }
            if sessions.is_empty() || except.is_some_and(|session| sessions.contains(&session)) {
                continue;
            }
            if self.stays_without_session(user) {
                self.mark_absent(user);
            } else {
                self.accounts.schedule_close(user);
            }
        }
        Ok(ended)
    }
}
