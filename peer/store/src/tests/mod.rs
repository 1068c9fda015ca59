//! Tests of the store through its interface. This file has what they share: transactions, stores, and waiting
//! for replies.

mod compaction;
mod damage;
mod deleted_files;
mod duplicates;
mod faults;
mod faulty_disk;
mod histories;
mod idempotency_keys;
mod import;
mod lookup;
mod losses;
mod open;
mod outbox;
mod padding;
pub(crate) mod parts;
mod passing_faults;
mod positions;
mod power;
mod purge;
mod queries;
mod queue;
mod ranges;
mod read;
mod recent_log;
mod registers;
mod removed_ranges;
mod replicas;
mod reports;
mod retention;
mod room;
mod selections;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, Header, Record, SignedRecord};
use sorcha_peer_core::event::{OutboxItem, RetentionLimits, StoreFault};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::participation::Participation;
use sorcha_peer_core::register::{
    Basis, Declaration, RegisterId, RegisterUpdate, SignedDeclaration, StoredAs, TransactionNumber,
};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{Address, PeerId, TxId, WallTime};
use sorcha_peer_wire::encode_record;
use sorcha_registers::{Edit, Roles};

use crate::directory::STORE_FOLDER;
use crate::folder::Interceptor;
use crate::limits::Limits;
use crate::open::Settings;
use crate::{CursorState, OpenError, RecoveredState, Reply, Source, Store, StoreOptions, check, startup};

type Transaction = (Arc<Envelope>, Arc<Body>);

const CACHE: u64 = 8 * 1024 * 1024;
/// Far longer than any answer takes.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long an idempotency key stands for its first transaction.
const KEY_AGE: Duration = Duration::from_secs(3600);
/// The peer of the store.
const OWN: &str = "spiffe://test/test/origin";
const OTHER: &str = "spiffe://test/test/other";
/// As a last valid sequence.
const ALL: u64 = u64::MAX;

/// What only tests need.
impl Store {
    /// Which of the transactions are in the store.
    fn contains(&self, ids: &[TxId]) -> Result<Vec<bool>, StoreFault> {
        Ok(self.presence(ids)?.into_iter().map(|stored| stored != StoredAs::Absent).collect())
    }

    /// The transaction that was accepted under this idempotency key within the configured time.
    fn find_idempotency_key(&self, key: &str) -> Result<Option<TxId>, StoreFault> {
        Ok(self.find_idempotency_keys(&[key])?.pop().flatten())
    }

    /// Acknowledges everything up to `position` for a cursor.
    pub(crate) async fn acknowledge(&self, name: &str, position: u64) -> Result<(), StoreFault> {
        self.advance_cursor(name, CursorState::at(position)).await
    }
}

fn options(directory: &Path) -> StoreOptions {
    StoreOptions {
        directory: directory.to_owned(),
        own: PeerId::of_uri(OWN),
        cache_bytes_max: CACHE,
        is_partial: false,
        idempotency_key_age: KEY_AGE,
    }
}

/// The fixed time of the tests' stores, at which [`submit`] says that a transaction was received.
fn clock() -> WallTime {
    at(2_000_000)
}

/// The limits of a real store, and the fixed [`clock`].
fn usual_settings() -> Settings {
    Settings { cache_bytes: CACHE, clock: Arc::new(clock), ..Settings::default() }
}

/// Limits with which a few hundred transactions span many segments, parts and runs of the lookup, and the
/// fixed [`clock`].
fn small_settings() -> Settings {
    let limits = Limits {
        segment_bytes: 16 * 1024,
        segment_entries: 32,
        part_entries: 8,
        run_entries: 48,
        ..Limits::default()
    };
    Settings { limits, ..usual_settings() }
}

/// Opens a store whose positions continue without a jump.
fn open_with(
    directory: &Path,
    settings: &Settings,
    interceptor: Option<Arc<dyn Interceptor>>,
) -> Result<(Store, RecoveredState), OpenError> {
    let options = options(directory);
    let (shared, recovered) = startup::open_directory(&options, settings, None, interceptor)?;
    Ok((Store { shared, own: options.own }, recovered))
}

fn open(directory: &Path) -> (Store, RecoveredState) {
    open_with(directory, &usual_settings(), None).expect("the store opens")
}

/// Opens a store with [`small_settings`].
fn open_small(directory: &Path) -> (Store, RecoveredState) {
    open_with(directory, &small_settings(), None).expect("the store opens")
}

