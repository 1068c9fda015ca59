//! Repairs a damaged store. It writes a new database with every intact transaction: from the tables, from single pages where the tables do not
//! lead to them, and from the journal. Indices are computed anew, so the signed header alone says whether a transaction is private. The
//! report lists the lost transactions, which reconciliation fetches from other peers. The damaged files are kept.
//!
//! `sorcha-peer store repair` calls this, and so does `Store::open` when it finds damage. A position is a transaction's place in the log;
//! the journal is the write-ahead log of groups (batches) of operations.

mod from_journal;
mod from_pages;
mod from_tables;
mod page_scan;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use redb::{Database, ReadableDatabase as _, ReadableTable as _, ReadableTableMetadata as _};
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_identity::verify::SignatureCache;

use self::page_scan::PageScan;
use super::error::{DbError, OpenError, catch_panic};
use super::files::{JOURNAL_FILE, LockedDatabase, NEW_DATABASE_FILE, install_new_database};
use super::open::{SuspectDatabase, create_new_database, open_read_only, read_format};
use super::report::{LostTransaction, RepairReport};
use super::schema::{GROUP_BYTES_MAX, IDS, REGISTERS};
use super::transaction_tables::TransactionTables;
use super::{declarations, journal, validity};

/// Lost transactions in the report; further ones are only counted.
const LOST_MAX: usize = 1000;
/// Positions that are looked up one by one: more than any disk holds.
const POSITIONS_MAX: u64 = 1 << 32;
/// Longest run of empty positions that count as lost transactions. In a longer one the store may have started again: then positions continue
/// from the time in microseconds, and no peer starts again within 16 ms.
const MISSING_RUN_MAX: u64 = 1 << 14;
/// Rows in one transaction of the new database.
const ROWS_MAX: usize = 4096;

/// Repairs the store of a state directory that no peer uses. Needs as much free space as the transactions take. An intact store is rewritten
/// without its free pages.
pub fn repair(directory: &Path) -> Result<RepairReport, OpenError> {
    let LockedDatabase { file, bytes, .. } = &LockedDatabase::open(directory)?;
    let mut repair = Repair::default();
    let opened = match bytes {
        0 => Err(DbError::Damaged("it is empty".to_owned())),
        _ => catch_panic(|| open_read_only(file)),
    };
    let old = match opened.map_err(|error| error.to_open_error(file)) {
        Ok(old) => match read_format(&old, file) {
            Ok(_) => Some(old),
            Err(OpenError::Damaged { detail, .. }) => {
                repair.notes.push(format!("the format of the database cannot be read: {detail}"));
                None
            }
            Err(refused) => return Err(refused),
        },
        Err(OpenError::Damaged { detail, .. } | OpenError::Foreign { detail, .. }) => {
            repair.notes.push(format!("the database does not open: {detail}"));
            None
        }
        Err(refused) => return Err(refused),
    };
    let journal = Bytes::from(std::fs::read(file.with_file_name(JOURNAL_FILE)).unwrap_or_default());
    if old.is_none() && !is_store(file, &journal).map_err(|error| error.to_open_error(file))? {
        return Err(OpenError::Foreign { file: file.clone(), detail: repair.notes.concat() });
    }
    let new = create_new_database(directory)?;
    let filled =
        catch_panic(|| repair.fill(&new, old.as_ref(), file, &journal)).and_then(|()| Ok(new.close()?));
    if let Err(error) = filled {
        // Where this fails too, the next start overwrites the file.
        let _ = std::fs::remove_file(directory.join(NEW_DATABASE_FILE));
        return Err(error.to_open_error(file));
    }
    drop(old);
    let is_damaged = !repair.damaged.is_empty() || !repair.notes.is_empty();
    let [set_aside, journal_set_aside] = install_new_database(directory, is_damaged)?;
    Ok(RepairReport {
        file: file.clone(),
        bytes_before: *bytes,
        bytes: std::fs::metadata(file).map_err(|error| DbError::from(error).to_open_error(file))?.len(),
        transactions: repair.kept,
        lost_unlisted: repair.damaged.len().saturating_sub(repair.lost.len()) as u64,
        lost: repair.lost,
        more_may_be_lost: repair.more_may_be_lost,
        notes: repair.notes,
        set_aside,
        journal_set_aside,
    })
}

