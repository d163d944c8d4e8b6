//! Tests of channels with more than [`LARGE_CHANNEL_THRESHOLD`] members.

mod names;
mod presence;
mod work;

use chat_features::FeatureLevel;
use chat_session::{ConnectionId, Framing};
use chat_state::{channels::LARGE_CHANNEL_THRESHOLD, settings::Settings};
use contract::config::ConnectionLimits;

use crate::harness::room::Room;

/// The size of a channel that is just large.
const LARGE: usize = LARGE_CHANNEL_THRESHOLD + 100;

/// The capabilities of a client that requests members on demand.
const ON_DEMAND: &str = "chatroom.dev/members no-implicit-names";
/// The capabilities of a client that receives presence updates. It receives no member list, which keeps the tests fast.
const LIVE: &str = "no-implicit-names";
const RESUME: &str = "batch message-tags chatroom.dev/resume";

/// Returns a room with single sign-on, in which the operator `host` has joined `#town`.
fn new_room() -> (Room, ConnectionId) {
    let limits = ConnectionLimits { command_burst: 100_000, ..ConnectionLimits::default() };
    let mut room = Room::new(2, Settings::default(), limits, FeatureLevel::SUPPORTED, |config| {
        config.identity_provider = Some("https://sso.example".into());
    });
    room.pauses_snapshots = true;
    let host = connect(&mut room, "host", LIVE);
    room.run(host, &["JOIN #town"]);
    (room, host)
}

/// Starts to register a client, without committing anything.
fn start_registration(room: &mut Room, nick: &str, capabilities: &str) -> ConnectionId {
    let id = room.connect("client.example", Framing::Tcp, false);
    let lines = [&format!("CAP REQ :{capabilities}"), &format!("NICK {nick}"), "USER u 0 * :User", "CAP END"];
    for line in lines {
        room.worker.receive(id, line.as_bytes(), room.now);
    }
    id
}

/// Registers a client, and discards its welcome messages.
fn connect(room: &mut Room, nick: &str, capabilities: &str) -> ConnectionId {
    let id = start_registration(room, nick, capabilities);
    room.run_until_idle();
    room.output(id);
    id
}

/// Registers the clients `<name>0`, `<name>1` and so on, lets them join `channel` at once, and discards their output.
fn join_crowd(
    room: &mut Room,
    name: &str,
    count: usize,
    capabilities: &str,
    channel: &str,
) -> Vec<ConnectionId> {
    let crowd: Vec<_> = (0..count).map(|n| connect(room, &format!("{name}{n}"), capabilities)).collect();
    send_from_all(room, &crowd, &format!("JOIN {channel}"));
    for id in &crowd {
        room.output(*id);
    }
    crowd
}

fn send_from_all(room: &mut Room, clients: &[ConnectionId], line: &str) {
    for id in clients {
        room.worker.receive(*id, line.as_bytes(), room.now);
    }
    room.run_until_idle();
}

/// What a client needs to resume its session.
struct Resumable {
    capabilities: String,
    token: String,
    msgid: String,
}

impl Resumable {
    /// Lets a new client join `channel` and lose its connection.
    fn join_and_disconnect(room: &mut Room, nick: &str, capabilities: &str, channel: &str) -> Self {
        let capabilities = format!("{RESUME} {capabilities}");
        let id = start_registration(room, nick, &capabilities);
        let output = room.run(id, &[&format!("JOIN {channel}")]);
        let word_after = |marker: &str| {
            let (_, rest) = output.split_once(marker).unwrap_or_else(|| panic!("no {marker} in {output}"));
            rest.split([' ', ';', '\r']).next().expect("a word").to_owned()
        };
        let resumable =
            Self { token: word_after("RESUME TOKEN "), msgid: word_after("msgid="), capabilities };
        room.disconnect(id);
        resumable
    }

    /// Resumes the session, and returns the output.
    fn resume(&self, room: &mut Room) -> String {
        let id = room.connect("client.example", Framing::Tcp, false);
        let Self { capabilities, token, msgid } = self;
        let output = room
            .run(id, &[&format!("CAP REQ :{capabilities}"), &format!("RESUME {token} {msgid}"), "CAP END"]);
        assert!(output.contains("RESUME SUCCESS"), "{output}");
        output
    }
}
