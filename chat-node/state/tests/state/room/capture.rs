//! Saves the logs of test rooms, from which `../released_logs/record.rs` selects a release's sample. The test rooms of `chat-state` and
//! `chat-session` both include this file.

use std::{
    collections::BTreeMap,
    env, fs,
    hash::{DefaultHasher, Hash, Hasher},
    path::PathBuf,
};

use chat_features::FeatureLevel;
use chat_state::{entry::Entry, ids::ShardId};

/// The variable that names the directory of the captured logs. Nothing is captured without it.
pub(crate) const DIRECTORY_ENV_VAR: &str = "CAPTURED_LOGS";

/// Returns the highest level at which a test room starts. `CAPTURED_LEVEL` lowers it, to capture older commands.
pub(crate) fn max_initial_level() -> FeatureLevel {
    let level = env::var("CAPTURED_LEVEL").ok();
    level.map_or(FeatureLevel::SUPPORTED, |level| FeatureLevel(level.parse().expect("a feature level")))
}

/// Collects a room's entries, and writes a file for each shard when it is dropped.
///
/// A file is named `SHARD-SHARD_COUNT-HASH`. Each entry in it follows its length, a big-endian `u32`.
pub(crate) struct LogCapture {
    directory: Option<PathBuf>,
    shard_count: u16,
    logs: BTreeMap<ShardId, Vec<u8>>,
}

impl LogCapture {
    pub(crate) fn new(shard_count: u16) -> Self {
        Self {
            directory: env::var_os(DIRECTORY_ENV_VAR).map(PathBuf::from),
            shard_count,
            logs: BTreeMap::new(),
        }
    }

    pub(crate) fn push(&mut self, shard: ShardId, entry: &Entry) {
        if self.directory.is_none() {
            return;
        }
        let mut bytes = Vec::new();
        entry.encode(&mut bytes);
        let log = self.logs.entry(shard).or_default();
        log.extend(u32::try_from(bytes.len()).expect("an entry is below 4 GiB").to_be_bytes());
        log.extend(bytes);
    }
}

impl Drop for LogCapture {
    fn drop(&mut self) {
        let Some(directory) = &self.directory else { return };
        for (shard, log) in &self.logs {
            let mut hasher = DefaultHasher::new();
            log.hash(&mut hasher);
            let name = format!("{}-{}-{:016x}", shard.0, self.shard_count, hasher.finish());
            fs::write(directory.join(name), log).expect("the directory of the captured logs is writable");
        }
    }
}
