//! Who may download a file.

use std::time::Instant;

use super::*;
use crate::store::{RESUMABLE, read_resume_token};

const HIDDEN: &str = "This file does not exist, was deleted, or was not shared with you.\n";

#[track_caller]
fn assert_hidden_from(node: &Node, account: &str, file: &UploadedFile) {
    let response = send(get_as(node, account, &file.url));
    assert_eq!((response.status, &*response.text()), (404, HIDDEN));
}

fn get_anonymously(node: &Node, url: &str) -> Response {
    send(request(node, Method::GET, url))
}

/// Connects a guest, and returns it with the `Cookie` header that a browser would send for its session.
fn connect_guest(node: &Node, nick: &str) -> (Client, String) {
    let mut guest = Client::tcp(node).register(nick, RESUMABLE);
    let authorization = format!("Chatroom-Session {}", read_resume_token(&mut guest));
    let request = request(node, Method::GET, "/files/session").header("authorization", authorization);
    let response = send(request.header("page-origin", PUBLIC_URL));
    let (cookie, attributes) = response.header("set-cookie").split_once("; ").expect("a cookie");
    assert_eq!(attributes, "HttpOnly; SameSite=Lax; Secure");
    (guest, cookie.to_owned())
}

fn get_with_cookie(node: &Node, cookie: &str, file: &UploadedFile) -> Response {
    send(request(node, Method::GET, &file.url).header("cookie", cookie))
}

fn run(client: &mut Client, line: &str, reply: &str) {
    client.send(line);
    client.wait(reply);
}

/// Waits until the storage records that the file was shared, which it does in the background.
fn wait_for_claim(room: &Standalone, file: &UploadedFile) {
    rollbacks::wait_for_stored_claim(&room.data.join("files"), file);
}

#[test]
fn a_file_is_read_by_the_readers_of_its_uploaders_message() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let [mut bob, mut cyd] = ["bob", "cyd"].map(|name| create_account(node, name));
    let [in_team, direct] = ["in-team", "direct"].map(|name| upload_note(node, name));
    ann.join("#team");
    bob.join("#team");
    assert_hidden_from(node, "bob", &in_team);

    say(&mut ann, "#team", &in_team.url);
    say(&mut ann, "cyd", &direct.url);
    // A link from another user grants nothing.
    say(&mut bob, "#lounge", &in_team.url);
    say(&mut cyd, "#lounge", &direct.url);
    for (file, reader, other) in [(&in_team, "bob", "cyd"), (&direct, "cyd", "bob")] {
        file.assert_readable_by(node, reader);
        assert_hidden_from(node, other, file);
    }

    // A script needs no connection.
    for client in [&mut bob, &mut cyd] {
        client.send("QUIT");
        client.read_until_closed();
    }
    in_team.assert_readable_by(node, "bob");
    direct.assert_readable_by(node, "cyd");
    run(&mut ann, "MODE #team +b ~a:bob", "MODE #team +b");
    assert_hidden_from(node, "bob", &in_team);
}

#[test]
fn a_kick_or_the_deletion_of_the_last_message_ends_access_at_once() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let [mut bob, mut cyd] = ["bob", "cyd"].map(|name| create_account(node, name));
    let file = upload_note(node, "plan");
    for client in [&mut ann, &mut bob, &mut cyd] {
        client.join("#team");
    }
    let [first, second] = ["a", "b"].map(|text| say(&mut ann, "#team", &format!("{text} {}", file.url)));
    let response = send(get_as(node, "bob", &file.url));
    assert_eq!((response.status, response.header("cache-control")), (200, "private, no-cache"));
    let revalidate =
        |account| send(get_as(node, account, &file.url).header("if-none-match", response.header("etag")));
    assert_eq!(revalidate("bob").status, 304);

    run(&mut ann, "KICK #team bob", "KICK #team bob");
    assert_eq!(revalidate("bob").status, 404);
    redact(&mut ann, "#team", &second);
    assert_eq!(revalidate("cyd").status, 304);
    wait_for_claim(&room, &file);
    redact(&mut ann, "#team", &first);
    for account in ["cyd", "ann"] {
        assert_hidden_from(node, account, &file);
    }
}

