//! The log of a single node, which stores all shards in one write-ahead log (WAL).
//!
//! It is synchronous and uses no threads, clock or randomness.

use std::{collections::BTreeMap, io, sync::Arc};

use chat_entry::{
    entry::{DecodeError, Entry, MAX_LINEAGE_ENTRY_BYTES, Proposal, find_new_lineage},
    ids::{Index, Lineage, ShardId},
    planted_bug,
};

use crate::{
    disk::{DirectoryLock, Disk},
    identity::{Identity, IdentityError},
    log::{ShardLogStatus, SubscribeError},
    snapshot::{LoadedSnapshot, NewSnapshot, Snapshot, SnapshotError, SnapshotStore},
    wal::{
        AppendError, Batch, Cursor, OpenMode, OwnedRecord, Reader, RecordKind, RecoveryReport, SpacePolicy,
        Wal, WalError, WalOptions,
    },
};

/// The Raft term recorded for all entries of a single-node log. A Raft log starts at a higher term.
const LOCAL_TERM: u64 = 0;

#[derive(Clone, Debug)]
pub struct LocalOptions {
    /// The expected identity of the log, with the configured room name and shard count.
    ///
    /// The member ID and lineage (log epoch number) are used only to initialize a new data directory.
    pub identity: Identity,
    pub segment_bytes: u64,
    pub disk_reserve_bytes: u64,
    pub essential_reserve_bytes: u64,
}

impl LocalOptions {
    pub fn new(identity: Identity) -> Self {
        let WalOptions { segment_bytes, disk_reserve_bytes, essential_reserve_bytes, .. } =
            WalOptions::new(0);
        Self { identity, segment_bytes, disk_reserve_bytes, essential_reserve_bytes }
    }

    fn wal_options(&self, log_id: u64) -> WalOptions {
        WalOptions {
            log_id,
            segment_bytes: self.segment_bytes,
            disk_reserve_bytes: self.disk_reserve_bytes,
            essential_reserve_bytes: self.essential_reserve_bytes,
        }
    }
}

pub struct LocalLog {
    disk: Arc<dyn Disk>,
    identity: Identity,
    wal: Wal,
    batch: Batch,
    snapshots: SnapshotStore,
    /// The latest known lineage of each shard. A lineage is an epoch number that increases whenever entries
    /// may have been lost.
    lineages: BTreeMap<ShardId, Lineage>,
    /// Size of the last batch that was rejected because the disk was full.
    rejected_batch_bytes: u64,
    _lock: Box<dyn DirectoryLock>,
}

/// The state recovered from a data directory when the log is opened.
pub struct Recovered {
    pub identity: Identity,
    /// The latest snapshot of each shard, or `None` for a shard without a snapshot.
    pub snapshots: BTreeMap<ShardId, Option<Snapshot>>,
    /// The log entries that follow the snapshots, in log order.
    ///
    /// The entries are read lazily from the WAL, so consume them before compaction can remove their segments.
    pub entries: Entries,
    pub report: RecoveryReport,
    /// Errors of damaged snapshots that were skipped in favor of older snapshots.
    pub skipped_snapshots: Vec<SnapshotError>,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot lock {location}: {source}")]
    Lock { location: String, source: io::Error },
    #[error(
        "{location} is in use by another process. Stop that process, or configure another data directory"
    )]
    InUse { location: String },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("entry {index} of shard {shard}: {source}")]
    Entry { shard: ShardId, index: Index, source: DecodeError },
    #[error("entry {index} of shard {shard} is stored with the wrong index {recorded}: the log is damaged")]
    Misnumbered { shard: ShardId, index: Index, recorded: Index },
    #[error(
        "the log of shard {shard} starts at entry {oldest}, but its newest usable snapshot ends at {snapshot}: the \
         entries between them are missing. Restore the data directory from a backup, or remove it and let the node \
         join as a new member{}", damaged.as_ref().map(|what| format!(" ({what})")).unwrap_or_default()
    )]
    Gap { shard: ShardId, oldest: Index, snapshot: Index, damaged: Option<Box<SnapshotError>> },
    #[error(
        "the snapshot of shard {shard} covers entries up to {snapshot}, but the log ends at {last}: its end was lost. \
         Restore the data directory from a backup, or remove it and let the node join as a new member"
    )]
    LogEndsBeforeSnapshot { shard: ShardId, snapshot: Index, last: Index },
    #[error("the log holds entries of shard {shard}, but the room has only {shards} shards")]
    UnknownShard { shard: ShardId, shards: u16 },
}

