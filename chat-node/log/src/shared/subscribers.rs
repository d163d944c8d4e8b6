//! The workers of this node that subscribe to a shared log. They get entries live as they are read,
//! or from the store when they are behind.

use std::{collections::BTreeMap, sync::Arc};

use chat_entry::{
    entry::Entry,
    ids::{Index, ShardId},
};

use super::store::Extent;
use crate::{
    log::{CommittedBatch, Delivery, SubscribeError},
    subscriber::{self, Sender, Subscriber, SubscriberId},
};

/// A worker processes so much within milliseconds, also on a busy host.
const SMALL_BACKLOG_BYTES: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Subscribers {
    all: BTreeMap<SubscriberId, Subscription>,
    last: u64,
}

struct Subscription {
    sender: Sender,
    progress: Progress,
}

enum Progress {
    /// Receives each batch as it is read.
    Live,
    /// Has received everything up to these entries, the directory's first; the rest comes from the
    /// store. Shards that have caught up are live already: a moment in which nothing is missing in any
    /// shard may never come while others write.
    Behind { after: Vec<Index>, reading: Option<Reading> },
}

/// A shard of which older entries are being read from the store for a subscriber.
struct Reading {
    shard: ShardId,
    /// Entries that were appended meanwhile, without a gap. They follow what is being read.
    appended: Vec<(ShardId, Arc<Entry>)>,
    bytes: usize,
}

/// A read from the store for a subscriber that is behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchUpRead {
    pub(super) subscriber: SubscriberId,
    pub shard: ShardId,
    pub after: Index,
}

impl Subscribers {
    /// Adds a subscriber that starts at these entries. `extents` and `read` limit what is
    /// available.
    pub(super) fn subscribe(
        &mut self,
        from: &BTreeMap<ShardId, Index>,
        extents: &[Extent],
        read: impl Fn(ShardId) -> Index,
        on_drained: impl Fn() + Send + Sync + 'static,
    ) -> Result<Subscriber, SubscribeError> {
        let mut after: Vec<Index> =
            extents.iter().map(|extent| Index(extent.first.0.saturating_sub(1))).collect();
        for (shard, wanted) in from {
            let Some(extent) = extents.get(usize::from(shard.0)) else {
                return Err(SubscribeError::NoSuchShard { shard: *shard });
            };
            let last = read(*shard);
            if *wanted < extent.first {
                return Err(SubscribeError::Compacted {
                    shard: *shard,
                    wanted: *wanted,
                    oldest: extent.first,
                });
            }
            if wanted.0 > last.0 + 1 {
                return Err(SubscribeError::BeyondEnd { shard: *shard, wanted: *wanted, last });
            }
            after[usize::from(shard.0)] = Index(wanted.0 - 1);
        }
        self.last += 1;
        let id = SubscriberId(self.last);
        let (sender, subscriber) = subscriber::channel(id, on_drained);
        self.all.insert(id, Subscription { sender, progress: Progress::Behind { after, reading: None } });
        Ok(subscriber)
    }

    /// Delivers entries that were just read; `before` is the last entry of each shard before them.
    pub(super) fn deliver(
        &mut self,
        batch: &CommittedBatch,
        bytes: usize,
        before: &[Index],
        most_bytes: usize,
    ) {
        self.all.retain(|_, subscription| {
            if let Progress::Behind { after, reading } = &mut subscription.progress
                && subscription.sender.backlog() <= most_bytes
            {
                // The weights of the single entries are not known.
                let share = |entries: usize| bytes * entries / batch.len();
                let live = take_live(batch, after, reading.as_mut(), most_bytes, share);
                let weight = share(live.len());
                if !live.is_empty() {
                    return subscription.sender.send(Delivery::Committed(live.into()), weight).is_ok();
                }
            }
            if let Progress::Live = subscription.progress {
                if subscription.sender.backlog() > most_bytes {
                    #[cfg(feature = "mutations")]
                    if chat_entry::known_bugs::is_active(
                        chat_entry::known_bugs::Mutation::LaggingMissesEntries,
                    ) {
                        return !subscription.sender.is_closed();
                    }
                    subscription.progress = Progress::Behind { after: before.to_vec(), reading: None };
                } else {
                    return subscription.sender.send(Delivery::Committed(Arc::clone(batch)), bytes).is_ok();
                }
            }
            !subscription.sender.is_closed()
        });
    }

