//! Starts the store of a peer: locks its state directory, imports an earlier store, opens the folder, and
//! begins a new run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roaring::RoaringTreemap;
use sorcha_peer_core::config::next_incarnation;
use sorcha_peer_core::register::{RegisterUpdate, StoredRegister};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::delivery::position_before_start;
use sorcha_peer_system::{clock, random};

use crate::directory::{STORE_FOLDER, create_directory, lock_directory};
use crate::error::{OpenError, StoreError};
use crate::folder::{Folder, Interceptor};
use crate::import::{self, ImportProgress};
use crate::log::change::{Change, RunBegin};
use crate::log::record::Record;
use crate::log::register_record::RegisterRecord;
use crate::open::{Settings, open_folder};
use crate::operation::WriteOperation;
use crate::purge;
use crate::recovery::findings::Findings;
use crate::salvage::{Salvager, salvage};
use crate::shared::Shared;
use crate::types::{RecoveredState, StoreOptions};

/// Time between two lines about the progress of an import.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// When a lost outbox is rebuilt, it gets this peer's transactions that are at most this many ms older than
/// the newest stored transaction. Older ones have reached other peers, unless this peer was alone for a day.
/// Sending them again would deliver them twice at peers whose retention has removed them.
const OUTBOX_AGE_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// Opens the store of a state directory. A peer passes the current time as `begin`, and positions then skip
/// ahead (see [`begin_run`]). With `None`, they continue where they ended.
pub(crate) fn open_directory(
    options: &StoreOptions,
    settings: &Settings,
    begin: Option<WallTime>,
    interceptor: Option<Arc<dyn Interceptor>>,
) -> Result<(Arc<Shared>, RecoveredState), OpenError> {
    let directory = &options.directory;
    create_directory(directory)?;
    let lock = lock_directory(directory)?;
    let mut logged_at = None;
    let mut findings =
        import::prepare(directory, settings, &mut |progress| log_progress(progress, &mut logged_at))?;
    let folder = Folder::new(directory.join(STORE_FOLDER), settings.cache_bytes / 2, interceptor);
    findings.log(folder.path());
    let (shared, open_findings) = open_folder(folder, settings, Some(lock))?;
    let recorded = record_import_losses(&shared, &findings);
    findings.extend(open_findings);
    // Only count the losses for the metrics. No listener that could fetch their ids is registered yet.
    shared.damage.note_lost(std::iter::empty(), findings.lost_count());
    if let Err(error) = recorded.and_then(|()| begin_run(&shared, options, begin)) {
        shared.close();
        return Err(error.to_open_error(directory));
    }
    // Rescue the intact records of damaged files.
    salvage(&shared, Salvager::Peer);
    // Compact now, because a peer that is restarted often would never run long enough for a scheduled
    // compaction.
    shared.tasks.request(|requests| requests.compacts_all = true);
    let mut recovered = read_recovered(&shared);
    // If the disk still has text that may quote an erased body, make the core purge again.
    purge::retract_confirmations(&shared, options.own, &mut recovered.erasures);
    Ok((shared, recovered))
}

/// Records the losses that an import has found, so that they count as missing across restarts.
pub(crate) fn record_import_losses(shared: &Shared, findings: &Findings) -> Result<(), StoreError> {
    if findings.lost_count() > 0 {
        shared.write(WriteOperation::record_losses(findings.to_loss_record()))?;
    }
    Ok(())
}

/// Logs the progress of an import. `logged_at` is the time of the last line, and limits how often the copying
/// is logged.
fn log_progress(progress: ImportProgress, logged_at: &mut Option<Instant>) {
    match progress {
        ImportProgress::Copied(..) if logged_at.is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL) => return,
        ImportProgress::Copied(copied, total) => {
            tracing::info!(copied, total, "importing the store of an earlier version");
        }
        ImportProgress::Verifying => tracing::info!("verifying the imported store"),
    }
    *logged_at = Some(Instant::now());
}