#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The disk is full. None of the proposals was committed, and none will be.
    #[error("the disk is full: free some space, or give the node a larger volume")]
    Full,
    /// The WAL failed. The outcome of the proposals is unknown, and the process must exit.
    #[error("{0}")]
    Fatal(#[source] WalError),
}

impl From<AppendError> for CommitError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Full => Self::Full,
            AppendError::Fatal(error) => Self::Fatal(error),
        }
    }
}

impl LocalLog {
    /// Locks the data directory and opens its log, creating the log if there is none. The recovered entries
    /// are read lazily.
    pub fn open(disk: Arc<dyn Disk>, options: &LocalOptions) -> Result<(Self, Recovered), OpenError> {
        let location = disk.location();
        let lock = disk.lock().map_err(|source| match source.kind() {
            io::ErrorKind::WouldBlock => OpenError::InUse { location: location.clone() },
            _ => OpenError::Lock { location: location.clone(), source },
        })?;
        options.identity.validate()?;
        let (identity, expect) = match Identity::read(&*disk)? {
            Some(found) => {
                found.check_against(&options.identity, &*disk)?;
                if found.cluster.is_some() {
                    return Err(IdentityError::BelongsToCluster { location }.into());
                }
                (found, OpenMode::Existing)
            }
            None => (options.identity.clone(), OpenMode::Create),
        };
        let snapshots = SnapshotStore::new(Arc::clone(&disk));
        if expect == OpenMode::Create {
            crate::restore::ensure_not_interrupted(&*disk)?;
            snapshots.ensure_no_snapshots()?;
        }
        let (wal, report) = Wal::open(Arc::clone(&disk), options.wal_options(identity.member.0), expect)?;
        if expect == OpenMode::Create {
            // The identity is written last, so that a data directory with an identity always has a log.
            identity.write(&*disk)?;
        }
        snapshots.remove_temporary_files()?;
        let mut log = Self {
            disk,
            identity,
            wal,
            batch: Batch::default(),
            snapshots,
            lineages: BTreeMap::new(),
            rejected_batch_bytes: 0,
            _lock: lock,
        };
        let recovered = log.recover(report)?;
        Ok((log, recovered))
    }

    fn recover(&mut self, report: RecoveryReport) -> Result<Recovered, OpenError> {
        let shards = self.identity.shards;
        if let Some((group, _)) = self.wal.groups().find(|(group, _)| *group > shards) {
            return Err(OpenError::UnknownShard { shard: ShardId(group), shards });
        }
        let mut snapshots = BTreeMap::new();
        let mut skipped_snapshots = Vec::new();
        for shard in self.shards() {
            let mut loaded = self.snapshots.load(shard)?;
            self.check_no_gap(shard, loaded.as_mut())?;
            if let Some(LoadedSnapshot { snapshot, skipped_snapshots: damaged }) = &loaded
                && !damaged.is_empty()
            {
                self.snapshots.remove_newer(shard, snapshot.meta.index)?;
            }
            let snapshot = loaded.map(|loaded| {
                skipped_snapshots.extend(loaded.skipped_snapshots);
                loaded.snapshot
            });
            let lineage = snapshot.as_ref().map_or(self.identity.lineage, |snapshot| snapshot.meta.lineage);
            self.lineages.insert(shard, lineage);
            snapshots.insert(shard, snapshot);
        }
        // The mark record proves where the log ends, so that later corruption is not mistaken for a torn
        // write.
        match self.wal.write_mark() {
            Ok(()) | Err(AppendError::Full) => {}
            Err(AppendError::Fatal(error)) => return Err(error.into()),
        }
        let after: BTreeMap<_, _> = snapshots
            .iter()
            .map(|(shard, snapshot)| {
                (*shard, snapshot.as_ref().map_or(Index(0), |snapshot| snapshot.meta.index))
            })
            .collect();
        for (shard, index) in &after {
            self.wal.compact(shard.0, index.0)?;
        }
        let entries = Entries { reader: self.wal.reader(self.wal.start()), after, encoded_bytes: 0 };
        Ok(Recovered { identity: self.identity.clone(), snapshots, entries, report, skipped_snapshots })
    }

