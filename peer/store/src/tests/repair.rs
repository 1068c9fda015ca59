//! A repair keeps intact transactions at their positions and computes the indices anew.

use jiff::Timestamp;
use redb::ReadableTable;
use sorcha_peer_core::types::OpId;
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_identity::verify::HeaderSigner;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, authority::ROOT_VALIDITY, files};

use super::super::files::DATABASE_FILE;
use super::super::schema::{CURSORS, IDS, LOG, RANGE_NODES, SEGMENT_BYTES, SEGMENTS};
use super::*;
use crate::{CursorState, LogItem, read_stats, repair};

/// The transactions with real signatures: the first one has its own, the others share some.
pub(super) fn signed(transactions: &[Transaction]) -> Vec<Transaction> {
    let (directory, now) = (tempfile::tempdir().expect("a directory"), Timestamp::now());
    let uri: SpiffeId = "spiffe://test/test/origin".parse().expect("a SPIFFE URI");
    let authority = Authority::generate("test", now, ROOT_VALIDITY).expect("a CA can be made");
    let issued = authority.issue(&IssueRequest::new(uri.clone(), now)).expect("issued");
    files::write_identity(directory.path(), &issued, authority.certificate_pem()).expect("written");
    let tls = Arc::new(TlsState::load(directory.path(), uri, now).expect("loaded"));
    let mut signer = HeaderSigner::new(tls);
    let mut envelopes = Vec::new();
    let (first, others) = transactions.split_at(1);
    for batch in [first, others] {
        for (envelope, _) in batch {
            signer.add(OpId(0), envelope.header().clone());
        }
        let signed = signer.sign_waiting(std::time::Instant::now());
        envelopes.extend(signed.into_iter().map(|(_, envelope)| envelope.expect("signed")));
    }
    envelopes.into_iter().zip(transactions.iter().map(|(_, body)| body.clone())).collect()
}

/// Edits the database of a closed store.
pub(super) fn edit_database(
    directory: &Path,
    work: impl FnOnce(&redb::WriteTransaction) -> Result<(), redb::Error>,
) {
    let database = redb::Database::open(directory.join(DATABASE_FILE)).expect("opens");
    let txn = database.begin_write().expect("begins");
    work(&txn).expect("written");
    txn.commit().expect("durable");
}

/// Damages all copies of these bytes in the file. The database leaves old versions of pages, in which a repair would find them.
fn damage_all_copies(directory: &Path, parts: &[&[u8]]) {
    let file = directory.join(DATABASE_FILE);
    let mut content = std::fs::read(&file).expect("readable");
    for part in parts {
        while let Some(at) = content.windows(part.len()).position(|window| window == *part) {
            content[at] ^= 1;
        }
    }
    std::fs::write(file, content).expect("written");
}

fn filled(directory: &Path, count: u64) -> Vec<Transaction> {
    let (store, _) = open(directory);
    let large = || (0..50_000_u32).flat_map(u32::to_le_bytes).collect();
    let body = |number: u64| if number == 7 { large() } else { vec![number as u8; 100] };
    let held: Vec<_> = (1..=count).map(|number| transaction(number, number, body(number))).collect();
    let held = signed(&held);
    for (number, transaction) in (1..).zip(&held) {
        submit(&store, transaction.clone(), &format!("key {number}"));
    }
    store.save_record(record("a", 1));
    store.close();
    held
}

#[test]
fn a_damaged_transaction_is_lost_and_returns_under_a_new_position() {
    let directory = tempfile::tempdir().expect("a directory");
    let held = filled(directory.path(), 300);
    edit_database(directory.path(), |txn| {
        txn.open_table(CURSORS)?.insert("billing", 5)?;
        let mut segments = txn.open_table(SEGMENTS)?;
        let mut part = segments.get((7, 1))?.expect("there").value().to_vec();
        part[9] ^= 1;
        segments.insert((7, 1), part.as_slice())?;
        txn.open_table(LOG)?.insert(11, &b"nonsense"[..])?;
        txn.open_table(IDS)?.remove(held[30].0.id().as_bytes())?;
        let mut summary = txn.open_table(RANGE_NODES)?;
        let lower = *summary.first()?.expect("there").0.value();
        summary.insert(&lower, &[1; 44])?;
        Ok(())
    });
    assert!(check(directory.path()).expect("checked").faults.len() >= 4);
    let segment = &held[6].1.bytes()[SEGMENT_BYTES..SEGMENT_BYTES + 64];
    damage_all_copies(directory.path(), &[segment, held[10].0.signature()]);

    let report = repair(directory.path()).expect("repaired");
    let lost: Vec<_> = report.lost.iter().map(|lost| (lost.position, lost.id.clone())).collect();
    assert_eq!(lost, [(7, Some(held[6].0.id().to_string())), (11, None)]);
    assert_eq!((report.transactions, report.notes, report.lost_unlisted), (298, Vec::<String>::new(), 0));
    assert!(report.set_aside.expect("set aside").is_file());
    assert_eq!(check(directory.path()).expect("checked").faults, []);
    let found = read_stats(directory.path()).expect("read");
    assert_eq!((found.transactions, found.position, found.records), (298, 300, 1));
    assert!(found.incarnation > 0);
    assert_eq!((found.cursors[0].name.as_str(), found.cursors[0].position), ("billing", 5));
    assert_eq!((found.oldest_unix_ms, found.newest_unix_ms, found.format), (1, 300, 6));

    let (store, recovered) = open(directory.path());
    assert!(recovered.incarnation > 0 && recovered.transactions == 298);
    assert_eq!(store.transaction(&held[30].0.id()).expect("readable").map(|found| found.position), Some(31));
    let gone = store.log_after(6, 6).expect("readable").into_iter().filter_map(|arrival| match arrival {
        LogItem::Removed { from, to } => Some((from, to)),
        LogItem::Transaction(_) | LogItem::Unassigned { .. } => None,
    });
    assert_eq!(gone.collect::<Vec<_>>(), [(7, 7), (11, 11)]);
    assert_eq!(persist(&store, held[6].clone()), Ok(301));
    assert!(store.body(&held[6].0.id()).expect("readable").as_ref() == Some(held[6].1.bytes()));
    store.close();
}

