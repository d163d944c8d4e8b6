//! The persistent record of which data a room has and whether that data was lost. This module does no I/O.
//!
//! The record is stored in the room's status. An older operator or CRD erases those fields, so a stateless
//! room keeps a copy in an annotation on its ConfigMap, which is not part of any operator's server-side
//! apply. A stateful room needs no copy, because every version preserves `status.cluster`.

use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use crate::{
    api::{ChatRoom, DataLoss, Mode, RoomData},
    build::Objects,
    names,
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DataRecord {
    pub data: Option<RoomData>,
    pub loss: Option<DataLoss>,
}

impl DataRecord {
    pub fn from_room(room: &ChatRoom, objects: &Objects) -> Self {
        let copy = || serde_json::from_str(current_annotation(objects)?).ok();
        Self::in_status(room).or_else(copy).unwrap_or_default()
    }

    fn in_status(room: &ChatRoom) -> Option<Self> {
        let status = room.status.as_ref().filter(|status| status.data.is_some())?;
        Some(Self { data: status.data.clone(), loss: status.data_loss.clone() })
    }

    /// Returns the room identity under which the room's data is stored. After a data loss, this is the
    /// identity of the lost data.
    pub fn identity(self) -> Option<String> {
        self.loss.map(|loss| loss.data).or(self.data)?.identity
    }
}

/// Returns the desired value of the ConfigMap annotation that holds a copy of the data record. Returns `None`
/// for a stateful room, or if the status has no record.
pub fn desired_annotation(room: &ChatRoom) -> Option<String> {
    let Mode::Stateless(_) = room.spec.mode else { return None };
    let mut record = DataRecord::in_status(room)?;
    // The data ID is sufficient and, unlike `events`, never changes.
    record.data.iter_mut().filter(|data| data.id.is_some()).for_each(|data| data.events = None);
    serde_json::to_string(&record).ok()
}

pub fn current_annotation(objects: &Objects) -> Option<&String> {
    objects.config_map.as_ref()?.annotations().get(names::DATA_RECORD_ANNOTATION)
}
