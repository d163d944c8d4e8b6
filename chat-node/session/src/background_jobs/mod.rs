//! Background jobs of a node: proposals that no client requests.
//!
//! One of the node's workers runs them. All of them are idempotent and derived from the state, so
//! refused or lost requests are simply repeated, and a restarted node continues where the last one
//! stopped.
//!
//! Every node registers itself, raises the settings and feature level of shards that are behind, and
//! proposes the tolerance of its configuration file.
//! Only the leader closes users who left, ends expired sessions, drops dead nodes, deletes what has
//! waited for its grace period, and tells the shards of deleted accounts.
//!
//! Each request names the state that it was derived from, such as a generation or an incarnation.
//! A late request therefore has no effect, and two leaders at a time do no harm.
//!
//! - The jobs: `channels.rs`, `users.rs`, `managed_accounts.rs`, `deletions.rs`, `timeouts.rs`, `copies.rs` of
//!   direct messages at earlier feature levels, `provider_rights.rs`.
//! - `requests.rs`: makes each request once, and again only if it had no effect.

mod channels;
mod copies;
mod deletions;
mod managed_accounts;
mod provider_rights;
mod requests;
mod timeouts;
mod users;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use chat_state::{
    channels::{ChannelShard, CopyCursor},
    command::{ChannelCommand, Command, CommonCommand, DirectoryCommand},
    deletions::SINCE as GRACE_SINCE,
    directory::{Directory, Tolerance},
    entry::Request,
    ids::{FeatureLevel, Generation, Incarnation, Index, MemberId, Position, SessionId, ShardId},
    leadership::Leadership,
    replay_buffer::ReplayBudget,
    settings::Settings,
};

pub use self::{deletions::DeletionRules, managed_accounts::ManagedEntries};
use crate::{
    background_jobs::{
        channels::{drop_ended_incarnations, set_declared_modes},
        deletions::Deletions,
        managed_accounts::ManagedAccounts,
        provider_rights::follow_provider_rights,
        requests::{Job, JobRequests, RETRY_AFTER_MS},
        users::{announce_away, close, end_accounts, erase_messages},
    },
    types::Now,
    worker::Worker,
};

