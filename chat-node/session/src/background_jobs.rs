//! Background jobs of a node: proposals that no client requests.
//!
//! One of the node's workers runs them. All of them are idempotent and derived from the state, so
//! refused or lost requests are simply repeated, and a restarted node continues where the last one
//! stopped.
//!
//! Every node registers itself, raises the settings and feature level of shards that are behind, and
//! proposes the tolerance of its configuration file.
//! Only the leader closes users who left, ends expired sessions, drops dead nodes, and copies
//! direct messages to the shards of their senders.
//!
//! Each request names the state that it was derived from, such as a generation or an incarnation.
//! A late request therefore has no effect, and two leaders at a time do no harm.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_protocol::{casemap, mode::Flag};
use chat_state::{
    channels::{ChannelShard, CopyCursor},
    command::{ChannelCommand, ChannelFlag, Command, CommonCommand, Credentials, DirectoryCommand},
    directory::{Accounts, Closing, Directory, Tolerance},
    entry::Request,
    ids::{
        ChannelId, FeatureLevel, Generation, Incarnation, Index, MemberId, Position, SessionId, ShardId,
        UserId,
    },
    leadership::Leadership,
    settings::Settings,
};

use crate::{
    commands::channel_flag,
    types::{DeclaredModes, Now},
    worker::Worker,
};

/// A job whose request has not been committed after this time is requested again.
const RETRY_AFTER_MS: u64 = 2_000;

/// A node that registered but has never sent a heartbeat is declared dead after this time.
const FIRST_HEARTBEAT_TIMEOUT_MS: u64 = 5_000;

/// Every shard gets an entry after this time without one: it ages by the time of its entries.
const AGES_EVERY_MS: u64 = 60 * 60 * 1000;

/// Maximum number of direct messages to copy in one run for each pair of shards.
const MAX_COPIES_PER_RUN: usize = 256;

/// Whether the settings in this node's configuration file have a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsRevision {
    /// The settings have a revision. The log accepts them if it is higher than the current one.
    Explicit,
    /// The settings have no revision. If they differ from those in the log, they become the next
    /// revision.
    Automatic,
}

pub struct BackgroundJobs {
    member: MemberId,
    nonce: u64,
    settings: Settings,
    revision: SettingsRevision,
    /// The tolerance in this node's configuration file: revision and node failures. None if the nodes
    /// do not replicate the log.
    tolerance: Option<(u64, u16)>,
    /// The maximum feature level to which this node raises the room.
    level: FeatureLevel,
    leadership: Leadership,
    /// Incarnations that have sent a heartbeat at least once.
    ever_alive: BTreeSet<Incarnation>,
    /// When this node first noticed each incarnation that sends no heartbeats.
    unresponsive_since: BTreeMap<Incarnation, u64>,
    /// The accounts of the administrators, until the log has exactly these.
    managed_accounts: Option<BTreeMap<String, Credentials>>,
    /// When each job was last requested.
    requested_at: BTreeMap<Job, u64>,
    /// When this node first saw each detached session as detached.
    detached: BTreeMap<(SessionId, Generation), u64>,
    /// For each pair of shards: the position up to which copies of direct messages were requested.
    copied: BTreeMap<(ShardId, ShardId), CopyCursor>,
    /// The position of each shard at which all its direct messages had been requested. A shard that
    /// is still there has nothing new.
    scanned_to: BTreeMap<ShardId, Position>,
    /// The last entry of each shard, and when this node first saw it.
    last_entries: BTreeMap<ShardId, (Index, u64)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Register,
    Settings(ShardId, u64),
    Tolerance,
    Level(ShardId),
    Announce(ShardId),
    Age(ShardId),
    Drop(ShardId, Incarnation),
    Forget(UserId, ShardId),
    ReleaseNick(UserId),
    Expire(SessionId, Generation),
    ManageAccount(String),
    EndAbsence(UserId),
    Abandon(ChannelId),
    Modes(ChannelId),
    Erase(ShardId),
}

