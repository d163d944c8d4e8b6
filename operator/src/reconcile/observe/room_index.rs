//! Cache with an index by room, for objects whose names cannot be derived from the room's name. The index
//! lets a reconcile find its room's objects without scanning the whole cache.

use std::{
    collections::{BTreeSet, HashMap},
    fmt::Debug,
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use kube::{
    Resource, ResourceExt,
    runtime::{
        reflector::{ObjectRef, Store},
        watcher::Event,
    },
};
use serde::de::DeserializeOwned;

use super::packed::Packed;
use crate::kubernetes::rooms::{StoredRoom, room_of};

/// A reflector cache with an index by room.
pub struct RoomIndexedCache<K>
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    pub(super) cache: Store<K>,
    index: Arc<RoomIndex>,
}

/// A [`RoomIndexedCache`] that stores its objects in packed form, and unpacks them when they are read.
pub struct PackedRoomCache<K>(pub(super) RoomIndexedCache<Packed<K>>)
where
    K: Resource<DynamicType = ()> + Clone + 'static;

/// Maps each room to the names of its cached objects. The index may also contain names that are no longer in
/// the cache.
#[derive(Default)]
pub(super) struct RoomIndex(Mutex<Names>);

#[derive(Default)]
struct Names {
    by_room: HashMap<ObjectRef<StoredRoom>, BTreeSet<String>>,
    /// Names received so far during a relist. They replace `by_room` when the relist completes.
    relisted: HashMap<ObjectRef<StoredRoom>, BTreeSet<String>>,
}

impl<K> RoomIndexedCache<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + 'static,
{
    /// Creates an indexed cache. The caller must record every watch event in `index` before the event
    /// triggers a reconcile.
    pub(super) fn new(cache: Store<K>, index: Arc<RoomIndex>) -> Self {
        Self { cache, index }
    }

    /// Returns the cached objects that belong to a room, sorted by name.
    pub fn list_for_room(&self, namespace: &str, room: &str) -> Vec<Arc<K>> {
        let room = ObjectRef::new(room).within(namespace);
        let names = self.index.names().by_room.get(&room).cloned().unwrap_or_default();
        let objects = names.iter().filter_map(|name| self.cache.get(&ObjectRef::new(name).within(namespace)));
        objects.filter(|object| room_of(object.as_ref()).as_ref() == Some(&room)).collect()
    }
}

impl<K> PackedRoomCache<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + 'static,
{
    /// Returns the cached objects that belong to a room, sorted by name.
    pub fn list_for_room(&self, namespace: &str, room: &str) -> Vec<Arc<K>> {
        self.0.list_for_room(namespace, room).iter().map(|object| Arc::new(object.unpack())).collect()
    }

    /// Returns the cached object called `name`, whichever room it belongs to.
    pub fn get(&self, namespace: &str, name: &str) -> Option<K> {
        self.0.cache.get(&ObjectRef::new(name).within(namespace)).map(|object| object.unpack())
    }
}

impl RoomIndex {
    fn names(&self) -> MutexGuard<'_, Names> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, event: &Event<impl Resource>) {
        let mut names = self.names();
        match event {
            Event::Init => names.relisted.clear(),
            Event::InitApply(object) => {
                let Some(room) = room_of(object) else { return };
                names.by_room.entry(room.clone()).or_default().insert(object.name_any());
                names.relisted.entry(room).or_default().insert(object.name_any());
            }
            Event::InitDone => names.by_room = mem::take(&mut names.relisted),
            Event::Apply(object) => {
                let Some(room) = room_of(object) else { return };
                names.by_room.entry(room).or_default().insert(object.name_any());
            }
            Event::Delete(object) => {
                let Some(room) = room_of(object) else { return };
                if let Some(room_names) = names.by_room.get_mut(&room) {
                    room_names.remove(&object.name_any());
                    if room_names.is_empty() {
                        names.by_room.remove(&room);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use api::names;
    use k8s_openapi::api::core::v1::Pod;
    use kube::runtime::reflector;
    use serde_json::json;

    use super::*;

    fn pod(namespace: &str, name: &str, room: &str) -> Pod {
        let labels = json!({names::ROOM_LABEL: room});
        let metadata = json!({"namespace": namespace, "name": name, "labels": labels});
        serde_json::from_value(json!({"metadata": metadata})).unwrap()
    }

    #[test]
    fn index_follows_every_kind_of_watch_event() {
        let (cache, mut writer) = reflector::store::<Pod>();
        let index = Arc::<RoomIndex>::default();
        let pods = RoomIndexedCache::new(cache, Arc::clone(&index));
        let mut apply = |event| {
            writer.apply_watcher_event(&event);
            index.record(&event);
        };
        let pod_names = |namespace: &str, room: &str| -> Vec<String> {
            pods.list_for_room(namespace, room).iter().map(|pod| pod.name_any()).collect()
        };
        apply(Event::Init);
        apply(Event::InitApply(pod("team", "lounge-1", "lounge")));
        apply(Event::InitApply(pod("team", "lounge-0", "lounge")));
        apply(Event::InitApply(pod("team", "bar-0", "bar")));
        apply(Event::InitApply(pod("other", "lounge-0", "lounge")));
        apply(Event::InitDone);
        assert_eq!(pod_names("team", "lounge"), ["lounge-0", "lounge-1"]);
        assert_eq!(pod_names("other", "lounge"), ["lounge-0"]);

        apply(Event::Apply(pod("team", "lounge-2", "lounge")));
        apply(Event::Delete(pod("team", "lounge-0", "lounge")));
        apply(Event::Apply(pod("team", "lounge-1", "bar")));
        assert_eq!(pod_names("team", "lounge"), ["lounge-2"]);
        assert_eq!(pod_names("team", "bar"), ["bar-0", "lounge-1"]);

        // During a relist, the cache still holds the old objects.
        apply(Event::Init);
        apply(Event::InitApply(pod("team", "lounge-3", "lounge")));
        assert_eq!(pod_names("team", "lounge"), ["lounge-2"]);
        apply(Event::InitDone);
        assert_eq!(pod_names("team", "lounge"), ["lounge-3"]);
        assert_eq!(pod_names("team", "bar"), Vec::<String>::new());
    }
}
