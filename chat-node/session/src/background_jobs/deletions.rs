//! Jobs for delayed deletions: setting the grace period, running due or confirmed deletions, and freeing
//! space when storage is full.

use chat_state::{
    channels::ChannelShard,
    command::{ChannelCommand, Command, CommonCommand},
    deletions::{
        Deadline, Deletion, DeletionTarget, GracePeriod, HeldLimits, HistoryLimits, INITIAL_GRACE_PERIOD_MS,
    },
    ids::ShardId,
};
use contract::{
    deletion::{DeletionId, DeletionKind, PendingDeletion, PendingDeletions},
    duration::Span,
    history_size,
};

use crate::{
    background_jobs::{
        SettingsRevision,
        managed_accounts::ManagedAccounts,
        requests::{Job, JobRequests},
    },
    worker::Worker,
};

/// How long storage must stay full before each batch of old messages is deleted to free space.
///
/// The delay gives compaction a chance to free enough space. It also lets the previous deletion take effect,
/// which requires a snapshot.
const SHED_DELAY_MS: u64 = 5_000;
/// Time allowed for compacting each shard before messages are first deleted to free space.
///
/// It is multiplied by the number of shards, because a full store compacts one shard at a time.
const SHED_DELAY_PER_SHARD_MS: u64 = 2_000;
/// How long a request to delete old messages for space stays valid while it waits to be committed. Includes a
/// margin for clock skew.
const SHED_REQUEST_TTL_MS: u64 = 30_000;

/// The deletion settings from a node's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletionRules {
    pub grace_period_ms: u64,
    /// Deletions that an administrator has confirmed. They run without waiting for the grace period.
    pub confirmed: Vec<DeletionId>,
}

impl Default for DeletionRules {
    fn default() -> Self {
        Self { grace_period_ms: INITIAL_GRACE_PERIOD_MS, confirmed: Vec::new() }
    }
}

/// A deletion in one shard that is waiting for its grace period to expire.
struct ScheduledDeletion {
    shard: ShardId,
    subject: DeletionTarget,
    kind: DeletionKind,
    name: String,
    deadline: Deadline,
    /// Size of a forward clock jump that has not been confirmed yet, in milliseconds. This time does not
    /// count toward the grace period.
    untrusted_jump_ms: u64,
    /// The current time according to the shard's log, in Unix milliseconds.
    shard_time_ms: u64,
}

impl ScheduledDeletion {
    fn id(&self) -> DeletionId {
        DeletionId::new(self.kind, &self.name, self.deadline.since_ms)
    }

    fn due_ms(&self) -> u64 {
        // A grace period that started after the clock jump already includes the jump.
        let is_after_jump =
            self.deadline.since_ms > self.shard_time_ms.saturating_sub(self.untrusted_jump_ms);
        self.deadline.due_ms.saturating_add(if is_after_jump { 0 } else { self.untrusted_jump_ms })
    }
}

fn describe_limits(
    HistoryLimits { max_age_ms, max_messages, max_bytes }: HistoryLimits,
    shards: u16,
) -> String {
    let (age, size) =
        (Span::from_secs(max_age_ms / 1000), history_size::format_quantity(max_bytes * u64::from(shards)));
    format!("maxAge {age}, maxMessages {max_messages}, maxBytes {size}")
}

impl Worker {
    fn scheduled_deletions(&self) -> Vec<ScheduledDeletion> {
        let history = |held: Option<HeldLimits>, limits| {
            held.map(|held| {
                (
                    DeletionTarget::History,
                    DeletionKind::History,
                    describe_limits(limits, self.config.shards),
                    held.deadline,
                )
            })
        };
        let mut all = Vec::new();
        let mut add = |shard, (shard_time_ms, untrusted_jump_ms), (subject, kind, name, deadline)| {
            all.push(ScheduledDeletion {
                shard,
                subject,
                kind,
                name,
                deadline,
                untrusted_jump_ms,
                shard_time_ms,
            });
        };
        let directory = self.replicas.directory();
        let accounts = directory.pending_account_deletions().map(|(key, aside)| {
            let kind = if aside.account.is_managed() {
                DeletionKind::Account
            } else {
                DeletionKind::ReplacedAccount
            };
            (DeletionTarget::Account(key.to_owned()), kind, aside.account.name.to_string(), aside.deadline)
        });
        for found in accounts.chain(history(directory.deferred_history_limits(), directory.history_limits()))
        {
            add(ShardId::DIRECTORY, (directory.time_ms(), directory.unconfirmed_jump_ms()), found);
        }
        for shard in self.replicas.channels() {
            let channels = shard.undeclared_channels().map(|(channel, deadline)| {
                (
                    DeletionTarget::Channel(channel.id),
                    DeletionKind::Channel,
                    channel.name.to_string(),
                    deadline,
                )
            });
            for found in channels.chain(history(shard.deferred_history_limits(), shard.history_limits())) {
                add(shard.shard(), (shard.time_ms(), shard.unconfirmed_jump_ms()), found);
            }
        }
        all
    }

