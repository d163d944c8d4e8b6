//! Background checks that a room's status conditions stay accurate during a scenario.

use std::time::Duration;

use anyhow::{Error, Result, anyhow, bail};
use chat_backup::name::BackupName;
use jiff::{SignedDuration, Timestamp};
use tokio::{task::block_in_place, time::sleep};

use crate::{
    room::{Room, find_condition},
    scenarios::scheduled_backup::Bucket,
};

/// Maximum allowed age of the latest backup while the `BackedUp` condition is `True`.
///
/// This is the sum of:
/// - 1 minute for the interval between scheduled backups
/// - 1 minute for the backup Job to start
/// - 1 minute for the Job's timeout
/// - 30 seconds in case a backup was taken shortly before its scheduled time
/// - 30 seconds in case the operator is being replaced
const MAX_BACKUP_AGE: SignedDuration = SignedDuration::from_mins(4);
const BUCKET_POLL_INTERVAL: Duration = Duration::from_secs(10);
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs `action` while polling the room's conditions. Fails as soon as a condition differs from its
/// `(type, status)` pair in `expected`.
pub(super) async fn assert_conditions_during(
    room: Room<'_>,
    expected: &[(&str, &str)],
    action: impl Future<Output = Result<()>>,
) -> Result<()> {
    let watch = async {
        loop {
            let found = room.get().await?;
            for (type_, status) in expected {
                match find_condition(&found, type_) {
                    Some(found) if found.status == *status => {}
                    Some(found) => bail!("{type_} was {} and not {status}: {}", found.status, found.message),
                    None => bail!("{type_} was missing and not {status}"),
                }
            }
            sleep(STATUS_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        result = action => result,
        failed = watch => failed,
    }
}

/// Polls the room and the bucket indefinitely. Returns an error if the `BackedUp` condition is `True`
/// although the bucket has no recent backup.
pub(super) async fn monitor_backed_up_condition(room: Room<'_>, bucket: &Bucket) -> Error {
    let mut newest = Timestamp::MIN;
    loop {
        // The room does not exist while it is being recreated.
        let backed_up = room.get().await.ok().and_then(|found| find_condition(&found, "BackedUp"));
        let now = Timestamp::now();
        let names = block_in_place(|| bucket.list_backups(room));
        newest =
            names.iter().filter_map(|name| Some(BackupName::parse(name)?.taken_at)).fold(newest, Ord::max);
        if let Some(found) = backed_up.filter(|found| found.status == "True" && newest < now - MAX_BACKUP_AGE)
        {
            return anyhow!(
                "BackedUp was True at {now}, and the latest backup was taken at {newest}: {}",
                found.message
            );
        }
        sleep(BUCKET_POLL_INTERVAL).await;
    }
}