#[test]
fn an_uploader_who_has_left_and_the_readers_of_an_archive_keep_access() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let mut bob = create_account(node, "bob");
    create_account(node, "cyd");
    let file = upload(node, "bob", "report", b"report".to_vec());
    ann.join("#team");
    bob.join("#team");
    say(&mut bob, "#team", &file.url);
    wait_for_claim(&room, &file);
    run(&mut bob, "PART #team", "PART #team");
    file.assert_readable(node);

    run(&mut ann, "MODE #team +i", "MODE #team +i");
    run(&mut ann, "PRIVMSG ChanServ :ARCHIVE #team", "is archived");
    ann.send("QUIT");
    ann.read_until_closed();
    file.assert_readable_by(node, "ann");
    assert_hidden_from(node, "cyd", &file);
}

#[test]
fn a_guests_cookie_reads_files_while_its_session_lasts() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let [in_lounge, direct] = ["in-lounge", "direct"].map(|name| upload_note(node, name));
    let (mut gus, cookie) = connect_guest(node, "gus");
    let (_other, other_cookie) = connect_guest(node, "other");
    say(&mut ann, "#lounge", &in_lounge.url);
    say(&mut ann, "gus", &direct.url);
    assert_eq!(get_with_cookie(node, &cookie, &in_lounge).status, 404);
    gus.join("#lounge");
    for file in [&in_lounge, &direct] {
        let response = get_with_cookie(node, &format!("{cookie}; {other_cookie}"), file);
        assert!(response.body == file.content, "{}", response.text());
        assert_eq!(response.header("cross-origin-resource-policy"), "same-origin");
        assert_eq!(get_with_cookie(node, &other_cookie, file).status, 404);
    }

    run(&mut gus, &format!("REGISTER * * {PASSWORD}"), "REGISTER SUCCESS");
    assert_eq!(send(post(node).header("cookie", &cookie)).status, 401);
    gus.send("QUIT");
    ann.wait(" QUIT ");
    assert_eq!(get_with_cookie(node, &cookie, &in_lounge).status, 401);
}

#[test]
fn a_request_without_credentials_is_asked_for_them_whether_or_not_the_file_exists() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let file = upload_note(node, "note");
    say(&mut ann, "#lounge", &file.url);
    for id in [file.id(), &"0".repeat(32)] {
        let accepting =
            |types| send(request(node, Method::GET, &format!("/files/{id}/a")).header("accept", types));
        let script = accepting("*/*");
        script.assert_error(401, "private");
        assert!(script.header("www-authenticate").starts_with("Basic "));
        accepting("image/avif,*/*").assert_error(403, "sign in");
        let tab = accepting("text/html,*/*");
        assert_eq!((tab.status, tab.header("location")), (303, &*format!("../../?file={id}#")));
    }
    let wrong_password = request(node, Method::GET, &file.url).basic_auth("ann", Some("wrong-horse"));
    assert_eq!(send(wrong_password).status, 401);
}

#[test]
fn a_public_link_needs_no_credentials_and_ends_with_its_message() {
    let (room, mut ann) = Standalone::start(&files_yaml("publicLinks: true"));
    let node = &room.node;
    let [shared, unshared] = ["shared", "unshared"].map(|name| upload_note(node, name));
    let msgid = say(&mut ann, "#lounge", &shared.url);
    wait_for_claim(&room, &shared);
    for file in [&shared, &unshared] {
        assert!(get_anonymously(node, &file.url).body == file.content);
    }
    redact(&mut ann, "#lounge", &msgid);
    assert_eq!(get_anonymously(node, &shared.url).status, 404);

    room.reload(&files_yaml(""));
    wait_until("the links are private", || get_anonymously(node, &unshared.url).status == 401);
}

