//! Records a release's sample. Like a fuzzer's corpus, it retains only the captured logs and probes that add a [`Case`].
//!
//! A probe replaces an entry's command with another one, as if that command had been delayed or sent by another user.
//! Probes reach the refusals that the session layer normally prevents, and old commands at new levels.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    fmt::Debug,
    fs,
    path::Path,
};

use chat_features::FeatureLevel;
use chat_state::{
    command::{ChannelCommand, Command, DirectoryCommand},
    entry::{Entry, Proposal},
    ids::ShardId,
    outcome::Outcome,
};
use proptest::{
    prelude::*,
    test_runner::{RngAlgorithm, TestRng},
};

use super::{
    Log, SAMPLE_FILE, Step, rare_commands, releases_dir,
    replica::{Replica, StoredOutcome, encode},
};
use crate::room::capture::DIRECTORY_ENV_VAR;

// These values are tuned so that an unoptimised build replays a sample in a few seconds.
const MAX_LOG_BYTES: usize = 48 << 10;
const ENTRIES_PER_SNAPSHOT: usize = 16;
const ENTRIES_PER_RESTART: usize = 48;
const PROBE_ATTEMPTS_PER_ENTRY: usize = 6;

/// A class of proposals, of which a sample needs only one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Case {
    level: FeatureLevel,
    /// The variants of the command and of the commands that it wraps.
    command: String,
    has_origin: bool,
    /// The variant of the event or the refusal.
    outcome: String,
    /// The variants of the log's previous command. It is `None` for a probe.
    previous_command: Option<String>,
}

struct CapturedLog {
    shard: ShardId,
    shard_count: u16,
    entries: Vec<Entry>,
}

struct Recorder<'a> {
    /// The proposals of all logs, grouped by their variants.
    proposals: Vec<Vec<&'a Proposal>>,
    cases: BTreeSet<Case>,
    random: TestRng,
}

#[test]
#[ignore = "writes the logs of a new release; see chat-node/tests/releases/README.md"]
fn write_logs() {
    let directory = env::var_os(DIRECTORY_ENV_VAR).expect("the directory of the captured logs is set");
    for level in 0..=FeatureLevel::SUPPORTED.0 {
        rare_commands::run(FeatureLevel(level));
    }
    let files = fs::read_dir(directory).expect("the captured logs");
    let files: BTreeSet<_> = files.map(|file| file.expect("a file").path()).collect();
    let mut captured: Vec<CapturedLog> = files.iter().map(|file| read_captured_log(file)).collect();
    captured.sort_by_key(|log| log.entries.len());

    let mut recorder = Recorder {
        proposals: group_by_variants(captured.iter().flat_map(|log| &log.entries)),
        cases: BTreeSet::new(),
        random: TestRng::deterministic_rng(RngAlgorithm::XorShift),
    };
    let logs: Vec<Log> = captured.iter().filter_map(|log| recorder.record(log)).collect();

    let release_dir = releases_dir().join(env!("CARGO_PKG_VERSION"));
    fs::create_dir_all(&release_dir).expect("a directory");
    let compressed = zstd::encode_all(&*encode(&logs), 19).expect("compressed");
    fs::write(release_dir.join(SAMPLE_FILE), compressed).expect("written");
    let missing = recorder.missing_commands();
    assert!(missing.is_empty(), "the sample is incomplete; add {missing:?} to rare_commands.rs");
}

