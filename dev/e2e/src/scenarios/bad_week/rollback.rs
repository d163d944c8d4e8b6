//! Rolls both charts back to the latest release, using that release's operator binary, and upgrades them
//! again.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use super::{WAIT_TIMEOUT, fixture::RoomFixture};
use crate::room::Room;
use crate::scenarios::{
    World,
    deletion::wait_for_crd_outdated_event,
    install::{install_crds, install_operator, install_operator_from},
};

/// Default chat node image that the operator is configured with during a rollback. The image does not exist.
///
/// It must never be used: chat nodes have to keep their current image, because an older version cannot read
/// their log.
const OLD_NODE_IMAGE: &str = "localhost/chat/chat-node:released";

pub(in crate::scenarios) struct Release {
    pub(super) sources: PathBuf,
    image: String,
}

impl Release {
    pub(in crate::scenarios) async fn load(world: &World) -> Result<Self> {
        let sources = world.binaries.last_release.clone();
        let sources = sources.context("this needs --last-release: run `cargo xtask test --full bad-week`")?;
        let image =
            world.cluster.build_image("operator", &sources.join("target/debug/operator"), &[]).await?;
        Ok(Self { sources, image })
    }

    /// Builds the image of this release's chat node, and returns its reference.
    pub(super) async fn build_node_image(&self, world: &World) -> Result<String> {
        world.cluster.build_image("chat-node", &self.sources.join("target/debug/chat-node"), &[]).await
    }

    /// Rolls back the operator before the CRDs, as the documentation recommends, and then upgrades both
    /// again.
    pub(super) async fn roll_back_operator_first(&self, world: &World, team: &RoomFixture<'_>) -> Result<()> {
        let cron_job = cron_job_uid(team).await?;
        self.roll_operator_back(world, team.room).await?;
        team.take_backup().await?;
        install_crds(world, &self.sources).await?;
        team.take_backup().await?;
        install_crds(world, ".".as_ref()).await?;
        install_operator(world, &["--wait"]).await?;
        redeploy_and_check_backups(team, &cron_job).await
    }

    /// Tests a rollback and an upgrade that are both done in the wrong order.
    ///
    /// Rolls back the CRDs before the operator, and then upgrades the operator before the CRDs. In both
    /// steps, the new operator temporarily runs against the old CRDs.
    pub(super) async fn roll_back_crds_first(&self, world: &World, team: &RoomFixture<'_>) -> Result<()> {
        let cron_job = cron_job_uid(team).await?;
        install_crds(world, &self.sources).await?;
        wait_for_crd_outdated_event(team.room).await?;
        self.roll_operator_back(world, team.room).await?;
        team.take_backup().await?;
        team.room.kubectl(&["delete", "events", "--field-selector=reason=CrdOutdated"]).await?;
        install_operator(world, &["--wait"]).await?;
        wait_for_crd_outdated_event(team.room).await?;
        install_crds(world, ".".as_ref()).await?;
        redeploy_and_check_backups(team, &cron_job).await
    }

    /// Installs this release's operator, with `node_image` as its default chat node image.
    pub(in crate::scenarios) async fn install_operator(&self, world: &World, node_image: &str) -> Result<()> {
        install_operator_from(world, &self.sources, [&self.image, node_image], &["--wait"]).await.map(drop)
    }

    /// Installs this release's operator, and waits until the operator has reconciled `room`. The room's feature level is
    /// too new for this release's chat nodes.
    pub(super) async fn roll_operator_back(&self, world: &World, room: Room<'_>) -> Result<()> {
        self.install_operator(world, OLD_NODE_IMAGE).await?;
        room.wait_condition("Ready", "True", &["the nodes keep image"], WAIT_TIMEOUT).await?;
        room.wait_rolled_out().await
    }
}

async fn cron_job_uid(team: &RoomFixture<'_>) -> Result<String> {
    let name = format!("cronjob/{}-backup", team.room.name);
    team.room.kubectl(&["get", &name, "--output=jsonpath={.metadata.uid}"]).await
}

/// Redeploys the room to restore the spec fields that the old CRD pruned. Then checks that backups work, and
/// that the backup CronJob was not recreated.
async fn redeploy_and_check_backups(team: &RoomFixture<'_>, expected_cron_job_uid: &str) -> Result<()> {
    team.room.deploy(&team.values).await?;
    team.room.wait_condition("BackedUp", "True", &[".tar.gz.age"], WAIT_TIMEOUT).await?;
    ensure!(cron_job_uid(team).await? == expected_cron_job_uid, "the CronJob was deleted");
    Ok(())
}
