//! Measures the size of the room's tables. PostgreSQL does not report the capacity of its disk.

use std::{
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

use chat_log::log::StorageUsage;

use crate::{connection::Connection, schema::Schema};

const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

const SELECT_SIZE: &str =
    "SELECT pg_total_relation_size('ROOM.entries') + pg_total_relation_size('ROOM.files')";

#[derive(Default)]
pub(crate) struct TableSize(Mutex<State>);

#[derive(Default)]
struct State {
    bytes: Option<u64>,
    measured_at: Option<Instant>,
}

impl TableSize {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread panics while it holds the size")
    }

    pub(crate) fn usage(&self) -> Option<StorageUsage> {
        self.state().bytes.map(|used_bytes| StorageUsage { used_bytes, ..StorageUsage::default() })
    }

    /// Measures the size again if it is outdated. A failure is left to the next heartbeat to report.
    pub(crate) async fn refresh_if_due(&self, connection: &Connection, schema: &Schema) {
        if self.state().measured_at.is_some_and(|at| at.elapsed() < MEASURE_INTERVAL) {
            return;
        }
        let rows = connection.query(&schema.sql(SELECT_SIZE), &[]).await.unwrap_or_default();
        let bytes = rows.first().and_then(|row| row.get::<_, Option<i64>>(0)).map(i64::cast_unsigned);
        *self.state() = State { bytes, measured_at: Some(Instant::now()) };
    }
}
