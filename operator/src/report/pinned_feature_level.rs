//! Reports settings that have no effect because the room is pinned to a feature level that does not support
//! them. Performs no I/O.

use contract::{
    config::NodeConfig,
    deletion::DEFAULT_GRACE_PERIOD,
    feature_level::{ACCOUNTS, GRACE_PERIOD},
};

use super::condition_types::{self, ConditionStatus, RoomCondition};
use crate::reason::ReasonAndMessage;

/// Describes a room that is pinned to a lower feature level than some of its settings require.
pub(super) struct PinnedFeatureLevel {
    level: u16,
    /// Paths of the spec fields that have no effect at the pinned level.
    ignored_fields: Vec<&'static str>,
    /// Lowest feature level at which all ignored fields take effect.
    required_level: u16,
    accounts_required: bool,
}

impl PinnedFeatureLevel {
    /// Returns the settings that are ignored at the pinned level, or `None` if there are none or the level is
    /// not pinned. `reached` is the current feature level of the room's log, which never decreases.
    pub(super) fn detect(config: &NodeConfig, reached: Option<u16>) -> Option<Self> {
        let level = config.feature_level?.max(reached.unwrap_or_default());
        let mut fields = if level < ACCOUNTS { fields_requiring_accounts(config) } else { Vec::new() };
        let ignores_period =
            level < GRACE_PERIOD && config.chat.deletion_grace_period != DEFAULT_GRACE_PERIOD;
        fields.extend(ignores_period.then_some("spec.chat.deletionGracePeriod"));
        let needed = if ignores_period { GRACE_PERIOD } else { ACCOUNTS };
        let accounts_required = level < ACCOUNTS && config.accounts.required;
        (!fields.is_empty()).then_some(Self {
            level,
            ignored_fields: fields,
            required_level: needed,
            accounts_required,
        })
    }

    /// Returns a `NobodyCanConnect` reason if the room requires accounts but its feature level does not
    /// support them.
    pub(super) fn lockout(&self) -> Option<ReasonAndMessage> {
        let Self { level, accounts_required, .. } = self;
        accounts_required.then(|| {
            let message = format!(
                "nobody can connect: spec.chat.accounts.required is true, but the room is held at feature level {level}, \
                 and accounts exist from level {ACCOUNTS} on. {}, or required to false",
                remedy(ACCOUNTS)
            );
            ReasonAndMessage::new(condition_types::NOBODY_CAN_CONNECT, message)
        })
    }

    pub(super) fn condition(&self) -> RoomCondition {
        let Self { level, ignored_fields: fields, required_level: needed, .. } = self;
        let message = format!(
            "the room is held at feature level {level}, at which these settings have no effect: {}. They need level \
             {needed}. {}",
            fields.join(", "),
            remedy(*needed)
        );
        RoomCondition {
            type_: condition_types::SETTINGS_IGNORED,
            status: ConditionStatus::True,
            detail: ReasonAndMessage::new(condition_types::FEATURE_LEVEL_HELD, message),
        }
    }
}

/// Returns advice on how to raise the feature level to `level`. The advice also works for rooms pinned by the
/// operator's `--feature-level` flag.
fn remedy(level: u16) -> String {
    format!(
        "Set spec.node.featureLevel to {level} (the nodes cannot go back to an earlier version after that)"
    )
}

/// Returns the paths of the spec fields that are set and only take effect at a feature level that supports
/// accounts.
fn fields_requiring_accounts(config: &NodeConfig) -> Vec<&'static str> {
    let accounts = &config.accounts;
    let channels = &config.chat.channels;
    [
        ("spec.chat.accounts.secretName", accounts.directory.is_some()),
        ("spec.chat.accounts.oidc", accounts.oidc.is_some()),
        ("spec.chat.accounts.operators", !accounts.operators.is_empty()),
        ("spec.chat.channels[].operators", channels.iter().any(|channel| !channel.operators.is_empty())),
        ("spec.chat.channels[].modes", channels.iter().any(|channel| !channel.modes.is_empty())),
        ("spec.chat.channels[].key", channels.iter().any(|channel| channel.key.is_some())),
        ("spec.chat.channels[].flood", channels.iter().any(|channel| channel.flood.is_some())),
    ]
    .into_iter()
    .filter_map(|(field, is_set)| is_set.then_some(field))
    .collect()
}
