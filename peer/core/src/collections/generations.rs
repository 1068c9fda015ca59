//! A bounded map that forgets its oldest entries, a whole generation at a time. Removing them one by one
//! would cost a cache miss each.
//!
//! New keys go into `young`. When that has `N` keys it becomes `old`, and the previous `old` is dropped.

use std::hash::Hash;

use crate::collections::sequential_map::SequentialMap;

/// Keeps the last `N` new keys, and at most twice as many. A hash table grows when it is seven eighths full,
/// so an `N` of seven eighths of a power of two wastes least memory.
#[derive(Debug)]
pub(crate) struct Generations<K, V, const N: usize> {
    young: SequentialMap<K, V>,
    old: SequentialMap<K, V>,
}

impl<K, V, const N: usize> Default for Generations<K, V, N> {
    fn default() -> Self {
        Self { young: SequentialMap::default(), old: SequentialMap::default() }
    }
}

impl<K: Eq + Hash, V, const N: usize> Generations<K, V, N> {
    pub(crate) fn len(&self) -> usize {
        self.young.len() + self.old.len()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.young.get_mut(key).or_else(|| self.old.get_mut(key))
    }

    /// Adds a key, which must not be in the map yet. Returns whether that began a new generation, and so
    /// dropped the entries of `old`.
    pub(crate) fn insert(&mut self, key: K, value: V) -> bool {
        let is_full = self.young.len() >= N;
        if is_full {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        self.young.insert(key, value);
        is_full
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&V) -> bool) {
        self.young.retain(&keeps);
        self.old.retain(keeps);
    }

    pub(crate) fn remove(&mut self, key: &K) {
        self.young.remove(key);
        self.old.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_keys_are_kept_and_at_most_twice_as_many() {
        let mut map = Generations::<u32, u32, 7>::default();
        for key in 0..100 {
            assert_eq!(map.insert(key, key), key > 0 && key % 7 == 0);
            assert!((key.saturating_sub(6)..=key).all(|kept| map.get(&kept) == Some(&kept)));
            assert!(map.len() <= 14);
        }
        for key in [92, 99] {
            map.remove(&key);
            assert_eq!(map.get_mut(&key), None);
        }
    }
}
