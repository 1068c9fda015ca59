//! The import of a damaged store of formats 3 to 6: only what is damaged is missing, and the loss is
//! reported.

use std::collections::BTreeSet;

use super::*;
use crate::tests::list_outbox;

#[test]
fn an_old_store_without_its_first_page_keeps_everything_also_in_a_second_repair() {
    let old = OldStore::new(102, 10_000_000);
    let mut image = old.image();
    image.0.get_mut(DATABASE_FILE).expect("the database")[..PAGE_BYTES].fill(0);
    let (directory, report) = run_import(&image);
    assert_eq!((report.transactions, report.more_may_be_lost), (102, true), "{report:?}");
    assert!(std::fs::read(report.set_aside.expect("kept")).expect("readable") == image.0[DATABASE_FILE]);
    let second = repair(directory.path()).expect("repaired");
    assert_eq!((second.transactions, second.has_loss()), (102, false), "{second:?}");
    assert_eq!(old.find_missing(directory.path()), [0; 0]);
}

#[test]
fn a_zeroed_page_of_an_old_store_costs_only_the_transactions_on_it() {
    for is_killed in [false, true] {
        let old = OldStore { is_killed, ..OldStore::new(100, 10) };
        let mut image = old.image();
        let has = |page: &[u8], number: u64| {
            let body = format!("pay {number} to Ann");
            page.windows(body.len()).any(|window| window == body.as_bytes())
        };
        let mut pages = image.0.get_mut(DATABASE_FILE).expect("the database").chunks_mut(PAGE_BYTES);
        let page = pages.find(|page| page[0] != 0 && has(page, 50)).expect("a leaf of the log");
        let hit: Vec<u64> = (1..=100).filter(|number| has(page, *number)).collect();
        page.fill(0);
        assert_ne!(check(image.restore().path()).expect("checked").faults, []);
        let (directory, report) = run_import(&image);
        assert_eq!(old.find_missing(directory.path()), hit);
        let named: BTreeSet<u64> = report.lost.iter().map(|lost| lost.position - START).collect();
        assert!(named.iter().all(|number| hit.contains(number)), "{report:?}");
        assert!(named.len() == hit.len() || is_killed && report.more_may_be_lost, "{report:?}");
        assert_intact(directory.path());
    }
}

#[test]
fn a_journal_that_is_missing_cut_or_changed_after_a_kill_is_reported() {
    let old = OldStore::new(20, 10);
    let whole = old.image();
    for missing in [&[18, 19, 20][..], &[19, 20], &[20], &[19]] {
        let mut image = whole.clone();
        let journal = image.0.get_mut(JOURNAL_FILE).expect("the journal");
        match missing {
            [18, ..] => drop(image.0.remove(JOURNAL_FILE)),
            [19, 20] => journal.truncate(PAGE_BYTES + 50),
            _ => journal[(missing[0] as usize - 18) * PAGE_BYTES + 100] ^= 1,
        }
        assert_ne!(check(image.restore().path()).expect("checked").faults, [], "{missing:?}");
        let (directory, report) = run_import(&image);
        assert!(report.has_loss(), "{report:?}");
        assert_eq!(old.find_missing(directory.path()), missing);
    }
}

#[test]
fn a_stopped_old_store_needs_no_journal() {
    let old = OldStore { journalled: 0, is_killed: false, ..OldStore::new(20, 10) };
    let mut image = old.image();
    image.0.remove(JOURNAL_FILE);
    old.assert_starts_whole(image.restore().path());
}

#[test]
fn a_row_of_starts_that_covers_transactions_hides_none() {
    let old = OldStore::new(20, 10);
    let image =
        old.image_with(|changes| Ok(changes.open_table(STARTS)?.insert(START + 15, START + 1).map(drop)?));
    let directory = image.restore();
    old.assert_starts_whole(directory.path());
    let (store, _) = open(directory.path());
    let items = store.log_after(START, 100).expect("readable");
    assert!(
        items.len() == 20 && items.iter().all(|item| matches!(item, LogItem::Transaction(_))),
        "{items:?}"
    );
    store.close();
}

