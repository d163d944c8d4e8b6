//! Reads a replica's history, and compares it with the plain lists. An answer is complete or an error.

use std::{ops::Range, sync::Arc};

use chat_history::{HistoryError, PendingSnapshot, SegmentStore};
use chat_log::{chunks::Chunks, disk::memory::MemoryDisk, snapshot::SnapshotStore};
use chat_state::{
    channels::{
        self, ChannelShard,
        history::{Anchor, Page, Query, Record},
    },
    ids::{ChannelId, Index, ShardId},
};

use super::{LIMITS, NodeHistory, OPTIONS, model::PlainHistory, reads::TIMEOUT};
use crate::{
    rng::Rng,
    violation::{Checker, Violation, ensure},
};

pub(crate) enum Failure {
    /// A fault may explain it.
    Unreadable(HistoryError),
    Wrong(Violation),
}

impl From<HistoryError> for Failure {
    fn from(error: HistoryError) -> Self {
        Self::Unreadable(error)
    }
}

impl From<Violation> for Failure {
    fn from(violation: Violation) -> Self {
        Self::Wrong(violation)
    }
}

/// In a settled room, every channel is readable and complete.
pub(crate) fn check_all(
    shards: &[ChannelShard],
    store: &SegmentStore,
    plain: &PlainHistory,
) -> Result<(), Violation> {
    let checked = shards.iter().try_for_each(|shard| {
        shard
            .channels()
            .try_for_each(|channel| whole(shard, channel.id, store, plain, shard.index()).map(drop))
    });
    checked.map_err(|failure| match failure {
        Failure::Unreadable(error) => Violation::new(Checker::Reading, error.to_string()),
        Failure::Wrong(violation) => violation,
    })
}

/// Reads all of a channel. The segments may lack what was removed up to the entry `compacted`.
fn whole(
    shard: &ChannelShard,
    channel: ChannelId,
    store: &SegmentStore,
    plain: &PlainHistory,
    compacted: Index,
) -> Result<Vec<Record>, Failure> {
    let read =
        store.answer(&Query::new([shard.history(channel)], Page::Latest(None), usize::MAX, u32::MAX))?;
    let mut shown = read.iter().map(|record| record.event.position).peekable();
    let stored = plain.of(channel).iter().filter(|stored| stored.event.position <= shard.position());
    for (position, gone_at) in stored.map(|stored| (stored.event.position, stored.gone_at)) {
        if shown.next_if_eq(&position).is_some() {
            // The replica may be in the middle of its last entry.
            let exists = gone_at.is_none_or(|at| at >= shard.index());
            ensure!(
                exists,
                Reading,
                "{channel:?} shows message {position}, which entry {gone_at:?} has removed"
            );
        } else {
            let is_gone = gone_at.is_some_and(|at| at <= compacted);
            ensure!(is_gone, Acknowledged, "{channel:?} lacks message {position} at entry {}", shard.index());
        }
    }
    ensure!(shown.peek().is_none(), Reading, "{channel:?} shows {:?} out of place", shown.peek());
    Ok(read)
}

/// A query of any form, and the part of all messages that answers it.
fn some_page(all: &[Record], limit: usize, rng: &mut Rng) -> (Page, Range<usize>) {
    let (len, [at, other]) = (all.len(), [(); 2].map(|()| rng.index(all.len())));
    let by_time = rng.one_in(2) && all.is_sorted_by(|one, next| one.event.time_ms < next.event.time_ms);
    let anchor = |nth: usize| {
        let Record { source, event, .. } = &all[nth];
        if by_time {
            Anchor::Time(event.time_ms)
        } else {
            Anchor::Message { source: *source, position: event.position }
        }
    };
    match rng.below(5) {
        0 => (Page::Before(anchor(at)), at.saturating_sub(limit)..at),
        1 => (Page::After(anchor(at)), at + 1..len.min(at + 1 + limit)),
        2 => (Page::Latest(Some(anchor(at))), (at + 1).max(len.saturating_sub(limit))..len),
        3 => {
            let start = at.saturating_sub(limit / 2).min(len.saturating_sub(limit));
            (Page::Around(anchor(at)), start..len.min(start + limit))
        }
        _ if at < other => (Page::Between(anchor(at), anchor(other)), at + 1..other.min(at + 1 + limit)),
        _ => {
            (Page::Between(anchor(at), anchor(other)), (other + 1).max(at.saturating_sub(limit)).min(at)..at)
        }
    }
}

