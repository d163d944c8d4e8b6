//! Tests which operator manages which rooms when several operators run in one cluster.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::{Instant, sleep};

use super::{
    World,
    fault::running_clients,
    install::{default_room_spec, helm_image_args},
};
use crate::{
    operator_pods,
    room::{OPERATOR_NAMESPACE, RoomSpec, find_condition},
};

const WAIT_TIMEOUT: Duration = Duration::from_mins(3);
/// How long to watch a room to confirm that no operator manages it. An operator would write the room's status
/// within this time.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(5);

pub(super) async fn second_operator_is_refused(world: &mut World) -> Result<String> {
    let cluster = world.cluster.clone();
    let values = helm_image_args(world);
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    let chart = ["second", "charts/chatroom-operator", "--namespace", "elsewhere"];
    // Helm must fail, because another release already owns the cluster-wide operator's Lease.
    let create = ["--create-namespace"];
    let helm_error = match cluster.helm(&[&["install"], &chart[..], &create, &values].concat()).await {
        Ok(_) => anyhow::bail!("helm installed a second operator for all namespaces"),
        Err(error) => format!("{error:#}"),
    };
    ensure!(
        helm_error.contains("chatroom-operator-cluster"),
        "helm's error does not name the Lease:\n{helm_error}"
    );
    // An install that bypasses helm is stopped by the operator itself.
    let room_before = world.single_node_room().get().await?["metadata"]["resourceVersion"].clone();
    let objects = cluster.helm(&[&["template"], &chart[..], &values].concat()).await?;
    let objects: Vec<&str> =
        objects.split("\n---\n").filter(|object| !object.contains("kind: Lease")).collect();
    cluster.kubectl(&["create", "namespace", "elsewhere"]).await.ok();
    cluster.kubectl_with_input(&["apply", "-f", "-"], &objects.join("\n---\n")).await?;
    let deployment = "deployment/second";
    let reported = cluster
        .wait_until("the second operator logs that another one manages these rooms", WAIT_TIMEOUT, || async {
            let log = cluster.kubectl(&["logs", deployment, "--namespace", "elsewhere"]).await?;
            let holder = format!("{OPERATOR_NAMESPACE}/chatroom-operator/");
            let is_reported = log.contains("managed by another operator already") && log.contains(&holder);
            Ok(if is_reported { Ok(()) } else { Err(log) })
        })
        .await;
    let pods = cluster.kubectl_json(&["get", deployment, "--namespace", "elsewhere"]).await?;
    let room_after = world.single_node_room().get().await?["metadata"]["resourceVersion"].clone();
    cluster.kubectl_with_input(&["delete", "-f", "-"], &objects.join("\n---\n")).await?;
    cluster.delete_namespaces(&["elsewhere"]).await?;
    reported?;
    ensure!(
        pods["status"]["readyReplicas"].is_null(),
        "the second operator is ready although it must stay inactive"
    );
    // With clients in the room, the first operator may have updated the counters in its status.
    let note = if room_before == room_after { "the room did not change" } else { "" };
    Ok(note.to_owned())
}

