//! Scenarios in which a mistake must not destroy data: a pruned room, a lost store and a CRD rollback.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{
    World,
    scheduled_backup::{create, messages, start_backup, talk},
};
use crate::room::{Room, condition};

const WITHIN: Duration = Duration::from_secs(150);

fn spec(retain: &str) -> Value {
    json!({
        "mode": {"stateless": {"shards": 1, "store": {"managed": {"size": "32Mi", "retain": retain}}}},
        "backup": {"keep": 1, "schedule": "@yearly", "to": {"volume": {"claimName": "kept"}}},
    })
}

/// Takes a backup with a Job named `job`, and returns the backup's name.
async fn back_up(room: Room<'_>, job: &str) -> Result<String> {
    start_backup(room, job).await?;
    room.wait_value("/status/lastBackup/job", job.into(), WITHIN).await?;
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
    create(room, spec("Retain")).await?;
    let (group, before) = talk(room).await?;
    group.quit(WITHIN).await?;
    room.kubectl(&["delete", "chatroom/ledger", "--cascade=foreground"]).await?;
    create(room, spec("Delete")).await?;
    room.wait_rolled_out().await?;
    ensure!(!before.is_empty() && messages(room, &[]).await?.starts_with(&before), "the messages are gone");

    let good = back_up(room, "good").await?;
    room.kubectl(&["delete", "pvc/data-ledger-store-0", "--wait=false"]).await?;
    room.wait_condition("VolumeDeleted", "True", &["data-ledger-store-0"], WITHIN).await?;
    room.kubectl(&["delete", "pod/ledger-store-0"]).await?;
    room.wait_condition("DataLost", "True", &[&good], WITHIN).await?;
    back_up(room, "empty").await?;
    room.wait_condition("DataLost", "True", &[&good], WITHIN).await?;

    room.kubectl(&["delete", "chatroom/ledger"]).await?;
    let mut restoring = spec("Delete");
    restoring["restore"] = json!({"from": restoring["backup"]["to"], "backup": good});
    create(room, restoring).await?;
    let found = super::scheduled_backup::begins_with(room, &before, &[]).await?;
    ensure!(condition(&room.get().await?, "DataLost").is_none(), "the restored room reports a loss");
    room.kubectl(&["delete", "chatroom/ledger", "pvc/kept"]).await?;
    room.kubectl(&["wait", "pvc/data-ledger-store-0", "--for=delete", "--timeout=100s"]).await?;
    Ok(found)
}

pub(super) async fn says_that_the_crd_is_older(room: Room<'_>) -> Result<()> {
    let selector = format!("--field-selector=reason=CrdOutdated,involvedObject.name={}", room.name);
    let has_event = || async {
        let events = room.kubectl(&["get", "events", &selector]).await?;
        Ok(if events.contains("is older than this operator") { Ok(()) } else { Err(events) })
    };
    room.cluster.until("an event says that the CRD is older", WITHIN, has_event).await
}

pub(super) async fn older_crd_stops_the_operator(world: &mut World) -> Result<String> {
    const CRD: &str = "crd/chatrooms.chatroom.dev";
    let (cluster, room) = (&world.cluster, world.room(world.namespace, "annals"));
    create(room, spec("Delete")).await?;
    room.wait_rolled_out().await?;
    let cron_job = ["get", "cronjob/annals-backup", "--output=jsonpath={.metadata.uid}"];
    let (stored, uid) = (room.get().await?, room.kubectl(&cron_job).await?);
    let current = cluster.json(&["get", CRD]).await?;
    let released = ["create", "--dry-run=client", "--filename", "dev/released/0.1.0/crd.yaml"];
    let released = cluster.json(&released).await?;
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
        says_that_the_crd_is_older(room).await
    };
    let reported = reported.await;
    set_versions(&current).await?;
    reported?;

    room.wait_value("/spec", stored["spec"].clone(), WITHIN).await?;
    room.patch(json!({"chat": {"motd": "Again"}})).await?;
    room.wait_rolled_out().await?;
    ensure!(room.kubectl(&cron_job).await? == uid, "the CronJob was deleted");
    room.kubectl(&["delete", "chatroom/annals"]).await?;
    Ok(String::new())
}
