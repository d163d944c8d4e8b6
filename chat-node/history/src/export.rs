//! Exports a shard's history from a running room for a backup, one chunk at a time.

use std::{io, sync::Arc};

use chat_catalog::{Catalog, segment::Segment};
use chat_log::snapshot::NewChunk;
use chat_state::{
    channels::{self, history::Retention},
    ids::{Position, ShardId},
};

use crate::{
    builder::write_in_memory_messages,
    compaction_policy::SegmentOptions,
    salvage::{Gap, Salvage, SalvageInput},
    segment::check_catalog_covers,
    store::{HistoryError, MAX_READ_RETRIES, SegmentStore},
};

/// Exports a snapshot's message history by passing each chunk to `out`. Returns the catalog that lists the
/// exported segments.
///
/// If a concurrent compaction replaces a segment, the replacement is exported instead. `out` may therefore
/// receive extra chunks that the catalog does not list.
///
/// Older segments that this node does not store are read from another node. So are the messages of a
/// damaged block. If no node can provide those messages, the export fails with
/// [`io::ErrorKind::InvalidData`].
pub fn export(
    history: (&SegmentStore, SegmentOptions),
    shard: ShardId,
    state: (&channels::Snapshot, &Retention),
    out: impl FnMut(&NewChunk) -> io::Result<()>,
) -> io::Result<Catalog> {
    export_segments(history, shard, state, None, out)
}

/// Like [`export`], but omits the damaged blocks that no node can provide, and appends them to `gaps`.
pub fn export_with_gaps(
    history: (&SegmentStore, SegmentOptions),
    shard: ShardId,
    state: (&channels::Snapshot, &Retention),
    gaps: &mut Vec<Gap>,
    out: impl FnMut(&NewChunk) -> io::Result<()>,
) -> io::Result<Catalog> {
    export_segments(history, shard, state, Some(gaps), out)
}

fn export_segments(
    (store, options): (&SegmentStore, SegmentOptions),
    shard: ShardId,
    (snapshot, retention): (&channels::Snapshot, &Retention),
    mut gaps: Option<&mut Vec<Gap>>,
    mut out: impl FnMut(&NewChunk) -> io::Result<()>,
) -> io::Result<Catalog> {
    let mut exported = Catalog::default();
    let stored = snapshot.stored_through();
    let mut exported_through = Position(0);
    let mut retries = 0;
    'segments: while exported_through < stored {
        let local_catalog = store.catalog(shard);
        check_catalog_covers(&local_catalog, shard, stored).map_err(io::Error::other)?;
        let cutoff = local_catalog.cutoff.position.min(stored);
        let remote = if exported_through < cutoff {
            let missing = (Position(exported_through.0 + 1), cutoff);
            Some(store.remote_source(shard, missing).map_err(io::Error::other)?)
        } else {
            None
        };
        let (catalog, end) = match &remote {
            Some(source) => (&source.catalog, cutoff),
            None => (&local_catalog, stored),
        };
        let Some(segment) = catalog.segments_between(exported_through, end).next() else {
            exported_through = end;
            continue;
        };
        let mut chunks = Vec::new();
        let mut segment_gaps = Vec::new();
        for chunk in &segment.chunks {
            let file = chunk.file;
            let read = match &remote {
                Some(source) => store.read_remote_chunk(source, shard, file),
                None => store.read_chunk(shard, file),
            };
            let error = match read {
                Ok(bytes) => {
                    out(&NewChunk { first: file.first, last: file.last, bytes })?;
                    chunks.push(chunk.clone());
                    continue;
                }
                Err(error) => error,
            };
            if retries < MAX_READ_RETRIES
                && store.is_retryable_or_mark_damaged(&error).map_err(io::Error::other)?
            {
                retries += 1;
                continue 'segments;
            }
            let is_outage =
                matches!(error, HistoryError::Unavailable(_)) && !store.damaged_chunks(shard).contains(&file);
            if is_outage {
                return Err(io::Error::other(error));
            }
            let storage = remote.as_ref().map_or(&store.chunks, |source| &source.chunks);
            let input = SalvageInput { store, shard, storage, segment: &segment, chunk, retention };
            let Ok(salvage) = Salvage::collect(input) else { return Err(io::Error::other(error)) };
            segment_gaps.extend(salvage.gap());
            if gaps.is_none() && !segment_gaps.is_empty() {
                return Err(io::Error::new(io::ErrorKind::InvalidData, error));
            }
            chunks.extend(salvage.rebuild(options, |new| out(&new).map(|()| new.to_ref()))?);
        }
        exported_through = segment.through;
        retries = 0;
        exported.replace_segments(Segment { chunks, ..Arc::unwrap_or_clone(segment) });
        if let Some(gaps) = &mut gaps {
            gaps.append(&mut segment_gaps);
        }
    }
    exported.replace_segments(write_in_memory_messages(snapshot, retention, stored, options, |chunk| {
        out(&chunk).map(|()| chunk.to_ref())
    })?);
    Ok(exported)
}