pub(super) async fn namespace_has_its_own_operator(world: &mut World) -> Result<String> {
    let cluster = world.cluster.clone();
    // Stop the cluster-wide operator, to see which rooms the others manage.
    operator_pods::stop(&world.cluster).await?;
    for namespace in ["team", "club", "plain", "nobody"] {
        cluster.kubectl(&["create", "namespace", namespace]).await?;
    }
    let values = helm_image_args(world);
    let mut helm = vec!["install", "chatroom-operator", "charts/chatroom-operator", "--namespace", "team"];
    helm.extend(["--set", "watchNamespaces={team,club}", "--wait", "--timeout", "90s"]);
    helm.extend(values.iter().map(String::as_str));
    cluster.helm(&helm).await?;
    cluster
        .kubectl_with_input(&["apply", "--server-side", "-f", "-"], &namespaced_install_manifest(world)?)
        .await?;
    wait_for_operator(world, "plain").await?;
    check_missing_namespace_is_logged(world).await?;

    let den = |namespace| RoomSpec { name: "den", namespace, ..default_room_spec(world) }.manifest();
    for namespace in ["nobody", "team", "club", "plain"] {
        cluster.apply(&den(namespace)).await?;
    }
    for namespace in ["team", "club", "plain"] {
        world
            .room(namespace, "den")
            .wait_ready(WAIT_TIMEOUT)
            .await
            .with_context(|| format!("in {namespace}"))?;
    }
    let until = Instant::now() + OBSERVATION_PERIOD;
    while Instant::now() < until {
        let left = world.room("nobody", "den").get().await?;
        let reported = find_condition(&left, "Ready").is_some();
        let created = cluster.kubectl(&["get", "statefulsets,services", "--namespace", "nobody"]).await?;
        ensure!(
            !reported && created.is_empty(),
            "the operator of another namespace managed a room: {left}\n{created}"
        );
        sleep(Duration::from_millis(500)).await;
    }

    // The cluster-wide operator takes over only the namespace that has no operator of its own.
    operator_pods::start(&world.cluster).await?;
    world.room("nobody", "den").wait_ready(WAIT_TIMEOUT).await?;
    for namespace in ["team", "club", "plain"] {
        cluster
            .wait_until("an event says that the namespace has its own operator", WAIT_TIMEOUT, || async {
                let events = ["get", "events", "--namespace", namespace, "--field-selector"];
                let events =
                    cluster.kubectl_json(&[&events[..], &["reason=LeftToOtherOperator"]].concat()).await?;
                let note = events["items"][0]["message"].as_str().unwrap_or_default();
                let is_reported = note.contains("has an operator of its own") && note.contains(namespace);
                Ok(if is_reported { Ok(()) } else { Err(events.to_string()) })
            })
            .await?;
        let policy = cluster.kubectl_json(&["get", "networkpolicy", "den", "--namespace", namespace]).await?;
        let admitted_namespace = policy["spec"]["ingress"][1]["from"][0]["namespaceSelector"].to_string();
        // The operator of `club` runs in `team`.
        let operator = if namespace == "club" { "team" } else { namespace };
        ensure!(
            admitted_namespace.contains(operator),
            "the cluster-wide operator rewrote NetworkPolicy {namespace}/den: {admitted_namespace}"
        );
    }

    // Uninstalling a namespaced operator deletes its Leases, so the cluster-wide operator takes over.
    cluster.helm(&["uninstall", "chatroom-operator", "--namespace", "team", "--wait"]).await?;
    for namespace in ["team", "club"] {
        cluster
            .wait_until("the cluster-wide operator takes over", WAIT_TIMEOUT, || async {
                let policy =
                    cluster.kubectl_json(&["get", "networkpolicy", "den", "--namespace", namespace]).await?;
                let admitted = policy["spec"]["ingress"][1]["from"][0]["namespaceSelector"].to_string();
                Ok(if admitted.contains(OPERATOR_NAMESPACE) { Ok(()) } else { Err(admitted) })
            })
            .await?;
    }
    cluster.delete_namespaces(&["team", "club", "plain", "nobody"]).await?;
    let group = running_clients(world)?;
    group.wait_progress(WAIT_TIMEOUT).await?;
    group.check(WAIT_TIMEOUT).await
}

async fn wait_for_operator(world: &World, namespace: &str) -> Result<()> {
    let rollout = ["rollout", "status", "deployment/chatroom-operator", "--namespace", namespace];
    world.cluster.kubectl(&[&rollout[..], &["--timeout=90s"]].concat()).await?;
    Ok(())
}

/// Makes the operator watch a nonexistent namespace, and checks that it stays ready and logs the missing
/// namespace.
async fn check_missing_namespace_is_logged(world: &World) -> Result<()> {
    let operator = ["deployment/chatroom-operator", "--namespace", "team"];
    let watched = ["WATCH_NAMESPACE=team,club,missing"];
    world.cluster.kubectl(&[&["set", "env"], &operator[..], &watched].concat()).await?;
    wait_for_operator(world, "team").await?;
    let named = || async {
        let log = world.cluster.kubectl(&[&["logs"], &operator[..]].concat()).await?;
        Ok(if log.contains("namespace missing does not exist") { Ok(()) } else { Err(log) })
    };
    world.cluster.wait_until("the operator names the missing namespace", WAIT_TIMEOUT, named).await
}

/// Installs the operator into a custom namespace with kustomize, and checks that a room becomes Ready.
///
/// This first uninstalls the operator that the other scenarios use, along with its Lease.
pub(super) async fn kustomize_sets_the_namespace(world: &mut World) -> Result<String> {
    const NAMESPACE: &str = "kustomized";
    let cluster = &world.cluster;
    cluster.helm(&["uninstall", "chatroom-operator", "--namespace", OPERATOR_NAMESPACE, "--wait"]).await?;
    let directory = std::env::temp_dir().join(format!("chatroom-e2e-{}-kustomize", std::process::id()));
    let rendered = render_with_kustomize(world, &directory, NAMESPACE).await;
    std::fs::remove_dir_all(&directory)?;
    world.room(NAMESPACE, "den").create_namespace().await?;
    cluster
        .kubectl_with_input(&["apply", "--server-side", "--force-conflicts", "--filename", "-"], &rendered?)
        .await?;
    wait_for_operator(world, NAMESPACE).await?;
    cluster
        .apply(&RoomSpec { name: "den", namespace: NAMESPACE, ..default_room_spec(world) }.manifest())
        .await?;
    world.room(NAMESPACE, "den").wait_ready(WAIT_TIMEOUT).await?;
    Ok(String::new())
}