impl BackgroundJobs {
    pub fn new(member: MemberId, nonce: u64, settings: Settings, revision: SettingsRevision) -> Self {
        Self {
            member,
            nonce,
            settings,
            revision,
            tolerance: None,
            level: FeatureLevel::SUPPORTED,
            leadership: Leadership::SINGLE_NODE,
            ever_alive: BTreeSet::new(),
            unresponsive_since: BTreeMap::new(),
            managed_accounts: None,
            requested_at: BTreeMap::new(),
            detached: BTreeMap::new(),
            copied: BTreeMap::new(),
            scanned_to: BTreeMap::new(),
            last_entries: BTreeMap::new(),
        }
    }

    /// Limits the feature level to which this node raises the room, so that older programs can
    /// still take part.
    pub fn with_max_level(mut self, level: FeatureLevel) -> Self {
        self.level = level.min(FeatureLevel::SUPPORTED);
        self
    }

    /// Proposes this number of node failures to tolerate. `revision` is that of the configuration
    /// file, or 0.
    pub fn with_tolerance(mut self, revision: u64, node_failures: u16) -> Self {
        self.tolerance = Some((revision, node_failures));
        self
    }

    /// Replaces the settings that this node proposes. The tolerance stays, and gets their revision.
    pub fn set_settings(&mut self, settings: Settings, revision: SettingsRevision) {
        self.tolerance = self.tolerance.map(|(_, node_failures)| (settings.revision, node_failures));
        (self.settings, self.revision) = (settings, revision);
    }

    /// Sets the accounts that administrators manage, by name. They replace those in the log once:
    /// another node may have read newer ones since.
    pub fn manage_accounts(&mut self, accounts: BTreeMap<String, Credentials>) {
        self.managed_accounts = Some(accounts);
    }

    /// Updates what is known about the other nodes. Without a call, the node assumes that it is
    /// alone.
    pub fn set_leadership(&mut self, leadership: Leadership) {
        if let Some(alive) = &leadership.alive {
            self.ever_alive.extend(alive.iter());
        }
        if !leadership.leads {
            // The next leader measures these times itself.
            self.detached.clear();
            self.unresponsive_since.clear();
        }
        self.leadership = leadership;
    }

    /// Runs the jobs that clients or nodes wait for. Called after every batch of entries.
    pub fn run(&mut self, worker: &Worker, now: Now) -> Vec<(ShardId, Request)> {
        let mut job_requests = JobRequests {
            requested_at: &mut self.requested_at,
            now,
            directory_position: worker.replicas.directory.position(),
            requests: Vec::new(),
        };
        if worker.incarnation().is_none() {
            // The node must support at least the room's current level.
            let level = self.level.max(worker.replicas.directory.level());
            let register = DirectoryCommand::RegisterNode { member: self.member, nonce: self.nonce, level };
            job_requests.once(Job::Register, ShardId::DIRECTORY, Command::Directory(register));
            return job_requests.requests;
        }
        if !self.leadership.leads {
            return job_requests.requests;
        }
        for (user, closing) in worker.replicas.directory.closing() {
            close(worker, user, closing, &mut job_requests);
        }
        let requests = job_requests.requests;
        self.copy_direct_messages(worker, requests)
    }

