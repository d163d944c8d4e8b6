//! Tests that a room loses no alert from a real Alertmanager while its pods fail.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use contract::ports;
use serde_json::Value;
use tokio::{time::sleep, try_join};

use super::{
    WAIT_TIMEOUT,
    alertmanager::{self, Alertmanager},
    container_ids,
    team_room::TeamRoom,
};
use crate::{
    room::Room,
    scenarios::{World, fault::kill_pod_process},
};

const NODE_COUNT: u64 = 3;
const ALERT_COUNT: usize = 200;
const ALERT_INTERVAL: Duration = Duration::from_millis(100);
/// Time between the first alert of a batch and the fault, so that the fault hits open connections.
const FAULT_DELAY: Duration = Duration::from_secs(1);

/// The faults, each with the indexes of the pods that it hits. The last two faults leave the room without a
/// quorum. No container is killed twice, because the kubelet would delay its second restart.
const FAULTS: [(Fault, &[usize]); 4] =
    [(Fault::Kill, &[0]), (Fault::Delete, &[1]), (Fault::ForceDelete, &[0, 2]), (Fault::Kill, &[0, 1, 2])];

#[derive(Clone, Copy)]
enum Fault {
    /// The chat node gets SIGKILL.
    Kill,
    /// The pod is deleted, and drains.
    Delete,
    /// The pod is deleted without a grace period.
    ForceDelete,
}

pub(in crate::scenarios) async fn alerts_arrive_while_pods_are_killed(world: &mut World) -> Result<String> {
    let team = TeamRoom::create(world, "manifests/examples/team.yaml").await?;
    let Room { cluster, namespace, name } = team.room;
    let hook_url = format!("http://{name}.{namespace}:{}/hooks/{}", ports::WEB, team.token);
    let sender = Alertmanager::start(cluster, &hook_url).await?;

    let alerts: Vec<_> = (0..ALERT_COUNT).map(|number| format!("DiskFull{number:03}")).collect();
    for (batch, (fault, pod_indexes)) in alerts.chunks(ALERT_COUNT / FAULTS.len()).zip(FAULTS) {
        try_join!(fire_alerts(&sender, batch), inject_and_recover(team.room, fault, pod_indexes))?;
    }

    let have_all_arrived = async || {
        let history = team.posted_lines("alertmanager", "#alerts").await?.join("\n");
        let missing: Vec<_> = alerts.iter().filter(|alert| !history.contains(*alert)).collect();
        Ok(if missing.is_empty() { Ok(()) } else { Err(format!("these are missing: {missing:?}")) })
    };
    cluster.wait_until("every alert is in #alerts", WAIT_TIMEOUT, have_all_arrived).await?;
    let failed = sender.failed_requests().await?;
    ensure!(failed > 0, "the faults did not affect any request");
    let lines = team.posted_lines("alertmanager", "#alerts").await?;
    let posted = lines.iter().filter(|line| line.contains("[FIRING:1]")).count();
    let broadcasts = lines.iter().filter(|line| *line == "@channel").count();
    ensure!(
        broadcasts == posted,
        "only {broadcasts} of {posted} messages address the members who are offline"
    );

    try_join!(team.delete(), cluster.delete_namespaces(&[alertmanager::NAMESPACE]))?;
    Ok(format!("{ALERT_COUNT} alerts in {posted} messages, after {failed} failed requests"))
}

async fn fire_alerts(sender: &Alertmanager, alerts: &[String]) -> Result<()> {
    for alert in alerts {
        sender.fire(alert).await?;
        sleep(ALERT_INTERVAL).await;
    }
    Ok(())
}

/// Injects a fault into the given pods, and waits until the room is ready with new containers.
async fn inject_and_recover(room: Room<'_>, fault: Fault, pod_indexes: &[usize]) -> Result<()> {
    let pods = room.pods().await?;
    let targets: Vec<_> = pod_indexes.iter().map(|index| pods[*index].clone()).collect();
    sleep(FAULT_DELAY).await;
    for pod in &targets {
        inject(room, fault, pod).await?;
    }
    let old_containers = container_ids(&targets);
    let are_replaced = async || {
        let mut ready = room.pods().await?;
        ready.retain(|pod| pod["status"]["containerStatuses"][0]["ready"] == true);
        let count = container_ids(&ready).iter().filter(|id| !old_containers.contains(id)).count();
        Ok(if count == pods.len() { Ok(()) } else { Err(format!("{count} are ready")) })
    };
    room.cluster.wait_until("the chat nodes have restarted", WAIT_TIMEOUT, are_replaced).await?;
    room.wait_nodes(NODE_COUNT, WAIT_TIMEOUT).await
}

async fn inject(room: Room<'_>, fault: Fault, pod: &Value) -> Result<()> {
    let name = pod["metadata"]["name"].as_str().context("the pod has no name")?;
    let uid = pod["metadata"]["uid"].as_str().context("the pod has no UID")?;
    match fault {
        Fault::Kill => kill_pod_process(uid, "chat-node"),
        Fault::Delete => room.kubectl(&["delete", "pod", name, "--wait=false"]).await.map(drop),
        Fault::ForceDelete => {
            room.kubectl(&["delete", "pod", name, "--grace-period=0", "--force"]).await.map(drop)
        }
    }
}