    /// Checks that there is no gap between a shard's snapshot and its log. If there is one, the error takes the
    /// newest skipped snapshot from `loaded`.
    fn check_no_gap(&self, shard: ShardId, loaded: Option<&mut LoadedSnapshot>) -> Result<(), OpenError> {
        let snapshot = loaded.as_ref().map_or(Index(0), |loaded| loaded.snapshot.meta.index);
        let take_damaged = || loaded?.skipped_snapshots.drain(..).next().map(Box::new);
        let Some((oldest, last)) =
            self.wal.group(shard.0).and_then(|group| Some((Index(group.first?), Index(group.last))))
        else {
            // The segments with the shard's entries were removed, which happens only after a snapshot covers
            // them.
            return match take_damaged() {
                Some(damaged) => Err(OpenError::Gap {
                    shard,
                    oldest: Index(snapshot.0 + 1),
                    snapshot,
                    damaged: Some(damaged),
                }),
                None => Ok(()),
            };
        };
        if oldest.0 > snapshot.0 + 1 {
            return Err(OpenError::Gap { shard, oldest, snapshot, damaged: take_damaged() });
        }
        if last < snapshot {
            return Err(OpenError::LogEndsBeforeSnapshot { shard, snapshot, last });
        }
        Ok(())
    }

    /// Commits each batch as one entry, and returns the entries once they are durable.
    ///
    /// All batches share one write and one fsync. A shard may occur more than once. A batch must not be
    /// empty.
    pub fn commit(
        &mut self,
        batches: Vec<(ShardId, Vec<Proposal>)>,
        space: SpacePolicy,
        now_ms: u64,
    ) -> Result<Vec<(ShardId, Arc<Entry>)>, CommitError> {
        planted_bug!(AckBeforeWrite => self.wal.append(&mut self.batch, space)?);
        self.batch.clear();
        let mut next = BTreeMap::new();
        let mut entries = Vec::with_capacity(batches.len());
        for (shard, proposals) in batches {
            assert!(shard.0 <= self.identity.shards, "shard {shard} must be checked by the caller");
            let index = next.entry(shard).or_insert_with(|| self.last_index(shard).0);
            *index += 1;
            let entry = Entry { index: Index(*index), time_ms: now_ms, proposals };
            self.batch.push(shard.0, RecordKind::Entry, LOCAL_TERM, *index, |out| entry.encode(out));
            entries.push((shard, Arc::new(entry)));
        }
        planted_bug!(AckBeforeWrite => return Ok(entries));
        let result = self.wal.append(&mut self.batch, space);
        if matches!(result, Err(AppendError::Full)) {
            self.rejected_batch_bytes = self.batch.len() as u64;
        }
        result?;
        Ok(entries)
    }

    /// Starts a new lineage (log epoch) in every non-empty shard, and returns the entries that record it.
    /// Call this once after opening the log.
    ///
    /// The node cannot detect whether its disk was restored from a backup and has lost entries. Starting a
    /// new epoch on every start ensures that new events are not confused with lost events.
    pub fn start_new_lineages(&mut self, now_ms: u64) -> Result<Vec<(ShardId, Arc<Entry>)>, CommitError> {
        self.read_lineages().map_err(CommitError::Fatal)?;
        let used = self.lineages.iter().filter(|(shard, _)| self.last_index(**shard) > Index(0));
        let begun = |lineage: &Lineage| vec![Proposal::begin_lineage(lineage.next(now_ms))];
        let batches = used.map(|(shard, lineage)| (*shard, begun(lineage))).collect();
        self.commit(batches, SpacePolicy::AllowReserved, now_ms)
    }

