//! Private registers: declarations, setting aside and restoring, retention, and all of it after a crash or a repair.

use redb::ReadableTable;
use sorcha_peer_core::event::{OutboxItem, RetentionLimits};
use sorcha_peer_core::register::{
    Basis, Declaration, RegisterId, RegisterUpdate, SignedDeclaration, StoredAs, StoredRegister,
    TransactionNumber,
};
use sorcha_registers::{Edit, Roles};

use super::super::files::DATABASE_FILE;
use super::super::queries::count_unacknowledged;
use super::super::schema::{EXPIRE_MAX, REGISTERS};
use super::super::{CursorFilter, CursorLagCounter, FaultKind, LogItem, Reply, read_stats};
use super::*;

const OWN: &str = "spiffe://test/test/origin";
pub(super) const OTHER: &str = "spiffe://test/test/other";
/// As a last valid sequence.
pub(super) const ALL: u64 = u64::MAX;
const ORDERS: &str = "test/orders";

pub(super) fn at(ms: u64) -> WallTime {
    WallTime::from_unix_ms(ms)
}

fn founded(name: &str) -> Declaration {
    Declaration::founded("test", name, OWN, [7; 16])
}

pub(super) fn id_of(name: &str) -> RegisterId {
    founded(name).id()
}

/// The transaction with a changed header.
pub(super) fn with_header((envelope, body): Transaction, change: impl FnOnce(&mut Header)) -> Transaction {
    let mut header = envelope.header().clone();
    change(&mut header);
    let signed = sorcha_peer_wire::encode_header(&header);
    let envelope =
        Envelope::new(header, signed, envelope.signature().clone(), envelope.certificate().clone());
    (Arc::new(envelope), body)
}

/// A private transaction. The third of an origin has a large body.
pub(super) fn private(name: &str, origin: &str, number: u64, published: u64) -> Transaction {
    let body = vec![number as u8; if number == 3 { 200_000 } else { 10 }];
    with_header(transaction(number, published, body), |header| {
        (header.register, header.private) = (name.to_owned(), Some(id_of(name)));
        header.origin = PeerId::of_uri(origin);
    })
}

/// An update with a declaration and the last valid sequence of each origin.
pub(super) fn update(name: &str, last_valid: &[(&str, u64)]) -> RegisterUpdate {
    let members = [(OWN.to_owned(), Roles { is_writer: true, is_owner: true })].into();
    let declaration =
        founded(name).edited(&Edit { members, ..Edit::default() }, OWN, 1).expect("a valid edit");
    let signed = SignedDeclaration {
        signed: sorcha_proto::declaration::encode(&declaration),
        declaration: Arc::new(declaration),
        signature: Bytes::from_static(b"signature"),
        certificate: Bytes::from_static(b"certificate"),
    };
    let mut last_valid: Vec<_> =
        last_valid.iter().map(|&(origin, sequence)| last(origin, sequence)).collect();
    last_valid.sort_unstable();
    RegisterUpdate {
        id: id_of(name),
        declarations: vec![Arc::new(signed)],
        bases: vec![Basis::Own],
        last_valid,
    }
}

fn last(origin: &str, sequence: u64) -> (PeerId, TransactionNumber) {
    (PeerId::of_uri(origin), TransactionNumber { incarnation: 1, sequence })
}

fn wait<T: Send + 'static>(start: impl FnOnce(Reply<T>)) -> T {
    let (sender, receiver) = mpsc::sync_channel::<Result<T, StoreFault>>(1);
    start(Box::new(move |result| drop(sender.send(result))));
    receiver.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable")
}

pub(super) fn save(store: &Store, update: RegisterUpdate) {
    wait(|reply| store.save_register(Arc::new(update), reply));
}

pub(super) fn persist_all(store: &Store, transactions: &[Transaction]) {
    let answers: Vec<_> = transactions.iter().map(|one| submit(store, one.clone(), "")).collect();
    for answer in answers {
        answer.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable");
    }
}

/// Runs all steps. Returns the number of removed transactions and of steps.
pub(super) fn expire_private(store: &Store, name: &str, before: u64) -> (u64, usize) {
    let (mut removed, mut steps) = (0, 0);
    loop {
        let private = vec![(id_of(name), at(before))];
        let step = wait(|reply| store.apply_retention(RetentionLimits::default(), private, reply));
        (removed, steps) = (removed + step.removed, steps + 1);
        if !step.more {
            return (removed, steps);
        }
    }
}

fn list_outbox(store: &Store) -> Vec<OutboxItem> {
    wait(|reply| store.list_outbox(100, reply)).oldest
}

fn item((envelope, _): &Transaction, is_returned: bool) -> OutboxItem {
    OutboxItem { key: envelope.key(), private: envelope.header().private, is_returned }
}

/// The positions of the log's transactions. Asserts that a reader is told of no gap.
fn positions(store: &Store) -> Vec<u64> {
    let position = |item: LogItem| match item {
        LogItem::Transaction(stored) => Some(stored.position),
        LogItem::Unassigned { .. } => None,
        LogItem::Removed { from, to } => panic!("a gap from {from} to {to}"),
    };
    store.log_after(0, 100).expect("readable").into_iter().filter_map(position).collect()
}

