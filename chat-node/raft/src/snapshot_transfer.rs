//! Transfers snapshots between nodes: first the chunks that the receiver lacks, then the state,
//! then the request to install it.
//!
//! Each node compacts history for itself, so two have few chunks in common. A receiver therefore asks for the catalog
//! first, keeps its own segments, and then asks only for those with later messages.

use std::time::Duration;

use chat_catalog::{Catalog, Cutoff};
use chat_entry::ids::{Index, MAX_COUNTER, MemberId, ShardId};
use chat_log::snapshot::{ChunkRef, Snapshot, SnapshotError, SnapshotStore};

use crate::{
    messages::{Answer, Request, SnapshotOffer, SnapshotPiece},
    state_machine::LastIncluded,
    threads::{self, Threads},
    types::Vote,
};

/// Size of a piece. Other messages are sent between two pieces.
const PIECE_BYTES: usize = 256 << 10;

/// Largest accepted state or chunk of a snapshot.
const MAX_SNAPSHOT_BYTES: u64 = 4 << 30;

/// Timeout of each request, apart from the time that the receiver's disk needs.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The slowest disk that can receive a snapshot. Each retry would begin from the start.
const MIN_DISK_BYTES_PER_SECOND: u64 = 1 << 20;

/// Sends the newest snapshot of a shard, which covers `index` or more. Returns the receiver's vote. `call` is given the
/// timeout of each request.
pub async fn send<F>(
    threads: &dyn Threads,
    store: &SnapshotStore,
    shard: ShardId,
    index: Index,
    vote: Vote,
    call: impl Fn(&Request, Duration) -> F,
) -> Result<Vote, String>
where
    F: Future<Output = Result<Answer, String>>,
{
    let loaded = read(threads, store, move |store| store.load(shard)).await?;
    let snapshot = loaded.map(|loaded| loaded.snapshot).ok_or("there is no snapshot to send")?;
    if snapshot.meta.index < index {
        return Err(format!("cannot read the snapshot at entry {index}, and the previous one is too old"));
    }
    let place = LastIncluded::of(&snapshot).map_err(|error| error.to_string())?.encode();
    let Snapshot { meta, state, chunks, .. } = snapshot;
    let offer = SnapshotOffer { meta, place, chunks, state_bytes: state.len() as u64 };
    // The receiver reads the chunks that it has.
    let timeout = disk_timeout(offer.chunks.iter().map(|chunk| chunk.bytes).sum());
    let (rounds, offer) =
        (1 + usize::from(catalog_of(&offer).is_some()), Request::SnapshotOffer(shard.0, offer));
    let pieces = async |chunk: Option<ChunkRef>, bytes: &[u8]| {
        for (piece, offset) in bytes.chunks(PIECE_BYTES).zip((0..).step_by(PIECE_BYTES)) {
            let piece = SnapshotPiece { chunk, offset, bytes: piece.to_vec().into() };
            // The last one of a chunk is answered when the chunk is on the disk.
            let timeout = disk_timeout(bytes.len() as u64);
            match call(&Request::SnapshotPiece(shard.0, piece), timeout).await? {
                Answer::Done => {}
                other => return Err(describe_unexpected(&other)),
            }
        }
        Ok(())
    };
    for _ in 0..rounds {
        let mut wanted = match call(&offer, timeout).await? {
            Answer::MissingChunks(wanted) => wanted,
            other => return Err(describe_unexpected(&other)),
        };
        // The newest first: they are the next that a compaction replaces.
        wanted.sort_by_key(|chunk| std::cmp::Reverse(chunk.last));
        for chunk in wanted {
            let bytes = read(threads, store, move |store| store.read_chunk(shard, &chunk)).await;
            let bytes = bytes.inspect_err(|_| store.suspect(shard, chunk))?;
            pieces(Some(chunk), &bytes).await?;
        }
    }
    pieces(None, &state).await?;
    match call(&Request::InstallSnapshot(shard.0, vote.into()), disk_timeout(state.len() as u64)).await? {
        Answer::SnapshotInstalled(vote) => Ok(vote.into()),
        other => Err(describe_unexpected(&other)),
    }
}

