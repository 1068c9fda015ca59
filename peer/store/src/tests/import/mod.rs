//! The import of stores of formats 3 to 6, which a small writer makes as the released peers did: whole,
//! interrupted or refused.

mod damage;
mod reading;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use prost::Message as _;
use redb::{Database, TableDefinition, WriteTransaction};
use sorcha_peer_core::types::OpId;
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_identity::verify::HeaderSigner;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
use tempfile::TempDir;
use twox_hash::XxHash3_64;

use super::faulty_disk::{Image, PAGE_BYTES, assert_intact, read_position, settings, temporary_directory};
use super::{Transaction, open, options, persist, small, transaction, wait_until};
use crate::directory::{NEW_STORE_FOLDER, STORE_FOLDER};
use crate::error::catch_panic;
use crate::import::old::journal::encode_frame;
use crate::import::old::schema::{
    CERTIFICATES, CURSORS, DATABASE_FILE, IDEMPOTENCY_KEYS, IDS, JOURNAL_FILE, LOG, META, META_FORMAT,
    META_GROUP, META_HEAD, META_INCARNATION, META_STORE, OUTBOX, SEGMENT_BYTES, SEGMENTS, STARTS,
};
use crate::verify::read_folder_stats;
use crate::{
    ImportProgress, LogItem, OpenError, RepairReport, Store, check, import, read_stats, repair, startup,
};

/// The position before the first one, as a start derives it from the clock.
const START: u64 = 1 << 51;
const STORE_NUMBER: u64 = 7;
/// The last group that the database has.
const GROUP: u64 = 40;
const ACCEPTED_MS: u64 = 2_000_000;
/// A larger body lies in the table of segments.
const ROW_BODY_BYTES_MAX: usize = 4096;
const JOURNAL_BYTES: usize = 1024 * 1024;

#[derive(prost::Message)]
struct LogRow {
    #[prost(bytes = "bytes", tag = "1")]
    signed: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    signature: Bytes,
    #[prost(bytes = "vec", tag = "3")]
    certificate_digest: Vec<u8>,
    #[prost(bytes = "bytes", optional, tag = "5")]
    body: Option<Bytes>,
    #[prost(fixed64, optional, tag = "15")]
    checksum: Option<u64>,
}

#[derive(prost::Message)]
struct JournalGroup {
    #[prost(message, repeated, tag = "2")]
    operations: Vec<JournalOperation>,
    #[prost(uint64, optional, tag = "3")]
    head: Option<u64>,
}

#[derive(prost::Message)]
struct JournalOperation {
    #[prost(message, optional, tag = "1")]
    persist: Option<JournalTransaction>,
    #[prost(string, optional, tag = "3")]
    delete_cursor: Option<String>,
    #[prost(message, optional, tag = "7")]
    remove_from_outbox: Option<JournalKeys>,
}

#[derive(prost::Message)]
struct JournalKeys {
    #[prost(uint64, repeated, tag = "1")]
    published_unix_ms: Vec<u64>,
    #[prost(bytes = "vec", tag = "2")]
    ids: Vec<u8>,
}

#[derive(prost::Message)]
struct JournalTransaction {
    #[prost(bytes = "bytes", tag = "1")]
    signed: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    signature: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    certificate: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    body: Bytes,
    #[prost(string, tag = "5")]
    idempotency_key: String,
    #[prost(bool, tag = "7")]
    is_by_peer: bool,
}

/// The transactions with real signatures, by which rows without a checksum are verified.
fn sign(transactions: Vec<Transaction>) -> Vec<Transaction> {
    let directory = temporary_directory();
    let now = Timestamp::now();
    let uri: SpiffeId = "spiffe://test/test/origin".parse().expect("a SPIFFE URI");
    let authority = Authority::generate("test", now, ROOT_VALIDITY).expect("a CA can be made");
    let issued = authority.issue(&IssueRequest::new(uri.clone(), now)).expect("issued");
    files::write_identity(directory.path(), &issued, authority.certificate_pem()).expect("written");
    let mut signer = HeaderSigner::new(Arc::new(TlsState::load(directory.path(), uri, now).expect("loaded")));
    for (envelope, _) in &transactions {
        signer.add(OpId(0), envelope.header().clone());
    }
    let envelopes = signer.sign_waiting(std::time::Instant::now()).into_iter();
    envelopes.zip(transactions).map(|((_, envelope), (_, body))| (envelope.expect("signed"), body)).collect()
}