/// Stores three transactions of this peer, then three of another. Of each origin the first stays valid.
fn remove_writers(store: &Store) -> Vec<Transaction> {
    let of = |origin: &'static str| (1..=3).map(move |number| private(ORDERS, origin, number, number));
    let all: Vec<Transaction> = of(OWN).chain(of(OTHER)).collect();
    save(store, update(ORDERS, &[(OWN, ALL), (OTHER, ALL)]));
    persist_all(store, &all);
    save(store, update(ORDERS, &[(OWN, 1), (OTHER, 1)]));
    all
}

/// Asserts the state after [`remove_writers`].
fn assert_set_aside(store: &Store, all: &[Transaction]) {
    let ids: Vec<_> = all.iter().map(|(envelope, _)| envelope.id()).collect();
    let (held, absent) = (StoredAs::Private(id_of(ORDERS)), StoredAs::Absent);
    assert_eq!(store.presence(&ids), Ok(vec![held, absent, absent, held, absent, absent]));
    assert_eq!(store.count_private(&[id_of(ORDERS)]), Ok(vec![2]));
    assert_eq!((store.stats().transactions, store.stats().open_transactions), (2, 0));
    assert_eq!((store.body(&ids[2]), store.chunk(&ids[2], 0)), (Ok(None), Ok(None)));
    assert_eq!(positions(store), [1, 4]);
    assert_eq!(count_unacknowledged(&store.shared, &CursorState::default()), Ok(2));
    assert_eq!(list_outbox(store), [item(&all[1], true), item(&all[2], true)]);
    let (_, body) = store.returned_transaction(&ids[2]).expect("readable").expect("returned");
    assert_eq!(body.len(), 200_000);
    assert!(store.returned_transaction(&ids[5]).expect("readable").is_none(), "of another peer");
}

fn close_and_check(store: &Store, directory: &Path) {
    store.close();
    assert_eq!(check(directory).expect("checked").faults, []);
}

#[test]
fn transactions_of_a_removed_writer_are_set_aside_and_restored_as_new_arrivals() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let all = remove_writers(&store);
    assert_set_aside(&store, &all);
    assert!(matches!(persist(&store, all[5].clone()), Err(StoreFault::Refused(_))));
    close_and_check(&store, directory.path());
    let stats = read_stats(directory.path()).expect("read");
    assert_eq!((stats.registers, stats.private_transactions, stats.set_aside_transactions), (1, 2, 4));

    let (store, recovered) = open(directory.path());
    let declarations = update(ORDERS, &[]).declarations;
    assert_eq!(
        recovered.registers,
        [StoredRegister { declarations, bases: vec![Basis::Own], has_transactions: true }]
    );
    store.remove_from_outbox(vec![all[1].0.key()]);
    save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, ALL)]));
    assert_eq!(positions(&store), [1, 4, 7, 8, 9], "the one that left the outbox is deleted");
    assert_eq!(list_outbox(&store), [item(&all[2], false)]);
    let (_, _, register) = store.chunk(&all[2].0.id(), 5).expect("readable").expect("restored");
    assert_eq!(register, Some(id_of(ORDERS)));
    close_and_check(&store, directory.path());
}

#[test]
fn a_forgotten_register_sets_all_aside_also_two_transactions_of_one_number() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    persist_all(&store, &[private(ORDERS, OTHER, 1, 5), private(ORDERS, OTHER, 1, 6)]);
    save(
        &store,
        RegisterUpdate {
            id: id_of(ORDERS),
            declarations: Vec::new(),
            bases: Vec::new(),
            last_valid: Vec::new(),
        },
    );
    close_and_check(&store, directory.path());
    let (store, recovered) = open(directory.path());
    assert_eq!((recovered.transactions, recovered.registers.len()), (0, 0));
    store.close();
}

#[test]
fn the_journal_repeats_setting_aside_and_restoring_after_a_crash() {
    let disk = FaultyDisk::default();
    let (store, _) = open_on(&disk);
    let all = remove_writers(&store);
    let (crashed, recovered) = open_on(&FaultyDisk::with_content(disk.durable()));
    assert_eq!(recovered.registers.len(), 1);
    assert_set_aside(&crashed, &all);
    crashed.close();
    // The deletion is not awaited, and yet no later position may depend on whether it survives.
    store.remove_from_outbox(vec![all[1].0.key()]);
    save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, ALL)]));
    let (crashed, _) = open_on(&FaultyDisk::with_content(disk.durable()));
    assert_eq!(positions(&crashed), positions(&store));
    crashed.close();
    store.close();
}

