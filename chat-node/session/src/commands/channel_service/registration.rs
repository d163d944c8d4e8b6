//! Registers, keeps, transfers and drops channels, and enforces the limits on registrations.

use std::sync::Arc;

use chat_protocol::UnixMillis;
use chat_state::{
    channels::MAX_REGISTERED_CHANNELS,
    command::{AccountId, ChannelCommand, MemberRank},
    directory::Account,
    ids::ChannelId,
};

use super::ChanServContext;
use crate::{
    commands::long_reply::WorkBudget, replicas::ChannelRef, request::Request, service::Service,
    storage_quota::StoredItem, worker::Worker,
};

/// Maximum number of channels that an account can register.
const MAX_CHANNELS_PER_ACCOUNT: usize = 50;

impl Request<'_> {
    pub(super) fn register_channel(&mut self, context: &ChanServContext<'_>) -> Result<(), String> {
        let founder = self.prepare_registration(context)?;
        let done = format!("{} is registered, and you are its founder.", context.channel.name);
        let command = ChannelCommand::Register { channel: context.channel.id, founder };
        self.change_registration(context, command, done);
        Ok(())
    }

    pub(super) fn keep_channel(&mut self, context: &ChanServContext<'_>) -> Result<(), String> {
        self.require_kept_channels()?;
        let is_registered = self.worker.registration(context.channel).is_ok();
        let founder =
            if is_registered { self.require_founder(context)? } else { self.prepare_registration(context)? };
        let done = format!("{} is kept, with its history, until it is dropped.", context.channel.name);
        self.change_registration(
            context,
            ChannelCommand::Keep { channel: context.channel.id, founder },
            done,
        );
        Ok(())
    }

    pub(super) fn transfer_channel(
        &mut self,
        context: &ChanServContext<'_>,
        account: &str,
    ) -> Result<(), String> {
        self.require_kept_channels()?;
        let by = self.require_founder(context)?;
        let ChannelRef { id: channel, name } = context.channel;
        let recipient = self.worker.replicas.directory().account(account);
        let recipient = recipient.filter(|_| !self.worker.is_guest_account(account));
        let to = recipient.ok_or_else(|| format!("There is no account {account}."))?.id();
        // Without this rule, any user could fill another account's limit with unwanted channels.
        if !self.worker.is_server_operator(self.identity.user)
            && !self.worker.is_account_in_channel(account, *channel)
        {
            return Err(format!("{} must be in {name} to become its founder.", to.name));
        }
        if self.is_at_channel_limit(&to) {
            return Err(format!(
                "{} has registered {MAX_CHANNELS_PER_ACCOUNT} channels, and must transfer or drop one first.",
                to.name
            ));
        }
        let done = format!("{} is now the founder of {name}.", to.name);
        self.change_registration(context, ChannelCommand::Transfer { channel: *channel, by, to }, done);
        Ok(())
    }

    pub(super) fn unregister_channel(&mut self, context: &ChanServContext<'_>) -> Result<(), String> {
        let by = self.require_founder(context)?;
        let done = format!(
            "{} is not registered any more. Its history is deleted as soon as it is empty.",
            context.channel.name
        );
        self.change_registration(
            context,
            ChannelCommand::Unregister { channel: context.channel.id, by },
            done,
        );
        Ok(())
    }

    pub(super) fn list_own_channels(&mut self) {
        let account = self.worker.replicas.directory().account_of(self.identity.user).map(Account::id);
        let names = account.map(|account| self.founded_channels(&account)).unwrap_or_default();
        let summary =
            format!("You have registered {} of at most {MAX_CHANNELS_PER_ACCOUNT} channels.", names.len());
        self.notice_from(Service::ChanServ, &summary);
        for name in names {
            self.notice_from(Service::ChanServ, &name);
        }
    }

    /// Returns an error message for the user if the room's feature level does not support kept channels.
    pub(crate) fn require_kept_channels(&self) -> Result<(), String> {
        if self.worker.replicas.supports_kept_channels() {
            return Ok(());
        }
        Err("Channels can be kept and transferred once the room is at feature level 6. Until then, use \
             ChanServ REGISTER."
            .to_owned())
    }

    /// Checks that the requester may register an existing channel, and returns the requester's account.
    fn prepare_registration(&mut self, context: &ChanServContext<'_>) -> Result<AccountId, String> {
        let name = &context.channel.name;
        let founder = context.require_account()?;
        if self.worker.registration(context.channel).is_ok() {
            return Err(format!("{name} is registered already."));
        }
        let found = self.worker.replicas.shard(context.channel.id.shard).channel(context.channel.id);
        if found.is_some_and(|channel| channel.declared_topic.is_some()) {
            return Err(format!("The administrators of this network manage {name}."));
        }
        if !found.is_some_and(|channel| channel.is_at_least(self.identity.user, MemberRank::Operator)) {
            return Err(format!("Only an operator of {name} can register it."));
        }
        self.charge_registration(&founder, name)?;
        Ok(founder)
    }

    /// Checks a new registration of the channel `name` against the limits of the account and the shard, and
    /// charges it to the client's storage quota. Returns an error message for the user if a limit is reached.
    pub(crate) fn charge_registration(&mut self, founder: &AccountId, name: &str) -> Result<(), String> {
        if self.is_at_channel_limit(founder) {
            return Err(format!(
                "An account can register {MAX_CHANNELS_PER_ACCOUNT} channels. Transfer or drop one first. \
                 A dropped channel loses its history as soon as it is empty. \
                 /msg ChanServ LIST shows yours."
            ));
        }
        let replicas = &self.worker.replicas;
        if replicas.shard(replicas.shard_of(name)).registrations().len() >= MAX_REGISTERED_CHANNELS {
            return Err(format!(
                "The shard that stores {name} has reached its limit of {MAX_REGISTERED_CHANNELS} registered channels."
            ));
        }
        self.charge_storage_quota(StoredItem::ChannelRegistration)
    }

    fn is_at_channel_limit(&mut self, founder: &AccountId) -> bool {
        self.founded_channels(founder).len() >= MAX_CHANNELS_PER_ACCOUNT
    }

    /// Returns the sorted names of the channels that are registered to `founder`. The scan of all registrations
    /// counts against the rate limit of the client's address.
    fn founded_channels(&mut self, founder: &AccountId) -> Vec<Arc<str>> {
        let mut names = Vec::new();
        let mut work = 0;
        for shard in self.worker.replicas.channels() {
            work += shard.registrations().len() * WorkBudget::SCAN_COST;
            let founded = shard.registrations().filter(|(_, registration)| registration.founder == *founder);
            names.extend(founded.filter_map(|(id, _)| Some(Arc::clone(&shard.channel(id)?.name))));
        }
        self.worker.charge_address(self.id, work);
        names.sort();
        names
    }
}

impl Worker {
    /// Returns whether a user who is signed in to `account` is currently in the channel.
    pub(crate) fn is_account_in_channel(&self, account: &str, channel: ChannelId) -> bool {
        let Some(channel) = self.replicas.shard(channel.shard).channel(channel) else { return false };
        self.replicas.directory().users_of_account(account).iter().any(|user| channel.member(*user).is_some())
    }

    pub(super) fn describe_registration(&self, channel: &ChannelRef) -> String {
        match self.registration(channel) {
            Ok(found) => {
                let since = UnixMillis(found.registered_at_ms);
                let mut text =
                    format!("{} was registered by {} at {since}.", channel.name, found.founder.name);
                if !self.replicas.directory().is_account_retained(&found.founder) {
                    text.push_str(" That account has been deleted.");
                }
                if self.replicas.shard(channel.id.shard).is_kept(channel.id) {
                    text.push_str(" The channel is kept until it is dropped.");
                }
                text
            }
            Err(text) => text,
        }
    }
}