    /// Whether a subscriber has yet to process more than a moment's worth of entries, as of the last call of
    /// [`Self::catch_up_reads`]. `on_drained` is called once those that wait for it are processed.
    pub(super) fn is_any_behind(&self) -> bool {
        self.all.values().any(|Subscription { sender, progress }| {
            matches!(progress, Progress::Behind { .. })
                || (sender.backlog() > SMALL_BACKLOG_BYTES && sender.notify_when_drained())
        })
    }

    /// The reads that subscribers need to catch up; `read` is the last available entry of each
    /// shard.
    pub(super) fn catch_up_reads(&mut self, read: &[Index], most_bytes: usize) -> Vec<CatchUpRead> {
        let mut wanted = Vec::new();
        for (id, subscription) in &mut self.all {
            let Progress::Behind { after, reading } = &mut subscription.progress else { continue };
            if reading.is_some() {
                continue;
            }
            let missing = (0_u16..).zip(after.iter().zip(read)).find(|(_, (after, read))| after < read);
            let Some((shard, (after, _))) = missing else {
                subscription.progress = Progress::Live;
                continue;
            };
            if subscription.sender.backlog() > most_bytes && subscription.sender.notify_when_drained() {
                continue;
            }
            let shard = ShardId(shard);
            wanted.push(CatchUpRead { subscriber: *id, shard, after: *after });
            *reading = Some(Reading { shard, appended: Vec::new(), bytes: 0 });
        }
        wanted
    }

    /// Delivers the result of a read; `None` means that it failed and will be repeated.
    pub(super) fn on_catch_up_read(&mut self, wanted: CatchUpRead, batch: Option<(CommittedBatch, usize)>) {
        let Some(subscription) = self.all.get_mut(&wanted.subscriber) else { return };
        let Progress::Behind { after, reading } = &mut subscription.progress else { return };
        let reading = reading.take();
        let (Some((batch, bytes)), Some(reading)) = (batch, reading) else { return };
        let Some((shard, last)) = batch.last() else { return };
        let last_read = &mut after[usize::from(shard.0)];
        *last_read = last.index;
        let mut appended = reading.appended;
        appended.retain(|(_, entry)| entry.index > *last_read);
        let mut sent = subscription.sender.send(Delivery::Committed(Arc::clone(&batch)), bytes);
        // Otherwise there was more to read than fits into one answer.
        if let [(_, first), .., (_, last)] | [(_, first @ last)] = &appended[..]
            && first.index.0 == last_read.0 + 1
        {
            *last_read = last.index;
            sent = subscription.sender.send(Delivery::Committed(appended.into()), reading.bytes);
        }
        if sent.is_err() {
            self.all.remove(&wanted.subscriber);
        }
    }

    pub(super) fn send_to(&self, subscriber: SubscriberId, delivery: Delivery, bytes: usize) {
        if let Some(subscription) = self.all.get(&subscriber) {
            // If the subscriber was dropped, its sessions ended with it.
            let _ = subscription.sender.send(delivery, bytes);
        }
    }

    pub(super) fn broadcast(&self, delivery: &Delivery) {
        for subscription in self.all.values() {
            let _ = subscription.sender.send(delivery.clone(), 0);
        }
    }
}

/// Returns the entries of a batch that a subscriber can receive at once although it is behind in other
/// shards. Keeps those of the shard that is being read for it.
fn take_live(
    batch: &CommittedBatch,
    after: &mut [Index],
    mut reading: Option<&mut Reading>,
    most_bytes: usize,
    share: impl Fn(usize) -> usize,
) -> Vec<(ShardId, Arc<Entry>)> {
    let mut live = Vec::new();
    for (shard, entry) in batch.iter() {
        let follows = |last: Index| last.0 + 1 == entry.index.0;
        if let Some(reading) = reading.as_mut().filter(|reading| reading.shard == *shard) {
            let is_next = reading.appended.last().is_none_or(|(_, last)| follows(last.index));
            if is_next && reading.bytes <= most_bytes {
                reading.appended.push((*shard, Arc::clone(entry)));
                reading.bytes += share(1);
            }
        } else if follows(after[usize::from(shard.0)]) {
            after[usize::from(shard.0)] = entry.index;
            live.push((*shard, Arc::clone(entry)));
        }
    }
    live
}
