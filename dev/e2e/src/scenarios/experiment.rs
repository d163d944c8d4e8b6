//! A ChatExperiment in the cluster.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::World;

const NAMESPACE: &str = "experiments";
const NAME: &str = "compared";
const WITHIN: Duration = Duration::from_secs(30);

/// Two rooms for a few clients. The field `FIELD` of their nodes is missing.
const MANIFEST: &str = "
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: compared}
spec:
  room: {node: {FIELD: 100}}
  load: {start: 40, stages: [{duration: 5s, target: 40}, {duration: 2s, target: 80}, {duration: 23s, target: 80}]}
  faults: [{at: 4s, killNodes: 1}]
  arms:
    - {name: stateless, hpa: {minReplicas: 2, maxReplicas: 3, cpuPercent: 500}}
    - {name: stateful, room: {replicas: 1, mode: {stateful: {tolerate: {nodeFailures: 0}}}}}
";

pub(super) async fn experiment_compares_rooms(world: &mut World) -> Result<String> {
    let cluster = world.cluster.clone();
    // For the arm with a HorizontalPodAutoscaler.
    cluster.add_metrics_server().await?;
    let kubectl = async |args: &[&str]| cluster.kubectl(&[args, &["--namespace", NAMESPACE]].concat()).await;
    cluster.kubectl(&["create", "namespace", NAMESPACE]).await?;
    cluster.deny_all_traffic(NAMESPACE).await?;
    let apply = async |field: &str| {
        let manifest = MANIFEST.replace("FIELD", field);
        cluster
            .apply(
                &manifest.replace("{name: compared}", &format!("{{name: {NAME}, namespace: {NAMESPACE}}}")),
            )
            .await
    };
    let wait = async |state: &str, seconds: &str| {
        let (condition, timeout) = (format!("--for=condition={state}"), format!("--timeout={seconds}s"));
        kubectl(&["wait", "chatexperiment", NAME, &condition, &timeout]).await
    };

    apply("maxConections").await?;
    wait("Stalled", "60").await?;
    let message = kubectl(&["get", "chatexperiment", NAME, "--output", "jsonpath={.status.message}"]).await?;
    ensure!(message.contains("room.node.maxConnections is missing"), "unhelpful message: {message}");

    // The corrected experiment starts by itself, and a change starts it again.
    apply("maxConnections: 99, rebalanceRate").await?;
    let running =
        ["wait", "chatexperiment", NAME, "--for=jsonpath={.status.summary}=Running", "--timeout=60s"];
    kubectl(&running).await?;
    apply("maxConnections").await?;
    wait("Complete", "240").await?;
    let summary = ["get", "configmap", "compared-results", "--output", r"jsonpath={.data.summary\.txt}"];
    let summary = kubectl(&summary).await?;
    for arm in ["stateless", "stateful"] {
        let line = summary.lines().find(|line| line.starts_with(arm)).unwrap_or_default();
        let values: Vec<&str> = line.split_whitespace().skip(1).collect();
        let waiting = values.first().and_then(|value| value.strip_suffix('%')?.parse::<f64>().ok());
        ensure!(waiting.is_some_and(|waiting| waiting < 50.0), "clients did not get in: {summary}");
        ensure!(values.last() == Some(&"0"), "messages were lost: {summary}");
    }
    ensure!(!summary.contains("not killed"), "{summary}");
    let objects =
        async || kubectl(&["get", "chatrooms,horizontalpodautoscalers,pvc", "--output", "name"]).await;
    let are_gone =
        || async { objects().await.map(|left| if left.trim().is_empty() { Ok(()) } else { Err(left) }) };
    cluster.until("the rooms of the experiment are gone", WITHIN, are_gone).await?;

    // As when it runs out of memory.
    apply("maxConnections: 98, rebalanceRate").await?;
    let has_room =
        || async { objects().await.map(|all| if all.contains("chatroom") { Ok(()) } else { Err(all) }) };
    cluster.until("the experiment has a room", 2 * WITHIN, has_room).await?;
    let pod = ["wait", "pods", "--selector=batch.kubernetes.io/job-name=compared-4", "--for=condition=Ready"];
    let uid = kubectl(&[&pod[..], &["--output", "jsonpath={.metadata.uid}"]].concat()).await?;
    super::fault::kill(uid.trim(), "chatctl")?;
    wait("Stalled", "60").await?;
    cluster.until("the room of the killed experiment is gone", 2 * WITHIN, are_gone).await?;
    cluster.delete_namespaces(&[NAMESPACE]).await?;
    Ok(String::new())
}
