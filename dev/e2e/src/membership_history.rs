//! Records how each chat node's `membership` value changes in a room's status.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use anyhow::{Context, Result};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    task::JoinHandle,
};

use crate::room::Room;

/// Watches a ChatRoom's status and records the sequence of Raft membership states of each chat node.
pub struct MembershipHistory {
    memberships: Arc<Mutex<BTreeMap<String, Vec<String>>>>,
    watch_task: JoinHandle<()>,
}

/// kubectl output template that prints `pod=membership` for each chat node that has a `membership` field.
///
/// This is a Go template because JSONPath would stop at the first node without that field.
const OUTPUT_TEMPLATE: &str =
    "go-template={{range .status.nodes}}{{if .membership}}{{.pod}}={{.membership}} {{end}}{{end}}{{\"\\n\"}}";

impl MembershipHistory {
    pub fn start(room: &Room<'_>) -> Result<Self> {
        let args = [
            "get",
            "chatroom",
            room.name,
            "--namespace",
            room.namespace,
            "--watch",
            "--output",
            OUTPUT_TEMPLATE,
        ];
        let mut child = room.cluster.spawn("kubectl", &args)?;
        let mut lines = BufReader::new(child.stdout.take().context("kubectl's output is piped")?).lines();
        let memberships = Arc::<Mutex<BTreeMap<String, Vec<String>>>>::default();
        let recorded = Arc::clone(&memberships);
        let watch_task = tokio::spawn(async move {
            // Kills kubectl when this task ends.
            let _child = child;
            while let Ok(Some(line)) = lines.next_line().await {
                let mut recorded = recorded.lock().unwrap_or_else(PoisonError::into_inner);
                for (pod, membership) in line.split_whitespace().filter_map(|word| word.split_once('=')) {
                    let history = recorded.entry(pod.to_owned()).or_default();
                    if history.last().map(String::as_str) != Some(membership) {
                        history.push(membership.to_owned());
                    }
                }
            }
        });
        Ok(Self { memberships, watch_task })
    }

    pub fn memberships(&self, pod: &str) -> Vec<String> {
        self.memberships.lock().unwrap_or_else(PoisonError::into_inner).get(pod).cloned().unwrap_or_default()
    }
}

impl Drop for MembershipHistory {
    fn drop(&mut self) {
        self.watch_task.abort();
    }
}
