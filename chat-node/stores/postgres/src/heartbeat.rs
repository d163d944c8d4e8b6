//! Node heartbeats and leader election. The tables are unlogged, so a heartbeat never waits for the disk.

use std::{
    collections::BTreeMap,
    sync::{MutexGuard, atomic::Ordering},
    time::Duration,
};

use chat_entry::{hint::Hint, ids::Incarnation};
use chat_log::shared::{
    leader_election::{LeaderElection, RECONNECT_GRACE_PERIOD},
    store::{HeartbeatResponse, StoreError},
};
use tokio_postgres::types::Type;

use crate::{
    connections::Connections,
    durability::{DurabilitySettings, SETTINGS_COLUMNS},
    error::{QueryError, RoomError},
    format::Format,
    notifications::notify_readers,
    obsolete::spawn_cleanup_if_due,
    store::PostgresStore,
};

pub(crate) async fn send(
    store: &PostgresStore,
    incarnation: Incarnation,
) -> Result<HeartbeatResponse, StoreError> {
    let connections = &store.connections;
    connections.reload_credentials();
    connections.notifications.set_own_incarnation(incarnation);
    let connection = connections.main_connection().await?;
    let request = leader_election(store).heartbeat_request(incarnation, store.started_at.elapsed());
    let beat = connections.schema.sql(&heartbeat_statement(connections.schema.format()));
    let me = incarnation.0.cast_signed();
    // No leader is ever named "-", so this placeholder leaves the leader unchanged.
    let replaced = request.take_over_from.as_deref().unwrap_or("-");
    let expired: Vec<i64> = request.expired_peers.iter().map(|expired| expired.0.cast_signed()).collect();
    let increment = request.increment.cast_signed();
    let values = [
        (&me as _, Type::INT8),
        (&replaced as _, Type::TEXT),
        (&expired as _, Type::INT8_ARRAY),
        (&increment as _, Type::INT8),
    ];
    let rows =
        connection.query(&beat, &values).await.map_err(|failure| connections.handle_failure(&failure))?;
    let row = rows.first().expect("a SELECT without FROM has one row");
    let Some(leader) = row.get::<_, Option<&str>>(0) else {
        connections.require_verification();
        return Err(StoreError::Unavailable(RoomError::Restarted { address: connections.address() }.into()));
    };
    let incarnations = row.get::<_, Vec<i64>>(1).into_iter().map(|node| Incarnation(node.cast_unsigned()));
    let beats = row.get::<_, Vec<i64>>(2).into_iter().map(i64::cast_unsigned);
    let now = store.started_at.elapsed();
    let (counts, has_lost_a_node) = {
        let mut tracker =
            store.heartbeat_counters.lock().expect("no thread panics while it holds the heartbeat counters");
        let counts: BTreeMap<_, _> = incarnations.zip(beats).collect();
        let has_lost_a_node = tracker.counts.keys().any(|node| !counts.contains_key(node));
        (tracker.adjust_for_restart(row.get(3), counts, now), has_lost_a_node)
    };
    connections
        .update_guarantee(&DurabilitySettings::from_columns([4, 5, 6, 7].map(|column| row.get(column))));
    connections.schema.observe_format(row.get(8));
    leader_election(store)
        .progress
        .set_log_ends(row.get::<_, Vec<i64>>(9).into_iter().map(i64::cast_unsigned));
    let heartbeat =
        leader_election(store).on_heartbeat_reply(incarnation, leader, &counts, store.started_at.elapsed());
    if heartbeat.is_leader {
        // Notify regularly, so that readers can tell that notifications work.
        notify_readers(connections, &Hint::All);
        store.upgrade.run_if_due(connections, &connection).await;
    }
    // A node that died or shut down may not have finished deleting obsolete files.
    if has_lost_a_node {
        connections.cleanup.request();
    }
    spawn_cleanup_if_due(connections);
    store.size.refresh_if_due(&connection, &connections.schema).await;
    let is_full = store.is_full.load(Ordering::Relaxed) && !has_space(connections).await?;
    store.is_full.store(is_full, Ordering::Relaxed);
    Ok(HeartbeatResponse { is_full, ..heartbeat })
}

fn heartbeat_statement(format: Format) -> String {
    let counting = match format {
        Format::V1 => include_str!("sql/count_1.sql"),
        Format::V2 => include_str!("sql/count_2.sql"),
    };
    include_str!("sql/beat.sql").replace("COUNTING", counting).replace("SETTINGS", SETTINGS_COLUMNS)
}

/// Tracks the nodes' heartbeat counters across database restarts, which can erase the counters.
#[derive(Debug, Default)]
pub(crate) struct HeartbeatCounters {
    /// An ID that changes whenever the database server restarts. It is read from the `run` table.
    run_id: i64,
    /// The time when this node first saw the current `run_id`, which is when it noticed the last database
    /// restart.
    run_first_seen_at: Duration,
    counts: BTreeMap<Incarnation, u64>,
    /// The nodes that were known before the last database restart.
    nodes_before_restart: Vec<Incarnation>,
    /// Offset added to all heartbeat counters, to keep them increasing when a database restart resets them to
    /// zero.
    ///
    /// Without it, a reset counter could happen to reach its old value, and its node would appear stalled.
    offset: u64,
}

