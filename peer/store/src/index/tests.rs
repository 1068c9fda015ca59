//! Queries over parts that are built from a list of entries, both in memory and sealed. No record is read.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::event::{RangeDetail, RangeQuery};
use sorcha_peer_core::message::{Fingerprint, SyncBound};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::delivery::{CursorState, SequenceRun, SequenceSet};
use sorcha_stopwatch::Stopwatch;

use super::entry::{Entries, Entry, Label, RegisterKey, Row};
use super::listed::ListedPositions;
use super::matching::{Direction, Matcher};
use super::open_totals::{EntryChange, OpenTotal, OpenTotals, OpenTotalsCache};
use super::pages::Pages;
use super::part::Part;
use super::private_totals::{PrivateTotal, PrivateTotals};
use super::ranges::inspect;
use super::table::{Order, SegmentFacts, Table};
use super::view::View;
use crate::filter::CursorFilter;
use crate::folder::Folder;
use crate::log::name::FileName;
use crate::log::record::{IdempotencyKey, Visibility};
use crate::log::segment::{Extent, Segment};

/// The id of the private register "secret".
const SECRET: RegisterId = RegisterId([7; 16]);

fn at(ms: u64) -> WallTime {
    WallTime::from_unix_ms(ms)
}

fn id(number: u64) -> TxId {
    let mut bytes = [9; 32];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    TxId::from_bytes(bytes)
}

/// The origins "even" and "odd" take turns. The position is also the publication time, and only the sixth has
/// arrived late.
fn entry(position: u64, name: &str) -> Entry {
    let open = RegisterKey { is_private: false, id: RegisterId::of_open(name) };
    let label = Label {
        register: if name == "secret" { RegisterKey::private(SECRET) } else { open },
        origin: PeerId::of_uri(if position.is_multiple_of(2) { "even" } else { "odd" }),
        incarnation: 1,
        name: name.to_owned(),
    };
    let row = Row {
        position,
        key: SyncKey { published: at(position), id: id(position) },
        sequence: position.div_ceil(2),
        extent: Extent::default(),
        bytes: 100,
        is_reconciled: position == 6,
    };
    Entry { row, label: Arc::new(label) }
}

/// The positions 1 to 18: six orders, six bills, and then three registers in turn.
fn sample() -> Vec<Entry> {
    let names = [["orders"; 6], ["bills"; 6], ["secret", "orders", "bills", "secret", "orders", "secret"]];
    (1..).zip(names.concat()).map(|(position, name)| entry(position, name)).collect()
}

fn collect_entries(list: &[Entry]) -> Entries {
    let mut entries = Entries::default();
    for entry in list {
        entries.insert(entry.clone());
    }
    entries
}

fn positions_of(list: &[Entry]) -> Vec<u64> {
    list.iter().map(|entry| entry.row.position).collect()
}

fn fingerprint_of(positions: impl IntoIterator<Item = u64>) -> Fingerprint {
    let mut fingerprint = Fingerprint::default();
    for position in positions {
        fingerprint.add(&id(position));
    }
    fingerprint
}

fn segment(number: u64) -> Arc<Segment> {
    let folder = Arc::new(Folder::new(PathBuf::from("never read"), 1 << 20, None));
    Segment::new(&folder, FileName::new(1, number), BTreeMap::new())
}

/// A view in memory and a sealed one, with `part_entries` entries in each segment.
fn both_views(list: &[Entry], part_entries: usize, removed: &[u64], set_aside: &[u64]) -> [View; 2] {
    [false, true].map(|is_sealed| {
        let is_held = |position: &u64| !removed.contains(position) && !set_aside.contains(position);
        let mut held: RoaringTreemap = positions_of(list).into_iter().filter(is_held).collect();
        let mut set_aside: RoaringTreemap = set_aside.iter().copied().collect();
        let parts = (1..).zip(list.chunks(part_entries).map(collect_entries)).map(|(number, entries)| {
            if is_sealed {
                let table = Arc::new(Table::build(&entries, SegmentFacts::default()));
                Part::sealed(segment(number), &table, &mut held, &mut set_aside).expect("readable")
            } else {
                Part::open(segment(number), entries, &mut held, &mut set_aside)
            }
        });
        View::new(parts.collect())
    })
}

fn filters() -> [CursorFilter; 6] {
    let named = |name: &str| CursorFilter { registers: vec![name.to_owned()], ..CursorFilter::default() };
    let even = vec![Bytes::copy_from_slice(PeerId::of_uri("even").as_bytes())];
    [
        CursorFilter::default(),
        named("orders"),
        named("secret"),
        CursorFilter { patterns: vec!["b*".to_owned()], ..named("secret") },
        CursorFilter { origins: even.clone(), ..named("orders") },
        CursorFilter { origins: even, ..CursorFilter::default() },
    ]
}

