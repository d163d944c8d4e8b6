//! The current program opens the data of every released version, and clients find everything as it
//! was.
//!
//! The data is in `chat-node/tests/releases`; its README says how to add a release.

mod answers;
mod backups;
mod company;
mod files;
mod members;
mod resumable_client;
mod rich_history;
mod rooms;
mod scenario;
mod states;
mod stores;
mod visits;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, SystemTime},
};

use chat_history::Catalog;

use crate::{
    client::tag,
    node::{program, temp_dir},
};
use company::Company;
use rooms::{Local, Program, Raft, Room};
use scenario::Features;
use stores::{Sampled, Shared};

/// The kind of sample that fits every kind of log.
const BACKUP: &str = "backup";
const ENCRYPTED_BACKUP: &str = "encrypted-backup";
const SPLIT_HISTORY: &str = "split-history";

/// The directory of the samples. Each version has a directory per kind of log, and the recorded
/// answers.
fn samples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases")
}

/// The samples of all releases for one kind of log.
fn samples_of(kind: &str) -> Vec<PathBuf> {
    let versions =
        fs::read_dir(samples()).expect("the samples").map(|version| version.expect("a file").path());
    let found: Vec<_> = versions.map(|version| version.join(kind)).filter(|sample| sample.is_dir()).collect();
    assert!(!found.is_empty(), "there are no samples of {kind}");
    found
}

/// The abilities of a sample's release.
fn features_of(sample: &Path) -> Features {
    let version =
        sample.parent().and_then(Path::file_name).expect("the samples are in a folder of a version");
    Features::of(&version.to_string_lossy())
}

/// Opens each sample, repeats the recorded questions, and compares the answers.
fn open_all<R: Room>(kind: &str, room: impl Fn(Program) -> R) {
    assert!(now() < YEAR_2100, "the samples have begun to age; see chat-node/tests/releases/README.md");
    let company = Company::start();
    for sample in samples_of(kind) {
        let features = features_of(&sample);
        let expected = fs::read_to_string(sample.with_extension("irc")).expect("the answers");
        let mut room = room(company.program(program));
        let settings = scenario::settings(features, &company);
        if [BACKUP, ENCRYPTED_BACKUP].contains(&kind) {
            room.restore_backup(&sample, &settings);
        } else {
            room.restore(&sample);
        }
        let addresses = room.start(&settings);
        let answered = answers::ask(&addresses, &answers::questions_in(&expected));
        let (expected, answered) = (by_question(&expected), by_question(&answered));
        assert_eq!(expected.len(), answered.len(), "{}", sample.display());
        let is_whole = if features == Features::First { is_whole } else { is_same };
        let differing =
            expected.iter().zip(&answered).find(|(expected, answered)| !is_whole(expected, answered));
        assert_eq!(differing, None, "{}: an answer differs (recorded, current)", sample.display());
        if features >= Features::Accounts {
            members::check(&addresses);
        }
        if features >= Features::Devices {
            let tokens = fs::read_to_string(sample.with_extension("tokens")).expect("the tokens");
            visits::check(addresses[0], &company, &tokens);
        }
        if features >= Features::Segments {
            // With split history, some nodes read a shard's messages from their own disk, and others from a peer.
            let nodes = if kind == SPLIT_HISTORY { &addresses[..] } else { &addresses[..1] };
            nodes.iter().copied().for_each(rich_history::check);
        }
    }
}

/// A question, and the lines of its answer.
type Answered<'a> = (&'a str, Vec<&'a str>);

fn by_question(text: &str) -> Vec<Answered<'_>> {
    let mut found: Vec<Answered<'_>> = Vec::new();
    for line in text.lines() {
        let is_question = !answers::questions_in(line).is_empty();
        match found.last_mut() {
            Some((_, answer)) if !is_question => answer.push(line),
            _ => found.push((line, Vec::new())),
        }
    }
    found
}

