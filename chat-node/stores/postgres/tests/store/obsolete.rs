//! Tests the deletion of files that a snapshot has made obsolete.

use std::time::Duration;

use chat_entry::ids::{Incarnation, Lineage, Position};
use chat_log::{
    shared::store::Store,
    snapshot::{NewChunk, NewSnapshot, SnapshotMeta},
};
use chat_postgres::{Options, PostgresStore, test_server::TestServer};
use fixtures::{store_tests::SHARD, wait_until};
use tokio::runtime::Runtime;

use crate::open;

fn store(options: Options) -> (PostgresStore, Runtime) {
    let (opened, runtime) = open(options).unwrap_or_else(|error| panic!("{error}"));
    (opened.store, runtime)
}

/// Appends an entry and saves a snapshot with `chunks` chunks.
async fn save(store: &PostgresStore, chunks: u64) {
    let index = store.append(SHARD, [0].into()).await.expect("an append");
    let meta = SnapshotMeta { shard: SHARD, lineage: Lineage(0), index, position: Position(index.0) };
    let chunk = |n| NewChunk { first: Position(n), last: Position(n), bytes: vec![1] };
    let new =
        NewSnapshot { new_chunks: (1..=chunks).map(chunk).collect(), ..NewSnapshot::new(meta, vec![1]) };
    store.save_snapshot(new).await.expect("a snapshot");
}

fn before_each_deletion(server: &TestServer, statement: &str) {
    server.execute(&format!(
        "CREATE OR REPLACE FUNCTION deletion() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; RETURN OLD; \
         END $$; DROP TRIGGER IF EXISTS deletion ON chatroom_lounge.files; CREATE TRIGGER deletion BEFORE DELETE ON \
         chatroom_lounge.files FOR EACH ROW EXECUTE FUNCTION deletion()"
    ));
}

fn files(server: &TestServer) -> usize {
    server.execute("SELECT name FROM chatroom_lounge.files").len()
}

#[test]
fn slow_deletions_do_not_block_snapshots_appends_or_heartbeats() {
    let server = TestServer::start_with(&["fsync=off"]);
    let (store, runtime) = store(Options { statement_timeout: Duration::from_secs(5), ..server.options(1) });
    runtime.block_on(save(&store, 30));
    before_each_deletion(&server, "PERFORM pg_sleep(0.2)");
    runtime.block_on(save(&store, 0));
    let mut appended_meanwhile = 0;
    wait_until("only the snapshot is left", || {
        runtime.block_on(store.append(SHARD, [0].into())).expect("an append");
        runtime.block_on(store.heartbeat(Incarnation(1))).expect("a heartbeat");
        let is_done = files(&server) == 1;
        appended_meanwhile += usize::from(!is_done);
        is_done
    });
    assert!(appended_meanwhile > 0);
}

#[test]
fn other_nodes_delete_the_obsolete_files_of_a_stopped_node() {
    let server = TestServer::start_with(&["fsync=off"]);
    let beat = |(store, runtime): &(PostgresStore, Runtime), node| {
        runtime.block_on(store.heartbeat(Incarnation(node))).expect("a heartbeat");
    };
    let leave_files = |node| {
        let leaving = store(server.options(1));
        beat(&leaving, node);
        before_each_deletion(&server, "RETURN NULL");
        leaving.1.block_on(save(&leaving.0, 3));
        leaving.1.block_on(save(&leaving.0, 0));
        leaving
    };

    drop(leave_files(1));
    before_each_deletion(&server, "NULL");
    let staying = store(server.options(1));
    wait_until("a node that starts deletes them", || {
        beat(&staying, 2);
        files(&server) == 1
    });

    let leaving = leave_files(3);
    beat(&staying, 2);
    leaving.1.block_on(leaving.0.leave(Incarnation(3))).expect("it leaves");
    drop(leaving);
    before_each_deletion(&server, "NULL");
    wait_until("a node that stays deletes them", || {
        beat(&staying, 2);
        files(&server) == 1
    });
}

#[test]
fn a_file_that_cannot_be_deleted_does_not_block_other_deletions() {
    let server = TestServer::start_with(&["fsync=off"]);
    let (store, runtime) = store(server.options(1));
    runtime.block_on(save(&store, 9));
    before_each_deletion(&server, "IF OLD.name LIKE '%chunk-5-%' THEN RAISE 'damaged'; END IF");
    runtime.block_on(save(&store, 0));
    wait_until("only it and the snapshot are left", || {
        runtime.block_on(store.heartbeat(Incarnation(1))).expect("a heartbeat");
        files(&server) == 2
    });
}

#[test]
fn autovacuum_is_tuned_unless_already_configured() {
    let server = TestServer::start_with(&["fsync=off"]);
    drop(store(server.options(1)));
    server.execute(
        "ALTER TABLE chatroom_lounge.entries RESET (autovacuum_vacuum_cost_limit, autovacuum_vacuum_scale_factor); \
         ALTER TABLE chatroom_lounge.entries SET (toast.autovacuum_vacuum_cost_limit = 7)",
    );
    drop(store(server.options(1)));
    let tuned = server
        .execute("SELECT relname FROM pg_class WHERE 'autovacuum_vacuum_cost_limit=2000' = ANY (reloptions)");
    assert_eq!(tuned, ["files"]);
}
