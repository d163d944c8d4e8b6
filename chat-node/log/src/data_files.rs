//! Tells the files of a log from others in its data directory, which a node never deletes.

/// Beginnings of the names of segments, snapshots, chunks and imports. Numbers follow.
const PREFIXES: [&str; 4] = ["wal-", "snapshot-", "chunk-", "import-"];
/// Follows the name of a file until it is complete.
pub(crate) const TEMPORARY: &str = ".tmp";
/// Shortest numbers: those of a segment.
const MIN_DIGITS: usize = 16;

/// Whether a file is a segment, a snapshot, a chunk or an import, complete or not.
pub fn is_data(file: &str) -> bool {
    let file = file.strip_suffix(TEMPORARY).unwrap_or(file);
    PREFIXES.iter().filter_map(|prefix| file.strip_prefix(prefix)).any(|numbers| {
        numbers.len() >= MIN_DIGITS && numbers.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
    })
}