#[test]
#[ignore = "slow"]
fn another_node_follows_each_message_and_deletion_at_once() {
    let storage = temp_dir();
    let mut room = Room::new(3);
    room.shared_config = config_with(&directory_yaml(&storage, ""));
    let starting = (0..3).map(|index| start_member(&room, index)).collect();
    room.bootstrap(0);
    let nodes = room.wait_until_ready(starting);
    nodes.iter().for_each(wait_for_file_service);
    let mut ann = create_account(&nodes[0], "ann");
    let (mut gus, cookie) = connect_guest(&nodes[0], "gus");
    gus.join("#lounge");
    let file = upload_note(&nodes[0], "note");
    for node in nodes[1..].iter().cycle().take(20) {
        let msgid = say(&mut ann, "#lounge", &file.url);
        assert_eq!(get_with_cookie(node, &cookie, &file).status, 200);
        redact(&mut ann, "#lounge", &msgid);
        assert_eq!(get_with_cookie(node, &cookie, &file).status, 404);
    }
}

/// `--nocapture` shows the times. `HISTORY_MESSAGES` sets the length of the history.
#[test]
#[ignore = "slow"]
fn old_links_are_found_in_a_long_history() {
    const BATCH: usize = 500;
    let messages: usize =
        std::env::var("HISTORY_MESSAGES").map_or(20_000, |text| text.parse().expect("a number"));
    let history = "maxMessages: 10000000, maxBytes: 20Gi, maxSharePercent: 100";
    let yaml = format!("{}chat: {{history: {{{history}}}}}\n", files_yaml(""));
    let (room, mut ann) = Standalone::spawn(node_command(), &yaml);
    let [old, reshared, private] = ["old", "reshared", "private"].map(|name| upload_note(&room.node, name));
    say(&mut ann, "#lounge", &format!("{} {}", old.url, reshared.url));
    ann.join("#private");
    say(&mut ann, "#private", &private.url);
    for first in (0..messages).step_by(BATCH) {
        let lines = (first..first + BATCH)
            .map(|n| format!("PRIVMSG #lounge :build {n} of job {} has finished", n % 977));
        ann.send(&lines.collect::<Vec<_>>().join("\r\n"));
        ann.wait(&format!(":build {} ", first + BATCH - 1));
    }
    say(&mut ann, "#private", &reshared.url);

    // A graceful stop moves all messages into segments, and the restart empties the caches.
    let Standalone { mut node, data, directory: _directory } = room;
    node.signal(crate::node::Signal::TERM);
    drop(ann);
    assert!(node.wait().success());
    let node = start_node(&data, &yaml);
    let (mut gus, cookie) = connect_guest(&node, "gus");
    gus.join("#lounge");
    for (case, file, status) in [
        ("first", &old, 200),
        ("repeated", &old, 200),
        ("reshared", &reshared, 200),
        ("denied", &private, 404),
    ] {
        let started_at = Instant::now();
        assert_eq!(get_with_cookie(&node, &cookie, file).status, status, "{case}");
        println!("{messages} messages, {case}: {:.1?}", started_at.elapsed());
    }
}

#[test]
fn a_denied_reader_gets_a_file_once_it_is_shared_with_them_even_behind_a_proxys_password() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let file = upload_note(node, "plan");
    ann.join("#team");
    say(&mut ann, "#team", &file.url);
    let (mut gus, cookie) = connect_guest(node, "gus");
    gus.join("#lounge");
    for _ in 0..2 {
        assert_eq!(get_with_cookie(node, &cookie, &file).status, 404);
    }
    say(&mut ann, "#lounge", &file.url);
    let request = request(node, Method::GET, &file.url).header("cookie", &cookie);
    assert_eq!(send(request.header("authorization", "Bearer for-the-proxy")).status, 200);
}
