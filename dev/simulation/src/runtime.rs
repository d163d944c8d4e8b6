//! A Tokio runtime with a paused clock, which runs the asynchronous code of one simulated process.

use std::{collections::BTreeMap, sync::mpsc::TryRecvError};

use chat_log::{
    shared::{log_thread::SharedLogHandle, store::Store},
    subscriber::Subscriber,
};
use chat_state::ids::{Index, ShardId};
use tokio::runtime::Runtime;

use crate::rng::Rng;

pub(crate) fn new_paused(rng: &mut Rng) -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    let seed = rng.next().to_le_bytes();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed));
    #[cfg(not(tokio_unstable))]
    compile_error!(
        "build with `--cfg tokio_unstable`, as .cargo/config.toml does: the variable RUSTFLAGS replaces those flags"
    );
    builder.build().expect("building a runtime without I/O cannot fail")
}

/// Subscribes to `log`, starting at the per-shard indexes in `from`. Blocks on `runtime` until the
/// subscription is established.
pub(crate) fn subscribe<S: Store>(
    runtime: &Runtime,
    log: &SharedLogHandle<S>,
    from: BTreeMap<ShardId, Index>,
) -> Result<Subscriber, String> {
    let subscriber = log.request_subscription(from);
    runtime.block_on(async {
        for _ in 0..1_000 {
            match subscriber.try_recv() {
                Ok(subscriber) => return subscriber.map_err(|error| error.to_string()),
                Err(TryRecvError::Disconnected) => break,
                Err(TryRecvError::Empty) => tokio::task::yield_now().await,
            }
        }
        Err("the log has stopped".to_owned())
    })
}
