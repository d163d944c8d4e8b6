//! Translates the `@set` directives of a transcript into a node's configuration.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Map, Value, json};

/// Returns whether the transcript setting `name` can be applied to a real node. Settings that would stop the
/// tests from connecting without an account are not supported.
pub(super) fn is_supported(name: &str) -> bool {
    config_key(name).is_some()
        || matches!(name, "motd" | "channel" | "server-operator")
        || name.starts_with("channel-")
}

/// Returns the configuration section and key for a transcript setting with a scalar value. The section is
/// empty for a top-level key.
fn config_key(name: &str) -> Option<(&'static str, &'static str)> {
    Some(match name {
        "resume-window" => ("", "resumeWindow"),
        "history-messages" => ("chat.history", "maxMessages"),
        "channels-per-user" => ("chat.limits", "channelsPerUser"),
        "registered-channels" => ("chat.limits", "registeredChannelsPerAccount"),
        "list-entries" => ("chat.limits", "listEntries"),
        "topic-length" => ("chat.limits", "topicLength"),
        "kick-length" => ("chat.limits", "kickLength"),
        "away-length" => ("chat.limits", "awayLength"),
        "keep-channels" => ("chat", "keepChannels"),
        "hide-addresses" => ("", "hideAddresses"),
        "account-registration" => ("accounts", "registration"),
        "stay-signed-in" => ("accounts", "staySignedIn"),
        "offline-messages" => ("accounts", "offlineMessages"),
        _ => return None,
    })
}

/// Returns a node configuration for the transcript's `settings`, as YAML with JSON values. `accounts` is the
/// directory of managed accounts.
pub(super) fn config_yaml(settings: &[(String, String)], accounts: &Path) -> String {
    let mut config = json!({
        "serverName": "irc.test",
        "hideAddresses": false,
        "accounts": {"required": false, "directory": accounts, "operators": []},
        "chat": {"motd": "", "limits": {}, "history": {"maxAge": "7d", "maxMessages": 10_000}},
    });
    let mut channels: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    for (name, value) in settings {
        let mut of_channel = |key: &str, value: Value| {
            let channel = key.split_once(' ').map_or(key, |(channel, _)| channel).to_owned();
            let fields = channels
                .entry(channel.clone())
                .or_insert_with(|| Map::from_iter([("name".into(), json!(channel))]));
            if let Value::Object(value) = value {
                fields.extend(value);
            }
        };
        let (first, rest) = value.split_once(' ').unwrap_or((value, ""));
        match &**name {
            "motd" => config["chat"]["motd"] = json!(value.replace("\\n", "\n")),
            "channel" => of_channel(first, json!({"topic": rest})),
            "channel-operator" => of_channel(first, json!({"operators": [rest]})),
            "channel-flood" => of_channel(first, json!({"flood": rest})),
            "channel-modes" => {
                let (modes, key) = rest.split_once(' ').unwrap_or((rest, ""));
                of_channel(first, json!({"modes": modes}));
                if !key.is_empty() {
                    of_channel(first, json!({"key": key}));
                }
            }
            "server-operator" => {
                config["accounts"]["operators"].as_array_mut().expect("a list").push(json!(value));
            }
            name => {
                let (parent, key) = config_key(name).expect("only known settings are played");
                let value = match &**value {
                    "yes" => json!(true),
                    "no" => json!(false),
                    _ if matches!(key, "resumeWindow" | "staySignedIn") => json!(format!("{value}s")),
                    number => json!(number.parse::<u64>().expect("a number")),
                };
                let of = parent.split('.').filter(|part| !part.is_empty());
                of.fold(&mut config, |config, part| &mut config[part])[key] = value;
            }
        }
    }
    config["chat"]["channels"] = json!(channels.into_values().collect::<Vec<_>>());
    let Value::Object(config) = config else { unreachable!("it is one") };
    config.iter().map(|(key, value)| format!("{key}: {value}\n")).collect()
}
