//! Records every change of a room's `spec.replicas`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    sync::watch,
    task::JoinHandle,
    time::{Instant, timeout},
};

use crate::room::Room;

/// Timeout for the watch to report the room's current replica count.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Watches a ChatRoom and records its replica counts. Unlike polling, a watch cannot miss a brief change.
pub struct ReplicaHistory {
    changes: watch::Receiver<Vec<ReplicaChange>>,
    watch_task: JoinHandle<()>,
}

#[derive(Clone, Copy, Debug)]
pub struct ReplicaChange {
    pub at: Instant,
    pub replicas: u64,
}

impl ReplicaHistory {
    /// Starts the watch, and waits until it has reported the current replica count.
    pub async fn start(room: &Room<'_>) -> Result<Self> {
        let get = ["get", "chatroom", room.name, "--namespace", room.namespace];
        let watch = ["--watch", r#"--output=jsonpath={.spec.replicas}{"\n"}"#];
        let mut child = room.cluster.spawn("kubectl", &[&get[..], &watch].concat())?;
        let mut lines = BufReader::new(child.stdout.take().context("kubectl's output is piped")?).lines();
        let (sender, mut changes) = watch::channel(Vec::<ReplicaChange>::new());
        let watch_task = tokio::spawn(async move {
            // Kills kubectl when this task ends.
            let _child = child;
            while let Ok(Some(line)) = lines.next_line().await {
                let Ok(replicas) = line.trim().parse() else { continue };
                sender.send_modify(|changes| {
                    if changes.last().is_none_or(|last| last.replicas != replicas) {
                        changes.push(ReplicaChange { at: Instant::now(), replicas });
                    }
                });
            }
        });
        let has_started = matches!(timeout(START_TIMEOUT, changes.changed()).await, Ok(Ok(())));
        let history = Self { changes, watch_task };
        ensure!(has_started, "kubectl did not report spec.replicas of the ChatRoom {}", room.name);
        Ok(history)
    }

    /// Returns the replica count that was in effect at `start`, followed by all later changes.
    ///
    /// Fails if the watch has ended, because changes could then be missing.
    pub fn since(&self, start: Instant) -> Result<Vec<ReplicaChange>> {
        ensure!(!self.watch_task.is_finished(), "the watch of spec.replicas has ended");
        let changes = self.changes.borrow();
        let first = changes.iter().rposition(|change| change.at <= start).unwrap_or_default();
        Ok(changes[first..].to_vec())
    }

    pub fn latest(&self) -> Result<ReplicaChange> {
        self.since(Instant::now())?.pop().context("no replica count was recorded")
    }
}

impl Drop for ReplicaHistory {
    fn drop(&mut self) {
        self.watch_task.abort();
    }
}
