//! Which messages are pushed to an account.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chat_session::derive_password_keys;
use serde_json::json;

use super::*;
use crate::{
    files::wait_for_account,
    hooks::{self, TokenFiles},
};

fn reply(client: &mut Client, msgid: &str, text: &str) {
    execute(client, &format!("@+draft/reply={msgid} PRIVMSG #lounge :{text}"), text);
}

#[test]
fn an_offline_account_gets_only_the_messages_that_notify_it() {
    let service = PushService::start();
    let phone = service.device("phone");
    let (room, mut ann) = start_room(&service, "");
    let mut bob = create_account(&room.node, "bob");
    subscribe(&mut bob, &phone);
    let question = say(&mut bob, "#lounge", "@channel a question from bob");
    quit(bob);

    let push = phone.wait_for_message(&say(&mut ann, "#lounge", "@bob 見て"));
    assert!(push.line.contains(" :ann!") && push.line.ends_with(" PRIVMSG #lounge :@bob 見て"), "{push:?}");
    assert!(tag(&push.line, "account") == Some("ann") && tag(&push.line, "time").is_some(), "{push:?}");
    assert_eq!([push.header("content-encoding"), push.header("ttl")], ["aes128gcm", "259200"]);

    say(&mut ann, "#lounge", "@channel lunch");
    say(&mut ann, "bob", "direct");
    reply(&mut ann, &question, "the answer");

    say(&mut ann, "#lounge", "@here coffee");
    let plain = say(&mut ann, "#lounge", "plain text");
    reply(&mut ann, &plain, "a reply to another user");
    execute(&mut ann, &format!("@+draft/reply={question};+draft/react=👍 TAGMSG #lounge"), "TAGMSG");
    ann.join("#team");
    say(&mut ann, "#team", "@bob is not a member");
    assert_eq!(
        collect_pushes(&mut ann, "bob", &phone),
        ["@bob 見て", "@channel lunch", "direct", "the answer"]
    );

    execute(&mut ann, "INVITE bob #team", " 341 ");
    let texts = collect_pushes(&mut ann, "bob", &phone);
    assert!(texts.len() == 1 && texts[0].contains("#team"), "{texts:?}");
}

#[test]
#[ignore = "slow"]
fn a_reply_to_a_message_in_a_segment_is_pushed() {
    let service = PushService::start();
    let phone = service.device("phone");
    let (room, mut ann) = start_room(&service, "");
    let mut bob = create_account(&room.node, "bob");
    subscribe(&mut bob, &phone);
    let question = say(&mut bob, "#lounge", "an old question");
    quit(bob);
    let fillers: Vec<_> = (0..100).map(|n| say(&mut ann, "#lounge", &format!("{n:0>300}"))).collect();
    wait_until("the history has a segment", || room.node.metric("chat_history_stored_bytes") > 0.0);

    let room = room.restart(&service.push_yaml());
    let mut cyd = create_account(&room.node, "cyd");
    reply(&mut cyd, &question, "a late answer");
    reply(&mut cyd, &fillers[0], "a reply to another user");
    assert_eq!(collect_pushes(&mut cyd, "bob", &phone), ["a late answer"]);
}

#[test]
#[ignore = "slow"]
fn a_broadcast_reaches_every_account_of_a_channel_that_needs_several_pieces() {
    const ACCOUNTS: usize = 520;
    const THREADS: usize = 8;
    let service = PushService::start();
    // With one iteration, hashing does not dominate the test.
    let keys = derive_password_keys(PASSWORD, [1; 16], 1);
    let [salt, stored_key, server_key] =
        [&keys.salt[..], &keys.stored_key, &keys.server_key].map(|part| STANDARD.encode(part));
    let hash = format!("SCRAM-SHA-256$1:{salt}${stored_key}:{server_key}");
    let accounts = temp_dir();
    let mut subscribers = Vec::new();
    for name in (0..ACCOUNTS).map(|number| format!("user{number}")) {
        fs::write(accounts.path().join(&name), &hash).expect("written");
        subscribers.push((service.device(&name), name));
    }
    let (room, mut ann) = start_room(
        &service,
        &format!("accounts: {{required: false, directory: '{}'}}\n", accounts.path().display()),
    );
    wait_for_account(&mut ann, "user0");
    thread::scope(|scope| {
        for group in subscribers.chunks(ACCOUNTS / THREADS) {
            let node = &room.node;
            scope.spawn(move || {
                for (device, name) in group {
                    let mut client = sign_in(node, name, "");
                    client.join("#lounge");
                    subscribe(&mut client, device);
                    quit(client);
                }
            });
        }
    });

    say(&mut ann, "#lounge", "plain text");
    let broadcast = say(&mut ann, "#lounge", "@channel lunch, user7 pays");
    for (device, name) in &subscribers {
        device.wait_for_message(&broadcast);
        assert_eq!(device.take_texts(), ["@channel lunch, user7 pays"], "{name}");
    }
}

#[test]
fn notification_levels_mutes_and_silence_apply() {
    let service = PushService::start();
    let phone = service.device("phone");
    let hook_tokens = TokenFiles::new();
    let (room, mut ann) = start_room(&service, &hook_tokens.yaml(""));
    let [mut bob, mut muted, mut silenced] =
        ["bob", "muted", "silenced"].map(|name| create_account(&room.node, name));
    ann.join("#other");
    bob.join("#other");
    for command in ["NOTIFY #lounge all", "MUTE +#other", "MUTE +muted", "SILENCE +silenced"] {
        bob.send(command);
    }
    subscribe(&mut bob, &phone);
    say(&mut bob, "#lounge", "an own message");
    quit(bob);

    hooks::post_with_retries(&room.node, "disk full");
    let plain = say(&mut ann, "#lounge", "plain text");
    execute(&mut ann, &format!("@+draft/reply={plain};+draft/react=👍 TAGMSG #lounge"), "TAGMSG");
    say(&mut ann, "#other", "@bob in a muted channel");
    say(&mut muted, "bob", "in a muted conversation");
    say(&mut silenced, "#lounge", "@bob from a silenced user");
    assert_eq!(collect_pushes(&mut ann, "bob", &phone), ["disk full", "plain text"]);
}

