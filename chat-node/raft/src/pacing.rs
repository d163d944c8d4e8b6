//! Decides when the leader of a busy shard sends appends to each member. Waking a node costs more than applying an entry.
//!
//! - A voter gets every entry at once. The news that it is committed rides on the next append.
//! - A learner gets entries in batches.
//! - A member that a proposal's *hint* names, because a client there reads it, gets both as soon as it is committed.
//!
//! Every beat of the timer releases everything, so a missing hint delays a message by one beat. Raft builds an append only
//! when it is asked for one: nothing is dropped or reordered, and it sees merely a slow network.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Poll, Waker, ready},
};

use futures::{Stream, StreamExt, stream};
use openraft::{EntryPayload, LogIdOptionExt, raft::AppendEntriesRequest};

use crate::types::{Entry, TypeConfig};

/// Proposals with hints within one beat from which appends wait.
const BUSY_PROPOSALS: u32 = 2;
/// A learner never waits for more entries, so it stays caught up.
const MAX_HELD_ENTRIES: u64 = 64;
/// Lazy appends in a row. Their answers are outstanding, and must not fill the pipeline.
const MAX_LAZY: u32 = 24;
/// Heartbeats and probes are streams with fewer appends than this, and never wait.
const UNPACED_APPENDS: u64 = 2;

/// Whether anybody waits for the answer to an append, and so for the flush of its entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Urgency {
    #[default]
    Prompt,
    /// They may wait for the next prompt ones.
    Lazy,
}

/// The pacing of one group. Clones share it.
#[derive(Clone, Default)]
pub struct Pacing(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Number of entries in the log.
    length: u64,
    learners: BTreeSet<u64>,
    /// Proposals with hints before the last beat, and since.
    hinted: [u32; 2],
    members: BTreeMap<u64, Member>,
}

#[derive(Default)]
struct Member {
    /// The next append may leave.
    release: Option<Urgency>,
    waker: Option<Waker>,
}

impl Member {
    fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    fn release(&mut self, urgency: Urgency) {
        self.release = Some(urgency);
        self.wake();
    }
}

impl Pacing {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn appended(&self, entries: &[Entry]) {
        let mut state = self.state();
        for entry in entries {
            state.length = entry.log_id.index + 1;
            // A new leader or membership: any member may be a voter now.
            if !matches!(entry.payload, EntryPayload::Normal(_)) {
                (state.learners, state.hinted) = Default::default();
            }
        }
        state.members.values_mut().for_each(Member::wake);
    }

    /// A proposal with a hint for these members is committed.
    pub(crate) fn release(&self, members: &[u64]) {
        let mut state = self.state();
        state.hinted[1] = state.hinted[1].saturating_add(1);
        let named = state.members.iter_mut().filter(|(id, _)| members.contains(id));
        named.for_each(|(_, member)| member.release(Urgency::Lazy));
    }

    pub(crate) fn release_all(&self) {
        self.state().members.values_mut().for_each(|member| member.release(Urgency::Prompt));
    }

    /// Whether appends may be waiting for the next beat.
    pub(crate) fn may_hold(&self) -> bool {
        self.state().hinted != [0, 0]
    }

    /// To be called at each beat. `learners` is asked only in a busy shard.
    pub(crate) fn beat(&self, learners: impl FnOnce() -> BTreeSet<u64>) {
        self.release_all();
        let mut state = self.state();
        state.hinted = [state.hinted[1], 0];
        state.learners = if state.hinted[0] > 0 { learners() } else { BTreeSet::new() };
    }

