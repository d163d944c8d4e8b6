//! Checks that the encodings on disk, in stores and between nodes are the same as in every release.
//!
//! The encodings are positional. If a field moves, or a new variant is not added last, old bytes silently
//! change their meaning. These tests therefore encode a sample of every kind of value, and each release saves
//! the bytes in `chat-node/tests/releases/VERSION/encodings.txt`.

mod commands;
mod connection;
mod events;
mod list;
mod peers;
mod raft;
mod text;

use std::{
    fs,
    path::{Path, PathBuf},
};

use list::SampleList;
use text::TextSamples;

const ENCODINGS: &str = "encodings.txt";
const TEXTS: &str = "texts.json";

fn current_samples() -> SampleList {
    let mut list = SampleList::default();
    commands::add_samples(&mut list);
    events::add_samples(&mut list);
    raft::add_samples(&mut list);
    peers::add_samples(&mut list);
    connection::add_samples(&mut list);
    list
}

fn releases_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases")
}

/// Asserts that `changes` reports no differences for the file `name` of any release.
///
/// `changes` receives the contents of the file. At least one release must have the file.
fn assert_unchanged(name: &str, changes: impl Fn(&str) -> Vec<String>) {
    let mut versions = 0;
    for version in fs::read_dir(releases_dir()).expect("the samples") {
        let file = version.expect("a file").path().join(name);
        let Ok(released) = fs::read_to_string(&file) else { continue };
        versions += 1;
        let changes = changes(&released);
        assert!(changes.is_empty(), "{}:\n{}", file.display(), changes.join("\n"));
    }
    assert!(versions > 0, "no release has a file {name}");
}

#[test]
fn released_encodings_are_unchanged() {
    let current = current_samples();
    assert_unchanged(ENCODINGS, |released| current.changes_since(released));
}

#[test]
fn released_keys_are_still_read_and_written() {
    assert_unchanged(TEXTS, text::incompatible_keys);
}

#[test]
#[ignore = "writes the encodings of a new release; see chat-node/tests/releases/README.md"]
fn write_encodings() {
    let release_dir = releases_dir().join(env!("CARGO_PKG_VERSION"));
    fs::create_dir_all(&release_dir).expect("a directory");
    fs::write(release_dir.join(ENCODINGS), current_samples().to_string()).expect("written");
    let texts = serde_json::to_string_pretty(&TextSamples::current()).expect("JSON");
    fs::write(release_dir.join(TEXTS), texts + "\n").expect("written");
}
