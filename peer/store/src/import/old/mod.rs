//! Reads an *old* store, which version 0.1.0 wrote in one of the formats 3 to 6: a redb database and its
//! *journal* (write-ahead log). Nothing here changes either file.
//!
//! `OldStore::open` reads the journal and the state, such as cursors. The two `visit_` methods then read the
//! transactions and the idempotency keys. Where the database's tables are damaged, `page_scan` looks for the
//! rows in the raw pages. Damage is collected in `OldStore::findings`.

mod checksum;
pub(crate) mod journal;
mod journal_record;
pub(crate) mod log_entry;
mod overlay;
mod page_scan;
pub(crate) mod schema;
pub(crate) mod tables;
pub(crate) mod transactions;

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use redb::{Builder, Database, ReadTransaction, ReadableDatabase as _, TableHandle as _};
use sorcha_peer_core::types::{TxId, WallTime};

use self::journal::{JOURNAL_BLOCK_BYTES, JournalGroup};
use self::log_entry::OldTransaction;
use self::overlay::OverlayFile;
use self::page_scan::PageScan;
use self::schema::{
    DATABASE_FILE, FORMAT_MAX, FORMAT_MIN, IDEMPOTENCY_KEYS, JOURNAL_FILE, META, META_FORMAT,
};
use self::tables::{OldState, attempt};
use self::transactions::ReadPoint;
use crate::error::{OpenError, catch_panic, is_unreadable};
use crate::log::record::{IdempotencyKey, Placement, digest_key};
use crate::recovery::findings::Findings;
use crate::recovery::listing::FORMAT;
use crate::report::FaultKind;

/// Page cache of a database that is read once.
const CACHE_BYTES: usize = 32 * 1024 * 1024;
/// The checksums of all pages are verified in a database of at most this size (guess: a second). After a kill
/// redb does so itself.
const VERIFIED_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The byte of redb's header with its flags, and the flag that is set while a database is open (redb's
/// `docs/design.md`, "god byte").
const FLAGS_OFFSET: usize = 9;
const RECOVERY_REQUIRED: u8 = 2;

/// A database that may be damaged. Closing one reads its pages too, and redb may panic on them.
struct SuspectDatabase(Option<(ReadTransaction, Database)>);

impl Drop for SuspectDatabase {
    fn drop(&mut self) {
        // Its writes stayed in memory, so a failure loses nothing.
        let _closed = catch_panic(|| drop(self.0.take()));
    }
}

/// What [`open_tables`] has found.
enum Tables {
    /// The database is only the *marker*: a stub that keeps version 0.1.0 away from a current store.
    Marker,
    Readable {
        database: SuspectDatabase,
        format: u64,
        state: Box<OldState>,
    },
    /// The tables cannot be read, for this reason. The raw pages may still have rows.
    Damaged(String),
}

/// An old store that is open for reading.
pub(crate) struct OldStore {
    pub(crate) file: PathBuf,
    /// The size of the database and the journal together.
    pub(crate) bytes: u64,
    pub(crate) format: u64,
    pub(crate) state: OldState,
    /// The journal's *groups* (numbered batches of operations) that the database lacks.
    pub(crate) journal: Vec<JournalGroup>,
    pub(crate) findings: Findings,
    database: SuspectDatabase,
    /// The rows found in the raw pages. They are scanned on opening if the tables cannot be read, and
    /// otherwise only when a transaction turns out to be damaged.
    pages: Option<PageScan>,
}

