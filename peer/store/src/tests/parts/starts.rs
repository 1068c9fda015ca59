//! What a start reads, which indices it trusts, and what it takes back.

use super::*;
use crate::FaultKind;
use crate::damaged_copies::DAMAGED_DIRECTORY;
use crate::error::{StoreError, Suspect};
use crate::index::entry::Entries;
use crate::index::table::{SegmentFacts, Table};
use crate::log::change::{Change, LossRecord, Summary};
use crate::log::name::{FileName, SEGMENT, SNAPSHOT, TABLE};
use crate::log::register_record::RegisterRecord;
use crate::recovery::findings::Findings;
use crate::recovery::lookup::{catch_up, path_of};
use crate::recovery::{Rescan, load, retry_with_rescan};
use crate::salvage::{Salvager, salvage};
use crate::write::tests::ManualStore;

/// Reads the store as a start does, which also writes its missing tables.
fn inspect(store: &ManualStore, all: bool, number: Option<u64>) -> Findings {
    let rescan = Rescan { all, numbers: number.into_iter().collect() };
    load(&store.shared.folder, &store.list_files(), &rescan).expect("loaded").findings
}

#[test]
fn a_damaged_segment_gets_one_more_attempt() {
    let mut numbers = [1, 2, 1].into_iter();
    let result: Result<(), _> = retry_with_rescan(Rescan::default(), |_| {
        let suspect = Suspect::Segment(numbers.next().expect("no further attempt"));
        Err(StoreError::Damaged { suspect, detail: String::new() })
    });
    assert_eq!((result.is_err(), numbers.len()), (true, 0));
}

#[test]
fn a_segment_with_a_table_is_read_only_on_request() {
    for (all, number, is_read) in [(false, None, false), (true, None, true), (false, Some(1), true)] {
        let store = ManualStore::with_sealed(&[3]);
        assert!(!inspect(&store, false, None).has_damage());
        store.damage(2);
        let findings = inspect(&store, all, number);
        assert_eq!(findings.lost.contains(2), is_read);
        assert!(findings.faults.iter().all(|fault| fault.kind == FaultKind::Envelope));
    }
}

#[test]
fn a_wrong_table_is_told_from_a_cut_segment() {
    let store = ManualStore::with_sealed(&[3]);
    let length = store.list_files().segments[&store.name(1)];
    for (bytes, kind) in
        [(length - 1, FaultKind::Index), (length, FaultKind::Index), (length + 1, FaultKind::Envelope)]
    {
        let table = Table::build(&Entries::default(), SegmentFacts { bytes, ..SegmentFacts::default() });
        table.write(&store.shared.folder, store.name(1)).expect("written");
        let faults = inspect(&store, bytes == length, None).faults;
        assert_eq!(faults.iter().map(|fault| fault.kind).collect::<Vec<_>>(), [kind]);
    }
}

#[test]
fn a_start_needs_a_new_snapshot_if_one_copy_is_missing() {
    let store = ManualStore::with_sealed(&[1]);
    assert!(!inspect(&store, false, None).needs_snapshot);
    std::fs::remove_file(store.path(2, SNAPSHOT)).expect("removed");
    assert!(inspect(&store, false, None).needs_snapshot);
}

#[test]
fn a_rebuilt_lookup_gets_long_runs_of_sealed_segments_and_merges_them() {
    let store = ManualStore::with_sealed(&[11, 1, 12]);
    let shared = &store.shared;
    // The last and the open segment; then the covered segment, and the entries in memory and in the tree.
    let cases = [((1, 3), (0, 22, 0)), ((3, 2), (0, 48, 0)), ((3, 3), (2, 24, 25)), ((3, 4), (3, 0, 49))];
    for (number, ((last_segment, open_segment), expected)) in (1..).zip(cases) {
        let lookup = shared.lookup().empty_copy(path_of(&shared.folder, number));
        // The second call finds nothing that the lookup lacks.
        for last_segment in [last_segment, expected.0] {
            catch_up(
                &lookup,
                &shared.view(),
                last_segment,
                open_segment,
                &shared.limits,
                shared.needed_in_lookup(),
            )
            .expect("added");
            assert_eq!((lookup.covered(), lookup.recent_len(), lookup.tree_len()), expected);
        }
    }
}

#[test]
fn a_start_drops_stray_tables_and_a_lookup_that_is_distrusted_or_ahead_of_the_log() {
    for (covered, distrusts_indices, expected) in [(1, false, 1), (1, true, 0), (2, false, 0), (3, false, 0)]
    {
        let stopped = ManualStore::with_sealed(&[3]);
        let lookup = stopped.shared.lookup().empty_copy(path_of(&stopped.shared.folder, 1));
        lookup.write_run(covered, &stopped.shared.needed_in_lookup()).expect("written");
        drop(lookup);
        std::fs::write(stopped.path(9, TABLE), "").expect("written");
        let settings = Settings { distrusts_indices, ..usual_settings() };
        let (store, _) = open_with(stopped.directory.path(), &settings, None).expect("the store opens");
        store.close();
        assert_eq!((store.shared.lookup().covered(), stopped.path(9, TABLE).exists()), (expected, false));
    }
}

