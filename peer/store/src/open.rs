//! Opens the database of a store: creates or migrates its tables, and begins a new run of the peer.
//!
//! A run lasts from one start of the peer to its end, and has a number, the incarnation, that is higher than all earlier ones. The format
//! is the version of the tables and the journal. `startup` uses these steps; the offline commands use the read-only variants.

use std::fs::File;
use std::io::ErrorKind;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use redb::{
    Builder, Database, DatabaseError, ReadableDatabase, ReadableTable, ReadableTableMetadata, TableHandle,
};
use sorcha_peer_core::config::next_incarnation;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_system::clock::{self, wall_now};
use sorcha_peer_system::random;

use super::cursors::CursorTables;
use super::error::{DbError, OpenError, catch_panic};
use super::files::{
    DATABASE_FILE, DirectoryFiles, JOURNAL_FILE, NEW_DATABASE_FILE, StoreFiles, install_new_database,
    open_or_create, sync_directory,
};
use super::id_index::merge_new_ids;
use super::idempotency_keys::IdempotencyKeys;
use super::journal::Journal;
use super::log_state::LogState;
use super::overlay::OverlayFile;
use super::schema::{
    BY_TIME, FORMAT, FORMAT_MIN, IDS, META, META_FORMAT, META_INCARNATION, META_KEY_AGE, META_STORE, OUTBOX,
    PEER_RECORDS, VERIFY_BYTES_MAX,
};
use super::transaction_tables::TransactionTables;
use super::types::{RecoveredState, StoreStats};
use super::write_behind::WriteBehindFile;
use super::{declarations, labels, outbox, peer_records, positions, range_index};

/// Page cache of a database that is written or read once.
const TEMPORARY_CACHE_BYTES: usize = 64 * 1024 * 1024;

/// Opens a database. A small database is always verified, a large one only after a crash.
pub(super) fn open_database(
    files: &dyn StoreFiles,
    cache_bytes_max: u64,
) -> Result<(Database, WriteBehindFile), DatabaseError> {
    let mut builder = Builder::new();
    builder.set_cache_size(usize::try_from(cache_bytes_max).unwrap_or(usize::MAX));
    builder.set_check_integrity_on_open(files.bytes() <= VERIFY_BYTES_MAX);
    let file = WriteBehindFile::new(files.open_database()?);
    Ok((builder.create_with_backend(file.clone())?, file))
}

