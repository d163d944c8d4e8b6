//! Scenarios that run ChatExperiments in the cluster.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, bail, ensure};

use super::World;

const NAMESPACE: &str = "experiments";
const NAME: &str = "compared";
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Manifest of a small ChatExperiment that compares a stateless and a stateful room.
///
/// The test replaces the placeholder `FIELD` with a field name before it applies the manifest.
const COMPARISON_MANIFEST: &str = "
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
    // The experiment's stateless arm uses a HorizontalPodAutoscaler, which needs metrics-server.
    cluster.add_metrics_server().await?;
    let kubectl = async |args: &[&str]| cluster.kubectl(&[args, &["--namespace", NAMESPACE]].concat()).await;
    cluster.kubectl(&["create", "namespace", NAMESPACE]).await?;
    cluster.deny_all_traffic(NAMESPACE).await?;
    let apply = async |field: &str| {
        let manifest = COMPARISON_MANIFEST.replace("FIELD", field);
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

    // The experiment starts once its spec is corrected, and restarts when the spec changes again.
    apply("maxConnections: 99, rebalanceRate").await?;
    let running =
        ["wait", "chatexperiment", NAME, "--for=jsonpath={.status.summary}=Running", "--timeout=60s"];
    kubectl(&running).await?;
    apply("maxConnections").await?;
    wait("Complete", "420").await?;
    let summary = ["get", "configmap", "compared-results", "--output", r"jsonpath={.data.summary\.txt}"];
    let summary = kubectl(&summary).await?;
    for arm in ["stateless", "stateful"] {
        // The arm has a row in each table: service and cost, messages, and CPU and memory.
        let rows = summary.lines().filter(|line| line.starts_with(arm));
        let rows: Vec<Vec<&str>> = rows.map(|row| row.split_whitespace().skip(1).collect()).collect();
        let [values, messages, usage, ..] = &rows[..] else { bail!("a table is missing: {summary}") };
        let waiting = values.first().and_then(|value| value.strip_suffix('%')?.parse::<f64>().ok());
        ensure!(
            waiting.is_some_and(|waiting| waiting < 50.0),
            "too many clients had to wait for a connection: {summary}"
        );
        ensure!(
            messages.ends_with(&["0"; 3]),
            "messages were lost, duplicated or not acknowledged: {summary}"
        );
        ensure!(usage.contains(&"MiB"), "CPU and memory were not measured: {summary}");
    }
    ensure!(!summary.contains("not killed"), "{summary}");
    let objects =
        async || kubectl(&["get", "chatrooms,horizontalpodautoscalers,pvc", "--output", "name"]).await;
    let are_gone =
        || async { objects().await.map(|left| if left.trim().is_empty() { Ok(()) } else { Err(left) }) };
    cluster.wait_until("the rooms of the experiment are gone", WAIT_TIMEOUT, are_gone).await?;

    // Kill the experiment's process, as if it had run out of memory.
    apply("maxConnections: 98, rebalanceRate").await?;
    let has_room =
        || async { objects().await.map(|all| if all.contains("chatroom") { Ok(()) } else { Err(all) }) };
    cluster.wait_until("the experiment has a room", 2 * WAIT_TIMEOUT, has_room).await?;
    let pod = ["wait", "pods", "--selector=batch.kubernetes.io/job-name=compared-4", "--for=condition=Ready"];
    let uid = kubectl(&[&pod[..], &["--output", "jsonpath={.metadata.uid}"]].concat()).await?;
    super::fault::kill_pod_process(uid.trim(), "chatctl")?;
    wait("Stalled", "60").await?;
    cluster.wait_until("the room of the killed experiment is gone", 2 * WAIT_TIMEOUT, are_gone).await?;
    cluster.delete_namespaces(&[NAMESPACE]).await?;
    Ok(String::new())
}

/// Manifest of a study whose two loads have the same curve, once as stages and once as a recording. For the first 6 s,
/// a third of the clients cannot connect. Only the load `warmed` has a warm-up, which excludes that time.
const STUDY_MANIFEST: &str = r#"
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: study, namespace: study}
spec:
  room: {node: {maxConnections: 20}}
  loads:
    - name: warmed
      start: 30
      stages: [{duration: 6s, target: 30}, {duration: 1s, target: 10}, {duration: 11s, target: 10}]
    - name: whole
      csv: "0s,30\n6s,30\n7s,10\n18s,10"
      warmUp: 0s
  warmUp: 12s
  arms: [{name: fixed, room: {replicas: 1}}]
"#;

