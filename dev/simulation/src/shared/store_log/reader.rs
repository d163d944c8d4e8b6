//! Simulates a chat node's reads from the store: following new entries, and fetching older entries for
//! lagging workers.

use std::sync::Arc;

use chat_log::shared::store::{Batch, StoreError, StoredEntry};
use chat_state::ids::{Incarnation, Index, ShardId};

use super::{MAX_READ, ReadCursor, ReaderState, StoreNodeLog, broken_off, unreachable};
use crate::{
    env::Env,
    reference::ReferenceReplica,
    shared::{client::full, store::Store},
    violation::{Violation, ensure},
};

/// Maximum delay before a node reads a new entry whose hint (wake-up notification) was lost. The manual
/// guarantees this bound.
const LOST_HINT_MS: u64 = 100;

#[derive(Clone, Copy)]
pub(super) struct HintWait {
    node: Incarnation,
    since_ms: u64,
    timeout_ms: u64,
}

impl StoreNodeLog {
    /// Records when the reader starts to wait for a hint (a notification of new entries). Fails if the wait
    /// leaves entries unread for too long.
    pub(super) fn follow_hint_wait(&mut self, now_ms: u64, store: &Store) -> Result<(), Violation> {
        if let Some((node, timeout)) = self.client.calls().hinted.take().filter(|_| !self.has_more) {
            let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
            self.hint_wait = Some(HintWait { node, since_ms: now_ms, timeout_ms });
        }
        if self.hint_wait.is_some_and(|wait| now_ms > wait.since_ms + LOST_HINT_MS) && self.is_behind(store) {
            ensure!(
                self.is_woken(now_ms, store),
                Hints,
                "node {} has unread entries and has waited too long for a hint",
                self.slot
            );
        }
        Ok(())
    }

    pub(super) fn is_woken(&self, now_ms: u64, store: &Store) -> bool {
        match self.hint_wait {
            Some(wait) => {
                now_ms - wait.since_ms >= wait.timeout_ms || store.hints.has_arrived(wait.node, now_ms)
            }
            None => self.is_behind(store),
        }
    }

    pub(super) fn read(
        &mut self,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        let Some(reply_to) = self.client.calls().read.take() else { return Ok(()) };
        let read = self.read_on(env, store, reference)?;
        if read.is_err() {
            self.reader = ReaderState::None;
        }
        self.has_more = self.is_behind(store);
        let is_by_timer =
            self.hint_wait.take().is_some_and(|wait| !store.hints.take(wait.node, env.now_ms()));
        self.reply(reply_to, read.map(|entries| Batch { entries, is_by_timer }), env);
        Ok(())
    }

    /// Advances the reader by one step: connecting, initializing, or reading new entries.
    ///
    /// The inner error is a store error to pass to the log. The outer error is an invariant violation.
    fn read_on(
        &mut self,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<Result<Vec<StoredEntry>, StoreError>, Violation> {
        let now = env.now_ms();
        let reachable = store.is_up() && !store.is_cut(self.slot, now);
        let no_entries = Ok(Ok(Vec::new()));
        match &self.reader {
            ReaderState::None if !reachable => Ok(Err(unreachable())),
            ReaderState::None => {
                self.reader = ReaderState::New {
                    process_id: store.process_id(),
                    epoch: self.epoch,
                    compared: false,
                    next: 0,
                };
                no_entries
            }
            ReaderState::New { process_id, .. } | ReaderState::Ready { process_id, .. }
                if !reachable || *process_id != store.process_id() =>
            {
                Ok(Err(broken_off()))
            }
            ReaderState::New { process_id, epoch, compared: false, .. } => {
                let (process_id, epoch) = (*process_id, *epoch);
                if let Err(error) = self.compare(env, store, reference)? {
                    return Ok(Err(error));
                }
                self.reader = ReaderState::New { process_id, epoch, compared: true, next: 0 };
                no_entries
            }
            ReaderState::New { process_id, epoch, next, .. } => {
                let (process_id, epoch, next) = (*process_id, *epoch, *next);
                let Some(lineage) = store.begin_lineage(ShardId(next), env, reference)? else {
                    return Ok(Err(full()));
                };
                self.lineages[usize::from(next)] = lineage;
                let next = next + 1;
                self.reader = if usize::from(next) < self.lineages.len() {
                    ReaderState::New { process_id, epoch, compared: true, next }
                } else {
                    self.verified = Some(process_id);
                    ReaderState::Ready { process_id, epoch }
                };
                no_entries
            }
            ReaderState::Ready { epoch, .. } if *epoch != self.epoch => {
                self.reader = ReaderState::None;
                no_entries
            }
            ReaderState::Ready { .. } => {
                let mut all = Vec::new();
                for (shard, cursor) in (0..).map(ShardId).zip(&mut self.after) {
                    self.has_missed_entries |= store.has_removed_behind(shard, cursor.index);
                    let limit = env.rng.index(MAX_READ + 1);
                    let found = store.entries_after(shard, cursor.index, limit, env, reference)?;
                    if let Some(last) = found.last() {
                        *cursor = ReadCursor { index: last.index, entry: Some(Arc::new(last.clone())) };
                    }
                    all.extend(found);
                }
                Ok(Ok(all))
            }
        }
    }

    /// Checks that the store still has the last entry that this node read from each shard, and that the entry
    /// is unchanged.
    fn compare(
        &mut self,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<Result<(), StoreError>, Violation> {
        for (shard, ReadCursor { index, entry: known }) in (0..).map(ShardId).zip(&mut self.after) {
            if *index == Index(0) {
                continue;
            }
            // The entry may have been compacted into a snapshot while the node was partitioned.
            self.has_missed_entries |= store.has_removed_behind(shard, Index(index.0 - 1));
            let found = store.entry_at(shard, *index, env, reference)?;
            match (found, &known) {
                (Some(found), None) => *known = Some(found),
                (Some(found), Some(known)) if found == *known => {}
                _ => {
                    let what = format!("the store has lost or changed entry {index} of shard {shard}");
                    return Ok(Err(StoreError::Fatal(what)));
                }
            }
        }
        Ok(Ok(()))
    }

    /// Completes the pending range read at `read_index`, which fetches entries for a lagging worker.
    pub(super) fn fetch(
        &mut self,
        read_index: usize,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        let now = env.now_ms();
        let (shard, after, reply_to) = self.client.calls().ranges.swap_remove(read_index);
        let result = match self.writer(store, now) {
            Ok(writer)
                if writer.process_id == store.process_id()
                    && store.is_up()
                    && !store.is_cut(self.slot, now) =>
            {
                self.has_missed_entries |= store.has_removed_behind(shard, after);
                let limit = 1 + env.rng.index(MAX_READ);
                Ok(store.entries_after(shard, after, limit, env, reference)?)
            }
            Ok(_) => {
                self.drop_writer(env, store);
                Err(broken_off())
            }
            Err(error) => Err(error),
        };
        env.note(format_args!("node {} fetches {shard}/{after} and on", self.slot));
        self.reply(reply_to, result, env);
        Ok(())
    }
}
