//! How subscriptions are registered, and when they end.

use std::fs;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{service::DEVICE_KEY, *};
use crate::{
    files::wait_for_account,
    store::{RESUMABLE, read_resume_token, resume},
};

#[track_caller]
fn assert_rejected(client: &mut Client, command: &str, code: &str) {
    let reply = execute(client, command, "WEBPUSH ");
    assert!(reply.contains(&format!("FAIL WEBPUSH {code} ")), "{command}: {reply}");
}

/// Signs in to Bob's account with SASL. Returns the client, and its new device token if one was issued.
fn sign_in_with_sasl(node: &Node, mechanism: &str, credentials: &str) -> (Client, Option<String>) {
    let mut client = Client::tcp(node);
    client.send(&format!("CAP REQ :sasl chatroom.dev/sign-in {RESUMABLE}"));
    execute(&mut client, &format!("AUTHENTICATE {mechanism}"), "AUTHENTICATE +");
    execute(&mut client, &format!("AUTHENTICATE {}", STANDARD.encode(credentials)), " 903 ");
    client.send("NICK bob\r\nUSER test 0 * :A test\r\nCAP END");
    let token_line = (mechanism == "PLAIN").then(|| client.wait("SIGNIN TOKEN "));
    (client, token_line.map(|line| line.rsplit(' ').next().expect("a token").to_owned()))
}

/// Asserts that a message to `account` is not pushed to the devices in `ended`. It is pushed to `remaining`,
/// another device of the account.
#[track_caller]
fn assert_ended(sender: &mut Client, account: &str, ended: &[&Device], remaining: &Device) {
    let count_requests =
        || ended.iter().map(|device| (&device.path, device.request_count())).collect::<Vec<_>>();
    let earlier_requests = count_requests();
    collect_pushes(sender, account, remaining);
    assert_eq!(count_requests(), earlier_requests);
}

#[test]
fn registrations_are_validated_and_limited() {
    let [service, unlisted_service] = [(); 2].map(|()| PushService::start());
    let (room, mut ann) = start_room(&service, "");
    let phone = service.device("phone");
    let valid = phone.register_command();
    assert_rejected(&mut Client::registered(&room.node, "guest"), &valid, "FORBIDDEN");

    let mut bob = create_account(&room.node, "bob");
    let register_by_tag = |device: &Device| {
        format!("@chatroom.dev/endpoint={} WEBPUSH REGISTER * {}", device.endpoint, device.keys())
    };
    let key_off_the_curve = DEVICE_KEY.replace('X', "Y");
    for invalid in [
        unlisted_service.device("phone").register_command(),
        register_by_tag(&service.device(&"x".repeat(2_048))),
        valid.replace("https://", "http://"),
        valid.replace("https://", "https://user@"),
        valid.replace(DEVICE_KEY, &key_off_the_curve),
        valid.replace("auth=", "auth=AAAA"),
        valid.replace("WEBPUSH REGISTER", "WEBPUSH RENEW"),
        format!("WEBPUSH REGISTER {}", phone.endpoint),
    ] {
        assert_rejected(&mut bob, &invalid, "INVALID_PARAMS");
    }

    for n in 0..9 {
        subscribe(&mut bob, &service.device(&n.to_string()));
    }
    // Registering an endpoint again does not count towards the limit.
    subscribe(&mut bob, &phone);
    subscribe(&mut bob, &phone);
    let long = service.device(&"x".repeat(1_500));
    assert_rejected(&mut bob, &register_by_tag(&long), "MAX_REGISTRATIONS");
    let unregister = format!("WEBPUSH UNREGISTER {}", phone.endpoint);
    execute(&mut bob, &unregister, &unregister);
    execute(&mut bob, &register_by_tag(&long), "WEBPUSH REGISTER *");
    quit(bob);

    // Another account cannot end Bob's subscription.
    execute(&mut ann, &format!("@chatroom.dev/endpoint={} WEBPUSH UNREGISTER *", long.endpoint), "WEBPUSH ");
    assert_ended(&mut ann, "bob", &[&phone], &long);
    assert_eq!(unlisted_service.connection_count(), 0);
}

#[test]
fn signing_a_device_out_ends_only_its_subscriptions() {
    assert_sign_out_ends_subscriptions(|_, client| client);
}

#[test]
fn signing_a_device_out_ends_a_subscription_from_a_resumed_session() {
    assert_sign_out_ends_subscriptions(|node, mut client| {
        let mut resumed = resume(node, &read_resume_token(&mut client), &[]);
        resumed.wait("RESUME SUCCESS");
        resumed
    });
}