pub(crate) fn catalog_of(offer: &SnapshotOffer) -> Option<ChunkRef> {
    offer.chunks.first().copied().filter(ChunkRef::is_catalog)
}

/// Timeout of a request for which the receiver reads or writes this much.
fn disk_timeout(bytes: u64) -> Duration {
    ANSWER_TIMEOUT + Duration::from_secs(bytes / MIN_DISK_BYTES_PER_SECOND)
}

/// Reads from the disk in the background, so that Raft does not wait for it.
async fn read<T: Send + 'static>(
    threads: &dyn Threads,
    store: &SnapshotStore,
    read: impl FnOnce(&SnapshotStore) -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, String> {
    let store = store.clone();
    let read = threads::run(threads, move || read(&store)).await;
    read.unwrap_or(Err(SnapshotError::Stopped)).map_err(|error| error.to_string())
}

fn describe_unexpected(answer: &Answer) -> String {
    match answer {
        Answer::Failed(reason) => reason.clone(),
        other => format!("unexpected answer: {other:?}"),
    }
}

/// Receives the snapshots of a shard, one at a time.
pub struct SnapshotReceiver {
    store: SnapshotStore,
    shard: ShardId,
    incoming: Option<IncomingSnapshot>,
}

struct IncomingSnapshot {
    from: MemberId,
    offer: SnapshotOffer,
    /// The offered catalog with this node's own segments, once it has arrived.
    catalog: Option<Catalog>,
    /// The cutoff that this node has chosen, if any.
    skipped: Cutoff,
    /// The chunk that is being received, and its bytes so far.
    chunk: Option<(ChunkRef, Vec<u8>)>,
    state: Vec<u8>,
}

impl SnapshotReceiver {
    pub fn new(store: SnapshotStore, shard: ShardId) -> Self {
        Self { store, shard, incoming: None }
    }

    /// Starts to receive a snapshot, in place of an unfinished one. Returns the chunks that this
    /// node lacks, without the segments up to `skip`.
    pub fn receive_offer(
        &mut self,
        from: MemberId,
        offer: SnapshotOffer,
        skip: Cutoff,
    ) -> Result<Vec<ChunkRef>, String> {
        if offer.meta.shard != self.shard {
            return Err(format!(
                "a snapshot of shard {} was offered to shard {}",
                offer.meta.shard, self.shard
            ));
        }
        let mut parts = offer.chunks.iter().map(|chunk| chunk.bytes).chain([offer.state_bytes]);
        if let Some(bytes) = parts.find(|bytes| *bytes > MAX_SNAPSHOT_BYTES) {
            return Err(format!(
                "a part of the snapshot has {bytes} bytes, the limit is {MAX_SNAPSHOT_BYTES}"
            ));
        }
        let (store, shard) = (&self.store, self.shard);
        let own = catalog_of(&offer).and_then(|_| Catalog::newest(store, shard).ok());
        let own = own.unwrap_or_default();
        store.expect(shard, offer.meta.index, offer.chunks.iter().copied().chain(own.files()));
        let absent = |chunks: &[ChunkRef]| store.absent(shard, chunks).map_err(|error| error.to_string());
        let mut skipped = Cutoff::default();
        let (wanted, catalog) =
            match catalog_of(&offer).map(|file| (file, Catalog::read(store, shard, &file))) {
                None => (
                    offer
                        .chunks
                        .iter()
                        .copied()
                        .filter(|chunk| store.read_chunk(shard, chunk).is_err())
                        .collect(),
                    None,
                ),
                Some((file, Err(_))) => (vec![file], None),
                Some((_, Ok(offered))) => {
                    let is_whole = absent(&own.files())?.is_empty();
                    // If the sender lacks history too, an import has to fit to its cutoff.
                    let skip = if offered.cutoff.is_none() { skip } else { Cutoff::default() };
                    let mut catalog = if is_whole { offered.continuing(&own) } else { offered };
                    let before = catalog.cutoff;
                    catalog.release(skip);
                    if catalog.cutoff != before {
                        skipped = catalog.cutoff;
                    }
                    (
                        absent(&catalog.files())?
                            .into_iter()
                            .filter(|chunk| offer.chunks.contains(chunk))
                            .collect(),
                        Some(catalog),
                    )
                }
            };
        self.incoming =
            Some(IncomingSnapshot { from, offer, catalog, skipped, chunk: None, state: Vec::new() });
        Ok(wanted)
    }

