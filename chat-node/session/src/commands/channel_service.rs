//! `ChanServ` commands, which register channels and manage their access lists.

use std::sync::Arc;

use chat_protocol::{UnixMillis, casemap};
use chat_state::{
    channels::{MAX_REGISTERED_CHANNELS, Registration},
    command::{AccountId, Attestation, ChannelCommand, Command, MemberRank},
    directory::Account,
    directory::AccountKind,
    entry::Proposal,
    ids::{ChannelId, UserId},
};

use crate::{
    commands::long_reply::WorkBudget,
    connection::pending_commands::{PendingKind, Requester},
    replicas::ChannelRef,
    request::Request,
    service::Service,
    storage_quota::StoredItem,
    types::LineOutcome,
    worker::Worker,
};

const HELP: &[&str] = &[
    "REGISTER <channel>: keeps a channel that you are the operator of, with its modes, topic and history",
    "KEEP <channel>: like REGISTER, but the channel also outlives your account",
    "OP <channel> [<nick>]: makes you or somebody else operator; HALFOP and VOICE likewise",
    "ACCESS <channel>: lists the accounts that get a rank when they join",
    "ACCESS <channel> ADD <account> ADMIN|OP|HALFOP|VOICE: adds one",
    "ACCESS <channel> DEL <account>: removes one",
    "LIST: shows the channels that you have registered",
    "INFO <channel>: shows who registered it",
    "TRANSFER <channel> <account>: makes another account its founder",
    "DROP <channel>: ends its registration",
];

/// Maximum number of channels that an account can register.
const MAX_CHANNELS_PER_ACCOUNT: usize = 50;

/// The target channel of a ChanServ command, and the account of the user who sent it.
struct ChanServContext<'a> {
    channel: &'a ChannelRef,
    /// The account that the user is signed in to, or `None` for a guest.
    account: Option<AccountId>,
}

