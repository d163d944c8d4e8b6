//! Push notifications (Web Push, RFC 8030).
//!
//! The room's leader sends all pushes, on a thread of its own:
//!
//! 1. `dispatcher.rs` polls a worker for new messages, and `checkpoint.rs` tracks where the next leader must continue.
//! 2. `rule/mod.rs` decides whom a message notifies, with `mentions/mod.rs` for its text. `fanout.rs` creates the
//!    notifications, and holds the messages with many recipients while the worker scans for the recipients.
//! 3. `queue.rs` holds the notifications of each subscription, and `delivery.rs` sends and retries them.
//! 4. `payload.rs` writes the IRC line, `encryption.rs` encrypts it, `vapid.rs` signs the request, and `client.rs`
//!    posts it. `rejection.rs` describes an error response.
//!
//! `stats.rs` has the counters. An endpoint's path is a secret, so it must never be logged.

mod checkpoint;
mod client;
mod delivery;
mod dispatcher;
mod encryption;
mod fanout;
pub(crate) mod mentions;
mod payload;
mod queue;
mod rejection;
pub(crate) mod rule;
pub(crate) mod stats;
#[cfg(test)]
mod testing;
mod vapid;

use std::{io, sync::Arc, thread};

use crate::admin::shared_state::SharedState;

/// Starts the push thread once push notifications are configured.
pub(crate) async fn start_when_configured(shared_state: Arc<SharedState>) {
    let is_configured =
        shared_state.config.subscribe().wait_for(|config| config.push.is_some()).await.is_ok();
    if is_configured && let Err(error) = spawn_thread(shared_state) {
        tracing::error!(%error, "cannot start the thread for push notifications");
    }
}

fn spawn_thread(shared_state: Arc<SharedState>) -> io::Result<()> {
    let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => _ = runtime.block_on(dispatcher::run(shared_state)),
        Err(error) => tracing::error!(%error, "cannot start the runtime for push notifications"),
    };
    thread::Builder::new().name("push".to_owned()).spawn(run).map(drop)
}
