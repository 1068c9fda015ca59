//! A hash map for keys that are mostly looked up in the order of their insertion.
//!
//! Transactions are stored, announced and acknowledged in about the order in which they arrive. A lookup
//! therefore first tries the entry that the last lookup found, and the one after it. That avoids the hash
//! table, where each key costs two cache misses.

use std::hash::Hash;
use std::sync::atomic::{AtomicUsize, Ordering};

use foldhash::fast::RandomState;
use indexmap::IndexMap;

/// A map that stores its entries in one array, in the order of their insertion. It is unbounded, so its owner
/// must limit its size.
#[derive(Debug)]
pub(crate) struct SequentialMap<K, V> {
    entries: IndexMap<K, V, RandomState>,
    /// The position that the last lookup found. It is only a hint, so removals need not correct it. Unlike a
    /// `Cell`, an atomic is `Sync`.
    last_found: AtomicUsize,
}

impl<K, V> Default for SequentialMap<K, V> {
    fn default() -> Self {
        Self { entries: IndexMap::default(), last_found: AtomicUsize::new(0) }
    }
}

impl<K: Eq + Hash, V> SequentialMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    fn find_position(&self, key: &K) -> Option<usize> {
        let last = self.last_found.load(Ordering::Relaxed);
        let has_key = |at: &usize| self.entries.get_index(*at).is_some_and(|(other, _)| other == key);
        let position = (last..last + 2).find(has_key).or_else(|| self.entries.get_index_of(key))?;
        self.last_found.store(position, Ordering::Relaxed);
        Some(position)
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        let position = self.find_position(key)?;
        self.entries.get_index(position).map(|(_, value)| value)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let position = self.find_position(key)?;
        self.entries.get_index_mut(position).map(|(_, value)| value)
    }

    pub(crate) fn get_or_insert_with(&mut self, key: K, create: impl FnOnce() -> V) -> &mut V {
        self.entries.entry(key).or_insert_with(create)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.entries.insert(key, value);
    }

    /// Removes a key, and moves the last entry into the gap. If the owner evicts the oldest key for each
    /// insertion, keys that were inserted one after another thus stay next to each other.
    pub(crate) fn remove(&mut self, key: &K) {
        self.entries.swap_remove(key);
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&V) -> bool) {
        self.entries.retain(|_, value| keeps(value));
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_in_any_order_and_after_removals() {
        let mut map = SequentialMap::<u32, u32>::default();
        for key in 0..10 {
            map.insert(key, 2 * key);
        }
        for key in [0, 1, 1, 2, 9, 4, 3] {
            assert_eq!(map.get(&key).copied(), Some(2 * key));
        }
        map.remove(&3);
        assert_eq!((map.get(&3), map.get(&9)), (None, Some(&18)));
        map.clear();
        assert_eq!(map.get_mut(&9), None);
    }
}
