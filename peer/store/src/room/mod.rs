//! Accounts for the *room* of the store: the disk space that it may use. Every writer asks here first, so
//! that enough space always remains to free a full disk.
//!
//! As a disk fills up, the writes of one [`Purpose`] after another are refused. New transactions stop first,
//! and leave a *headroom* for indices and cursors. What is left at the end is the *reserve*: room for a
//! start, a snapshot, the records of retention, and one compaction.
//!
//! A placeholder file (see `reserve_file`) occupies the reserve, so that other programs cannot take it. A
//! write to the log, a snapshot and a compaction each hold a [`Loan`] while they run. If the free space does
//! not cover the loans, the placeholder is deleted. It is created again when the last loan ends.

mod disk_space;
mod reserve_file;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use sorcha_peer_core::event::StoreFault;

pub use self::disk_space::DiskSpace;
pub(crate) use self::disk_space::SpaceCache;
pub(crate) use self::reserve_file::RESERVE_FILE;
use self::reserve_file::ReserveFile;
use crate::error::StoreError;

pub(crate) const MIB: u64 = 1024 * 1024;
/// The part of the reserve for starts and for the records of retention (guess: a step of retention writes
/// some kilobytes).
const START_BYTES: u64 = MIB;
/// The space that transactions leave free in addition to the reserve, for indices, cursors and the peer's
/// other files (guess).
const HEADROOM_BYTES: u64 = 7 * MIB;
/// The part of the headroom that neither indices nor a growing reserve take from the cursors (guess: 50,000
/// acknowledgements).
const CURSOR_BYTES: u64 = 3 * MIB;
/// What a write may take beyond its own bytes: partly used blocks, and the file system's records (guess).
const SLACK_BYTES: u64 = 128 * 1024;

/// What a write is for, in the order in which a disk that fills up refuses them. Starts, snapshots and
/// removals are never refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// New transactions, of clients and of other peers.
    Transactions,
    /// The index tables of segments, and the lookup of ids. They stay in memory while there is no room.
    Index,
    /// Cursors, the records of peers, new registers, and further records of stored transactions.
    Records,
    /// The copy of a file that is deleted afterwards. It may use the reserve.
    Compaction,
}

/// Measures the file system.
pub(crate) type Gauge = Box<dyn Fn() -> Option<DiskSpace> + Send + Sync>;

/// A compaction that is under way. It will free at least the space that it takes, so other writes are
/// admitted as if it had not begun.
#[derive(Clone, Copy)]
struct RunningCompaction {
    /// The estimated size of what the compaction writes.
    bytes: u64,
    /// The bytes that were available when the compaction began, less what other writes have taken since.
    available_bytes: u64,
}

/// The sizes from which the room for each purpose is computed.
struct Account {
    placeholder: ReserveFile,
    /// The size of the reserve. It is less than [`Self::wanted_reserve_bytes`] only if the disk has been too
    /// full for the reserve to grow that far.
    reserve_bytes: u64,
    /// The size limit of a segment, which is the most that a compaction copies. 0 until the store's size is
    /// first noted.
    segment_bytes: u64,
    /// The size of the store at its last measurement, plus the writes since.
    store_bytes: u64,
    /// The size of both copies of the last snapshot together.
    snapshot_bytes: u64,
    lent_bytes: u64,
    compaction: Option<RunningCompaction>,
    /// Set during an import: the bytes that indices must leave free for the rest of the imported log. An
    /// import keeps no reserve, because it ends by deleting the old store.
    import_bytes: Option<u64>,
    /// The size of the transactions that were refused last. Returns to 0 once there is room for them.
    refused_bytes: u64,
}

impl Account {
    /// Room for a start, a snapshot and one compaction. A compaction copies at most a segment, and no more
    /// than the store has.
    fn wanted_reserve_bytes(&self) -> u64 {
        START_BYTES + self.snapshot_bytes + self.segment_bytes.min(self.store_bytes.next_multiple_of(MIB))
    }

    /// The free bytes plus those of the placeholder file. What a running compaction has written counts as
    /// free.
    fn available_bytes(&self, space: DiskSpace) -> u64 {
        let bytes = space.free_bytes.saturating_add(self.placeholder.bytes());
        self.compaction
            .map_or(bytes, |running| running.available_bytes.min(bytes.saturating_add(running.bytes)))
    }