    /// Runs the periodic jobs. Called about every second.
    pub fn tick(&mut self, worker: &Worker, now: Now) -> Vec<(ShardId, Request)> {
        let mut requests = self.run(worker, now);
        let Some(incarnation) = worker.incarnation() else { return requests };
        let desired = self.desired_settings(&worker.replicas.directory);
        let tolerance = self.proposed_tolerance(&worker.replicas.directory, incarnation);
        self.requested_at.retain(|_, asked_ms| now.monotonic_ms.saturating_sub(*asked_ms) < RETRY_AFTER_MS);
        let mut job_requests = JobRequests {
            requested_at: &mut self.requested_at,
            now,
            directory_position: worker.replicas.directory.position(),
            requests: Vec::new(),
        };
        let all = [(
            ShardId::DIRECTORY,
            worker.replicas.directory.index(),
            worker.replicas.directory.settings().revision,
            worker.replicas.directory.level(),
        )];
        let all = all.into_iter().chain(
            worker
                .replicas
                .channels
                .iter()
                .map(|shard| (shard.shard(), shard.index(), shard.settings().revision, shard.level())),
        );
        let supported =
            worker.replicas.directory.nodes().map(|(_, node)| node.level).min().unwrap_or_default();
        for (shard, index, revision, level) in all {
            // Once the directory has been raised, it admits no node with a lower level. The other
            // shards must not get ahead of it.
            let supported =
                if shard == ShardId::DIRECTORY { supported } else { worker.replicas.directory.level() };
            if revision < desired.revision {
                let command = Command::Common(CommonCommand::Settings(Arc::clone(&desired)));
                job_requests.once(Job::Settings(shard, desired.revision), shard, command);
            }
            #[cfg(feature = "mutations")]
            let supported =
                match chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::LevelTooEarly) {
                    true => FeatureLevel::SUPPORTED,
                    false => supported,
                };
            if level < supported {
                let command = Command::Common(CommonCommand::RaiseLevel(supported));
                job_requests.once(Job::Level(shard), shard, command);
            }
            let last = self.last_entries.entry(shard).or_insert((index, now.monotonic_ms));
            if last.0 != index {
                *last = (index, now.monotonic_ms);
            } else if self.leadership.leads && now.monotonic_ms.saturating_sub(last.1) >= AGES_EVERY_MS {
                // Changes nothing but the time.
                let command = Command::Common(CommonCommand::RaiseLevel(level));
                job_requests.once(Job::Age(shard), shard, command);
            }
        }
        if let Some(wanted) = self.managed_accounts.take_if(|_| worker.offers_accounts()) {
            let changes = account_changes(&worker.replicas.directory, &wanted);
            if !changes.is_empty() {
                self.managed_accounts = Some(wanted);
            }
            for (account, credentials) in changes {
                let job = Job::ManageAccount(account.clone());
                let command = DirectoryCommand::ManageAccount { account, credentials };
                job_requests.once(job, ShardId::DIRECTORY, Command::Directory(command));
            }
        }
        if let Some(command) = tolerance {
            job_requests.once(Job::Tolerance, ShardId::DIRECTORY, Command::Directory(command));
        }
        // If a shard has never seen an incarnation, the end of any later one also ends it there. If
        // an incarnation proposes nothing for a long time, the shard has to keep users who left.
        let unannounced = |shard: &&ChannelShard| {
            shard.producers().get(incarnation).is_none() || shard.needs_proposal_from(incarnation)
        };
        for shard in worker.replicas.channels.iter().filter(unannounced) {
            let command = Command::Common(CommonCommand::RaiseLevel(shard.level()));
            job_requests.once(Job::Announce(shard.shard()), shard.shard(), command);
        }
        if self.leadership.leads {
            for user in worker.replicas.directory.ended_absences(now.unix_ms) {
                let command = Command::Directory(DirectoryCommand::EndAbsence { user });
                job_requests.once(Job::EndAbsence(user), ShardId::DIRECTORY, command);
            }
            for shard in &worker.replicas.channels {
                drop_ended_incarnations(worker, shard, incarnation, &mut job_requests);
                set_declared_modes(worker, shard, &mut job_requests);
            }
            erase_messages(worker, &mut job_requests);
            // One shard each second, since a shard may have many registered channels.
            let turn =
                usize::try_from(now.unix_ms / 1000).unwrap_or_default() % worker.replicas.channels.len();
            let shard = &worker.replicas.channels[turn];
            for channel in shard.abandoned_channels(&worker.replicas.directory) {
                let command = Command::Channel(ChannelCommand::Abandon { channel });
                job_requests.once(Job::Abandon(channel), shard.shard(), command);
            }
        }
        requests.append(&mut job_requests.requests);
        if self.leadership.leads {
            requests.append(&mut self.expire(worker, now));
            requests.append(&mut self.drop_dead_nodes(worker, incarnation, now));
        }
        requests
    }

    /// The log refused a background request: forgets which copies were requested.
    pub fn refused(&mut self) {
        self.copied.clear();
        self.scanned_to.clear();
    }

    /// Whether the node is registered and its settings are in effect in every shard.
    pub fn is_initialized(&self, worker: &Worker) -> bool {
        let desired = self.desired_settings(&worker.replicas.directory).revision;
        worker.incarnation().is_some()
            && worker.replicas.directory.settings().revision >= desired
            && worker.replicas.channels.iter().all(|shard| {
                let known = worker.incarnation().and_then(|incarnation| shard.producers().get(incarnation));
                shard.settings().revision >= desired && known.is_some()
            })
    }

    /// The number of node failures that the room tolerates: the one in the log or, as long as its
    /// feature level knows none, the one in this node's configuration file. None until the node is
    /// registered, since it may not have read the newest one before.
    pub fn tolerated_failures(&self, worker: &Worker) -> Option<u16> {
        worker.incarnation()?;
        let (_, configured) = self.tolerance?;
        Some(worker.replicas.directory.tolerance().map_or(configured, |tolerance| tolerance.node_failures))
    }

    /// The command that replaces the room's tolerance by that of this node, if it has to be replaced.
    fn proposed_tolerance(
        &self,
        directory: &Directory,
        proposed_by: Incarnation,
    ) -> Option<DirectoryCommand> {
        let (revision, node_failures) = self.tolerance?;
        let tolerance = Tolerance { revision, proposed_by, node_failures };
        (directory.level() >= Tolerance::SINCE
            && directory.tolerance().is_none_or(|present| tolerance.replaces(&present)))
        .then_some(DirectoryCommand::SetTolerance { revision, node_failures })
    }

    fn desired_settings(&self, directory: &Directory) -> Arc<Settings> {
        let present = directory.settings();
        let revision = match self.revision {
            SettingsRevision::Explicit if self.settings.revision > present.revision => self.settings.revision,
            SettingsRevision::Explicit => return Arc::clone(present),
            SettingsRevision::Automatic => {
                let same = Settings { revision: present.revision, ..self.settings.clone() } == **present;
                if same && present.revision > 0 {
                    return Arc::clone(present);
                }
                present.revision + 1
            }
        };
        Arc::new(Settings { revision, ..self.settings.clone() })
    }

    /// Ends sessions that have been detached for longer than the resume window, measured by this
    /// node's own clock.
    fn expire(&mut self, worker: &Worker, now: Now) -> Vec<(ShardId, Request)> {
        let window_ms = worker.replicas.directory.settings().resume_window_ms;
        let mut since = BTreeMap::new();
        let mut job_requests = JobRequests {
            requested_at: &mut self.requested_at,
            now,
            directory_position: worker.replicas.directory.position(),
            requests: Vec::new(),
        };
        for (session, known) in worker.replicas.directory.detached() {
            let key = (session, known.generation);
            let seen_ms = self.detached.get(&key).copied().unwrap_or(now.monotonic_ms);
            since.insert(key, seen_ms);
            if now.monotonic_ms.saturating_sub(seen_ms) >= window_ms {
                let generation = known.generation;
                let command = Command::Directory(DirectoryCommand::Expire { session, generation });
                job_requests.once(Job::Expire(session, generation), ShardId::DIRECTORY, command);
            }
        }
        let requests = job_requests.requests;
        self.detached = since;
        requests
    }

    /// Drops incarnations that no longer send heartbeats.
    fn drop_dead_nodes(&mut self, worker: &Worker, own: Incarnation, now: Now) -> Vec<(ShardId, Request)> {
        let mut job_requests = JobRequests {
            requested_at: &mut self.requested_at,
            now,
            directory_position: worker.replicas.directory.position(),
            requests: Vec::new(),
        };
        let Some(alive) = &self.leadership.alive else { return job_requests.requests };
        let mut unresponsive_since = BTreeMap::new();
        for (incarnation, _) in worker.replicas.directory.nodes() {
            if incarnation == own || alive.contains(&incarnation) {
                continue;
            }
            let since = self.unresponsive_since.get(&incarnation).copied().unwrap_or(now.monotonic_ms);
            unresponsive_since.insert(incarnation, since);
            if self.ever_alive.contains(&incarnation)
                || now.monotonic_ms.saturating_sub(since) >= FIRST_HEARTBEAT_TIMEOUT_MS
            {
                let command = Command::Common(CommonCommand::DropNode(incarnation));
                job_requests.once(Job::Drop(ShardId::DIRECTORY, incarnation), ShardId::DIRECTORY, command);
            }
        }
        let requests = job_requests.requests;
        self.unresponsive_since = unresponsive_since;
        self.ever_alive.retain(|incarnation| {
            alive.contains(incarnation) || worker.replicas.directory.node(*incarnation).is_some()
        });
        requests
    }

    fn copy_direct_messages(
        &mut self,
        worker: &Worker,
        mut requests: Vec<(ShardId, Request)>,
    ) -> Vec<(ShardId, Request)> {
        for source in &worker.replicas.channels {
            if self.scanned_to.get(&source.shard()) == Some(&source.position()) {
                continue;
            }
            let mut all = true;
            for dest in source.copy_targets() {
                all &= self.copy_between(worker, source, dest, &mut requests);
            }
            if all {
                self.scanned_to.insert(source.shard(), source.position());
            }
        }
        requests
    }

    /// Returns false if there are more messages than may be requested at a time.
    fn copy_between(
        &mut self,
        worker: &Worker,
        source: &ChannelShard,
        dest: ShardId,
        requests: &mut Vec<(ShardId, Request)>,
    ) -> bool {
        let pair = (source.shard(), dest);
        let done = worker.replicas.shard(dest).copied(source.shard());
        let from = self.copied.get(&pair).copied().unwrap_or(done).max(done);
        if from.position >= source.position() {
            return true;
        }
        let mut upto = CopyCursor { lineage: source.lineage(), position: source.position() };
        let mut all = true;
        for (count, command) in source.pending_copies(dest, from).enumerate() {
            let ChannelCommand::Copy { position, .. } = &command else { continue };
            if count == MAX_COPIES_PER_RUN {
                upto.position = Position(position.0 - 1);
                all = false;
                break;
            }
            let command = Command::Channel(command);
            requests.push((
                dest,
                Request { origin: None, directory_position: worker.replicas.directory.position(), command },
            ));
        }
        self.copied.insert(pair, upto);
        all
    }
}

