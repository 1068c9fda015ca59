//! The writer thread. It takes groups of operations from the queue, commits and syncs them, and only then answers. After an error of the disk
//! it reopens the database.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use redb::WriteTransaction;
use sorcha_peer_core::event::StoreFault;

use super::error::{DbError, catch_panic};
use super::group::{self, AppliedGroup};

use super::journal::{self, Journal};
use super::open::open_database;
use super::operation::{Operation, Outcome, Reply};
use super::queue::{NextGroup, Request, refuse};
use super::schema::{COMPACT_LIVE_BYTES_MAX, COMPACT_PART, QUICK_REPAIR_FROM_BYTES, RESERVE_BYTES};
use super::shared::Shared;

/// First pause between attempts on a failing disk; it doubles until a commit succeeds (guess).
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Longest such pause (guess: an attempt may read the whole database).
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// Bytes of the file for each byte of transactions, at most, while nothing has been removed (measured: 1.01 with bodies of 1 KB, 1.97 with
/// bodies of 16 KiB, whose pages are of 32 KiB).
const FILE_BYTES_PER_LIVE_BYTE: u64 = 2;
/// Time between two compactions (guess: hours of retention free what is worth one).
const COMPACT_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// How long after a group the database is synced (guess). Groups are durable in the journal, except those with only the records of
/// other peers.
const SYNC_AFTER: Duration = Duration::from_secs(30);
/// The same once the journal is half full, so that groups rarely find it full (guess).
const SYNC_SOON_AFTER: Duration = Duration::from_secs(1);
/// How often the writer checks whether the system has written its cache back (guess: a small part of [`SYNC_SOON_AFTER`]).
const WRITE_BACK_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Runs until the store is closed.
pub(super) fn run(shared: Arc<Shared>, journal: Journal) {
    let mut writer = Writer {
        shared,
        retry_pause: RETRY_PAUSE_MIN,
        reopen_at: None,
        refuse_until: None,
        must_sync: false,
        journal: Some(journal),
        has_unsynced_commits: false,
        sync_at: None,
        write_back: None,

        compacted_at: None,
    };
    writer.run();
}

struct Writer {
    shared: Arc<Shared>,
    retry_pause: Duration,
    /// When to try again to open the database, and why it is closed.
    reopen_at: Option<(Instant, StoreFault)>,
    /// Until when transactions are refused although the database is open, and why.
    refuse_until: Option<(Instant, StoreFault)>,
    /// The database was reopened after an error: even a group that changes nothing is synced before it is answered.
    must_sync: bool,
    /// `None` while the database is closed.
    journal: Option<Journal>,
    has_unsynced_commits: bool,
    sync_at: Option<Instant>,
    /// A thread that makes the system write its cache back, so that little is left for the synced commit, which blocks all groups.
    write_back: Option<JoinHandle<()>>,

    compacted_at: Option<Instant>,
}

impl Drop for Writer {
    // Also after a reply has panicked: later operations are refused instead of left waiting.
    fn drop(&mut self) {
        self.shared.queue.refuse_all();
        self.journal = None;
        if let Some(write_back) = self.write_back.take() {
            let _panicked = write_back.join();
        }
        self.shared.close();
    }
}

impl Writer {
    fn run(&mut self) {
        loop {
            let deadline = self.reopen_at.as_ref().map(|(at, _)| *at).or(self.sync_at);

            let NextGroup { requests, reopen, is_last } = self.shared.queue.take(deadline);
            if reopen.is_some_and(|generation| generation == self.shared.database.generation()) {
                self.close_database();
            }
            let opened = self.ensure_open();
            if !requests.is_empty() {
                match opened {
                    Ok(()) => self.process(requests),
                    Err(fault) => self.refuse(requests.into_iter().map(|(_, reply)| reply), &fault),
                }
            }
            if is_last || (self.sync_at.is_some_and(|at| at <= Instant::now()) && self.is_written_back()) {
                self.sync_database();
            }
            if is_last {
                return;
            }
        }
    }

    /// Commits a group and answers its operations.
    fn process(&mut self, mut requests: Vec<Request>) {
        if let Err(fault) = self.check_space(&requests) {
            // Only transactions need much space. The rest is small and may use the reserve.
            let is_transaction =
                |(operation, _): &mut Request| matches!(operation, Operation::Persist { .. });
            self.refuse(requests.extract_if(.., is_transaction).map(|(_, reply)| reply), &fault);
            if requests.is_empty() {
                return;
            }
        }
        let (operations, replies): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let started = Instant::now();

        let group = match self.commit_with_retry(&operations) {
            Ok(group) => group,
            Err(fault) => {
                self.refuse_until = Some((self.next_retry(), fault.clone()));
                return self.refuse(replies, &fault);
            }
        };
        self.retry_pause = RETRY_PAUSE_MIN;
        self.refuse_until = None;
        self.shared.publish(&operations, &group, started.elapsed());
        self.shared.note_damage(&operations, &group.outcomes);
        self.shared.queue.answer_group(|| {
            for (reply, outcome) in replies.into_iter().zip(group.outcomes) {
                if let Some(reply) = reply {
                    reply(outcome);
                }
            }
        });
        if group.has_indexed && group.state.is_indexing() {
            self.shared.request_index_step();
        }
        if let Err(error) = catch_panic(|| self.shared.sweep_ids(group.state.head, Instant::now())) {
            // Where it does not open, the next group is refused.
            let _opened = self.reopen(&error);
        }
        if group.retention_is_done {
            self.compact();
        }
    }

