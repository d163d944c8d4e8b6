//! Shard 0, the directory: users, their sessions, and the nodes to which the sessions are attached.
//!
//! - Presence: `users.rs`, `sessions.rs`, `away.rs`, how many may stay `detached.rs`, `nodes.rs`.
//! - Accounts: `accounts.rs`, `account_numbers.rs`, `managed_accounts.rs`, `identities.rs` and `attestations.rs` of a
//!   provider, `certificates.rs`, `devices.rs`, users without a client (`absent_users.rs`), `mailboxes.rs`,
//!   `read_markers.rs`, `preferences.rs`.
//! - Moderation: `server_operators.rs`, `server_bans.rs`, `hidden_hosts.rs`.
//! - Which room's data this is: `data_id.rs`.

mod absent_users;
mod account_numbers;
mod accounts;
mod apply;
mod attestations;
mod away;
mod certificates;
mod data_id;
mod detached;
mod devices;
mod former_users;
mod hidden_hosts;
mod identities;
mod mailboxes;
mod managed_accounts;
mod nodes;
mod preferences;
mod read_markers;
mod server_bans;
mod server_operators;
mod sessions;
mod snapshot;
mod tolerance;
mod users;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use serde::{Deserialize, Serialize};

pub use self::{
    accounts::{Account, AccountKind, Accounts},
    attestations::AttestedAccount,
    away::IN_BACKGROUND,
    data_id::DataId,
    hidden_hosts::HiddenHosts,
    mailboxes::is_mailbox,
    managed_accounts::SetAside,
    server_bans::{ServerBan, ServerBans},
    snapshot::Snapshot,
    tolerance::Tolerance,
};
use self::{away::AwaySessions, detached::Detached, preferences::Preferences};
use crate::{
    channels::MAX_FORGOTTEN_USERS,
    command::{TokenHash, UserModes},
    common::CommonState,
    ids::{FeatureLevel, Generation, Incarnation, Lineage, MemberId, Position, SessionId, ShardId, UserId},
    replay_buffer::ReplayBuffer,
};

/// The state machine of shard 0.
///
/// A nick belongs to one user at each position: from the user's `Opened` or `NickChanged` until its
/// next `NickChanged` or its `NickReleased`. So a closing user still has its nick.
#[derive(Clone, Debug)]
pub struct Directory {
    pub(crate) state: State,
    /// Part of the state from feature level [`Tolerance::SINCE`] on; none before it is first set.
    tolerance: Option<Tolerance>,
    data_id: Option<DataId>,
    /// Part of the state from feature level [`Accounts::SINCE`] on.
    accounts: Accounts,
    server_bans: ServerBans,
    hidden_hosts: HiddenHosts,
    /// Part of the state from feature level [`AccountNumber::SINCE`](crate::ids::AccountNumber::SINCE) on.
    away: AwaySessions,
    preferences: Preferences,
    pub(crate) replay_buffer: ReplayBuffer,
    /// Owner of each folded nick, including closing users. Derived from the state.
    nicks: BTreeMap<String, UserId>,
    /// Valid tokens. Derived from the state.
    tokens: BTreeMap<TokenHash, SessionId>,
    /// Derived from the state.
    detached: Detached,
    /// Derived from the state.
    mailboxes: BTreeSet<UserId>,
}

/// The state that a snapshot contains, in addition to the replay buffer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) common: CommonState,
    nodes: BTreeMap<Incarnation, Node>,
    /// The incarnations that ended last, so that a late copy of a registration does not start one
    /// again.
    ended_incarnations: Vec<(MemberId, u64)>,
    users: BTreeMap<UserId, Arc<User>>,
    sessions: BTreeMap<SessionId, Arc<Session>>,
    closing: BTreeMap<UserId, Arc<Closing>>,
    /// The users whose nicks were released last, by the position of the release.
    released_nicks: BTreeMap<Position, UserId>,
}

/// Number of released nicks that are remembered: as many as the forgotten users that a shard always
/// remembers.
const MAX_RELEASED_NICKS: usize = MAX_FORGOTTEN_USERS;

/// A user that others can see.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct User {
    pub nick: String,
    pub username: String,
    pub host: String,
    pub real_name: String,
    pub away: Option<String>,
    pub modes: UserModes,
    /// `nick!user@host`.
    pub prefix: Arc<str>,
    pub sessions: BTreeSet<SessionId>,
    /// Every shard that may know the user.
    pub reach: BTreeSet<ShardId>,
    pub opened_at_ms: u64,
    /// Position of the newest change of nick, away status or real name that was evicted from the
    /// replay buffer; 0 if there is none.
    pub last_evicted_change: Position,
}

impl User {
    /// Why the user does not answer, if it is away or has no client.
    pub fn absence(&self) -> Option<&str> {
        let is_absent = self.sessions.is_empty();
        self.away.as_deref().or_else(|| is_absent.then_some("Not connected, and will see this later"))
    }

    fn render_prefix(&mut self) {
        self.prefix = format!("{}!{}@{}", self.nick, self.username, self.host).into();
    }
}

/// A client's attachment to a user.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Session {
    pub user: UserId,
    pub generation: Generation,
    /// The node that has the session's connection; none while the session is detached.
    pub incarnation: Option<Incarnation>,
    /// Reason why the last connection ended. Others see it if the client does not come back.
    pub disconnect_reason: String,
    /// Whether its connection uses TLS, or used it if the session is detached.
    pub secure: bool,
    /// The newest token; none if the client cannot resume.
    pub token: Option<Token>,
    /// The previous token, valid until the newest one is known to have reached the client.
    pub previous_token: Option<Token>,
    pub opened_at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub hash: TokenHash,
    /// Issued over TLS, and so valid over TLS only.
    pub secure: bool,
}

