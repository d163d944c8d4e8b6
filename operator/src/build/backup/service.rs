//! Headless Service through which a backup finds the nodes. A node whose disk is full is not ready, but sends one.

use contract::ports;
use k8s_openapi::api::core::v1::Service;

use super::metadata_of;
use crate::{build::peer_service::headless, names, validate::Room};

pub(super) fn build(room: &Room) -> Service {
    headless(room, metadata_of(room, names::backup(&room.name)), names::CONTROL_PORT, ports::CONTROL)
}