impl OldStore {
    /// Opens the database of a state directory. Returns `None` if it is only the [marker](Tables::Marker).
    pub(crate) fn open(directory: &Path) -> Result<Option<Self>, OpenError> {
        let file = directory.join(DATABASE_FILE);
        let mut findings = Findings::default();
        for link in [DATABASE_FILE, JOURNAL_FILE].map(|file| directory.join(file)) {
            if let (Ok(target), Ok(false)) = (link.read_link(), link.try_exists()) {
                let link = link.display();
                let target = target.display();
                return Err(OpenError::Unusable(format!(
                    "{link} is a link to {target}, which is missing: mount its disk, and try again"
                )));
            }
        }
        let failed = |error| refuse_file(&file, &error);
        let metadata = std::fs::metadata(&file).map_err(failed)?;
        if !metadata.is_file() {
            return Err(OpenError::Foreign { file, detail: "it is not a regular file".to_owned() });
        }
        let journal = match std::fs::read(directory.join(JOURNAL_FILE)) {
            Ok(bytes) => Bytes::from(bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => Bytes::new(),
            Err(error) => return Err(refuse_file(&directory.join(JOURNAL_FILE), &error)),
        };
        let (database, format, state, pages) = match open_tables(&file, &mut findings)? {
            Tables::Marker => return Ok(None),
            Tables::Readable { database, format, mut state } => {
                let should_verify = metadata.len() <= VERIFIED_BYTES_MAX && !was_open(&file);
                if should_verify && !has_valid_checksums(&file) {
                    findings.add_fault(FaultKind::Database, "a page does not match its checksum".to_owned());
                    // The rows of the outbox have no checksums of their own.
                    state.summary.is_outbox_lost = true;
                }
                (database, format, *state, None)
            }
            Tables::Damaged(detail) => {
                // `true` also collects the idempotency keys, because their table cannot be read.
                let pages = PageScan::read(&file, true).map_err(failed)?;
                // Nothing shows that this file was ever a store, so it is refused as another program's.
                if pages.is_empty()
                    && journal::read_groups(&journal, None, 0).is_empty()
                    && !has_only_zeros(&file).map_err(failed)?
                {
                    return Err(OpenError::Foreign { file, detail });
                }
                findings
                    .add_unknown_loss(FaultKind::Database, format!("the database does not open: {detail}"));
                (SuspectDatabase(None), FORMAT_MAX, OldState::from_pages(&pages), Some(pages))
            }
        };
        if (journal.len() as u64) < JOURNAL_BLOCK_BYTES && was_open(&file) {
            let message = "the journal is missing or cut short, and the peer did not shut down cleanly: its last transactions may be lost";
            findings.add_unknown_loss(FaultKind::Journal, message.to_owned());
        }
        let bytes = metadata.len() + journal.len() as u64;
        let journal = journal::read_groups(&journal, state.store, state.group);
        // If the damaged database does not tell its last group, the journal may begin with any number.
        let first = if state.group == 0 && pages.is_some() {
            journal.first().map_or(1, |group| group.number)
        } else {
            state.group + 1
        };
        let mut expected = first;
        for JournalGroup { number, is_intact, .. } in &journal {
            if *number != expected {
                findings.add_unknown_loss(
                    FaultKind::Journal,
                    format!("the groups {expected} to {} of the journal are missing", number - 1),
                );
            }
            if !is_intact {
                findings.add_unknown_loss(
                    FaultKind::Journal,
                    format!("group {number} of the journal is damaged"),
                );
            }
            expected = number + 1;
        }
        Ok(Some(Self { file, bytes, format, state, journal, findings, database, pages }))
    }

    /// A text that changes whenever version 0.1.0 has run on the store.
    pub(crate) fn fingerprint(&self) -> String {
        let OldState { store, group, summary, .. } = &self.state;
        format!("{store:?} {group} {} {} {}", summary.incarnation, summary.head, self.journal.len())
    }

    /// Calls `visit` for the intact transactions after `start`, ascending, and notes the others in
    /// `findings`. The last argument of `visit` tells whether damage has been found so far.
    pub(crate) fn visit_transactions(
        &mut self,
        start: ReadPoint,
        mut visit: impl FnMut(OldTransaction, Placement, bool) -> Result<(), OpenError>,
    ) -> Result<(), OpenError> {
        let Self { file, state, findings, database, pages, .. } = self;
        let tables = database.0.as_ref().map(|(snapshot, _)| snapshot);
        let mut reader = transactions::Reader::new(tables, state, findings);
        let Some(intact) = reader.visit_intact(start, &mut visit)? else { return Ok(()) };
        let pages = match pages {
            Some(pages) => pages,
            // `false` leaves out the idempotency keys, which `visit_keys` reads from their table.
            None => pages.insert(PageScan::read(file, false).map_err(|error| refuse_file(file, &error))?),
        };
        reader.visit_damaged(intact, pages, &mut visit)
    }

    /// Calls `visit` for each idempotency key.
    pub(crate) fn visit_keys(
        &mut self,
        mut visit: impl FnMut(IdempotencyKey) -> Result<(), OpenError>,
    ) -> Result<(), OpenError> {
        let mut visit = |key: &str, accepted, id| {
            visit(IdempotencyKey {
                digest: digest_key(key),
                accepted: WallTime::from_unix_ms(accepted),
                id,
                position: 0,
            })
        };
        let Some((snapshot, _)) = &self.database.0 else {
            let mut keys = self.pages.iter().flat_map(|pages| &pages.idempotency_keys);
            return keys.try_for_each(|(key, (accepted, id))| visit(key, *accepted, *id));
        };
        let visited = attempt(|| {
            for row in redb::ReadableTable::iter(&snapshot.open_table(IDEMPOTENCY_KEYS)?)? {
                let (key, value) = row?;
                if let Err(error) = visit(key.value(), value.value().0, TxId::from_bytes(*value.value().1)) {
                    return Ok(Err(error));
                }
            }
            Ok(Ok(()))
        });
        visited.unwrap_or_else(|detail| {
            self.findings.add_fault(
                FaultKind::Database,
                format!("the idempotency keys could be kept only in part: {detail}"),
            );
            Ok(())
        })
    }
}

fn refuse_file(file: &Path, error: &io::Error) -> OpenError {
    match error.kind() {
        _ if is_unreadable(error) => OpenError::unreadable(file, error),
        ErrorKind::PermissionDenied => OpenError::of_directory(file.parent().unwrap_or(file), error),
        _ => OpenError::failed(file, error),
    }
}

/// Opens a database without changing its file, and reads its format and its state. Fails if the file must not
/// be imported, or cannot be read at all.
fn open_tables(file: &Path, findings: &mut Findings) -> Result<Tables, OpenError> {
    let overlay = File::open(file).and_then(OverlayFile::new).map_err(|error| refuse_file(file, &error))?;
    if redb::StorageBackend::len(&overlay).is_ok_and(|length| length == 0) {
        return Ok(Tables::Damaged("it is empty".to_owned()));
    }
    let hides_errors = Arc::clone(&overlay.hides_errors);
    let opened = catch_panic(|| {
        let database = Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(overlay)?;
        Ok::<_, redb::Error>(SuspectDatabase(Some((database.begin_read()?, database))))
    });
    let foreign = |detail: String| OpenError::Foreign { file: file.to_owned(), detail };
    let database = match opened {
        Ok(Ok(database)) => database,
        Ok(Err(redb::Error::Io(error))) if is_unreadable(&error) => return Err(refuse_file(file, &error)),
        Ok(Err(redb::Error::UpgradeRequired(version))) => {
            return Err(foreign(format!(
                "its file format is version {version}, which only older programs read"
            )));
        }
        Ok(Err(error)) => return Ok(Tables::Damaged(error.to_string())),
        Err(panic) => return Ok(Tables::Damaged(panic)),
    };
    // The file can be read as a whole, so further errors are those of single pages.
    hides_errors.store(true, Ordering::Relaxed);
    let (snapshot, _) = database.0.as_ref().expect("it was just opened");
    // The format is 0 if the database lacks the `META` table of a store, or the format's entry in it.
    let format = attempt(|| {
        match snapshot
            .list_tables()?
            .any(|table| table.name() == META.name())
            .then(|| snapshot.open_table(META))
        {
            None | Some(Err(redb::TableError::TableTypeMismatch { .. })) => Ok(0),
            Some(meta) => Ok(meta?.get(META_FORMAT)?.map_or(0, |format| format.value())),
        }
    });
    let refuse = |found, advice: &str| {
        let file = file.display();
        OpenError::Unusable(format!(
            "the store {file} has format {found}, this program reads formats {advice}, or start with an empty state directory"
        ))
    };
    match format {
        Err(detail) => Ok(Tables::Damaged(detail)),
        Ok(0) => Err(foreign("it is a database of another program".to_owned())),
        Ok(found) if found > FORMAT => {
            Err(refuse(found, &format!("up to {FORMAT}: run the newer sorcha-peer that wrote it")))
        }
        Ok(found) if found < FORMAT_MIN => Err(refuse(
            found,
            &format!("{FORMAT_MIN} to {FORMAT}: run sorcha-peer 0.1.0 on it once, which migrates it"),
        )),
        Ok(FORMAT) => Ok(Tables::Marker),
        Ok(format) => match OldState::from_tables(snapshot, findings) {
            Ok(state) => Ok(Tables::Readable { database, format, state: Box::new(state) }),
            Err(detail) => Ok(Tables::Damaged(detail)),
        },
    }
}

fn has_valid_checksums(file: &Path) -> bool {
    let checked = attempt(|| {
        let overlay = File::open(file).and_then(OverlayFile::new)?;
        let mut builder = Builder::new();
        builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
        Ok(builder.create_with_backend(overlay).map(drop)?)
    });
    checked.is_ok()
}

/// Whether the database was left open, as after a kill of its peer, or the header cannot be read.
fn was_open(file: &Path) -> bool {
    let mut header = [0; FLAGS_OFFSET + 1];
    File::open(file).and_then(|mut file| file.read_exact(&mut header)).is_err()
        || header[FLAGS_OFFSET] & RECOVERY_REQUIRED != 0
}

fn has_only_zeros(file: &Path) -> io::Result<bool> {
    let first_other = BufReader::new(File::open(file)?).bytes().find(|byte| !matches!(byte, Ok(0)));
    Ok(first_other.transpose()?.is_none())
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn the_advice_for_a_file_that_cannot_be_read_depends_on_the_error() {
        let cases = [
            (Errno::IO, "check the disk"),
            (Errno::ACCESS, "grant this user"),
            (Errno::MFILE, "could not be opened"),
        ];
        for (errno, advice) in cases {
            let message = refuse_file(Path::new("state/store.redb"), &errno.into()).to_string();
            assert!(message.contains(advice), "{message}");
        }
    }

    #[test]
    fn an_empty_or_zeroed_database_is_a_damaged_store() {
        for (length, detail) in [(0, "it is empty"), (8192, "does not open")] {
            let directory = tempfile::tempdir().expect("a directory");
            std::fs::write(directory.path().join(DATABASE_FILE), vec![0_u8; length]).expect("written");
            let findings = OldStore::open(directory.path()).expect("readable").expect("a store").findings;
            assert!(findings.more_may_be_lost && findings.faults[0].message.contains(detail));
            // A journal that cannot be read does not count as a missing one.
            std::fs::create_dir(directory.path().join(JOURNAL_FILE)).expect("created");
            assert!(OldStore::open(directory.path()).is_err());
        }
    }
}
