//! Takes the base backup of a new timeline, while the follower is already archiving the timeline's entries.

use std::{sync::Arc, time::Duration};

use chat_backup::{
    encryption::Recipients,
    inventory::Inventory,
    log_archive::{BaseBackup, MAX_CLOCK_SKEW, Timeline, time_from_ms},
};
use jiff::Timestamp;
use tokio::{
    sync::{SetOnce, mpsc},
    task, time,
};

use super::{Archiver, Setup, destination::Upload, health::Activity};
use crate::backup::create::{StoredBackup, report_location, take_backup};

/// Delay before the first attempt. Names have a precision of one second, and a backup belongs to a timeline
/// only if the backup's name has a later time.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

impl Archiver {
    /// Takes a base backup whenever `timeline` needs one: at its start, and after a user or a lifecycle rule has deleted
    /// its backups or log files. Returns once `has_ended` is set.
    pub(super) async fn maintain_base_backup(
        &self,
        timeline: &Timeline,
        uploads: mpsc::Sender<Upload>,
        has_ended: &SetOnce<()>,
    ) {
        let record = async |base| {
            uploads.send(Upload::Base(base)).await.expect("the queue is read until all senders are dropped");
        };
        let recipients = self.recipients.borrow().clone();
        let mut needs_backup = timeline.base.is_none();
        loop {
            if needs_backup {
                let Some(base) =
                    self.take_base_backup_with_retries(timeline, recipients.clone(), has_ended).await
                else {
                    return;
                };
                record(Some(base)).await;
            }
            let loss = tokio::select! {
                loss = self.audit_until_loss(timeline, &uploads) => loss,
                _ = has_ended.wait() => return,
            };
            tracing::warn!("{loss}, so a new base backup is needed");
            record(None).await;
            needs_backup = true;
        }
    }

    /// Takes a base backup, retrying with exponential backoff. Returns `None` if `has_ended` is set first.
    async fn take_base_backup_with_retries(
        &self,
        timeline: &Timeline,
        recipients: Option<Arc<Recipients>>,
        has_ended: &SetOnce<()>,
    ) -> Option<BaseBackup> {
        let mut delay = INITIAL_DELAY;
        while time::timeout(delay, has_ended.wait()).await.is_err() {
            let setup = Arc::clone(&self.setup);
            let timeline = timeline.clone();
            let recipients = recipients.clone();
            let attempt =
                task::spawn_blocking(move || take_base_backup(&setup, &timeline, recipients.as_deref()));
            match attempt.await.expect("a backup does not panic") {
                Ok(base) => {
                    tracing::info!(backup = base.name, "stored a base backup");
                    self.health.on_success(Activity::BaseBackup);
                    return Some(base);
                }
                Err(reason) => {
                    self.health
                        .on_failure(Activity::BaseBackup, format!("cannot take a base backup: {reason}"));
                }
            }
            delay = MAX_RETRY_DELAY.min(delay * 2);
        }
        None
    }
}

/// Takes a backup, and checks that `timeline` can be replayed on top of it.
fn take_base_backup(
    setup: &Setup,
    timeline: &Timeline,
    recipients: Option<&Recipients>,
) -> Result<BaseBackup, String> {
    if Timestamp::now() < timeline.name.started_at() + INITIAL_DELAY {
        return Err("the clock was set back to before the start of the timeline".to_owned());
    }
    let Setup { arguments, storage, .. } = setup;
    let nodes = arguments.node_client().map_err(|error| error.to_string())?;
    let stored = take_backup(&nodes, &**storage, arguments.label.as_ref(), recipients, |_| {});
    let StoredBackup { name, cut, newest_entry_ms, uploads, .. } = stored.map_err(|error| error.reason)?;
    if uploads.is_some() {
        let inventory = Inventory::load(&**storage).unwrap_or_default();
        if let Err(error) = report_location(&nodes, &**storage, &inventory, &name) {
            tracing::warn!("{error}");
        }
    }
    if !cut.covers(&timeline.start) {
        return Err("the room's log has started a new lineage".to_owned());
    }
    if name.is_incomplete {
        tracing::warn!(backup = %name, "the base backup lacks damaged history, so a restore must select it by name");
    }
    // Shard times are monotonic, so they stay ahead after a fast clock is corrected. Use the backup's own time in
    // that case.
    let time = Some(time_from_ms(newest_entry_ms))
        .filter(|time| time.duration_since(name.taken_at) <= MAX_CLOCK_SKEW);
    Ok(BaseBackup { name: name.to_string(), time: time.unwrap_or(name.taken_at + Duration::from_secs(1)) })
}
