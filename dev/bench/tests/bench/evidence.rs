//! Tests the diagnostic files that a fault scenario leaves behind.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

const BENCH: &str = env!("CARGO_BIN_EXE_bench");

fn chat_node() -> PathBuf {
    let program = Path::new(BENCH).with_file_name("chat-node");
    assert!(program.is_file(), "this test needs {}: cargo build -p chat-node", program.display());
    program
}

/// Runs a short fault scenario. Returns its temporary directory and, if the scenario failed, its stderr
/// output.
fn run_scenario(chat_node: &Path) -> (TempDir, Option<String>) {
    let temporary = tempfile::tempdir().unwrap();
    let mut command = Command::new(BENCH);
    command.args(
        "store-faults --store valkey --only slow-link --seconds 2 --nodes 2 --shards 1 --seed 7".split(' '),
    );
    let output = fixtures::output(command.arg("--chat-node").arg(chat_node).env("TMPDIR", temporary.path()));
    (temporary, (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned()))
}

fn files(directory: &TempDir) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[track_caller]
fn assert_evidence(chat_node: &Path, expected: &[(&str, &str)]) {
    let (temporary, failure) = run_scenario(chat_node);
    let printed = failure.expect("the run fails");
    let [evidence] = &files(&temporary)[..] else { panic!("not one directory: {printed}") };
    assert!(printed.contains(&format!(" in {}\n", evidence.display())), "{printed}");
    for (file, part) in expected {
        let text = fs::read_to_string(evidence.join(file)).unwrap_or_else(|error| panic!("{file}: {error}"));
        assert!(text.contains(part), "{file} lacks {part:?}: {printed}");
    }
}

#[test]
fn a_run_that_passes_leaves_nothing() {
    let (temporary, failure) = run_scenario(&chat_node());
    assert_eq!(failure, None);
    assert_eq!(files(&temporary), Vec::<PathBuf>::new());
}

#[test]
fn a_violation_leaves_its_evidence() {
    let directory = tempfile::tempdir().unwrap();
    let panicking = directory.path().join("chat-node");
    let script = format!("#!/bin/sh\necho 'panicked at dawn' >&2\nexec '{}' \"$@\"\n", chat_node().display());
    fs::write(&panicking, script).unwrap();
    fs::set_permissions(&panicking, fs::Permissions::from_mode(0o755)).unwrap();
    let expected = [
        ("report.txt", "FAILED: bench-0: panicked at dawn"),
        ("report.txt", "--only slow-link --seconds 2 --seed 7"),
        ("report.txt", "--shards 1"),
        ("clients.log", " connects to bench-1"),
        ("clients.log", " > @chatroom.dev/id=1 PRIVMSG #talk"),
        ("clients.log", " RESUME TOKEN "),
        ("clients.log", " scenario the fault begins"),
        ("clients.log", " check history of #talk"),
        ("bench-1.log", "panicked at dawn"),
        ("bench-1.status.json", "\"shards\""),
        ("store-0/log", "Ready to accept connections"),
    ];
    assert_evidence(&panicking, &expected);
}

#[test]
fn a_room_that_does_not_start_leaves_its_evidence() {
    let expected = [("report.txt", "FAILED: cannot start"), ("store-0/log", "Ready to accept connections")];
    assert_evidence(Path::new("no-such-program"), &expected);
}
