//! Tests the `archive` command, and restores to a point in time. This file has the shared helpers.

mod continuity;
mod histories;
mod interruption;
mod object_store;
mod restore;
mod rollbacks;
mod upkeep;

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::{Command, ExitStatus},
    thread,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use contract::{
    backup::BackupList,
    log_archive::{ArchiverPhase, ArchiverStatus, RestorableRange},
};
use harness::process::Process;
use jiff::Timestamp;
use tempfile::{NamedTempFile, TempDir};

use super::{
    commands::{restore_command, run_command},
    listing::list_command,
};
use crate::{
    client::{Client, tag},
    node::{NO_RATE_LIMIT, Node, Signal, eventually, node_command, temp_dir, wait_until},
    room::{Room, config_with},
};

const CAPABILITIES: &str = "message-tags echo-message server-time batch draft/chathistory";
/// Configuration of a node that serves backups, and whose channel `#lounge` outlives its members.
const SETTINGS: &str = "listeners: {backupsOnAdmin: true}\n\
    chat: {channels: [{name: '#lounge'}], history: {maxSharePercent: 100}}\n";

fn local_config() -> String {
    format!("{NO_RATE_LIMIT}{}{SETTINGS}", super::commands::LOCAL)
}

fn replicated_room() -> Room {
    let mut room = Room::new(3);
    room.shared_config = config_with(SETTINGS);
    room
}

pub(crate) fn archive_command(
    nodes: impl IntoIterator<Item = SocketAddr>,
    to: impl AsRef<Path>,
    max_lag: &str,
) -> Command {
    let addresses: Vec<_> = nodes.into_iter().map(|address| address.to_string()).collect();
    let mut command = node_command();
    command.args(["archive", &addresses.join(","), "--max-lag", max_lag, "--to"]).arg(to.as_ref());
    command
}

/// A running `chat-node archive` process. Dropping it kills the process with SIGKILL.
pub(crate) struct Archiver {
    process: Process,
    log: NamedTempFile,
}

impl Archiver {
    fn spawn(command: &mut Command) -> Self {
        let log = NamedTempFile::new().expect("a file");
        let process = Process::start_with_log(command, log.reopen().expect("opened")).expect("started");
        Self { process, log }
    }

    /// Starts an archiver, and waits until it tells `node` that it has a base backup and has caught up.
    pub(crate) fn start(command: &mut Command, node: &Node) -> Self {
        let archiver = Self::spawn(command);
        wait_for_status(node, "the archiver has caught up", |status| {
            status.phase == ArchiverPhase::Archiving
        });
        archiver
    }

    /// Stops the archiver gracefully, which stores everything that was acknowledged so far.
    pub(crate) fn stop(mut self) {
        assert!(self.terminate().success());
    }

    fn terminate(&mut self) -> ExitStatus {
        self.process.signal(Signal::TERM).expect("it runs");
        self.process.wait(fixtures::TIMEOUT).expect("it exits")
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("the archiver's log:\n{}", fs::read_to_string(self.log.path()).unwrap_or_default());
        }
    }
}

fn wait_for_status(node: &Node, what: &str, is_expected: impl Fn(&ArchiverStatus) -> bool) -> ArchiverStatus {
    *eventually(what, || node.status().archiver.filter(|status| is_expected(status)))
}

/// Runs a `backups` command, and returns the restorable ranges.
fn listed_ranges(mut command: Command) -> Vec<RestorableRange> {
    let json = run_command(command.args(["--output", "json"])).expect("a list");
    serde_json::from_str::<BackupList>(&json).expect("JSON").restorable
}

fn reaches(ranges: &[RestorableRange], time: Timestamp) -> bool {
    ranges.iter().any(|range| range.until.parse::<Timestamp>().expect("a time") >= time)
}

fn wait_until_archived(directory: &Path, time: Timestamp) {
    wait_until("the archive reaches the message", || reaches(&listed_ranges(list_command(directory)), time));
}

fn join_lounge(node: &Node, nick: &str) -> Client {
    let mut client = Client::tcp(node).register(nick, CAPABILITIES);
    client.join("#lounge");
    client
}

/// Sends a message to `#lounge`, waits until it is acknowledged, and returns its `server-time`.
fn say(client: &mut Client, text: &str) -> Timestamp {
    client.send(&format!("PRIVMSG #lounge :{text}"));
    let echo = client.wait(&format!("PRIVMSG #lounge :{text}"));
    tag(&echo, "time").expect("a time").parse().expect("RFC 3339")
}

/// Sends the numbers in `0..count` to `#lounge`, each with 4 kB of incompressible tags.
fn send_large_messages(client: &mut Client, count: usize) {
    for number in 0..count {
        let mut noise = [0; 3_000];
        getrandom::fill(&mut noise).expect("random bytes");
        client.send(&format!("@+noise={} PRIVMSG #lounge :{number}", BASE64_STANDARD.encode(noise)));
        // Read the echoes in time, or they would overflow the client's output queue.
        if number % 20 == 19 || number == count - 1 {
            client.wait(&format!("PRIVMSG #lounge :{number}"));
        }
    }
}

/// Returns the texts of all messages in `#lounge`, oldest first.
fn lounge_history(node: &Node, nick: &str) -> Vec<String> {
    let mut reader = join_lounge(node, nick);
    let mut texts = Vec::new();
    let mut request = "LATEST #lounge *".to_owned();
    loop {
        reader.send(&format!("CHATHISTORY {request} 100"));
        reader.wait("BATCH +");
        let mut page = reader.read_until("the end of a page", |line| line.contains("BATCH -"));
        page.retain(|line| line.contains("PRIVMSG"));
        let Some(oldest) = page.first() else { return texts.into_iter().rev().collect() };
        request = format!("BEFORE #lounge msgid={}", tag(oldest, "msgid").expect("a msgid"));
        texts.extend(page.iter().rev().map(|line| line.rsplit(" :").next().expect("a text").to_owned()));
    }
}

/// An empty data directory into which a single node is restored.
struct RestoreTarget(TempDir);

impl RestoreTarget {
    fn new() -> Self {
        Self(temp_dir())
    }

    fn command(&self, from: impl AsRef<Path>) -> Command {
        restore_command(from, &self.0.path().join("data"), &local_config())
    }

    fn start(&self) -> Node {
        Node::start_with(&self.0.path().join("data"), &local_config())
    }
}

/// Restores a room to `time`, or without a time, and returns the history of `#lounge`.
fn restored_history(from: &Path, time: Option<Timestamp>) -> Vec<String> {
    let target = RestoreTarget::new();
    run_command(target.command(from).args(time.map(|time| format!("--time={time}")))).expect("restored");
    lounge_history(&target.start(), "auditor")
}
