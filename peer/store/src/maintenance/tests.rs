//! The steps of the maintenance thread, which these tests take one at a time.

use std::sync::Arc;
use std::time::Instant;

use sorcha_peer_core::types::TxId;

use super::repair::{Repairer, recount_private_totals};
use super::rewrite::{read_needed_keys, rewrite};
use super::{IDLE_INTERVAL, Maintenance, RETRY_INTERVAL};
use crate::error::Suspect;
use crate::index::lookup::{Needed, Search};
use crate::log::frame::Kind;
use crate::log::name::{FileName, SEGMENT, TABLE};
use crate::log::record::TransactionRecord;
use crate::room::MIB;
use crate::tests::parts::{open_record, private_record};
use crate::write::tests::ManualStore;

fn maintain(store: &ManualStore) -> Maintenance {
    Maintenance::new(Arc::clone(&store.shared), store.shared.view_and_open_segment().1.number)
}

#[test]
fn a_table_without_room_is_retried_and_any_other_error_is_reported() {
    let store = ManualStore::with_sealed(&[3]);
    let mut maintenance = maintain(&store);
    let table = store.path(1, TABLE);
    let start = Instant::now();
    store.set_room(0);
    assert!(maintenance.pass().expect("no error") >= Some(start + RETRY_INTERVAL));
    assert_eq!(Vec::from_iter(store.list_files().outlines), [store.name(2)]);

    store.set_room(100 * MIB);
    std::fs::create_dir(&table).expect("the table is not written yet");
    maintenance.pass().expect_err("a folder has the name of the table");
    std::fs::remove_dir(&table).expect("removed");
    assert_eq!(maintenance.pass().expect("no error"), None);
    assert_eq!(Vec::from_iter(store.list_files().tables), [store.name(1)]);
}

#[test]
fn a_pass_begins_when_it_is_due_or_the_check_of_the_files_finds_damage() {
    let store = ManualStore::with_sealed(&[3]);
    let mut maintenance = maintain(&store);
    for _ in 0..2 {
        assert!(maintenance.watch_files_until(Instant::now()).suspects.is_empty());
    }
    std::fs::write(store.path(1, SEGMENT), "").expect("emptied");
    let later = Instant::now() + IDLE_INTERVAL;
    maintenance.file_watch.next_check = later;
    for checks_files in [false, true] {
        store.shared.tasks.request(|requests| requests.checks_files = checks_files);
        assert_eq!(
            maintenance.watch_files_until(later).suspects.contains(&Suspect::Segment(1)),
            checks_files
        );
    }
    maintenance.file_watch.next_check = Instant::now();
    assert!(maintenance.watch_files_until(later).suspects.contains(&Suspect::Segment(1)));
}

#[test]
fn a_run_of_the_lookup_needs_a_newly_sealed_segment_and_enough_entries() {
    let mut store = ManualStore::empty();
    let mut maintenance = maintain(&store);
    for (position, seals, covered) in [(1, true, 0), (2, false, 0), (3, false, 0), (4, true, 2)] {
        store.add([open_record(position)]);
        if seals {
            store.seal();
        }
        maintenance.update_lookup().expect("written");
        assert_eq!(store.shared.lookup().covered(), covered, "after transaction {position}");
    }
}

#[test]
fn a_nearly_full_disk_tolerates_fewer_stale_entries_in_the_lookup() {
    for case @ (room_mib, stale, is_merged) in
        [(100, 115_u8, false), (100, 116, true), (4, 12, false), (4, 13, true)]
    {
        let mut store = ManualStore::empty();
        store.add((1..=5).map(|position| private_record(position, position > 3)));
        store.set_room(room_mib * MIB);
        let lookup = store.shared.lookup();
        lookup.add(1, (0..stale).map(|number| (TxId::from_bytes([number; 32]), 6)), std::iter::empty());
        lookup.write_run(1, &Needed { positions: (1..=6).collect(), ..Needed::default() }).expect("written");
        let before = lookup.tree_len();
        maintain(&store).shrink_lookup().expect("merged");
        assert_eq!(lookup.tree_len() < before, is_merged, "{case:?}");
    }
}