    /// How many bytes may be written for a purpose: the available bytes, less what that purpose must leave
    /// free.
    fn bytes_for(&self, purpose: Purpose, space: DiskSpace) -> u64 {
        let beyond = |kept_bytes| self.available_bytes(space).saturating_sub(kept_bytes);
        match (purpose, self.import_bytes) {
            (Purpose::Index | Purpose::Compaction, Some(import_bytes)) => beyond(import_bytes),
            (_, Some(_)) => beyond(0),
            (Purpose::Transactions, None) => {
                let spare = beyond(HEADROOM_BYTES + START_BYTES + self.snapshot_bytes);
                // `spare` must also cover one compaction, which copies a segment or the whole store,
                // whichever is smaller. In a small store, each new byte thus takes two bytes of `spare`.
                let in_large_store = spare.saturating_sub(self.segment_bytes);
                let in_small_store = spare.saturating_sub(self.store_bytes) / 2;
                in_large_store.max(in_small_store)
            }
            (Purpose::Index, None) => beyond(self.reserve_bytes.max(START_BYTES) + CURSOR_BYTES),
            (Purpose::Records, None) => beyond(self.reserve_bytes.max(START_BYTES) + SLACK_BYTES),
            (Purpose::Compaction, None) => beyond(SLACK_BYTES),
        }
    }
}

/// The room of one store. Where the file system does not report its space, every write is tried.
pub(crate) struct Room {
    folder: PathBuf,
    gauge: Gauge,
    account: Mutex<Account>,
    /// The room for transactions at the last measurement, for callers that must not wait for the disk.
    /// `u64::MAX`: unknown.
    last_transaction_bytes: AtomicU64,
    /// The size of the reserve at its last adjustment, for the same callers.
    last_reserve_bytes: AtomicU64,
}

impl Room {
    /// Creates the account for the store in `folder`. It does not create the placeholder file before
    /// [`Self::measure_store`] is called.
    pub(crate) fn new(folder: &Path, gauge: Gauge) -> Self {
        let placeholder = ReserveFile::find(folder);
        let account = Account {
            reserve_bytes: placeholder.bytes(),
            placeholder,
            segment_bytes: 0,
            store_bytes: 0,
            snapshot_bytes: 0,
            lent_bytes: 0,
            compaction: None,
            import_bytes: None,
            refused_bytes: 0,
        };
        Self {
            folder: folder.to_owned(),
            gauge,
            account: Mutex::new(account),
            last_transaction_bytes: AtomicU64::new(u64::MAX),
            last_reserve_bytes: AtomicU64::new(0),
        }
    }

    pub(crate) fn space(&self) -> Option<DiskSpace> {
        (self.gauge)()
    }

    /// Measures the file system, and updates the values that depend on the room for transactions.
    fn measure(&self, account: &mut Account) -> Option<DiskSpace> {
        let space = self.space();
        // Near the limit, the placeholder's real size matters, and an administrator may have deleted it.
        if space.is_some_and(|space| space.free_bytes < HEADROOM_BYTES + account.reserve_bytes) {
            account.placeholder.measure();
        }
        let bytes = space.map_or(u64::MAX, |space| account.bytes_for(Purpose::Transactions, space));
        self.last_transaction_bytes.store(bytes, Ordering::Relaxed);
        if bytes >= account.refused_bytes {
            account.refused_bytes = 0;
        }
        space
    }

    pub(crate) fn bytes_for(&self, purpose: Purpose) -> u64 {
        let mut account = self.account.lock();
        self.measure(&mut account).map_or(u64::MAX, |space| account.bytes_for(purpose, space))
    }

    /// Fails with `StoreFault::Full` unless `bytes` may be written for this purpose. It does not set the
    /// bytes aside. A refusal of transactions makes `is_full` true until that many bytes fit.
    pub(crate) fn check(&self, purpose: Purpose, bytes: u64) -> Result<(), StoreError> {
        if bytes == 0 || bytes <= self.bytes_for(purpose) {
            return Ok(());
        }
        let content = match purpose {
            Purpose::Transactions => {
                self.account.lock().refused_bytes = bytes;
                "transactions"
            }
            Purpose::Index => "an index",
            Purpose::Records => "cursors and other records",
            Purpose::Compaction => "a compaction",
        };
        Err(StoreError::Refused(StoreFault::Full(format!(
            "{} has too little room left on its device for {content}; accepting again as soon as there is space",
            self.folder.display()
        ))))
    }

