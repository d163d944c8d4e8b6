//! Reports settings that have no effect because the room is pinned to a feature level that does not support
//! them. Performs no I/O.

use contract::{
    config::NodeConfig,
    deletion::DEFAULT_GRACE_PERIOD,
    feature_level::{
        ACCOUNTS, FILES, GRACE_PERIOD, HISTORY_SHARES, HOOKS, KEPT_CHANNELS, PUSH, RESTRICTED_BROADCASTS,
    },
};

use super::condition_types::{self, ConditionStatus, RoomCondition};
use crate::reason::ReasonAndMessage;

/// Settings that are ignored because the room is pinned to an older feature level (log format version).
pub(super) struct PinnedFeatureLevel {
    level: u16,
    /// Paths of the spec fields that have no effect at the pinned level.
    ignored_fields: Vec<&'static str>,
    /// Lowest feature level (log format version) that supports all of `ignored_fields`.
    required_level: u16,
    accounts_required: bool,
}

impl PinnedFeatureLevel {
    /// Returns the settings that are ignored because the room is pinned to an older feature level (log format
    /// version). Returns `None` if no level is pinned or no setting is affected.
    ///
    /// `current_level` is the level that the room's log has already reached. It overrides a lower pinned
    /// level, because the level never decreases.
    pub(super) fn detect(config: &NodeConfig, current_level: Option<u16>) -> Option<Self> {
        let level = config.feature_level?.max(current_level.unwrap_or_default());
        let ignored = configured_fields(config).filter(|(_, required_level)| level < *required_level);
        let (ignored_fields, required_levels): (Vec<_>, Vec<_>) = ignored.unzip();
        Some(Self {
            level,
            ignored_fields,
            required_level: required_levels.into_iter().max()?,
            accounts_required: level < ACCOUNTS && config.accounts.required,
        })
    }

    /// Returns a `NobodyCanConnect` reason if sign-in is required, but the room is pinned to a feature level
    /// (log format version) that does not support accounts.
    pub(super) fn lockout_reason(&self) -> Option<ReasonAndMessage> {
        let Self { level, accounts_required, .. } = self;
        accounts_required.then(|| {
            let message = format!(
                "nobody can connect: spec.chat.accounts.required is true, but the room is pinned to feature \
                 level {level}, and accounts require level {ACCOUNTS}. {}, or set \
                 spec.chat.accounts.required to false",
                raise_level_advice(ACCOUNTS)
            );
            ReasonAndMessage::new(condition_types::NOBODY_CAN_CONNECT, message)
        })
    }

    pub(super) fn condition(&self) -> RoomCondition {
        let Self { level, ignored_fields, required_level, .. } = self;
        let message = format!(
            "the room is pinned to feature level {level}, at which these settings have no effect: {}. They \
             require level {required_level}. {}",
            ignored_fields.join(", "),
            raise_level_advice(*required_level)
        );
        RoomCondition {
            type_: condition_types::SETTINGS_IGNORED,
            status: ConditionStatus::True,
            detail: ReasonAndMessage::new(condition_types::FEATURE_LEVEL_HELD, message),
        }
    }
}

/// Returns the sentence of a status message that tells the user to raise the feature level (log format
/// version) to `level`.
///
/// It recommends setting `spec.node.featureLevel`, which also overrides the operator's `--feature-level`
/// flag.
fn raise_level_advice(level: u16) -> String {
    format!("Set spec.node.featureLevel to {level} (the nodes cannot be downgraded afterwards)")
}

/// Returns the configured spec fields that need a minimum feature level, each with that level.
fn configured_fields(config: &NodeConfig) -> impl Iterator<Item = (&'static str, u16)> {
    let NodeConfig { accounts, chat, hooks, files, push, .. } = config;
    let channels = || chat.channels.iter();
    // A room without shares behaves as if the share were 100%.
    let limits_share = chat.history.max_share_percent.is_some_and(|percent| percent < 100);
    let restricts_broadcasts = channels().any(|channel| channel.modes.contains('H'));
    [
        ("spec.chat.accounts.secretName", ACCOUNTS, accounts.directory.is_some()),
        ("spec.chat.accounts.oidc", ACCOUNTS, accounts.oidc.is_some()),
        ("spec.chat.accounts.operators", ACCOUNTS, !accounts.operators.is_empty()),
        ("spec.chat.channels[].operators", ACCOUNTS, channels().any(|channel| !channel.operators.is_empty())),
        ("spec.chat.channels[].modes", ACCOUNTS, channels().any(|channel| !channel.modes.is_empty())),
        ("spec.chat.channels[].key", ACCOUNTS, channels().any(|channel| channel.key.is_some())),
        ("spec.chat.channels[].flood", ACCOUNTS, channels().any(|channel| channel.flood.is_some())),
        ("spec.chat.deletionGracePeriod", GRACE_PERIOD, chat.deletion_grace_period != DEFAULT_GRACE_PERIOD),
        ("spec.chat.history.maxSharePercent", HISTORY_SHARES, limits_share),
        ("spec.chat.hooks", HOOKS, !hooks.is_empty()),
        ("spec.files", FILES, files.is_some()),
        ("spec.push", PUSH, push.is_some()),
        ("spec.chat.keepChannels", KEPT_CHANNELS, chat.keep_channels),
        ("the mode H in spec.chat.channels[].modes", RESTRICTED_BROADCASTS, restricts_broadcasts),
    ]
    .into_iter()
    .filter_map(|(field, level, is_set)| is_set.then_some((field, level)))
}