    fn refuse(&self, replies: impl IntoIterator<Item = Option<Reply<Outcome>>>, fault: &StoreFault) {
        self.shared.queue.answer_group(|| refuse(replies, fault));
    }

    /// Commits a group. An error closes the session of the database, so it is reopened for further reads. Unless the disk is full the group
    /// is tried once more, which also finds what the failed commit has made durable.
    fn commit_with_retry(&mut self, operations: &[Operation]) -> Result<AppliedGroup, StoreFault> {
        let error = match catch_panic(|| self.commit(operations)) {
            Ok(group) => return Ok(group),
            Err(error) => error,
        };
        self.reopen(&error)?;
        if error.is_disk_full() {
            return Err(error.to_fault(&self.shared.file));
        }
        catch_panic(|| self.commit(operations)).or_else(|error| {
            self.reopen(&error)?;
            Err(error.to_fault(&self.shared.file))
        })
    }

    /// Commits a group. Once this returns it is durable in the journal or in the database, unless it has only the records of other peers.
    fn commit(&mut self, operations: &[Operation]) -> Result<AppliedGroup, DbError> {
        let shared = Arc::clone(&self.shared);
        let journal = self.journal.as_mut().ok_or(DbError::Closed)?;

        let fits_journal = !self.must_sync && journal.accepts(operations);
        let mut writes = shared.database.lock_writes();
        if !fits_journal {
            // So that readers need not wait for the sync.
            writes.commit()?;
        }
        let (has_earlier_groups, txn, now) = (writes.has_uncommitted(), writes.take()?, (shared.clock)());

        let group = group::apply(&txn, operations, now, &shared.damage, Some(&shared.ids))?;
        if !self.must_sync && !group.is_changed {
            if has_earlier_groups {
                writes.keep(txn);
            } else {
                txn.abort()?;
            }
            return Ok(group);
        }
        if !self.must_sync && operations.iter().all(Operation::is_peer_record) {
            writes.keep(txn);
            self.sync_within(SYNC_AFTER);
            return Ok(group);
        }
        journal::write_group_number(&txn, journal.next_number())?;
        if fits_journal && !group.is_unrepeatable {
            journal.append(operations, now, group.head_before)?;
            writes.keep(txn);
            let time = if journal.is_half_full() { SYNC_SOON_AFTER } else { SYNC_AFTER };
            self.sync_within(time);
        } else {
            journal.skip_group();
            self.commit_synced(txn)?;
            writes.release_readers();
        }
        Ok(group)
    }

    /// Schedules the sync of the database after a commit without one.
    fn sync_within(&mut self, time: Duration) {
        let now = Instant::now();
        if self.sync_at.is_none_or(|at| at > now + 2 * time) {
            self.sync_at = Some(now + with_jitter(time));
        }
        self.has_unsynced_commits = true;
    }

    /// Commits with a sync, which also makes all earlier commits durable.
    fn commit_synced(&mut self, mut txn: WriteTransaction) -> Result<(), DbError> {
        txn.set_quick_repair(self.shared.stats().bytes >= QUICK_REPAIR_FROM_BYTES);
        txn.commit()?;
        (self.must_sync, self.has_unsynced_commits) = (false, false);
        (self.sync_at, self.write_back) = (None, None);
        if let Some(journal) = &mut self.journal {
            journal.restart();
        }
        Ok(())
    }

    /// Syncs the database. After an error nothing is lost that was answered, but transactions are refused until a sync succeeds.
    fn sync_database(&mut self) {
        self.sync_at = None;
        if !self.has_unsynced_commits {
            return;
        }
        let shared = Arc::clone(&self.shared);
        let synced = catch_panic(|| {
            let mut writes = shared.database.lock_writes();
            // In two steps, so that readers need not wait for the sync.
            writes.commit()?;
            let txn = writes.take()?;
            drop(writes);
            self.commit_synced(txn)
        });
        if let Err(error) = synced {
            let retry_at = self.next_retry();
            self.refuse_until = Some((retry_at, error.to_fault(&self.shared.file)));
            // Where it does not open, the next group is refused.
            let _opened = self.reopen(&error);
            self.sync_at = Some(retry_at);
        }
        self.shared.update_size();
    }

