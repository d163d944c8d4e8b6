//! Reads and stores snapshots in pieces, so that a transfer between nodes needs little memory.

use std::io::{self, Read};

use chat_entry::ids::{Index, ShardId};

use super::{
    ChunkRef, NewSnapshot, SYNC_INTERVAL_BYTES, Snapshot, SnapshotDamage, SnapshotError, SnapshotStore,
    format, io_error,
};

/// Reads a chunk or the state of a snapshot in pieces, and verifies its checksum.
///
/// The file stays readable if a newer snapshot removes it.
pub struct PieceReader {
    file: String,
    input: Box<dyn Read + Send>,
    remaining_bytes: u64,
    crc: u32,
    expected_crc: u32,
    /// Creates the error for a damaged file from its name.
    damage_error: fn(String) -> SnapshotError,
}

impl PieceReader {
    pub fn remaining_bytes(&self) -> u64 {
        self.remaining_bytes
    }

    /// Returns the next `max_bytes`, or all remaining bytes if there are fewer. The last piece of a damaged file
    /// is never returned.
    pub fn next_piece(&mut self, max_bytes: usize) -> Result<Vec<u8>, SnapshotError> {
        let length = usize::try_from(self.remaining_bytes).map_or(max_bytes, |bytes| bytes.min(max_bytes));
        self.remaining_bytes -= length as u64;
        let is_last = self.remaining_bytes == 0;
        // Asking for one more byte at the end detects a file that is too long.
        let piece = read_up_to(&mut self.input, length + usize::from(is_last))
            .map_err(|source| io_error("read", &self.file, source))?;
        self.crc = crc32c::crc32c_append(self.crc, &piece);
        if piece.len() != length || (is_last && self.crc != self.expected_crc) {
            return Err((self.damage_error)(self.file.clone()));
        }
        Ok(piece)
    }

    fn verify(mut self) -> Result<(), SnapshotError> {
        loop {
            self.next_piece(SYNC_INTERVAL_BYTES)?;
            if self.remaining_bytes == 0 {
                return Ok(());
            }
        }
    }
}

/// The part of a peer's state that has arrived so far. It is in a temporary file of the shard.
#[derive(Debug, Default)]
pub struct SpooledState {
    bytes: u64,
    crc: u32,
}

impl SpooledState {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl SnapshotStore {
    /// Like [`Self::load`], but leaves the snapshot's state empty, and returns a reader for the state.
    pub fn open_latest(&self, shard: ShardId) -> Result<Option<(Snapshot, PieceReader)>, SnapshotError> {
        let latest = self.latest_undamaged(shard, |index| {
            let (snapshot, state) = self.open_at(shard, index)?;
            state.verify()?;
            self.check_references(shard, index, &snapshot)?;
            self.open_at(shard, index)
        })?;
        Ok(latest.map(|(opened, _)| opened))
    }

    fn open_at(&self, shard: ShardId, index: Index) -> Result<(Snapshot, PieceReader), SnapshotError> {
        let file = format::snapshot_name(shard, index);
        let unreadable = |source| io_error("read", &file, source);
        let damaged = |what| SnapshotError::Damaged { file: file.clone(), what };
        let mut input = self.disk.open_reader(&file).map_err(unreadable)?;
        let mut start = read_up_to(&mut input, format::PREFIX_BYTES).map_err(unreadable)?;
        let header_bytes = format::header_bytes(&start).map_err(damaged)?;
        input.by_ref().take(header_bytes as u64).read_to_end(&mut start).map_err(unreadable)?;
        let (snapshot, state_bytes) = format::decode_header(&start).map_err(damaged)?;
        let state = PieceReader {
            file,
            input,
            remaining_bytes: state_bytes,
            crc: format::checksum(&start),
            expected_crc: format::stored_checksum(&start),
            damage_error: |file| SnapshotError::Damaged { file, what: SnapshotDamage::WrongChecksum },
        };
        Ok((snapshot, state))
    }