impl Request<'_> {
    /// Handles a ChanServ command, sent either as a message to ChanServ or as the parameters of `CHANSERV`.
    pub(crate) fn handle_chanserv(&mut self, text: &str) -> LineOutcome {
        let words: Vec<&str> = text.split(' ').filter(|word| !word.is_empty()).collect();
        if matches!(words[..], [command] if command.eq_ignore_ascii_case("LIST")) {
            self.list_own_channels();
            return LineOutcome::Done;
        }
        let [command, name, words @ ..] = &words[..] else {
            for line in HELP {
                self.notice_from(Service::ChanServ, line);
            }
            return LineOutcome::Done;
        };
        if !self.worker.offers_accounts() {
            let text = "Channels can be registered once every node of this network runs the new version.";
            self.notice_from(Service::ChanServ, text);
            return LineOutcome::Done;
        }
        let account = self.worker.replicas.directory().account_of(self.identity.user).map(Account::id);
        // A founder can manage a secret channel without joining it.
        let is_founder = |channel: &ChannelRef| {
            self.worker.registration(channel).is_ok_and(|found| Some(&found.founder) == account.as_ref())
        };
        let own_channel = self.worker.replicas.channel(name).filter(is_founder);
        let Some(channel) = own_channel.or_else(|| self.require_channel(name)) else {
            return LineOutcome::Done;
        };
        if !self.ensure_shard_access(&[channel.id.shard]) {
            return LineOutcome::Wait;
        }
        let context = ChanServContext { channel: &channel, account };
        let result = match (&*command.to_ascii_uppercase(), words) {
            ("REGISTER", _) => self.register_channel(&context),
            ("KEEP", _) => self.keep_channel(&context),
            ("TRANSFER", [account]) => self.transfer_channel(&context, account),
            ("TRANSFER", _) => Err(format!("Write TRANSFER {} <account>.", channel.name)),
            ("OP" | "HALFOP" | "VOICE", words) => {
                let rank = parse_rank(command).unwrap_or(MemberRank::Voice);
                self.promote_member(&context, words.first().copied(), rank)
            }
            ("ACCESS", [] | ["LIST" | "list"]) => self.list_access(&context),
            ("ACCESS", [change, account, rank @ ..]) => self.change_access(&context, change, account, rank),
            ("INFO", _) => Err(self.worker.describe_registration(&channel)),
            ("DROP" | "UNREGISTER", _) => self.unregister_channel(&context),
            _ => Err("Write /msg ChanServ HELP for what you can ask.".to_owned()),
        };
        if let Err(text) = result {
            self.notice_from(Service::ChanServ, &text);
        }
        LineOutcome::Done
    }

    /// Submits `command`, which changes a channel's ChanServ registration, to the log. Sends `success_notice`
    /// to the user once the change is applied.
    fn change_registration(
        &mut self,
        context: &ChanServContext<'_>,
        command: ChannelCommand,
        success_notice: String,
    ) {
        let is_writable = match command {
            ChannelCommand::Unregister { .. } => self.check_log_writable(Service::ChanServ.name()),
            _ => self.check_writable(Service::ChanServ.name()),
        };
        if is_writable {
            let command = self.worker.with_operator_privileges(self.identity, command);
            let kind = PendingKind::Registration { name: context.channel.name.to_string(), success_notice };
            let shard = context.channel.id.shard;
            self.propose(shard, Command::Channel(command), kind);
        }
    }

    fn register_channel(&mut self, context: &ChanServContext<'_>) -> Result<(), String> {
        let founder = self.prepare_registration(context)?;
        let done = format!("{} is registered, and you are its founder.", context.channel.name);
        let command = ChannelCommand::Register { channel: context.channel.id, founder };
        self.change_registration(context, command, done);
        Ok(())
    }

    fn keep_channel(&mut self, context: &ChanServContext<'_>) -> Result<(), String> {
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

    fn transfer_channel(&mut self, context: &ChanServContext<'_>, account: &str) -> Result<(), String> {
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
                "{} has registered {MAX_CHANNELS_PER_ACCOUNT} channels, and must drop one first.",
                to.name
            ));
        }
        let done = format!("{} is now the founder of {name}.", to.name);
        self.change_registration(context, ChannelCommand::Transfer { channel: *channel, by, to }, done);
        Ok(())
    }

    /// Returns an error message for the user if the room's feature level does not support kept channels.
    pub(super) fn require_kept_channels(&self) -> Result<(), String> {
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
    pub(super) fn charge_registration(&mut self, founder: &AccountId, name: &str) -> Result<(), String> {
        if self.is_at_channel_limit(founder) {
            return Err(format!(
                "An account can register {MAX_CHANNELS_PER_ACCOUNT} channels. Drop one first. \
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

    fn list_own_channels(&mut self) {
        let account = self.worker.replicas.directory().account_of(self.identity.user).map(Account::id);
        let names = account.map(|account| self.founded_channels(&account)).unwrap_or_default();
        let summary =
            format!("You have registered {} of at most {MAX_CHANNELS_PER_ACCOUNT} channels.", names.len());
        self.notice_from(Service::ChanServ, &summary);
        for name in names {
            self.notice_from(Service::ChanServ, &name);
        }
    }

    /// Handles ChanServ's OP, HALFOP and VOICE commands by granting `rank` to `nick`. If `nick` is `None`,
    /// the requester gets the rank.
    ///
    /// Returns an error message for the requester if their account lacks the required access.
    fn promote_member(
        &mut self,
        context: &ChanServContext<'_>,
        nick: Option<&str>,
        rank: MemberRank,
    ) -> Result<(), String> {
        let name = &context.channel.name;
        let own = self.identity.user;
        let user = match nick {
            Some(nick) => {
                self.worker.replicas.user_by_nick(nick).ok_or_else(|| format!("{nick} is not connected."))?.0
            }
            None => own,
        };
        let own_rank = self.worker.rank_of_account(own, context.channel);
        let needed = if user == own { rank } else { MemberRank::Operator };
        if own_rank < Some(needed) {
            return Err(format!("You have no such right in {name}."));
        }
        let found = self.worker.replicas.shard(context.channel.id.shard).channel(context.channel.id);
        if found.and_then(|channel| channel.member(user)).is_none() {
            return Err(format!("{} is not in {name}.", self.worker.replicas.nick_or(user, "")));
        }
        if self.check_writable(Service::ChanServ.name()) {
            self.worker.grant_rank(user, context.channel, rank);
        }
        Ok(())
    }

    fn list_access(&mut self, context: &ChanServContext<'_>) -> Result<(), String> {
        let registration = self.worker.registration(context.channel)?;
        let has_access = context.account.as_ref().is_some_and(|own| registration.rank_of(own).is_some());
        if !has_access && !self.worker.is_server_operator(self.identity.user) {
            return Err(format!("Only those who have access to {} can see the list.", context.channel.name));
        }
        let mut lines = vec![format!("{}: founder", registration.founder.name)];
        lines.extend(registration.access().map(|(account, rank)| format!("{account}: {}", rank_name(rank))));
        for line in lines {
            self.notice_from(Service::ChanServ, &line);
        }
        Ok(())
    }

    fn change_access(
        &mut self,
        context: &ChanServContext<'_>,
        change: &str,
        account: &str,
        rank: &[&str],
    ) -> Result<(), String> {
        let by = self.require_founder(context)?;
        let name = &context.channel.name;
        let found = self.worker.replicas.directory().account(account);
        let rank = match (&*change.to_ascii_uppercase(), rank) {
            ("DEL", []) => None,
            ("ADD", [rank]) if parse_rank(rank).is_some() => parse_rank(rank),
            _ => {
                return Err(format!(
                    "Write ACCESS {name} ADD <account> {ACCESS_RANKS_USAGE}, or DEL <account>."
                ));
            }
        };
        let account = match found {
            Some(account) => account.id(),
            None if rank.is_some() => return Err(format!("There is no account {account}.")),
            None => AccountId { name: account.into(), registered_at_ms: 0 },
        };
        let listed = self
            .worker
            .registration(context.channel)?
            .access()
            .find(|(listed, _)| casemap::eq_ignore_case(listed, &account.name));
        if rank.is_none() && listed.is_none() {
            return Err(format!("{} is not in the list.", account.name));
        }
        if listed.is_none() {
            self.charge_storage_quota(StoredItem::AccessEntry)?;
        }
        let done = match rank {
            Some(rank) => format!("{} becomes {} when joining {name}.", account.name, rank_name(rank)),
            None => format!("{} is removed from the list of {name}.", account.name),
        };
        let command = ChannelCommand::SetAccess { channel: context.channel.id, by, account, rank };
        self.change_registration(context, command, done);
        Ok(())
    }

    fn unregister_channel(&mut self, context: &ChanServContext<'_>) -> Result<(), String> {
        let by = self.require_founder(context)?;
        let done = format!("{} is not registered any more.", context.channel.name);
        self.change_registration(
            context,
            ChannelCommand::Unregister { channel: context.channel.id, by },
            done,
        );
        Ok(())
    }

    /// Returns the account of the channel's founder, provided that the requester is that founder or a server
    /// operator.
    ///
    /// Otherwise, returns an error message for the user.
    fn require_founder(&self, context: &ChanServContext<'_>) -> Result<AccountId, String> {
        let founder = &self.worker.registration(context.channel)?.founder;
        if !self.worker.is_server_operator(self.identity.user) && context.require_account()? != *founder {
            if !self.worker.replicas.directory().is_account_retained(founder) {
                return Err(format!(
                    "The founder of {} has no account any more. Ask a server operator.",
                    context.channel.name
                ));
            }
            return Err(format!(
                "Only {}, who registered {}, can do that.",
                founder.name, context.channel.name
            ));
        }
        Ok(founder.clone())
    }
}

impl Worker {
    /// Notifies a channel's members of a change to its registration, and confirms the change to the requester.
    pub(crate) fn on_registration_changed(
        &mut self,
        channel: ChannelId,
        proposal: &Proposal,
        requester: Option<&Requester>,
    ) {
        let command = match &proposal.command {
            Command::Channel(ChannelCommand::AsServerOperator(command)) => command,
            Command::Channel(command) => command,
            _ => return,
        };
        if !matches!(command, ChannelCommand::SetAccess { .. } | ChannelCommand::KickAccount { .. }) {
            self.announce_channel_info(channel);
        }
        let Some(requester @ Requester { pending: Some(pending), .. }) = requester else { return };
        let PendingKind::Registration { name, success_notice } = &pending.kind else { return };
        self.reply_to(requester.reply_target()).notice_from(Service::ChanServ, success_notice);
        if let ChannelCommand::Transfer { to, .. } = command {
            let channel = ChannelRef { id: channel, name: name.as_str().into() };
            for user in self.replicas.directory().users_of_account(&to.name) {
                self.grant_entitled_rank(user, &channel);
            }
        }
    }

    /// Returns whether a user who is signed in to `account` is currently in the channel.
    pub(super) fn is_account_in_channel(&self, account: &str, channel: ChannelId) -> bool {
        let Some(channel) = self.replicas.shard(channel.shard).channel(channel) else { return false };
        self.replicas.directory().users_of_account(account).iter().any(|user| channel.member(*user).is_some())
    }

    fn registration(&self, channel: &ChannelRef) -> Result<&Registration, String> {
        let found = self.replicas.shard(channel.id.shard).registration(channel.id);
        found.ok_or_else(|| format!("{} is not registered.", channel.name))
    }

    fn describe_registration(&self, channel: &ChannelRef) -> String {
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

    /// Proposes granting `rank` to a channel member, with the server as the source of the mode change.
    pub(crate) fn grant_rank(&mut self, user: UserId, channel: &ChannelRef, rank: MemberRank) {
        let nick = self.replicas.nick_or(user, "");
        let by = Arc::from(&*self.config.server_name);
        let is_lent = rank == MemberRank::Operator
            && self.replicas.shard(channel.id.shard).level() >= Attestation::SINCE
            && self.replicas.directory().account_of(user).is_some_and(|account| {
                account.kind == AccountKind::Identified
                    && self.is_configured_channel_operator(account, &channel.name)
            });
        let command = if is_lent {
            ChannelCommand::SetProviderRank { channel: channel.id, user, nick, set: true, by }
        } else {
            ChannelCommand::GrantRank { channel: channel.id, user, nick, rank, by }
        };
        self.request(channel.id.shard, None, Command::Channel(command));
    }
}

impl ChanServContext<'_> {
    fn require_account(&self) -> Result<AccountId, String> {
        self.account.clone().ok_or_else(|| "Sign in first: /msg NickServ IDENTIFY <password>".to_owned())
    }
}

/// The ranks that `ACCESS ADD` accepts, formatted for its usage message.
const ACCESS_RANKS_USAGE: &str = "ADMIN|OP|HALFOP|VOICE";

fn parse_rank(word: &str) -> Option<MemberRank> {
    match &*word.to_ascii_uppercase() {
        "ADMIN" => Some(MemberRank::Admin),
        "OP" => Some(MemberRank::Operator),
        "HALFOP" => Some(MemberRank::HalfOperator),
        "VOICE" => Some(MemberRank::Voice),
        _ => None,
    }
}

fn rank_name(rank: MemberRank) -> &'static str {
    match rank {
        MemberRank::Founder => "founder",
        MemberRank::Admin => "admin",
        MemberRank::Operator => "operator",
        MemberRank::HalfOperator => "half-operator",
        MemberRank::Voice => "voice",
    }
}
