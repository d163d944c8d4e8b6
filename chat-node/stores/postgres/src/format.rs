//! The formats of the tables, and the change from the first to the second.

use std::{
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

use chat_entry::ids::FeatureLevel;

use crate::{connection::Connection, connections::Connections};

/// The level at which every node knows [`Format::Second`].
const SECOND_SINCE: FeatureLevel = FeatureLevel(4);

/// Time between two attempts to change the format.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The number in the table `room`. A program refuses one that it does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Every append updates the row of its shard, and every heartbeat that of its node. Each room begins with it.
    First = 1,
    /// Appends and heartbeats pass no more than a few old versions of a row.
    Second = 2,
}

/// Changes the format once the room's feature level allows it.
#[derive(Default)]
pub(crate) struct Upgrade(Mutex<State>);

#[derive(Default)]
struct State {
    level: FeatureLevel,
    failed_at: Option<Instant>,
}

impl Upgrade {
    pub(crate) fn set_feature_level(&self, level: FeatureLevel) {
        self.state().level = level;
    }

    /// After a failure the room continues in the first format.
    pub(crate) async fn run_if_due(&self, connections: &Connections, connection: &Connection) {
        let schema = &connections.schema;
        if schema.format() == Format::Second || !self.is_due() {
            return;
        }
        match connection.run(&schema.sql(include_str!("sql/format_2.sql"))).await {
            Ok(_) => {
                schema.observe_format(Format::Second as i32);
                tracing::info!("changed the tables in the schema {} to format 2", schema.name());
            }
            Err(failure) => {
                let error = connections.handle(&failure);
                if self.state().failed_at.replace(Instant::now()).is_none() {
                    tracing::warn!(
                        %error,
                        "cannot add a table and a function to the schema {}, so long transactions in its database \
                         slow the room down. Let the nodes' user own the schema and its tables",
                        schema.name()
                    );
                }
            }
        }
    }

    fn is_due(&self) -> bool {
        let State { level, failed_at } = *self.state();
        level >= SECOND_SINCE && failed_at.is_none_or(|at| at.elapsed() >= RETRY_INTERVAL)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread panics while it holds the state of the upgrade")
    }
}