#[test]
fn a_lost_outbox_gets_the_own_transactions_of_the_last_day_and_those_set_aside() {
    let mut stopped = ManualStore::empty();
    let newest =
        with_header(transaction(3, 86_400_100, "body"), |header| header.origin = PeerId::of_uri(OTHER));
    stopped.add([
        to_record(1, transaction(1, 99, "body")),
        to_record(2, transaction(2, 100, "body")),
        to_record(3, newest),
        private_record(4, true),
    ]);
    stopped.apply(Change::Restore(Box::new(Summary { is_outbox_lost: true, ..Summary::default() })));
    let (store, _) = open(stopped.directory.path());
    store.close();
    assert_eq!(store.shared.contents.lock().state.outbox, set_of([2, 4]));
}

#[test]
fn only_a_repair_takes_back_an_accepted_loss_and_it_deletes_only_the_copy_that_it_has_used_up() {
    let mut stopped = ManualStore::with_sealed(&[3, 1]);
    stopped.apply(Change::Lose((&set_of([2])).into()));
    stopped.apply(LossRecord { settled: (&set_of([2])).into(), ..LossRecord::default() }.into());
    let kept = stopped.directory.path().join(DAMAGED_DIRECTORY);
    std::fs::create_dir(&kept).expect("created");
    let copies = [1, 2].map(|number| {
        let copy = kept.join(stopped.name(number).with_extension(SEGMENT));
        std::fs::copy(stopped.path(number, SEGMENT), &copy).expect("copied");
        copy
    });
    let store = open_idle(stopped.directory.path());
    assert!(salvage(&store.shared, Salvager::Peer).positions.is_empty());
    let salvaged = salvage(&store.shared, Salvager::Repair);
    store.close();
    assert_eq!(salvaged.positions, set_of([2]));
    assert!(salvaged.notes.concat().starts_with("recovered 1 of"), "{:?}", salvaged.notes);
    assert_eq!(copies.map(|copy| copy.exists()), [false, true]);
    assert!(*store.head().borrow() > 5 && !store.has_assigned(5), "the positions jump as at a start");
}

/// Copies the first segment into `damaged/`, as an administrator does, and returns the path of the copy.
fn supply_first_segment(store: &ManualStore) -> PathBuf {
    let kept = store.directory.path().join(DAMAGED_DIRECTORY);
    std::fs::create_dir(&kept).expect("created");
    let copy = kept.join(store.name(1).with_extension(SEGMENT));
    std::fs::copy(store.path(1, SEGMENT), &copy).expect("copied");
    copy
}

#[test]
fn a_peer_keeps_a_copy_from_which_a_repair_can_still_recover_an_accepted_loss() {
    let mut stopped = ManualStore::with_sealed(&[3, 1]);
    stopped.apply(Change::Lose((&set_of([2, 3])).into()));
    stopped.apply(LossRecord { settled: (&set_of([2])).into(), ..LossRecord::default() }.into());
    let copy = supply_first_segment(&stopped);
    let store = open_idle(stopped.directory.path());
    salvage(&store.shared, Salvager::Peer);
    assert_eq!((store.stats().damaged_missing, copy.exists()), (0, true));
    let salvaged = salvage(&store.shared, Salvager::Repair);
    store.close();
    assert_eq!((salvaged.positions, copy.exists()), (set_of([2]), false));
}

#[test]
fn a_damaged_segment_with_an_outdated_table_does_not_replace_its_intact_copy() {
    let mut stopped = ManualStore::with_sealed(&[3, 1]);
    // This writes the tables, which the damage then outdates.
    inspect(&stopped, false, None);
    supply_first_segment(&stopped);
    stopped.damage(2);
    stopped.apply(Change::Lose((&set_of([2])).into()));
    let store = open_idle(stopped.directory.path());
    salvage(&store.shared, Salvager::Peer);
    assert_eq!((store.stats().transactions, store.stats().damaged_missing), (4, 0));
    store.close();
}

#[test]
fn a_register_whose_declarations_compress_well_is_read_back() {
    let mut saved = update("test/orders", &[]);
    saved.declarations = std::iter::repeat_n(Arc::clone(&saved.declarations[0]), 16).collect();
    assert_eq!(RegisterRecord::new(&saved).to_update().expect("readable").declarations.len(), 16);
}

#[test]
fn files_with_different_names_have_different_checksums() {
    let name = FileName::new(7, 1);
    for other in [FileName::new(8, 1), FileName::new(7, 2), FileName { revision: 1, ..name }] {
        assert_ne!(name.seed(), other.seed());
    }
}
