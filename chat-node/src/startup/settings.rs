//! Converts the node's configuration into the types used by the state, session and Raft crates.

use chat_raft::split_history::SplitOptions;
use chat_session::{DeletionRules, SettingsRevision};
use chat_state::{
    history_share::HistoryShare,
    settings::{DeclaredChannel, Limits, ResourceBounds, Settings},
};
use contract::config::{ChatSettings, NodeConfig, RaftLog};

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
    let history_bytes_per_shard = history.max_bytes() / u64::from(config.log.shards());
    Settings {
        revision: config.revision.unwrap_or(0),
        motd: motd.clone(),
        channels: channels
            .iter()
            .map(|channel| DeclaredChannel { name: channel.name.clone(), topic: channel.topic.clone() })
            .collect(),
        history_max_age_ms: history.max_age().as_millis(),
        history_max_messages: history.max_messages(),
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
    use chat_features::FeatureLevel;
    use chat_state::deletions::HistoryLimits;
    use contract::{config::HistorySettings, duration::Span, setting_ranges};

    use super::*;

    /// Checks that the default configuration maps to the state machine's initial settings.
    ///
    /// The initial settings must never change. If you change a configuration default, set the old value
    /// explicitly in this test.
    #[test]
    fn former_config_defaults_are_the_initial_settings() {
        let mut config = NodeConfig::default();
        config.chat.motd = String::new();
        config.chat.history = HistorySettings {
            max_age: Some(Span::from_secs(7 * 86_400)),
            max_messages: Some(10_000),
            max_bytes: Some(format!("{}Mi", 64 * config.log.shards())),
            max_share_percent: None,
        };
        assert_eq!(room_settings(&config), Settings::default());
        assert_eq!(deletion_rules(&config), DeletionRules::default());
    }

    #[test]
    fn default_history_has_no_limit_with_any_number_of_shards() {
        let mut config = NodeConfig::default();
        let settings = room_settings(&config);
        let limits = HistoryLimits::from_settings(&settings, FeatureLevel::SUPPORTED);
        assert_eq!((limits.max_age_ms, limits.max_messages), (u64::MAX, u32::MAX));
        let max_bytes = config.chat.history.max_bytes() / u64::from(setting_ranges::SHARDS.max);
        assert!(!HistoryLimits { max_bytes, ..limits }.has_size_limit());

        config.chat.history = config.chat.history.with_explicit_limits();
        assert_eq!(room_settings(&config), settings);
    }
}