    pub fn open_chunk(&self, shard: ShardId, chunk: &ChunkRef) -> Result<PieceReader, SnapshotError> {
        let file = format::chunk_name(shard, chunk);
        let input = self.disk.open_reader(&file).map_err(|source| io_error("read", &file, source))?;
        Ok(PieceReader {
            file,
            input,
            remaining_bytes: chunk.bytes,
            crc: 0,
            expected_crc: chunk.crc,
            damage_error: |file| SnapshotError::DamagedChunk { file },
        })
    }

    /// Appends a piece to the state of the snapshot that [`Self::register_incoming`] has registered.
    pub fn spool_state(
        &self,
        shard: ShardId,
        state: &mut SpooledState,
        piece: &[u8],
    ) -> Result<(), SnapshotError> {
        let name = format::spool_name(shard);
        let end = state.bytes + piece.len() as u64;
        let append = || {
            let mut file = if state.bytes == 0 { self.recreate(&name)? } else { self.disk.open(&name)? };
            file.write_at(state.bytes, piece)?;
            // Unwritten pages count against the memory limit.
            let interval = SYNC_INTERVAL_BYTES as u64;
            if end / interval > state.bytes / interval { file.sync_data() } else { Ok(()) }
        };
        append().map_err(|source| self.abandon_write(shard, &name, &name, source))?;
        *state = SpooledState { bytes: end, crc: crc32c::crc32c_append(state.crc, piece) };
        Ok(())
    }

