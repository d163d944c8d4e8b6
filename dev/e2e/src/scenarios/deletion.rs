//! Scenarios in which a mistake must not destroy data: a pruned room, a lost store and a CRD rollback.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    World,
    log_archive::send_message,
    scheduled_backup::{create_room, read_history, start_backup, start_chatting},
};
use crate::room::{Room, find_condition};

const WAIT_TIMEOUT: Duration = Duration::from_secs(150);
const MAX_ARCHIVE_LAG_SECONDS: u64 = 10;

fn spec_with_retention(retain: &str) -> Value {
    json!({
        "mode": {"stateless": {"shards": 1, "store": {"managed": {"size": "32Mi", "retain": retain}}}},
        "backup": {"keep": 1, "schedule": "@yearly", "to": {"volume": {"claimName": "kept"}}},
    })
}

/// Takes a backup with a Job named `job`, and returns the backup's name.
async fn take_backup(room: Room<'_>, job: &str) -> Result<String> {
    start_backup(room, job).await?;
    room.wait_for_field("/status/lastBackup/job", job.into(), WAIT_TIMEOUT).await?;
    let status = room.get().await?["status"].take();
    Ok(status["lastBackup"]["name"].as_str().context("the backup has no name")?.to_owned())
}

pub(super) async fn store_is_retained_and_its_loss_reported(world: &mut World) -> Result<String> {
    let room = world.room(world.namespace, "ledger");
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "kept", "namespace": room.namespace},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}},
    });
    world.cluster.apply(&claim.to_string()).await?;
    create_room(room, spec_with_retention("Retain")).await?;
    let (group, before) = start_chatting(room).await?;
    group.quit(WAIT_TIMEOUT).await?;
    room.kubectl(&["delete", "chatroom/ledger", "--cascade=foreground"]).await?;
    let mut spec = spec_with_retention("Delete");
    spec["backup"]["archive"] = json!({"maxLag": format!("{MAX_ARCHIVE_LAG_SECONDS}s")});
    create_room(room, spec.clone()).await?;
    room.wait_rolled_out().await?;
    ensure!(
        !before.is_empty() && read_history(room, &[]).await?.starts_with(&before),
        "the messages are gone"
    );

    room.wait_condition("Archived", "True", &[], WAIT_TIMEOUT).await?;
    let good = take_backup(room, "good").await?;
    let archived_messages = send_and_archive_message(room).await?;
    room.kubectl(&["delete", "pvc/data-ledger-store-0", "--wait=false"]).await?;
    room.wait_condition("VolumeDeleted", "True", &["data-ledger-store-0"], WAIT_TIMEOUT).await?;
    let get_template = ["get", "cronjob/ledger-backup", "--output=jsonpath={.spec.jobTemplate}"];
    let old_template = room.kubectl(&get_template).await?;
    room.kubectl(&["delete", "pod/ledger-store-0"]).await?;
    room.wait_condition("DataLost", "True", &[&good], WAIT_TIMEOUT).await?;
    // The loss changes the backups' label, and the operator would replace a Job that has the old template.
    let has_new_template = || async {
        let is_new = room.kubectl(&get_template).await? != old_template;
        Ok(if is_new { Ok(()) } else { Err("it is unchanged".to_owned()) })
    };
    room.cluster.wait_until("the CronJob has a new template", WAIT_TIMEOUT, has_new_template).await?;
    take_backup(room, "empty").await?;
    room.wait_condition("DataLost", "True", &[&good], WAIT_TIMEOUT).await?;

    spec["restore"] = delete_room_as_advised(room).await?;
    create_room(room, spec).await?;
    let found = super::scheduled_backup::check_restored_history(room, &archived_messages, &[]).await?;
    ensure!(find_condition(&room.get().await?, "DataLost").is_none(), "the restored room reports a loss");
    room.kubectl(&["delete", "chatroom/ledger", "pvc/kept"]).await?;
    room.kubectl(&["wait", "pvc/data-ledger-store-0", "--for=delete", "--timeout=100s"]).await?;
    Ok(found)
}

