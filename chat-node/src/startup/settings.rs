//! Converts the node's configuration into the types used by the state, session and Raft crates.

use chat_raft::split_history::SplitOptions;
use chat_session::{DeletionRules, SettingsRevision};
use chat_state::{
    history_share::HistoryShare,
    settings::{DeclaredChannel, Limits, ResourceBounds, Settings},
};
use contract::{
    config::{ChatSettings, HistorySettings, NodeConfig, RaftLog},
    history_size,
};

pub(crate) fn revision(config: &NodeConfig) -> SettingsRevision {
    if config.revision.is_some() { SettingsRevision::Explicit } else { SettingsRevision::Automatic }
}

pub(crate) fn deletion_rules(config: &NodeConfig) -> DeletionRules {
    DeletionRules {
        grace_period_ms: config.chat.deletion_grace_period.as_millis(),
        confirmed: config.chat.delete_now.clone(),
    }
}

pub(crate) fn history_share(config: &NodeConfig) -> HistoryShare {
    config.chat.history.max_share_percent.map_or(HistoryShare::INITIAL, HistoryShare)
}

pub(crate) fn split_options(log: &RaftLog) -> SplitOptions {
    SplitOptions { is_enabled: log.split_history, abandon_history_of: log.abandon_history_of.clone() }
}

/// Converts the node's configuration into the room settings that are stored in the log.
///
/// If the configuration has no revision, the settings get revision 0, which tells the state machine to assign
/// the next revision.
pub(crate) fn room_settings(config: &NodeConfig) -> Settings {
    let ChatSettings {
        motd,
        channels,
        keep_channels: _,
        history,
        limits,
        deletion_grace_period: _,
        delete_now: _,
    } = &config.chat;
    let HistorySettings { max_age, max_messages, max_bytes, max_share_percent: _ } = history;
    let contract::config::ChatLimits {
        nick_length,
        channels_per_user,
        registered_channels_per_account: _,
        channel_length,
        topic_length,
        kick_length,
        away_length,
        key_length,
        list_entries,
    } = limits.clone();
    let max_bytes = max_bytes.as_deref().and_then(|text| history_size::parse(text).ok());
    let history_bytes_per_shard = max_bytes
        .map_or(history_size::DEFAULT_BYTES_PER_SHARD, |bytes| bytes / u64::from(config.log.shards()));
    Settings {
        revision: config.revision.unwrap_or(0),
        motd: motd.clone(),
        channels: channels
            .iter()
            .map(|channel| DeclaredChannel { name: channel.name.clone(), topic: channel.topic.clone() })
            .collect(),
        history_max_age_ms: max_age.as_millis(),
        history_max_messages: *max_messages,
        resume_window_ms: config.resume_window.as_millis(),
        limits: Limits {
            nick_length,
            channels_per_user,
            channel_length,
            topic_length,
            kick_length,
            away_length,
            key_length,
            list_entries,
        },
        bounds: ResourceBounds { history_bytes_per_shard, ..ResourceBounds::default() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that the default configuration maps to the state machine's initial settings.
    ///
    /// The initial settings must never change. If you change a configuration default, set the old value
    /// explicitly in this test.
    #[test]
    fn former_config_defaults_are_the_initial_settings() {
        let config = NodeConfig {
            chat: ChatSettings { motd: String::new(), ..ChatSettings::default() },
            ..NodeConfig::default()
        };
        assert_eq!(room_settings(&config), Settings::default());
        assert_eq!(deletion_rules(&config), DeletionRules::default());
    }
}
