//! Summary of the state, as one worker sees it.

use chat_session::{BackgroundJobs, Worker};
use chat_state::{
    channels::ChannelShard,
    ids::{Index, Position, ShardId},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateSummary {
    pub(crate) sessions: u32,
    pub(crate) detached: u32,
    pub(crate) users: u32,
    pub(crate) channels: u32,
    /// The lowest revision of all shards.
    pub(crate) settings_revision: u64,
    pub(crate) feature_level: u16,
    /// See [`BackgroundJobs::tolerated_failures`].
    pub(crate) tolerated_failures: Option<u16>,
    pub(crate) shards: Vec<(ShardId, Index, Position)>,
}

impl StateSummary {
    pub(crate) fn of(worker: &Worker, background_jobs: &BackgroundJobs) -> Self {
        let (directory, channels) = (worker.directory(), worker.channels());
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let revisions = channels.iter().map(|shard| shard.settings().revision);
        let shards = channels.iter().map(|shard| (shard.shard(), shard.index(), shard.position()));
        Self {
            sessions: count(directory.session_count()),
            detached: count(directory.detached_count()),
            users: count(directory.user_count()),
            channels: count(channels.iter().map(ChannelShard::channel_count).sum()),
            settings_revision: revisions.chain([directory.settings().revision]).min().unwrap_or(0),
            // The directory is always raised first.
            feature_level: directory.level().0,
            tolerated_failures: background_jobs.tolerated_failures(worker),
            shards: std::iter::once((ShardId::DIRECTORY, directory.index(), directory.position()))
                .chain(shards)
                .collect(),
        }
    }

    /// Whether watchers should receive the difference immediately. Positions do not count, since
    /// every message changes them.
    pub(crate) fn differs_notably(&self, other: &Self) -> bool {
        let notable = |state_summary: &Self| {
            let Self {
                sessions,
                detached,
                users,
                channels,
                settings_revision,
                feature_level,
                tolerated_failures,
                shards: _,
            } = *state_summary;
            (sessions, detached, users, channels, settings_revision, feature_level, tolerated_failures)
        };
        notable(self) != notable(other)
    }
}
