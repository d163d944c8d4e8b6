//! Server bans, which prevent matching clients from connecting to the room.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use chat_protocol::mask::{ACCOUNT_PREFIX, Mask, matches_user};
use serde::{Deserialize, Serialize};

use crate::{
    command::OpenSession,
    directory::{Directory, PushSubscription, User, apply::Effect},
    event::EventKind,
    ids::UserId,
    names::{folded, truncate},
    outcome::Refusal,
};

/// Maximum number of server bans.
const MAX_BANS: usize = 10_000;

/// The server-wide bans, keyed by case-folded mask. They are stored only at feature levels that support
/// accounts.
pub type ServerBans = BTreeMap<String, Arc<ServerBan>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerBan {
    /// A `nick!user@host` mask with wildcards. The host may be a network, such as `192.0.2.0/24`.
    pub mask: String,
    pub reason: String,
    /// Nick of the server operator who set the ban.
    pub set_by: String,
    pub at_ms: u64,
    pub until_ms: Option<u64>,
}

impl ServerBan {
    fn is_expired(&self, now_ms: u64) -> bool {
        self.until_ms.is_some_and(|until_ms| until_ms <= now_ms)
    }
}

impl Directory {
    /// Returns the server bans that have not expired, ordered by mask.
    pub fn server_bans(&self) -> impl Iterator<Item = &ServerBan> {
        let now_ms = self.time_ms();
        self.server_bans.values().map(|ban| &**ban).filter(move |ban| !ban.is_expired(now_ms))
    }

    /// Rejects a new session if a server ban matches its real address, its displayed host or its account.
    pub(super) fn check_server_bans(
        &self,
        open: &OpenSession,
        shown_host: &str,
        account: Option<&str>,
    ) -> Result<(), Refusal> {
        let prefixes = [&open.host, shown_host].map(|host| format!("{}!{}@{host}", open.nick, open.username));
        match self.find_matching_ban(&prefixes, account, self.time_ms()) {
            Some(ban) => Err(Refusal::BannedFromServer { reason: ban.reason.clone() }),
            None => Ok(()),
        }
    }

    /// Returns a server ban that matches `nick` and `address`, or `account`.
    ///
    /// Used for clients that have not completed IRC connection registration yet, and for HTTP requests. Their
    /// user name is unknown, so it is assumed to be the account name, as it is in most clients.
    pub fn find_ban_for_client(
        &self,
        nick: &str,
        address: &str,
        account: Option<&str>,
        now_ms: u64,
    ) -> Option<&ServerBan> {
        let prefixes = self.prefixes_at(nick, account.unwrap_or("*"), address);
        self.find_matching_ban(&prefixes, account, now_ms)
    }

    /// Returns a server ban that matches `user` when it connects from `address`.
    pub fn find_ban_for_user(&self, user: UserId, address: &str, now_ms: u64) -> Option<&ServerBan> {
        let User { nick, username, .. } = self.user(user).filter(|_| !self.server_bans.is_empty())?;
        self.find_matching_ban(
            &self.prefixes_at(nick, username, address),
            self.accounts.account_name_of(user),
            now_ms,
        )
    }

    /// Returns `nick!username@host` with the real `address` and with its hidden host.
    pub fn prefixes_at(&self, nick: &str, username: &str, address: &str) -> [String; 2] {
        let hidden = self.host_key().map(|key| self.hidden_hosts.hidden_host_for(address, key));
        [address, hidden.as_deref().unwrap_or(address)].map(|host| format!("{nick}!{username}@{host}"))
    }

    /// Returns whether a server ban matches `account`, or the client that registered its push subscription.
    pub fn is_subscriber_banned(&self, account: &str, subscription: &PushSubscription, now_ms: u64) -> bool {
        let (nick_and_user, shown_host) = subscription.prefix.rsplit_once('@').unwrap_or_default();
        let hosts = [shown_host, subscription.address.as_deref().unwrap_or(shown_host)];
        self.find_matching_ban(&hosts.map(|host| format!("{nick_and_user}@{host}")), Some(account), now_ms)
            .is_some()
    }

    /// Returns a ban of the form `~a:NAME` that matches `account`.
    pub(super) fn find_account_ban(&self, account: &str, now_ms: u64) -> Option<&ServerBan> {
        let from_prefix =
            self.server_bans.range::<str, _>((Bound::Included(ACCOUNT_PREFIX), Bound::Unbounded));
        let mut account_bans =
            from_prefix.take_while(|(mask, _)| mask.starts_with(ACCOUNT_PREFIX)).map(|(_, ban)| &**ban);
        account_bans.find(|ban| !ban.is_expired(now_ms) && matches_user(&ban.mask, [], Some(account)))
    }

    /// Returns a matching ban that has not expired at `now_ms`. The shard's own clock stands still while it has no entries.
    fn find_matching_ban(
        &self,
        prefixes: &[String; 2],
        account: Option<&str>,
        now_ms: u64,
    ) -> Option<&ServerBan> {
        let mut unexpired = self.server_bans().filter(|ban| !ban.is_expired(now_ms));
        unexpired.find(|ban| matches_user(&ban.mask, prefixes.iter().map(String::as_str), account))
    }

    pub(super) fn ban_from_server(
        &mut self,
        by: UserId,
        mask: &str,
        seconds: Option<u64>,
        reason: &str,
    ) -> Result<Effect, Refusal> {
        self.require_server_operator(by)?;
        let mask = Mask::normalize(mask).map_err(|_| Refusal::Malformed)?.as_str().to_owned();
        let at_ms = self.time_ms();
        let now_ms = self.expiry_time_ms();
        self.server_bans.retain(|_, ban| !ban.is_expired(now_ms));
        if self.server_bans.len() >= MAX_BANS {
            return Err(Refusal::ListFull);
        }
        let ban = ServerBan {
            mask: mask.clone(),
            reason: truncate(reason, self.settings().limits.kick_length).to_owned(),
            set_by: self.user(by).map(|user| user.nick.clone()).unwrap_or_default(),
            at_ms,
            until_ms: seconds.map(|seconds| at_ms.saturating_add(seconds.saturating_mul(1000))),
        };
        self.server_bans.insert(folded(&mask), Arc::new(ban));
        Ok((Some(by), EventKind::ServerBanChanged { mask, is_banned: true }))
    }

    pub(super) fn unban_from_server(&mut self, by: UserId, mask: &str) -> Result<Effect, Refusal> {
        self.require_server_operator(by)?;
        let mask = Mask::normalize(mask).map_err(|_| Refusal::Malformed)?.as_str().to_owned();
        self.server_bans.remove(&folded(&mask)).ok_or(Refusal::NoChange)?;
        Ok((Some(by), EventKind::ServerBanChanged { mask, is_banned: false }))
    }
}
