//! Finds the changes of rights in a reloaded configuration.

use std::collections::BTreeSet;

use chat_session::{AuditAction, AuditEvent};
use contract::config::NodeConfig;
use serde::Serialize;

/// How long a follower retains a change, to log it if it becomes the leader. Nodes read a changed file at different
/// times, so the previous leader may never have seen the change. The value is twice the time that the kubelet takes by
/// default to update a mounted file.
const RETENTION_MS: u64 = 180_000;

/// The changed settings that this node has not logged.
pub(crate) struct SettingChanges {
    current: BTreeSet<SettingValue>,
    /// The events, each with the monotonic time at which it expires.
    unlogged: Vec<(u64, AuditEvent)>,
}

/// The value of a setting, or one element if the setting is a list.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SettingValue {
    channel: Option<String>,
    key: &'static str,
    value: String,
}

impl SettingChanges {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self { current: access_settings(config), unlogged: Vec::new() }
    }

    pub(crate) fn reload(&mut self, config: &NodeConfig, now_ms: u64) {
        let next = access_settings(config);
        let removed = self.current.difference(&next).map(|setting| setting.event('-'));
        let added = next.difference(&self.current).map(|setting| setting.event('+'));
        self.unlogged.retain(|(expires_ms, _)| now_ms < *expires_ms);
        self.unlogged.extend(removed.chain(added).map(|event| (now_ms + RETENTION_MS, event)));
        self.current = next;
    }

    /// Returns the events for the leader to log.
    pub(crate) fn take_recent(&mut self, now_ms: u64) -> impl Iterator<Item = AuditEvent> {
        self.unlogged.drain(..).filter(move |(expires_ms, _)| now_ms < *expires_ms).map(|(_, event)| event)
    }
}

impl SettingValue {
    fn event(&self, sign: char) -> AuditEvent {
        let event =
            AuditEvent { channel: self.channel.clone(), ..AuditEvent::new(AuditAction::ChangeSetting) };
        event.with_target(self.key).with_detail(format!("{sign}{}", self.value))
    }
}

/// Returns the settings that decide who may sign in and for how long, who is an operator, and which hooks may post.
fn access_settings(config: &NodeConfig) -> BTreeSet<SettingValue> {
    let mut settings = BTreeSet::new();
    let mut add = |channel: Option<&String>, key, values: Vec<String>| {
        settings.extend(values.into_iter().map(|value| SettingValue {
            channel: channel.cloned(),
            key,
            value,
        }));
    };
    let accounts = &config.accounts;
    add(None, "accounts.registration", to_json([accounts.access().allows_registration()]));
    add(None, "accounts.required", to_json([accounts.access().is_required()]));
    add(None, "accounts.guests", Vec::from_iter(accounts.guests.clone()));
    add(None, "accounts.staySignedIn", vec![accounts.stay_signed_in.to_string()]);
    add(None, "accounts.operators", accounts.operators.clone());
    add(None, "accounts.operatorRules", to_json(&accounts.operator_rules));
    if let Some(provider) = &accounts.oidc {
        add(None, "accounts.oidc.allow", to_json(provider.allow.iter().flatten()));
        add(None, "accounts.oidc.idClaim", Vec::from_iter(provider.id_claim.clone()));
        add(None, "accounts.oidc.previousIssuers", provider.previous_issuers.clone());
        add(
            None,
            "accounts.oidc.recheckAfter",
            Vec::from_iter(provider.recheck_after.map(|span| span.to_string())),
        );
        add(None, "accounts.oidc.links", to_json(provider.links.iter().flatten()));
    }
    for channel in &config.chat.channels {
        add(Some(&channel.name), "chat.channels.operators", channel.operators.clone());
        add(Some(&channel.name), "chat.channels.operatorRules", to_json(&channel.operator_rules));
    }
    for hook in &config.hooks {
        add(Some(&hook.channel), "hooks", vec![hook.name.clone()]);
    }
    settings
}

fn to_json(values: impl IntoIterator<Item: Serialize>) -> Vec<String> {
    values.into_iter().map(|value| serde_json::to_string(&value).expect("settings are plain data")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(provider_settings: &str) -> NodeConfig {
        let accounts = format!("oidc: {{issuer: 'https://login.test', clientId: chat, {provider_settings}}}");
        NodeConfig { accounts: serde_yaml::from_str(&accounts).unwrap(), ..NodeConfig::default() }
    }

    #[test]
    fn a_reload_reports_which_identities_are_trusted_and_for_how_long() {
        let mut changes = SettingChanges::new(&config("recheckAfter: 1h"));
        changes.reload(&config("recheckAfter: 2h, idClaim: email, previousIssuers: ['https://old.test']"), 0);
        let describe = |event: AuditEvent| format!("{} {}", event.target.unwrap(), event.detail.unwrap());
        let expected = [
            "accounts.oidc.recheckAfter -1h",
            "accounts.oidc.idClaim +email",
            "accounts.oidc.previousIssuers +https://old.test",
            "accounts.oidc.recheckAfter +2h",
        ];
        assert_eq!(Vec::from_iter(changes.take_recent(0).map(describe)), expected);
        assert_eq!(changes.take_recent(0).count(), 0);
    }
}
