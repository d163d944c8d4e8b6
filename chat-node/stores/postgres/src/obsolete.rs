//! Deletes files that newer snapshots have made obsolete.
//!
//! The server writes every page of a value that it deletes, so deleting the input files of one compaction can
//! take many seconds. Deletion runs in the background so that it never blocks appends or heartbeats.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use chat_log::shared::store::StoreError;
use tokio_postgres::types::Type;

use crate::connections::Connections;

const RETRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct FileCleanup(Mutex<State>);

#[derive(Default)]
struct State {
    is_due: bool,
    retry_at: Option<Instant>,
    is_running: bool,
}

impl FileCleanup {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread panics while it holds the cleanup's state")
    }

    pub(crate) fn request(&self) {
        self.state().is_due = true;
    }

    pub(crate) fn request_later(&self) {
        self.state().retry_at = Some(Instant::now() + RETRY_DELAY);
    }

    fn start_if_due(&self) -> bool {
        let mut state = self.state();
        state.is_due |= state.retry_at.take_if(|at| *at <= Instant::now()).is_some();
        let should_start = state.is_due && !state.is_running;
        if should_start {
            state.is_due = false;
            state.is_running = true;
        }
        should_start
    }
}

/// Spawns a task that deletes obsolete files, if a cleanup is due and none is running. Called after every
/// snapshot and heartbeat.
pub(crate) fn spawn_cleanup_if_due(connections: &Arc<Connections>) {
    if !connections.cleanup.start_if_due() {
        return;
    }
    let connections = Arc::clone(connections);
    tokio::spawn(async move {
        if let Err(error) = delete_obsolete_files(&connections).await {
            tracing::warn!(%error, "cannot delete obsolete files in the database; retrying in a minute. If this persists, the database keeps growing: check that it is reachable and that the user may delete rows");
            connections.cleanup.request_later();
        }
        connections.cleanup.state().is_running = false;
    });
}

/// Deletes all obsolete files from the database. Rows are deleted one at a time, so that other statements on
/// the same connection are not starved.
async fn delete_obsolete_files(connections: &Connections) -> Result<(), StoreError> {
    let connection = connections.main_connection().await?;
    let schema = &connections.schema;
    let handle = |failure| connections.handle_failure(&failure);
    let select = schema.sql("SELECT shard, name, piece FROM ROOM.files WHERE name LIKE 'obsolete-%'");
    let delete = schema.sql(include_str!("sql/delete_piece.sql"));
    let mut outcome = Ok(());
    for row in connection.query(&select, &[]).await.map_err(handle)? {
        let (shard, name, piece): (i32, &str, i32) = (row.get(0), row.get(1), row.get(2));
        let values = [(&shard as _, Type::INT4), (&name as _, Type::TEXT), (&piece as _, Type::INT4)];
        match connection.query(&delete, &values).await {
            Ok(_) => {}
            // A locked or damaged piece must not prevent the deletion of the remaining pieces.
            Err(failure) if failure.is_db_error() => outcome = Err(failure),
            Err(failure) => return Err(handle(failure)),
        }
    }
    outcome.map_err(handle)
}
