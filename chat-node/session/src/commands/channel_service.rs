//! `ChanServ` commands, which register channels and manage their access lists.

use std::sync::Arc;

use chat_protocol::{UnixMillis, casemap};
use chat_state::{
    channels::{ChannelShard, MAX_REGISTERED_CHANNELS, Registration},
    command::{AccountId, Attestation, ChannelCommand, Command, MemberRank},
    directory::Account,
    directory::AccountKind,
    ids::UserId,
};

use crate::{
    connection::pending_commands::PendingKind, replicas::ChannelRef, request::Request, service::Service,
    storage_quota::StoredItem, types::LineOutcome, worker::Worker,
};

const HELP: &[&str] = &[
    "REGISTER <channel>: keeps a channel that you are the operator of, with its modes, topic and history",
    "OP <channel> [<nick>]: makes you or somebody else operator; HALFOP and VOICE likewise",
    "ACCESS <channel>: lists the accounts that get a rank when they join",
    "ACCESS <channel> ADD <account> ADMIN|OP|HALFOP|VOICE: adds one",
    "ACCESS <channel> DEL <account>: removes one",
    "INFO <channel>: shows who registered it",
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
        let Some(channel) = self.require_channel(name) else { return LineOutcome::Done };
        if !self.ensure_shard_access(&[channel.id.shard]) {
            return LineOutcome::Wait;
        }
        let account = self.worker.replicas.directory().account_of(self.identity.user).map(Account::id);
        let context = ChanServContext { channel: &channel, account };
        let result = match (&*command.to_ascii_uppercase(), words) {
            ("REGISTER", _) => self.register_channel(&context),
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
        let registrations = self.worker.replicas.channels().iter().flat_map(ChannelShard::registrations);
        if registrations.filter(|(_, found)| found.founder == founder).count() >= MAX_CHANNELS_PER_ACCOUNT {
            return Err(format!(
                "An account can register {MAX_CHANNELS_PER_ACCOUNT} channels. Drop one first."
            ));
        }
        if self.worker.replicas.shard(context.channel.id.shard).registrations().len()
            >= MAX_REGISTERED_CHANNELS
        {
            return Err(format!(
                "The shard that stores {name} has reached its limit of {MAX_REGISTERED_CHANNELS} registered channels."
            ));
        }
        self.charge_storage_quota(StoredItem::ChannelRegistration)?;
        let done = format!("{name} is registered, and you are its founder.");
        let command = ChannelCommand::Register { channel: context.channel.id, founder };
        self.change_registration(context, command, done);
        Ok(())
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

    /// Returns the requester's account, provided that the requester is the channel's founder or a server
    /// operator.
    ///
    /// Otherwise, returns an error message for the user.
    fn require_founder(&self, context: &ChanServContext<'_>) -> Result<AccountId, String> {
        let founder = &self.worker.registration(context.channel)?.founder;
        let account = context.require_account()?;
        if account != *founder && !self.worker.is_server_operator(self.identity.user) {
            return Err(format!(
                "Only {}, who registered {}, can do that.",
                founder.name, context.channel.name
            ));
        }
        Ok(account)
    }
}

impl Worker {
    fn registration(&self, channel: &ChannelRef) -> Result<&Registration, String> {
        let found = self.replicas.shard(channel.id.shard).registration(channel.id);
        found.ok_or_else(|| format!("{} is not registered.", channel.name))
    }

    fn describe_registration(&self, channel: &ChannelRef) -> String {
        match self.registration(channel) {
            Ok(found) => {
                let since = UnixMillis(found.registered_at_ms);
                format!("{} was registered by {} at {since}.", channel.name, found.founder.name)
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
