//! The state of Web Push: the room's key, the accounts' subscriptions, and how far messages have been pushed.

use std::sync::Arc;

use chat_features::Feature;
use chat_protocol::name::nick_of;
use serde::{Deserialize, Serialize};

use crate::{
    command::{PushCommand, PushTarget, TokenHash, VapidKey},
    directory::{Directory, DirectoryAction, Proof, SignIn, UserAction, apply::Effect},
    entry::{Origin, Proposal},
    event::EventKind,
    ids::{AccountNumber, Position, SessionId},
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

/// Maximum number of subscriptions of one account.
pub const MAX_PUSH_SUBSCRIPTIONS: usize = 10;
/// Lifetime of a subscription that has no device token, measured from its latest registration.
const LIFETIME_WITHOUT_DEVICE_MS: u64 = 30 * 86_400_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct PushState {
    key: Option<Arc<VapidKey>>,
    checkpoint: Vec<Position>,
    /// The subscriptions of each account, keyed by case-folded account name.
    subscriptions: SharedMap<Arc<str>, Arc<Vec<PushSubscription>>>,
    /// The device token that each session signed in with, or was issued.
    session_devices: SharedMap<SessionId, TokenHash>,
    /// Index from the nick with which a subscription was registered to the subscription's account. Both names are
    /// case-folded. Omits a nick that is the account's name. Rebuilt when a snapshot is loaded.
    #[serde(skip)]
    accounts_by_nick: SharedMap<(Arc<str>, Arc<str>)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PushSubscription {
    pub target: Arc<PushTarget>,
    /// The subscriber's `nick!user@host` at the latest registration. Bans are matched against it, and against
    /// `address`, while the subscriber is offline.
    pub prefix: Arc<str>,
    /// The subscriber's real IP address, if `prefix` has a hidden host.
    pub address: Option<Arc<str>>,
    /// The token of the device that subscribed. The subscription ends when this token expires or is revoked. `None`
    /// if the client does not use device tokens.
    device: Option<TokenHash>,
    registered_at_ms: u64,
}

/// Returns the keys that [`PushState::accounts_by_nick`] has for the subscriptions of an account.
fn nick_keys(
    account: &Arc<str>,
    subscriptions: &[PushSubscription],
) -> impl Iterator<Item = (Arc<str>, Arc<str>)> {
    let nicks = subscriptions.iter().map(|subscription| folded(nick_of(&subscription.prefix)));
    nicks.filter(|nick| **nick != **account).map(|nick| (nick.into(), Arc::clone(account)))
}

impl PushState {
    pub(super) fn rebuild_index(&mut self) {
        let keys = self.subscriptions.iter().flat_map(|(account, all)| nick_keys(account, all));
        self.accounts_by_nick = keys.map(|key| (key, ())).collect();
    }

    fn set_subscriptions(&mut self, account: Arc<str>, subscriptions: Vec<PushSubscription>) {
        self.remove_account(&account);
        for key in nick_keys(&account, &subscriptions) {
            self.accounts_by_nick.insert(key, ());
        }
        if !subscriptions.is_empty() {
            self.subscriptions.insert(account, subscriptions.into());
        }
    }

    pub(super) fn remove_account(&mut self, account: &str) {
        let Some(subscriptions) = self.subscriptions.remove(account) else { return };
        for key in nick_keys(&account.into(), &subscriptions) {
            self.accounts_by_nick.remove(&key);
        }
    }

    pub(super) fn remove_all_devices(&mut self) {
        self.subscriptions = SharedMap::default();
        self.accounts_by_nick = SharedMap::default();
    }

    pub(super) fn remove_device(&mut self, account: &str, token: &TokenHash) {
        self.remove_subscriptions(account, |subscription| subscription.device.as_ref() == Some(token));
    }

    pub(super) fn remove_session(&mut self, session: SessionId) {
        self.session_devices.remove(&session);
    }

    fn remove_subscriptions(&mut self, account: &str, is_removed: impl Fn(&PushSubscription) -> bool) {
        let Some((account, subscriptions)) = self.subscriptions.get_key_value(account) else { return };
        let remaining =
            subscriptions.iter().filter(|subscription| !is_removed(subscription)).cloned().collect();
        self.set_subscriptions(Arc::clone(account), remaining);
    }
}

impl Directory {
    pub fn vapid_key(&self) -> Option<&Arc<VapidKey>> {
        self.accounts.push.key.as_ref()
    }

    /// Returns the positions of the latest [`PushCommand::Checkpoint`], or an empty slice if there is no checkpoint
    /// yet.
    pub fn push_checkpoint(&self) -> &[Position] {
        &self.accounts.push.checkpoint
    }

    pub fn has_push_subscriptions(&self) -> bool {
        !self.accounts.push.subscriptions.is_empty()
    }

    /// Returns the subscriptions of an account that have not expired at `now_ms`.
    pub fn push_subscriptions<'a>(
        &'a self,
        account: &'a str,
        now_ms: u64,
        stay_signed_in_ms: u64,
    ) -> impl Iterator<Item = &'a PushSubscription> {
        let aging_time_ms = self.state.common.unconfirmed_jump.corrected_time_ms(now_ms);
        let stored = self.accounts.push.subscriptions.get(folded(account).as_str());
        stored.into_iter().flat_map(|all| all.iter()).filter(move |subscription| match &subscription.device {
            Some(token) => {
                self.device_age_ms(account, token, now_ms).is_some_and(|age_ms| age_ms < stay_signed_in_ms)
            }
            None => aging_time_ms.saturating_sub(subscription.registered_at_ms) < LIFETIME_WITHOUT_DEVICE_MS,
        })
    }

    /// Returns the accounts that a mention of `folded_name` may refer to: the account of that name, and the account of
    /// the nick's owner. If the nick has no owner, the accounts that registered a subscription with it take its place.
    ///
    /// An account can occur twice.
    pub fn accounts_known_as(&self, folded_name: &str) -> Vec<AccountNumber> {
        let mut accounts = Vec::from_iter(self.account_number(folded_name));
        if let Some(owner) = self.nick_owner(folded_name) {
            accounts.extend(self.named_account_of(owner).map(|account| account.number));
        } else {
            let keys = self.accounts.push.accounts_by_nick.keys_from(|(nick, _)| **nick < *folded_name);
            let subscribers = keys.take_while(|(nick, _)| **nick == *folded_name);
            accounts.extend(subscribers.filter_map(|(_, account)| self.account_number(account)));
        }
        accounts
    }

    /// Records the session's device token if `action`, which has just been applied, presented or issued one.
    pub(super) fn track_session_device(
        &mut self,
        origin: Option<Origin>,
        action: DirectoryAction<'_>,
        event: &EventKind,
    ) {
        let (DirectoryAction::User(
            UserAction::RememberDevice { token, .. }
            | UserAction::SignIn(SignIn { proof: Proof::Device(&token), .. }),
        )
        | DirectoryAction::Open { signed_in: Some(SignIn { proof: Proof::Device(&token), .. }), .. }) =
            action
        else {
            return;
        };
        let session = match event {
            EventKind::Opened { session, .. } | EventKind::SessionOpened { session, .. } => Some(*session),
            _ => origin.map(|origin| origin.session),
        };
        if let Some(session) = session.filter(|_| self.level().supports(Feature::Push)) {
            self.accounts.push.session_devices.insert(session, token);
        }
    }

    pub(super) fn execute_push_command(
        &mut self,
        proposal: &Proposal,
        command: &PushCommand,
    ) -> Result<Effect, Refusal> {
        match command {
            PushCommand::SetKey(_) if self.vapid_key().is_some() => return Err(Refusal::NoChange),
            PushCommand::SetKey(key) => self.accounts.push.key = Some(Arc::clone(key)),
            PushCommand::Subscribe { target, stay_signed_in_ms } => {
                self.subscribe(self.validated_origin(proposal)?, target, *stay_signed_in_ms)?;
            }
            PushCommand::Unsubscribe { account, endpoint } => self.unsubscribe(*account, endpoint),
            PushCommand::Checkpoint(positions) => self.accounts.push.checkpoint.clone_from(positions),
        }
        Ok((None, EventKind::Noted))
    }

    fn subscribe(
        &mut self,
        origin: Origin,
        target: &Arc<PushTarget>,
        stay_signed_in_ms: u64,
    ) -> Result<(), Refusal> {
        let account = self.accounts.account_name_of(origin.user).ok_or(Refusal::NotSignedIn)?;
        let device = self.accounts.push.session_devices.get(&origin.session).copied();
        let has_ended = |token| {
            self.device_age_ms(account, &token, self.time_ms())
                .is_none_or(|age_ms| age_ms >= stay_signed_in_ms)
        };
        if device.is_some_and(has_ended) {
            return Err(Refusal::SignInOutdated);
        }
        let unexpired = self.push_subscriptions(account, self.time_ms(), stay_signed_in_ms);
        let mut subscriptions: Vec<_> =
            unexpired.filter(|other| other.target.endpoint != target.endpoint).cloned().collect();
        if subscriptions.len() >= MAX_PUSH_SUBSCRIPTIONS {
            return Err(Refusal::ListFull);
        }
        subscriptions.push(PushSubscription {
            target: Arc::clone(target),
            prefix: self.prefix(origin.user).cloned().ok_or(Refusal::UnknownUser)?,
            address: self.hidden_address(origin.user).cloned(),
            device,
            registered_at_ms: self.expiry_time_ms(),
        });
        let account = self.accounts.shared_name(account);
        self.accounts.push.set_subscriptions(account, subscriptions);
        Ok(())
    }

    fn unsubscribe(&mut self, account: AccountNumber, endpoint: &str) {
        if let Some(name) = self.account_by_number(account).map(|account| folded(&account.name)) {
            self.accounts
                .push
                .remove_subscriptions(&name, |subscription| subscription.target.endpoint == endpoint);
        }
    }
}
