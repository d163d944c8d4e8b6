//! Simulates a week of mistakes and outages, and checks that no data is lost.
//!
//! - `fixture.rs` sets up the room and its data.
//! - `condition_checks.rs` checks that the room's conditions are accurate.
//! - `rollback.rs` rolls the charts back to the latest release.

mod rollback;
mod team;
mod witness;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clients::group::ClientGroup;
use serde_json::{Value, json};

use self::{team::Team, witness::throughout};
use super::{
    World,
    scheduled_backup::{Bucket, messages},
};
use crate::service::pods_behind;

pub(super) const NAMESPACE: &str = "week";
const WITHIN: Duration = Duration::from_secs(240);
/// How long a simulated mistake stays in effect before it is corrected.
const UNNOTICED: Duration = Duration::from_secs(20);
const S3_IS_AWAY: Duration = Duration::from_mins(2);

pub(super) async fn bad_week(world: &mut World) -> Result<String> {
    let released = rollback::Release::load(world).await?;
    let bucket = Bucket::start(world).await?;
    let team = Team::found(world, &bucket).await?;
    let days = async {
        let mut group =
            ClientGroup::start(pods_behind(&world.cluster, NAMESPACE, team.room.name), 2, 1).await?;
        let subjects = (&team, &group);
        day("a bad merge", subjects, bad_merge(&team)).await?;
        day("a blank Secret", subjects, blank_secret(&team)).await?;
        day("a rollback, the operator first", subjects, released.operator_first(world, &team)).await?;
        day("a rollback, the CRDs first", subjects, released.crds_first(world, &team)).await?;
        day("an S3 outage", subjects, s3_is_away(&team)).await?;
        day("a quota stops Jobs", subjects, quota_stops_jobs(&team)).await?;
        let checked = group.check(WITHIN).await?;
        group.quit(WITHIN).await?;
        eprintln!("    the store is lost");
        store_is_lost(&team).await.context("the store is lost")?;
        anyhow::Ok(checked)
    };
    let checked = tokio::select! {
        checked = days => checked?,
        error = witness::backups(team.room, &bucket) => return Err(error),
    };
    world.cluster.delete_namespaces(&[NAMESPACE]).await?;
    Ok(checked)
}

/// Runs `incident` while clients send messages, then checks that the room is healthy and has lost no data.
async fn day(
    name: &str,
    (team, group): (&Team<'_>, &ClientGroup),
    incident: impl Future<Output = Result<()>>,
) -> Result<()> {
    eprintln!("    {name}");
    let before = messages(team.room, &[]).await?;
    incident.await.context(name.to_owned())?;
    team.is_well(&before).await.with_context(|| format!("after {name}"))?;
    group.wait_progress(WITHIN).await
}

/// Deploys and then reverts faulty Helm values. They drop a channel and all accounts, and lower the history
/// and backup retention limits.
async fn bad_merge(team: &Team<'_>) -> Result<()> {
    let mut values = team.values.clone();
    values["chat"] = json!({"channels": [{"name": "#lounge"}], "history": {"maxMessages": 10}});
    values["backup"]["keep"] = 1.into();
    team.room.deploy(&values).await?;
    team.room.wait_condition("DeletionPending", "True", &["olga", "#ops", "history"], WITHIN).await?;
    let warnings = [("DeletionPending", "True"), ("RetentionHeld", "True")];
    throughout(team.room, &warnings, async {
        team.back_up().await?;
        tokio::time::sleep(UNNOTICED).await;
        Ok(())
    })
    .await?;
    let kept = team.bucket.backups(team.room);
    ensure!(kept.len() > 1, "the lower retention has left only {kept:?}");
    team.room.deploy(&team.values).await
}

async fn blank_secret(team: &Team<'_>) -> Result<()> {
    team.set_password("").await?;
    team.room.wait_condition("DeletionPending", "True", &["olga"], WITHIN).await?;
    let warnings = [("DeletionPending", "True"), ("AccountsInvalid", "True")];
    team.room.wait_condition("AccountsInvalid", "True", &["olga", "blank"], WITHIN).await?;
    throughout(team.room, &warnings, async {
        ensure!(team.sign_in().await?.is_none(), "the old password works");
        tokio::time::sleep(UNNOTICED).await;
        Ok(())
    })
    .await?;
    team.set_password(team::PASSWORD).await
}

async fn s3_is_away(team: &Team<'_>) -> Result<()> {
    team.bucket.0.pause();
    let away = async {
        let (reported, ()) = tokio::join!(
            team.room.wait_condition("BackedUp", "False", &["last good backup"], WITHIN),
            tokio::time::sleep(S3_IS_AWAY),
        );
        reported
    };
    let reported = throughout(team.room, &[("Ready", "True")], away).await;
    team.bucket.0.resume();
    reported
}

async fn quota_stops_jobs(team: &Team<'_>) -> Result<()> {
    let room = team.room;
    room.kubectl(&["create", "quota", "no-jobs", "--hard=count/jobs.batch=0"]).await?;
    room.wait_condition("BackedUp", "False", &["no-jobs"], WITHIN).await?;
    throughout(room, &[("BackedUp", "False"), ("Ready", "True")], async {
        tokio::time::sleep(UNNOTICED).await;
        Ok(())
    })
    .await?;
    room.kubectl(&["delete", "quota", "no-jobs"]).await.map(drop)
}

/// Deletes the store's volume, and checks that the room can be restored from the backup named in its status.
///
/// Before restoring, it takes enough backups of the empty store to exceed the retention limit. The last good
/// backup must survive this.
async fn store_is_lost(team: &Team<'_>) -> Result<()> {
    let room = team.room;
    let before = messages(room, &[]).await?;
    team.back_up().await?;
    let store = format!("{}-store-0", room.name);
    room.kubectl(&["delete", &format!("pvc/data-{store}"), "--wait=false"]).await?;
    room.kubectl(&["delete", &format!("pod/{store}")]).await?;
    room.wait_condition("DataLost", "True", &[], WITHIN).await?;
    throughout(room, &[("DataLost", "True"), ("Stalled", "True"), ("RolledOut", "False")], async {
        room.wait_ready(WITHIN).await?;
        for _ in 0..=team::KEEP {
            team.back_up().await?;
        }
        Ok(())
    })
    .await?;

    let good = room.get().await?["status"]["dataLoss"]["lastBackup"].take();
    ensure!(good != Value::Null, "the status names no backup of the lost data");
    room.kubectl(&["delete", "chatroom", room.name, "--cascade=foreground"]).await?;
    let mut values = team.values.clone();
    values["restore"]["backup"] = good;
    team.room.deploy(&values).await?;
    room.wait_condition("Restored", "True", &[".tar.gz.age"], WITHIN).await?;
    team.is_well(&before).await
}