    /// Whether the system has written its cache back. Starts that where necessary, and sets when to check again.
    fn is_written_back(&mut self) -> bool {
        if !self.has_unsynced_commits || self.write_back.as_ref().is_some_and(JoinHandle::is_finished) {
            return true;
        }
        self.sync_at = Some(Instant::now() + WRITE_BACK_CHECK_INTERVAL);
        if self.write_back.is_none() {
            let shared = Arc::clone(&self.shared);
            let thread = std::thread::Builder::new().name("store-writeback".to_owned());
            self.write_back = thread.spawn(move || shared.files.write_back()).ok();
        }
        // Without a thread the synced commit writes everything.
        self.write_back.is_none()
    }

    /// Returns space to the system after retention, where that is worth it, quick, and no caller waits. Other free pages are reused.
    fn compact(&mut self) {
        let stats = self.shared.stats();
        let from = self.shared.compact_from_bytes.load(Ordering::Relaxed);
        let is_worth_it = stats.bytes >= from && stats.live_bytes < stats.bytes / COMPACT_PART;
        let is_recent = self.compacted_at.is_some_and(|at| at.elapsed() < COMPACT_INTERVAL);
        let is_quick = stats.live_bytes <= COMPACT_LIVE_BYTES_MAX;
        if !is_worth_it || is_recent || !is_quick || self.shared.queue.is_awaited() {
            return;
        }
        let started = Instant::now();
        let result = self.shared.database.compact();
        self.compacted_at = Some(Instant::now());
        let (bytes, seconds) = (self.shared.update_size(), started.elapsed().as_secs_f64());
        match result {
            Ok(()) => tracing::info!(before = stats.bytes, bytes, seconds, "the store was compacted"),
            // After an error of the disk the next group fails too, and reopens the database.
            Err(error) => {
                tracing::warn!(error = %error.to_fault(&self.shared.file), "the store could not be compacted");
            }
        }
    }

    /// Refuses a group before the disk is full: an error would close the session of the database.
    fn check_space(&self, requests: &[Request]) -> Result<(), StoreFault> {
        if let Some((until, fault)) = &self.refuse_until
            && Instant::now() < *until
        {
            return Err(fault.clone());
        }
        let Some(available) = self.shared.files.available_bytes() else { return Ok(()) };
        let bytes: usize = requests.iter().map(|(operation, _)| operation.bytes()).sum();
        // Pages are copied on write: about twice the bytes, and the indices.
        let needed = RESERVE_BYTES + 2 * bytes as u64;
        // Pages that retention has freed are used before the file grows.
        let stats = self.shared.stats();
        let free_inside = stats.bytes.saturating_sub(stats.live_bytes * FILE_BYTES_PER_LIVE_BYTE);
        if available >= needed || free_inside >= needed {
            return Ok(());
        }
        Err(StoreFault::Full(format!(
            "{} has {available} bytes left on its device, of which {RESERVE_BYTES} stay in reserve; accepting again \
             as soon as there is space",
            self.shared.file.display()
        )))
    }

    /// When to try a failing disk again.
    fn next_retry(&mut self) -> Instant {
        let pause = with_jitter(self.retry_pause);
        self.retry_pause = (self.retry_pause * 2).min(RETRY_PAUSE_MAX);
        Instant::now() + pause
    }

    fn reopen(&mut self, error: &DbError) -> Result<(), StoreFault> {
        tracing::warn!(error = %error.to_fault(&self.shared.file), "reopening the database after an error");
        self.close_database();
        self.ensure_open()
    }

    fn close_database(&mut self) {
        self.journal = None;
        if let Err(error) = self.shared.database.close() {
            tracing::debug!(error = %error.to_fault(&self.shared.file), "closing the database after an error");
        }
        // After a failed sync the system's cache may differ from the disk.
        self.shared.files.drop_cache();
    }

    fn ensure_open(&mut self) -> Result<(), StoreFault> {
        if self.shared.database.is_open() {
            return Ok(());
        }
        if let Some((at, fault)) = &self.reopen_at
            && Instant::now() < *at
        {
            return Err(fault.clone());
        }
        let files = &*self.shared.files;
        let opened = catch_panic(|| {
            let database = open_database(files, self.shared.cache_bytes_max)?;
            let journal = Journal::recover(&database, files.open_journal()?)?;
            Ok((database, journal))
        });
        match opened {
            Ok((database, journal)) => {
                self.reopen_at = None;
                self.must_sync = true;
                self.has_unsynced_commits = journal.has_unsynced_groups();
                self.sync_at = self.has_unsynced_commits.then(|| Instant::now() + SYNC_SOON_AFTER);
                self.journal = Some(journal);
                self.shared.ids.clear();
                self.shared.database.put(database);
                Ok(())
            }
            Err(error) => {
                let fault = error.to_fault(&self.shared.file);
                tracing::warn!(error = %fault, "the database does not open: trying again");
                self.reopen_at = Some((self.next_retry(), fault.clone()));
                Err(fault)
            }
        }
    }
}

/// Half to one and a half times as long, so that several peers with one disk do not use it at the same moment.
fn with_jitter(pause: Duration) -> Duration {
    pause.mul_f64(0.5 + crate::random::share())
}
