//! Exports a shard's history from a running room for a backup, one chunk at a time.

use std::{io, sync::Arc};

use chat_catalog::Catalog;
use chat_log::snapshot::NewChunk;
use chat_state::{
    channels::{self, history::Retention},
    ids::{Position, ShardId},
};

use crate::{
    builder::write_in_memory_messages,
    compaction_policy::SegmentOptions,
    segment::check_catalog_covers,
    store::{MAX_READ_RETRIES, SegmentStore},
};

/// Exports a snapshot's message history by passing each chunk to `out`. Returns the catalog that lists the
/// exported segments.
///
/// If a concurrent compaction replaces a segment, the replacement is exported instead. `out` may therefore
/// receive extra chunks that the catalog does not list.
///
/// Older segments that this node does not store are read from another node.
pub fn export(
    (store, options): (&SegmentStore, SegmentOptions),
    shard: ShardId,
    (snapshot, retention): (&channels::Snapshot, &Retention),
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
        for file in segment.chunks.iter().map(|chunk| chunk.file) {
            let read = match &remote {
                Some(source) => store.read_remote_chunk(source, shard, file),
                None => store.read_chunk(shard, file),
            };
            match read {
                Ok(bytes) => out(&NewChunk { first: file.first, last: file.last, bytes })?,
                Err(error)
                    if retries < MAX_READ_RETRIES
                        && store.is_retryable_or_mark_damaged(&error).map_err(io::Error::other)? =>
                {
                    retries += 1;
                    continue 'segments;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        exported_through = segment.through;
        retries = 0;
        exported.replace_segments(Arc::unwrap_or_clone(segment));
    }
    exported.replace_segments(write_in_memory_messages(snapshot, retention, stored, options, |chunk| {
        out(&chunk).map(|()| chunk.to_ref())
    })?);
    Ok(exported)
}
