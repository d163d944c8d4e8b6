//! Distinguishes the log's files from other files in the data directory, which a node never deletes.

use crate::wal::MARKER_PREFIX;

/// File name prefixes of WAL segments and their marker, snapshots, history chunks and history imports.
const PREFIXES: [&str; 5] = ["wal-", MARKER_PREFIX, "snapshot-", "chunk-", "import-"];
/// File name suffix of a file that is still being written.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";
/// Minimum number of digits in a data file name. The names of WAL segments have exactly this many digits.
const MIN_DIGITS: usize = 16;

/// Returns whether `file_name` names a data file: a WAL segment or marker, snapshot, history chunk or history import.
/// Temporary versions of these files also count.
pub fn is_data_file(file_name: &str) -> bool {
    let file_name = file_name.strip_suffix(TEMPORARY_SUFFIX).unwrap_or(file_name);
    PREFIXES.iter().filter_map(|prefix| file_name.strip_prefix(prefix)).any(|numbers| {
        numbers.len() >= MIN_DIGITS && numbers.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
    })
}