impl NodeHistory {
    /// Checks one channel, and sometimes begins or ends a backup. `newest` is the room's last entry of the shard.
    pub(crate) fn audit(
        &mut self,
        shard: &ChannelShard,
        (plain, newest): (&PlainHistory, Index),
        rng: &mut Rng,
    ) -> Result<(), Failure> {
        match self.backup.take_if(|(of, _)| *of == shard.shard() && rng.one_in(2)) {
            Some((id, snapshot)) => self.check_backup(id, &snapshot, (plain, newest))?,
            None if self.backup.is_none() && rng.one_in(2) => {
                self.backup = Some((shard.shard(), shard.snapshot()));
            }
            None => {}
        }
        let channels: Vec<_> = shard.channels().map(|channel| channel.id).collect();
        if channels.is_empty() {
            return Ok(());
        }
        let (channel, catalog) = (*rng.pick(&channels), self.store.catalog(shard.shard()));
        // A replica that lags reads the segments of one that is ahead.
        let all = whole(shard, channel, &self.store, plain, newest)?;
        if all.is_empty() {
            return Ok(());
        }
        let limit = 1 + rng.index(12);
        let (page, part) = some_page(&all, limit, rng);
        let query = Query::new([shard.history(channel)], page, limit, u32::MAX);
        let read = match self.reads.failing(rng.below(6), || self.store.answer(&query)) {
            Err(HistoryError::Unavailable(reason)) if reason == TIMEOUT => return Ok(()),
            read => read?,
        };
        // The second read may come from another node, which has removed more.
        if catalog != self.store.catalog(shard.shard())
            || (!catalog.cutoff.is_none() && shard.index() < newest)
        {
            return Ok(());
        }
        let [read, expected] =
            [&read, &all[part]].map(|page| page.iter().map(|record| record.at).collect::<Vec<_>>());
        ensure!(read == expected, Reading, "{page:?} of {channel:?} has {read:?} instead of {expected:?}");
        Ok(())
    }

    /// Copies the segments, which may have been compacted since the snapshot, and restores them to an empty disk.
    fn check_backup(
        &self,
        id: ShardId,
        snapshot: &channels::Snapshot,
        (plain, newest): (&PlainHistory, Index),
    ) -> Result<(), Failure> {
        let Some(retention) = snapshot.retention() else { return Ok(()) };
        let disk = SnapshotStore::new(Arc::new(MemoryDisk::new()));
        let copied = chat_history::export((&self.store, OPTIONS), id, (snapshot, &retention), |chunk| {
            disk.write(id, chunk.clone()).map(drop).map_err(std::io::Error::other)
        });
        let catalog =
            copied.map_err(|error| error.downcast::<HistoryError>().expect("a disk in memory works"))?;
        let shard =
            ChannelShard::restore(&snapshot.encode_state(), [].into_iter()).expect("it was just encoded");
        let saved = disk.save(&PendingSnapshot::of_channels(&shard).restored(Some(catalog)));
        ensure!(saved.is_ok(), Recovery, "a backup of shard {id} cannot be restored: {saved:?}");
        let store = SegmentStore::new(Arc::new(disk), id.0, LIMITS);
        store.reload(id)?;
        shard.channels().try_for_each(|channel| whole(&shard, channel.id, &store, plain, newest).map(drop))
    }
}
