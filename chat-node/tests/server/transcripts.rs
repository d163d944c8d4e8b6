//! Runs the session crate's transcripts against real nodes: over TCP, over WebSocket, and with the clients
//! spread over the nodes of a room.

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

/// Transcript directives that need only clients. All other directives need access to a node's internals.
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

/// Transcripts that cannot run against real nodes. They depend on the number of users, or on host names that
/// are not mapped to addresses.
const NOT_PLAYED: [&str; 4] = ["lusers.irc", "registration-refused.irc", "server.irc", "who.irc"];

struct Transcript {
    name: String,
    text: String,
}

impl Transcript {
    /// Returns all transcripts that need only clients and finish within a few seconds.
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

    /// Returns whether the transcript leaves no state behind, so that the next transcript can reuse the room.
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
            // The tests' probe clients advance the directory shard's position, which this tag contains.
            && !self.text.contains("chatroom.dev/seen")
            && self.text.lines().filter(|line| line.starts_with('@')).all(needs_only_clients)
    }
}

/// Number of transcripts that run concurrently, each in its own room. Transcripts spend most of their time
/// waiting.
const AT_ONCE: usize = 5;

/// Runs the transcripts, and panics with a list of all failures.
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
    // A stateful room takes seconds of CPU time to start, so all transcripts that leave no state behind share
    // one room.
    let (names, texts): (Vec<_>, Vec<_>) = transcripts
        .into_iter()
        .filter(Transcript::leaves_nothing)
        .map(|transcript| (transcript.name, transcript.text))
        .unzip();
    assert!(names.len() >= 12, "only {names:?} leave nothing behind");
    let text = texts.join("\n@leave\n");
    play::<StatefulRoom>(vec![Transcript { name: names.join(" "), text }]);
}