/// Subscribes in two sessions of one device, and signs the device out. `prepare` receives the client of the
/// second session, and returns the client that subscribes.
fn assert_sign_out_ends_subscriptions(prepare: impl FnOnce(&Node, Client) -> Client) {
    let service = PushService::start();
    let [remaining, with_password, with_token] =
        ["remaining", "with-password", "with-token"].map(|name| service.device(name));
    let (room, mut ann) = start_room(&service, "");
    let node = &room.node;
    quit(create_account(node, "bob"));
    let [_, token] = [&remaining, &with_password].map(|device| {
        let (mut bob, token) = sign_in_with_sasl(node, "PLAIN", &format!("\0bob\0{PASSWORD}"));
        subscribe(&mut bob, device);
        quit(bob);
        token.expect("a device token")
    });
    let mut bob = prepare(node, sign_in_with_sasl(node, "CHATROOM-TOKEN", &token).0);
    subscribe(&mut bob, &with_token);

    execute(&mut bob, &format!("SIGNOUT {token}"), "SIGNOUT SUCCESS");
    assert_rejected(&mut bob, &with_token.register_command(), "FORBIDDEN");
    quit(bob);
    assert_ended(&mut ann, "bob", &[&with_password, &with_token], &remaining);
}

#[test]
#[ignore = "slow"]
fn signing_out_everywhere_or_changing_the_password_ends_all_subscriptions() {
    let service = PushService::start();
    let [first, second, third] = ["first", "second", "third"].map(|name| service.device(name));
    let (room, mut ann) = start_room(&service, "");
    create_subscriber(&room.node, "bob", &[&first]);
    let mut bob = sign_in(&room.node, "bob", "chatroom.dev/sign-in");
    bob.send("SIGNOUT *");
    bob.read_until_closed();
    let mut bob = sign_in(&room.node, "bob", "");
    subscribe(&mut bob, &second);
    quit(bob);
    assert_ended(&mut ann, "bob", &[&first], &second);

    let mut bob = sign_in(&room.node, "bob", "");
    execute(&mut bob, "NICKSERV PASSWD another-horse", "Your password is changed");
    subscribe(&mut bob, &third);
    quit(bob);
    assert_ended(&mut ann, "bob", &[&second], &third);
}

#[test]
#[ignore = "slow"]
fn a_server_ban_pauses_a_subscription_and_locking_the_account_ends_it() {
    let service = PushService::start();
    let [phone, new_phone] = ["phone", "new-phone"].map(|name| service.device(name));
    let accounts = temp_dir();
    let add_account = |name: &str| fs::write(accounts.path().join(name), PASSWORD).expect("written");
    add_account("admin");
    add_account("bob");
    let yaml = format!(
        "accounts: {{required: false, directory: '{}', operators: [admin]}}\n",
        accounts.path().display()
    );
    let (room, mut ann) = start_room(&service, &yaml);
    let [mut admin, mut bob] = ["admin", "bob"].map(|name| {
        wait_for_account(&mut ann, name);
        sign_in(&room.node, name, "")
    });
    subscribe(&mut bob, &phone);

    execute(&mut admin, "OPER admin", " 381 ");
    admin.send("KLINE 1d ~a:bob :spam");
    bob.read_until_closed();
    say(&mut ann, "bob", "while banned");
    room.node.wait_for_metric(&result_metric("cancelled"), 1.0);
    execute(&mut admin, "UNKLINE ~a:bob\r\nPING unbanned", "unbanned");
    say(&mut ann, "bob", "after the ban");
    assert_eq!(collect_pushes(&mut ann, "bob", &phone), ["after the ban"]);

    let mut bob = sign_in(&room.node, "bob", "");
    fs::remove_file(accounts.path().join("bob")).expect("removed");
    bob.wait("Your account is locked");
    wait_until("the account awaits deletion", || room.node.status().pending_deletions.is_some());
    add_account("bob");
    wait_until("the account is unlocked", || room.node.status().pending_deletions.is_none());
    let mut bob = sign_in(&room.node, "bob", "");
    subscribe(&mut bob, &new_phone);
    quit(bob);
    assert_ended(&mut ann, "bob", &[&phone], &new_phone);
}

#[test]
fn only_404_and_410_end_a_subscription() {
    let service = PushService::start();
    let [not_found, gone, forbidden] = [404, 410, 403].map(|status| {
        let device = service.device(&status.to_string());
        device.set_behavior(Behavior::Reject(status));
        device
    });
    let (room, mut ann) = start_room(&service, "");
    create_subscriber(&room.node, "bob", &[&not_found, &gone, &forbidden]);
    say(&mut ann, "bob", "rejected");
    room.node.wait_for_metric(&result_metric("gone"), 2.0);
    room.node.wait_for_metric(&result_metric("failed"), 1.0);

    forbidden.set_behavior(Behavior::Accept);
    say(&mut ann, "bob", "accepted");
    assert_eq!(collect_pushes(&mut ann, "bob", &forbidden), ["accepted"]);
    assert_ended(&mut ann, "bob", &[&not_found, &gone], &forbidden);
}