/// Renders the cluster-wide installation manifests with kustomize, using `namespace` and the test images.
///
/// Also checks that kustomize's `images` field replaces every default image in each installation manifest.
async fn render_with_kustomize(
    world: &World,
    directory: &std::path::Path,
    namespace: &str,
) -> Result<String> {
    std::fs::create_dir_all(directory)?;
    let path = directory.display().to_string();
    world.cluster.run("cp", &["--recursive", "manifests", &path], WAIT_TIMEOUT).await?;
    let images = [
        ("localhost/chat/operator", &world.operator_image),
        ("localhost/chat/chat-node", &world.node_image),
        ("docker.io/valkey/valkey", &world.store_image),
    ];
    let replacements = images.map(|(default, ours)| {
        let (name, tag) = ours.rsplit_once(':').unwrap_or((ours, "latest"));
        serde_json::json!({"name": default, "newName": name, "newTag": tag})
    });
    let render = async |resource: &str, components: &[&str], namespace: &str| {
        let kustomization = serde_json::json!({
            "namespace": namespace, "resources": [resource], "components": components, "images": replacements,
        });
        std::fs::write(directory.join("kustomization.yaml"), kustomization.to_string())?;
        let text = world.cluster.kubectl(&["kustomize", &path]).await?;
        let is_left = |line: &&str| {
            images.iter().any(|(default, ours)| line.contains(default) && !line.contains(*ours))
        };
        let left: Vec<_> = text.lines().filter(is_left).collect();
        ensure!(left.is_empty(), "{resource} keeps {left:?}");
        Ok(text)
    };
    for file in ["install", "install-namespaced", "install-single-namespace"] {
        render(&format!("manifests/{file}.yaml"), &["manifests/images"], "").await?;
    }
    render("manifests", &[], namespace).await
}

/// Installs the operator from the single-namespace manifest, and checks that it cannot create Deployments in
/// other namespaces. Then deletes the manifest's objects, and checks that the room and its PVC remain.
///
/// This first removes the operator that the preceding scenario, [`kustomize_sets_the_namespace`], installed.
pub(super) async fn plain_manifest_keeps_rooms_apart(world: &mut World) -> Result<String> {
    const ROOM_NAMESPACE: &str = "chatrooms";
    let cluster = &world.cluster;
    let remove = [
        "delete",
        "deployment",
        "--all-namespaces",
        "--selector",
        super::install::OPERATOR_SELECTOR,
        "--cascade=foreground",
    ];
    cluster.kubectl(&remove).await?;
    let prerequisites = ["--filename=manifests/crds", "--filename=manifests/namespaces"];
    cluster.kubectl(&[&["apply", "--server-side", "--force-conflicts"], &prerequisites[..]].concat()).await?;
    let manifest = read_manifest_with_test_images(world, "manifests/install-single-namespace.yaml")?;
    cluster
        .kubectl_with_input(&["apply", "--server-side", "--force-conflicts", "--filename", "-"], &manifest)
        .await?;
    wait_for_operator(world, OPERATOR_NAMESPACE).await?;
    cluster
        .apply(&RoomSpec { name: "nook", namespace: ROOM_NAMESPACE, ..default_room_spec(world) }.manifest())
        .await?;
    world.room(ROOM_NAMESPACE, "nook").wait_ready(WAIT_TIMEOUT).await?;
    let operator = format!("--as=system:serviceaccount:{OPERATOR_NAMESPACE}:chatroom-operator");
    let may_create = ["auth", "can-i", "create", "deployments", "--namespace", "kube-system", &operator];
    ensure!(
        cluster.kubectl(&may_create).await.is_err(),
        "the operator may create workloads in other namespaces"
    );

    cluster.kubectl_with_input(&["delete", "--filename", "-"], &manifest).await?;
    let kept = ["get", "chatroom/nook", "pvc/data-nook-0", "--output=jsonpath={..deletionTimestamp}"];
    let deleted_at = world.room(ROOM_NAMESPACE, "nook").kubectl(&kept).await?;
    ensure!(deleted_at.trim().is_empty(), "deleting the manifest deletes the room or its PVC");
    cluster.kubectl_with_input(&["apply", "--server-side", "--filename", "-"], &manifest).await?;
    wait_for_operator(world, OPERATOR_NAMESPACE).await?;
    Ok(String::new())
}

/// Returns `install-namespaced.yaml` with the test images and the namespace `plain` substituted.
fn namespaced_install_manifest(world: &World) -> Result<String> {
    Ok(read_manifest_with_test_images(world, "manifests/install-namespaced.yaml")?
        .replace("chatroom-system", "plain"))
}

fn read_manifest_with_test_images(world: &World, manifest: &str) -> Result<String> {
    let text = std::fs::read_to_string(manifest)?;
    let image = |name: &str| {
        let start =
            text.find(&format!("localhost/chat/{name}:")).context("the manifest has no such image")?;
        let end = text[start..].find(['\n', '\'', '"']).context("the image reference does not end")?;
        anyhow::Ok(text[start..start + end].to_owned())
    };
    Ok(text
        .replace(&image("operator")?, &world.operator_image)
        .replace(&image("chat-node")?, &world.node_image))
}
