//! A cache for decoded blocks and indexes. After a mass reconnect, many clients request the same few blocks.

use std::{
    collections::{BTreeMap, HashMap, hash_map::Entry},
    hash::Hash,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// A thread-safe LRU cache with a size limit in bytes.
pub(crate) struct LruCache<K, V> {
    max_bytes: usize,
    entries: Mutex<Entries<K, V>>,
}

struct Entries<K, V> {
    values: HashMap<K, CachedValue<V>>,
    /// The keys, ordered from least to most recently used.
    keys_by_last_use: BTreeMap<u64, K>,
    uses: u64,
    bytes: usize,
}

struct CachedValue<V> {
    value: Arc<V>,
    bytes: usize,
    /// The logical time of the last access to this value, taken from the counter `Entries::uses`.
    last_use: u64,
}

impl<K: Copy + Eq + Hash, V> LruCache<K, V> {
    pub(crate) fn new(max_bytes: usize) -> Self {
        let entries =
            Entries { values: HashMap::new(), keys_by_last_use: BTreeMap::new(), uses: 0, bytes: 0 };
        Self { max_bytes, entries: Mutex::new(entries) }
    }

    fn entries(&self) -> MutexGuard<'_, Entries<K, V>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached value for `key`, calling `load` on a cache miss.
    ///
    /// `load` returns the value and its size in bytes. The cache is not locked while `load` runs.
    pub(crate) fn get_or_load<E>(
        &self,
        key: K,
        load: impl FnOnce() -> Result<(V, usize), E>,
    ) -> Result<Arc<V>, E> {
        let found = self.entries().touch(key);
        if let Some(value) = found {
            return Ok(value);
        }
        let (value, bytes) = load()?;
        let (value, mut entries) = (Arc::new(value), self.entries());
        if let Entry::Vacant(vacant) = entries.values.entry(key) {
            vacant.insert(CachedValue { value: Arc::clone(&value), bytes, last_use: 0 });
            entries.bytes += bytes;
            entries.touch(key);
        }
        while entries.bytes > self.max_bytes
            && let Some((_, oldest)) = entries.keys_by_last_use.pop_first()
        {
            entries.bytes -= entries.values.remove(&oldest).map_or(0, |evicted| evicted.bytes);
        }
        Ok(value)
    }
}

impl<K: Copy + Eq + Hash, V> Entries<K, V> {
    fn touch(&mut self, key: K) -> Option<Arc<V>> {
        let cached = self.values.get_mut(&key)?;
        self.keys_by_last_use.remove(&cached.last_use);
        self.uses += 1;
        cached.last_use = self.uses;
        self.keys_by_last_use.insert(self.uses, key);
        Some(Arc::clone(&cached.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_value_is_evicted() {
        let cache = LruCache::new(20);
        let is_loaded = |key: u8| {
            let mut is_loaded = false;
            let load = || {
                is_loaded = true;
                Ok::<_, ()>((key, 10))
            };
            assert_eq!(*cache.get_or_load(key, load).unwrap(), key);
            is_loaded
        };
        assert_eq!([1, 2, 1, 3, 1, 2].map(is_loaded), [true, true, false, true, false, true]);
    }
}
