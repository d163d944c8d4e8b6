//! Headless Service through which backup pods find the chat nodes. It includes unready nodes, because a node
//! with a full disk can still serve a backup.

use contract::ports;
use k8s_openapi::api::core::v1::Service;

use super::metadata_of;
use crate::{build::peer_service::headless, names, validate::Room};

pub(super) fn build(room: &Room) -> Service {
    headless(room, metadata_of(room, names::backup(&room.name)), names::CONTROL_PORT, ports::CONTROL)
}