/// Opens a store with the real limits, or with small ones.
type Opener = fn(&Path) -> (Store, RecoveredState);
const BOTH_SIZES: [Opener; 2] = [open, open_small];

/// Opens a store, and waits for the compaction of its start. Its files then change only by writes for a
/// minute.
fn open_idle(directory: &Path) -> Store {
    let (store, _) = open(directory);
    store.compact().expect("compacted");
    store
}

/// The bytes of all files below a folder. Files that a running store deletes meanwhile are left out.
fn read_files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        match std::fs::read(&path) {
            Ok(bytes) => drop(files.insert(path, bytes)),
            Err(_) => files.extend(read_files(&path)),
        }
    }
    files
}

/// A copy of a state directory. Of an idle store that is open, it is what a killed peer leaves.
fn copy_state(directory: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    for (path, bytes) in read_files(directory) {
        let target = copy.path().join(path.strip_prefix(directory).expect("below the directory"));
        std::fs::create_dir_all(target.parent().expect("a folder")).expect("created");
        std::fs::write(target, bytes).expect("written");
    }
    copy
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(future)
}

/// How far a cursor with this state is behind.
fn count_unacknowledged(store: &Store, state: CursorState) -> u64 {
    block_on(store.advance_cursor("counting", state)).expect("durable");
    let behind = store.cursor_lags(Some("counting")).expect("readable")[0].behind;
    assert_eq!(block_on(store.delete_cursor("counting")), Ok(true));
    behind
}

fn close_and_check(store: &Store, directory: &Path) {
    store.close();
    assert_eq!(check(directory).expect("checked").faults, []);
}

/// The files of a state directory's store that have this extension, by name.
fn files_with_extension(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory.join(STORE_FOLDER)).expect("the folder is readable");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    paths
}

fn at(ms: u64) -> WallTime {
    WallTime::from_unix_ms(ms)
}

/// Transaction `number` of one origin, published at `published` ms.
fn transaction(number: u64, published: u64, body: impl Into<Bytes>) -> Transaction {
    let body = Body::new(body.into());
    let header = Header {
        network: "test".to_owned(),
        origin: PeerId::of_uri(OWN),
        incarnation: 1,
        sequence: number,
        register: "orders".to_owned(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published: at(published),
        body_bytes: body.bytes().len() as u64,
        body_root: body.root(),
    };
    let signed = sorcha_peer_wire::encode_header(&header);
    let certificate = Bytes::from(format!("certificate {}", number % 3));
    let envelope = Envelope::new(header, signed, Bytes::from_static(b"signature"), certificate);
    (Arc::new(envelope), Arc::new(body))
}

fn small(number: u64) -> Transaction {
    transaction(number, 1_000_000 + number, format!("body {number}"))
}

/// The transaction with a changed header.
fn with_header((envelope, body): Transaction, change: impl FnOnce(&mut Header)) -> Transaction {
    let mut header = envelope.header().clone();
    change(&mut header);
    let signed = sorcha_peer_wire::encode_header(&header);
    let envelope =
        Envelope::new(header, signed, envelope.signature().clone(), envelope.certificate().clone());
    (Arc::new(envelope), body)
}

/// The envelope of a later publication, at `published` ms.
fn published_again(envelope: &Envelope, published: u64) -> Arc<Envelope> {
    let header = envelope.header().clone();
    let signed = envelope.signed().clone();
    let signature = Bytes::from_static(b"again");
    let certificate = Bytes::from_static(b"renewed");
    Arc::new(Envelope::published_again(header, signed, Some(at(published)), signature, certificate))
}

/// A private transaction. The third of an origin has a large body.
fn private(name: &str, origin: &str, number: u64, published: u64) -> Transaction {
    let body = vec![number as u8; if number == 3 { 200_000 } else { 10 }];
    with_header(transaction(number, published, body), |header| {
        header.register = name.to_owned();
        header.private = Some(id_of(name));
        header.origin = PeerId::of_uri(origin);
    })
}

fn founded(name: &str) -> Declaration {
    Declaration::founded("test", name, OWN, [7; 16])
}

fn id_of(name: &str) -> RegisterId {
    founded(name).id()
}

/// Erases a transaction by an erasure of this register. The reply is whether the store had its body.
fn erase(store: &Store, register: RegisterId, id: TxId, reply: Reply<bool>) {
    let erasure = sorcha_registers::Erasure {
        network: "test".to_owned(),
        register,
        name: "example.org/erased".to_owned(),
        signer: OWN.to_owned(),
        issued_unix_ms: 1,
        reason: "a test".to_owned(),
        ids: vec![*id.as_bytes()],
    };
    let signature = Bytes::from_static(b"signature");
    let certificate = Bytes::from_static(b"certificate");
    let signed =
        sorcha_registers::SignedErasure { signed: erasure.encode(), erasure, signature, certificate };
    store.erase(Arc::new(signed), at(1), reply);
}

/// An update with a declaration and the last valid sequence of each origin.
fn update(name: &str, last_valid: &[(&str, u64)]) -> RegisterUpdate {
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
        participation: Participation::Declared,
        declarations: vec![Arc::new(signed)],
        bases: vec![Basis::Own],
        reports: Bytes::new(),
        last_valid,
        ignored_expiry: at(7),
    }
}

