//! Runs each file in `transcripts/` against a room with one channel shard and against one with
//! four.

use std::{fs, path::Path};

use crate::harness::run_script;

#[test]
fn every_transcript_passes() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let mut files: Vec<_> = fs::read_dir(&directory)
        .expect("the directory exists")
        .map(|file| file.expect("readable").path())
        .collect();
    files.sort();
    assert!(!files.is_empty(), "no transcript in {}", directory.display());
    let mut failures = Vec::new();
    for file in files {
        let name = file.file_name().expect("a file has a name").to_string_lossy().into_owned();
        let text = fs::read_to_string(&file).expect("transcripts are UTF-8");
        for shards in [1, 4] {
            if let Err(failure) = run_script(&text, shards) {
                failures.push(format!("{name} with {shards} shards, {failure}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Checks that the script runner itself reports wrong transcripts.
#[test]
fn wrong_transcripts_fail() {
    let wrong = [
        (
            "a different line was received",
            "@register alice\nalice> PING x\nalice< :irc.test PONG irc.test :y",
        ),
        ("no line was received", "@register alice\nalice> PONG x\nalice< :irc.test PONG irc.test :x"),
        ("a received line was not expected", "@register alice\nalice> PING x"),
        ("a line was received where none is allowed", "@register alice\nalice> PING x\nalice< -"),
        ("the connection is still open", "@register alice\n@closed alice"),
        (
            "a capture has the wrong kind",
            "@register alice\nalice> PING x\nalice< :irc.test PONG irc.test :{number}",
        ),
        ("none of the skipped lines match", "@register alice\nalice> PING x\nalice< ...\nalice< PING"),
    ];
    for (why, script) in wrong {
        assert!(run_script(script, 1).is_err(), "{why}, but the script passed");
    }
    run_script("@register alice\nalice> PING x\nalice< :irc.test PONG irc.test :{word}", 1).unwrap();
}