#[test]
fn a_transaction_that_does_not_match_its_signature_is_lost() {
    let directory = tempfile::tempdir().expect("a directory");
    let held = filled(directory.path(), 20);
    let shares_signature = |(envelope, _): &Transaction| envelope.signature()[0] == 1;
    assert!(!shares_signature(&held[0]), "the first has its own");
    let shared = held.iter().position(shares_signature).expect("some share a signature");
    let other = if shared == 19 { 18 } else { 19 };
    edit_database(directory.path(), |txn| {
        let mut log = txn.open_table(LOG)?;
        // The register of two, and the signature of the third.
        for (index, part) in [(0, &b"orders"[..]), (shared, b"orders"), (other, held[other].0.signature())] {
            let position = index as u64 + 1;
            let mut row = log.get(position)?.expect("there").value().to_vec();
            let at = row.windows(part.len()).position(|window| window == part).expect("in the row");
            row[at + part.len() - 1] ^= 1;
            log.insert(position, row.as_slice())?;
        }
        Ok(())
    });
    damage_all_copies(directory.path(), &[0, shared, other].map(|index| held[index].0.signature().as_ref()));
    let report = repair(directory.path()).expect("repaired");
    let mut expected = [0, shared, other].map(|index| index as u64 + 1);
    expected.sort_unstable();
    let lost: Vec<_> = report.lost.iter().map(|lost| (lost.position, lost.id.clone())).collect();
    assert_eq!(lost, expected.map(|position| (position, None)), "their ids are not known");
    assert!(report.lost.iter().all(|lost| lost.message.contains("is not as it was written")), "{report:?}");
    assert_eq!(report.transactions, 17);
    assert_eq!(check(directory.path()).expect("checked").faults, []);
    let (store, _) = open(directory.path());
    assert_eq!(persist(&store, held[0].clone()), Ok(21), "it returns");
    store.close();
}

#[test]
fn cursors_and_idempotency_keys_survive_a_repair() {
    let directory = tempfile::tempdir().expect("a directory");
    let held = filled(directory.path(), 20);
    let (store, _) = open(directory.path());
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let state = CursorState { position: 2, ahead: vec![(4, 5), (7, 7)] };
    runtime.block_on(store.advance_cursor("billing", state.clone())).expect("durable");
    store.remove_from_outbox(held[..3].iter().map(|(envelope, _)| envelope.key()).collect());
    assert_eq!(retention::step(&store, 4, u64::MAX, u64::MAX).expect("durable").removed, 3);
    store.close();
    edit_database(directory.path(), |txn| {
        txn.open_table(LOG)?.insert(11, &b"nonsense"[..])?;
        Ok(())
    });
    damage_all_copies(directory.path(), &[held[10].0.signature()]);
    let report = repair(directory.path()).expect("repaired");
    assert_eq!((report.transactions, report.lost.len(), report.notes), (16, 1, vec![]));
    assert_eq!(check(directory.path()).expect("checked").faults, []);
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.outbox, 16, "all remaining ones were submitted here");
    assert_eq!(store.cursor_state("billing"), Ok(Some(state)));
    let find_key = |number: usize| store.find_idempotency_key(&format!("key {number}")).expect("readable");
    assert_eq!(
        find_key(3),
        Some(held[2].0.id()),
        "retention has removed it, and a retry must not submit it again"
    );
    assert_eq!(find_key(4), Some(held[3].0.id()));
    assert_eq!(find_key(11), None, "it is lost, and a retry submits it again");
    store.close();
}

#[test]
fn a_damaged_page_costs_only_the_transactions_on_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let held: Vec<_> =
        (1..=200).map(|number| transaction(number, number, vec![number as u8; 3000])).collect();
    for transaction in signed(&held) {
        submit(&store, transaction, "");
    }
    store.close();
    let file = directory.path().join(DATABASE_FILE);
    let mut content = std::fs::read(&file).expect("readable");
    let hit = content.windows(64).position(|window| window == [100; 64]).expect("a body is in the file");
    content[hit + 10] ^= 1;
    std::fs::write(&file, content).expect("written");
    let report = repair(directory.path()).expect("repaired");
    assert_eq!((report.transactions, report.lost.len()), (199, 1), "{report:?}");
    assert_eq!(check(directory.path()).expect("checked").faults, []);
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.transactions, 199);
    store.close();
}

#[test]
fn an_intact_store_is_rewritten_without_its_free_pages() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let held: Vec<_> = (1..=100).map(|number| transaction(number, number, vec![1; 200_000])).collect();
    for transaction in signed(&held) {
        persist(&store, transaction).expect("durable");
    }
    retention::step(&store, 51, u64::MAX, u64::MAX).expect("durable");
    store.close();
    let report = repair(directory.path()).expect("repaired");
    assert_eq!((report.lost, report.set_aside), (vec![], None));
    assert!(report.bytes < report.bytes_before * 7 / 10, "{} of {}", report.bytes, report.bytes_before);
    let found = read_stats(directory.path()).expect("read");
    let transactions = report.transactions;
    assert_eq!((found.transactions, transactions, found.floor_unix_ms, found.position), (50, 50, 51, 100));
    assert_eq!(check(directory.path()).expect("checked").faults, []);
}
