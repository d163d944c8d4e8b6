//! Objects that the API server stored differently from how the operator applied them, because an
//! admission policy changes them.
//!
//! The operator remembers what became of them, so that it does not write them again and again.
//! After a restart it applies each of them once more, which changes nothing.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Maps the kind and name of each object that an admission policy mutated to the hash of its stored form.
pub type Mutations = BTreeMap<String, String>;

/// The objects that admission policies have mutated, for all rooms.
#[derive(Debug, Default)]
pub struct MutatedObjects(Mutex<BTreeMap<String, Mutations>>);

impl MutatedObjects {
    /// Returns the mutated objects of a room.
    pub fn for_room(&self, room: &str) -> Mutations {
        self.rooms().get(room).cloned().unwrap_or_default()
    }

    /// Records how admission policies mutated an object. `stored` is the hash of the mutated object, or
    /// `None` if the object was stored as applied.
    ///
    /// When a room is first recorded, the entries of rooms for which `exists` returns `false` are removed.
    pub fn record(&self, room: &str, object: &str, stored: Option<String>, exists: impl Fn(&str) -> bool) {
        let mut rooms = self.rooms();
        let Some(stored) = stored else {
            if let Some(mutations) = rooms.get_mut(room) {
                mutations.remove(object);
            }
            return;
        };
        if !rooms.contains_key(room) {
            rooms.retain(|room, _| exists(room));
        }
        rooms.entry(room.to_owned()).or_default().insert(object.to_owned(), stored);
    }

    fn rooms(&self) -> MutexGuard<'_, BTreeMap<String, Mutations>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_rooms_and_objects_that_match_again_are_forgotten() {
        let mutated = MutatedObjects::default();
        mutated.record("a/old", "Service old", Some("1".into()), |_| true);
        mutated.record("a/new", "Service new", Some("2".into()), |room| room != "a/old");
        assert!(mutated.for_room("a/old").is_empty());
        assert_eq!(mutated.for_room("a/new")["Service new"], "2");
        mutated.record("a/new", "Service new", None, |_| true);
        assert!(mutated.for_room("a/new").is_empty());
    }
}