/// The accounts to create or change, and without credentials those to delete.
fn account_changes(
    directory: &Directory,
    wanted: &BTreeMap<String, Credentials>,
) -> Vec<(String, Option<Credentials>)> {
    let is_wanted = |name: &str| wanted.keys().any(|wanted| casemap::same(wanted, name));
    let changed = wanted.iter().filter(|(name, credentials)| !directory.is_managed_with(name, credentials));
    let removed = directory.accounts().filter(|account| account.is_managed() && !is_wanted(&account.name));
    changed
        .map(|(name, credentials)| (name.clone(), Some(credentials.clone())))
        .chain(removed.map(|account| (account.name.to_string(), None)))
        .collect()
}

/// Collects requests for background jobs, each at most once within [`RETRY_AFTER_MS`].
struct JobRequests<'a> {
    requested_at: &'a mut BTreeMap<Job, u64>,
    now: Now,
    directory_position: Position,
    requests: Vec<(ShardId, Request)>,
}

impl JobRequests<'_> {
    fn once(&mut self, job: Job, shard: ShardId, command: Command) {
        let now = self.now.monotonic_ms;
        match self.requested_at.get(&job) {
            Some(requested_at) if now.saturating_sub(*requested_at) < RETRY_AFTER_MS => {}
            _ => {
                self.requested_at.insert(job, now);
                self.requests.push((
                    shard,
                    Request { origin: None, directory_position: self.directory_position, command },
                ));
            }
        }
    }
}

