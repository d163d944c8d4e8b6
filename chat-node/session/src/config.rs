//! The settings of the session layer, and how they follow from the node's configuration.

use chat_protocol::{Folded, mode::parse_flood_limit};
use chat_state::{
    access::{AccessPolicy, DeclaredModes, FileTime},
    command::FloodLimit,
};
use contract::{
    account_names::configured_account,
    config::{ConnectionLimits, DEFAULT_REGISTERED_CHANNELS_PER_ACCOUNT, IdentityProvider, NodeConfig},
    push::Push,
};

use crate::sign_in_rules::compile_sign_in_rules;

/// The node and room settings that a worker needs.
#[derive(Clone, Debug)]
pub struct SessionConfig {
    /// The zero-based index of this worker. It is included in request IDs to make them unique within the
    /// node.
    pub worker: u16,
    /// The revision of the configuration file, if it has one.
    pub revision: Option<u64>,
    /// When the configuration file last changed.
    pub changed_at: FileTime,
    /// The access policy in this node's configuration, which may be outdated. See `RoomView::access`.
    pub access: AccessPolicy,
    /// Whether `access` admits guests only because the configuration has no account settings.
    pub is_open_by_default: bool,
    pub server_name: String,
    pub network: String,
    /// The server version shown in numerics 002 and 004 and by VERSION, such as `chat-node-0.3.0`.
    pub version: String,
    /// The node's start time, as shown in `RPL_CREATED` (003).
    pub created: String,
    /// Number of channel shards in the room.
    pub shards: u16,
    /// Per-connection limits. The limit on the number of connections is enforced by the listeners instead.
    pub limits: ConnectionLimits,
    /// The administrators' contact information, shown by the ADMIN command.
    pub contact: Option<String>,
    /// Whether users' IP addresses are replaced with a hidden host (cloak).
    pub hide_addresses: bool,
    /// The `host:port` sent in RECONNECT when the node drains. `*` tells clients to reuse the same address.
    pub reconnect_to: String,
    /// Number of PBKDF2 iterations for hashing new passwords.
    pub password_iterations: u32,
    /// The discovery URL of the OpenID Connect provider whose tokens users can sign in with, if any.
    pub identity_provider: Option<String>,
    /// The message for a client that sends credentials in plaintext, or `None` if the node accepts them.
    pub plaintext_rejection: Option<String>,
    /// Whether direct messages to an offline account are stored for later delivery.
    pub offline_messages: bool,
    /// Whether a channel that an account creates is registered and kept, unless the client requests otherwise.
    pub keep_channels: bool,
    /// Maximum number of channels that an account may be the founder of, not counting archived channels.
    pub registered_channels_per_account: u16,
    /// `None` if file uploads are off.
    pub file_host: Option<FileHost>,
    /// `None` if push notifications are off.
    pub push: Option<Push>,
}

/// The settings for file uploads that are advertised to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileHost {
    pub upload_url: String,
    pub max_file_bytes: u64,
}

impl SessionConfig {
    /// Derives the settings of worker 0 from a valid configuration. `created` and `changed_at` are unset,
    /// because this crate has no clock.
    pub fn new(config: &NodeConfig, password_iterations: u32) -> Self {
        Self {
            worker: 0,
            revision: config.revision,
            changed_at: FileTime::default(),
            access: access_policy(config),
            is_open_by_default: config.accounts.access().is_unspecified(),
            server_name: config.server_name.clone(),
            network: config.network.clone(),
            version: concat!("chat-node-", env!("CARGO_PKG_VERSION")).to_owned(),
            created: String::new(),
            shards: config.log.shards(),
            limits: config.limits,
            contact: config.contact.clone(),
            hide_addresses: config.hide_addresses,
            reconnect_to: "*".to_owned(),
            password_iterations,
            identity_provider: config.accounts.oidc.as_ref().map(IdentityProvider::discovery_url),
            plaintext_rejection: config.listeners.plaintext_rejection(),
            offline_messages: config.accounts.offline_messages,
            keep_channels: config.chat.keep_channels,
            registered_channels_per_account: (config.chat.limits.registered_channels_per_account)
                .unwrap_or(DEFAULT_REGISTERED_CHANNELS_PER_ACCOUNT),
            file_host: config.files.as_ref().and_then(|files| {
                Some(FileHost {
                    upload_url: files.upload_url(),
                    max_file_bytes: files.validate().ok()?.file_bytes,
                })
            }),
            push: config.push.clone(),
        }
    }
}

fn access_policy(config: &NodeConfig) -> AccessPolicy {
    let accounts =
        |names: &[String]| -> Vec<String> { names.iter().map(|name| configured_account(name)).collect() };
    AccessPolicy {
        account_registration: config.accounts.access().allows_registration(),
        account_required: config.accounts.access().is_required(),
        has_account_files: config.accounts.directory.is_some(),
        guest_account: config.accounts.guests.as_deref().map(configured_account),
        stay_signed_in_ms: config.accounts.stay_signed_in.as_millis(),
        sign_in_rules: compile_sign_in_rules(config),
        server_operators: accounts(&config.accounts.operators),
        channel_operators: (config.chat.channels.iter())
            .map(|channel| (Folded::new(&channel.name).as_str().to_owned(), accounts(&channel.operators)))
            .collect(),
        channel_modes: (config.chat.channels.iter())
            .map(|channel| {
                let flood = channel.flood.as_ref().and_then(|flood| parse_flood_limit(flood));
                let flood = flood.map(|(messages, seconds)| FloodLimit { messages, seconds });
                let modes = DeclaredModes { letters: channel.modes.clone(), key: channel.key.clone(), flood };
                (Folded::new(&channel.name).as_str().to_owned(), modes)
            })
            .collect(),
        hook_channels: (config.hooks.iter())
            .map(|hook| (hook.name.clone(), Folded::new(&hook.channel).as_str().to_owned()))
            .collect(),
        has_public_file_links: config.files.as_ref().is_some_and(|files| files.public_links),
    }
}
