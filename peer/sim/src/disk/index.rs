//! The keys of a simulated disk's transactions, sorted by publication time and id. It answers the range
//! queries of reconciliation, in which two peers compare fingerprints (sums of ids) of key ranges to find the
//! transactions that one of them lacks.

use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::event::{RangeDetail, RangeQuery, RangeView};
use sorcha_peer_core::message::{Fingerprint, SyncBound};
use sorcha_peer_core::types::{TxId, WallTime};

/// Keys in order.
#[derive(Debug, Clone, Default)]
pub struct Index {
    keys: Vec<SyncKey>,
    /// Cached fingerprint of all keys: the only one that peers with equal stores ask for.
    total: Fingerprint,
}

impl Index {
    /// All keys.
    pub fn keys(&self) -> &[SyncKey] {
        &self.keys
    }

    /// The keys published at or after `time`.
    pub fn since(&self, time: WallTime) -> &[SyncKey] {
        &self.keys[self.keys.partition_point(|key| key.published < time)..]
    }

    /// The sum of the ids published at or after `time`. Covers only ids, because peers may hold a republished
    /// transaction under either time.
    pub fn sum_since(&self, time: WallTime) -> Fingerprint {
        self.sum(self.since(time))
    }

    /// Adds a key; returns false if it is already present.
    pub fn insert(&mut self, key: SyncKey) -> bool {
        let Err(place) = self.keys.binary_search(&key) else { return false };
        self.keys.insert(place, key);
        self.total.add(&key.id);
        true
    }

    /// Removes a key; returns false if it is not present.
    pub fn remove(&mut self, key: &SyncKey) -> bool {
        let Ok(place) = self.keys.binary_search(key) else { return false };
        self.keys.remove(place);
        self.total.remove(&key.id);
        true
    }

    /// Answers one query as the real store would.
    pub fn view(&self, query: &RangeQuery) -> RangeView {
        view(&self.keys, bound_of, |keys| self.sum(keys), query)
    }

    fn sum(&self, keys: &[SyncKey]) -> Fingerprint {
        if keys.len() == self.keys.len() {
            return self.total;
        }
        let mut sum = Fingerprint::default();
        for key in keys {
            sum.add(&key.id);
        }
        sum
    }
}

/// Answers one query about the transactions with these sorted keys.
pub(super) fn view_of_places(places: &[SyncBound], query: &RangeQuery) -> RangeView {
    let sum = |places: &[SyncBound]| {
        let mut sum = Fingerprint::default();
        for place in places {
            sum.add(&TxId::from_bytes(place.id));
        }
        sum
    };
    view(places, |place| *place, sum, query)
}

fn view<K>(
    keys: &[K],
    bound_of: fn(&K) -> SyncBound,
    sum: impl Fn(&[K]) -> Fingerprint,
    query: &RangeQuery,
) -> RangeView {
    let rank = |bound: &SyncBound| keys.partition_point(|key| bound_of(key) < *bound);
    let from = rank(&query.lower);
    let to = rank(&query.upper);
    let held = &keys[from..to.max(from)];
    let fingerprint = sum(held);
    let ids_max = query.ids_max as usize;
    let ids = |keys: &[K]| keys.iter().map(|key| TxId::from_bytes(bound_of(key).id)).collect();
    let detail = if query.unless == Some(fingerprint) {
        RangeDetail::Parts(Vec::new())
    } else if held.len() <= ids_max {
        RangeDetail::Ids(ids(held))
    } else if query.parts == 0 {
        RangeDetail::First { ids: ids(&held[..ids_max]), until: bound_of(&held[ids_max]) }
    } else {
        let parts = held.len().min(query.parts as usize);
        let start = |part: usize| held.len() * part / parts;
        let part = |part: usize| {
            let bound = held.get(start(part + 1)).map_or(query.upper, bound_of);
            (bound, sum(&held[start(part)..start(part + 1)]))
        };
        RangeDetail::Parts((0..parts).map(part).collect())
    };
    RangeView { fingerprint, detail }
}

pub(super) fn bound_of(key: &SyncKey) -> SyncBound {
    SyncBound::open(key.published, *key.id.as_bytes())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key(n: u64) -> SyncKey {
        let id = TxId::of_header(&n.to_le_bytes());
        SyncKey { published: WallTime::from_unix_ms(n % 97), id }
    }

    proptest! {
        #[test]
        fn a_view_agrees_with_a_plain_list(
            count in 0_u64..900, lower in 0_u64..100, upper in 0_u64..100, ids_max in 0_u32..50, parts in 0_u32..20,
        ) {
            let mut index = Index::default();
            let mut plain: Vec<SyncKey> = (0..count).map(key).collect();
            for key in &plain {
                prop_assert!(index.insert(*key));
            }
            plain.sort_unstable();
            let bound = |ms| SyncBound::open(WallTime::from_unix_ms(ms), [0; 32]);
            let query = RangeQuery { lower: bound(lower), upper: bound(upper), ids_max, parts, unless: None };
            let view = index.view(&query);
            let within: Vec<TxId> = plain
                .iter()
                .filter(|key| (lower..upper).contains(&key.published.as_unix_ms()))
                .map(|key| key.id)
                .collect();
            let mut sum = Fingerprint::default();
            for id in &within {
                sum.add(id);
            }
            prop_assert_eq!(view.fingerprint, sum);
            match view.detail {
                RangeDetail::Ids(ids) => prop_assert_eq!(ids, within),
                RangeDetail::First { ids, until } => {
                    prop_assert_eq!((parts, &ids[..]), (0, &within[..ids_max as usize]));
                    let rest = RangeQuery { lower: until, upper: bound(upper), ids_max: u32::MAX, parts: 1, unless: None };
                    let rest = index.view(&rest).detail;
                    prop_assert_eq!(rest, RangeDetail::Ids(within[ids_max as usize..].to_vec()));
                }
                RangeDetail::Parts(parts_found) => {
                    prop_assert!(within.len() > ids_max as usize && parts_found.len() <= parts as usize);
                    prop_assert_eq!(parts_found.last().map(|part| part.0), Some(query.upper));
                    let mut total = Fingerprint::default();
                    let mut from = query.lower;
                    for (to, sum) in parts_found {
                        let part = RangeQuery { lower: from, upper: to, ids_max: 0, parts: 1, unless: None };
                        prop_assert_eq!(index.view(&part).fingerprint, sum);
                        total.merge(&sum);
                        from = to;
                    }
                    prop_assert_eq!(total, sum);
                }
            }
        }
    }

    #[test]
    fn a_removal_keeps_the_sums_of_the_other_keys() {
        let mut index = Index::default();
        let mut keys: Vec<SyncKey> = (0..500).map(key).collect();
        for key in &keys {
            index.insert(*key);
        }
        keys.sort_unstable();
        for key in &keys[..300] {
            assert_eq!(index.keys().first(), Some(key));
            assert!(index.remove(key) && !index.remove(key));
        }
        let mut rest = Index::default();
        for key in &keys[300..] {
            rest.insert(*key);
        }
        assert_eq!((index.total, index.keys().len()), (rest.total, 200));
    }

    #[test]
    fn a_key_is_held_once() {
        let mut index = Index::default();
        assert!(index.insert(key(1)) && !index.insert(key(1)));
        assert_eq!(index.keys().len(), 1);
    }
}
