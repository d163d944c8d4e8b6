//! Imports: history on a disk that no snapshot lists yet. It comes from a backup, or from before an unsafe recovery.
//!
//! The file of an import has the format of a snapshot without a state, and keeps its chunks from being removed.

use std::{collections::BTreeSet, io};

use chat_entry::ids::ShardId;

use super::{ChunkRef, SnapshotError, SnapshotMeta, SnapshotStore, format, io_error};

impl SnapshotStore {
    /// Replaces the shard's import. The first chunk is the catalog; the chunks may be written afterwards.
    pub fn begin_import(&self, meta: &SnapshotMeta, chunks: &[ChunkRef]) -> Result<(), SnapshotError> {
        let expected = self.expected(meta.shard);
        let _saving = self.lock(&expected);
        self.write(meta.shard, &format::import_name(meta.shard), &[&format::encode(meta, chunks, &[], &[])])
    }

    /// The chunks of the shard's import; none if it has no import.
    pub fn import(&self, shard: ShardId) -> Result<Vec<ChunkRef>, SnapshotError> {
        let file = format::import_name(shard);
        match self.disk.read(&file) {
            Ok(bytes) => {
                Ok(format::decode(&bytes).map_err(|what| SnapshotError::Damaged { file, what })?.chunks)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(source) => Err(io_error("read", &file, source)),
        }
    }

    /// The next snapshot removes the chunks that it does not list itself.
    pub fn end_import(&self, shard: ShardId) -> Result<(), SnapshotError> {
        self.remove(&format::import_name(shard))
    }

    /// The names of all imports and their chunks.
    pub fn imported_files(&self) -> Result<BTreeSet<String>, SnapshotError> {
        let mut names = BTreeSet::new();
        for shard in self.files()?.keys().filter_map(|name| format::parse_import_name(name)) {
            names.extend(self.import(shard)?.iter().map(|chunk| format::chunk_name(shard, chunk)));
            names.insert(format::import_name(shard));
        }
        Ok(names)
    }
}
