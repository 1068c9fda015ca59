//! The entry points for the fuzzers. Each writes a store with arbitrary bytes into a temporary directory, and
//! then opens and reads it. They cover the decoders of the log, and those of the old format (a database and a
//! journal) that the store imports.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::envelope::certificate_digest;
use sorcha_peer_core::event::RangeQuery;
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::types::PeerId;

use crate::directory::{STORE_FOLDER, create_store};
use crate::folder::Folder;
use crate::import::old::journal::encode_frame;
use crate::import::old::schema::{
    CERTIFICATES, CURSORS, CURSORS_AHEAD, DATABASE_FILE, IDEMPOTENCY_KEYS, JOURNAL_FILE, LOG, META,
    META_FORMAT, META_STORE, PEER_RECORDS, SEGMENTS,
};
use crate::log::frame::{Framing, Kind, PlaceInGroup};
use crate::log::name::{FileName, SEGMENT};
use crate::recovery::listing::Listing;
use crate::{Store, StoreOptions, check};

/// The store id in the old databases and journals that are generated here. The value is arbitrary.
const OLD_STORE: u64 = 7;

/// Prefers a file system in memory, because each input causes a few dozen syncs.
fn temporary_directory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a temporary directory")
}

/// Opens the store as a peer does, and reads it. The store may refuse to open. If it opens, whatever it has
/// kept must be readable, and a second start must find as many transactions.
fn open_and_read(directory: &Path) {
    let options = StoreOptions {
        directory: directory.to_owned(),
        own: PeerId::of_uri(""),
        cache_bytes_max: 1 << 20,
        is_partial: false,
        idempotency_key_age: Duration::ZERO,
    };
    let _may_have_faults = check(directory);
    let Ok((store, recovered)) = Store::open_counting(&options) else { return };
    for stored in store.transactions_after(0, 100).expect("what a start has kept can be read") {
        store.body(&stored.envelope.id()).expect("and so can its body");
        store.chunk(&stored.envelope.id(), 0).expect("and its chunks");
    }
    let query =
        RangeQuery { lower: SyncBound::MIN, upper: SyncBound::MAX, ids_max: 1, parts: 4, unless: None };
    store.inspect_ranges(&[query], None).expect("the index can be read");
    store.cursor_lags(None).expect("the cursors can be read");
    store.close();
    let (store, reopened) = Store::open_counting(&options).expect("it has opened before");
    store.close();
    assert_eq!(reopened.transactions, recovered.transactions);
}

/// Opens a store whose only segment has these intact frames, each a kind and a content, followed by `more`.
pub fn segment(frames: &[(u8, &[u8])], more: &[u8]) {
    let directory = temporary_directory();
    let path = directory.path().join(STORE_FOLDER);
    create_store(&path).expect("there is room");
    let folder = Arc::new(Folder::new(path, 0, None));
    let name = FileName::new(Listing::read(&folder, directory.path()).expect("an empty store").store, 1);
    let mut bytes = Vec::new();
    for (kind, content) in frames {
        let offset = bytes.len() as u64;
        let kind = Kind::from_byte(*kind).unwrap_or(Kind::Transaction);
        Framing { seed: name.seed() }
            .append(&mut bytes, offset, kind, PlaceInGroup::First, |frame| frame.extend_from_slice(content));
    }
    folder.write_file(&name.with_extension(SEGMENT), &[&bytes, more].concat()).expect("there is room");
    open_and_read(directory.path());
}

/// Imports a store whose journal has these numbered groups, followed by `more`.
pub fn journal(groups: &[(u64, &[u8])], more: &[u8]) {
    let directory = temporary_directory();
    write_database(directory.path(), None).expect("there is room");
    let frames = groups.iter().flat_map(|(number, payload)| encode_frame(OLD_STORE, *number, payload));
    std::fs::write(
        directory.path().join(JOURNAL_FILE),
        frames.chain(more.iter().copied()).collect::<Vec<u8>>(),
    )
    .expect("there is room");
    open_and_read(directory.path());
}

/// The arbitrary values that are written into a database of format 6: the rows of one transaction, of a
/// cursor and of a peer's record.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rows<'a> {
    /// An encoded `LogEntry`.
    pub entry: &'a [u8],
    /// The certificate.
    pub certificate: &'a [u8],
    /// The first segment of the body.
    pub segment: &'a [u8],
    /// The encoded ranges that a cursor has acknowledged out of order.
    pub ahead: &'a [u8],
    /// An encoded `SignedRecord`.
    pub record: &'a [u8],
}

/// Imports a database with intact pages and arbitrary rows.
pub fn rows(rows: &Rows<'_>) {
    let directory = temporary_directory();
    write_database(directory.path(), Some(rows)).expect("there is room");
    open_and_read(directory.path());
}

fn write_database(directory: &Path, rows: Option<&Rows<'_>>) -> Result<(), redb::Error> {
    let database = redb::Database::create(directory.join(DATABASE_FILE))?;
    let changes = database.begin_write()?;
    for (name, number) in [(META_FORMAT, 6), (META_STORE, OLD_STORE)] {
        changes.open_table(META)?.insert(name, number)?;
    }
    // Opening a table creates it. The import expects these two even if they have no rows.
    drop((changes.open_table(LOG)?, changes.open_table(IDEMPOTENCY_KEYS)?));
    if let Some(rows) = rows {
        changes.open_table(LOG)?.insert(1, rows.entry)?;
        changes
            .open_table(CERTIFICATES)?
            .insert(certificate_digest(rows.certificate).as_bytes(), rows.certificate)?;
        changes.open_table(SEGMENTS)?.insert((1, 0), rows.segment)?;
        changes.open_table(CURSORS)?.insert("c", 5)?;
        changes.open_table(CURSORS_AHEAD)?.insert("c", rows.ahead)?;
        changes.open_table(PEER_RECORDS)?.insert(&[1; 32], rows.record)?;
    }
    Ok(changes.commit()?)
}
