//! The steps of random scenarios, and their relative frequencies.

use proptest::prelude::*;

use super::{CHANNELS, NICKS, accounts};

#[derive(Clone, Debug)]
pub enum Step {
    Open {
        nick: usize,
        resumable: bool,
    },
    Nick {
        client: usize,
        nick: usize,
    },
    Away {
        client: usize,
        away: bool,
    },
    RealName {
        client: usize,
        n: u8,
    },
    Detach {
        client: usize,
    },
    Attach {
        client: usize,
        previous: bool,
        node: usize,
    },
    Confirm {
        client: usize,
    },
    Close {
        client: usize,
    },
    Expire {
        client: usize,
        stale: bool,
    },
    Sweep,
    ForgetOnly {
        client: usize,
    },
    Join {
        client: usize,
        channel: usize,
        key: bool,
    },
    Part {
        client: usize,
        channel: usize,
    },
    Kick {
        client: usize,
        channel: usize,
        target: usize,
    },
    Topic {
        client: usize,
        channel: usize,
        text: u8,
    },
    Mode {
        client: usize,
        channel: usize,
        what: u8,
        target: usize,
    },
    Invite {
        client: usize,
        channel: usize,
        target: usize,
    },
    ChannelMessage {
        client: usize,
        channel: usize,
        kind: u8,
        id: Option<u64>,
        text: u8,
    },
    DirectMessage {
        client: usize,
        target: usize,
        id: Option<u64>,
        text: u8,
    },
    /// Performs an action on an account or a registered channel.
    Account {
        client: usize,
        kind: u8,
        n: usize,
    },
    Copy,
    Settings {
        n: u8,
    },
    Restart {
        node: usize,
    },
    Drop {
        node: usize,
    },
    Later {
        ms: u64,
    },
    Repeat {
        shard: u16,
        back: usize,
    },
    /// Sends the last message again, in the current generation of its session.
    Resend,
    Skip {
        client: usize,
        channel: usize,
    },
    Stale {
        client: usize,
        channel: usize,
    },
}

pub fn step() -> impl Strategy<Value = Step> {
    let client = 0..8_usize;
    let channel = 0..CHANNELS.len();
    let id = proptest::option::of(prop_oneof![0..6_u64, 1020..1030_u64, 4000..4004_u64]);
    prop_oneof![
        6 => (0..NICKS.len(), any::<bool>()).prop_map(|(nick, resumable)| Step::Open { nick, resumable }),
        3 => (client.clone(), 0..NICKS.len()).prop_map(|(client, nick)| Step::Nick { client, nick }),
        2 => (client.clone(), any::<bool>()).prop_map(|(client, away)| Step::Away { client, away }),
        1 => (client.clone(), 0..3_u8).prop_map(|(client, n)| Step::RealName { client, n }),
        2 => client.clone().prop_map(|client| Step::Detach { client }),
        3 => (client.clone(), any::<bool>(), 0..2_usize)
            .prop_map(|(client, previous, node)| Step::Attach { client, previous, node }),
        1 => client.clone().prop_map(|client| Step::Confirm { client }),
        2 => client.clone().prop_map(|client| Step::Close { client }),
        2 => (client.clone(), any::<bool>()).prop_map(|(client, stale)| Step::Expire { client, stale }),
        2 => Just(Step::Sweep),
        1 => client.clone().prop_map(|client| Step::ForgetOnly { client }),
        12 => (client.clone(), channel.clone(), any::<bool>())
            .prop_map(|(client, channel, key)| Step::Join { client, channel, key }),
        3 => (client.clone(), channel.clone()).prop_map(|(client, channel)| Step::Part { client, channel }),
        2 => (client.clone(), channel.clone(), client.clone())
            .prop_map(|(client, channel, target)| Step::Kick { client, channel, target }),
        2 => (client.clone(), channel.clone(), 0..3_u8)
            .prop_map(|(client, channel, text)| Step::Topic { client, channel, text }),
        5 => (client.clone(), channel.clone(), 0..15_u8, client.clone())
            .prop_map(|(client, channel, what, target)| Step::Mode { client, channel, what, target }),
        2 => (client.clone(), channel.clone(), client.clone())
            .prop_map(|(client, channel, target)| Step::Invite { client, channel, target }),
        12 => (client.clone(), channel.clone(), 0..6_u8, id.clone(), 0..2_u8)
            .prop_map(|(client, channel, kind, id, text)| Step::ChannelMessage { client, channel, kind, id, text }),
        6 => (client.clone(), client.clone(), id, 0..2_u8)
            .prop_map(|(client, target, id, text)| Step::DirectMessage { client, target, id, text }),
        12 => (client.clone(), 0..accounts::ACTION_COUNT, 0..NICKS.len())
            .prop_map(|(client, kind, n)| Step::Account { client, kind, n }),
        2 => Just(Step::Copy),
        4 => Just(Step::Resend),
        1 => (0..8_u8).prop_map(|n| Step::Settings { n }),
        1 => (0..2_usize).prop_map(|node| Step::Restart { node }),
        1 => (0..2_usize).prop_map(|node| Step::Drop { node }),
        1 => prop_oneof![1..50_u64, 2_000..9_000_u64].prop_map(|ms| Step::Later { ms }),
        2 => (0..4_u16, 0..4_usize).prop_map(|(shard, back)| Step::Repeat { shard, back }),
        1 => (client.clone(), channel.clone()).prop_map(|(client, channel)| Step::Skip { client, channel }),
        1 => (client, channel).prop_map(|(client, channel)| Step::Stale { client, channel }),
    ]
}
