//! Rules for who gets push notifications: `docs/chat/push.md`.

use std::collections::BTreeSet;

use super::{MessageNumber, Model, Presence, Right, User};
use crate::rights::steps::Device;

/// Maximum number of subscriptions in the model. It is below the server's limit for one account.
const MAX_SUBSCRIPTIONS: usize = 8;

#[derive(Clone, Copy)]
pub(super) struct Subscription {
    /// The subscriber at the time of the subscription.
    presence: Presence,
    token_owner: Option<Device>,
}

impl Model {
    pub(super) fn subscribe(&mut self, device: Device) -> Option<()> {
        (self.subscriptions.len() < MAX_SUBSCRIPTIONS).then_some(())?;
        let subscription = Subscription {
            presence: self.presence_of(device),
            token_owner: self.sessions[&device].token_owner,
        };
        self.subscriptions.insert(device, subscription);
        Some(())
    }

    pub(super) fn end_subscriptions(&mut self, account: User) {
        self.subscriptions.retain(|_, subscription| subscription.presence.user != account);
    }

    /// Returns whether another device's push subscription is recorded under the IP address of `device`.
    ///
    /// Devices that share a nick have the address of the first of them, so a ban on that address affects them all.
    pub(super) fn has_other_subscriber_at_address_of(&self, device: Device) -> bool {
        let mut subscriptions = self.subscriptions.iter();
        subscriptions
            .any(|(other, subscription)| *other != device && subscription.presence.first_device == device)
    }

    pub(super) fn active_subscriptions(&self) -> impl Iterator<Item = (Device, Presence)> {
        self.subscriptions.iter().filter_map(|(device, Subscription { presence, token_owner })| {
            let is_signed_in = token_owner.is_none_or(|owner| self.is_device_token_valid(owner));
            (is_signed_in && self.is_admitted(presence.user)).then_some((*device, *presence))
        })
    }

    /// Returns the devices to which a message that addresses all its readers may be pushed now.
    pub(crate) fn push_recipients(&self, number: MessageNumber) -> BTreeSet<Device> {
        let channel = self.channels.iter().find(|(_, channel)| channel.history.contains(&number));
        let may_read = |subscriber: Presence| {
            let user = subscriber.user;
            let Some((name, channel)) = channel else {
                return self.messages[number].to.is_some_and(|to| to.original == user);
            };
            let obstacles = channel.obstacles(subscriber, self.account_name(user), None);
            let may_rejoin = !channel.is_archived()
                && obstacles.into_iter().all(|obstacle| {
                    channel.bypasses(Presence { guest: user, ..subscriber }, obstacle, &Right::ALL)
                });
            channel.joined_accounts.contains(&user)
                && (may_rejoin || !self.memberships(user, name).is_empty())
        };
        self.active_subscriptions()
            .filter(|(_, subscriber)| may_read(*subscriber))
            .map(|(device, _)| device)
            .collect()
    }
}