fn private_id(name: &str) -> Option<RegisterId> {
    (name == "secret").then_some(SECRET)
}

/// Every run of the positions of [`sample`].
fn all_runs() -> impl Iterator<Item = (u64, u64)> {
    (1..=18).flat_map(|from| (from..=18).map(move |to| (from, to)))
}

#[test]
fn a_filter_finds_and_counts_the_held_transactions_that_match_it() {
    for view in both_views(&sample(), 6, &[2], &[16]) {
        for filter in filters() {
            let matcher = Matcher::wide(&filter, private_id);
            let mut wanted = sample();
            wanted.retain(|entry| filter.matches(&entry.label.origin, &entry.label.name));
            wanted.retain(|entry| ![2, 16].contains(&entry.row.position));
            for (from, to) in all_runs() {
                let (mut inside, outside): (Vec<u64>, Vec<u64>) =
                    positions_of(&wanted).into_iter().partition(|position| (from..=to).contains(position));
                for direction in [Direction::Ascending, Direction::Descending] {
                    let found = matcher.find(&view, (from, to), 4, direction).expect("readable");
                    assert_eq!(found, inside[..inside.len().min(4)], "{from} to {to} of {filter:?}");
                    inside.reverse();
                }
                let cursor = CursorState { position: 0, ahead: [(from, to)].into() };
                let count = matcher.count_unacknowledged(&view, &cursor, &[]).expect("readable").waiting;
                assert_eq!(count, outside.len() as u64, "{from} to {to} of {filter:?}");
            }
        }
    }
}

#[test]
fn the_skipped_numbers_are_those_of_wanted_origins_in_other_open_registers() {
    let list = sample();
    for view in both_views(&list, 6, &[], &[]) {
        for filter in filters() {
            let matcher = Matcher::exact(&filter, private_id);
            for (from, to) in all_runs() {
                let mut numbers = SequenceSet::default();
                let mut has_reconciled = false;
                for Entry { row, label } in &list[from as usize - 1..to as usize] {
                    let origin = label.origin;
                    let is_open = !label.register.is_private;
                    if is_open && filter.matches_origin(&origin) && !filter.matches(&origin, &label.name) {
                        numbers.add(SequenceRun {
                            origin,
                            incarnation: 1,
                            from: row.sequence,
                            to: row.sequence,
                        });
                        has_reconciled |= row.is_reconciled;
                    }
                }
                let skipped = matcher.skipped_numbers(&view, (from, to)).expect("readable");
                let found = (skipped.numbers.into_runs(), skipped.has_reconciled);
                assert_eq!(found, (numbers.into_runs(), has_reconciled), "{from} to {to} of {filter:?}");
            }
        }
    }
}

#[test]
fn a_table_has_runs_of_sequence_numbers_only_if_they_are_few() {
    for (runs, rows, stored) in [(64, 64, 64), (65, 65, 0), (70, 1120, 70), (71, 1120, 0)] {
        let make = |number: u64| entry(4 * number, if number <= runs { "orders" } else { "secret" });
        let list: Vec<Entry> = (1..=rows).map(make).collect();
        let table = Table::build(&collect_entries(&list), SegmentFacts::default());
        assert_eq!(table.sequence_runs().expect("readable").len(), stored);
    }
}

#[test]
fn a_written_table_has_the_joined_entries_and_the_facts_of_its_segment() {
    let directory = tempfile::tempdir().expect("a directory");
    let folder = Arc::new(Folder::new(directory.path().to_owned(), 1 << 20, None));
    let keys = [1, 2].map(|position| IdempotencyKey {
        digest: [1; 16],
        accepted: at(position),
        id: id(1),
        position,
    });
    let halves = keys.map(|key| Entries {
        keys: vec![key],
        change_bytes: 30,
        certificates: [10 * key.position].into(),
        ..collect_entries(&sample())
    });
    let facts = SegmentFacts { bytes: 5000, is_damaged: true, substitutes: [(3, 4)].into() };
    let built = Table::build(&Entries::join(halves.iter()), facts);
    let name = FileName::new(1, 1);
    assert!(built.write(&folder, name).expect("written").is_written() && !built.is_written());

    let table = Table::open(&folder, name).expect("readable");
    let header = &table.header;
    assert_eq!((header.segment_bytes, header.is_damaged, header.substitutes.get(&3)), (5000, true, Some(&4)));
    assert_eq!((header.transaction_bytes, header.change_bytes, header.newest_key_unix_ms), (3600, 60, 2));
    assert_eq!((table.keys().expect("readable"), table.key_count()), (keys.to_vec(), 2));
    assert_eq!(table.certificates().expect("readable"), [10, 20]);
    assert_eq!((table.totals().bytes(), table.private_labels().expect("readable")), (1800, 4..6));
    assert!(table.verify_equal(&built).expect("readable"));
    assert!(!table.verify_equal(&Table::build(&halves[0], SegmentFacts::default())).expect("readable"));
    let part = Part::open(
        segment(1),
        Entries::join(halves.iter()),
        &mut RoaringTreemap::new(),
        &mut RoaringTreemap::new(),
    );
    assert_eq!(part.key_count(), 2);
}