impl Session {
    /// Whether the session can be resumed after it has lost its connection.
    pub fn resumable(&self) -> bool {
        self.token.is_some()
    }

    pub fn is_detached(&self) -> bool {
        self.incarnation.is_none()
    }

    fn tokens(&self) -> impl Iterator<Item = Token> {
        self.token.into_iter().chain(self.previous_token)
    }
}

/// A closing user: it has no session left, but its nick is still taken.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Closing {
    pub user: User,
    /// Position of the `Closing` event, which the `Forget` commands for the shards name.
    pub at: Position,
    pub reason: String,
}

/// A registered node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub member: MemberId,
    pub nonce: u64,
    pub level: FeatureLevel,
    pub registered_at_ms: u64,
}

impl Directory {
    pub fn new(lineage: Lineage) -> Self {
        Self {
            state: State {
                common: CommonState::new(ShardId::DIRECTORY, lineage),
                nodes: BTreeMap::new(),
                ended_incarnations: Vec::new(),
                users: BTreeMap::new(),
                sessions: BTreeMap::new(),
                closing: BTreeMap::new(),
                released_nicks: BTreeMap::new(),
            },
            tolerance: None,
            data_id: None,
            accounts: Accounts::default(),
            server_bans: ServerBans::new(),
            hidden_hosts: HiddenHosts::default(),
            away: AwaySessions::default(),
            preferences: Preferences::new(),
            replay_buffer: ReplayBuffer::starting_at(Position(1)),
            nicks: BTreeMap::new(),
            tokens: BTreeMap::new(),
            detached: Detached::default(),
            mailboxes: BTreeSet::new(),
        }
    }

    /// The user, unless it is closing or gone.
    pub fn user(&self, user: UserId) -> Option<&User> {
        self.state.users.get(&user).map(|user| &**user)
    }

    /// The user that receives messages to this nick. None if the owner is closing.
    pub fn addressee(&self, folded: &str) -> Option<UserId> {
        self.nick_owner(folded).filter(|user| self.state.users.contains_key(user))
    }

    /// The same, unless it is a mailbox.
    pub fn user_by_nick(&self, folded: &str) -> Option<UserId> {
        self.addressee(folded).filter(|user| !self.mailboxes.contains(user))
    }

    /// The owner of this nick, including closing users.
    pub fn nick_owner(&self, folded: &str) -> Option<UserId> {
        self.nicks.get(folded).copied()
    }

    /// `nick!user@host` of a user, including closing users: lines from shards that have yet to
    /// forget a user need it.
    pub fn prefix(&self, user: UserId) -> Option<&Arc<str>> {
        self.user(user)
            .or_else(|| self.state.closing.get(&user).map(|closing| &closing.user))
            .map(|user| &user.prefix)
    }

    /// The tolerance that the room has agreed on; none before it is first set.
    pub fn tolerance(&self) -> Option<Tolerance> {
        self.tolerance
    }

    /// Without mailboxes, as in [`Self::user_count`].
    pub fn users(&self) -> impl Iterator<Item = (UserId, &User)> {
        self.state.users.iter().filter(|(_, user)| !user.is_mailbox()).map(|(id, user)| (*id, &**user))
    }

    pub fn user_count(&self) -> usize {
        self.state.users.len() - self.mailboxes.len()
    }

    pub fn session_count(&self) -> usize {
        self.state.sessions.len()
    }

    pub fn detached_count(&self) -> usize {
        self.detached.len()
    }

    pub fn session(&self, session: SessionId) -> Option<&Session> {
        self.state.sessions.get(&session).map(|session| &**session)
    }

    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.state.sessions.iter().map(|(id, session)| (*id, &**session))
    }

    pub fn session_by_token(&self, token: &TokenHash) -> Option<SessionId> {
        self.tokens.get(token).copied()
    }

    pub fn detached(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.detached.iter().filter_map(|id| Some((id, self.session(id)?)))
    }

    pub fn closing(&self) -> impl Iterator<Item = (UserId, &Closing)> {
        self.state.closing.iter().map(|(id, closing)| (*id, &**closing))
    }

    pub fn closing_user(&self, user: UserId) -> Option<&Closing> {
        self.state.closing.get(&user).map(|closing| &**closing)
    }

    /// Users whose nick was released after `seen` by an event that was evicted. Covers the last
    /// [`MAX_RELEASED_NICKS`] releases.
    pub(crate) fn evicted_releases(&self, seen: Position) -> impl Iterator<Item = UserId> + '_ {
        let oldest = self.replay_buffer.oldest();
        let after = self.state.released_nicks.range((Bound::Excluded(seen), Bound::Unbounded));
        after.take_while(move |(at, _)| **at < oldest).map(|(_, user)| *user)
    }

    /// The nodes whose incarnation has not ended, in order of registration.
    pub fn nodes(&self) -> impl Iterator<Item = (Incarnation, &Node)> {
        self.state.nodes.iter().map(|(incarnation, node)| (*incarnation, node))
    }

    pub fn node(&self, incarnation: Incarnation) -> Option<&Node> {
        self.state.nodes.get(&incarnation)
    }

    /// The current incarnation of the node that registered with these values. This is how a node
    /// finds its own number.
    pub fn incarnation_of(&self, member: MemberId, nonce: u64) -> Option<Incarnation> {
        self.nodes()
            .find(|(_, node)| node.member == member && node.nonce == nonce)
            .map(|(incarnation, _)| incarnation)
    }
}