/// Whether a file that does not open as a database was a store: the file or the journal has remains of a store, or the file has only zeros.
fn is_store(file: &Path, journal: &Bytes) -> Result<bool, DbError> {
    if !journal::salvage(journal, None, 0).is_empty() || !PageScan::read(File::open(file)?)?.is_empty() {
        return Ok(true);
    }
    for byte in BufReader::new(File::open(file)?).bytes() {
        if byte? != 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Sets aside (hides) the private transactions that their registers' declarations in the new database do not allow: a page does not say
/// whether its transactions were set aside.
fn set_aside_invalid(new: &Database) -> Result<(), DbError> {
    let txn = new.begin_write()?;
    {
        let (registers, mut tables) = (txn.open_table(REGISTERS)?, TransactionTables::open(&txn)?);
        for row in registers.iter()? {
            let (key, row) = row?;
            if let Some(update) = declarations::read_update(key.value(), row.value()) {
                validity::set_aside_invalid(&mut tables, &update, None)?;
            }
        }
        tables.write_state()?;
    }
    Ok(txn.commit()?)
}

/// Returns whether the new database already has the private transaction `id`. A transaction that was set aside and restored is found at
/// several positions, and moves to the latest, because readers have skipped the others.
fn keep_latest_position(
    tables: &mut TransactionTables<'_>,
    id: &TxId,
    position: u64,
) -> Result<bool, DbError> {
    let Some(known) = tables.position_of(id)? else { return Ok(tables.aside.key_of(id)?.is_some()) };
    if known < position
        && !tables.is_occupied(position)?
        && let Some(key) = tables.find_private(id)?
    {
        tables.set_aside(&key)?;
        tables.restore(id, position)?;
    }
    Ok(true)
}

/// A transaction of the damaged store that was verified.
struct IntactTransaction {
    envelope: Arc<Envelope>,
    body: Body,
    received: WallTime,
}

/// Which groups of the journal the damaged database lacks.
#[derive(Clone, Copy, Default)]
struct JournalStart {
    /// Number of the store, by which its journal is read; `None`: not known.
    store: Option<u64>,
    /// Number of the last group in the database; 0: not known.
    group: u64,
}

/// What a repair has kept and lost so far.
#[derive(Default)]
struct Repair {
    kept: u64,
    /// Positions whose transactions are lost.
    damaged: BTreeSet<u64>,
    /// The first `LOST_MAX` lost transactions, for the report.
    lost: Vec<LostTransaction>,
    more_may_be_lost: bool,
    notes: Vec<String>,
    signatures: SignatureCache,
}

impl Repair {
    /// Writes everything that can be read into the new database.
    fn fill(
        &mut self,
        new: &Database,
        old: Option<&SuspectDatabase>,
        file: &Path,
        journal: &Bytes,
    ) -> Result<(), DbError> {
        let mut start = None;
        if let Some(old) = old {
            match catch_panic(|| from_tables::copy(self, old, new)) {
                Ok(found) => start = Some(found),
                Err(error) => self.notes.push(format!("the tables cannot be read in full: {error}")),
            }
        }
        let start = match start {
            Some(start) if self.damaged.is_empty() => start,
            _ => {
                let start = from_pages::copy(self, &PageScan::read(File::open(file)?)?, start, new)?;
                set_aside_invalid(new)?;
                start
            }
        };
        let groups = journal::salvage(journal, start.store, start.group);
        from_journal::apply(self, groups, start.group, new)?;
        // Syncs the groups of the journal, which were committed without a sync.
        new.begin_write()?.commit()?;
        self.kept = new.begin_read()?.open_table(IDS)?.len()?;
        Ok(())
    }

    /// Writes the transactions that `read` returns for these positions into the new database.
    fn copy_transactions(
        &mut self,
        positions: impl IntoIterator<Item = u64>,
        new: &Database,
        mut read: impl FnMut(&mut Self, u64) -> Option<IntactTransaction>,
    ) -> Result<(), DbError> {
        let mut positions = positions.into_iter().peekable();
        while positions.peek().is_some() {
            let txn = new.begin_write()?;
            let mut tables = TransactionTables::open(&txn)?;
            let mut bytes = 0;
            for position in positions.by_ref().take(ROWS_MAX) {
                tables.state.head = tables.state.head.max(position);
                let Some(found) = read(self, position) else { continue };
                let IntactTransaction { envelope, body, received } = found;
                if envelope.header().private.is_some()
                    && keep_latest_position(&mut tables, &envelope.id(), position)?
                {
                    self.find_again(position);
                    continue;
                }
                if tables.is_occupied(position)? || tables.position_of(&envelope.id())?.is_some() {
                    continue;
                }
                tables.insert(position, &envelope, &body, received)?;

                self.find_again(position);
                bytes += body.bytes().len();
                if bytes >= GROUP_BYTES_MAX {
                    break;
                }
            }
            tables.write_state()?;
            drop(tables);
            txn.commit()?;
        }
        Ok(())
    }

    /// Notes a lost transaction.
    fn lose(&mut self, position: u64, id: Option<TxId>, message: String) {
        if self.damaged.insert(position) && self.lost.len() < LOST_MAX {
            self.lost.push(LostTransaction { position, id: id.map(|id| id.to_string()), message });
        }
    }

    /// Notes that a lost transaction was found after all.
    fn find_again(&mut self, position: u64) {
        if self.damaged.remove(&position) {
            self.lost.retain(|lost| lost.position != position);
        }
    }

    /// Copies a part of the store as far as it can be read. Returns whether all of it could.
    fn copy_part(&mut self, name: &str, copy: impl FnOnce() -> Result<(), DbError>) -> bool {
        let copied = catch_panic(copy);
        if let Err(error) = &copied {
            self.notes.push(format!("{name} could be kept only in part: {error}"));
        }
        copied.is_ok()
    }
}
