//! What is read from the tables, the raw pages and the journal of an old store, before anything is copied.

use prost::Message as _;
use twox_hash::XxHash3_64;

use super::{GROUP, OldStore, START};
use crate::import::old::OldStore as OpenedStore;
use crate::import::old::schema::{
    CURSOR_FILTERS, CURSORS, CURSORS_AHEAD, DATABASE_FILE, IDS, JOURNAL_FILE, LOG, META, META_BYTES,
    META_FLOOR, META_HEAD, META_LABELLED, META_OUTBOX_LOST, META_PRIVATE_BYTES, PEER_RECORDS, REMOVED_LABELS,
    SET_ASIDE_LOG,
};
use crate::import::old::transactions::ReadPoint;
use crate::import::{needed_bytes, open_old};
use crate::tests::faulty_disk::{Image, PAGE_BYTES};
use crate::tests::{OWN, private, record};
use crate::{CursorFilter, read_stats};

/// Opens an old store, and reads its transactions. Returns their positions after [`START`].
fn read_old(image: &Image) -> (OpenedStore, Vec<u64>) {
    let directory = image.restore();
    let mut numbers = Vec::new();
    let mut opened = open_old(directory.path()).expect("readable").expect("an old store");
    let visited = opened.visit_transactions(ReadPoint::default(), |transaction, _, _| {
        numbers.push(transaction.position - START);
        Ok(())
    });
    visited.expect("readable");
    (opened, numbers)
}

fn list_faults(opened: &OpenedStore) -> Vec<&str> {
    opened.findings.faults.iter().map(|fault| fault.message.as_str()).collect()
}

#[test]
fn the_statistics_count_private_transactions_and_a_repeated_one_once() {
    let mut old = OldStore::new(8, 10);
    for number in [2, 4, 5] {
        old.transactions[number as usize - 1] = private("test/orders", OWN, number, number);
    }
    old.transactions[7] = old.transactions[0].clone();
    let image = old.image_with(|changes| {
        for (name, number) in [(META_BYTES, 900), (META_PRIVATE_BYTES, 300), (META_FLOOR, 1)] {
            changes.open_table(META)?.insert(name, number)?;
        }
        let row = changes.open_table(LOG)?.remove(START + 4)?.expect("a row").value().to_vec();
        changes.open_table(SET_ASIDE_LOG)?.insert(START + 4, row.as_slice())?;
        let peer = record("other", 1);
        let row = sorcha_peer_wire::encode_record_bytes(&peer);
        changes.open_table(PEER_RECORDS)?.insert(peer.peer.as_bytes(), &row[..])?;
        Ok(())
    });
    let stats = read_stats(image.restore().path()).expect("read");
    assert_eq!((stats.transactions, stats.private_transactions, stats.set_aside_transactions), (6, 2, 1));
    assert_eq!((stats.live_bytes, stats.private_bytes, stats.floor_unix_ms), (900, 300, 1));
    assert_eq!((stats.position, stats.records), (START + 7, 1));
    assert_eq!(stats.bytes, (image.0[DATABASE_FILE].len() + image.0[JOURNAL_FILE].len()) as u64);
    assert_eq!(list_faults(&read_old(&image).0), [""; 0]);
}

#[test]
fn a_cursor_keeps_its_acknowledgements_unless_their_checksum_is_wrong() {
    let runs = [11, 12, 15, 16].map(u64::to_le_bytes).concat();
    let checksum = XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot_with_seed(9, b"checked"), &runs);
    let checked = [&runs[..], &checksum.to_le_bytes()].concat();
    let filter = CursorFilter { registers: vec!["orders".to_owned()], ..CursorFilter::default() };
    let (opened, _) = read_old(&OldStore::new(5, 10).image_with(|changes| {
        for (name, row) in [("checked", &checked), ("plain", &runs), ("wrong", &checked)] {
            changes.open_table(CURSORS)?.insert(name, 9)?;
            changes.open_table(CURSORS_AHEAD)?.insert(name, row.as_slice())?;
        }
        changes.open_table(CURSOR_FILTERS)?.insert("billing", filter.encode_to_vec().as_slice())?;
        Ok(())
    }));
    let found: Vec<_> = opened.state.cursors[1..].iter().map(|it| (it.position, it.ahead.clone())).collect();
    assert_eq!(found, [(9, vec![11, 12, 15, 16]), (9, vec![11, 12, 15, 16]), (0, vec![])]);
    assert_eq!(opened.state.cursors[0].filter, Some(filter));
    assert_eq!(list_faults(&opened), ["cursor 'wrong' is damaged: it starts again from the beginning"]);
}