    /// Scans the WAL to find the current lineage of each shard, and stores it in `self.lineages`.
    ///
    /// A lineage is an epoch number that increases whenever entries may have been lost.
    fn read_lineages(&mut self) -> Result<(), WalError> {
        for record in self.wal.reader(self.wal.start()) {
            let record = record?;
            // An entry that starts a lineage is small, so larger entries need not be decoded.
            if record.kind == RecordKind::Entry
                && record.payload.len() <= MAX_LINEAGE_ENTRY_BYTES
                && let Some(begun) =
                    Entry::decode(&record.payload).ok().and_then(|entry| find_new_lineage(&entry.proposals))
            {
                let last = self.lineages.entry(ShardId(record.group)).or_default();
                *last = begun.max(*last);
            }
        }
        Ok(())
    }

    /// Checks whether the disk has space again for the most recently rejected batch.
    pub fn probe_space(&mut self) -> Result<(), CommitError> {
        Ok(self.wal.probe_space(self.rejected_batch_bytes)?)
    }

    /// Appends a marker record to the WAL, which tells crash recovery that all earlier records were fsynced.
    ///
    /// Called when the log is idle and at graceful shutdown. If the disk is full, the marker is skipped.
    pub fn write_mark(&mut self) -> Result<(), CommitError> {
        match self.wal.write_mark() {
            Err(AppendError::Full) | Ok(()) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Stores a snapshot and compacts the entries that it covers.
    pub fn install_snapshot(&mut self, snapshot: &NewSnapshot) -> Result<Snapshot, InstallError> {
        self.check_snapshot(snapshot)?;
        let stored = self.snapshots.save(snapshot)?;
        self.compact(stored.meta.shard, stored.meta.index)?;
        Ok(stored)
    }

    /// Checks that a snapshot does not go beyond the end of this log.
    pub fn check_snapshot(&self, snapshot: &NewSnapshot) -> Result<(), SnapshotError> {
        let (shard, given) = (snapshot.meta.shard, snapshot.meta.index);
        let last = self.last_index(shard);
        if given > last {
            return Err(SnapshotError::BeyondEnd { shard, given, last });
        }
        Ok(())
    }

    /// Compacts a shard's entries up to the index of a durable snapshot.
    pub fn compact(&mut self, shard: ShardId, index: Index) -> Result<(), WalError> {
        self.wal.compact(shard.0, index.0)
    }

    /// Keeps the WAL segments from `from` onward for a reader, even if snapshots cover them. `None` releases
    /// the segments.
    pub fn retain_from(&mut self, from: Option<Cursor>) -> Result<(), WalError> {
        self.wal.retain_from(from.map(|cursor| cursor.sequence))
    }

    /// Returns an iterator over the entries in log order, skipping each shard's entries up to its index in
    /// `after`.
    ///
    /// `from` must be at or before the first entry to return.
    pub fn entries(&self, from: Cursor, after: BTreeMap<ShardId, Index>) -> Entries {
        Entries { reader: self.wal.reader(from), after, encoded_bytes: 0 }
    }

    /// Finds where to start reading the WAL, given the first wanted index of each shard in `from`.
    ///
    /// Returns the WAL position, and for each shard the index of the last entry to skip. Both can be passed
    /// to [`Self::entries`].
    pub fn cursor_for(
        &self,
        from: &BTreeMap<ShardId, Index>,
    ) -> Result<(Cursor, BTreeMap<ShardId, Index>), SubscribeError> {
        if let Some(shard) = from.keys().find(|shard| shard.0 > self.identity.shards) {
            return Err(SubscribeError::NoSuchShard { shard: *shard });
        }
        let mut cursor = self.wal.end();
        let mut after = BTreeMap::new();
        for (shard, status) in self.status() {
            let wanted = from.get(&shard).copied().unwrap_or(status.first);
            if wanted < status.first {
                return Err(SubscribeError::Compacted { shard, wanted, oldest: status.first });
            }
            if wanted.0 > status.last.0 + 1 {
                return Err(SubscribeError::BeyondEnd { shard, wanted, last: status.last });
            }
            if wanted <= status.last {
                cursor = cursor.min(self.wal.cursor_for_entry(shard.0, wanted.0));
            }
            after.insert(shard, Index(wanted.0 - 1));
        }
        Ok((cursor, after))
    }

    /// Returns the WAL position at which the next entry will be written.
    pub fn end(&self) -> Cursor {
        self.wal.end()
    }

    /// Returns the shard that needs a snapshot before the oldest WAL segment can be removed, if any.
    pub fn compaction_blocked_by(&self) -> Option<ShardId> {
        self.wal.compaction_blocking_group().map(ShardId)
    }

    /// Returns the sequence number of the oldest WAL segment.
    pub fn oldest_segment(&self) -> u64 {
        self.wal.start().sequence
    }

    pub fn segment_count(&self) -> usize {
        self.wal.segment_count()
    }

    pub fn bytes(&self) -> u64 {
        self.wal.bytes()
    }

    /// Returns the space that is preallocated, but holds no entries.
    pub fn unfilled_bytes(&self) -> u64 {
        self.wal.unfilled_bytes()
    }

    /// Returns the encoded size of the most recent batch, in bytes.
    pub fn last_batch_bytes(&self) -> usize {
        self.batch.len()
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub fn snapshots(&self) -> &SnapshotStore {
        &self.snapshots
    }

    /// Returns the index of the shard's last entry, or 0 if the shard is empty.
    pub fn last_index(&self, shard: ShardId) -> Index {
        Index(self.wal.group(shard.0).map_or(0, |group| group.last))
    }

    pub fn status(&self) -> BTreeMap<ShardId, ShardLogStatus> {
        let status = |shard: ShardId| {
            let group = self.wal.group(shard.0).cloned().unwrap_or_default();
            ShardLogStatus {
                first: Index(group.first.unwrap_or(group.last + 1)),
                last: Index(group.last),
                snapshot: Index(group.compacted),
            }
        };
        self.shards().map(|shard| (shard, status(shard))).collect()
    }

    fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=self.identity.shards).map(ShardId)
    }
}

/// Error from installing a snapshot. A WAL error is fatal.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Wal(#[from] WalError),
}

