//! Keeps the holdings that a node reports true to its disk: they never show more than a crash would leave.

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError},
    time::Duration,
};

use chat_catalog::{Catalog, Cutoff, Duty};
use chat_entry::ids::{Index, MemberId, ShardId};
use chat_log::snapshot::{NewSnapshot, SnapshotError, SnapshotStore};
use tokio::time;

use super::{
    import::complete_import,
    state::{Shard, State},
};
use crate::{
    messages::{Directive, Holding, Role},
    node::Node,
    snapshot_transfer::SnapshotReceiver,
    state_machine::LastIncluded,
    threads,
};

/// Time for which the offer of a snapshot waits for the leader's directive.
const DIRECTIVE_TIMEOUT: Duration = Duration::from_secs(5);
const DIRECTIVE_INTERVAL: Duration = Duration::from_millis(100);

impl State {
    /// Reads the catalogs and imports of a data directory with this many groups.
    pub(crate) fn read(
        store: &SnapshotStore,
        me: MemberId,
        groups: usize,
        is_on: bool,
    ) -> Result<Self, String> {
        let read = |id: ShardId| {
            let mut shard = Shard {
                has_import_file: !store.import(id).is_ok_and(|chunks| chunks.is_empty()),
                import: complete_import(store, id),
                ..Shard::default()
            };
            let catalog = Catalog::newest(store, id);
            shard.note(&catalog.map_err(|error| format!("cannot read the catalog of shard {id}: {error}"))?);
            Ok(shard)
        };
        let mut state = Self {
            me: me.0,
            now: Duration::ZERO,
            is_split: is_on,
            heard_split_at: None,
            free_bytes: store.free_bytes().unwrap_or(0),
            shards: (0..).map(ShardId).take(groups).map(read).collect::<Result<_, String>>()?,
            others: BTreeMap::new(),
        };
        state.is_split |= state.lacks_any();
        Ok(state)
    }

    /// Like [`Node::admit_snapshot`], for a received one with this cutoff, of which this node has `skipped` a part.
    fn admit_received(&mut self, shard: ShardId, cutoff: Cutoff, skipped: Cutoff) -> Result<(), String> {
        if skipped.position > self.shard(shard).skippable().position {
            return Err(SnapshotError::DropsNeededHistory { shard }.to_string());
        }
        // A node without the option copies the rest only once it knows that all fits.
        self.is_split |= !cutoff.is_none();
        self.shard_mut(shard).receiving = cutoff;
        Ok(())
    }
}

impl Shard {
    /// A member that is to hold its history need not get more of it.
    fn skippable(&self) -> Cutoff {
        let Holding { cutoff, end, .. } = self.holding();
        let is_whole_copy = cutoff.is_none() && !end.is_none();
        match self.directive {
            Some((_, Directive { role: Role::Release, mark, .. })) => mark,
            Some((_, Directive { role: Role::Hold, mark, .. })) if !is_whole_copy => mark,
            _ => Cutoff::default(),
        }
    }

    fn note(&mut self, catalog: &Catalog) {
        if catalog.index >= self.stored.0 {
            let end = Cutoff { position: catalog.through, lineage: catalog.lineage };
            let holding =
                Holding { cutoff: catalog.cutoff, end, bytes: catalog.bytes(), ..Holding::default() };
            self.stored = (catalog.index, holding);
        }
    }
}

impl Node {
    /// To be called before this node saves a snapshot. The directive may have changed since it was prepared.
    pub(crate) fn admit_snapshot(&self, new: &NewSnapshot) -> Result<Option<Catalog>, SnapshotError> {
        let first = new.new_chunks.first().filter(|chunk| chunk.reference().is_catalog());
        let Some(catalog) = first.and_then(|chunk| Catalog::decode(&chunk.bytes).ok()) else {
            return Ok(None);
        };
        let (shard, mut state) = (new.meta.shard, self.history());
        let released =
            if let Duty::Release(mark) = self.duty_by(&state, shard) { mark } else { Cutoff::default() };
        let own = state.shard_mut(shard);
        if catalog.cutoff.position > own.holding().cutoff.max(released).position {
            return Err(SnapshotError::DropsNeededHistory { shard });
        }
        own.saving = own.saving.max(catalog.cutoff);
        Ok(Some(catalog))
    }

    pub(crate) async fn snapshot_saved(&self, shard: ShardId, catalog: &Catalog) {
        let ends_import = {
            let mut state = self.history();
            let own = state.shard_mut(shard);
            own.note(catalog);
            own.saving = Cutoff::default();
            let is_useless = own.has_import_file
                && !own.import.as_ref().is_some_and(|import| import.precedes(catalog.cutoff));
            is_useless && state.is_readable(shard)
        };
        let store = self.snapshots.clone();
        if ends_import
            && let Some(Ok(())) = threads::run(&*self.settings.threads, move || store.end_import(shard)).await
        {
            let mut state = self.history();
            let own = state.shard_mut(shard);
            (own.has_import_file, own.import) = (false, None);
        }
    }

    /// The history that this node leaves out of a snapshot that it is offered. A new member of a large room could not
    /// store all, and would serve late. It copies its own shards afterwards.
    pub(crate) async fn history_to_skip(&self, shard: ShardId) -> Result<Cutoff, String> {
        let waiting = async {
            loop {
                if let Some(cutoff) = self.skippable(&self.history(), shard) {
                    return cutoff;
                }
                time::sleep(DIRECTIVE_INTERVAL).await;
            }
        };
        let cutoff = time::timeout(DIRECTIVE_TIMEOUT, waiting).await;
        cutoff.map_err(|_| "this node does not know yet which history it is to keep".to_owned())
    }

    /// `None` while that is unknown.
    fn skippable(&self, state: &State, shard: ShardId) -> Option<Cutoff> {
        if self.group(shard).is_none() || !state.is_room_split() || self.votes_in(shard) {
            return Some(Cutoff::default());
        }
        let own = state.shard(shard);
        own.directive.filter(|(at, _)| state.is_fresh(*at)).map(|_| own.skippable())
    }

    /// Saves the snapshot that a member has sent. It is one piece of work, which a lost connection cannot end halfway.
    pub(crate) async fn save_received(
        &self,
        from: MemberId,
        shard: ShardId,
    ) -> Result<(Index, LastIncluded), String> {
        let (store, shared) = (self.snapshots.clone(), Arc::clone(&self.history));
        let save = move |receiver: &mut SnapshotReceiver| {
            let Some((cutoff, skipped)) = receiver.cutoffs() else { return receiver.complete(from) };
            let state = || shared.lock().unwrap_or_else(PoisonError::into_inner);
            state().admit_received(shard, cutoff, skipped)?;
            let saved = receiver.complete(from);
            if let Ok(catalog) = Catalog::newest(&store, shard) {
                let mut state = state();
                state.shard_mut(shard).note(&catalog);
                state.shard_mut(shard).receiving = Cutoff::default();
            }
            saved
        };
        self.with_snapshot_receiver(shard, save).await
    }

    /// A snapshot may be on the disk although saving it has failed.
    pub(crate) async fn snapshot_failed(&self, shard: ShardId) {
        let store = self.snapshots.clone();
        if let Some(Ok(catalog)) =
            threads::run(&*self.settings.threads, move || Catalog::newest(&store, shard)).await
        {
            let mut state = self.history();
            // It may not be durable, so it must not add to the holding.
            state.shard_mut(shard).saving = catalog.cutoff;
        }
    }
}
