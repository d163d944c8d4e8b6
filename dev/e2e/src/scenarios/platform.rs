//! Changes that other people and programs of a cluster make: a policy changes the room's workload,
//! its volume grows without it, and it is created again around the objects that were left.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    World,
    change::build_another_image,
    fault::{group, wait_recovered},
    install::install_operator,
};
use crate::room::{NAME, Room, condition};

const WITHIN: Duration = Duration::from_secs(90);
/// CPU request that the policy sets.
const POLICY_CPU: &str = "23m";

/// A policy that changes every StatefulSet in this namespace.
pub(super) fn policy(namespace: &str) -> String {
    format!(
        "{POLICY}, matchResources: {{namespaceSelector: {{matchLabels: {{kubernetes.io/metadata.name: {namespace}}}}}}}}}"
    )
}

const POLICY: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: e2e-cpu}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [statefulsets]}]}
  failurePolicy: Fail
  reinvocationPolicy: Never
  mutations:
  - patchType: JSONPatch
    jsonPatch: {expression: '[JSONPatch{op: "replace", path: "/spec/template/spec/containers/0/resources/requests/cpu", value: "23m"}]'}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: e2e-cpu}
spec: {policyName: e2e-cpu"#;

pub(super) async fn policy_changes_the_workload(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let before = group(world)?.reconnects();
    let cluster = world.cluster.clone();
    cluster.apply(&policy(namespace)).await?;
    // The policy takes effect a moment later. Then it changes the next write.
    let set = ["statefulset", NAME, "--namespace", namespace];
    cluster
        .until("the policy changes the StatefulSet", WITHIN, || async {
            cluster.kubectl(&[&["annotate", "--overwrite"], &set[..], &["e2e=policy"]].concat()).await?;
            cluster.kubectl(&[&["annotate"], &set[..], &["e2e-"]].concat()).await?;
            let cpu = cpu_request(&cluster.json(&[&["get"], &set[..]].concat()).await?);
            Ok(if cpu == POLICY_CPU { Ok(()) } else { Err(format!("the CPU request is {cpu}")) })
        })
        .await?;
    wait_recovered(world, before).await?;
    world.lounge().wait_reconciled(WITHIN).await?;
    let version = || async {
        let set = cluster.json(&[&["get"], &set[..]].concat()).await?;
        anyhow::Ok(set["metadata"]["generation"].clone())
    };
    let generation = version().await?;
    let touch = ["annotate", "--overwrite", "chatroom", NAME, "--namespace", namespace];
    for look in ["1", "2", "3"] {
        cluster.kubectl(&[&touch[..], &[&format!("e2e={look}")]].concat()).await?;
        sleep(Duration::from_secs(1)).await;
    }
    ensure!(version().await? == generation, "the operator keeps writing the StatefulSet");
    // Without the policy, the next write restores the operator's own value. A change by hand makes it
    // write.
    let before = group(world)?.reconnects();
    cluster.kubectl(&["delete", "mutatingadmissionpolicybinding,mutatingadmissionpolicy", "e2e-cpu"]).await?;
    cluster
        .until("the operator restores the StatefulSet", WITHIN, || async {
            let change = json!({"spec": {"revisionHistoryLimit": 7}}).to_string();
            cluster.kubectl(&[&["patch"], &set[..], &["--type=merge", "--patch", &change]].concat()).await?;
            sleep(Duration::from_secs(1)).await;
            let cpu = cpu_request(&cluster.json(&[&["get"], &set[..]].concat()).await?);
            Ok(if cpu == POLICY_CPU { Err(format!("the CPU request is {cpu}")) } else { Ok(()) })
        })
        .await?;
    wait_recovered(world, before).await
}

/// CPU request of the nodes in a StatefulSet.
fn cpu_request(set: &serde_json::Value) -> String {
    let container = &set["spec"]["template"]["spec"]["containers"][0];
    container["resources"]["requests"]["cpu"].as_str().unwrap_or_default().to_owned()
}

/// Expands the volume of the room's first node by hand, and waits until the status has its size.
pub(super) async fn expand_volume(room: Room<'_>, size: &str) -> Result<()> {
    let cluster = room.cluster;
    let class = json!({"allowVolumeExpansion": true}).to_string();
    cluster.kubectl(&["patch", "storageclass", "local-path", "--type=merge", "--patch", &class]).await?;
    let claim = format!("data-{}-0", room.name);
    let request = json!({"spec": {"resources": {"requests": {"storage": size}}}}).to_string();
    let patch = ["patch", "pvc", &claim, "--namespace", room.namespace, "--type=merge", "--patch", &request];
    cluster.kubectl(&patch).await?;
    report_capacity(room, &claim, size).await?;
    room.wait_value("/status/volumeSize", size.into(), WITHIN).await
}

/// Reports an expansion as a CSI driver would. The volumes are directories without a size.
pub(super) async fn report_capacity(room: Room<'_>, claim: &str, size: &str) -> Result<()> {
    let done = json!({"status": {"capacity": {"storage": size}}}).to_string();
    room.kubectl(&["patch", "pvc", claim, "--subresource=status", "--type=merge", "--patch", &done])
        .await
        .map(drop)
}

pub(super) async fn volume_grows_without_the_room(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let cluster = world.cluster.clone();
    expand_volume(world.lounge(), "40Mi").await?;
    // Each of these was refused while the spec had the smaller size.
    let room = ["chatroom", NAME, "--namespace", namespace];
    cluster.kubectl(&[&["label"], &room[..], &["e2e=grown"]].concat()).await?;
    cluster.kubectl(&[&["scale"], &room[..], &["--replicas=1"]].concat()).await?;
    let smaller = json!({"spec": {"mode": {"stateful": {"storage": {"size": "36Mi"}}}}}).to_string();
    let refused =
        cluster.kubectl(&[&["patch"], &room[..], &["--type=merge", "--patch", &smaller]].concat()).await;
    let refusal = format!("{:#}", refused.err().context("a size below that of the volume was accepted")?);
    ensure!(refusal.contains("status.volumeSize"), "{refusal}");
    Ok(String::new())
}

pub(super) async fn room_is_created_again_around_its_objects(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let before = group(world)?.reconnects();
    let uid = |object: &serde_json::Value| object["metadata"]["uid"].clone();
    let old = uid(&world.lounge().get().await?);
    // The same spec: another one would replace the pod.
    let again = world.lounge().manifest().await?;
    let pod = uid(&world.lounge().pod().await?);
    let cluster = world.cluster.clone();
    cluster.kubectl(&["delete", "chatroom", NAME, "--namespace", namespace, "--cascade=orphan"]).await?;
    cluster.apply(&again).await?;
    world.lounge().wait_ready(WITHIN).await?;
    let room = world.lounge().get().await?;
    ensure!(room["status"]["identity"] == old, "the room does not continue the earlier one: {room}");
    ensure!(uid(&world.lounge().pod().await?) == pod, "the pod was replaced");
    let group = group(world)?;
    ensure!(group.reconnects() == before, "a client lost its connection");
    group.wait_progress(WITHIN).await?;
    group.check(WITHIN).await
}

/// Rooms without an image of their own, which follow the operator's default.
const FOLLOWERS: [&str; 2] = ["early", "late"];

pub(super) async fn rooms_are_updated_one_after_the_other(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    for name in FOLLOWERS {
        let manifest = format!(
            "apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  mode: {{stateful: {{tolerate: {{nodeFailures: 0}}, storage: {{size: 32Mi, className: local-path, retain: Delete}}}}}}
  node: {{imagePullPolicy: Never}}
"
        );
        world.cluster.apply(&manifest).await?;
    }
    for name in FOLLOWERS {
        world.room(namespace, name).wait_ready(WITHIN).await?;
    }
    let old = world.node_image.clone();
    world.node_image = build_another_image(world, "upgrade").await?;
    install_operator(world, &["--wait"]).await?;
    let (mut waited, mut interrupted, mut looks) = (false, 0, 0);
    let deadline = Instant::now() + WITHIN;
    loop {
        let (mut updated, mut away) = (0, 0_usize);
        for name in FOLLOWERS {
            let room = world.room(namespace, name);
            let pod = room.pod().await.unwrap_or_default();
            let ready = pod["status"]["containerStatuses"][0]["ready"] == true
                && pod["metadata"]["deletionTimestamp"].is_null();
            let new = pod["spec"]["containers"][0]["image"] == world.node_image.as_str();
            updated += usize::from(ready && new);
            away += usize::from(!ready);
            let reconciling = condition(&room.get().await?, "Reconciling");
            waited |= reconciling.is_some_and(|found| found.message.contains("first"));
        }
        ensure!(away < 2, "both rooms are interrupted at once");
        interrupted += away;
        looks += 1;
        if updated == 2 {
            break;
        }
        ensure!(Instant::now() < deadline, "{updated} of 2 rooms were updated within {WITHIN:?}");
        sleep(Duration::from_millis(50)).await;
    }
    ensure!(waited, "no room reported that it waits for its turn");
    let rooms = ["delete", "chatroom", FOLLOWERS[0], FOLLOWERS[1], "--namespace", namespace, "--wait"];
    world.cluster.kubectl(&rooms).await?;
    world.node_image = old;
    install_operator(world, &["--wait"]).await?;
    Ok(format!("a room was away in {interrupted} of {looks} looks, never both"))
}
