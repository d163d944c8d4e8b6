//! Checks that stored logs have the same outcomes and snapshot bytes as in the release that recorded them.
//! `chat-node/tests/releases/README.md` describes the samples, and how to record one.

mod rare_commands;
mod record;
mod replica;

use std::{
    fs,
    path::{Path, PathBuf},
};

use chat_state::{entry::Entry, ids::ShardId};
use serde::{Deserialize, Serialize};

use self::replica::{Digest, Replica, StoredOutcome};

/// The sample in a release's directory: a `Vec<Log>` in postcard, compressed with Zstandard.
const SAMPLE_FILE: &str = "logs.zst";
const MAX_REPORTED_LOGS: usize = 10;

/// The log of one shard from its first entry on, with the results that a release computed.
#[derive(Serialize, Deserialize)]
struct Log {
    shard: ShardId,
    shard_count: u16,
    steps: Vec<Step>,
}

#[derive(Serialize, Deserialize)]
enum Step {
    Apply(Entry, Vec<StoredOutcome>),
    /// Applies an entry to a copy of the state, and compares the copy's snapshot.
    Probe(Entry, Vec<StoredOutcome>, Digest),
    CompareSnapshot(Digest),
    Restart,
}

#[test]
fn released_logs_have_the_same_outcomes_and_snapshots() {
    let releases = fs::read_dir(releases_dir()).expect("the samples");
    let files = releases.map(|release| release.expect("a file").path().join(SAMPLE_FILE));
    let files: Vec<PathBuf> = files.filter(|file| file.exists()).collect();
    assert!(!files.is_empty(), "no release has a file {SAMPLE_FILE}");
    for file in files {
        let bytes = zstd::decode_all(fs::File::open(&file).expect("a sample")).expect("Zstandard");
        let logs: Vec<Log> = postcard::from_bytes(&bytes).expect("the release's entries can be decoded");
        let differences: Vec<String> = logs
            .iter()
            .enumerate()
            .filter_map(|(number, log)| Some(format!("log {number}, {}", replay(log).err()?)))
            .collect();
        assert!(
            differences.is_empty(),
            "{} of the {} logs in {} differ. A changed effect needs a new feature level.\n\n{}",
            differences.len(),
            logs.len(),
            file.display(),
            differences[..differences.len().min(MAX_REPORTED_LOGS)].join("\n\n")
        );
    }
}

fn releases_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases")
}

/// Replays `log`, and describes the first difference from the release.
fn replay(log: &Log) -> Result<(), String> {
    let mut replica = Replica::new(log.shard, log.shard_count);
    let mut since_snapshot = Vec::new();
    for step in &log.steps {
        match step {
            Step::Apply(entry, outcomes) => {
                apply_and_compare(&mut replica, entry, outcomes)?;
                since_snapshot.push(entry);
            }
            Step::Probe(entry, outcomes, digest) => {
                let mut copy = replica.clone();
                apply_and_compare(&mut copy, entry, outcomes)?;
                compare_snapshot(&copy, *digest, &[&since_snapshot[..], &[entry]].concat())?;
            }
            Step::CompareSnapshot(digest) => {
                compare_snapshot(&replica, *digest, &since_snapshot)?;
                since_snapshot.clear();
            }
            Step::Restart => replica.restart(),
        }
    }
    Ok(())
}

fn apply_and_compare(replica: &mut Replica, entry: &Entry, released: &[StoredOutcome]) -> Result<(), String> {
    let level = replica.level();
    let outcomes = replica.apply(entry);
    if outcomes.iter().map(StoredOutcome::from).collect::<Vec<_>>() == released {
        return Ok(());
    }
    Err(format!("level {level}: {entry:?}\n  was {released:?}\n  is  {outcomes:?}"))
}

/// Compares the replica's snapshot with the release's. `entries` were applied since the last equal snapshot.
fn compare_snapshot(replica: &Replica, released: Digest, entries: &[&Entry]) -> Result<(), String> {
    if replica.snapshot_digest() == released {
        return Ok(());
    }
    let proposals = entries.iter().flat_map(|entry| &entry.proposals);
    let commands: Vec<String> = proposals.map(|proposal| format!("{:?}", proposal.command)).collect();
    Err(format!("level {}: the snapshot differs after\n  {}", replica.level(), commands.join("\n  ")))
}
