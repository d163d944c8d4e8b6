//! Checks the data that a single node recovers from its disk.

use std::{collections::BTreeMap, sync::Arc};

use chat_history::RecoveryPoint;
use chat_log::{committer::PendingRequest, local::LocalLog};
use chat_state::{
    command::{Command, CommonCommand},
    entry::Entry,
    ids::{Index, ShardId},
};

use crate::{
    env::Env,
    faulty_disk::FaultyDisk,
    local_log::local_options,
    plan::Plan,
    reference_replica::ReferenceReplica,
    violation::{Violation, ensure},
};

/// Upper bound on the size of the record that marks the end of the write-ahead log.
const MAX_END_MARKER_BYTES: u64 = 64;

/// Flips a bit in a copy of a node's disk, and checks that opening the log either reports the corruption or
/// recovers all entries.
///
/// Returns `true` if the corruption was reported.
pub(crate) fn check_corruption_handling(
    plan: &Plan,
    env: &mut Env,
    faulty_disk: &FaultyDisk,
    reference: &ReferenceReplica,
) -> Result<bool, Violation> {
    let mut corrupted = faulty_disk.copy_without_faults();
    // Opening the log writes a marker that proves where it ends. Damage before the marker cannot be mistaken
    // for a torn write.
    let Ok((log, recovered)) = LocalLog::open(corrupted.disk(), &local_options(plan)) else {
        return Ok(false);
    };
    let Some((last, end)) = recovered.report.end.clone() else { return Ok(false) };
    if reference.shards().any(|shard| log.last_index(shard) < reference.last_index(shard)) {
        // Entries are missing even without corruption. The node's actual startup must detect that.
        return Ok(false);
    }
    drop((log, recovered));
    let files = corrupted.disk().list().unwrap_or_default();
    if files.iter().all(|file| file.name != last) {
        // Opening the log removed this file.
        return Ok(false);
    }
    let is_last_file_full =
        files.iter().any(|file| file.name == last && file.length < end + MAX_END_MARKER_BYTES);
    if is_last_file_full && files.iter().all(|file| !file.name.starts_with("wal-") || file.name <= last) {
        // The disk had no space for the end marker.
        return Ok(false);
    }
    let others: Vec<_> = files.iter().filter(|file| file.name != last && file.length > 0).collect();
    if others.is_empty() || env.rng.one_in(2) {
        corrupted.flip_bit(&last, end, &mut env.rng);
    } else {
        let file = *env.rng.pick(&others);
        corrupted.flip_bit(&file.name, file.length, &mut env.rng);
    }
    let Ok((log, mut recovered)) = LocalLog::open(corrupted.disk(), &local_options(plan)) else {
        return Ok(true);
    };
    let recovery_point = RecoveryPoint::new(&mut recovered, log.snapshots().clone());
    let mut reached: BTreeMap<ShardId, Index> =
        reference.shards().map(|shard| (shard, recovery_point.snapshot_index(shard))).collect();
    for entry in recovered.entries {
        let Ok((shard, entry)) = entry else { return Ok(true) };
        reached.insert(shard, entry.index);
        let same = reference.entry(shard, entry.index).is_none_or(|committed| *committed == entry);
        ensure!(
            same,
            Recovery,
            "a corrupted log returned wrong contents for entry {} of shard {shard}",
            entry.index
        );
    }
    for (shard, index) in reached {
        let last = reference.last_index(shard);
        ensure!(
            index >= last,
            Recovery,
            "a corrupted log opened with only {index} of {last} entries of shard {shard}"
        );
    }
    // History chunks are only verified when they are read.
    Ok(recovery_point.restore().is_err())
}

/// Checks the log that was recovered after a crash. It must contain every committed entry, and may otherwise
/// contain only requests from `in_flight`.
///
/// Recovered entries that were not yet acknowledged count as committed from now on, and are applied to
/// `reference`.
pub(crate) fn check_recovered_entries(
    reference: &mut ReferenceReplica,
    recovery_point: &RecoveryPoint,
    recovered_entries: &[(ShardId, Arc<Entry>)],
    in_flight: &[PendingRequest],
) -> Result<(), Violation> {
    let mut last: BTreeMap<ShardId, u64> =
        reference.shards().map(|shard| (shard, recovery_point.snapshot_index(shard).0)).collect();
    for (shard, entry) in recovered_entries {
        let last = last.entry(*shard).or_default();
        ensure!(
            entry.index.0 == *last + 1,
            Recovery,
            "shard {shard}: the recovered entry {} follows entry {last}",
            entry.index
        );
        *last += 1;
        if let Some(committed) = reference.entry(*shard, entry.index) {
            ensure!(
                committed == entry,
                Recovery,
                "entry {} of shard {shard} was recovered with different contents",
                entry.index
            );
            continue;
        }
        // The entry reached the disk but was never acknowledged. From here on, it counts as committed.
        for proposal in &entry.proposals {
            let is_requested = in_flight
                .iter()
                .any(|pending| pending.shard == *shard && pending.request.command == proposal.command);
            // Every node start appends an entry that begins a new lineage.
            let begins_lineage = matches!(proposal.command, Command::Common(CommonCommand::BeginLineage(_)));
            ensure!(
                is_requested || begins_lineage,
                Recovery,
                "shard {shard} recovered a command that was never requested: {:?}",
                proposal.command
            );
        }
        reference.apply(*shard, entry)?;
    }
    for (shard, last) in last {
        ensure!(
            last >= reference.last_index(shard).0,
            Acknowledged,
            "shard {shard} recovered only {last} of {} committed entries",
            reference.last_index(shard)
        );
    }
    Ok(())
}
