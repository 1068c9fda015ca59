//! Queries about ranges of the open transactions are answered as a scan of all ids would.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sorcha_peer_core::event::{RangeDetail, RangeQuery, RangeView};
use sorcha_peer_core::message::{Fingerprint, SyncBound};
use sorcha_peer_core::register::Selection;

use super::*;

pub(super) const EVERYTHING: RangeQuery =
    RangeQuery { lower: SyncBound::MIN, upper: SyncBound::MAX, ids_max: 0, parts: 4, unless: None };

fn scan(keys: &[SyncBound], lower: SyncBound, upper: SyncBound) -> (Fingerprint, Vec<TxId>) {
    let inside = keys.iter().filter(|key| (lower..upper).contains(*key));
    let ids: Vec<TxId> = inside.map(|key| TxId::from_bytes(key.id)).collect();
    let mut fingerprint = Fingerprint::default();
    for id in &ids {
        fingerprint.add(id);
    }
    (fingerprint, ids)
}

/// Compares an answer with a scan of `keys`, which are sorted. No bound in it may name a register outside the
/// selection.
pub(super) fn check_view(
    keys: &[SyncBound],
    selection: Option<&Selection>,
    query: &RangeQuery,
    view: &RangeView,
) {
    let (fingerprint, ids) = scan(keys, query.lower, query.upper);
    assert_eq!(view.fingerprint, fingerprint, "{query:?}");
    let is_selected = |bound: &SyncBound| {
        selection.is_none_or(|selection| selection.registers.iter().any(|(id, _)| *id == bound.register))
    };
    match &view.detail {
        RangeDetail::Ids(found) => {
            assert!(ids.len() <= query.ids_max as usize);
            assert_eq!(*found, ids);
        }
        RangeDetail::First { ids: found, until } => {
            assert_eq!((query.parts, found.as_slice()), (0, &ids[..query.ids_max as usize]));
            assert!(
                query.lower <= *until && *until < query.upper && is_selected(until),
                "{until:?} of {query:?}"
            );
            assert_eq!(scan(keys, query.lower, *until).1, *found);
        }
        RangeDetail::Parts(parts) => {
            assert!(ids.len() > query.ids_max as usize);
            assert_eq!(parts.len(), ids.len().min(query.parts as usize));
            let mut lower = query.lower;
            let even = (ids.len() / parts.len()) as u64;
            for (upper, part) in parts {
                assert!(lower < *upper && (*upper == query.upper || is_selected(upper)));
                assert_eq!(*part, scan(keys, lower, *upper).0);
                assert!(
                    (1..=2 * even + 2).contains(&part.count),
                    "a part of {} where {even} is even",
                    part.count
                );
                lower = *upper;
            }
            assert_eq!(lower, query.upper);
        }
    }
}

/// Compares `count` random queries with a scan of `keys`, which are sorted.
pub(super) fn compare_queries(
    store: &Store,
    keys: &[SyncBound],
    selection: Option<&Selection>,
    count: usize,
    rng: &mut StdRng,
) {
    let inspect = |query| store.inspect_ranges(&[query], selection).expect("readable").remove(0);
    for round in 0..count {
        let mut bound = |end: SyncBound| {
            if round == 0 || keys.is_empty() || rng.random_bool(0.2) {
                return end;
            }
            let key = keys[rng.random_range(0..keys.len())];
            SyncBound { id: [key.id, [0; 32], rng.random()][rng.random_range(0..3)], ..key }
        };
        // The lower bound may be above the upper one.
        let lower = bound(SyncBound::MIN);
        let upper = bound(SyncBound::MAX);
        let ids_max = rng.random_range(0..40);
        let parts = rng.random_range(0..24_u32).saturating_sub(4);
        let query = RangeQuery { lower, upper, ids_max, parts, unless: None };
        let view = inspect(query);
        check_view(keys, selection, &query, &view);
        let known = inspect(RangeQuery { unless: Some(view.fingerprint), ..query });
        assert_eq!((known.fingerprint, known.detail), (view.fingerprint, RangeDetail::Parts(Vec::new())));
    }
}

fn compare(store: &Store, held: &[Transaction], rng: &mut StdRng) {
    let bound =
        |(envelope, _): &Transaction| SyncBound::open(envelope.key().published, *envelope.id().as_bytes());
    let mut keys: Vec<SyncBound> = held.iter().map(bound).collect();
    keys.sort_unstable();
    compare_queries(store, &keys, None, 60, rng);
}

#[test]
fn a_range_is_answered_as_by_a_scan_of_all_ids() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let mut rng = StdRng::seed_from_u64(36);
        let mut held = Vec::new();
        for count in [0, 1, 2, 50, 1200] {
            let before = held.len();
            for number in before as u64..count {
                // Many share their time, and some are as late as a header allows.
                let times = [
                    rng.random_range(0..5),
                    rng.random_range(1_000_000..1_000_050),
                    rng.random_range(0..1 << 62),
                ];
                held.push(transaction(number + 1, times[rng.random_range(0..3)], "body"));
            }
            persist_in_groups(&store, &held[before..]);
            compare(&store, &held, &mut rng);
        }
        close_and_check(&store, directory.path());
        let (store, _) = open(directory.path());
        compare(&store, &held, &mut rng);
        store.close();
    }
}

#[test]
fn transactions_return_to_a_range_that_retention_has_emptied() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let mut rng = StdRng::seed_from_u64(35);
        let all: Vec<_> = (1..=600).map(|number| transaction(number, number / 10, "body")).collect();
        persist_in_groups(&store, &all);
        assert_eq!(retention::expire(&store, 25, u64::MAX, u64::MAX).0, 249);
        compare(&store, &all[249..], &mut rng);
        persist_in_groups(&store, &all[100..249]);
        compare(&store, &all[100..], &mut rng);
        close_and_check(&store, directory.path());
    }
}
