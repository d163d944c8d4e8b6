//! Rolls both charts back to the latest release, using that release's operator binary, and upgrades them
//! again.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::{WITHIN, team::Team};
use crate::scenarios::{
    World,
    deletion::says_that_the_crd_is_older,
    install::{install_crds, install_operator, install_operator_from},
};

/// Nonexistent chat node image that is configured during a rollback.
///
/// The chat nodes must keep their current image, because an older version cannot read their log.
const OLD_NODES: &str = "localhost/chat/chat-node:released";

pub(super) struct Release {
    sources: PathBuf,
    image: String,
}

impl Release {
    pub(super) async fn load(world: &World) -> Result<Self> {
        let sources = world.programs.last_release.clone();
        let sources = sources.context("this needs --last-release: run `cargo xtask test --full bad-week`")?;
        let image = world.cluster.image("operator", &sources.join("target/debug/operator"), &[]).await?;
        Ok(Self { sources, image })
    }

    /// Rolls back the operator before the CRDs, as the documentation recommends, and then upgrades both
    /// again.
    pub(super) async fn operator_first(&self, world: &World, team: &Team<'_>) -> Result<()> {
        let cron_job = cron_job_uid(team).await?;
        self.roll_operator_back(world, team).await?;
        install_crds(world, &self.sources).await?;
        team.back_up().await?;
        install_crds(world, ".".as_ref()).await?;
        install_operator(world, &["--wait"]).await?;
        ends_with_the_same_backups(team, &cron_job).await
    }

    /// Rolls back the CRDs before the operator, and then upgrades the operator before the CRDs.
    ///
    /// Both steps use the opposite of the documented order, so the new operator runs against the old CRD
    /// twice.
    pub(super) async fn crds_first(&self, world: &World, team: &Team<'_>) -> Result<()> {
        let cron_job = cron_job_uid(team).await?;
        install_crds(world, &self.sources).await?;
        says_that_the_crd_is_older(team.room).await?;
        self.roll_operator_back(world, team).await?;
        team.room.kubectl(&["delete", "events", "--field-selector=reason=CrdOutdated"]).await?;
        install_operator(world, &["--wait"]).await?;
        says_that_the_crd_is_older(team.room).await?;
        install_crds(world, ".".as_ref()).await?;
        ends_with_the_same_backups(team, &cron_job).await
    }

    async fn roll_operator_back(&self, world: &World, team: &Team<'_>) -> Result<()> {
        install_operator_from(world, &self.sources, [&self.image, OLD_NODES], &["--wait"]).await?;
        team.room.wait_condition("Ready", "True", &["the nodes keep image"], WITHIN).await?;
        team.room.wait_rolled_out().await?;
        team.back_up().await
    }
}

async fn cron_job_uid(team: &Team<'_>) -> Result<String> {
    let name = format!("cronjob/{}-backup", team.room.name);
    team.room.kubectl(&["get", &name, "--output=jsonpath={.metadata.uid}"]).await
}

/// Redeploys the room, and checks that backups work and that the backup CronJob was not recreated.
///
/// Redeploying restores the spec fields that the old CRD pruned.
async fn ends_with_the_same_backups(team: &Team<'_>, expected_cron_job_uid: &str) -> Result<()> {
    team.room.deploy(&team.values).await?;
    team.room.wait_condition("BackedUp", "True", &[".tar.gz.age"], WITHIN).await?;
    ensure!(cron_job_uid(team).await? == expected_cron_job_uid, "the CronJob was deleted");
    Ok(())
}
