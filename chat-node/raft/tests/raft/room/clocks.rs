//! Tests nodes whose clocks are wrong.

use std::sync::atomic::AtomicI64;

use chat_log::clock::SystemClock;

use super::*;

const WEEK_MS: u64 = 7 * 86_400_000;

/// A system clock with an adjustable offset.
#[derive(Default)]
pub(super) struct SkewedClock {
    system: SystemClock,
    ahead_ms: AtomicI64,
}

impl Clock for SkewedClock {
    fn now_ms(&self) -> u64 {
        self.system.now_ms().saturating_add_signed(self.ahead_ms.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }
}

async fn make_leader(nodes: &[TestNode], wanted: usize) {
    for (_, node) in nodes.iter().enumerate().filter(|(n, _)| *n != wanted) {
        transfer_leadership(node).await;
    }
    until("the node leads", || find_leader(nodes).filter(|leader| *leader == wanted)).await;
}

#[tokio::test]
async fn a_leader_whose_clock_is_wrong_uses_the_time_of_the_others() {
    let mut nodes = three_nodes().await;
    for node in &mut nodes {
        node.kill();
    }
    nodes[1].clock.ahead_ms.store(WEEK_MS.cast_signed(), Ordering::Relaxed);
    for node in &mut nodes {
        let address = node.address.clone();
        node.start_at(&address);
    }
    for node in &mut nodes {
        node.wait_until_open().await;
    }
    make_leader(&nodes, 1).await;
    append(&nodes[0], "on time").await;
    read_to(&nodes[0], "on time").await;
    let stored = nodes[0].store().read_range(SHARD, Index(0), 1 << 20).await.expect("read");
    let latest = stored.iter().map(|entry| entry.time_ms).max().expect("an entry");
    let now = SystemClock::new().now_ms();
    assert!(now.abs_diff(latest) < WEEK_MS / 2, "an entry is dated {latest}, now it is {now}");
}
