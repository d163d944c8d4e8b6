//! Deletes a room's namespace while clients are sending messages, and restores the room in another namespace.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context, Result, ensure};
use clients::flood::connect_guest;
use contract::log_archive::DEFAULT_MAX_LAG;
use tokio::time::{Instant, sleep, timeout};

use super::{Archive, WAIT_TIMEOUT, archiver_pods, delete_room, hibernation, send_message, wait_restored};
use crate::{
    room::Room,
    scenarios::{
        fault::signal_pod_process,
        scheduled_backup::{read_history, stateful_mode},
    },
};

const CLIENT_COUNT: usize = 5;
const MESSAGE_INTERVAL: Duration = Duration::from_millis(100);
/// Duration of the conversation. It exceeds the maximum lag, so that some messages must survive.
const CHAT_DURATION: Duration = Duration::from_secs(DEFAULT_MAX_LAG.as_secs() + 9);

pub(super) async fn restore_lost_namespace(archive: &Archive<'_>, room: Room<'_>) -> Result<String> {
    archive.create_room(room, stateful_mode(1)).await?;
    hibernation::hibernate_and_wake(archive, room).await?;
    let gap = room.get().await?["status"]["lastArchiveGap"].take();
    ensure!(gap.is_null(), "the archive has a gap after waking: {gap}");
    let earlier_messages = read_history(room, &[]).await?;
    let mut pods = [archiver_pods(room).await?, room.pods().await?].concat();
    // The archiver's pod from before the hibernation may still be listed.
    pods.retain(|pod| pod["status"]["phase"] == "Running");

    let mut acknowledged_at = Vec::new();
    if let Ok(Err(error)) = timeout(CHAT_DURATION, chat(room, &mut acknowledged_at)).await {
        return Err(error);
    }
    let lost_at = Instant::now();
    // A stopped process cannot flush the archive, and stays stopped until the kubelet kills it. A killed
    // process would be restarted, and could catch up before the namespace is gone.
    for pod in &pods {
        signal_pod_process(
            pod["metadata"]["uid"].as_str().context("the pod has no UID")?,
            "chat-node",
            "STOP",
        )?;
    }
    room.cluster.kubectl(&["delete", "namespace", room.namespace, "--wait=false"]).await?;
    room.kubectl(&["delete", "pods", "--all", "--grace-period=1", "--wait=false"]).await?;

    let restore_started_at = Instant::now();
    let copy = archive.restore(room, "forum", stateful_mode(1), None).await?;
    wait_restored(copy).await?;
    let restore_duration = restore_started_at.elapsed();

    let history = read_history(copy, &[]).await?;
    let restored =
        history.strip_prefix(&earlier_messages[..]).context("the earliest messages are missing")?;
    for (number, (_, text)) in restored.iter().enumerate() {
        ensure!(*text == number.to_string(), "the restored history has message {text} instead of {number}");
    }
    let lost = acknowledged_at.get(restored.len()..).unwrap_or_default();
    let loss = lost.first().map_or(Duration::ZERO, |oldest| lost_at - *oldest);
    let summary = format!(
        "lost the last {loss:.1?} ({} of {} messages); the restore took {restore_duration:.1?}",
        lost.len(),
        acknowledged_at.len()
    );
    ensure!(!restored.is_empty() && loss <= DEFAULT_MAX_LAG.as_duration(), "{summary}");
    delete_room(copy).await?;
    Ok(summary)
}

/// Lets several clients take turns in sending the numbers from 0 upwards, and records when each message is
/// acknowledged.
async fn chat(room: Room<'_>, acknowledged_at: &mut Vec<Instant>) -> Result<Infallible> {
    let address = room.irc_addresses(&[]).await?[0];
    let mut clients = Vec::new();
    for index in 0..CLIENT_COUNT {
        let mut client = connect_guest(address, &format!("writer{index}")).await?;
        client.join("#lounge", WAIT_TIMEOUT).await?;
        clients.push(client);
    }
    loop {
        let number = acknowledged_at.len();
        send_message(&mut clients[number % CLIENT_COUNT], "#lounge", &number.to_string()).await?;
        acknowledged_at.push(Instant::now());
        sleep(MESSAGE_INTERVAL).await;
    }
}
