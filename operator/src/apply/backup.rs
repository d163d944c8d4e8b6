//! Writes and deletes the objects that take or restore backups.

use k8s_openapi::api::{
    batch::v1::{CronJob, Job},
    core::v1::Service,
    networking::v1::NetworkPolicy,
};
use kube::api::DeleteParams;

use super::Writer;
use crate::{build::backup::BackupObjects, error::Error, plan::backup::BackupPlan};

impl Writer<'_> {
    pub(super) async fn backup(&mut self, plan: BackupPlan, found: &BackupObjects) -> Result<(), Error> {
        let BackupPlan {
            write,
            delete_cron_job,
            delete_service,
            delete_network_policy,
            delete_backup_job,
            delete_restore_job,
        } = plan;
        if let Some(target) = &delete_cron_job {
            self.delete::<CronJob>("CronJob", target, DeleteParams::background()).await?;
        }
        if let Some(target) = &delete_service {
            self.delete::<Service>("Service", target, DeleteParams::default()).await?;
        }
        if let Some(target) = &delete_network_policy {
            self.delete::<NetworkPolicy>("NetworkPolicy", target, DeleteParams::default()).await?;
        }
        if let Some(target) = &delete_backup_job {
            self.delete::<Job>("Job", target, DeleteParams::background()).await?;
        }
        if let Some(target) = &delete_restore_job {
            // The Job stays until its pod is gone, so that neither the next one nor a node writes beside it.
            self.delete::<Job>("Job", target, DeleteParams::foreground()).await?;
        }
        let BackupObjects { cron_job, service, network_policy, restore_job, restore_claim } = write;
        let others = self.outcome.rejections.len();
        self.write(network_policy, found.network_policy.as_deref()).await?;
        self.write(service, found.service.as_deref()).await?;
        self.write(restore_claim, None).await?;
        self.write(restore_job, None).await?;
        self.write(cron_job, found.cron_job.as_deref()).await?;
        self.outcome.backup_rejections = self.outcome.rejections.split_off(others);
        Ok(())
    }
}
