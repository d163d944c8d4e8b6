//! Tests that a team with hundreds of archived channels reaches no limit, and can still find all of them.

use chat_features::FeatureLevel;
use chat_protocol::UnixMillis;
use chat_session::{ConnectionId, Framing};
use chat_state::settings::{DeclaredChannel, Settings};
use contract::config::ConnectionLimits;

use crate::harness::room::Room;

/// More than an account has read markers, notification levels, registrations or entries in its channel list.
const INCIDENT_COUNT: usize = 520;

/// Returns a room with the limits of `team.yaml` on an address, and the default limits on an account.
fn team_room() -> Room {
    let limits =
        ConnectionLimits { command_burst: 100_000, max_connections_per_address: 512, ..Default::default() };
    let mut room = Room::new(4, Settings::default(), limits, FeatureLevel::SUPPORTED, |_| {});
    room.pauses_snapshots = true;
    for account in ["ann", "ben"] {
        room.manage_account(account, Some("correct-horse"));
    }
    room
}

/// Sends the lines of `text`, and returns the client's unread output.
fn send(room: &mut Room, client: ConnectionId, text: &str) -> String {
    for line in text.lines() {
        room.send(client, line.as_bytes());
    }
    String::from_utf8(room.output(client)).expect("the server writes UTF-8")
}

/// Signs in with further `capabilities`, and returns the client and its welcome.
fn sign_in(room: &mut Room, account: &str, capabilities: &str) -> (ConnectionId, String) {
    let client = room.connect("192.0.2.1", Framing::Tcp, false);
    let capabilities = format!("batch message-tags standard-replies chatroom.dev/channels {capabilities}");
    let lines = format!(
        "CAP REQ :{capabilities}\nPASS {account}:correct-horse\nNICK {account}\nUSER a 0 * :A\nCAP END"
    );
    (client, send(room, client, &lines))
}

#[test]
fn archived_channels_count_against_no_limit_and_stay_searchable() {
    let mut room = team_room();
    let (ann, _) = sign_in(&mut room, "ann", "");
    let read_until_now =
        |room: &Room, name: &str| format!("MARKREAD {name} timestamp={}", UnixMillis(room.now.unix_ms));
    let lines = format!("JOIN #quiet\nMUTE +#quiet\n{}", read_until_now(&room, "#quiet"));
    send(&mut room, ann, &lines);
    for number in 0..INCIDENT_COUNT {
        room.now.unix_ms += 1_000;
        room.now.monotonic_ms += 1_000;
        let name = format!("#inc-{number}");
        let lines = format!(
            "JOIN {name}\nPRIVMSG {name} :cause{number}x found\nMUTE +{name}\n{}\nCS ARCHIVE {name}",
            read_until_now(&room, &name)
        );
        let reply = send(&mut room, ann, &lines);
        assert!(reply.contains("is archived") && !reply.contains("FAIL"), "{reply}");
    }
    assert!(send(&mut room, ann, "MARKREAD #quiet").contains("timestamp="));
    assert!(send(&mut room, ann, "MUTE").contains("MUTED #quiet"));

    room.restore();
    let (ann, welcome) = sign_in(&mut room, "ann", "");
    assert!(welcome.contains("CHANNELS #quiet\r\n"), "{welcome}");
    assert!(send(&mut room, ann, "SEARCH text=cause0x").contains("PRIVMSG #inc-0 "));
    // The channels were public, so an account that never joined them can read them too.
    let (ben, _) = sign_in(&mut room, "ben", "");
    assert!(send(&mut room, ben, "SEARCH text=cause7x").contains("PRIVMSG #inc-7 "));
    let last_page = send(&mut room, ben, "ARCHIVES 500");
    assert!(last_page.contains(&format!("chatroom.dev/archives {INCIDENT_COUNT}")), "{last_page}");
    let names: Vec<&str> =
        last_page.split(" ARCHIVE ").skip(1).filter_map(|rest| rest.split(' ').next()).collect();
    assert_eq!(names, (0..20).rev().map(|number| format!("#inc-{number}")).collect::<Vec<_>>());
    assert!(send(&mut room, ben, "ARCHIVES 0 :2026-01 inc-77").contains(" ARCHIVE #inc-77 "));
    assert!(!send(&mut room, ben, "ARCHIVES 0 :2026-04 inc-77").contains(" ARCHIVE #"));
}

#[test]
fn a_resuming_client_learns_what_was_archived_and_reopened() {
    let mut room = team_room();
    let (ann, _) = sign_in(&mut room, "ann", "");
    let (ben, welcome) = sign_in(&mut room, "ben", "chatroom.dev/resume");
    let token =
        welcome.split_once("RESUME TOKEN ").and_then(|(_, rest)| rest.lines().next()).expect("a token");
    send(&mut room, ann, "JOIN #closed,#reopened");
    send(&mut room, ben, "JOIN #closed,#reopened");
    room.disconnect(ben);
    send(
        &mut room,
        ann,
        "PRIVMSG #closed :resolved\nCS ARCHIVE #closed\nCS ARCHIVE #reopened\nCS REOPEN #reopened",
    );

    let ben = room.connect("192.0.2.1", Framing::Tcp, false);
    let capabilities = "batch message-tags standard-replies chatroom.dev/channels chatroom.dev/resume";
    let replay = send(&mut room, ben, &format!("CAP REQ :{capabilities}\nRESUME {token} *\nCAP END"));
    let mut rest = replay.as_str();
    for expected in [
        "PRIVMSG #closed :resolved",
        ":ben!~a@192.0.2.1 PART #closed :Archived by ann",
        "NOTE PART CHANNEL_ARCHIVED #closed",
        "PART #reopened",
        "CHANNELS #reopened",
    ] {
        rest =
            rest.split_once(expected).unwrap_or_else(|| panic!("{expected} is missing or early: {replay}")).1;
    }
    assert!(!replay.contains("CHANNEL_ARCHIVED #reopened"), "{replay}");
}

#[test]
fn declaring_an_archived_channel_reopens_it() {
    let mut room = team_room();
    let (ann, _) = sign_in(&mut room, "ann", "");
    send(&mut room, ann, "JOIN #alerts\nPRIVMSG #alerts :earlier\nCS ARCHIVE #alerts");
    room.settings.channels.push(DeclaredChannel { name: "#alerts".into(), topic: String::new() });
    room.restart();
    let (ben, _) = sign_in(&mut room, "ben", "");
    let reply = send(&mut room, ben, "JOIN #alerts\nCHATHISTORY LATEST #alerts * 10");
    assert!(reply.contains("JOIN #alerts") && reply.contains(":earlier"), "{reply}");
}