/// Closes a user: every shard that the user could reach forgets it, then its nick is released.
fn close(worker: &Worker, user: UserId, closing: &Closing, job_requests: &mut JobRequests<'_>) {
    let mut forgotten = Vec::new();
    for shard in &closing.user.reach {
        match worker.replicas.shard(*shard).forgotten(user) {
            Some(mark) => forgotten.push((*shard, mark.at)),
            None => {
                let (prefix, reason) = (Arc::clone(&closing.user.prefix), closing.reason.clone());
                let has_account = worker.replicas.directory.account_of_former(user).is_some();
                let command = if has_account && worker.replicas.shard(*shard).level() >= Accounts::SINCE {
                    ChannelCommand::ForgetSignedIn { user, closing: closing.at, prefix, reason }
                } else {
                    ChannelCommand::Forget { user, closing: closing.at, prefix, reason }
                };
                job_requests.once(Job::Forget(user, *shard), *shard, Command::Channel(command));
            }
        }
    }
    if forgotten.len() == closing.user.reach.len() {
        let command = Command::Directory(DirectoryCommand::ReleaseNick { user, forgotten });
        job_requests.once(Job::ReleaseNick(user), ShardId::DIRECTORY, command);
    }
}

/// Removes what the users of deleted accounts wrote.
fn erase_messages(worker: &Worker, job_requests: &mut JobRequests<'_>) {
    let users = worker.replicas.directory.to_erase();
    if users.is_empty() {
        return;
    }
    let mut is_done = true;
    for shard in worker.replicas.channels.iter().filter(|shard| shard.has_messages_of(users)) {
        is_done = false;
        let command = ChannelCommand::Erase { users: users.clone() };
        job_requests.once(Job::Erase(shard.shard()), shard.shard(), Command::Channel(command));
    }
    if is_done {
        let command = DirectoryCommand::Erased { users: users.clone() };
        job_requests.once(Job::Erase(ShardId::DIRECTORY), ShardId::DIRECTORY, Command::Directory(command));
    }
}

