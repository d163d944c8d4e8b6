//! Copies the history of a shard out of a running room, one chunk at a time.

use std::{io, sync::Arc};

use chat_catalog::Catalog;
use chat_log::snapshot::NewChunk;
use chat_state::{
    channels::{self, history::Retention},
    ids::{Position, ShardId},
};

use crate::{
    builder::write_tail,
    plan::Options,
    segment::check_catalog_reaches,
    store::{SegmentStore, TRIES},
};

/// Gives `out` the chunks with the messages of a snapshot, and returns their catalog. It may not list all of them: if a
/// compaction replaces a segment meanwhile, its successor is copied. Segments before the node's cutoff come from
/// another node.
pub fn export(
    (store, options): (&SegmentStore, Options),
    shard: ShardId,
    (snapshot, retention): (&channels::Snapshot, &Retention),
    mut out: impl FnMut(&NewChunk) -> io::Result<()>,
) -> io::Result<Catalog> {
    let (mut exported, stored) = (Catalog::default(), snapshot.stored_through());
    let (mut done, mut tries) = (Position(0), 0);
    'segments: while done < stored {
        let catalog = store.catalog(shard);
        check_catalog_reaches(&catalog, shard, stored).map_err(io::Error::other)?;
        let cutoff = catalog.cutoff.position.min(stored);
        let source = (done < cutoff).then(|| store.source(shard, (Position(done.0 + 1), cutoff)));
        let source = source.transpose().map_err(io::Error::other)?;
        let (catalog, end) = source.as_ref().map_or((&catalog, stored), |source| (&source.catalog, cutoff));
        let Some(segment) = catalog.between(done, end).next() else {
            done = end;
            continue;
        };
        for file in segment.chunks.iter().map(|chunk| chunk.file) {
            let read = match &source {
                Some(source) => store.read_chunk_of(source, shard, file),
                None => store.read_chunk(shard, file),
            };
            match read {
                Ok(bytes) => out(&NewChunk { first: file.first, last: file.last, bytes })?,
                Err(error) if tries < TRIES && store.was_replaced(&error).map_err(io::Error::other)? => {
                    tries += 1;
                    continue 'segments;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        (done, tries) = (segment.through, 0);
        exported.replace(Arc::unwrap_or_clone(segment));
    }
    exported.replace(write_tail(snapshot, retention, stored, options, |chunk| {
        out(&chunk).map(|()| chunk.reference())
    })?);
    Ok(exported)
}