    pub fn receive_piece(&mut self, from: MemberId, piece: SnapshotPiece) -> Result<(), String> {
        let incoming = self.incoming.as_mut().filter(|incoming| incoming.from == from);
        let IncomingSnapshot { offer, chunk, state, .. } = incoming.ok_or("no snapshot was offered")?;
        let SnapshotPiece { chunk: of, offset, bytes } = piece;
        let Some(of) = of else {
            return append_piece(state, offset, &bytes, offer.state_bytes);
        };
        if !offer.chunks.contains(&of) {
            return Err("the offered snapshot has no such chunk".to_owned());
        }
        let (_, so_far) = match chunk {
            Some(present) if present.0 == of => present,
            _ => chunk.insert((of, Vec::new())),
        };
        append_piece(so_far, offset, &bytes, of.bytes)?;
        if so_far.len() as u64 == of.bytes
            && let Some((of, bytes)) = chunk.take()
        {
            self.store.receive_chunk(self.shard, &of, bytes).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// The cutoff of the snapshot that is being received, and how far this node has chosen it. `None` without a catalog.
    pub(crate) fn cutoffs(&self) -> Option<(Cutoff, Cutoff)> {
        let incoming = self.incoming.as_ref()?;
        Some((incoming.catalog.as_ref()?.cutoff, incoming.skipped))
    }

    /// Saves a completely received snapshot. Returns its index and log position.
    pub fn complete(&mut self, from: MemberId) -> Result<(Index, LastIncluded), String> {
        let incoming = self.incoming.take().filter(|incoming| incoming.from == from);
        let IncomingSnapshot { mut offer, catalog, state, .. } = incoming.ok_or("no snapshot was offered")?;
        if state.len() as u64 != offer.state_bytes {
            return Err("the snapshot's state is incomplete".to_owned());
        }
        if let Some(catalog) = catalog {
            let (new, mut files) = (catalog.encode(), catalog.files());
            // The sender may have lost a chunk. This node finds that out, and repairs it.
            let absent = self.store.absent(self.shard, &files).map_err(|error| error.to_string())?;
            files.retain(|file| offer.chunks.contains(file) || !absent.contains(file));
            files.push(new.reference());
            self.store.expect(self.shard, offer.meta.index, files.iter().copied());
            self.store
                .receive_chunk(self.shard, &new.reference(), new.bytes)
                .map_err(|error| error.to_string())?;
            offer.chunks = files;
        }
        let SnapshotOffer { meta, place, chunks, .. } = offer;
        let snapshot = Snapshot { meta, state, chunks, place };
        let place = LastIncluded::of(&snapshot).map_err(|error| error.to_string())?;
        if meta.index.0.max(place.last.index) >= MAX_COUNTER {
            return Err("the snapshot's index is out of range".to_owned());
        }
        match self.store.receive(snapshot) {
            Ok(()) => Ok((meta.index, place)),
            // An earlier transfer saved the snapshot, but its install request or the answer to that
            // was lost. The present snapshot is as good, since snapshots hold committed entries
            // only.
            Err(SnapshotError::NotNewer { .. }) => {
                let present = self.store.load(self.shard).map_err(|error| error.to_string())?;
                let present = present.map(|loaded| loaded.snapshot);
                let present = present
                    .filter(|present| present.meta.index >= meta.index)
                    .ok_or("this node has a newer snapshot, but it is damaged: the next start removes it")?;
                let place = LastIncluded::of(&present).map_err(|error| error.to_string())?;
                Ok((present.meta.index, place))
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

fn append_piece(so_far: &mut Vec<u8>, offset: u64, bytes: &[u8], whole: u64) -> Result<(), String> {
    if so_far.len() as u64 != offset || offset + bytes.len() as u64 > whole {
        return Err("a piece of the snapshot does not follow the one before it".to_owned());
    }
    so_far.extend_from_slice(bytes);
    Ok(())
}
