//! Valid data of a release, as seeds.

use std::{fs, path::Path};

const RELEASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../chat-node/tests/releases/0.2.0");

/// Contents of the files whose names have this prefix, ordered by name. A relative folder is one of the release.
pub(crate) fn files(folder: &str, prefix: &str) -> Vec<Vec<u8>> {
    let listed = fs::read_dir(Path::new(RELEASE).join(folder)).expect(folder).flatten();
    let wanted = listed.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
    let mut paths: Vec<_> = wanted.map(|file| file.path()).collect();
    assert!(!paths.is_empty(), "{folder} has no {prefix}");
    paths.sort();
    paths.iter().map(|path| fs::read(path).expect("a file")).collect()
}

/// The encoded values whose names have one of these prefixes.
pub(crate) fn encodings(prefixes: &[&str]) -> Vec<Vec<u8>> {
    let text = fs::read_to_string(Path::new(RELEASE).join("encodings.txt")).expect("the encodings");
    let decode = |hex: &str| {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")).collect()
    };
    let wanted = text.lines().filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)));
    wanted.filter_map(|line| line.split(' ').nth(1)).map(decode).collect()
}
