//! Loads valid data written by a released version, for use as fuzzing seeds.

use std::{fs, path::Path};

const RELEASE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../chat-node/tests/releases/0.2.0");

/// Returns the contents of the files in `directory` whose names start with `prefix`, sorted by name.
///
/// A relative `directory` is resolved against [`RELEASE_DIR`].
pub(crate) fn read_files(directory: &str, prefix: &str) -> Vec<Vec<u8>> {
    let listed = fs::read_dir(Path::new(RELEASE_DIR).join(directory)).expect(directory).flatten();
    let wanted = listed.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<_> = wanted.map(|file| file.path()).collect();
    assert!(!paths.is_empty(), "{directory} has no file whose name starts with {prefix:?}");
    paths.sort();
    paths.iter().map(|path| fs::read(path).expect("a file")).collect()
}

/// Returns the binary samples from a release's `encodings.txt`, which lists named, hex-encoded values. Only
/// samples whose names start with one of `prefixes` are returned.
pub(crate) fn read_encodings(prefixes: &[&str]) -> Vec<Vec<u8>> {
    let text = fs::read_to_string(Path::new(RELEASE_DIR).join("encodings.txt")).expect("the encodings");
    let decode = |hex: &str| {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")).collect()
    };
    let wanted = text.lines().filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)));
    wanted.filter_map(|line| line.split(' ').nth(1)).map(decode).collect()
}