impl HeartbeatCounters {
    /// Adjusts the heartbeat counters read from the database, so that a database restart does not make nodes
    /// appear dead.
    ///
    /// A restart can erase the counters. Nodes that were known before are therefore added back during
    /// the grace period that [`LeaderElection`] grants after an outage.
    fn adjust_for_restart(
        &mut self,
        run_id: i64,
        mut counts: BTreeMap<Incarnation, u64>,
        now: Duration,
    ) -> BTreeMap<Incarnation, u64> {
        if self.run_id != run_id {
            self.run_id = run_id;
            self.run_first_seen_at = now;
            self.offset = self.counts.values().max().map_or(0, |highest| highest + 1);
            self.nodes_before_restart = self.counts.keys().copied().collect();
        }
        if now.saturating_sub(self.run_first_seen_at) < RECONNECT_GRACE_PERIOD {
            for node in &self.nodes_before_restart {
                counts.entry(*node).or_insert(0);
            }
        }
        for count in counts.values_mut() {
            *count += self.offset;
        }
        self.counts.clone_from(&counts);
        counts
    }
}

/// Returns whether the database has space for appends.
///
/// Inserts about 1 MiB of small and large values into the `entries` table and rolls them back. The probe must
/// use that table, because vacuumed space can be reused only within the same table.
async fn has_space(connections: &Connections) -> Result<bool, StoreError> {
    let connection = connections.main_connection().await?;
    // Without BEGIN, the server rolls back the transaction itself if the first statement fails. Otherwise
    // PgBouncer in statement mode would close the connection.
    let attempt = connections.schema.sql(
        "INSERT INTO ROOM.entries (shard, index, time, payload) SELECT -1, n, 0, decode(repeat('00', CASE n WHEN 0 \
         THEN 524288 ELSE 1024 END), 'hex') FROM generate_series(0, 512) n; ROLLBACK",
    );
    match connection.execute_batch(&attempt).await {
        Ok(_) => Ok(true),
        Err(QueryError::Postgres(error)) if error.as_db_error().is_some() => Ok(false),
        Err(failure) => Err(connections.handle_failure(&failure)),
    }
}

/// Deregisters a node that is shutting down cleanly. If the node was the leader, another node can take over
/// immediately.
pub(crate) async fn leave(store: &PostgresStore, incarnation: Incarnation) -> Result<(), StoreError> {
    let connection = store.connections.main_connection().await?;
    let leave = store.connections.schema.sql(
        "WITH gone AS (DELETE FROM ROOM.nodes WHERE incarnation = $1) UPDATE ROOM.run SET leader = '' WHERE leader = \
         $1::text",
    );
    let me = incarnation.0.cast_signed();
    let left = connection.query(&leave, &[(&me, Type::INT8)]).await;
    left.map(drop).map_err(|failure| store.connections.handle_failure(&failure))
}

pub(crate) fn leader_election(store: &PostgresStore) -> MutexGuard<'_, LeaderElection> {
    store.leader_election.lock().expect("no thread panics while it holds the leader election")
}

#[cfg(test)]
mod tests {
    use chat_log::shared::failure_detector::FailureDetector;

    use super::*;

    #[test]
    fn node_stays_alive_while_restarts_reset_its_counter() {
        let (mut counters, mut failure_detector) = (HeartbeatCounters::default(), FailureDetector::default());
        for run in 1..8 {
            let now = Duration::from_secs(2 * run);
            let counts = counters.adjust_for_restart(run.cast_signed(), [(Incarnation(1), 1)].into(), now);
            assert_eq!(failure_detector.observe(&counts, now).len(), 1, "in run {run}");
        }
    }

    #[test]
    fn nodes_are_not_forgotten_when_the_server_restarts() {
        let to_map = |counts: &[(u64, u64)]| -> BTreeMap<_, _> {
            counts.iter().map(|(node, count)| (Incarnation(*node), *count)).collect()
        };
        let mut counters = HeartbeatCounters::default();
        let mut nodes = |run, counts: &[(u64, u64)], second| {
            counters.adjust_for_restart(run, to_map(counts), Duration::from_secs(second)).len()
        };
        assert_eq!(nodes(7, &[(1, 20), (2, 20), (3, 20)], 20), 3);
        // Node 3 has left.
        assert_eq!(nodes(7, &[(1, 21), (2, 21)], 21), 2);
        assert_eq!(nodes(8, &[(1, 1)], 22), 2);
        assert_eq!(nodes(8, &[(1, 2)], 23), 2);
        assert_eq!(nodes(8, &[(1, 12)], 33), 1);
    }
}