#[test]
fn a_hook_is_pushed_to_exactly_the_offline_accounts_that_it_addresses() {
    let service = PushService::start();
    let [bobs_phone, cyds_phone] = ["bob", "cyd"].map(|name| service.device(name));
    let hook_tokens = TokenFiles::new();
    let (room, mut ann) = start_room(&service, &hook_tokens.yaml(""));
    create_subscriber(&room.node, "bob", &[&bobs_phone]);
    create_subscriber(&room.node, "cyd", &[&cyds_phone]);

    let manual = include_str!("../../../../docs/chat/webhooks.md");
    let (_, template) =
        manual.split_once(r#"{{ if eq .Status "firing" }}"#).expect("the Alertmanager receiver");
    let (when_firing, _) = template.split_once("{{").expect("the end of the condition");
    let log = "\nline".repeat(200);
    for payload in [
        json!({"attachments": [{"title": "firing", "text": when_firing}]}),
        json!({"blocks": [{"type": "section", "text": {"type": "plain_text", "text": "literal @channel @bob"}}]}),
        json!({"blocks": [{"type": "mrkdwn", "text": "verbatim @channel bob <@cyd>", "verbatim": true}]}),
        json!({"attachments": [{"title": "caption cyd", "text": "ask bob"}]}),
        json!({"text": format!("truncated{log} cyd")}),
    ] {
        hooks::post(&room.node, &payload.to_string()).assert_ok();
    }
    let mut first_words = |account, device| {
        let texts = collect_pushes(&mut ann, account, device);
        let first_word = |text: &String| text.replace('\x02', "").split(' ').next().map(str::to_owned);
        texts.iter().filter_map(first_word).collect::<Vec<_>>()
    };
    assert_eq!(first_words("bob", &bobs_phone), ["caption", "firing"]);
    assert_eq!(first_words("cyd", &cyds_phone), ["firing", "truncated", "verbatim"]);
}

#[test]
#[ignore = "slow"]
fn a_read_marker_from_another_device_cancels_a_push() {
    let service = PushService::start();
    let phone = service.device("phone");
    let (room, mut ann) = start_room(&service, "");
    let mut cyd = create_account(&room.node, "cyd");
    create_subscriber(&room.node, "bob", &[&phone]);
    // Block the queue, so that the markers are in time even if the host stalls.
    phone.set_behavior(Behavior::Hang);
    say(&mut cyd, "bob", "first");
    phone.wait_for_requests(1);

    let mut laptop = sign_in(&room.node, "bob", "server-time draft/read-marker");
    laptop.join("#lounge");
    for (target, conversation) in [("#lounge", "#lounge"), ("bob", "ann")] {
        say(&mut ann, target, "bob reads this");
        let line = laptop.wait("bob reads this");
        let marker = format!("MARKREAD {conversation} timestamp={}", tag(&line, "time").expect("a time"));
        execute(&mut laptop, &marker, &marker);
    }
    let sent_at = Instant::now();
    let unread = say(&mut cyd, "bob", "unread");
    phone.set_behavior(Behavior::Accept);
    phone.wait_for_message(&unread);
    assert!(sent_at.elapsed() >= Duration::from_secs(5), "the push did not wait for a read marker");
    quit(laptop);
    assert_eq!(collect_pushes(&mut ann, "bob", &phone), ["first", "unread"]);
}

#[test]
fn nothing_is_pushed_that_the_account_may_not_read() {
    let service = PushService::start();
    let phone = service.device("phone");
    let (room, mut ann) = start_room(&service, "");
    let mut bob = create_account(&room.node, "bob");
    let channels = ["#private", "#parted", "#kicked", "#account-ban", "#nick-ban", "#invite-only", "#key"];
    for channel in channels {
        ann.join(channel);
        bob.join(channel);
    }
    // Bob may rejoin a channel that was restricted while he was in it.
    execute(&mut ann, "MODE #private +ik secret", "MODE #private +");
    execute(&mut bob, "PART #parted", "PART #parted");
    subscribe(&mut bob, &phone);
    quit(bob);
    for channel in channels {
        wait_until("Bob has left", || {
            !execute(&mut ann, &format!("NAMES {channel}"), " 353 ").contains("bob")
        });
    }

    ann.send("KICK #kicked bob");
    for change in ["#account-ban +b ~a:bob", "#nick-ban +b bob!*@*", "#invite-only +i", "#key +k secret"] {
        execute(&mut ann, &format!("MODE {change}"), change);
    }
    for target in channels.into_iter().chain(["@#private"]) {
        say(&mut ann, target, &format!("@bob in {target}"));
    }
    assert_eq!(collect_pushes(&mut ann, "bob", &phone), ["@bob in #private"]);
}

#[test]
#[ignore = "slow"]
fn a_push_shows_that_a_message_was_for_operators_only() {
    let service = PushService::start();
    let phone = service.device("phone");
    let (room, mut ann) = start_room(&service, "");
    let mut bob = create_account(&room.node, "bob");
    subscribe(&mut bob, &phone);
    // Bob creates the channel, which makes him its operator.
    bob.join("#incident");
    ann.join("#incident");

    let push = phone.wait_for_message(&say(&mut ann, "@#incident", "@bob look"));
    assert!(push.line.ends_with(" PRIVMSG @#incident :@bob look"), "{push:?}");
}
