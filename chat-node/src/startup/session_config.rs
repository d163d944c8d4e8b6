//! Derives the session layer's configuration from the node's configuration.

use std::num::NonZeroU16;

use chat_log::clock::{Clock, SystemClock};
use chat_protocol::{Folded, UnixMillis, mode::parse_flood_limit};
use chat_session::{DeclaredModes, FileHost, SessionConfig, SignInRules, StrictTransport};
use chat_state::command::FloodLimit;
use contract::{
    account_names::configured_account,
    config::{IdentityProvider, NodeConfig},
    duration::Span,
};

use crate::{listeners::ListenerAddresses, worker::password_hasher::PBKDF2_ITERATIONS};

pub(crate) fn session_config(config: &NodeConfig, worker: u16, clock: &SystemClock) -> SessionConfig {
    let accounts =
        |names: &[String]| -> Vec<String> { names.iter().map(|name| configured_account(name)).collect() };
    SessionConfig {
        worker,
        server_name: config.server_name.clone(),
        network: config.network.clone(),
        version: concat!("chat-node-", env!("CARGO_PKG_VERSION")).to_owned(),
        created: UnixMillis(clock.now_ms()).to_string(),
        shards: config.log.shards(),
        limits: config.limits,
        contact: config.contact.clone(),
        hide_addresses: config.hide_addresses,
        reconnect_to: "*".to_owned(),
        password_iterations: PBKDF2_ITERATIONS,
        identity_provider: config.accounts.oidc.as_ref().map(IdentityProvider::discovery_url),
        sign_in_rules: SignInRules::from_config(config),
        account_registration: config.accounts.registration,
        account_required: config.accounts.required,
        guest_account: config.accounts.guests.as_deref().map(configured_account),
        stay_signed_in_ms: config.accounts.stay_signed_in.as_millis(),
        offline_messages: config.accounts.offline_messages,
        keep_channels: config.chat.keep_channels,
        registered_channels_per_account: (config.chat.limits.registered_channels_per_account)
            .unwrap_or(contract::config::DEFAULT_REGISTERED_CHANNELS_PER_ACCOUNT),
        file_host: config.files.as_ref().and_then(|files| {
            Some(FileHost {
                upload_url: files.upload_url(),
                max_file_bytes: files.validate().ok()?.file_bytes,
            })
        }),
        push: config.push.clone(),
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
    }
}

/// Returns the IRCv3 Strict Transport Security (STS) policy to advertise to clients.
pub(crate) fn strict_transport(config: &NodeConfig, addresses: &ListenerAddresses) -> StrictTransport {
    // STS is opt-in, because clients that follow it permanently reject certificates that they cannot verify.
    let Some(ircs) = config.listeners.ircs.as_ref().filter(|ircs| ircs.sts_duration.is_some()) else {
        return StrictTransport::default();
    };
    StrictTransport {
        port: ircs.sts_port.map(NonZeroU16::get).or(addresses.ircs.port()),
        duration_s: ircs.sts_duration.map(Span::as_secs),
    }
}