    /// The room for transactions at the last measurement; `None`: the file system does not say. Does not
    /// block.
    pub(crate) fn last_transaction_bytes(&self) -> Option<u64> {
        Some(self.last_transaction_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes < u64::MAX)
    }

    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.last_reserve_bytes.load(Ordering::Relaxed)
    }

    /// Whether transactions lacked room at the last measurement, or had less than a megabyte.
    pub(crate) fn is_full(&self) -> bool {
        self.account.lock().refused_bytes > 0
            || self.last_transaction_bytes().is_some_and(|bytes| bytes < MIB)
    }

    /// Whether the disk is full, or the room for transactions is less than a segment plus the headroom.
    pub(crate) fn is_nearly_full(&self) -> bool {
        let near_bytes = HEADROOM_BYTES + self.account.lock().segment_bytes;
        self.is_full() || self.last_transaction_bytes().is_some_and(|bytes| bytes < near_bytes)
    }

    /// Adjusts the reserve to the size limit of a segment, and to the size of the store, which `measure`
    /// returns. Writes go on while `measure` runs.
    pub(crate) fn measure_store(&self, segment_bytes: u64, measure: impl FnOnce() -> u64) {
        let estimate_before = self.account.lock().store_bytes;
        let measured = measure();
        let mut account = self.account.lock();
        // The measurement may lack a write that has ended meanwhile.
        let has_grown = account.store_bytes > estimate_before;
        account.store_bytes = if has_grown { account.store_bytes.max(measured) } else { measured };
        account.segment_bytes = segment_bytes;
        account.placeholder.measure();
        self.refill_reserve(&mut account);
    }

    /// Notes the size of all copies of the last snapshot. The reserve needs as much, because the next
    /// snapshot is written before the last one is deleted.
    pub(crate) fn note_snapshot_size(&self, bytes: u64) {
        self.account.lock().snapshot_bytes = bytes;
    }

    /// Notes that the store is being imported, and that its indices must leave `bytes` free for the rest of
    /// the import.
    pub(crate) fn keep_for_import(&self, bytes: u64) {
        self.account.lock().import_bytes = Some(bytes);
    }

    /// Makes room for a write of `bytes`, and releases the reserve if the free space is too small. This never
    /// refuses: the caller must have decided that the write is allowed.
    pub(crate) fn lend(&self, bytes: u64) -> Loan<'_> {
        self.begin_loan(bytes, Borrower::Write)
    }

    /// As [`Self::lend`], for one compaction at a time. The caller keeps the loan until it has deleted the
    /// old files.
    pub(crate) fn lend_to_compaction(&self, bytes: u64) -> Loan<'_> {
        self.begin_loan(bytes, Borrower::Compaction)
    }

    fn begin_loan(&self, bytes: u64, borrower: Borrower) -> Loan<'_> {
        let mut account = self.account.lock();
        account.lent_bytes += bytes + SLACK_BYTES;
        if let Some(space) = self.measure(&mut account) {
            let mut needed_bytes = account.lent_bytes;
            if borrower == Borrower::Compaction {
                let available_bytes = account.available_bytes(space);
                account.compaction = Some(RunningCompaction { bytes, available_bytes });
                // The size of a compaction is only an estimate, so it counts twice here.
                needed_bytes += bytes;
            }
            if space.free_bytes < needed_bytes {
                account.placeholder.resize(0);
            }
        }
        Loan { room: self, bytes, borrower }
    }

    /// Resizes the placeholder file to the wanted reserve, as far as the disk allows. Does nothing during a
    /// loan or an import, or before the store's size is known.
    fn refill_reserve(&self, account: &mut Account) {
        let Some(space) = self.measure(account) else { return };
        if account.lent_bytes > 0 || account.import_bytes.is_some() || account.segment_bytes == 0 {
            return;
        }
        let available_bytes = account.available_bytes(space);
        // The reserve grows only into space that the cursors do not need.
        let possible_bytes = account.reserve_bytes.max(available_bytes.saturating_sub(CURSOR_BYTES));
        account.reserve_bytes = account.wanted_reserve_bytes().min(possible_bytes);
        let bytes = account.reserve_bytes.min(available_bytes);
        account.placeholder.resize(bytes);
        self.last_reserve_bytes.store(bytes, Ordering::Relaxed);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Borrower {
    /// A write whose bytes stay in the store.
    Write,
    /// A compaction, whose copy replaces older files.
    Compaction,
}

/// Room for a write that is under way. The reserve is filled again when the last loan is dropped.
#[must_use]
pub(crate) struct Loan<'a> {
    room: &'a Room,
    bytes: u64,
    borrower: Borrower,
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let mut account = self.room.account.lock();
        account.lent_bytes -= self.bytes + SLACK_BYTES;
        if self.borrower == Borrower::Compaction {
            account.compaction = None;
        } else {
            account.store_bytes += self.bytes;
            if let Some(running) = &mut account.compaction {
                running.available_bytes = running.available_bytes.saturating_sub(self.bytes);
            }
        }
        self.room.refill_reserve(&mut account);
    }
}
