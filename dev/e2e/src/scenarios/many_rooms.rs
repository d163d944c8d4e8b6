//! Checks the operator's memory usage and restart time with a thousand rooms.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::World;
use crate::numbers::{
    format_mib,
    many_rooms::{self, ROOM_COUNT},
};

/// Maximum memory that the operator may use: about half of the memory limit in its Helm chart.
const MAX_MEMORY_BYTES: u64 = 60 << 20;
const MAX_RESTART_TIME: Duration = Duration::from_secs(10);

pub(super) async fn operator_manages_a_thousand_rooms(world: &mut World) -> Result<String> {
    let fleet = many_rooms::measure(&world.cluster).await?;
    let found = format!(
        "{ROOM_COUNT} rooms, {} MiB, restarted in {:.1} s",
        format_mib(fleet.memory_bytes),
        fleet.restart_time.as_secs_f64()
    );
    ensure!(fleet.memory_bytes <= MAX_MEMORY_BYTES && fleet.restart_time <= MAX_RESTART_TIME, "{found}");
    Ok(found)
}
