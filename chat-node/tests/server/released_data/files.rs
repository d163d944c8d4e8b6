//! Saves data directories as files for the repository, and restores them.
//!
//! Log segments are preallocated and end with zeros, which are not saved: a file `NAME+N` is the
//! file `NAME` without the N zeros at its end.

use std::{fs, path::Path};

/// Minimum number of trailing zero bytes for which a file is saved without them.
const MIN_TRIMMED_ZEROS: usize = 1 << 10;

/// Name of the data directory's lock file. It is not saved, because the next process recreates it.
const LOCK_FILE: &str = "lock";

/// Copies the data directory `data` to `sample`, without the files' trailing zeros.
pub(super) fn pack(data: &Path, sample: &Path) {
    fs::create_dir_all(sample).expect("a directory");
    for (name, bytes) in read_files(data).filter(|(name, _)| name != LOCK_FILE) {
        let length = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let zeros = bytes.len() - length;
        let written = if zeros < MIN_TRIMMED_ZEROS {
            fs::write(sample.join(name), bytes)
        } else {
            fs::write(sample.join(format!("{name}+{zeros}")), &bytes[..length])
        };
        written.expect("written");
    }
}

/// Recreates the data directory `data` from `sample`, including the files' trailing zeros.
pub(super) fn unpack(sample: &Path, data: &Path) {
    fs::create_dir_all(data).expect("a directory");
    for (name, bytes) in read_files(sample) {
        let (name, zeros) = name.split_once('+').unwrap_or((&name, "0"));
        let path = data.join(name);
        fs::write(&path, &bytes).expect("written");
        let length = bytes.len() as u64 + zeros.parse::<u64>().expect("a number of zeros");
        fs::File::options()
            .write(true)
            .open(&path)
            .and_then(|file| file.set_len(length))
            .expect("extended to its size");
    }
}

/// Returns the names and contents of the files in a directory.
pub(super) fn read_files(directory: &Path) -> impl Iterator<Item = (String, Vec<u8>)> {
    fs::read_dir(directory).expect("a directory").map(|file| {
        let file = file.expect("a file");
        (file.file_name().into_string().expect("a plain name"), fs::read(file.path()).expect("read"))
    })
}