#[test]
fn any_range_of_a_table_is_read_back_across_its_pages() {
    let directory = tempfile::tempdir().expect("a directory");
    let folder = Arc::new(Folder::new(directory.path().to_owned(), 1 << 20, None));
    // The content fills four pages exactly.
    let content: Vec<u8> = (0..251).cycle().take(16_352).collect();
    let pages =
        Pages::new(content.clone()).write(&folder, FileName::new(1, 1), content.len()).expect("written");
    let bounds = [8, 4087, 4088, 4089, 8176, 8177, 12_300, 16_352];
    for (index, start) in bounds.into_iter().enumerate() {
        for &end in &bounds[index..] {
            assert!(pages.read(start..end).expect("readable") == content[start..end], "{start} to {end}");
        }
    }
}

#[test]
fn the_fingerprint_of_many_ranks_leaves_out_removed_transactions() {
    let list: Vec<Entry> = (0..200).map(|position| entry(position, "orders")).collect();
    for removed in [vec![], vec![5, 64, 130]] {
        for view in both_views(&list, 200, &removed, &[]) {
            for ranks in [0..200_u32, 3..67, 64..192, 70..199] {
                let expected =
                    fingerprint_of(ranks.clone().map(u64::from).filter(|rank| !removed.contains(rank)));
                for order in [Order::Time, Order::Register] {
                    assert_eq!(
                        view.parts()[0].fingerprint(order, ranks.clone()).expect("readable"),
                        expected
                    );
                }
            }
        }
    }
}

#[test]
fn a_private_register_counts_held_transactions_apart_from_those_set_aside() {
    for view in both_views(&sample(), 6, &[13], &[18]) {
        let mut totals = PrivateTotals::count(&view).expect("readable");
        assert_eq!(
            totals.get(SECRET),
            PrivateTotal { held: fingerprint_of([16]), set_aside: 1, oldest: at(16) }
        );
        totals.remove(SECRET, &entry(16, "secret").row, Visibility::Held);
        totals.set_oldest(SECRET, at(18));
        assert_eq!(
            totals.get(SECRET),
            PrivateTotal { set_aside: 1, oldest: at(18), ..PrivateTotal::default() }
        );
        totals.remove(SECRET, &entry(18, "secret").row, Visibility::SetAside);
        assert_eq!(totals.get(SECRET), PrivateTotal::default());

        assert_eq!(positions_of(&view.entries_of_private(SECRET).expect("readable")), [16, 18]);
        let highest = [(PeerId::of_uri("even"), entry(16, "secret").number())];
        assert_eq!(view.highest_numbers(SECRET).expect("readable"), BTreeMap::from(highest));
    }
}

#[test]
fn a_view_follows_removals_and_refuses_a_replacement_that_has_missed_them() {
    for mut view in both_views(&sample(), 6, &[], &[]) {
        let before = view.clone();
        let first = entry(1, "orders");
        let secret = entry(13, "secret");
        assert_eq!([view.set_aside(&secret), view.set_aside(&secret)], [true, false]);
        assert_eq!(
            [&secret, &first, &first].map(|entry| view.remove(entry)),
            [Some(Visibility::SetAside), Some(Visibility::Held), None]
        );
        assert_eq!((view.totals().open_bytes, view.totals().private_bytes), (1400, 200));
        let count_outdated = |until| view.find_oldest_open(at(until)).expect("readable").len();
        assert_eq!([0, 1, 18].map(count_outdated), [0, 1, 1]);
        let replace = |number| view.replace(&before, &[FileName::new(1, number)], Vec::new());
        assert_eq!([1, 2].map(replace), [false, true]);
        assert!(view.part_at(7).is_none() && view.part_at(6).is_some());
    }
}

#[test]
fn a_new_part_begins_when_the_last_is_full_or_of_another_segment() {
    let mut view = View::default();
    for (position, number) in (1..).zip([1, 1, 1, 2, 2]) {
        view.append(&segment(number), 2, entry(position, "orders"), Visibility::Held);
    }
    let bounds: Vec<_> = view.parts().iter().map(|part| (part.first, part.last)).collect();
    assert_eq!(bounds, [(1, 2), (3, 3), (4, 5)]);
}