/// Changes one bit in the first copy of these bytes that lies in a page of the kind that `is_page` accepts.
fn flip_bit_in(image: &mut Image, bytes: &[u8], (index, bit): (usize, u8), is_page: impl Fn(&[u8]) -> bool) {
    let pages = image.0.get_mut(DATABASE_FILE).expect("the database").chunks_mut(PAGE_BYTES);
    let found = pages.filter(|page| is_page(page)).find_map(|page| {
        let at = page.windows(bytes.len()).position(|window| window == bytes)?;
        Some(&mut page[at + index])
    });
    *found.expect("the bytes are in the database") ^= bit;
}

#[test]
fn a_changed_position_in_an_old_log_costs_one_transaction_and_is_reported() {
    let transactions = sign(OldStore::new(100, 10).transactions);
    // Far up, far down, and to the position of a neighbour.
    for (format, flip) in
        [3, 6].into_iter().flat_map(|format| [(5, 1), (6, 8), (0, 1)].map(|flip| (format, flip)))
    {
        // Which of two rows with the same position a look-up finds depends on their places in the page.
        let others = if (format, flip) == (3, (0, 1)) { 51..58 } else { 0..0 };
        for number in others.chain([50, 100]) {
            let old =
                OldStore { format, transactions: transactions.clone(), journalled: 0, is_killed: false };
            let mut image = old.image();
            let body = format!("pay {number} to Ann");
            let has_body = |page: &[u8]| page.windows(body.len()).any(|window| window == body.as_bytes());
            flip_bit_in(&mut image, &(START + number).to_le_bytes(), flip, has_body);
            let (directory, report) = run_import(&image);
            let named: Vec<u64> = report.lost.iter().map(|lost| lost.position - START).collect();
            let case = format!("format {format}, {flip:?} of {number}");
            assert_eq!((old.find_missing(directory.path()), named), (vec![number], vec![number]), "{case}");
        }
    }
}

#[test]
fn a_changed_bit_in_an_old_outbox_is_noticed_and_its_transaction_is_sent_again() {
    let old = OldStore { journalled: 0, is_killed: false, ..OldStore::new(20, 10) };
    let mut image = old.image();
    let key = old.transactions[0].0.key();
    let row = [key.published.as_unix_ms().to_be_bytes().as_slice(), key.id.as_bytes()].concat();
    flip_bit_in(&mut image, &row, (20, 1), |_| true);
    let (directory, report) = run_import(&image);
    assert!(!report.has_loss() && report.set_aside.is_some(), "{report:?}");
    let (store, _) = open(directory.path());
    assert!(list_outbox(&store).iter().any(|item| item.key == key));
    store.close();
}

#[test]
fn a_missing_group_of_a_journal_without_positions_gives_no_position_to_another_transaction() {
    let old = OldStore {
        format: 3,
        transactions: sign(OldStore::new(20, 10).transactions),
        ..OldStore::new(20, 10)
    };
    let mut image = old.image();
    image.0.get_mut(JOURNAL_FILE).expect("the journal")[..PAGE_BYTES].fill(0);
    let (directory, report) = run_import(&image);
    assert!(report.more_may_be_lost, "{report:?}");
    let (store, _) = open(directory.path());
    assert!(read_position(&store, &old.transactions[18]) >= Some(START + 19));
    store.close();
}

#[test]
fn a_loss_in_the_journal_costs_no_idempotency_key_of_the_database() {
    let old = OldStore::new(20, 10);
    let expired = small(1000).0.id();
    let mut image = old.image_with(|changes| {
        Ok(changes
            .open_table(IDEMPOTENCY_KEYS)?
            .insert("expired", (ACCEPTED_MS, expired.as_bytes()))
            .map(drop)?)
    });
    image.0.get_mut(JOURNAL_FILE).expect("the journal")[2 * PAGE_BYTES + 100] ^= 1;
    let (directory, _) = run_import(&image);
    let (store, _) = open(directory.path());
    assert_eq!(store.find_idempotency_keys(&["expired"]), Ok(vec![Some(expired)]));
    store.close();
}