/// The database file of a state directory, created where it is missing. Refuses one whose format is too old.
pub(super) fn find_or_create_database(directory: &Path) -> Result<PathBuf, OpenError> {
    let file = directory.join(DATABASE_FILE);
    match std::fs::metadata(&file) {
        Ok(found) if found.is_file() && found.len() == 0 => {
            return Err(OpenError::Damaged { file, detail: "it is empty".to_owned() });
        }
        Ok(found) if found.is_file() => {
            // After a crash during the creation the name may not be durable yet.
            sync_directory(directory).map_err(|error| OpenError::of_directory(directory, &error))?;
            refuse_old_format(&file)?;
            return Ok(file);
        }
        Ok(_) => {
            return Err(OpenError::Foreign { file, detail: "it is not a regular file".to_owned() });
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(OpenError::of_directory(directory, &error)),
    }
    let database = create_new_database(directory)?;
    database.close().map_err(|error| DbError::from(error).to_open_error(&file))?;
    install_new_database(directory, false)?;
    Ok(file)
}

/// Creates an empty database under a temporary name, so that a crash leaves no incomplete one under the final name.
pub(super) fn create_new_database(directory: &Path) -> Result<Database, OpenError> {
    let file = directory.join(NEW_DATABASE_FILE);
    open_or_create(&file, true).map_err(|error| OpenError::of_directory(directory, &error))?;
    let files = DirectoryFiles { database: file.clone() };
    let database = open_database(&files, TEMPORARY_CACHE_BYTES as u64);
    let (database, _) = database.map_err(|error| DbError::from(error).to_open_error(&file))?;
    prepare_tables(&database, &file)?;
    Ok(database)
}

/// A database that may be damaged. Closing one reads its pages too, and redb may panic on them.
pub(super) struct SuspectDatabase(Option<Database>);

impl From<Database> for SuspectDatabase {
    fn from(database: Database) -> Self {
        Self(Some(database))
    }
}

impl Deref for SuspectDatabase {
    type Target = Database;

    fn deref(&self) -> &Database {
        self.0.as_ref().expect("only the drop takes it")
    }
}

impl DerefMut for SuspectDatabase {
    fn deref_mut(&mut self) -> &mut Database {
        self.0.as_mut().expect("only the drop takes it")
    }
}

impl Drop for SuspectDatabase {
    fn drop(&mut self) {
        // Its writes stayed in memory, so a failure loses nothing.
        let _closed = catch_panic(|| {
            drop(self.0.take());
            Ok(())
        });
    }
}

/// Opens a database without changing its file: all writes stay in memory.
pub(super) fn open_read_only(file: &Path) -> Result<SuspectDatabase, DbError> {
    let overlay = OverlayFile::new(File::open(file)?)?;
    let mut builder = Builder::new();
    builder.set_cache_size(TEMPORARY_CACHE_BYTES);
    Ok(builder.create_with_backend(overlay)?.into())
}

/// Applies the journal to a database opened by [`open_read_only`].
pub(super) fn apply_journal_read_only(database: &Database, file: &Path) -> Result<(), DbError> {
    match File::open(file.with_file_name(JOURNAL_FILE)) {
        Ok(journal) => Journal::recover(database, Box::new(OverlayFile::new(journal)?)).map(|_| ()),
        Err(error) if error.kind() == ErrorKind::NotFound => merge_new_ids(database),
        Err(error) => Err(error.into()),
    }
}

/// Creates the tables of an empty database, or migrates those of an earlier format.
pub(super) fn prepare_tables(database: &Database, file: &Path) -> Result<(), OpenError> {
    let is_empty = || Ok(database.begin_read()?.list_tables()?.next().is_none());
    let prepared = if is_empty().map_err(|error: DbError| error.to_open_error(file))? {
        create_tables(database)
    } else {
        match read_format(database, file)? {
            FORMAT => Ok(()),
            format => migrate(database, format, file),
        }
    };
    prepared.map_err(|error| error.to_open_error(file))
}

/// The format of a store. Refuses databases of other programs, and formats that this program does not read.
pub(super) fn read_format(database: &Database, file: &Path) -> Result<u64, OpenError> {
    let read = || {
        let snapshot = database.begin_read()?;
        if !snapshot.list_tables()?.any(|table| table.name() == META.name()) {
            return Ok(0);
        }
        let meta = match snapshot.open_table(META) {
            Err(redb::TableError::TableTypeMismatch { .. }) => return Ok(0),
            opened => opened?,
        };
        Ok(meta.get(META_FORMAT)?.map_or(0, |format| format.value()))
    };
    match catch_panic(read).map_err(|error| error.to_open_error(file))? {
        0 => {
            let detail = "it is a database of another program".to_owned();
            Err(OpenError::Foreign { file: file.to_owned(), detail })
        }
        found if found > FORMAT => Err(OpenError::Unusable(format!(
            "the store {} has format {found}, this program reads formats up to {FORMAT}: run the newer sorcha-peer that wrote it, or start with an empty state directory",
            file.display()
        ))),
        found if found < FORMAT_MIN => Err(OpenError::Unusable(format!(
            "the store {} has format {found}, this program reads formats {FORMAT_MIN} to {FORMAT}: run sorcha-peer 0.1.0 on it once, which migrates it, or start with an empty state directory",
            file.display()
        ))),
        found => Ok(found),
    }
}

/// Refuses a store below [`FORMAT_MIN`] before it is opened for writing, which would change its file. Such a store has no journal, so an
/// ordinary start does not open its database twice.
fn refuse_old_format(file: &Path) -> Result<(), OpenError> {
    if file.with_file_name(JOURNAL_FILE).exists() {
        return Ok(());
    }
    // Damage is reported when the store is opened for writing, and then repaired.
    let Ok(mut database) = catch_panic(|| open_read_only(file)) else { return Ok(()) };
    let Err(refused @ OpenError::Unusable(_)) = read_format(&database, file) else { return Ok(()) };
    let is_intact = catch_panic(|| Ok(database.check_integrity()?)).is_ok();
    if is_intact { Err(refused) } else { Ok(()) }
}

/// Migrates from `format` to the current one in one transaction. The tables that the old format lacks begin empty.
fn migrate(database: &Database, format: u64, file: &Path) -> Result<(), DbError> {
    let started = Instant::now();
    let txn = database.begin_write()?;
    txn.open_table(META)?.insert(META_FORMAT, FORMAT)?;
    TransactionTables::open(&txn)?;
    declarations::create_tables(&txn)?;
    txn.commit()?;
    let (file, seconds) = (file.display(), started.elapsed().as_secs_f64());
    tracing::info!("{file} was migrated from format {format} to format {FORMAT} in {seconds:.1} s");
    Ok(())
}

fn create_tables(database: &Database) -> Result<(), DbError> {
    let txn = database.begin_write()?;
    {
        let mut meta = txn.open_table(META)?;
        meta.insert(META_FORMAT, FORMAT)?;
        meta.insert(META_STORE, random::number())?;
    }
    TransactionTables::open(&txn)?;
    IdempotencyKeys::open(&txn, 0)?;
    CursorTables::open(&txn)?;
    txn.open_table(PEER_RECORDS)?;
    declarations::create_tables(&txn)?;
    txn.commit()?;
    Ok(())
}

/// Assigns the incarnation of this run durably, and reads what the last run left: its state, the statistics of the transactions, and the last
/// position. For `wall` see [`positions::begin_run`]; `own` is the peer of the store, `key_age` the lifetime of idempotency keys in this run.
pub(super) fn begin_run(
    database: &Database,
    wall: WallTime,
    (own, key_age): (PeerId, Duration),
) -> Result<(RecoveredState, StoreStats, u64), DbError> {
    let txn = database.begin_write()?;
    let (last, incarnation, head) = {
        let mut meta = txn.open_table(META)?;
        let last = meta.get(META_INCARNATION)?.map_or(0, |last| last.value());
        let incarnation = next_incarnation(last, wall_now(), clock::is_stable(), random::number());
        meta.insert(META_INCARNATION, incarnation)?;
        meta.insert(META_KEY_AGE, key_age.as_millis() as u64)?;
        (last, incarnation, LogState::read(&meta)?.head)
    };
    labels::begin_run(&txn, last, incarnation, head)?;
    positions::begin_run(&txn, wall)?;
    outbox::rebuild_if_lost(&txn, own)?;
    // Creates the tables that migrated stores lack.
    CursorTables::open(&txn)?;
    TransactionTables::open(&txn)?.certificates.restore_copies()?;
    txn.commit()?;
    let snapshot = database.begin_read()?;
    let state = LogState::read(&snapshot.open_table(META)?)?;
    let oldest = snapshot.open_table(BY_TIME)?.first()?.map(|(key, _)| range_index::to_sync_key(key.value()));
    let stats = StoreStats {
        transactions: snapshot.open_table(IDS)?.len()?,
        open_transactions: snapshot.open_table(BY_TIME)?.len()?,
        live_bytes: state.bytes,
        floor: WallTime::from_unix_ms(state.floor),
        oldest: oldest.map(|key| key.published),
        ..StoreStats::default()
    };
    let recovered = RecoveredState {
        incarnation,
        records: peer_records::read_all(&snapshot.open_table(PEER_RECORDS)?)?,
        registers: declarations::read_all(&snapshot)?,
        transactions: stats.transactions,
        outbox: snapshot.open_table(OUTBOX)?.len()?,
        floor: stats.floor,
    };
    Ok((recovered, stats, state.head))
}
