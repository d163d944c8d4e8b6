//! Adoption, which keeps a temporary channel once accounts use it.
//!
//! A chat node proposes the adoption if its configuration keeps the channels of accounts. An adopted channel has no
//! founder while a guest is among its operators, so that an account cannot take a guest's channel by writing there.

use chat_features::Feature;

use crate::{
    channels::{ChannelShard, Registration},
    command::AccountId,
    event::EventKind,
    ids::{ChannelId, Position},
    outcome::Refusal,
};

/// The registration time in the placeholder for a missing founder. No account has this time.
const NO_FOUNDER_REGISTERED_AT_MS: u64 = u64::MAX;

impl Registration {
    /// Returns whether the channel was adopted, and has not had a founder yet.
    pub fn awaits_founder(&self) -> bool {
        self.founder.registered_at_ms == NO_FOUNDER_REGISTERED_AT_MS
    }
}

impl ChannelShard {
    /// Returns whether the channel is temporary, although no account has chosen that by creating or dropping it, and
    /// the shard can keep it.
    pub fn is_adoptable(&self, channel: ChannelId) -> bool {
        self.level().supports(Feature::ChannelAdoption)
            && self.channel(channel).is_some_and(|found| self.is_temporary(found))
            && !self.tables.temporary_by_choice.contains_key(&channel)
            && !self.tables.dropped.contains_key(&channel)
            && !self.is_at_registration_limit()
    }

    pub(super) fn adopt(
        &mut self,
        channel: ChannelId,
        founder: Option<&AccountId>,
        founder_seen: Position,
    ) -> Result<EventKind, Refusal> {
        if self.is_adoptable(channel) {
            let placeholder = AccountId { name: "*".into(), registered_at_ms: NO_FOUNDER_REGISTERED_AT_MS };
            self.insert_registration(channel, founder.unwrap_or(&placeholder), founder_seen);
        } else if let Some(founder) = founder
            && self.registration(channel).is_some_and(Registration::awaits_founder)
            && let Some(registration) = self.tables.registry.registration_mut(channel)
        {
            registration.founder = founder.clone();
            registration.founder_seen = founder_seen;
            registration.access.set(founder, None);
        } else {
            return Err(Refusal::NoChange);
        }
        Ok(EventKind::RegistrationChanged { channel })
    }

    /// Keeps the registered channels, and adopts the temporary channels that are in an account's channel list. Called
    /// when the log begins to support [`Feature::ChannelAdoption`].
    pub(super) fn keep_channels_of_accounts(&mut self) {
        for channel in self.state.channels.keys().copied().collect::<Vec<_>>() {
            if self.registration(channel).is_some() {
                self.tables.registry.keep(channel);
            } else {
                self.adopt_if_listed(channel);
            }
        }
    }

    /// Adopts a channel without a founder, if it is [adoptable](Self::is_adoptable) and in an account's channel list.
    pub(super) fn adopt_if_listed(&mut self, channel: ChannelId) {
        if self.accounts_of_channel(channel).next().is_some() {
            let _ = self.adopt(channel, None, Position::default());
        }
    }
}
