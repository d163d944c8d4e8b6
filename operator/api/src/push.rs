//! `ChatRoom.spec.push`: push notifications.

use contract::push::{MAX_CONTACT_BYTES, MAX_LIST_ENTRIES};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::CaSource;

/// Settings for push notifications (Web Push).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Push {
    /// E-mail address or `https://` URL at which the operators of push services can contact you. Apple's service
    /// rejects pushes without a real one.
    #[schemars(length(min = 1, max = MAX_CONTACT_BYTES))]
    pub contact: String,

    /// Push services to allow in addition to those of the major browsers and Goguma. An entry is a host name,
    /// `*.DOMAIN` or an IP address, optionally followed by `:PORT`. The default port is 443.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_LIST_ENTRIES), inner(length(max = 261)))]
    pub allowed_hosts: Vec<String>,

    /// CIDRs of private networks, such as 10.2.0.0/16, to which the names of push services may resolve. Other
    /// private, loopback and link-local addresses are rejected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_LIST_ENTRIES), inner(length(max = 64)))]
    pub allowed_networks: Vec<String>,

    /// Source of CA certificates that are trusted for push services, in addition to the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,
}
