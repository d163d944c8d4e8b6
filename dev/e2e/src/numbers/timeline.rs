//! Measures the stages between `kubectl apply` of a room and its condition `Ready`, by watching its
//! PersistentVolumeClaim, pod and status.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    sync::mpsc,
    task::JoinHandle,
    time::{Instant, timeout_at},
};

use crate::cluster::Cluster;

/// Descriptions of the stages of a room's startup, in order. Each stage starts when the previous stage ends.
pub(super) const STAGES: [&str; 6] = [
    "apply returns, the operator creates the objects, the PersistentVolumeClaim exists",
    "a Kubernetes node is selected and the volume is provisioned on it",
    "the pod is bound to that Kubernetes node",
    "the pod's sandbox, network and container start",
    "the probes pass",
    "the endpoint is published, the operator reads the node's status and writes `Ready`",
];

/// Resource name and JSONPath output template for watching PersistentVolumeClaims with kubectl.
const PVC_WATCH: (&str, &str) = ("pvc", "claim {.metadata.name} {.status.phase}");
const POD_WATCH: (&str, &str) = (
    "pods",
    "pod {.metadata.name} node={.spec.nodeName} started={.status.containerStatuses[0].state.running.startedAt} \
     ready={.status.containerStatuses[0].ready}",
);
const ROOM_WATCH: (&str, &str) =
    ("chatrooms", r#"room {.metadata.name} {.status.conditions[?(@.type=="Ready")].status}"#);

/// Watches the rooms in a namespace and records when each room completes each startup stage.
pub(super) struct StartupTimeline {
    lines: mpsc::Receiver<(Instant, String)>,
    watches: Vec<JoinHandle<()>>,
    reached: BTreeMap<(String, usize), Instant>,
}

impl Drop for StartupTimeline {
    fn drop(&mut self) {
        for watch in &self.watches {
            watch.abort();
        }
    }
}

impl StartupTimeline {
    pub(super) fn start(cluster: &Cluster, namespace: &str) -> Result<Self> {
        let (sender, lines) = mpsc::channel(1024);
        let mut watches = Vec::new();
        for (kind, template) in [PVC_WATCH, POD_WATCH, ROOM_WATCH] {
            let output = format!("jsonpath={template}{{\"\\n\"}}");
            let args = ["get", kind, "--namespace", namespace, "--watch", "--output", &output];
            let mut child = cluster.spawn("kubectl", &args)?;
            let stdout = child.stdout.take().context("kubectl's output is piped")?;
            let sender = sender.clone();
            watches.push(tokio::spawn(async move {
                let mut read = BufReader::new(stdout).lines();
                while let Ok(Some(line)) = read.next_line().await {
                    if sender.send((Instant::now(), line)).await.is_err() {
                        break;
                    }
                }
                drop(child);
            }));
        }
        Ok(Self { lines, watches, reached: BTreeMap::new() })
    }

    /// Waits until `room` is Ready, and returns the duration of each startup stage.
    pub(super) async fn wait_for_stage_durations(
        &mut self,
        room: &str,
        start: Instant,
    ) -> Result<[Duration; STAGES.len()]> {
        let last = (room.to_owned(), STAGES.len() - 1);
        let deadline = Instant::now() + Duration::from_secs(120);
        while !self.reached.contains_key(&last) {
            let line = timeout_at(deadline, self.lines.recv()).await;
            let (at, line) = line
                .with_context(|| format!("{room} did not become Ready within 120 s"))?
                .context("the watches ended")?;
            if let Some((room, stage)) = parse_watch_line(&line) {
                self.reached.entry((room, stage)).or_insert(at);
            }
        }
        let mut before = start;
        Ok(std::array::from_fn(|stage| {
            // Events of different watches may arrive out of order: a stage that is seen late counts
            // as 0 s.
            let at = self.reached.get(&(room.to_owned(), stage)).copied().unwrap_or(before).max(before);
            let duration = at - before;
            before = at;
            duration
        }))
    }
}

/// Parses a line of `kubectl get --watch` output. Returns the room's name and the index in `STAGES` of the
/// startup stage that it has completed.
fn parse_watch_line(line: &str) -> Option<(String, usize)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (room, stage) = match words[..] {
        ["claim", name, phase] => (name.strip_prefix("data-")?, if phase == "Bound" { 1 } else { 0 }),
        ["pod", name, node, started, ready] => {
            let set = |word: &str| word.split_once('=').is_some_and(|(_, value)| !value.is_empty());
            let stage = match (set(node), set(started), ready) {
                (_, _, "ready=true") => 4,
                (_, true, _) => 3,
                (true, ..) => 2,
                _ => return None,
            };
            (name, stage)
        }
        ["room", name, "True"] => return Some((name.to_owned(), 5)),
        _ => return None,
    };
    Some((room.strip_suffix("-0")?.to_owned(), stage))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_lines_are_parsed_into_stages() {
        for (line, wanted) in [
            ("claim data-a-0 Pending", Some(0)),
            ("claim data-a-0 Bound", Some(1)),
            ("pod a-0 node= started= ready=", None),
            ("pod a-0 node=node1 started= ready=false", Some(2)),
            ("pod a-0 node=node1 started=2026-01-01T00:00:00Z ready=false", Some(3)),
            ("pod a-0 node=node1 started=2026-01-01T00:00:00Z ready=true", Some(4)),
            ("room a False", None),
            ("room a True", Some(5)),
        ] {
            assert_eq!(parse_watch_line(line), wanted.map(|stage| ("a".to_owned(), stage)), "{line}");
        }
    }
}