/// Every shard gets an entry after this time without one: it ages by the time of its entries. From feature level 5 on
/// it is swept as often, whatever else it gets.
const AGES_EVERY_MS: u64 = 60 * 60 * 1000;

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
    replay_budget: ReplayBudget,
    ages_every_ms: u64,
    leadership: Leadership,
    /// Incarnations that have sent a heartbeat at least once.
    ever_alive: BTreeSet<Incarnation>,
    /// When this node first noticed each incarnation that sends no heartbeats.
    unresponsive_since: BTreeMap<Incarnation, u64>,
    managed_accounts: ManagedAccounts,
    deletions: Deletions,
    /// Whether the disk or the store has no space.
    is_full: bool,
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
    wanted_sweeps: BTreeSet<ShardId>,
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
            replay_budget: ReplayBudget::FULL,
            ages_every_ms: AGES_EVERY_MS,
            leadership: Leadership::SINGLE_NODE,
            ever_alive: BTreeSet::new(),
            unresponsive_since: BTreeMap::new(),
            managed_accounts: ManagedAccounts::default(),
            deletions: Deletions::default(),
            is_full: false,
            requested_at: BTreeMap::new(),
            detached: BTreeMap::new(),
            copied: BTreeMap::new(),
            scanned_to: BTreeMap::new(),
            last_entries: BTreeMap::new(),
            wanted_sweeps: BTreeSet::new(),
        }
    }

    /// Limits the feature level to which this node raises the room, so that older programs can
    /// still take part.
    pub fn with_max_level(mut self, level: FeatureLevel) -> Self {
        self.level = level.min(FeatureLevel::SUPPORTED);
        self
    }

    /// Sweeps often enough for removed text to leave disks and stores within this time, instead of a day.
    pub fn purging_within(mut self, time: Duration) -> Self {
        self.ages_every_ms = u64::try_from(time.as_millis() / 24).unwrap_or(AGES_EVERY_MS);
        self
    }

    /// The room gets this budget while this node leads.
    pub fn with_replay_budget(mut self, budget: ReplayBudget) -> Self {
        self.replay_budget = budget;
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

    /// Sets the entries of the administrators; `None` if their directory cannot be read. They replace the accounts in
    /// the log once: another node may have read newer ones since.
    pub fn manage_accounts(&mut self, entries: Option<ManagedEntries>) {
        self.managed_accounts = ManagedAccounts::new(entries);
    }

    pub fn set_deletion_rules(&mut self, rules: DeletionRules) {
        self.deletions.rules = rules;
    }

    /// These shards need a snapshot on this node, also without new entries.
    pub fn want_sweeps(&mut self, shards: impl IntoIterator<Item = ShardId>) {
        self.wanted_sweeps.extend(shards);
    }

    /// Tells whether the log refuses requests for lack of space.
    pub fn set_full(&mut self, is_full: bool) {
        self.is_full = is_full;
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
            directory_position: worker.replicas.directory().position(),
            requests: Vec::new(),
        };
        if worker.incarnation().is_none() {
            // The node must support at least the room's current level.
            let level = self.level.max(worker.replicas.directory().level());
            let register = DirectoryCommand::RegisterNode { member: self.member, nonce: self.nonce, level };
            job_requests.once(Job::Register, ShardId::DIRECTORY, Command::Directory(register));
            return job_requests.requests;
        }
        if !self.leadership.leads {
            return job_requests.requests;
        }
        for (user, closing) in worker.replicas.directory().closing() {
            close(worker, user, closing, &mut job_requests);
        }
        end_accounts(worker, &mut job_requests);
        announce_away(worker, &mut job_requests);
        let requests = job_requests.requests;
        self.copy_direct_messages(worker, requests)
    }

    /// Runs the periodic jobs. Called about every second.
    pub fn tick(&mut self, worker: &Worker, now: Now) -> Vec<(ShardId, Request)> {
        let mut requests = self.run(worker, now);
        let Some(incarnation) = worker.incarnation() else { return requests };
        let desired = self.desired_settings(worker.replicas.directory());
        let is_initialized = self.is_initialized(worker);
        let tolerance = self.proposed_tolerance(worker.replicas.directory(), incarnation);
        self.requested_at.retain(|_, asked_ms| now.monotonic_ms.saturating_sub(*asked_ms) < RETRY_AFTER_MS);
        let mut job_requests = JobRequests {
            requested_at: &mut self.requested_at,
            now,
            directory_position: worker.replicas.directory().position(),
            requests: Vec::new(),
        };
        let directory = worker.replicas.directory();
        let of_channels = |shard: &ChannelShard| {
            (shard.shard(), shard.index(), shard.settings().revision, shard.level(), shard.grace_period())
        };
        let all = [(
            ShardId::DIRECTORY,
            directory.index(),
            directory.settings().revision,
            directory.level(),
            directory.grace_period(),
        )];
        let all = all.into_iter().chain(worker.replicas.channels().iter().map(of_channels));
        let supported = directory.nodes().map(|(_, node)| node.level).min().unwrap_or_default();
        // A room that was restored or upgraded would delete at once what its new settings lack. Older nodes that have
        // stopped hold the level down only until they are declared dead.
        let (own, alive) = (incarnation, self.leadership.alive.as_ref());
        let is_running =
            |other: &Incarnation| *other == own || alive.is_some_and(|alive| alive.contains(other));
        let will_rise =
            directory.nodes().all(|(other, node)| node.level >= GRACE_SINCE || !is_running(&other));
        let awaits_grace = |level: FeatureLevel| level < GRACE_SINCE && will_rise;
        for (shard, index, revision, level, grace_period) in all {
            // Once the directory has been raised, it admits no node with a lower level. The other
            // shards must not get ahead of it.
            let supported = if shard == ShardId::DIRECTORY { supported } else { directory.level() };
            let configured = (self.revision, self.settings.revision);
            if level >= GRACE_SINCE
                && let Some(command) = self.deletions.grace_period(grace_period, configured, desired.revision)
            {
                job_requests.once(Job::GracePeriod(shard, desired.revision), shard, command);
            }
            if revision < desired.revision && !awaits_grace(level) {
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
            }
            let is_idle = now.monotonic_ms.saturating_sub(last.1) >= self.ages_every_ms;
            if self.leadership.leads && level < GRACE_SINCE && is_idle {
                // Changes nothing but the time.
                let command = Command::Common(CommonCommand::RaiseLevel(level));
                job_requests.once(Job::Age(shard), shard, command);
            } else if level >= GRACE_SINCE
                // A wish that comes right after a sweep waits for its turn.
                && !job_requests.requested_at.contains_key(&Job::Age(shard))
                && (self.wanted_sweeps.remove(&shard)
                    || (self.leadership.leads
                        && (is_idle || worker.replicas.unswept_ms(shard) >= self.ages_every_ms)))
            {
                job_requests.once(Job::Age(shard), shard, Command::Common(CommonCommand::Sweep));
            }
        }
        if worker.offers_accounts() && !awaits_grace(directory.level()) {
            self.managed_accounts.run(directory, self.leadership.leads, &mut job_requests);
        }
        self.deletions.shed_history(worker, self.is_full && self.leadership.leads, &mut job_requests);
        if let Some(command) = tolerance {
            job_requests.once(Job::Tolerance, ShardId::DIRECTORY, Command::Directory(command));
        }
        // If a shard has never seen an incarnation, the end of any later one also ends it there. If
        // an incarnation proposes nothing for a long time, the shard has to keep users who left.
        let unannounced = |shard: &&ChannelShard| {
            shard.producers().get(incarnation).is_none() || shard.needs_proposal_from(incarnation)
        };
        for shard in worker.replicas.channels().iter().filter(unannounced) {
            let command = Command::Common(CommonCommand::RaiseLevel(shard.level()));
            job_requests.once(Job::Announce(shard.shard()), shard.shard(), command);
        }
        if self.leadership.leads {
            for user in worker.replicas.directory().ended_absences(now.unix_ms) {
                let command = Command::Directory(DirectoryCommand::EndAbsence { user });
                job_requests.once(Job::EndAbsence(user), ShardId::DIRECTORY, command);
            }
            for shard in worker.replicas.channels() {
                drop_ended_incarnations(worker, shard, incarnation, &mut job_requests);
                set_declared_modes(worker, shard, &mut job_requests);
            }
            set_replay_budget(worker, self.replay_budget, &mut job_requests);
            erase_messages(worker, &mut job_requests);
            follow_provider_rights(worker, &mut job_requests);
            // A node that has just started may have the settings that bring everything back.
            if is_initialized {
                self.deletions.delete(worker, &self.managed_accounts, &mut job_requests);
            }
            // One shard each second, since a shard may have many registered channels.
            let turn =
                usize::try_from(now.unix_ms / 1000).unwrap_or_default() % worker.replicas.channels().len();
            let shard = &worker.replicas.channels()[turn];
            for channel in shard.abandoned_channels(worker.replicas.directory()) {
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
        let desired = self.desired_settings(worker.replicas.directory()).revision;
        worker.incarnation().is_some()
            && worker.replicas.directory().settings().revision >= desired
            && worker.replicas.channels().iter().all(|shard| {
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
        Some(worker.replicas.directory().tolerance().map_or(configured, |tolerance| tolerance.node_failures))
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
}

fn set_replay_budget(worker: &Worker, budget: ReplayBudget, job_requests: &mut JobRequests<'_>) {
    let directory = worker.replicas.directory();
    let channels = worker.replicas.channels().iter();
    let channels = channels.map(|shard| (shard.shard(), shard.level(), shard.replay_budget()));
    for (shard, level, present) in
        channels.chain([(ShardId::DIRECTORY, directory.level(), directory.replay_budget())])
    {
        if level >= ReplayBudget::SINCE && present != budget {
            let command = Command::Common(CommonCommand::SetReplayBudget(budget));
            job_requests.once(Job::ReplayBudget(shard), shard, command);
        }
    }
}