/// A store of an earlier format. Its first transaction is in the outbox and has an idempotency key, and a
/// cursor is at the second.
struct OldStore {
    format: u64,
    /// From the position after [`START`] on.
    transactions: Vec<Transaction>,
    /// So many of the last ones are in the journal alone, each in a group of its own.
    journalled: usize,
    is_killed: bool,
}

impl OldStore {
    /// A killed store of format 6 whose third transaction has a body of this size.
    fn new(count: u64, large_bytes: usize) -> Self {
        let body = |number| {
            if number == 3 { vec![3; large_bytes] } else { format!("pay {number} to Ann").into_bytes() }
        };
        let transactions = (1..=count).map(|number| transaction(number, number, body(number))).collect();
        Self { format: 6, transactions, journalled: 3, is_killed: true }
    }

    fn write_tables(&self, changes: &WriteTransaction) -> Result<(), redb::Error> {
        let stored = &self.transactions[..self.transactions.len() - self.journalled];
        let numbers = [
            (META_FORMAT, self.format),
            (META_STORE, STORE_NUMBER),
            (META_GROUP, GROUP),
            (META_INCARNATION, 5),
        ];
        for (name, number) in numbers.into_iter().chain([(META_HEAD, START + stored.len() as u64)]) {
            changes.open_table(META)?.insert(name, number)?;
        }
        let mut log = changes.open_table(LOG)?;
        let mut ids = changes.open_table(IDS)?;
        let mut segments = changes.open_table(SEGMENTS)?;
        let mut certificates = changes.open_table(CERTIFICATES)?;
        for (position, (envelope, body)) in (START + 1..).zip(stored) {
            let body = body.bytes();
            let digest = envelope.certificate_digest().as_bytes();
            let mut row = LogRow {
                signed: envelope.signed().clone(),
                signature: envelope.signature().clone(),
                certificate_digest: digest.to_vec(),
                body: (body.len() <= ROW_BODY_BYTES_MAX).then(|| body.clone()),
                checksum: None,
            };
            row.checksum =
                (self.format > 3).then(|| XxHash3_64::oneshot_with_seed(position, &row.encode_to_vec()));
            log.insert(position, row.encode_to_vec().as_slice())?;
            ids.insert(envelope.id().as_bytes(), position)?;
            certificates.insert(digest, &envelope.certificate()[..])?;
            for (number, segment) in (0..).zip(body.chunks(SEGMENT_BYTES).filter(|_| row.body.is_none())) {
                segments.insert((position, number), segment)?;
            }
        }
        let first = stored[0].0.id();
        let mut outbox_key = [0; 40];
        outbox_key[..8].copy_from_slice(&stored[0].0.key().published.as_unix_ms().to_be_bytes());
        outbox_key[8..].copy_from_slice(first.as_bytes());
        changes.open_table(OUTBOX)?.insert(&outbox_key, ())?;
        changes.open_table(IDEMPOTENCY_KEYS)?.insert("key", (ACCEPTED_MS, first.as_bytes()))?;
        changes.open_table(CURSORS)?.insert("billing", START + 2)?;
        changes.open_table(STARTS)?.insert(START, 0)?;
        Ok(())
    }

    fn encode_journal(&self) -> Vec<u8> {
        let stored = self.transactions.len() - self.journalled;
        let mut journal = Vec::new();
        for (number, (envelope, body)) in (0..).zip(&self.transactions[stored..]) {
            let persist = Some(JournalTransaction {
                signed: envelope.signed().clone(),
                signature: envelope.signature().clone(),
                certificate: envelope.certificate().clone(),
                body: body.bytes().clone(),
                idempotency_key: String::new(),
                is_by_peer: true,
            });
            let head = (self.format > 3).then_some(START + stored as u64 + number);
            let group =
                JournalGroup { operations: vec![JournalOperation { persist, ..Default::default() }], head };
            journal.extend(encode_frame(STORE_NUMBER, GROUP + 1 + number, &group.encode_to_vec()));
        }
        [&journal[..], &vec![0; JOURNAL_BYTES - journal.len()]].concat()
    }

    fn image(&self) -> Image {
        self.image_with(|_| Ok(()))
    }

    /// Its files, after further changes to the database.
    fn image_with(&self, change: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>) -> Image {
        let mut image = write_database(self.is_killed, |changes| {
            self.write_tables(changes).and_then(|()| change(changes))
        });
        image.0.insert(JOURNAL_FILE.to_owned(), self.encode_journal());
        image
    }

    /// Starts a peer's store. Returns the numbers of the transactions that it lacks; the others are at their
    /// positions.
    fn find_missing(&self, directory: &Path) -> Vec<u64> {
        let (store, _) = open(directory);
        let is_missing = |(number, one): &(u64, &Transaction)| {
            read_position(&store, one).inspect(|position| assert_eq!(*position, START + number)).is_none()
        };
        let missing = (1..).zip(&self.transactions).filter(is_missing).map(|(number, _)| number).collect();
        store.close();
        missing
    }

