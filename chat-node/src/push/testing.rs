//! Builds messages for the unit tests, and reads the test cases that are shared with the web client.

use std::sync::Arc;

use chat_protocol::{MsgId, StreamId};
use chat_session::PushMessage;
use chat_state::{
    channels::history::ConversationKey,
    command::{Attribution, Message, MessageKind, NamedAccount, Target},
    ids::{AccountNumber, ChannelId, PersonId, Position, ShardId, UserId},
};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(super) const CHANNEL: &str = "#team";
const SHARD: ShardId = ShardId(1);
const SENDER: UserId = UserId(1);

pub(super) fn account(name: &str) -> NamedAccount {
    let index = ["ann", "bob", "eve"].iter().position(|known| known.eq_ignore_ascii_case(name));
    NamedAccount { number: AccountNumber(index.expect("a test account") as u64 + 1), name: name.into() }
}

/// Returns a PRIVMSG from the account `bob`.
pub(super) fn privmsg(text: &str) -> Message {
    Message {
        kind: MessageKind::Privmsg,
        prefix: "bob!u@h".into(),
        to_nick: String::new(),
        text: text.to_owned(),
        tags: String::new(),
        id: None,
        attribution: Some(Attribution { author: Some(account("bob")), ..Attribution::default() }),
    }
}

/// Returns a message to [`CHANNEL`]. Its `position` is also its time in milliseconds.
pub(super) fn channel_message(position: u64, content: Message) -> PushMessage {
    let channel = ChannelId { shard: SHARD, created: Position(0), ordinal: 0 };
    message(position, Target::Channel { channel, min_rank: None }, content)
}

/// Returns a message to the account `ann`. Its `position` is also its time in milliseconds.
pub(super) fn direct_message(position: u64, mut content: Message) -> PushMessage {
    content.to_nick = "ann".to_owned();
    content.attribution.get_or_insert_default().recipient = Some(account("ann").number);
    message(position, Target::User { user: UserId(2) }, content)
}

fn message(position: u64, target: Target, content: Message) -> PushMessage {
    PushMessage {
        shard: SHARD,
        position: Position(position),
        msgid: MsgId { stream: StreamId { shard: SHARD.0.into(), lineage: 0 }, position },
        time_ms: position,
        conversation: ConversationKey::for_message(SENDER, &target, &content),
        author: PersonId::new(SENDER, content.author().map(|author| author.number)),
        author_display_name: None,
        channel_name: matches!(target, Target::Channel { .. }).then(|| CHANNEL.into()),
        target,
        number: position,
        content: Arc::new(content),
    }
}

/// Returns the list `texts` or `messages` of `notification-cases.json`, with the defaults filled in.
pub(super) fn shared_cases<T: DeserializeOwned>(list: &str) -> Vec<T> {
    let mut table: Value =
        serde_json::from_str(include_str!("../../web/tests/notification-cases.json")).unwrap();
    let defaults = table["defaults"].take();
    fill_defaults(&mut table["texts"], &defaults["text"]);
    fill_defaults(&mut table["messages"], &defaults["message"]);
    for case in table["messages"].as_array_mut().unwrap() {
        fill_defaults(&mut case["versions"], &defaults["version"]);
    }
    serde_json::from_value(table[list].take()).unwrap()
}

fn fill_defaults(list: &mut Value, defaults: &Value) {
    for item in list.as_array_mut().unwrap() {
        for (key, value) in defaults.as_object().unwrap() {
            item.as_object_mut().unwrap().entry(key).or_insert_with(|| value.clone());
        }
    }
}