/// Whether an answer has the same lines. Only the order of each shard's events is defined, and that of
/// times.
fn is_same(recorded: &Answered<'_>, current: &Answered<'_>) -> bool {
    let sorted = |(question, lines): &Answered<'_>| {
        let mut lines: Vec<_> = lines.iter().map(ToString::to_string).collect();
        lines.sort_by_key(|line| {
            let shard = tag(line, "msgid").and_then(|msgid| msgid.split('.').next());
            (tag(line, "time").map(str::to_owned), shard.map(str::to_owned))
        });
        ((*question).to_owned(), lines)
    };
    sorted(recorded) == sorted(current)
}

/// Whether an answer has everything that it had. Version 0.1.0 did not show conversations with people
/// who had left, and did not mark what bots write.
fn is_whole(recorded: &Answered<'_>, current: &Answered<'_>) -> bool {
    let ((question, recorded), (_, current)) = (recorded, current);
    let may_have_more = question.contains("CHATHISTORY TARGETS")
        || (question.contains("CHATHISTORY LATEST") && recorded.is_empty());
    let mut rest = current.iter();
    let has_all = recorded.iter().all(|line| rest.any(|found| found.replace(";bot ", " ") == *line));
    has_all && (may_have_more || recorded.len() == current.len())
}

#[test]
fn data_of_a_released_local_node_is_complete() {
    open_all("local", Local::new);
}

#[test]
fn data_of_released_raft_nodes_is_complete() {
    open_all("raft", Raft::new);
}

#[test]
fn data_of_a_released_room_with_split_history_is_complete() {
    open_all(SPLIT_HISTORY, Raft::with_split_history);
}

fn open_all_in<S: Sampled>() {
    open_all(S::KIND, Shared::<S>::new);
}

#[test]
fn data_of_a_released_room_in_valkey_is_complete() {
    open_all_in::<chat_valkey::test_server::TestServer>();
}

#[test]
fn data_of_a_released_room_in_postgresql_is_complete() {
    open_all_in::<chat_postgres::test_server::TestServer>();
}

#[test]
fn data_of_a_released_room_in_jetstream_is_complete() {
    open_all_in::<chat_jetstream::test_server::TestServer>();
}

#[test]
fn a_released_backup_is_complete_on_a_local_node() {
    open_all(BACKUP, Local::new);
}

#[test]
fn a_released_backup_is_complete_on_raft_nodes() {
    open_all(BACKUP, Raft::new);
}

#[test]
fn a_released_backup_is_complete_in_valkey() {
    open_all(BACKUP, Shared::<chat_valkey::test_server::TestServer>::new);
}

#[test]
fn a_released_backup_is_complete_in_postgresql() {
    open_all(BACKUP, Shared::<chat_postgres::test_server::TestServer>::new);
}

#[test]
fn a_released_backup_is_complete_in_jetstream() {
    open_all(BACKUP, Shared::<chat_jetstream::test_server::TestServer>::new);
}

#[test]
fn a_released_encrypted_backup_is_complete() {
    open_all(ENCRYPTED_BACKUP, Local::new);
}

#[test]
fn replaying_a_released_log_gives_the_same_states() {
    for sample in samples_of("local") {
        let data = temp_dir();
        files::unpack(&sample, data.path());
        let compared = states::compare(data.path());
        assert!(compared > 0, "{} has no snapshots", sample.display());
    }
}

/// Queries return the same results without an index or a cutoff, so only this test notices if a sample lacks them.
#[test]
fn samples_of_split_history_have_a_search_index_and_a_cutoff() {
    for sample in samples_of(SPLIT_HISTORY) {
        let nodes = fs::read_dir(&sample).expect("a sample").map(|node| node.expect("a directory").path());
        let files: Vec<_> = nodes.flat_map(|node| files::files(&node).collect::<Vec<_>>()).collect();
        // A catalog is the chunk whose first position is 0.
        let catalogs =
            files.iter().filter(|(name, _)| name.split('-').nth(2) == Some("00000000000000000000"));
        let catalogs: Vec<_> =
            catalogs.map(|(_, bytes)| Catalog::decode(bytes).expect("a catalog")).collect();
        let mut chunks =
            catalogs.iter().flat_map(|catalog| &catalog.segments).flat_map(|segment| &segment.chunks);
        assert!(chunks.any(|chunk| chunk.words.is_some()), "{} has no search index", sample.display());
        assert!(
            catalogs.iter().any(|catalog| !catalog.cutoff.is_none()),
            "{} is not split",
            sample.display()
        );
    }
}

