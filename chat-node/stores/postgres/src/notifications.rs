//! Notifications that wake the readers of other nodes, and their channels.
//!
//! Every append notifies the channel that is named like the schema, and those of its hint: one for each node, or the
//! one for all. A reader listens either to the first kind or to the second.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use chat_entry::{hint::Hint, ids::Incarnation};
use tokio_postgres::types::Type;

use crate::{connections::Connections, schema::Schema};

/// The notifications that this node has yet to send.
#[derive(Default)]
pub(crate) struct Announcements {
    /// This node, whose reader is woken without the database.
    pub(crate) own: OnceLock<Incarnation>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    due: Option<Hint>,
    is_sending: bool,
}

impl Announcements {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the announcements")
    }

    /// After `None`, the next append starts a new task.
    fn take_due(&self) -> Option<Hint> {
        let mut state = self.state();
        state.is_sending = state.due.is_some();
        state.due.take()
    }
}

/// Wakes the readers. A notification delays the commits of others that notify, so it is not part of the append, and
/// one can stand for many.
pub(crate) fn announce(connections: &Arc<Connections>, hint: &Hint) {
    connections.news.wake.notify_one();
    let mut state = connections.announcements.state();
    state.due.get_or_insert(Hint::NOBODY).merge(hint);
    if !std::mem::replace(&mut state.is_sending, true) {
        tokio::spawn(send_due(Arc::clone(connections)));
    }
}

/// Statements after which a connection gets the hints for this node or, without one, the news of every append.
pub(crate) fn listen(schema: &Schema, hinted: Option<Incarnation>) -> String {
    match hinted {
        Some(node) => {
            format!("UNLISTEN *; LISTEN {}; LISTEN {}", channel(schema, node), channel(schema, ALL))
        }
        None => format!("UNLISTEN *; LISTEN {}", schema.name()),
    }
}

async fn send_due(connections: Arc<Connections>) {
    let Connections { schema, announcements, news, .. } = &*connections;
    while let Some(hint) = announcements.take_due() {
        let mut channels = vec![schema.name().to_owned()];
        match hint {
            Hint::Nodes(nodes) => {
                let others = nodes.iter().filter(|node| Some(*node) != announcements.own.get());
                channels.extend(others.map(|node| channel(schema, node)));
            }
            Hint::All => channels.push(channel(schema, ALL)),
        }
        // Nodes that miss a notification find the entries a little later.
        if let Ok(connection) = connections.main().await {
            let values = [(&channels as _, Type::TEXT_ARRAY), (&news.node as _, Type::TEXT)];
            let _ = connection.query("SELECT pg_notify(unnest($1), $2)", &values).await;
        }
    }
}

const ALL: &str = "all";

/// The schema's name may have the greatest length already. Rooms with equal checksums only wake each other.
fn channel(schema: &Schema, receiver: impl std::fmt::Display) -> String {
    format!("chatroom_{:08x}_hints_{receiver}", crc32c::crc32c(schema.name().as_bytes()))
}