fn last(origin: &str, sequence: u64) -> (PeerId, TransactionNumber) {
    (PeerId::of_uri(origin), TransactionNumber { incarnation: 1, sequence })
}

/// Starts an operation and waits for its reply, which must be a success.
fn wait<T: Send + 'static>(start: impl FnOnce(Reply<T>)) -> T {
    let (sender, receiver) = mpsc::sync_channel::<Result<T, StoreFault>>(1);
    start(Box::new(move |result| drop(sender.send(result))));
    receiver.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable")
}

/// Waits for something that the maintenance thread does on its own.
fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn save(store: &Store, update: RegisterUpdate) {
    wait(|reply| store.save_register(Arc::new(update), reply));
}

/// Submits a transaction: a client does where there is a key, otherwise another peer. The receiver gets the
/// reply.
fn submit(store: &Store, transaction: Transaction, key: &str) -> mpsc::Receiver<Result<u64, StoreFault>> {
    submit_at(store, transaction, key, clock())
}

/// As [`submit`], with the time of arrival, from which the age of the key counts.
fn submit_at(
    store: &Store,
    (envelope, body): Transaction,
    key: &str,
    received: WallTime,
) -> mpsc::Receiver<Result<u64, StoreFault>> {
    let (sender, receiver) = mpsc::sync_channel(1);
    let reply = Box::new(move |result| drop(sender.send(result)));
    let source = if key.is_empty() { Source::Peer } else { Source::Client(key.to_owned()) };
    store.persist(envelope, body, source, received, reply);
    receiver
}

fn persist(store: &Store, transaction: Transaction) -> Result<u64, StoreFault> {
    submit(store, transaction, "").recv_timeout(TIMEOUT).expect("an answer comes")
}

fn persist_all(store: &Store, transactions: &[Transaction]) {
    let answers: Vec<_> = transactions.iter().map(|one| submit(store, one.clone(), "")).collect();
    for answer in answers {
        answer.recv_timeout(TIMEOUT).expect("an answer comes").expect("durable");
    }
}

/// Stores transactions in at most 100 groups, so that they span segments where those are small.
fn persist_in_groups(store: &Store, transactions: &[Transaction]) {
    for group in transactions.chunks(transactions.len().div_ceil(100).max(10)) {
        persist_all(store, group);
    }
}

/// Runs all steps of retention. Returns the number of removed transactions and of steps.
fn run_retention(store: &Store, limits: RetentionLimits, private: &[(RegisterId, WallTime)]) -> (u64, usize) {
    let mut removed = 0;
    let mut steps = 0;
    loop {
        let step = wait(|reply| store.apply_retention(limits, private.to_vec(), reply));
        removed += step.removed;
        steps += 1;
        if !step.more {
            return (removed, steps);
        }
    }
}

/// Runs all steps for one private register. Returns the number of removed transactions and of steps.
fn expire_private(store: &Store, name: &str, before: u64) -> (u64, usize) {
    run_retention(store, RetentionLimits::default(), &[(id_of(name), at(before))])
}

fn list_outbox(store: &Store) -> Vec<OutboxItem> {
    wait(|reply| store.list_outbox(100_000, reply)).oldest
}

fn record(name: &str, sequence: u64) -> Arc<SignedRecord> {
    let uri = format!("spiffe://test/test/{name}");
    let record = Record {
        uri,
        incarnation: 1,
        sequence,
        addresses: vec![Address::new("127.0.0.1:7450")],
        site: String::new(),
        leaving: false,
        software: String::new(),
        is_partial: false,
        is_partly_reachable: false,
        keeping: None,
        zone: String::new(),
        node: None,
    };
    Arc::new(SignedRecord {
        peer: record.peer(),
        signed: encode_record(&record),
        record,
        signature: Bytes::from_static(b"signature"),
        certificate: Bytes::from_static(b"certificate"),
    })
}