#[test]
fn private_transactions_expire_only_by_the_time_of_their_register() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let count = EXPIRE_MAX + 20;
    let all: Vec<_> = (1..=count).map(|number| private(ORDERS, OTHER, number, number)).collect();
    persist_all(&store, &all);
    let own = private(ORDERS, OWN, 1, 1);
    submit(&store, own.clone(), "key");
    persist_all(&store, &[transaction(1, 1, "open"), transaction(2, 2, "open")]);
    assert_eq!(retention::expire(&store, 0, 10_000, u64::MAX).0, 0, "private bytes do not count");
    assert_eq!(retention::expire(&store, 1 << 40, 0, u64::MAX).0, 2);
    for (envelope, _) in &all[..3] {
        assert!(store.transaction(&envelope.id()).expect("its certificate is kept").is_some());
    }
    save(&store, update(ORDERS, &[(OWN, ALL), (OTHER, count - 5)]));
    assert_eq!(expire_private(&store, ORDERS, count + 1), (count - 5, 2));
    assert_eq!(list_outbox(&store), [item(&own, false)]);
    let mut expected = vec![last(OWN, 1), last(OTHER, count - 5)];
    expected.sort_unstable();
    assert_eq!(store.last_numbers(id_of(ORDERS)), Ok(expected));
    store.remove_from_outbox(vec![own.0.key()]);
    assert_eq!(expire_private(&store, ORDERS, count + 1), (1, 1));
    assert_eq!(store.stats().live_bytes, 0);
    close_and_check(&store, directory.path());
    assert_eq!(read_stats(directory.path()).expect("read").certificates, 0);
}

#[test]
fn a_private_transaction_is_published_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let (envelope, body) = private(ORDERS, OWN, 1, 5);
    submit(&store, (envelope.clone(), body.clone()), "key");
    let (header, signed) = (envelope.header().clone(), envelope.signed().clone());
    let (signature, certificate) = (Bytes::from_static(b"again"), Bytes::from_static(b"renewed"));
    let again = Arc::new(Envelope::published_again(header, signed, Some(at(50)), signature, certificate));
    assert_eq!(wait(|reply| store.replace(again.clone(), reply)), 1);
    assert_eq!(list_outbox(&store), [item(&(again, body), false)]);
    close_and_check(&store, directory.path());
}

#[test]
fn an_open_transaction_under_a_private_name_counts_for_neither_lag_nor_gaps() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    save(&store, update(ORDERS, &[(OTHER, ALL)]));
    let namesake = with_header(transaction(1, 1, "open"), |header| ORDERS.clone_into(&mut header.register));
    persist_all(&store, &[namesake, private(ORDERS, OTHER, 1, 1), private(ORDERS, OTHER, 2, 2)]);
    let filter = CursorFilter { registers: vec![ORDERS.to_owned()], ..CursorFilter::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(store.start_cursor("billing", 0, filter.clone())).expect("durable");
    let counter = CursorLagCounter::default();
    let behind = || counter.count(&store, None).expect("readable")[0].behind;
    assert_eq!(behind(), 2);
    save(&store, update(ORDERS, &[(OTHER, 1)]));
    assert_eq!(behind(), 1);
    retention::expire(&store, 10, u64::MAX, u64::MAX);
    assert_eq!(store.may_have_removed(1, &filter), Ok(false));
    expire_private(&store, ORDERS, 10);
    assert_eq!(store.may_have_removed(1, &filter), Ok(true));
    store.close();
}

#[test]
fn a_repair_from_tables_or_pages_keeps_declarations_and_transactions_set_aside() {
    for has_tables in [true, false] {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, _) = open(directory.path());
        let all = remove_writers(&store);
        store.close();
        if !has_tables {
            let file = directory.path().join(DATABASE_FILE);
            let mut content = std::fs::read(&file).expect("readable");
            content[..4096].fill(0);
            std::fs::write(file, content).expect("written");
        }
        assert_eq!(crate::repair(directory.path()).expect("repaired").transactions, 2);
        let (store, recovered) = open(directory.path());
        assert_eq!(recovered.registers.len(), 1);
        if !has_tables {
            // A rebuilt outbox also has the valid transactions of this peer.
            store.remove_from_outbox(vec![all[0].0.key()]);
        }
        assert_set_aside(&store, &all);
        close_and_check(&store, directory.path());
    }
}

#[test]
fn damaged_declarations_are_reported_and_dropped_and_their_transactions_stay_private() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, _) = open(directory.path());
    let all = remove_writers(&store);
    store.close();
    repair::edit_database(directory.path(), |txn| {
        let mut rows = txn.open_table(REGISTERS)?;
        let mut row = rows.get(&id_of(ORDERS).0)?.expect("there").value().to_vec();
        row[40] ^= 1;
        rows.insert(&id_of(ORDERS).0, row.as_slice())?;
        Ok(())
    });
    assert_eq!(check(directory.path()).expect("checked").faults[0].kind, FaultKind::Register);
    assert_eq!(crate::repair(directory.path()).expect("repaired").notes.len(), 1);
    let (store, recovered) = open(directory.path());
    assert!(recovered.registers.is_empty());
    assert_set_aside(&store, &all);
    close_and_check(&store, directory.path());
}