/// Sets the modes, the keys and the limits on messages that the configuration wants in declared channels.
fn set_declared_modes(worker: &Worker, shard: &ChannelShard, job_requests: &mut JobRequests<'_>) {
    if !worker.offers_accounts() {
        return;
    }
    for (name, DeclaredModes { letters, key, flood }) in &worker.config.channel_modes {
        let Some(channel) = shard.channel_by_name(name) else { continue };
        let flags = letters.chars().filter_map(Flag::from_letter).map(channel_flag);
        let missing: Vec<ChannelFlag> = flags.filter(|flag| !channel.has(*flag)).collect();
        let key = key.clone().filter(|key| channel.key.as_ref() != Some(key));
        let flood = flood.filter(|limit| shard.flood_limit(channel.id) != Some(*limit));
        if !missing.is_empty() || key.is_some() || flood.is_some() {
            let by = Arc::from(&*worker.config.server_name);
            let command = ChannelCommand::SetModes { channel: channel.id, flags: missing, key, flood, by };
            job_requests.once(Job::Modes(channel.id), shard.shard(), Command::Channel(command));
        }
    }
}

/// Drops incarnations from a shard that the directory no longer knows.
fn drop_ended_incarnations(
    worker: &Worker,
    shard: &ChannelShard,
    own: Incarnation,
    job_requests: &mut JobRequests<'_>,
) {
    for (incarnation, _) in shard.producers().open() {
        let known = worker.replicas.directory.position().0 >= incarnation.0;
        if incarnation != own && known && worker.replicas.directory.node(incarnation).is_none() {
            let command = Command::Common(CommonCommand::DropNode(incarnation));
            job_requests.once(Job::Drop(shard.shard(), incarnation), shard.shard(), command);
        }
    }
}
