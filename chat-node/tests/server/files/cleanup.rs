//! Which files a cleanup deletes, and which it retains.

use chat_state::ids::channel_shard;
use contract::{config::LogConfig, split_history::HistoryExtent};

use super::*;

#[test]
#[ignore = "slow"]
fn a_file_lasts_until_its_uploaders_last_message_with_it_is_redacted() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let mut bob = create_account(node, "bob");
    let [twice, direct, edited, quoted, unquoted, only_bobs, _unshared] =
        ["twice", "direct", "edited", "quoted", "unquoted", "only-bobs", "unshared"]
            .map(|name| upload_note(node, name));
    ann.join("#other");
    bob.join("#bobs");
    let first_messages = [&twice, &edited, &quoted].map(|file| say(&mut ann, "#lounge", &file.url));
    let second_message = say(&mut ann, "#other", &format!("see [this]({}).", twice.url));
    let direct_message = say(&mut ann, "bob", &direct.url);
    say(&mut ann, "#lounge", &unquoted.url);
    say(&mut bob, "#bobs", &format!("{} {}", quoted.url, only_bobs.url));
    let bobs_message = say(&mut bob, "#bobs", &unquoted.url);
    room.reload(&files_yaml(FAST_CLEANUP));
    assert_cleanup_keeps(node, &[&twice, &direct, &edited, &quoted, &unquoted]);

    // An edit is a new message, followed by the redaction of the old message.
    ann.send(&format!("@+chatroom.dev/replaces={} PRIVMSG #lounge :fixed {}", first_messages[1], edited.url));
    let edit = ann.wait(":fixed ");
    for msgid in &first_messages {
        redact(&mut ann, "#lounge", msgid);
    }
    redact(&mut bob, "#bobs", &bobs_message);
    assert_cleanup_keeps(node, &[&twice, &direct, &edited, &unquoted]);

    redact(&mut ann, "#other", &second_message);
    redact(&mut ann, "bob", &direct_message);
    redact(&mut ann, "#lounge", tag(&edit, "msgid").expect("a msgid"));
    assert_cleanup_keeps(node, &[&unquoted]);
    wait_until("the storage has no other file", || room.stored_ids() == [unquoted.id()]);
}

#[test]
#[ignore = "slow"]
fn a_message_that_is_sent_after_the_cleanup_is_rejected() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let late = upload_note(&room.node, "late");
    room.reload(&files_yaml(FAST_CLEANUP));
    assert_cleanup_keeps(&room.node, &[]);
    ann.send("CAP REQ standard-replies");
    ann.send(&format!("PRIVMSG #lounge :{}", late.url));
    ann.wait(&format!("FAIL PRIVMSG FILE_DELETED * {}", late.id()));
}

#[test]
#[ignore = "slow"]
fn a_file_is_deleted_with_its_channel_or_its_erased_account() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    let [(mut bob, erased), (mut cyd, not_erased)] = ["bob", "cyd"].map(|account| {
        let mut client = create_account(node, account);
        let file = upload(node, account, account, account.into());
        say(&mut client, "#lounge", &file.url);
        (client, file)
    });
    let in_channel = upload_note(node, "in-channel");
    ann.join("#team");
    ann.send("PRIVMSG ChanServ :REGISTER #team");
    ann.wait(":ChanServ!");
    say(&mut ann, "#team", &in_channel.url);
    fill_segment(&mut ann, "#team");
    fill_segment(&mut ann, "#lounge");
    ann.send("PART #team");
    ann.wait("PART #team");
    room.reload(&files_yaml(FAST_CLEANUP));
    assert_cleanup_keeps(node, &[&erased, &not_erased, &in_channel]);

    ann.send("PRIVMSG ChanServ :DROP #team");
    ann.wait(":ChanServ!");
    bob.send("NICKSERV DROP bob EVERYTHING");
    bob.wait("is deleted");
    cyd.send("NICKSERV DROP cyd");
    cyd.wait("is deleted");
    // The file of a deleted account remains readable for the readers of its message.
    let not_erased = UploadedFile { uploader: "ann".to_owned(), ..not_erased };
    assert_cleanup_keeps(node, &[&not_erased, &in_channel]);

    // The dropped channel could be restored until now.
    let pending = node.status().pending_deletions.expect("the channel awaits deletion");
    room.reload(&format!("{}chat: {{deleteNow: ['{}']}}\n", files_yaml(FAST_CLEANUP), pending.next[0].id));
    assert_cleanup_keeps(node, &[&not_erased]);
}

#[test]
#[ignore = "slow"]
fn a_file_is_deleted_when_its_message_is_displaced_or_expires() {
    let yaml = |file_keys: &str, max_age: &str| {
        let history = format!("maxMessages: 2, maxSharePercent: 100, maxAge: {max_age}");
        format!("{}chat: {{deletionGracePeriod: 0s, history: {{{history}}}}}\n", files_yaml(file_keys))
    };
    // In an idle room, messages expire with the hourly snapshot. The variable makes it frequent.
    let mut command = node_command();
    command.env("CHAT_TEST_SHORT_DAYS", "1");
    let (room, mut ann) = Standalone::spawn(command, &yaml("", "1d"));
    let files = ["first", "second", "third"].map(|name| upload_note(&room.node, name));
    for file in &files {
        say(&mut ann, "#lounge", &file.url);
    }
    room.reload(&yaml(FAST_CLEANUP, "1d"));
    assert_cleanup_keeps(&room.node, &[&files[1], &files[2]]);

    // This message expires while the room is idle.
    say(&mut ann, "#lounge", &files[2].url);
    room.reload(&yaml(FAST_CLEANUP, "4s"));
    wait_until("the files of the expired messages are deleted", || room.stored_ids().is_empty());
}