/// Iterates over the entries of all shards in log order.
pub struct Entries {
    reader: Reader,
    /// For each shard, the index after which iteration continues. Entries up to this index are skipped.
    after: BTreeMap<ShardId, Index>,
    encoded_bytes: usize,
}

impl Entries {
    /// Returns the total encoded size of the entries that the iterator has returned so far.
    pub fn encoded_bytes(&self) -> usize {
        self.encoded_bytes
    }

    /// Returns the iterator's progress: the WAL position of the next record, and for each shard the index
    /// after which iteration continues.
    pub fn cursor(&self) -> (Option<Cursor>, &BTreeMap<ShardId, Index>) {
        (self.reader.cursor(), &self.after)
    }
}

impl Iterator for Entries {
    type Item = Result<(ShardId, Arc<Entry>), OpenError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let record = match self.reader.next()? {
                Ok(record) => record,
                Err(error) => return Some(Err(error.into())),
            };
            let shard = ShardId(record.group);
            let after = self.after.entry(shard).or_default();
            if record.kind == RecordKind::Entry && record.index > after.0 {
                *after = Index(record.index);
                self.encoded_bytes += record.payload.len();
                return Some(decode(shard, &record));
            }
        }
    }
}

fn decode(shard: ShardId, record: &OwnedRecord) -> Result<(ShardId, Arc<Entry>), OpenError> {
    let index = Index(record.index);
    let entry = Entry::decode(&record.payload).map_err(|source| OpenError::Entry { shard, index, source })?;
    if entry.index != index {
        return Err(OpenError::Misnumbered { shard, index, recorded: entry.index });
    }
    Ok((shard, Arc::new(entry)))
}

#[cfg(test)]
mod tests;
