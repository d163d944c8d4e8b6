//! Checks that erased and expired text leaves the disks or the store of an idle room within a day.

use std::collections::BTreeSet;

use chat_log::log::Request;
use chat_state::{
    channels::ChannelShard,
    command::{Command, CommonCommand},
    event::EventKind,
};

use crate::{
    client::first_word,
    node::LogBackend,
    violation::{Violation, ensure},
    world::World,
};

const HOUR_MS: i64 = 3_600_000;
/// The hours that a real segment waits so that erasures share its rewrite are seconds here.
const HOURS: usize = 11;
/// Time in which the nodes do what an hour has made due.
const WORK_MS: u64 = 4_000;

/// The texts of clients that a file has, also in compressed blocks. They have the form `m1.2.3`.
fn texts_in(file: &[u8]) -> BTreeSet<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::new(), file);
    // Not the compressed bytes: they may have `m1.2.3` as the beginning of `m1.2.34`.
    while let Ok(length) = zstd::zstd_safe::find_frame_compressed_size(rest)
        && zstd::stream::copy_decode(&rest[..length], &mut bytes).is_ok()
    {
        rest = &rest[length..];
    }
    bytes.extend_from_slice(rest);
    let number = |rest: &[u8]| {
        rest.iter().copied().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').collect()
    };
    bytes.split(|byte| *byte == b'm').map(number).collect()
}

impl World {
    /// Leaves out a single node, which takes snapshots at random here.
    pub(crate) fn check_purge(&mut self) -> Result<(), Violation> {
        if self.plan.has_short_history {
            self.erase_first_authors();
            self.run_for(WORK_MS)?;
        }
        let removed = self.reference.history.all().filter(|stored| stored.is_to_purge);
        let texts: Vec<String> = removed
            .filter_map(|stored| match &stored.event.kind {
                EventKind::Message { message, .. } => Some(first_word(&message.text).to_owned()),
                _ => None,
            })
            .collect();
        self.catch_up_with_log_time();
        let mut found = None;
        for _ in (0..HOURS).take_while(|_| !texts.is_empty()) {
            let files = match &mut self.backend {
                LogBackend::Disk(_) => return Ok(()),
                LogBackend::Store(store) => store.contents(),
                LogBackend::Nodes(cluster) => {
                    (0..self.plan.nodes).flat_map(|slot| cluster.faulty_disk(slot).contents()).collect()
                }
            };
            found = files.into_iter().find_map(|(name, bytes)| {
                let stored = texts_in(&bytes);
                Some((texts.iter().find(|text| stored.contains(&text.as_bytes()[1..]))?, name))
            });
            if found.is_none() {
                break;
            }
            self.env.note(format_args!("an hour passes, since {found:?} is stored"));
            self.counts.hours_until_purged += 1;
            self.jump_clocks(HOUR_MS);
            self.touch_shards();
            self.run_for(WORK_MS)?;
        }
        ensure!(found.is_none(), Reading, "erased or expired text is still stored: {found:?}");
        Ok(())
    }

    /// While the clocks are behind the log, its time stands still, and no hour passes.
    fn catch_up_with_log_time(&mut self) {
        self.correct_clocks();
        let times = self.reference.channels.iter().map(ChannelShard::time_ms);
        let log_ms = times.fold(self.reference.directory.time_ms(), u64::max);
        self.jump_clocks(log_ms.saturating_sub(self.env.now().unix_ms).cast_signed());
    }

    /// An idle room notices an hour by its monotonic clock, which cannot jump. An entry without effect shows it the time.
    fn touch_shards(&mut self) {
        let mut nodes = self.node_slots.iter_mut().flat_map(|slot| &mut slot.node);
        let Some(node) = nodes.find(|node| node.accepts_clients()) else { return };
        let directory_position = node.sim_workers[0].worker.directory().position();
        let command = Command::Common(CommonCommand::RaiseLevel(self.reference.lowest_level()));
        let touch = |shard| (shard, Request { origin: None, directory_position, command: command.clone() });
        node.sim_workers[0].enqueue(self.reference.shards().map(touch).collect());
    }
}