    /// Returns the pending deletions to report to administrators, or `None` if there are none.
    pub fn pending_deletions(&self) -> Option<PendingDeletions> {
        let loses_nothing = |waiting: &ScheduledDeletion| match waiting.subject {
            DeletionTarget::Channel(channel) => {
                self.replicas.shard(channel.shard).registration(channel).is_some()
            }
            DeletionTarget::Account(_) | DeletionTarget::History => false,
        };
        let waiting = self.scheduled_deletions().into_iter().filter(|waiting| !loses_nothing(waiting));
        let (history, others): (Vec<_>, Vec<_>) =
            waiting.partition(|found| found.subject == DeletionTarget::History);
        // Each shard received the lower limits at a different time. Confirming the latest ID confirms all
        // shards.
        let history = history.into_iter().max_by_key(|waiting| waiting.deadline.since_ms);
        let listed = |waiting: ScheduledDeletion| PendingDeletion {
            kind: waiting.kind,
            due_ms: waiting.due_ms(),
            id: waiting.id(),
            name: waiting.name,
        };
        PendingDeletions::from_list(history.into_iter().chain(others).map(listed).collect())
    }
}

#[derive(Default)]
pub(super) struct Deletions {
    pub(super) rules: DeletionRules,
    /// When to next delete old messages to free space, in monotonic milliseconds. `None` unless storage is
    /// full.
    shed_at_ms: Option<u64>,
}

impl Deletions {
    /// Returns the command that changes a shard's deletion grace period from `current` to the configured
    /// value.
    ///
    /// Returns `None` if the value is unchanged, or if this node's configuration is outdated. `revision` is
    /// the revision of this node's configuration file, and `latest_revision` is the latest revision in the
    /// log.
    pub(super) fn grace_period_update(
        &self,
        current: GracePeriod,
        (kind, revision): (SettingsRevision, u64),
        latest_revision: u64,
    ) -> Option<Command> {
        let revision = match kind {
            SettingsRevision::Explicit if revision < latest_revision => return None,
            SettingsRevision::Explicit => revision,
            SettingsRevision::Automatic => current.revision + 1,
        };
        let period = GracePeriod { revision, period_ms: self.rules.grace_period_ms };
        (period.period_ms != current.period_ms && revision > current.revision)
            .then_some(Command::Common(CommonCommand::SetGracePeriod(period)))
    }

    /// Proposes every deletion whose grace period has expired or that an administrator has confirmed.
    pub(super) fn propose_due_deletions(
        &self,
        worker: &Worker,
        managed: &ManagedAccounts,
        job_requests: &mut JobRequests<'_>,
    ) {
        let now_ms = job_requests.now.unix_ms;
        for waiting in worker.scheduled_deletions() {
            // Skip the account if its configuration was restored or is unreadable. The log may not reflect
            // that yet.
            if let DeletionTarget::Account(name) = &waiting.subject
                && managed.has_entry(name) != Some(waiting.kind == DeletionKind::ReplacedAccount)
            {
                continue;
            }
            let confirms = |id: &DeletionId| {
                id.since_ms <= now_ms.max(waiting.deadline.since_ms) && id.confirms(&waiting.id())
            };
            let is_confirmed = self.rules.confirmed.iter().any(confirms);
            if is_confirmed || waiting.deadline.is_due(now_ms.saturating_sub(waiting.untrusted_jump_ms)) {
                let ScheduledDeletion { shard, subject, deadline, .. } = waiting;
                let job = Job::Delete(shard, subject.clone());
                let deletion = Deletion { subject, since_ms: deadline.since_ms, is_confirmed };
                job_requests.request_once(job, shard, Command::Common(CommonCommand::Delete(deletion)));
            }
        }
    }

    /// Deletes old messages ahead of schedule if storage stays full.
    ///
    /// This applies only while lowered history limits are in their grace period. It deletes the oldest of the
    /// messages that those limits would remove anyway.
    pub(super) fn shed_history(
        &mut self,
        worker: &Worker,
        is_full: bool,
        job_requests: &mut JobRequests<'_>,
    ) {
        let (now, shards) = (job_requests.now, worker.replicas.channels());
        if !is_full {
            self.shed_at_ms = None;
            return;
        }
        let compaction_ms = SHED_DELAY_PER_SHARD_MS * shards.len() as u64;
        if now.monotonic_ms < *self.shed_at_ms.get_or_insert(now.monotonic_ms + SHED_DELAY_MS + compaction_ms)
        {
            return;
        }
        self.shed_at_ms = Some(now.monotonic_ms + SHED_DELAY_MS);
        let step_of = |shard: &ChannelShard| Some((shard.next_shedding_step()?, shard.shard()));
        let Some((step, shard)) = shards.iter().filter_map(step_of).min() else { return };
        tracing::warn!(
            shard = shard.0,
            "storage is full: removing the oldest messages that exceed the lowered history limits before the grace period expires"
        );
        let command = ChannelCommand::ShedHistory {
            through: step.through,
            until_ms: now.unix_ms + SHED_REQUEST_TTL_MS,
        };
        job_requests.request_once(Job::Shed(shard), shard, Command::Channel(command));
    }
}
