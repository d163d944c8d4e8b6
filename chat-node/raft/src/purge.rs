//! Purges entries that snapshots cover, but not before slow members have them.
//!
//! A member that lacks a purged entry receives a snapshot. Its workers cannot skip entries, so it restarts, and all
//! its clients have to reconnect. Followers keep the entries as well, since any of them may lead next.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use chat_entry::ids::ShardId;
use openraft::{LogIdOptionExt, async_runtime::WatchReceiver};

use crate::{group::Group, messages::LogEnd, node::Node, types::LogId};

/// Nothing is kept for a member that makes no progress for so long: a single entry keeps all later files of the
/// write-ahead log.
const STANDSTILL_LIMIT: Duration = Duration::from_secs(30);

/// The purges that are not complete.
#[derive(Default)]
pub(crate) struct Purges(Mutex<BTreeMap<ShardId, Purge>>);

struct Purge {
    upto: LogId,
    /// Number of entries that were purged, and since when.
    done: u64,
    advanced_at: Duration,
}

impl Purge {
    /// The number of entries to purge now, if each member that is waited for has `received` of them.
    fn advance(&mut self, received: u64, now: Duration) -> u64 {
        if received > self.done {
            (self.done, self.advanced_at) = (received, now);
        }
        if self.is_complete() || now >= self.advanced_at + STANDSTILL_LIMIT {
            self.done = self.upto.index + 1;
        }
        self.done
    }

    fn is_complete(&self) -> bool {
        self.done > self.upto.index
    }
}

impl Purges {
    fn pending(&self) -> MutexGuard<'_, BTreeMap<ShardId, Purge>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes entries for [`Node::purge`]. Raft must know a snapshot that covers them.
    pub(crate) fn request(&self, shard: ShardId, upto: LogId, now: Duration) {
        let mut pending = self.pending();
        let purge = pending.entry(shard).or_insert(Purge { upto, done: 0, advanced_at: now });
        purge.upto = purge.upto.max(upto);
    }

    /// Whether the shard's log waits for a member, so that another snapshot would not shorten it.
    pub(crate) fn is_waiting(&self, shard: ShardId) -> bool {
        self.pending().contains_key(&shard)
    }
}

impl Node {
    /// Carries out the requested purges as far as no member needs the entries.
    pub(crate) async fn purge(&self) {
        for (group, upto) in self.due_purges() {
            // Fails only if the group has stopped, and then the node stops as well.
            let _ = group.raft.trigger().purge_log(upto).await;
        }
    }

    fn due_purges(&self) -> Vec<(&Group, u64)> {
        let mut pending = self.purges.pending();
        let mut due = Vec::new();
        if pending.is_empty() {
            return due;
        }
        let is_full = self.disk_health.is_full();
        let members = if is_full { Vec::new() } else { self.members_to_wait_for() };
        pending.retain(|shard, purge| {
            let shard = usize::from(shard.0);
            let group = &self.groups[shard];
            if is_full {
                group.log.submit_purge(purge.upto);
            }
            let received = members.iter().filter_map(|lengths| lengths.get(shard).copied()).min();
            let count = purge.advance(received.unwrap_or(u64::MAX), self.now());
            due.extend(count.checked_sub(1).map(|upto| (group, upto)));
            !purge.is_complete()
        });
        due
    }

    /// For each member that answers and can catch up: the number of entries that it has of each shard.
    fn members_to_wait_for(&self) -> Vec<Vec<u64>> {
        let lengths = |(member, ends): (u64, Vec<LogEnd>)| -> Vec<u64> {
            let of_group = |(group, end): (&Group, LogEnd)| acknowledged(group, member).unwrap_or(end.length);
            self.groups.iter().zip(ends).map(of_group).collect()
        };
        let can_catch_up = |lengths: &Vec<u64>| {
            let lacks = |(group, length): (&Group, &u64)| group.log.inspect(|log| log.bytes_from(*length));
            self.groups.iter().zip(lengths).map(lacks).sum::<usize>() <= self.settings.lag_limit_bytes
        };
        let answering = self.unsafe_recovery.reachable_members(self.now());
        answering.into_iter().map(lengths).filter(can_catch_up).collect()
    }
}

/// The number of entries that a member has acknowledged to this node as the leader. Replication continues from there.
fn acknowledged(group: &Group, member: u64) -> Option<u64> {
    Some(group.raft.metrics().borrow_watched().replication.as_ref()?.get(&member)?.next_index())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::log_id;

    #[test]
    fn a_purge_follows_a_slow_member_and_gives_up_one_that_stands_still() {
        let mut purge = Purge { upto: log_id(1, 99), done: 0, advanced_at: Duration::ZERO };
        for (second, received, purged) in [(0, 10, 10), (29, 20, 20), (58, 20, 20), (59, 20, 100)] {
            assert_eq!(purge.advance(received, Duration::from_secs(second)), purged, "at {second} s");
        }
    }
}