#[test]
fn each_rebuild_of_the_lookup_replaces_its_folder_and_keeps_the_open_segment() {
    let mut store = ManualStore::with_sealed(&[12]);
    store.add([open_record(13)]);
    for _ in 0..2 {
        Repairer::default().repair(&store.shared, Suspect::Lookup).expect("rebuilt");
        let lookup = store.shared.lookup();
        assert_eq!((lookup.covered(), lookup.recent_len(), store.list_files().lookups.len()), (1, 2, 1));
        for position in [1, 13] {
            assert_eq!(
                lookup.position_of(&open_record(position).envelope.id(), Search::All).expect("readable"),
                Some(position)
            );
        }
    }
}

#[test]
fn private_registers_are_counted_again_only_after_a_loss_in_one_of_their_segments() {
    for (is_private, is_lost) in [(true, true), (true, false), (false, true)] {
        let mut store = ManualStore::empty();
        store.add([if is_private { private_record(1, false) } else { open_record(1) }]);
        store.seal();
        store.add([open_record(2)]);
        if is_lost {
            store.damage(1);
        }
        let shared = &store.shared;
        Repairer::default().repair(shared, Suspect::Segment(1)).expect("repaired");
        assert_eq!(shared.contents.lock().is_private_stale, is_private && is_lost);
        assert_eq!([1, 2].map(|position| shared.damage.claim(position)), [is_lost, false]);
        recount_private_totals(shared).expect("counted");
        assert!(!shared.contents.lock().is_private_stale);
    }
}

#[test]
fn open_registers_are_counted_again_after_a_loss() {
    let mut store = ManualStore::empty();
    store.add([open_record(1)]);
    store.seal();
    store.add([open_record(2)]);
    let count = |store: &ManualStore| {
        let list = crate::read::summaries::list_open_registers(&store.shared).expect("readable");
        list.registers.iter().map(|(_, total)| total.transactions).sum::<u64>()
    };
    assert_eq!(count(&store), 2);
    store.damage(1);
    Repairer::default().repair(&store.shared, Suspect::Segment(1)).expect("repaired");
    assert_eq!(count(&store), 1);
}

#[test]
fn readers_try_again_after_the_repair_of_a_segment_that_is_gone() {
    let store = ManualStore::empty();
    let before = store.shared.tasks.generation();
    Repairer::default().repair(&store.shared, Suspect::Segment(9)).expect("nothing to repair");
    assert!(store.shared.tasks.generation() > before);
}

#[test]
fn a_rewrite_needs_only_the_keys_that_have_not_expired() {
    let mut store = ManualStore::empty();
    store.shared.contents.lock().state.key_age_ms = 1000;
    let mut records = [1, 2].map(open_record);
    records[0].received = sorcha_peer_core::types::WallTime::from_unix_ms(1);
    records[1].received = store.shared.keys_from();
    store.add(records);
    let keys = read_needed_keys(&store.shared, &store.shared.view(), &[store.name(1)]).expect("readable");
    assert_eq!(keys.iter().map(|key| key.position).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_rewrite_keeps_a_key_in_the_record_of_its_transaction() {
    let mut store = ManualStore::empty();
    let mut original = open_record(1);
    store.shared.contents.lock().state.key_age_ms = 1000;
    original.received = store.shared.keys_from();
    let digest = original.key.expect("a key");
    store.add([original]);
    store.seal();
    let name = FileName { revision: 1, ..store.name(1) };
    rewrite(&store.shared, &[store.name(1)], name).expect("rewritten");

    let view = store.shared.view();
    let part = view.part_at(1).expect("held");
    assert_eq!(part.segment.name, name);
    let extent = part.row(1).expect("readable").extent;
    let frame = part.segment.read(extent.offset.into(), extent.bytes as usize).expect("readable");
    let content = part.segment.content(extent.offset.into(), &frame, Kind::Transaction).expect("intact");
    let (copy, _) = TransactionRecord::parse(content).expect("a transaction");
    assert_eq!(copy.key_digest.to_vec(), digest);
}