pub(super) async fn study_runs_each_load(world: &mut World) -> Result<String> {
    let cluster = world.cluster.clone();
    cluster.kubectl(&["create", "namespace", "study"]).await?;
    cluster.apply(STUDY_MANIFEST).await?;
    let get = async |object: &str, path: &str| {
        cluster.kubectl(&["get", object, "--namespace=study", &format!("--output=jsonpath={{{path}}}")]).await
    };
    let status = async |field: &str| get("chatexperiment/study", &format!(".status.{field}")).await;
    let has_ended = || async {
        let summary = status("summary").await?;
        Ok(if ["Complete", "Failed"].contains(&summary.trim()) { Ok(()) } else { Err(summary) })
    };
    cluster.wait_until("the study has ended", 8 * WAIT_TIMEOUT, has_ended).await?;
    ensure!(status("summary").await?.trim() == "Complete", "{}", status("message").await?);
    let progress = status("progress").await?;
    ensure!(progress.trim() == "2/2", "the progress does not count the runs of both loads: {progress}");

    let summary = get("configmap/study-results", r".data.summary\.txt").await?;
    // The first table has the columns case, arm and waiting.
    let waiting_percent = |load: &str| {
        let row = summary.lines().find(|line| line.starts_with(load))?;
        row.split_whitespace().nth(2)?.trim_matches(['<', '%']).parse::<f64>().ok()
    };
    ensure!(
        waiting_percent("whole").is_some_and(|percent| percent > 10.0),
        "the load without a warm-up does not show the overload: {summary}"
    );
    ensure!(
        waiting_percent("warmed").is_some_and(|percent| percent < 5.0),
        "the metrics include the warm-up: {summary}"
    );
    for file in [r"by-case\.csv", r"overall\.csv", r"report\.html"] {
        let contents = get("configmap/study-results", &format!(r".binaryData.{file}\.gz")).await?;
        ensure!(!contents.trim().is_empty(), "the results lack {file}");
    }
    cluster.delete_namespaces(&["study"]).await?;
    Ok(summary)
}

/// Manifest of a ChatExperiment that tests autoscaling of a stateless and a stateful room.
///
/// The load first rises above the initial capacity of both rooms, which forces a scale-up. It then stays low
/// long enough for the restarted autoscaler to scale down. The rooms are rolled out last, when they are small.
const AUTOSCALING_MANIFEST: &str = "
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: objective, namespace: objective}
spec:
  room:
    node: {maxConnections: 50}
    autoscaling: {maxReplicas: 6, objective: {waitingPercent: 1}, scaleDownAfter: 30s}
  load:
    start: 20
    stages: [{duration: 30s, target: 170}, {duration: 30s, target: 170}, {duration: 10s, target: 20}, {duration: 140s, target: 20}]
    visits: {stay: 2m}
    messagesPerSecond: 0.5
  faults: [{at: 50s, restartOperator: true}, {at: 170s, rollout: true}]
  arms:
    - {name: stateless}
    - {name: stateful, room: {mode: {stateful: {}}}}
  thresholds: [{figure: waitingPercent, max: 25}]
";

pub(super) async fn objective_scales_both_shapes(world: &mut World) -> Result<String> {
    let cluster = world.cluster.clone();
    let kubectl =
        async |args: &[&str]| cluster.kubectl(&[args, &["--namespace", "objective"]].concat()).await;
    cluster.kubectl(&["create", "namespace", "objective"]).await?;
    cluster.apply(AUTOSCALING_MANIFEST).await?;
    let status = async |field: &str| {
        kubectl(&["get", "chatexperiment", "objective", &format!("--output=jsonpath={{.status.{field}}}")])
            .await
    };
    let has_ended = || async {
        let summary = status("summary").await?;
        Ok(if ["Complete", "Failed"].contains(&summary.trim()) { Ok(()) } else { Err(summary) })
    };
    cluster.wait_until("the experiment has ended", 30 * WAIT_TIMEOUT, has_ended).await?;
    // The experiment fails if any message is lost.
    ensure!(status("summary").await?.trim() == "Complete", "{}", status("message").await?);
    let template = r"--output=jsonpath={.data.summary\.txt}";
    let summary = kubectl(&["get", "configmap", "objective-results", template]).await?;
    for room in ["objective-1", "objective-2"] {
        let selector = format!("--field-selector=reason=Autoscaled,involvedObject.name={room}");
        let notes = kubectl(&[
            "get",
            "events",
            &selector,
            r#"--output=jsonpath={range .items[*]}{.message}{"\n"}{end}"#,
        ])
        .await?;
        let has_grown = |note: &str| {
            let mut sizes = note.split(' ').filter_map(|word| word.parse::<u32>().ok());
            sizes.next() < sizes.next()
        };
        ensure!(
            notes.lines().any(has_grown) && !notes.lines().all(has_grown),
            "{room} did not grow and shrink: {notes}"
        );
        ensure!(
            notes.lines().all(|note| note.contains("at most 1% waiting")),
            "an autoscaling event does not state its reason: {notes}"
        );
    }
    // A rollout of the stateless room creates a second ReplicaSet.
    let selector = "--field-selector=reason=ScalingReplicaSet,involvedObject.name=objective-1";
    let notes = kubectl(&["get", "events", selector, "--output=jsonpath={.items[*].message}"]).await?;
    let replica_sets: BTreeSet<&str> =
        notes.split(' ').filter(|word| word.starts_with("objective-1-")).collect();
    ensure!(replica_sets.len() == 2, "the stateless room was not rolled out once: {notes}");
    cluster.delete_namespaces(&["objective"]).await?;
    Ok(summary)
}
