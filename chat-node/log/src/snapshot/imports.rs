//! History imports: chunks on disk that no snapshot references yet. They come from a backup, or from before
//! an unsafe recovery.
//!
//! An import file has the format of a snapshot without state. It protects the chunks that it lists from
//! removal.

use std::{collections::BTreeSet, io};

use chat_entry::ids::ShardId;

use super::{ChunkRef, SnapshotError, SnapshotMeta, SnapshotStore, format, io_error};

impl SnapshotStore {
    /// Starts importing a shard's message history, for example from a backup. Replaces any previous import of
    /// the shard.
    ///
    /// Writes a file that lists `chunks`, which protects them from garbage collection. The chunks themselves
    /// may be written afterwards. The first chunk must be the catalog (the list of history segments).
    pub fn start_import(&self, meta: &SnapshotMeta, chunks: &[ChunkRef]) -> Result<(), SnapshotError> {
        let expected = self.incoming_snapshot(meta.shard);
        let _saving = self.lock(&expected);
        self.write_atomically(
            meta.shard,
            &format::import_name(meta.shard),
            &[&format::encode(meta, chunks, &[], &[])],
        )
    }

    /// Returns the chunks of the message history that is being imported into the shard, or an empty list if
    /// no import is in progress.
    pub fn imported_chunks(&self, shard: ShardId) -> Result<Vec<ChunkRef>, SnapshotError> {
        let file = format::import_name(shard);
        match self.disk.read(&file) {
            Ok(bytes) => {
                Ok(format::decode(bytes).map_err(|what| SnapshotError::Damaged { file, what })?.chunks)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(source) => Err(io_error("read", &file, source)),
        }
    }

    /// Ends the import of a shard's message history, by deleting the file that protects the imported chunks.
    ///
    /// The next snapshot deletes the imported chunks that it does not reference.
    pub fn finish_import(&self, shard: ShardId) -> Result<(), SnapshotError> {
        self.remove(&format::import_name(shard))
    }

    /// Returns the names of the files that belong to unfinished history imports: each import's list of
    /// chunks, and the chunks themselves.
    pub fn imported_files(&self) -> Result<BTreeSet<String>, SnapshotError> {
        let mut names = BTreeSet::new();
        for shard in self.files()?.keys().filter_map(|name| format::parse_import_name(name)) {
            names.extend(self.imported_chunks(shard)?.iter().map(|chunk| format::chunk_name(shard, chunk)));
            names.insert(format::import_name(shard));
        }
        Ok(names)
    }
}
