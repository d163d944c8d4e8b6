//! Valid ranges of the numbers and durations in a chat node's configuration file. They are used for
//! validation and listed in the configuration reference.

use chat_features::FeatureLevel;

use super::{
    chat::MAX_REGISTERED_CHANNELS_PER_ACCOUNT,
    config::{
        ChatLimits, MAX_CONNECTIONS, MAX_HISTORY_MESSAGES, MAX_RESUME_WINDOW, MAX_SHARDS,
        MAX_TOLERATED_FAILURES, MAX_WORKERS,
    },
    duration::{MAX_SECONDS, Span},
    files, hooks,
};

/// The key, minimum and maximum of each numeric setting.
const NUMBER_RANGES: &[(&str, u64, u64)] = &[
    ("workers", 1, MAX_WORKERS as u64),
    ("revision", 1, u64::MAX),
    ("featureLevel", 1, FeatureLevel::SUPPORTED.0 as u64),
    ("log.local.shards", 1, MAX_SHARDS as u64),
    ("log.jetstream.replicas", 1, 5),
    ("log.jetstream.shards", 1, MAX_SHARDS as u64),
    ("log.postgres.shards", 1, MAX_SHARDS as u64),
    ("log.valkey.shards", 1, MAX_SHARDS as u64),
    ("log.raft.shards", 1, MAX_SHARDS as u64),
    ("log.raft.tolerate", 0, MAX_TOLERATED_FAILURES as u64),
    ("limits.maxConnections", 1, MAX_CONNECTIONS as u64),
    ("limits.maxConnectionsPerAddress", 1, MAX_CONNECTIONS as u64),
    ("limits.commandBurst", 1, 1_000_000_000),
    ("limits.commandsPerSecond", 1, 1_000_000_000),
    // One line with all its tags must fit.
    ("limits.maxWaitingInput", 8_192, 16 * 1024 * 1024),
    ("limits.maxWaitingOutput", 65_536, 256 * 1024 * 1024),
    ("chat.limits.nickLength", 1, ChatLimits::MAX.nick_length as u64),
    ("chat.limits.channelsPerUser", 1, ChatLimits::MAX.channels_per_user as u64),
    ("chat.limits.registeredChannelsPerAccount", 1, MAX_REGISTERED_CHANNELS_PER_ACCOUNT as u64),
    ("chat.limits.channelLength", 2, ChatLimits::MAX.channel_length as u64),
    ("chat.limits.topicLength", 1, ChatLimits::MAX.topic_length as u64),
    ("chat.limits.kickLength", 1, ChatLimits::MAX.kick_length as u64),
    ("chat.limits.awayLength", 1, ChatLimits::MAX.away_length as u64),
    ("chat.limits.keyLength", 1, ChatLimits::MAX.key_length as u64),
    ("chat.limits.listEntries", 1, ChatLimits::MAX.list_entries as u64),
    ("chat.history.maxMessages", 0, MAX_HISTORY_MESSAGES as u64),
    ("chat.history.maxSharePercent", 1, 100),
    ("hooks[].messagesPerMinute", 1, hooks::MAX_MESSAGES_PER_MINUTE as u64),
    ("hooks[].burst", 1, hooks::MAX_BURST as u64),
];

/// The key, minimum and maximum of each duration setting, in seconds.
const DURATION_RANGES: &[(&str, u64, u64)] = &[
    ("drainDeadline", 1, 3_600),
    ("resumeWindow", 1, MAX_RESUME_WINDOW.as_secs()),
    ("listeners.ircs.stsDuration", 0, MAX_SECONDS),
    ("accounts.oidc.recheckAfter", 1, MAX_SECONDS),
    ("limits.registration", 1, 3_600),
    ("limits.pingAfter", 1, 86_400),
    ("limits.pongWithin", 1, 86_400),
    ("chat.history.maxAge", 1, MAX_SECONDS),
    ("files.cleanupInterval", 1, files::MAX_CLEANUP_INTERVAL.as_secs()),
];

/// Returns the minimum and maximum of a numeric setting such as `limits.commandBurst`, or `None` if `key` has
/// no range. The key may contain a list index, as in `hooks[2].burst`.
pub fn number_range(key: &str) -> Option<(u64, u64)> {
    find(NUMBER_RANGES, key)
}

/// Returns the minimum and maximum of a duration setting, or `None` if `key` has no range.
pub fn duration_range(key: &str) -> Option<(Span, Span)> {
    find(DURATION_RANGES, key).map(|(low, high)| (Span::from_secs(low), Span::from_secs(high)))
}

fn find(ranges: &[(&str, u64, u64)], key: &str) -> Option<(u64, u64)> {
    let key = match (key.split_once('['), key.split_once(']')) {
        (Some((list, _)), Some((_, field))) => format!("{list}[]{field}"),
        _ => key.to_owned(),
    };
    ranges.iter().find(|(of, ..)| *of == key).map(|(_, low, high)| (*low, *high))
}
