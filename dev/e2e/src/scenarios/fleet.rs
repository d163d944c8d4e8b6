//! Checks the operator's memory usage and restart time with a thousand rooms.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::World;
use crate::numbers::{
    fleet::{self, ROOMS},
    mib,
};

/// Maximum memory that the operator may use: about half of the memory limit in its Helm chart.
const MEMORY: u64 = 60 << 20;
const RESTART: Duration = Duration::from_secs(10);

pub(super) async fn operator_manages_a_thousand_rooms(world: &mut World) -> Result<String> {
    let fleet = fleet::measure(&world.cluster).await?;
    let found = format!(
        "{ROOMS} rooms, {} MiB, restarted in {:.1} s",
        mib(fleet.memory),
        fleet.restart.as_secs_f64()
    );
    ensure!(fleet.memory <= MEMORY && fleet.restart <= RESTART, "{found}");
    Ok(found)
}
