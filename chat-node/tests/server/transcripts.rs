//! The transcripts of the session layer, against real nodes: over TCP, over WebSocket, and with the clients
//! on different nodes of a room.

use std::{
    fs,
    path::Path,
    sync::{Mutex, PoisonError},
    thread,
};

use chat_transcripts::run;

use self::server::{Connections, OneNode, StatefulRoom, StatelessRoom, WebSockets};

mod addresses;
mod probe;
mod server;
mod settings;

/// Steps that need nothing but clients. The others act on a node from inside.
const STEPS: [&str; 12] = [
    "@account",
    "@clear",
    "@closed",
    "@connect",
    "@device",
    "@disconnect",
    "@register",
    "@scram",
    "@set",
    "@times",
    "@wait",
    "@token",
];

/// Transcripts that name how many users there are, or hosts that no address stands for.
const NOT_PLAYED: [&str; 4] = ["lusers.irc", "registration-refused.irc", "server.irc", "who.irc"];

struct Transcript {
    name: String,
    text: String,
}

impl Transcript {
    /// All transcripts that clients alone can play, in a few seconds.
    fn all() -> Vec<Self> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("session/tests/transcripts");
        let mut all: Vec<Self> = fs::read_dir(&folder)
            .expect("the folder is there")
            .map(|file| {
                let file = file.expect("readable");
                let name = file.file_name().into_string().expect("a plain name");
                Self { name, text: fs::read_to_string(file.path()).expect("UTF-8") }
            })
            .filter(Self::is_for_clients)
            .collect();
        assert!(all.len() >= 30, "only {} transcripts can be played", all.len());
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    /// Whether the next transcript can use the same room.
    fn leaves_nothing(&self) -> bool {
        let traces = ["@set", "@account", "@disconnect", "REGISTER ", "chatroom.dev/resume", "WHOWAS"];
        !traces.iter().any(|trace| self.text.contains(trace))
    }

    fn is_for_clients(&self) -> bool {
        let needs_only_clients = |line: &str| {
            let mut words = line.split(' ');
            let (step, first) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
            match step {
                "@set" => settings::is_known(first),
                "@wait" => first.parse::<u64>().is_ok_and(|seconds| seconds <= 5),
                "@connect" => !line.contains(" tls") && !line.contains(" gateway"),
                _ => STEPS.contains(&step),
            }
        };
        !NOT_PLAYED.contains(&&*self.name)
            // The position of the directory moves with the clients of the tests.
            && !self.text.contains("chatroom.dev/seen")
            && self.text.lines().filter(|line| line.starts_with('@')).all(needs_only_clients)
    }
}

/// Number of transcripts that run at the same time, each in a room of its own: most of them wait most of the
/// time.
const AT_ONCE: usize = 5;

/// Plays the transcripts, and reports those that fail.
fn play<C: Connections>(transcripts: Vec<Transcript>) {
    let waiting = Mutex::new(transcripts.into_iter());
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).next();
    let play_some = || {
        let failures = std::iter::from_fn(next)
            .filter_map(|Transcript { name, text }| Some((name, run::<server::Network<C>>(&text).err()?)));
        failures.map(|(name, failure)| format!("{name}, {failure}")).collect::<Vec<_>>()
    };
    let failures: Vec<String> = thread::scope(|scope| {
        let players: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(play_some)).collect();
        players.into_iter().flat_map(|player| player.join().expect("no panic")).collect()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn transcripts_are_the_same_over_tcp() {
    play::<OneNode>(Transcript::all());
}

#[test]
fn transcripts_are_the_same_over_websocket() {
    play::<WebSockets>(Transcript::all());
}

#[test]
fn transcripts_are_the_same_on_two_nodes_of_a_stateless_room() {
    play::<StatelessRoom>(Transcript::all());
}

#[test]
fn transcripts_are_the_same_on_three_nodes_of_a_stateful_room() {
    let transcripts = Transcript::all();
    if std::env::var_os("ALL_TRANSCRIPTS").is_some() {
        return play::<StatefulRoom>(transcripts);
    }
    // Such a room takes seconds of CPU to start, so one has to do for all that leave nothing behind.
    let (names, texts): (Vec<_>, Vec<_>) = transcripts
        .into_iter()
        .filter(Transcript::leaves_nothing)
        .map(|transcript| (transcript.name, transcript.text))
        .unzip();
    assert!(names.len() >= 12, "only {names:?} leave nothing behind");
    let text = texts.join("\n@leave\n");
    play::<StatefulRoom>(vec![Transcript { name: names.join(" "), text }]);
}