/// Makes the incarnation of this run durable, and skips ahead to a position that is derived from the time.
///
/// A subscriber may remember a position from this peer's previous disk, or from before a restore. Because of
/// the jump, that position is never assigned again, so the subscriber cannot skip a new transaction.
fn begin_run(shared: &Shared, options: &StoreOptions, begin: Option<WallTime>) -> Result<(), StoreError> {
    let contents = shared.contents.lock();
    let last_position = contents.state.positions.head;
    let last_incarnation = contents.state.incarnation;
    let is_outbox_lost = contents.state.is_outbox_lost;
    drop(contents);
    let outbox = if is_outbox_lost {
        shared.read(|| find_recent_own(shared, options.own)).map_err(StoreError::Refused)?
    } else {
        RoaringTreemap::new()
    };
    let record = Record::Change(Change::BeginRun(RunBegin {
        incarnation: next_incarnation(
            last_incarnation,
            clock::wall_now(),
            clock::is_stable(),
            random::number(),
        ),
        last_position,
        head: begin
            .map_or(last_position, |wall| position_before_start(last_position, wall, random::number())),
        key_age_ms: options.idempotency_key_age.as_millis() as u64,
        outbox: (&outbox).into(),
    }));
    // The record is written twice. If it were lost to one flipped bit, readers would take the skipped
    // positions for removed transactions.
    shared.write(WriteOperation::Append(vec![record.clone(), record])).map(drop)
}

/// Finds the positions that a lost outbox may have had: the recent transactions of this peer, and those that
/// are set aside because this peer is no longer a writer of their register. They are sent if it becomes one
/// again.
fn find_recent_own(shared: &Shared, own: PeerId) -> Result<RoaringTreemap, StoreError> {
    let view = shared.view();
    let mut found = RoaringTreemap::new();
    let newest = view.parts().iter().map(|part| part.times.newest.as_unix_ms()).max().unwrap_or(0);
    for part in view.parts() {
        let labels = part.table().label_rows(0..part.table().label_count())?;
        part.scan_kept(|row, label_index| {
            let is_recent = row.key.published.as_unix_ms() + OUTBOX_AGE_MS_MAX >= newest;
            let is_own = labels[label_index as usize].origin == own;
            if is_own && (is_recent || part.set_aside.contains(row.position)) {
                found.insert(row.position);
            }
        })?;
    }
    tracing::info!(
        count = found.len(),
        "the outbox was lost with the damaged store: recent transactions of this peer are sent again"
    );
    Ok(found)
}

/// Collects what the core needs from the store to start. Also fills `Shared::private_names`.
fn read_recovered(shared: &Shared) -> RecoveredState {
    let contents = shared.contents.lock();
    let state = &contents.state;
    let mut registers = Vec::new();
    let saved = state.registers.records().filter_map(RegisterRecord::to_update);
    let saved = saved.map(|update| (update.id, update)).collect();
    // Find the registers with a held transaction that their declarations do not allow. If the index cannot be
    // read, the first request for those transactions reports it.
    let invalid = contents.view.find_invalid(&saved).unwrap_or_default();
    for RegisterUpdate { id, participation, declarations, bases, reports, ignored_expiry, .. } in
        saved.into_values()
    {
        shared.private_names.insert(&declarations);
        // Transactions that are set aside count too, because retention must reach them.
        registers.push(StoredRegister {
            declarations,
            bases,
            reports,
            has_transactions: !contents.private.get(id).is_empty(),
            participation,
            has_invalid: invalid.contains(&id),
            ignored_expiry,
        });
    }
    RecoveredState {
        incarnation: state.incarnation,
        records: state.peer_records(),
        registers,
        transactions: state.positions.held.len(),
        outbox: state.outbox.len(),
        floor: state.floor,
        erasures: state.erasures.to_stored(),
        accepts_expired_before: state.accepts_expired_before,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parts::store_without_threads;

    #[test]
    fn progress_is_logged_at_intervals_and_the_verification_at_once() {
        let overdue = Instant::now().checked_sub(PROGRESS_INTERVAL);
        let recent = Some(Instant::now() + Duration::from_secs(3600));
        for (progress, before, is_logged) in [
            (ImportProgress::Copied(1, None), None, true),
            (ImportProgress::Copied(1, None), overdue, true),
            (ImportProgress::Copied(1, None), recent, false),
            (ImportProgress::Verifying, recent, true),
        ] {
            let mut logged_at = before;
            log_progress(progress, &mut logged_at);
            assert_eq!(logged_at != before, is_logged);
        }
    }

    #[test]
    fn only_an_import_with_a_loss_needs_a_write() {
        let (_directory, closed) = store_without_threads(0);
        let mut findings = Findings::default();
        record_import_losses(&closed, &findings).expect("nothing to write");
        findings.add_unreadable(1, None);
        record_import_losses(&closed, &findings).expect_err("the store is closed");
    }
}