#[test]
#[ignore = "slow"]
fn links_in_segments_are_found_after_a_restart() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let [plain, formatted, split, direct, redacted] =
        ["plain", "formatted", "split", "direct", "redacted"].map(|name| upload_note(&room.node, name));
    let _bob = create_account(&room.node, "bob");
    say(&mut ann, "#lounge", &plain.url);
    say(&mut ann, "#lounge", &format!("\x01ACTION 見て\x02{}\x02です\x01", formatted.url));
    say(&mut ann, "bob", &direct.url);
    let msgid = say(&mut ann, "#lounge", &redacted.url);
    // A client may split a long line anywhere, even in the word that the cleanup looks up in the search index.
    let (start, end) = split.url.split_at(PUBLIC_URL.len() + "/fi".len());
    ann.send("CAP REQ :batch draft/multiline");
    ann.send("BATCH +b draft/multiline #lounge");
    ann.send(&format!("@batch=b PRIVMSG #lounge :{start}"));
    ann.send(&format!("@batch=b;draft/multiline-concat PRIVMSG #lounge :{end}"));
    ann.send("BATCH -b");
    ann.wait("BATCH -");
    fill_segment(&mut ann, "#lounge");
    fill_segment(&mut ann, "bob");
    wait_until("the history has a segment", || room.node.metric("chat_history_stored_bytes") > 0.0);
    redact(&mut ann, "#lounge", &msgid);

    let room = room.restart(&files_yaml(FAST_CLEANUP));
    assert_cleanup_keeps(&room.node, &[&plain, &formatted, &split, &direct]);
}

#[test]
#[ignore = "slow"]
fn nothing_is_deleted_while_a_segment_is_unreadable() {
    let (room, mut ann) = Standalone::start(&files_yaml(""));
    let file = upload_note(&room.node, "shared");
    say(&mut ann, "#lounge", &file.url);
    fill_segment(&mut ann, "#lounge");
    wait_until("the history has a segment", || room.node.metric("chat_history_stored_bytes") > 0.0);
    room.node.kill();
    for name in list_directory(&room.data) {
        let is_catalog = name.split('-').nth(2) == Some(&"0".repeat(20));
        if name.starts_with("chunk-") && !is_catalog {
            let path = room.data.join(name);
            fs::write(&path, vec![0; fs::read(&path).expect("read").len()]).expect("written");
        }
    }

    let node = start_node(&room.data, &files_yaml(FAST_CLEANUP));
    wait_until("a cleanup fails", || {
        let has_failed = files_status(&node).cleanup_problem.is_some();
        assert_eq!(list_directory(room.data.join("files")), [file.id()]);
        has_failed
    });
    send(get(&node, &file.url)).assert_error(503, "older messages cannot be read");
}

#[test]
#[ignore = "slow"]
fn links_are_found_in_split_history_that_only_another_node_stores() {
    let storage = temp_dir();
    let mut room = Room::new(2);
    room.tolerate = 0;
    let start_nodes = |room: &mut Room, file_keys: &str| {
        room.shared_config = config_with(&directory_yaml(&storage, file_keys));
        [0, 1].map(|index| {
            let mut config = room.config(index);
            let LogConfig::Raft(log) = &mut config.log else { unreachable!() };
            log.split_history = true;
            StartingNode::with_config(isolated_node_command(), &config)
        })
    };
    let starting = start_nodes(&mut room, "");
    room.bootstrap(0);
    let nodes = starting.map(StartingNode::wait_until_ready);
    wait_for_file_service(&nodes[0]);
    let mut ann = create_account(&nodes[0], "ann");
    let files = [1, 2].map(|shard| {
        let mut names = (0..).map(|n| format!("#c{n}"));
        let channel = names.find(|name| channel_shard(name, room.shards).0 == shard).expect("a name");
        let file = upload_note(&nodes[0], &format!("shard-{shard}"));
        ann.join(&channel);
        say(&mut ann, &channel, &file.url);
        fill_segment(&mut ann, &channel);
        file
    });
    wait_until("each node stores the history of one shard", || {
        nodes.iter().all(|node| {
            let history = node.status().cluster.and_then(|cluster| cluster.history);
            history.is_some_and(|history| history.shards_with(HistoryExtent::Whole).len() == 1)
        })
    });

    // The restart empties the nodes' caches.
    drop(nodes);
    let nodes = start_nodes(&mut room, FAST_CLEANUP).map(StartingNode::wait_until_ready);
    assert_cleanup_keeps(&nodes[0], &files.each_ref());
}
