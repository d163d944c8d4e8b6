//! Measures on this host what it costs when replicas confirm entries, and how long a room pauses while
//! sentinels replace its primary:
//!
//! ```sh
//! cargo run --package chat-valkey --example replicas
//! ```

use std::time::{Duration, Instant};

use chat_log::shared::store::{Reader, Store};
use chat_state::ids::{Index, ShardId};
use chat_valkey::{
    Options, ValkeyStore,
    test_server::{
        TestServer,
        sentinels::{MASTER, TestSentinels},
    },
};
use fixtures::StoreServer;
use tokio::{sync::watch, task::JoinHandle, time::sleep};

const SHARD: ShardId = ShardId(1);
/// How long each setting is measured.
const MEASURED: Duration = Duration::from_secs(5);

/// An open log whose reader runs.
struct Log {
    store: ValkeyStore,
    read: watch::Receiver<Index>,
    reading: JoinHandle<()>,
}

impl Log {
    async fn open(server: &TestServer) -> Result<Self, String> {
        let options = Options::new(server.files(), "lounge".to_owned(), 1);
        let opened = ValkeyStore::open(options).await.map_err(|error| error.to_string())?;
        let after = opened.extents.iter().map(|extent| extent.last).collect();
        let mut reader = opened.store.reader(after);
        let (delivered, read) = watch::channel(Index(0));
        let reading = tokio::spawn(async move {
            loop {
                match reader.next().await {
                    Ok(entries) => {
                        if let Some(last) = entries.iter().rfind(|entry| entry.shard == SHARD) {
                            delivered.send_replace(last.index);
                        }
                    }
                    Err(_) => sleep(Duration::from_millis(50)).await,
                }
            }
        });
        Ok(Self { store: opened.store, read, reading })
    }

    /// Appends an entry, and waits until it is read back: then it is acknowledged.
    async fn acknowledge(&mut self) {
        let payload: std::sync::Arc<[u8]> = vec![7; 200].into();
        loop {
            match self.store.append(SHARD, payload.clone()).await {
                Ok(index) => {
                    self.read.wait_for(|read| *read >= index).await.expect("the reader runs");
                    return;
                }
                Err(_) => sleep(Duration::from_millis(10)).await,
            }
        }
    }
}

#[tokio::main]
async fn main() {
    for options in ["", "?replicas=1", "?flushedReplicas=1"] {
        let (primary, replica) = (TestServer::start(), TestServer::start());
        replica.follow(&primary);
        replica.wait_for_data(&primary);
        primary.write_url(&format!("redis://{}{options}", primary.address()));
        let mut log = match Log::open(&primary).await {
            Ok(log) => log,
            Err(reason) => {
                println!("{options:20} {reason}");
                continue;
            }
        };
        log.acknowledge().await;
        let mut times = Vec::new();
        let began = Instant::now();
        while began.elapsed() < MEASURED {
            let start = Instant::now();
            log.acknowledge().await;
            times.push(start.elapsed());
        }
        times.sort_unstable();
        let (median, slow) = (times[times.len() / 2], times[times.len() * 99 / 100]);
        println!("{options:20} acknowledged after {median:?} (median), {slow:?} (99 %)");
        log.reading.abort();
    }

    let (mut primary, replica) = (TestServer::start(), TestServer::start());
    replica.follow(&primary);
    let sentinels = TestSentinels::start(&primary, 1, None);
    replica.write_url(&format!("redis-sentinel://{}/{MASTER}", sentinels.hosts()));
    let mut log = Log::open(&replica).await.expect("the store answers");
    log.acknowledge().await;
    replica.wait_for_data(&primary);
    let start = Instant::now();
    primary.kill();
    while replica.is_replica() {
        sleep(Duration::from_millis(5)).await;
    }
    let promoted = start.elapsed();
    log.acknowledge().await;
    println!("promoted after {promoted:?}, next entry acknowledged after {:?}", start.elapsed());
    log.reading.abort();
}
