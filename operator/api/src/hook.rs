//! `ChatRoom.spec.chat.hooks`: incoming webhooks.

use contract::{hooks, setting_ranges as ranges};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An incoming webhook, which posts messages in Slack's format to one channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.channel) && self.channel.startsWith('#')",
    "fieldPath": ".channel",
    "message": "must be the name of a channel in spec.chat.channels. '#' begins a comment in YAML, so write the name in quotes: \"#alerts\""
}]))]
pub struct Hook {
    /// Unique name of the hook, such as alertmanager. It is also the key of the hook's token in the
    /// `hooksSecretName` Secret. The hook's messages come from `NAME/hook`.
    #[schemars(length(max = hooks::MAX_NAME_LENGTH))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": format!("self.matches('{}')", hooks::NAME_PATTERN),
        "message": "must start with a lowercase letter, and contain only lowercase letters, digits, '-' and '_', such as alertmanager"
    }]))]
    pub name: String,

    /// Channel that the hook posts to, such as "#alerts". Required. The channel must be declared in
    /// `spec.chat.channels`.
    // Without quotes, the value is null. The field is optional in the schema, so that this mistake reaches the
    // rule above, whose message explains the cause.
    #[serde(default)]
    #[schemars(length(max = ranges::CHANNEL_LENGTH.max))]
    pub channel: String,

    /// Sustained number of messages per minute that the hook may post, on all nodes together. Further requests
    /// get the status 503 with `Retry-After`. Defaults to 60.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = ranges::HOOK_RATE.min, max = ranges::HOOK_RATE.max))]
    pub messages_per_minute: Option<u16>,

    /// Number of messages that the hook may post at once before `messagesPerMinute` applies. Defaults to 500.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = ranges::HOOK_BURST.min, max = ranges::HOOK_BURST.max))]
    pub burst: Option<u16>,
}
