//! Parses `ChanServ` commands, proposes their changes to the log, and confirms the results.
//!
//! `registration.rs` and `ranks.rs` contain the handlers.

mod ranks;
mod registration;

use chat_state::{
    channels::Registration,
    command::{AccountId, ChannelCommand, Command, MemberRank},
    directory::Account,
    entry::Proposal,
    ids::ChannelId,
};

use self::ranks::parse_rank;
use crate::{
    connection::pending_commands::{PendingKind, Requester},
    replicas::ChannelRef,
    request::Request,
    service::Service,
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
    "DROP <channel>: ends its registration, so its history is deleted as soon as it is empty",
];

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
        let command = words.first().map_or_else(String::new, |word| word.to_ascii_uppercase());
        if command == "LIST" {
            self.list_own_channels();
            return LineOutcome::Done;
        }
        let Some(name) = words.get(1).filter(|_| command != "HELP") else {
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
        let result = match (&*command, &words[2..]) {
            ("REGISTER", _) => self.register_channel(&context),
            ("KEEP", _) => self.keep_channel(&context),
            ("TRANSFER", [account]) => self.transfer_channel(&context, account),
            ("TRANSFER", _) => Err(format!("Write TRANSFER {} <account>.", channel.name)),
            ("OP" | "HALFOP" | "VOICE", words) => {
                let rank = parse_rank(&command).unwrap_or(MemberRank::Voice);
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

    /// Returns the account of the channel's founder, provided that the requester is that founder or a server
    /// operator.
    ///
    /// Otherwise, returns an error message for the user.
    fn require_founder(&self, context: &ChanServContext<'_>) -> Result<AccountId, String> {
        let founder = &self.worker.registration(context.channel)?.founder;
        if !self.worker.is_server_operator(self.identity.user) && context.require_account()? != *founder {
            if !self.worker.replicas.directory().is_account_retained(founder) {
                return Err(format!(
                    "The account that founded {} has been deleted. Ask a server operator.",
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

    fn registration(&self, channel: &ChannelRef) -> Result<&Registration, String> {
        let found = self.replicas.shard(channel.id.shard).registration(channel.id);
        found.ok_or_else(|| format!("{} is not registered.", channel.name))
    }
}

impl ChanServContext<'_> {
    fn require_account(&self) -> Result<AccountId, String> {
        self.account.clone().ok_or_else(|| "Sign in to an account first.".to_owned())
    }
}
