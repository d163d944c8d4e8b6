//! Tests unsafe recovery: the stateful room loses a majority of its disks, and continues from the remaining
//! data when the user requests it.

use std::time::Duration;

use anyhow::{Context, Result};

use super::{
    STATEFUL_ROOM, WAIT_TIMEOUT, World, disruption::Disruption, multi_node_room, running_clients,
    stateful_room,
};
use crate::room::find_condition;

/// Timeout for the replacement nodes to join and for the room to become fully replicated.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(180);

pub(in crate::scenarios) async fn stateful_room_recovers_from_quorum_loss(
    world: &mut World,
) -> Result<String> {
    let namespace = world.namespace;
    stateful_room::select_stateful_room(world);
    Disruption::start(world).await?;
    // Pause the writers, so that no unacknowledged message can be lost.
    running_clients(world)?.verify(WAIT_TIMEOUT).await?;
    let lost: Vec<_> =
        (1..STATEFUL_ROOM.nodes).map(|ordinal| format!("{}-{ordinal}", STATEFUL_ROOM.name)).collect();
    let claims: Vec<_> = lost.iter().map(|pod| format!("data-{pod}")).collect();
    let delete = |kind: &'static str, names: &[String], more: [&'static str; 2]| {
        let start = ["delete", kind, "--namespace", namespace].into_iter().chain(more).map(str::to_owned);
        let words: Vec<String> = start.chain(names.iter().cloned()).collect();
        let cluster = world.cluster.clone();
        async move { cluster.kubectl(&words.iter().map(String::as_str).collect::<Vec<_>>()).await }
    };
    // A PersistentVolumeClaim is deleted only once no pod uses it any more.
    delete("pvc", &claims, ["--wait=false", "--ignore-not-found=false"]).await?;
    delete("pod", &lost, ["--grace-period=0", "--force"]).await?;

    multi_node_room(world)
        .wait_condition("Stalled", "True", &["kubectl annotate", "Data loss"], WAIT_TIMEOUT)
        .await?;
    let room = multi_node_room(world).get().await?;
    let message = find_condition(&room, "Stalled").context("the condition Stalled has disappeared")?.message;
    let annotation = message.split_whitespace().find(|word| word.starts_with("chatroom.dev/rescue="));
    let annotation =
        annotation.context("the message does not contain the annotation")?.trim_end_matches(['`', '.']);
    let annotate =
        ["annotate", "chatroom", STATEFUL_ROOM.name, "--namespace", namespace, "--overwrite", annotation];
    world.cluster.kubectl(&annotate).await?;

    multi_node_room(world).wait_nodes(STATEFUL_ROOM.nodes, REPLICATION_TIMEOUT).await?;
    stateful_room::wait_for_guarantees(world, 1).await?;
    let clients = running_clients(world)?;
    clients.set_paused(false);
    clients.wait_progress(WAIT_TIMEOUT).await?;
    let found = clients.check(WAIT_TIMEOUT).await?;
    Ok(format!("{annotation}; {found}"))
}
