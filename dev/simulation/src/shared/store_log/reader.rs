//! How a node reads from the store: new entries, and those that its lagging workers missed.

use std::sync::Arc;

use chat_log::shared::store::{Batch, StoreError, StoredEntry};
use chat_state::ids::{Incarnation, Index, ShardId};

use super::{MAX_READ, ReaderState, StoreNodeLog, broken_off, unreachable};
use crate::{
    env::Env,
    reference::ReferenceReplica,
    shared::{client::full, store::Store},
    violation::{Violation, ensure},
};

/// The delay that the manual promises for an entry whose hint is lost.
const LOST_HINT_MS: u64 = 100;

#[derive(Clone, Copy)]
pub(super) struct HintWait {
    node: Incarnation,
    since_ms: u64,
    timeout_ms: u64,
}

impl StoreNodeLog {
    /// Notices that the reader waits for a hint, and checks that it does not leave entries unread for too long.
    pub(super) fn follow_hint_wait(&mut self, now_ms: u64, store: &Store) -> Result<(), Violation> {
        if let Some((node, timeout)) = self.client.calls().hinted.take().filter(|_| !self.has_more) {
            let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
            self.hint_wait = Some(HintWait { node, since_ms: now_ms, timeout_ms });
        }
        if self.hint_wait.is_some_and(|wait| now_ms > wait.since_ms + LOST_HINT_MS) && self.is_behind(store) {
            ensure!(self.is_woken(now_ms, store), Hints, "node {} still waits for a hint", self.slot);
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
        let Some(answer) = self.client.calls().read.take() else { return Ok(()) };
        let read = self.read_on(env, store, reference)?;
        if read.is_err() {
            self.reader = ReaderState::None;
        }
        self.has_more = self.is_behind(store);
        let is_by_timer =
            self.hint_wait.take().is_some_and(|wait| !store.hints.take(wait.node, env.now_ms()));
        self.reply(answer, read.map(|entries| Batch { entries, is_by_timer }), env);
        Ok(())
    }

    /// Takes the reader's next step.
    fn read_on(
        &mut self,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<Result<Vec<StoredEntry>, StoreError>, Violation> {
        let now = env.now_ms();
        let reachable = store.is_up() && !store.is_cut(self.slot, now);
        let nothing = Ok(Ok(Vec::new()));
        match &self.reader {
            ReaderState::None if !reachable => Ok(Err(unreachable())),
            ReaderState::None => {
                self.reader =
                    ReaderState::New { run: store.run(), epoch: self.epoch, compared: false, next: 0 };
                nothing
            }
            ReaderState::New { run, .. } | ReaderState::Ready { run, .. }
                if !reachable || *run != store.run() =>
            {
                Ok(Err(broken_off()))
            }
            ReaderState::New { run, epoch, compared: false, .. } => {
                let (run, epoch) = (*run, *epoch);
                if let Err(error) = self.compare(env, store, reference)? {
                    return Ok(Err(error));
                }
                self.reader = ReaderState::New { run, epoch, compared: true, next: 0 };
                nothing
            }
            ReaderState::New { run, epoch, next, .. } => {
                let (run, epoch, next) = (*run, *epoch, *next);
                let Some(lineage) = store.begin_lineage(ShardId(next), env, reference)? else {
                    return Ok(Err(full()));
                };
                self.lineages[usize::from(next)] = lineage;
                let next = next + 1;
                self.reader = if usize::from(next) < self.lineages.len() {
                    ReaderState::New { run, epoch, compared: true, next }
                } else {
                    self.verified = Some(run);
                    ReaderState::Ready { run, epoch }
                };
                nothing
            }
            ReaderState::Ready { epoch, .. } if *epoch != self.epoch => {
                self.reader = ReaderState::None;
                nothing
            }
            ReaderState::Ready { .. } => {
                let mut all = Vec::new();
                for (shard, (after, known)) in (0..).map(ShardId).zip(&mut self.after) {
                    self.has_missed_entries |= store.has_removed_behind(shard, *after);
                    let most = env.rng.index(MAX_READ + 1);
                    let found = store.entries_after(shard, *after, most, env, reference)?;
                    if let Some(last) = found.last() {
                        (*after, *known) = (last.index, Some(Arc::new(last.clone())));
                    }
                    all.extend(found);
                }
                Ok(Ok(all))
            }
        }
    }

    /// Checks that the store still holds the last entry that this node has read of each shard,
    /// unchanged.
    fn compare(
        &mut self,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<Result<(), StoreError>, Violation> {
        for (shard, (index, known)) in (0..).map(ShardId).zip(&mut self.after) {
            if *index == Index(0) {
                continue;
            }
            // Snapshots may have replaced it while the node was cut off.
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

    /// Reads entries for a worker that lags behind.
    pub(super) fn fetch(
        &mut self,
        at: usize,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        let now = env.now_ms();
        let (shard, after, answer) = self.client.calls().ranges.swap_remove(at);
        let result = match self.writer(store, now) {
            Ok((_, run)) if run == store.run() && store.is_up() && !store.is_cut(self.slot, now) => {
                self.has_missed_entries |= store.has_removed_behind(shard, after);
                let most = 1 + env.rng.index(MAX_READ);
                Ok(store.entries_after(shard, after, most, env, reference)?)
            }
            Ok(_) => {
                self.drop_writer(env, store);
                Err(broken_off())
            }
            Err(error) => Err(error),
        };
        env.note(format_args!("node {} fetches {shard}/{after} and on", self.slot));
        self.reply(answer, result, env);
        Ok(())
    }
}
