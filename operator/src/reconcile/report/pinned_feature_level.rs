//! Reports settings that have no effect because the room is pinned to a feature level that does not support
//! them. Performs no I/O.

use api::{
    condition_types::{self, ConditionStatus, RoomCondition},
    reason::ReasonAndMessage,
};
use chat_features::{Feature, FeatureLevel};
use contract::{config::NodeConfig, deletion::DEFAULT_GRACE_PERIOD};

/// Settings that are ignored because the room is pinned to an older feature level.
pub(super) struct PinnedFeatureLevel {
    level: FeatureLevel,
    /// Paths of the spec fields that have no effect at the pinned level.
    ignored_fields: Vec<&'static str>,
    /// Lowest feature level that supports all of `ignored_fields`.
    required_level: FeatureLevel,
    accounts_required: bool,
}

impl PinnedFeatureLevel {
    /// Returns the settings that are ignored because the room is pinned to an older feature level. Returns
    /// `None` if no level is pinned or no setting is affected.
    ///
    /// `current_level` is the level that the room's log has already reached. It overrides a lower pinned
    /// level, because the level never decreases.
    pub(super) fn detect(config: &NodeConfig, current_level: Option<FeatureLevel>) -> Option<Self> {
        let level = config.feature_level?.max(current_level.unwrap_or_default());
        let ignored = configured_fields(config).filter(|(_, feature)| !level.supports(*feature));
        let (ignored_fields, features): (Vec<_>, Vec<_>) = ignored.unzip();
        Some(Self {
            level,
            ignored_fields,
            required_level: features.into_iter().map(Feature::level).max()?,
            accounts_required: !level.supports(Feature::Accounts) && config.accounts.access().is_required(),
        })
    }

    /// Returns a `NobodyCanConnect` reason if sign-in is required, but the room is pinned to a feature level
    /// that does not support accounts.
    pub(super) fn lockout_reason(&self) -> Option<ReasonAndMessage> {
        let Self { level, accounts_required, .. } = self;
        accounts_required.then(|| {
            let required_level = Feature::Accounts.level();
            let message = format!(
                "nobody can connect: the room requires accounts, but is pinned to feature \
                 level {level}, and accounts require level {required_level}. {}, or set \
                 spec.chat.accounts.required to false",
                raise_level_advice(required_level)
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

/// Returns the sentence of a status message that tells the user to raise the feature level to `level`.
///
/// It recommends setting `spec.node.featureLevel`, which also overrides the operator's `--feature-level`
/// flag.
fn raise_level_advice(level: FeatureLevel) -> String {
    format!("Set spec.node.featureLevel to {level} (the nodes cannot be downgraded afterwards)")
}

/// Returns the configured spec fields that depend on the feature level, each with the feature that it needs.
fn configured_fields(config: &NodeConfig) -> impl Iterator<Item = (&'static str, Feature)> {
    let NodeConfig { accounts, chat, hooks, files, push, .. } = config;
    let channels = || chat.channels.iter();
    // A room without shares behaves as if the share were 100%.
    let limits_share = chat.history.max_share_percent.is_some_and(|percent| percent < 100);
    let restricts_broadcasts = channels().any(|channel| channel.modes.contains('H'));
    let has_auditorium = channels().any(|channel| channel.modes.contains('u'));
    let sets_operators = channels().any(|channel| !channel.operators.is_empty());
    let sets_modes = channels().any(|channel| !channel.modes.is_empty());
    let sets_key = channels().any(|channel| channel.key.is_some());
    let sets_flood = channels().any(|channel| channel.flood.is_some());
    let sets_grace_period = chat.deletion_grace_period != DEFAULT_GRACE_PERIOD;
    [
        ("spec.chat.accounts.secretName", Feature::Accounts, accounts.directory.is_some()),
        ("spec.chat.accounts.oidc", Feature::Accounts, accounts.oidc.is_some()),
        ("spec.chat.accounts.operators", Feature::Accounts, !accounts.operators.is_empty()),
        ("spec.chat.channels[].operators", Feature::ConfiguredChannelModes, sets_operators),
        ("spec.chat.channels[].modes", Feature::ConfiguredChannelModes, sets_modes),
        ("spec.chat.channels[].key", Feature::ConfiguredChannelModes, sets_key),
        ("spec.chat.channels[].flood", Feature::ConfiguredChannelModes, sets_flood),
        ("spec.chat.deletionGracePeriod", Feature::GracePeriod, sets_grace_period),
        ("spec.chat.history.maxSharePercent", Feature::HistoryShares, limits_share),
        ("spec.chat.hooks", Feature::Webhooks, !hooks.is_empty()),
        ("spec.files", Feature::Files, files.is_some()),
        ("spec.push", Feature::Push, push.is_some()),
        ("the mode H in spec.chat.channels[].modes", Feature::RestrictedBroadcastsMode, restricts_broadcasts),
        ("the mode u in spec.chat.channels[].modes", Feature::Auditoriums, has_auditorium),
    ]
    .into_iter()
    .filter_map(|(field, feature, is_set)| is_set.then_some((field, feature)))
}
