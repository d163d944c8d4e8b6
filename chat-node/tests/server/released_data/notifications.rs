//! The part of the sample scenario that covers push subscriptions, the VAPID key and notification levels.
//!
//! The subscribers never receive a message, so no node contacts their endpoints. An endpoint is part of the
//! sample, and a push service for it would need a fixed port.

use std::net::SocketAddr;

use super::{
    members::{PASSWORD, connect_with_new_account},
    resumable_client::ResumableClient,
};
use crate::{client::Client, node::eventually};

/// The `push` section of a node's configuration.
pub(super) const YAML: &str = "push: {contact: ops@example.org, allowedHosts: [push.invalid]}\n";
/// The keys of every device. The public key is the generator of P-256.
const DEVICE_KEYS: &str = "auth=AAECAwQFBgcICQoLDA0ODw;\
    p256dh=BGsX0fLhLEJH-Lzm5WOkQPJ3A32BLeszoPShOUXYmMKWT-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU";
const MAX_SUBSCRIPTIONS: u32 = 10;
/// The device whose subscription has ended. The devices from 1 to [`MAX_SUBSCRIPTIONS`] are subscribed.
const UNSUBSCRIBED_DEVICE: u32 = 0;

/// Creates an account that has notification levels and the maximum number of subscriptions.
pub(super) fn write_day(node: SocketAddr, day: u32) {
    let account = subscriber(day);
    let mut client = connect_with_new_account(node, &account);
    client.run(["NOTIFY #pager all", "NOTIFY #random mentions"]);
    assert_subscribes(&mut client, UNSUBSCRIBED_DEVICE);
    let unregister = format!("WEBPUSH UNREGISTER {}", endpoint(&account, UNSUBSCRIBED_DEVICE));
    client.send_and_wait(&unregister, &unregister);
    for device in 1..MAX_SUBSCRIPTIONS {
        assert_subscribes(&mut client, device);
    }
    client.quit("");
    // The last subscription is tied to a device that stays signed in.
    let mut phone = ResumableClient::sign_in_with(node, &account, PASSWORD, "chatroom.dev/sign-in");
    phone.find_or_wait(" SIGNIN TOKEN ");
    assert_subscribes(&mut phone, MAX_SUBSCRIPTIONS);
    phone.quit("");
}

/// Checks the notification levels and subscriptions of the first `days`.
///
/// No command lists subscriptions. However, an account at the limit can register only the endpoints that it
/// already has.
pub(super) fn check(node: SocketAddr, days: u32) {
    for day in 1..=days {
        let account = subscriber(day);
        let mut client = Client::connect(node);
        client.send(&format!("PASS {PASSWORD}"));
        client.send("CAP REQ :batch chatroom.dev/preferences");
        let welcome = read_welcome(&mut client, &account);
        for level in ["#pager all", "#random mentions"] {
            assert!(welcome.contains(&format!("PREFERENCE NOTIFY {level}")), "{welcome}");
        }
        let mut client = ResumableClient::from_registered(client, &account);
        let reply = subscribe(&mut client, UNSUBSCRIBED_DEVICE);
        assert!(reply.contains("FAIL WEBPUSH MAX_REGISTRATIONS"), "the subscriptions have changed: {reply}");
        for device in 1..=MAX_SUBSCRIPTIONS {
            assert_subscribes(&mut client, device);
        }
        client.quit("");
    }
}

/// Waits until the node advertises a VAPID key, and returns the key.
pub(super) fn vapid_key(node: SocketAddr) -> String {
    let mut attempt = 0;
    eventually("the node advertises a VAPID key", || {
        attempt += 1;
        let mut client = Client::connect(node);
        let welcome = read_welcome(&mut client, &format!("browser{attempt}"));
        client.send("QUIT");
        client.read_until_closed();
        welcome.split_whitespace().find_map(|token| token.strip_prefix("VAPID=")).map(str::to_owned)
    })
}

/// Registers `client`, and returns everything that it receives up to the end of the message of the day.
pub(super) fn read_welcome(client: &mut Client, nick: &str) -> String {
    client.send(&format!("NICK {nick}\r\nUSER test 0 * :A test\r\nCAP END"));
    client.read_until("the MOTD", |line| line.contains(" 376 ") || line.contains(" 422 ")).join("\n")
}

fn subscriber(day: u32) -> String {
    format!("subscriber{day}")
}

fn endpoint(account: &str, device: u32) -> String {
    format!("https://push.invalid/{account}/{device}")
}

/// Registers the endpoint of `device`, and returns the server's reply.
fn subscribe(client: &mut ResumableClient, device: u32) -> String {
    let endpoint = endpoint(&client.session().nick, device);
    client.send_and_wait_any(&format!("WEBPUSH REGISTER {endpoint} {DEVICE_KEYS}"), &["WEBPUSH "])
}

#[track_caller]
fn assert_subscribes(client: &mut ResumableClient, device: u32) {
    let reply = subscribe(client, device);
    assert!(reply.contains(" WEBPUSH REGISTER "), "{reply}");
}