    /// Starts a peer's store, and asserts that it has everything, and that nothing of the import is left.
    #[track_caller]
    fn assert_starts_whole(&self, directory: &Path) {
        let options = options(directory);
        let (shared, recovered) =
            startup::open_directory(&options, &settings(65_536), None, None).expect("the store opens");
        let store = Store { shared, own: options.own };
        let count = self.transactions.len();
        assert_eq!((recovered.transactions, recovered.outbox, store.stats().damaged), (count as u64, 1, 0));
        assert!(recovered.incarnation > 5);
        for (position, one) in (START + 1..).zip(&self.transactions).step_by(count.div_ceil(100)) {
            assert_eq!(read_position(&store, one), Some(position));
        }
        assert_eq!(store.cursor("billing"), Ok(Some(START + 2)));
        assert_eq!(store.find_idempotency_keys(&["key"]), Ok(vec![Some(self.transactions[0].0.id())]));
        assert_eq!(*store.head().borrow(), START + count as u64);
        store.close();
        let left = Image::read(directory);
        let outside: Vec<_> = left.0.keys().filter(|name| !name.starts_with("store/")).collect();
        assert_eq!((outside, left.names("copied")), (vec![&DATABASE_FILE.to_owned()], Vec::new()));
    }
}

/// The file of a database, while it is open if it `is_killed`.
fn write_database(
    is_killed: bool,
    write: impl FnOnce(&WriteTransaction) -> Result<(), redb::Error>,
) -> Image {
    let directory = temporary_directory();
    let database = Database::create(directory.path().join(DATABASE_FILE)).expect("created");
    let changes = database.begin_write().expect("begun");
    write(&changes).expect("written");
    changes.commit().expect("durable");
    // A peer has committed many times. After a kill redb goes back one commit if the last one has a damaged
    // page.
    database.begin_write().expect("begun").commit().expect("durable");
    let _open = is_killed.then_some(database);
    Image::read(directory.path())
}

fn run_import(image: &Image) -> (TempDir, RepairReport) {
    let directory = image.restore();
    let report = import(directory.path(), None, &mut |_| ()).expect("imported");
    (directory, report)
}

/// What a kill leaves of an import at this point.
fn interrupt(image: &Image, point: ImportProgress, wait: impl Fn(&Path)) -> Image {
    let directory = image.restore();
    let mut left = None;
    let mut on_progress = |progress| {
        if progress == point {
            wait(directory.path());
            left = Some(Image::read(directory.path()));
        }
    };
    import(directory.path(), None, &mut on_progress).expect("imported");
    left.expect("the import reaches this point")
}

/// The random number in the names of the new store's files.
fn store_number(image: &Image) -> String {
    image.names(".log")[0].rsplit('.').nth(1).expect("a number").to_owned()
}

#[test]
fn stores_of_formats_3_to_6_are_imported_with_their_journals_and_positions() {
    let transactions = sign(OldStore::new(20, 150_000).transactions);
    for (format, is_killed) in [(3, true), (4, false), (5, true), (6, false), (6, true)] {
        let journalled = if is_killed { 3 } else { 0 };
        let old = OldStore { format, transactions: transactions.clone(), journalled, is_killed };
        let image = old.image();
        let directory = old.image().restore();
        let before = check(directory.path()).expect("checked");
        old.assert_starts_whole(directory.path());
        let after = check(directory.path()).expect("checked");
        assert_eq!((before.format, after.format, after.faults), (format, 7, Vec::new()));
        assert_eq!((before.ids_digest, before.body_bytes), (after.ids_digest, after.body_bytes));
        let (_, report) = run_import(&image);
        assert!(!report.has_loss() && report.notes.is_empty() && report.transactions == 20, "{report:?}");
    }
}

#[test]
fn check_and_stats_do_not_change_an_old_store() {
    let image = OldStore::new(20, 150_000).image();
    let directory = image.restore();
    let report = check(directory.path()).expect("checked");
    let stats = read_stats(directory.path()).expect("read");
    assert_eq!((report.transactions, report.faults), (20, Vec::new()));
    assert_eq!((stats.format, stats.transactions, stats.position, stats.outbox), (6, 20, START + 20, 1));
    assert!(Image::read(directory.path()) == image);
}