/// The released program with which new samples are made.
fn released() -> Command {
    Command::new(env::var_os("CHAT_NODE").expect("CHAT_NODE must be the path of the released program"))
}

/// Samples are made with a clock that is far ahead. While a node's clock is behind the time in its
/// log, the node uses the time of the log. So nothing in a sample expires before that year.
const YEAR_2100: Duration = Duration::from_secs(4_102_444_800);

fn now() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970")
}

#[test]
#[ignore = "makes new samples; see chat-node/tests/releases/README.md"]
fn make_samples() {
    assert!(
        now() >= YEAR_2100,
        "the clock must be in the year 2100 or later; see chat-node/tests/releases/README.md"
    );
    let version = fixtures::output(released().arg("--version")).stdout;
    let version = String::from_utf8(version).expect("text").trim().replace("chat-node ", "");
    let directory = samples().join(&version);
    let features = Features::of(&version);
    let company = Company::start();
    let program = company.program(released);
    let make = |kind: &str, room: &mut dyn Room| make(&directory.join(kind), room, features, &company);
    make("local", &mut Local::new(program));
    make("raft", &mut Raft::new(program).at_fixed_addresses());
    make("valkey", &mut Shared::<chat_valkey::test_server::TestServer>::new(program));
    if features >= Features::Accounts {
        make("postgres", &mut Shared::<chat_postgres::test_server::TestServer>::new(program));
        make("jetstream", &mut stores::jetstream_room_since(YEAR_2100, program));
    }
    if features >= Features::Devices {
        make(BACKUP, &mut backups::BackedUp::new(program));
    }
    if features >= Features::Segments {
        make(SPLIT_HISTORY, &mut Raft::with_split_history(program).at_fixed_addresses());
        make(ENCRYPTED_BACKUP, &mut backups::BackedUp::encrypted(program));
    }
}

/// Runs the scenario in a room, and saves its data and the answers to questions about it.
fn make(sample: &Path, room: &mut dyn Room, features: Features, company: &Company) {
    // The answers are written last, and a whole sample never changes.
    if sample.with_extension("irc").exists() {
        return;
    }
    let settings = scenario::settings(features, company);
    let with_accounts = (features >= Features::Accounts).then_some(company);
    let mut tokens = String::new();
    let mut begin_day = |room: &mut dyn Room, day| {
        let addresses = room.start(&settings);
        if features >= Features::Devices {
            tokens += &visits::day(addresses[addresses.len() - 1], day, company);
        }
        if features >= Features::Segments {
            rich_history::write_day(addresses[0], day);
        }
        addresses
    };
    let connected = scenario::first_hour(&room.start(scenario::FIRST_SETTINGS));
    room.stop();
    drop(connected);
    let [ann, bob] = scenario::first_day(&begin_day(room, 1), with_accounts);
    room.stop();
    let (bob, everybody) = scenario::second_day(&begin_day(room, 2), bob, with_accounts);
    room.kill();
    drop(everybody);
    if sample.exists() {
        fs::remove_dir_all(sample).expect("an earlier attempt is removed");
    }
    room.save(sample);
    // As every later version opens it.
    room.restore(sample);
    let addresses = room.start(&settings);
    let answered = answers::ask(&addresses, &answers::questions(&[ann, bob], features));
    if features >= Features::Devices {
        fs::write(sample.with_extension("tokens"), &tokens).expect("written");
    }
    fs::write(sample.with_extension("irc"), answered).expect("written");
}