    /// Takes Raft's appends for a member when they are due.
    pub(crate) fn pace(
        &self,
        id: u64,
        mut appends: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    ) -> impl Stream<Item = (AppendEntriesRequest<TypeConfig>, Urgency)> {
        let (mut taken, mut sent_length, mut is_behind, mut lazy) = (0, 0, false, 0);
        stream::poll_fn(move |context| {
            let is_paced = taken >= UNPACED_APPENDS;
            if is_paced && !is_behind && !self.state().is_due(id, sent_length, context.waker()) {
                return Poll::Pending;
            }
            let Some(append) = ready!(appends.poll_next_unpin(context)) else { return Poll::Ready(None) };
            let mut state = self.state();
            (taken, sent_length) = (taken + 1, append.last_log_id().next_index());
            // The size of an append is limited.
            is_behind = sent_length < append.leader_commit.next_index();
            let release =
                state.members.get_mut(&id).filter(|_| is_paced).and_then(|member| member.release.take());
            let is_awaited = !append.entries.is_empty() && !state.learners.contains(&id);
            let urgency = release.filter(|_| state.is_busy() && !is_awaited && !is_behind && lazy < MAX_LAZY);
            lazy = if urgency == Some(Urgency::Lazy) { lazy + 1 } else { 0 };
            Poll::Ready(Some((append, urgency.unwrap_or_default())))
        })
    }
}

impl State {
    fn is_busy(&self) -> bool {
        self.hinted.iter().any(|count| *count >= BUSY_PROPOSALS)
    }

    /// Whether a member that was sent so many entries gets an append now. Otherwise the waker is called when it may.
    fn is_due(&mut self, id: u64, sent_length: u64, waker: &Waker) -> bool {
        let may_lack = if self.learners.contains(&id) { MAX_HELD_ENTRIES } else { 0 };
        let is_due = !self.is_busy() || self.length > sent_length + may_lack;
        let member = self.members.entry(id).or_default();
        member.waker = (!is_due && member.release.is_none()).then(|| waker.clone());
        member.waker.is_none()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::{record::log_id, types::Vote};

    const VOTER: u64 = 2;
    const LEARNER: u64 = 3;

    /// A busy shard.
    fn pacing() -> Pacing {
        let pacing = Pacing::default();
        pacing.state().length = 1;
        (0..BUSY_PROPOSALS).for_each(|_| pacing.release(&[]));
        pacing.beat(|| [LEARNER].into());
        pacing
    }

    /// Takes the next append for a member if it is due. Raft always has one, which reaches to the end of the log.
    fn sender(pacing: &Pacing, id: u64) -> impl FnMut() -> Option<Urgency> {
        let appends = stream::repeat_with(|| AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: vec![Entry {
                log_id: log_id(1, pacing.state().length - 1),
                payload: EntryPayload::Blank,
            }],
            leader_commit: None,
        });
        let mut paced = Box::pin(pacing.pace(id, appends));
        let mut next = move || paced.next().now_or_never().flatten().map(|(_, urgency)| urgency);
        (0..UNPACED_APPENDS).for_each(|_| assert_eq!(next(), Some(Urgency::Prompt)));
        next
    }

    #[test]
    fn a_voter_gets_each_entry_at_once_and_a_learner_with_a_hint_or_a_beat() {
        let pacing = pacing();
        let (mut voter, mut learner) = (sender(&pacing, VOTER), sender(&pacing, LEARNER));
        pacing.state().length += 1;
        assert_eq!((voter(), voter(), learner()), (Some(Urgency::Prompt), None, None));
        pacing.release(&[LEARNER]);
        assert_eq!((voter(), learner(), learner()), (None, Some(Urgency::Lazy), None));
        pacing.release(&[VOTER]);
        pacing.state().length += 1;
        assert_eq!(voter(), Some(Urgency::Prompt), "a commit waits for this flush");
        pacing.beat(|| [LEARNER].into());
        assert_eq!((learner(), learner()), (Some(Urgency::Prompt), None));
    }

    #[test]
    fn a_learner_waits_neither_in_a_flood_nor_in_a_quiet_shard() {
        let pacing = pacing();
        let mut learner = sender(&pacing, LEARNER);
        pacing.state().length += MAX_HELD_ENTRIES + 1;
        assert_eq!((learner(), learner()), (Some(Urgency::Prompt), None));
        pacing.beat(|| [LEARNER].into());
        assert_eq!((learner(), learner()), (Some(Urgency::Prompt), Some(Urgency::Prompt)));
    }
}