#[test]
fn the_statistics_follow_the_deletions_in_the_journal_as_the_import_does() {
    let old = OldStore { journalled: 0, ..OldStore::new(5, 10) };
    let first =
        JournalKeys { published_unix_ms: vec![1], ids: old.transactions[0].0.id().as_bytes().to_vec() };
    let operations = vec![
        JournalOperation { remove_from_outbox: Some(first), ..Default::default() },
        JournalOperation { delete_cursor: Some("billing".to_owned()), ..Default::default() },
    ];
    let group = JournalGroup { operations, head: Some(START + 5) };
    let mut image = old.image();
    let mut journal = encode_frame(STORE_NUMBER, GROUP + 1, &group.encode_to_vec());
    journal.resize(JOURNAL_BYTES, 0);
    image.0.insert(JOURNAL_FILE.to_owned(), journal);
    let directory = image.restore();
    for format in [6, 7] {
        let stats = read_stats(directory.path()).expect("read");
        assert_eq!((stats.format, stats.outbox, stats.cursors), (format, 0, Vec::new()));
        assert_eq!((stats.oldest_unix_ms, stats.newest_unix_ms, stats.idempotency_keys), (1, 5, 1));
        open(directory.path()).0.close();
    }
}

#[test]
fn a_key_that_the_journal_uses_again_is_counted_once() {
    let (envelope, body) = transaction(6, 6, b"pay again".to_vec());
    let persist = Some(JournalTransaction {
        signed: envelope.signed().clone(),
        signature: envelope.signature().clone(),
        certificate: envelope.certificate().clone(),
        body: body.bytes().clone(),
        idempotency_key: "key".to_owned(),
        is_by_peer: false,
    });
    let operations = vec![JournalOperation { persist, ..Default::default() }];
    let group = JournalGroup { operations, head: Some(START + 5) };
    let mut image = OldStore { journalled: 0, ..OldStore::new(5, 10) }.image();
    let mut journal = encode_frame(STORE_NUMBER, GROUP + 1, &group.encode_to_vec());
    journal.resize(JOURNAL_BYTES, 0);
    image.0.insert(JOURNAL_FILE.to_owned(), journal);
    let directory = image.restore();
    let stats = read_stats(directory.path()).expect("read");
    assert_eq!((stats.format, stats.transactions, stats.idempotency_keys), (6, 6, 1));
}

#[test]
fn other_formats_and_foreign_files_are_refused_unchanged() {
    let of_format = |format| OldStore { format, ..OldStore::new(5, 10) }.image();
    let other_table = TableDefinition::<u64, u64>::new("accounts");
    let cases = [
        (of_format(1), "has format 1"),
        (of_format(2), "run sorcha-peer 0.1.0 on it once"),
        (of_format(8), "run the newer sorcha-peer"),
        (
            write_database(false, |changes| Ok(changes.open_table(other_table).map(drop)?)),
            "is not a Sorcha store",
        ),
        (
            Image([(DATABASE_FILE.to_owned(), b"a letter to Ann\n".repeat(1000))].into()),
            "is not a Sorcha store",
        ),
    ];
    for (image, expected) in cases {
        let directory = image.restore();
        let path = directory.path();
        let refusals = [
            Store::open(&options(path)).err(),
            check(path).err(),
            read_stats(path).err(),
            repair(path).err(),
        ];
        for refusal in refusals {
            let message = refusal.as_ref().map_or_default(OpenError::to_string);
            assert!(message.contains(expected), "'{message}' lacks '{expected}'");
        }
        assert!(Image::read(path) == image && !path.join(STORE_FOLDER).exists(), "{expected}");
    }
}

#[test]
fn an_import_that_is_killed_while_it_copies_continues_with_what_it_has() {
    let old = OldStore::new(4100, 10);
    let left = interrupt(&old.image(), ImportProgress::Copied(4096, Some(4097)), |directory| {
        let stats = || read_folder_stats(&directory.join(NEW_STORE_FOLDER), directory);
        wait_until("a group is copied", || stats().is_ok_and(|stats| stats.transactions > 0));
    });
    let directory = left.restore();
    old.assert_starts_whole(directory.path());
    assert_eq!(store_number(&Image::read(directory.path())), store_number(&left), "it has begun again");
}