#[test]
fn any_register_may_have_lost_transactions_unless_the_last_run_has_noted_which() {
    let labels = [(0, "orders", false, 3), (32, "secret", true, 4), (0, "", false, START + 2)];
    for (incarnation, expected) in [(5, &labels[..2]), (4, &labels[..])] {
        let (opened, _) = read_old(&OldStore::new(5, 10).image_with(|changes| {
            changes.open_table(META)?.insert(META_LABELLED, incarnation)?;
            changes.open_table(META)?.insert(META_OUTBOX_LOST, 1)?;
            changes.open_table(REMOVED_LABELS)?.insert((&[0_u8; 32], "orders"), 3)?;
            changes.open_table(REMOVED_LABELS)?.insert((&[1_u8; 32], "\0secret"), 4)?;
            Ok(())
        }));
        let found = opened.state.summary.removed_labels.iter();
        let found = found.map(|it| (it.origin.len(), it.register.as_str(), it.is_private, it.position));
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert!(opened.state.summary.is_outbox_lost);
    }
}

#[test]
fn the_raw_pages_yield_the_state_and_the_transactions_from_the_floor_on() {
    let mut image = OldStore::new(8, 10)
        .image_with(|changes| Ok(changes.open_table(META)?.insert(META_FLOOR, 3).map(drop)?));
    image.0.get_mut(DATABASE_FILE).expect("the database")[..PAGE_BYTES].fill(0);
    let (opened, numbers) = read_old(&image);
    assert_eq!(numbers, [3, 4, 5]);
    let state = &opened.state;
    let summary = &opened.state.summary;
    assert_eq!((state.group, summary.head, summary.incarnation), (GROUP, START + 5, 5));
    assert_eq!((summary.starts.get(&START), summary.is_outbox_lost), (Some(&0), true));
    assert_eq!(summary.removed_labels[0].position, START + 5);
    assert!(state.cursors.iter().any(|cursor| cursor.name == "billing" && cursor.position == START + 2));
    assert_eq!(needed_bytes(&opened), opened.bytes + (16 << 20));
}

#[test]
fn a_missing_group_of_the_journal_is_named() {
    let mut image = OldStore::new(5, 10).image();
    image.0.get_mut(JOURNAL_FILE).expect("the journal")[..2 * PAGE_BYTES].fill(0);
    assert_eq!(list_faults(&read_old(&image).0), ["the groups 41 to 42 of the journal are missing"]);
}

#[test]
fn a_damaged_row_is_a_known_loss_only_if_the_index_of_ids_has_it() {
    let old = OldStore::new(9, 10);
    for is_indexed in [true, false] {
        let (opened, numbers) = read_old(&old.image_with(|changes| {
            changes.open_table(META)?.insert(META_HEAD, START + 7)?;
            changes.open_table(LOG)?.insert(START + 7, &b"damaged"[..])?;
            if is_indexed {
                changes.open_table(IDS)?.insert(&[7_u8; 32], START + 7)?;
            }
            Ok(())
        }));
        assert_eq!(numbers, [1, 2, 3, 4, 5, 6]);
        let findings = &opened.findings;
        assert_eq!((findings.lost.contains(START + 7), findings.more_may_be_lost), (is_indexed, !is_indexed));
    }
}

#[test]
fn the_rows_behind_a_damaged_one_are_read_also_if_the_index_of_ids_lacks_them() {
    let old = OldStore::new(8, 10);
    let (opened, numbers) = read_old(&old.image_with(|changes| {
        changes.open_table(LOG)?.insert(START, &b"damaged"[..])?;
        changes.open_table(IDS)?.insert(&[7_u8; 32], START)?;
        changes.open_table(IDS)?.remove(old.transactions[1].0.id().as_bytes())?;
        // Retention keeps transactions of the outbox below the floor.
        changes.open_table(META)?.insert(META_FLOOR, 4)?;
        Ok(())
    }));
    assert_eq!(numbers, [1, 2, 3, 4, 5]);
    assert_eq!((opened.findings.lost.len(), opened.findings.more_may_be_lost), (1, false));
}