    /// Stores a snapshot received from a peer, with `state` in place of `snapshot.state`. Its chunks must already
    /// be stored.
    pub fn receive_snapshot(&self, snapshot: Snapshot, state: &SpooledState) -> Result<(), SnapshotError> {
        let Snapshot { meta, chunks, log_metadata, .. } = snapshot;
        let new = NewSnapshot { kept_chunks: chunks, log_metadata, ..NewSnapshot::new(meta, Vec::new()) };
        let (spool, name) = (format::spool_name(meta.shard), format::snapshot_name(meta.shard, meta.index));
        let expected = self.incoming_snapshot(meta.shard);
        let mut expected = self.lock(&expected);
        expected.chunk_files.clear();
        let input =
            if state.bytes == 0 { Ok(Box::new(io::empty()) as _) } else { self.disk.open_reader(&spool) };
        let saved = self.save_locked(&new, &expected, |chunks| {
            let mut input = input.map_err(|source| io_error("read", &spool, source))?;
            let length = usize::try_from(state.bytes).unwrap_or(usize::MAX);
            let append_state = |crc| crc32c::crc32c_combine(crc, state.crc, length);
            let header =
                format::encode_header_with(&meta, chunks, &new.log_metadata, state.bytes, append_state);
            let pieces = (0..length).step_by(SYNC_INTERVAL_BYTES).map(|offset| {
                let mut piece = vec![0; SYNC_INTERVAL_BYTES.min(length - offset)];
                input.read_exact(&mut piece).map(|()| piece)
            });
            let temporary = format::temporary_name(&name);
            self.try_write(&temporary, &name, std::iter::once(Ok(header)).chain(pieces))
                .map_err(|source| self.abandon_write(meta.shard, &temporary, &name, source))
        });
        // If this fails, the next snapshot removes the file.
        let _ = self.disk.remove(&spool);
        saved.map(drop)
    }
}

fn read_up_to(input: &mut impl Read, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(length);
    input.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use chat_entry::ids::{Lineage, Position};

    use super::*;
    use crate::{
        disk::{Disk, FileDisk, memory::MemoryDisk},
        snapshot::{NewChunk, SnapshotMeta},
    };

    const SHARD: ShardId = ShardId(1);
    const PIECE_BYTES: usize = 256 << 10;

    fn snapshot(index: u64, state_bytes: usize) -> NewSnapshot {
        let meta =
            SnapshotMeta { shard: SHARD, lineage: Lineage(1), index: Index(index), position: Position(1) };
        let state = (0..=250).collect::<Vec<u8>>().repeat(state_bytes / 251);
        NewSnapshot { log_metadata: vec![7], ..NewSnapshot::new(meta, state) }
    }

    fn file_names(disk: &dyn Disk) -> Vec<String> {
        disk.list().unwrap().into_iter().map(|file| file.name).collect()
    }

    #[test]
    fn a_snapshot_is_transferred_with_little_memory_even_if_it_is_replaced() {
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [from, to] =
            directories.each_ref().map(|directory| Arc::new(FileDisk::open(directory.path()).unwrap()));
        let (sender, receiver) = (SnapshotStore::new(from.clone()), SnapshotStore::new(to.clone()));
        sender.save(&snapshot(1, 8 << 20)).unwrap();
        let name = format::snapshot_name(SHARD, Index(1));
        let file = from.read(&name).unwrap();

        let allocations = allocation_counter::measure(|| {
            let (opened, mut reader) = sender.open_latest(SHARD).unwrap().unwrap();
            for index in [2, 3] {
                sender.save(&snapshot(index, 0)).unwrap();
            }
            let mut state = SpooledState::default();
            while reader.remaining_bytes() > 0 {
                receiver.spool_state(SHARD, &mut state, &reader.next_piece(PIECE_BYTES).unwrap()).unwrap();
            }
            receiver.receive_snapshot(opened, &state).unwrap();
        });
        assert!(allocations.bytes_max < 2 << 20, "{allocations:?}");
        assert!(from.read(&name).is_err() && to.read(&name).unwrap() == file);
        assert_eq!(file_names(&*to), [name]);
    }

    #[test]
    fn a_damaged_snapshot_is_skipped() {
        let disk = MemoryDisk::new();
        let store = SnapshotStore::new(Arc::new(disk.clone()));
        for index in [1, 2] {
            store.save(&snapshot(index, 251)).unwrap();
        }
        let name = format::snapshot_name(SHARD, Index(2));
        let file = disk.read(&name).unwrap();
        let latest = || store.open_latest(SHARD).unwrap().unwrap().0.meta.index;
        assert_eq!(latest(), Index(2));
        for at in 0..file.len() {
            disk.replace(&name, file[..at].to_vec());
            assert_eq!(latest(), Index(1), "truncated to {at} bytes");
            disk.replace(&name, file.clone());
            disk.flip_bit(&name, 8 * at as u64);
            assert_eq!(latest(), Index(1), "byte {at}");
        }
        disk.replace(&name, [&file[..], &[0]].concat());
        assert_eq!(latest(), Index(1));
    }

    #[test]
    fn the_last_piece_of_a_damaged_chunk_is_withheld() {
        let disk = MemoryDisk::new();
        let store = SnapshotStore::new(Arc::new(disk.clone()));
        let chunk = NewChunk { first: Position(1), last: Position(1), bytes: vec![1; 20] };
        let stored = store.write_chunk(SHARD, &chunk).unwrap();
        disk.flip_bit(&format::chunk_name(SHARD, &stored), 0);
        let mut reader = store.open_chunk(SHARD, &stored).unwrap();
        reader.next_piece(10).unwrap();
        assert!(matches!(reader.next_piece(10), Err(SnapshotError::DamagedChunk { .. })));
    }

    #[test]
    fn an_abandoned_transfer_is_removed_once_it_is_obsolete() {
        let disk = MemoryDisk::new();
        let store = SnapshotStore::new(Arc::new(disk.clone()));
        store.register_incoming(SHARD, Index(2), std::iter::empty());
        store.spool_state(SHARD, &mut SpooledState::default(), b"text").unwrap();
        for (index, is_kept) in [(1, true), (2, false)] {
            store.save(&snapshot(index, 0)).unwrap();
            assert_eq!(file_names(&disk).contains(&format::spool_name(SHARD)), is_kept);
        }
    }
}