#[test]
fn the_oldest_transactions_are_found_in_parts_whose_times_overlap() {
    let mut list = [4, 5, 6, 1, 2, 3].map(|position| entry(position, "orders"));
    for (entry, published) in list.iter_mut().zip([1, 5, 9, 5, 6, 7]) {
        entry.row.key.published = at(published);
    }
    let wanted: RoaringTreemap = [1_u64, 3, 4, 5, 6].into_iter().collect();
    for view in both_views(&list, 3, &[], &[]) {
        for limit in 0..=5 {
            let oldest = view.oldest_among(&wanted, limit).expect("readable");
            assert_eq!(positions_of(&oldest), [4_u64, 1, 5, 3, 6][..limit]);
        }
        // A bound has only as much of an id as tells it from the transaction before it.
        let mut short = *id(5).as_bytes();
        short[8..].fill(0);
        for (ids, bound) in [(vec![id(4)], [0; 32]), (vec![id(4), id(1)], short)] {
            let listed = ListedPositions::default();
            let until = SyncBound::open(at(5), bound);
            let answer = inspect(&view, &query_all(ids.len() as u32, 0), None, &listed).expect("readable");
            assert_eq!(answer.detail, RangeDetail::First { ids, until });
            assert_eq!(listed.positions_of(&[id(4), id(5)]), [Some(4), None]);
        }
    }
}

fn query_all(ids_max: u32, parts: u32) -> RangeQuery {
    RangeQuery { lower: SyncBound::MIN, upper: SyncBound::MAX, ids_max, parts, unless: None }
}

#[test]
fn each_part_of_a_split_range_ends_within_a_quarter_part_of_its_even_end() {
    let list: Vec<Entry> = (1..=120).map(|position| entry(position, "orders")).collect();
    for view in both_views(&list, 50, &[], &[]) {
        for wanted in [2, 3, 5, 10, 40] {
            let answer = inspect(&view, &query_all(0, wanted), None, &ListedPositions::default());
            let RangeDetail::Parts(parts) = answer.expect("readable").detail else { panic!("not split") };
            assert_eq!(parts.len(), wanted as usize);
            let even = 120 / u64::from(wanted);
            let mut end = 0_u64;
            for (number, (_, part)) in (1_u64..).zip(parts) {
                end += part.count;
                assert!(end.abs_diff(number * even) <= even / 4, "part {number} of {wanted} ends at {end}");
            }
        }
    }
}

#[test]
fn only_the_ids_that_were_listed_last_are_remembered() {
    let listed = ListedPositions::default();
    listed.add((1..=60_000).map(|position| (id(position), position)));
    assert_eq!(listed.positions_of(&[1, 40_000, 60_000].map(id)), [None, Some(40_000), Some(60_000)]);
}

#[test]
fn changes_during_a_count_of_the_open_registers_are_added_to_its_result() {
    for view in both_views(&sample(), 5, &[1, 17], &[13]) {
        let mut cache = OpenTotalsCache::Counting(Vec::new());
        cache.apply(&entry(19, "news"), EntryChange::Added);
        for position in [7, 8, 9, 10, 11, 12, 15] {
            cache.apply(&entry(position, "bills"), EntryChange::Removed);
        }
        cache.finish_count(OpenTotals::count(&view).expect("readable"));
        let listed: BTreeMap<_, _> = cache.list().expect("current").registers.into_iter().collect();
        assert_eq!(listed.len(), 2);
        assert_eq!(listed["news"], OpenTotal { transactions: 1, bytes: 100, last_published: at(19) });
        assert_eq!(listed["orders"], OpenTotal { transactions: 6, bytes: 600, last_published: at(14) });
    }
}

#[test]
fn two_million_transactions_in_20_000_open_registers_are_counted_once_and_then_listed_from_memory() {
    let list: Vec<Entry> =
        (1..=40_000).map(|position| entry(position, &format!("till-{}", position % 20_000))).collect();
    let table = Arc::new(Table::build(&collect_entries(&list), SegmentFacts::default()));
    let part = Part::sealed(segment(1), &table, &mut table.positions.clone(), &mut RoaringTreemap::new());
    // A count reads each part by itself, so all segments can share one table.
    let segments = sorcha_test_size::scale(50);
    let view = View::new(vec![part.expect("readable"); segments as usize]);

    let mut cache = OpenTotalsCache::Counting(Vec::new());
    let counting = Stopwatch::start();
    cache.finish_count(OpenTotals::count(&view).expect("readable"));
    assert!(counting.elapsed_without_load() < Duration::from_secs(segments), "even without optimisation");

    let listing = Stopwatch::start();
    let listed = cache.list().expect("current").registers;
    assert!(listing.elapsed_without_load() < Duration::from_millis(500));
    assert_eq!(listed.len(), 20_000);
    assert!(
        listed.iter().all(|(_, total)| (total.transactions, total.bytes) == (2 * segments, 200 * segments))
    );
}
