//! Queries about a selection of registers are answered as a scan of all transactions would, and reveal
//! nothing of other registers.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use sorcha_peer_core::event::{RangeDetail, RangeQuery};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::register::Selection;

use super::ranges::{EVERYTHING, check_view};
use super::*;

fn bound_of((envelope, _): &Transaction) -> SyncBound {
    let register = envelope.header().register_id();
    let published = envelope.key().published;
    SyncBound { register, published, id: *envelope.id().as_bytes() }
}

/// Compares random queries about random selections with a scan of `held`.
fn compare(store: &Store, held: &[Transaction], is_open: bool, rng: &mut StdRng) {
    let mut keys: Vec<SyncBound> = held.iter().map(bound_of).collect();
    keys.sort_unstable();
    let all: BTreeSet<RegisterId> = keys.iter().map(|key| key.register).collect();
    for round in 0..40 {
        let mut registers = Vec::new();
        for id in &all {
            if rng.random_bool(0.6) {
                registers.push((*id, at(if rng.random_bool(0.5) { 0 } else { rng.random_range(0..600) })));
            }
        }
        let counts = |key: &SyncBound| {
            registers.iter().any(|(id, floor)| *id == key.register && *floor <= key.published)
        };
        let selected: Vec<SyncBound> = keys.iter().copied().filter(counts).collect();
        let one = keys[rng.random_range(0..keys.len())];
        let other = keys[rng.random_range(0..keys.len())];
        let (lower, upper) =
            if round % 3 == 0 { (SyncBound::MIN, SyncBound::MAX) } else { (one.min(other), one.max(other)) };
        let query = RangeQuery {
            lower,
            upper,
            ids_max: rng.random_range(0..200),
            parts: round % 5 * 4,
            unless: None,
        };
        let selection = Selection { is_open, registers };
        let inspect = |query| store.inspect_ranges(&[query], Some(&selection)).expect("readable").remove(0);
        let view = inspect(query);
        check_view(&selected, Some(&selection), &query, &view);
        let known = inspect(RangeQuery { unless: Some(view.fingerprint), ..query });
        assert_eq!(known.detail, RangeDetail::Parts(Vec::new()));
    }
}

#[test]
fn private_registers_are_answered_as_by_a_scan_also_after_removals() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let mut rng = StdRng::seed_from_u64(37);
        let mut held = Vec::new();
        for number in 1..=1500 {
            let name = format!("test/r{}", rng.random_range(0..24_u32).saturating_sub(12));
            held.push(private(&name, OTHER, number, rng.random_range(1..1000)));
        }
        persist_in_groups(&store, &held);
        persist(&store, transaction(1, 5, "open")).expect("durable");
        compare(&store, &held, false, &mut rng);

        let is_large = |one: &Transaction| one.0.header().register == "test/r0";
        save(&store, update("test/r0", &[(OTHER, 300)]));
        let valid = held.iter().filter(|one| !is_large(one) || one.0.header().sequence <= 300);
        compare(&store, &valid.cloned().collect::<Vec<_>>(), false, &mut rng);

        save(&store, update("test/r0", &[(OTHER, ALL)]));
        expire_private(&store, "test/r0", 500);
        held.retain(|one| !is_large(one) || one.0.key().published >= at(500));
        compare(&store, &held, false, &mut rng);
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);
    }
}

#[test]
fn a_private_register_is_not_reached_by_naming_it_as_an_open_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    persist_all(&store, &[private("test/orders", OTHER, 1, 5)]);
    let selection = Selection { is_open: true, registers: vec![(id_of("test/orders"), at(0))] };
    for selection in [Some(&selection), None] {
        assert_eq!(store.inspect_ranges(&[EVERYTHING], selection).expect("readable")[0].fingerprint.count, 0);
    }
    store.close();
}

#[test]
fn open_registers_are_answered_as_by_a_scan_also_after_a_restart() {
    for open in BOTH_SIZES {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let mut rng = StdRng::seed_from_u64(38);
        let labelled = |number: u64| {
            with_header(transaction(number, number % 1000, "body"), |header| {
                header.register = format!("label-{}", number % 7);
            })
        };
        let count = 1500;
        let mut held: Vec<Transaction> = (1..=count).map(labelled).collect();
        persist_in_groups(&store, &held);
        compare(&store, &held, true, &mut rng);
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);

        let (store, _) = open(directory.path());
        held.push(labelled(count + 500));
        persist_all(&store, &held[held.len() - 1..]);
        retention::expire(&store, 100, u64::MAX, u64::MAX);
        held.retain(|one| one.0.key().published >= at(100));
        compare(&store, &held, true, &mut rng);
        store.close();
        assert_eq!(check(directory.path()).expect("checked").faults, []);
    }
}

#[test]
fn a_private_register_is_answered_without_the_transactions_that_a_repair_has_just_lost() {
    let directory = tempfile::tempdir().expect("a directory");
    let name = "test/orders";
    let (store, _) = open_small(directory.path());
    let all: Vec<_> = (1..=100).map(|number| private(name, OTHER, number, number)).collect();
    for one in &all {
        persist(&store, one.clone()).expect("durable");
    }
    store.compact().expect("indexed");
    std::fs::write(&files_with_extension(directory.path(), "log")[0], []).expect("emptied");
    assert!(store.transactions(&[all[0].0.id()], 0).expect("repaired")[0].is_none());

    let selection = Selection { is_open: false, registers: vec![(id_of(name), at(0))] };
    let view = store.inspect_ranges(&[EVERYTHING], Some(&selection)).expect("readable").remove(0);
    assert_eq!(view.fingerprint.count, store.stats().transactions);
    store.close();
}
