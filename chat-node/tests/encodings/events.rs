//! Samples of events. Snapshots contain events so that they can be replayed to clients that resume.

use std::sync::Arc;

use chat_features::FeatureLevel;
use chat_state::{
    command::{Target, UserModes},
    event::{Event, EventKind},
    ids::{Generation, Incarnation, Lineage, PersonId, Position, SessionId, ShardId, UserId},
};

use crate::{
    commands::{ACCOUNT, CHANNEL, message, mode_changes},
    list::SampleList,
};

fn event_kinds() -> Vec<EventKind> {
    let (user, session, channel) = (UserId(1), SessionId(2), CHANNEL);
    let (name, prefix) = (Arc::<str>::from("#lounge"), Arc::<str>::from("ann!~a@host"));
    let (target, target_nick) = (UserId(5), "bob".to_owned());
    let named = || (Arc::clone(&name), Arc::clone(&prefix));
    let ((joined, join), (parted, part), (kicked, kick)) = (named(), named(), named());
    let ((topic_of, topic_by), (mode_of, mode_by), (invited_to, invited_by)) = (named(), named(), named());
    vec![
        EventKind::Settings { revision: 1, topics: vec![(channel, "Everything".into())] },
        EventKind::LevelRaised { level: FeatureLevel(2) },
        EventKind::NodeDropped { incarnation: Incarnation(1), detached: vec![session] },
        EventKind::NodeRegistered { incarnation: Incarnation(1), detached: vec![session] },
        EventKind::Opened { user, session, request: 3, nick: "ann".into() },
        EventKind::NickChanged { user, prefix: Arc::clone(&prefix), nick: "bea".into() },
        EventKind::AwayChanged { user, prefix: Arc::clone(&prefix), message: Some("lunch".into()) },
        EventKind::RealNameChanged { user, prefix: Arc::clone(&prefix), real_name: "Ann".into() },
        EventKind::UserModesChanged { user, modes: UserModes { invisible: true, bot: false } },
        EventKind::Reached { user, shards: vec![ShardId(2)] },
        EventKind::Detached { user, session },
        EventKind::Attached { user, session, generation: Generation(3), request: 4 },
        EventKind::TokenConfirmed { session },
        EventKind::SessionClosed { user, session },
        EventKind::Closing {
            user,
            sessions: vec![session],
            prefix: Arc::clone(&prefix),
            reason: "gone".into(),
            reach: vec![ShardId(3)],
        },
        EventKind::NickReleased {
            user,
            prefix: Arc::clone(&prefix),
            reason: "gone".into(),
            forgotten: vec![(ShardId(2), Position(3))],
        },
        EventKind::Joined { channel, name: joined, prefix: join, real_name: "Ann".into(), created: true },
        EventKind::Parted { channel, name: parted, prefix: part, reason: Some("so long".into()) },
        EventKind::Kicked {
            channel,
            name: kicked,
            prefix: kick,
            target,
            target_nick: target_nick.clone(),
            reason: "off topic".into(),
        },
        EventKind::TopicChanged { channel, name: topic_of, prefix: topic_by, topic: "Everything".into() },
        EventKind::ModeChanged { channel, name: mode_of, prefix: mode_by, changes: mode_changes() },
        EventKind::Invited { channel, name: invited_to, prefix: invited_by, target, target_nick },
        EventKind::Message {
            target: Target::User { user: target },
            name,
            message: message(),
            number: 6,
            session,
        },
        EventKind::Forgotten { user, channels: vec![channel] },
        EventKind::Copied { source: ShardId(1), position: Position(2) },
        EventKind::LineageBegun { lineage: Lineage(1) },
        EventKind::ToleranceChanged { node_failures: 2 },
        EventKind::SessionOpened { user, session, request: 3, absent_since_ms: Some(4) },
        EventKind::AccountChanged { user, prefix: "ann!~a@host".into(), account: Some("ann".into()) },
        EventKind::PasswordChanged { account: "ann".into() },
        EventKind::AccountDeleted { account: "ann".into(), users: vec![user] },
        EventKind::ServerOperatorChanged { user, is_operator: true },
        EventKind::ServerBanChanged { mask: "*!*@192.0.2.0/24".into(), is_banned: true },
        EventKind::RegistrationChanged { channel },
        EventKind::ReadMarked { user, target: "#lounge".into() },
        EventKind::AlwaysOnChanged { account: "ann".into(), is_on: true },
        EventKind::CertificateChanged { account: "ann".into(), signs_in: true },
        EventKind::Erased,
        EventKind::Announced { prefix: "ann!~a@host".into(), text: "restart at noon".into() },
        EventKind::DevicesChanged,
        EventKind::SignedOut { sessions: vec![SessionId(1)] },
        EventKind::MailboxOpened { user },
        EventKind::AccountRegistered { account: "ann".into(), request: 1 },
        EventKind::Attested,
        EventKind::AccountLocked { account: "ann".into(), sessions: vec![SessionId(1)] },
        EventKind::DeletionsChanged,
        EventKind::Noted,
        EventKind::MessagesErased {
            channels: vec![channel],
            readers: vec![(PersonId::Account(ACCOUNT), "bob".into())],
        },
        EventKind::PreferencesChanged,
        EventKind::ChannelArchived {
            channel,
            name: "#lounge".into(),
            prefix: "ann!~a@host".into(),
            members: Vec::new(),
        },
        EventKind::ChannelReopened { channel, prefix: "ann!~a@host".into() },
    ]
}

pub(crate) fn add_samples(list: &mut SampleList) {
    let kind = EventKind::TokenConfirmed { session: SessionId(5) };
    let event = Event {
        position: Position(1),
        time_ms: 2,
        directory_position: Position(3),
        actor: Some(UserId(4)),
        kind,
    };
    list.add_value("event", &event);
    list.add_variants("event-kind", event_kinds());
}