/// Sends a message, and waits until it is in the log archive. Returns the room's whole history.
async fn send_and_archive_message(room: Room<'_>) -> Result<Vec<(String, String)>> {
    let mut client = room.connect_guest("writer").await?;
    client.join("#lounge", WAIT_TIMEOUT).await?;
    send_message(&mut client, "#lounge", "only in the log archive").await?;
    let history = read_history(room, &[]).await?;
    // The margin covers the time that the condition needs to reflect a lag.
    sleep(Duration::from_secs(MAX_ARCHIVE_LAG_SECONDS + 2)).await;
    room.wait_condition("Archived", "True", &[], WAIT_TIMEOUT).await?;
    Ok(history)
}

/// Deletes a room and its PVCs as its `DataLost` condition says. Returns the `spec.restore` that the condition
/// prescribes for the new room.
async fn delete_room_as_advised(room: Room<'_>) -> Result<Value> {
    let lost = room.get().await?;
    let advice = find_condition(&lost, "DataLost").context("the room reports no loss")?.message;
    let value_of = |field: &str| {
        let (_, rest) = advice.split_once(&format!("spec.restore.{field} set to "))?;
        Some(rest.split(' ').next()?.trim_end_matches('.'))
    };
    let command = advice.split('`').find_map(|part| part.strip_prefix("kubectl delete pvc "));
    let (Some(backup), Some(time), Some(selection)) = (value_of("backup"), value_of("time"), command) else {
        bail!("the advice is incomplete: {advice}");
    };
    room.kubectl(&["delete", "chatroom", room.name]).await?;
    let delete_claims: Vec<_> = ["delete", "pvc"].into_iter().chain(selection.split(' ')).collect();
    room.cluster.kubectl(&delete_claims).await?;
    Ok(json!({"from": lost["spec"]["backup"]["to"], "backup": backup, "time": time}))
}

pub(super) async fn wait_for_crd_outdated_event(room: Room<'_>) -> Result<()> {
    room.wait_for_event("CrdOutdated", "is older than this operator", WAIT_TIMEOUT).await
}

pub(super) async fn older_crd_stops_the_operator(world: &mut World) -> Result<String> {
    const CRD: &str = "crd/chatrooms.chatroom.dev";
    let (cluster, room) = (&world.cluster, world.room(world.namespace, "annals"));
    create_room(room, spec_with_retention("Delete")).await?;
    room.wait_rolled_out().await?;
    let cron_job = ["get", "cronjob/annals-backup", "--output=jsonpath={.metadata.uid}"];
    let (stored, uid) = (room.get().await?, room.kubectl(&cron_job).await?);
    let current = cluster.kubectl_json(&["get", CRD]).await?;
    let released = ["create", "--dry-run=client", "--filename", "dev/e2e/crd-without-backups.yaml"];
    let released = cluster.kubectl_json(&released).await?;
    let set_versions = |crd: &Value| {
        let patch = json!({"spec": {"versions": crd["spec"]["versions"]}}).to_string();
        async move {
            // Use Helm's field manager name, so that Helm can upgrade the CRD later.
            let args = ["patch", CRD, "--type=merge", "--field-manager=helm", "--patch-file=/dev/stdin"];
            cluster.kubectl_with_input(&args, &patch).await
        }
    };

    set_versions(&released).await?;
    // Deleting the pods prompts the operator to write, possibly before its cache has seen the rollback.
    let reported = async {
        room.kubectl(&["delete", "pods", "--selector=chatroom.dev/room=annals", "--wait=false"]).await?;
        wait_for_crd_outdated_event(room).await
    };
    let reported = reported.await;
    set_versions(&current).await?;
    reported?;

    room.wait_for_field("/spec", stored["spec"].clone(), WAIT_TIMEOUT).await?;
    room.patch_spec(json!({"chat": {"motd": "Again"}})).await?;
    room.wait_rolled_out().await?;
    ensure!(room.kubectl(&cron_job).await? == uid, "the CronJob was deleted");
    room.kubectl(&["delete", "chatroom/annals"]).await?;
    Ok(String::new())
}