/// Reads the entries within the first [`MAX_LOG_BYTES`] of a file that `LogCapture` wrote.
fn read_captured_log(file: &Path) -> CapturedLog {
    let name = file.file_name().expect("a file has a name").to_string_lossy();
    let number = |part| name.split('-').nth(part).and_then(|text| text.parse().ok()).expect("a number");
    let bytes = fs::read(file).expect("a captured log");
    let mut unread = &bytes[..bytes.len().min(MAX_LOG_BYTES)];
    let mut entries = Vec::new();
    while let Some((length, rest)) = unread.split_first_chunk()
        && let Some((entry, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
    {
        entries.push(Entry::decode(entry).expect("an entry"));
        unread = rest;
    }
    CapturedLog { shard: ShardId(number(0)), shard_count: number(1), entries }
}

impl Recorder<'_> {
    /// Returns the log with its results and probes, or `None` if it adds no case.
    fn record(&mut self, log: &CapturedLog) -> Option<Log> {
        let known_cases = self.cases.len();
        let own_proposals = group_by_variants(log.entries.iter());
        let mut replica = Replica::new(log.shard, log.shard_count);
        let mut steps = Vec::new();
        let mut previous_command = String::new();
        for (count, entry) in (1_usize..).zip(&log.entries) {
            for _ in 0..PROBE_ATTEMPTS_PER_ENTRY {
                steps.extend(self.try_probe(&replica, entry, &own_proposals));
            }
            let level = replica.level();
            let outcomes = replica.apply(entry);
            if replica.level() > FeatureLevel::SUPPORTED {
                break;
            }
            for (proposal, outcome) in entry.proposals.iter().zip(&outcomes) {
                self.add_case(level, proposal, outcome, Some(previous_command));
                previous_command = variant_path(&proposal.command);
            }
            steps.push(Step::Apply(entry.clone(), outcomes.iter().map(StoredOutcome::from).collect()));
            if count.is_multiple_of(ENTRIES_PER_SNAPSHOT) || count == log.entries.len() {
                steps.push(Step::CompareSnapshot(replica.snapshot_digest()));
            }
            if count.is_multiple_of(ENTRIES_PER_RESTART) {
                replica.restart();
                steps.push(Step::Restart);
            }
        }
        (self.cases.len() > known_cases).then_some(Log {
            shard: log.shard,
            shard_count: log.shard_count,
            steps,
        })
    }

    /// Tries a random command in place of `entry`, and returns the probe if it adds a case.
    fn try_probe(
        &mut self,
        replica: &Replica,
        entry: &Entry,
        own_proposals: &[Vec<&Proposal>],
    ) -> Option<Step> {
        let replaced = entry.proposals.first()?;
        let random = &mut self.random;
        let groups = if random.random() { own_proposals } else { &self.proposals };
        let group = &groups[random.random_range(0..groups.len())];
        let source = group[random.random_range(0..group.len())];
        let command = match (&source.command, replica) {
            (Command::Directory(_), Replica::Channels(_)) | (Command::Channel(_), Replica::Directory(_)) => {
                return None;
            }
            (Command::Channel(command), _) => Command::Channel(vary_wrapper(command, random)),
            (command, _) => command.clone(),
        };
        let origin = if random.random() { source.origin } else { replaced.origin };
        let probe = Entry { proposals: vec![Proposal { origin, command, ..*replaced }], ..*entry };

        let mut copy = replica.clone();
        let outcome = copy.apply(&probe).remove(0);
        let is_useful = copy.level() <= FeatureLevel::SUPPORTED
            && self.add_case(replica.level(), &probe.proposals[0], &outcome, None);
        is_useful.then(|| Step::Probe(probe, vec![StoredOutcome::from(&outcome)], copy.snapshot_digest()))
    }

    /// Returns whether the proposal's case is new.
    fn add_case(
        &mut self,
        level: FeatureLevel,
        proposal: &Proposal,
        outcome: &Outcome,
        previous_command: Option<String>,
    ) -> bool {
        let outcome = match outcome {
            Outcome::Applied(event) => variant_name(&event.kind),
            Outcome::Refused(refusal) => variant_name(refusal),
            Outcome::Repeated => variant_name(outcome),
        };
        // These outcomes do not depend on the command.
        let is_undelivered = matches!(&*outcome, "Repeated" | "Gap" | "UnknownNode");
        let command = if is_undelivered { String::new() } else { variant_path(&proposal.command) };
        self.cases.insert(Case {
            level,
            command,
            has_origin: proposal.origin.is_some(),
            outcome,
            previous_command,
        })
    }

    /// Returns the variants of stored commands that no log contains in a valid form.
    fn missing_commands(&self) -> BTreeSet<String> {
        let mut missing = BTreeSet::new();
        // The first three bytes select the variants. Any field can be decoded from zeros.
        let mut bytes = [0; 512];
        for selector in 0..3_u32 << 16 {
            bytes[..3].copy_from_slice(&selector.to_be_bytes()[1..]);
            missing.extend(postcard::from_bytes(&bytes).ok().map(|command| match command {
                Command::Channel(command) => variant_name(&command),
                command => variant_path(&command),
            }));
        }
        for case in self.cases.iter().filter(|case| case.outcome != "Malformed") {
            missing.remove(&case.command);
            missing.remove(case.command.split('/').next().unwrap_or_default());
        }
        missing
    }
}

fn group_by_variants<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<Vec<&'a Proposal>> {
    let mut groups = BTreeMap::<String, Vec<&Proposal>>::new();
    for proposal in entries.flat_map(|entry| &entry.proposals) {
        groups.entry(variant_path(&proposal.command)).or_default().push(proposal);
    }
    groups.into_values().collect()
}

/// Randomly returns the command as it is, without its outermost wrapper, or as a server operator's command.
fn vary_wrapper(command: &ChannelCommand, random: &mut TestRng) -> ChannelCommand {
    match random.random_range(0..4) {
        0 => wrapped_command(command).unwrap_or(command).clone(),
        1 if !matches!(command, ChannelCommand::AsServerOperator(_)) => {
            ChannelCommand::AsServerOperator(Box::new(command.clone()))
        }
        _ => command.clone(),
    }
}

fn wrapped_command(command: &ChannelCommand) -> Option<&ChannelCommand> {
    match command {
        ChannelCommand::AsServerOperator(inner)
        | ChannelCommand::JoinWithIdentity { join: inner, .. }
        | ChannelCommand::JoinAsAccount { join: inner, .. }
        | ChannelCommand::JoinAndKeep { join: inner, .. }
        | ChannelCommand::InviteWithIdentity { invite: inner, .. }
        | ChannelCommand::RedactAsAccount { redact: inner, .. } => Some(inner),
        _ => None,
    }
}

/// Returns the variants of a command and of the commands in it, such as `AsServerOperator/Join`.
fn variant_path(command: &Command) -> String {
    match command {
        Command::Common(command) => variant_name(command),
        Command::Directory(DirectoryCommand::File(command)) => format!("File/{}", variant_name(command)),
        Command::Directory(DirectoryCommand::Push(command)) => format!("Push/{}", variant_name(command)),
        Command::Directory(DirectoryCommand::Provider(command)) => {
            format!("Provider/{}", variant_name(command))
        }
        Command::Directory(command) => variant_name(command),
        Command::Channel(command) => {
            let commands = std::iter::successors(Some(command), |command| wrapped_command(command));
            commands.map(variant_name).collect::<Vec<_>>().join("/")
        }
    }
}

fn variant_name(value: &impl Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}