#[test]
fn an_import_continues_from_each_state_that_a_kill_leaves() {
    let old = OldStore::new(20, 150_000);
    let later = OldStore::new(25, 150_000);
    let image = old.image();
    let later_image = later.image();
    let copying = interrupt(&image, ImportProgress::Copied(0, Some(17)), |_| ());
    let copied = interrupt(&image, ImportProgress::Verifying, |_| ());
    let mut neither = copied.clone();
    neither.0.remove("store.new/copied").expect("it was there");
    let rename = |(name, bytes): (String, Vec<u8>)| (name.replace("store.new/", "store/"), bytes);
    let renamed = Image(copied.0.clone().into_iter().map(rename).collect());
    let mut marked = renamed.clone();
    marked.0.extend(Image::read(run_import(&image).0.path()).0.remove_entry(DATABASE_FILE));

    let states = [(&copying, true), (&copied, true), (&neither, false), (&renamed, true), (&marked, true)];
    for (number, (left, is_continued)) in states.into_iter().enumerate() {
        let directory = left.restore();
        old.assert_starts_whole(directory.path());
        assert_intact(directory.path());
        let is_same_store = store_number(&Image::read(directory.path())) == store_number(left);
        assert_eq!(is_same_store, is_continued, "state {number}");
    }
    // A released peer has run since.
    for mut left in [copying, copied, renamed] {
        left.0.extend(later_image.0.clone());
        later.assert_starts_whole(left.restore().path());
    }
}

#[test]
fn an_import_by_way_of_another_folder_leaves_nothing_there() {
    let old = OldStore::new(20, 150_000);
    let directory = old.image().restore();
    let via = temporary_directory();
    let refusal =
        import(directory.path(), Some(&via.path().join("missing")), &mut |_| ()).expect_err("refused");
    assert!(refusal.to_string().contains("name a folder that exists"), "{refusal}");
    let mut moved = Vec::new();
    let mut on_progress = |_| moved.push(directory.path().join(DATABASE_FILE).is_symlink());
    let report = import(directory.path(), Some(via.path()), &mut on_progress).expect("imported");
    assert_eq!((report.transactions, report.has_loss(), moved), (20, false, vec![true, true]));
    assert_eq!(std::fs::read_dir(via.path()).expect("listed").count(), 0);
    old.assert_starts_whole(directory.path());
}

/// A released peer that starts while the other disk is away replaces the link with an empty store.
#[test]
fn a_moved_store_is_deleted_only_by_its_own_import() {
    let old = OldStore::new(20, 10).image();
    let other = OldStore::new(5, 10).image();
    let directory = old.restore();
    let via = temporary_directory();
    let link = directory.path().join(DATABASE_FILE);
    let away = via.path().join("away");
    let import_via = || import(directory.path(), Some(via.path()), &mut |_| ());
    let killed = catch_panic(|| import(directory.path(), Some(via.path()), &mut |_| panic!("killed")));
    assert!(killed.is_err());
    let moved = link.read_link().expect("a link");

    std::fs::rename(&moved, &away).expect("renamed");
    for refusal in [import_via().expect_err("refused"), check(directory.path()).expect_err("refused")] {
        assert!(refusal.to_string().contains("mount its disk"), "{refusal}");
    }
    std::fs::rename(&away, &moved).expect("renamed");
    for (file, bytes) in other.0 {
        std::fs::remove_file(directory.path().join(&file)).expect("removed");
        std::fs::write(directory.path().join(file), bytes).expect("written");
    }
    let refusal = import_via().expect_err("refused");
    assert!(refusal.to_string().contains("an earlier import has moved"), "{refusal}");
    import(directory.path(), None, &mut |_| ()).expect("imported");
    let notes = import_via().expect("nothing to do").notes;
    assert!(notes.iter().any(|note| note.contains("has not imported")), "{notes:?}");
    assert!(std::fs::read(moved).expect("kept") == old.0[DATABASE_FILE]);
}

#[test]
fn an_old_store_beside_a_new_one_is_refused_unchanged() {
    let directory = temporary_directory();
    let (store, _) = open(directory.path());
    assert_eq!(persist(&store, small(1)), Ok(1));
    store.close();
    let mut both = Image::read(directory.path());
    both.0.extend(OldStore::new(5, 10).image().0);
    let directory = both.restore();
    let refusal = Store::open(&options(directory.path())).expect_err("refused");
    assert!(refusal.to_string().contains("has two stores"), "{refusal}");
    assert_eq!(check(directory.path()).expect_err("refused").to_string(), refusal.to_string());
    assert!(Image::read(directory.path()) == both);
}

#[test]
fn the_room_that_an_import_asks_for_counts_its_idempotency_keys() {
    let directory = OldStore::new(10, 5000).image().restore();
    let mut old = import::open_old(directory.path()).expect("readable").expect("an old store");
    assert_eq!(old.state.keys, 1);
    old.state.live_bytes = 1 << 20;
    assert_eq!(import::needed_bytes(&old), 17 << 20);
    old.state.keys = 1_000_000;
    assert!(import::needed_bytes(&old) > 82_000_000);
}
