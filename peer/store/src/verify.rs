//! Reads the folder of a store that no peer uses, without changing it. `store stats` reads the snapshot, the
//! index tables and the log after the snapshot, as a start does. `store check` reads every byte of the log.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use sorcha_peer_core::tree;
use sorcha_peer_core::types::bounds::CHUNK_BYTES;
use sorcha_peer_core::types::{TxId, WallTime};
use sorcha_peer_cursors::delivery::CursorState;

use crate::contents::Contents;
use crate::error::{OpenError, StoreError};
use crate::folder::Folder;
use crate::index::table::Order;
use crate::index::view::View;
use crate::log::record::{StoredBody, Transaction};
use crate::recovery::findings::Findings;
use crate::recovery::listing::{FORMAT, Listing};
use crate::recovery::{Rescan, load, retry_with_rescan};
use crate::report::{CheckReport, CursorStats, Fault, FaultKind, LISTED_MAX, StatsReport};
use crate::state::State;

const CACHE_BYTES: u64 = 8 * 1024 * 1024;
/// Transactions that are read at a time.
const BATCH_TRANSACTIONS: usize = 1024;
/// Bytes of a body that are read at a time.
const BODY_PART_BYTES: u64 = 64 * CHUNK_BYTES as u64;
/// Ids that are sorted in memory at a time, which take 64 MB. A larger store needs several passes.
const SORTED_IDS_MAX: u64 = 2_000_000;

fn open_read_only(path: &Path, directory: &Path) -> Result<(Arc<Folder>, Listing), OpenError> {
    let folder = Arc::new(Folder::new(path.to_owned(), CACHE_BYTES, None).read_only());
    Listing::read(&folder, directory).map(|listing| (folder, listing))
}

/// The statistics of the store in a folder. `directory` is the state directory, for messages.
pub(crate) fn read_folder_stats(path: &Path, directory: &Path) -> Result<StatsReport, OpenError> {
    let (folder, listing) = open_read_only(path, directory)?;
    let stats = retry_with_rescan(Rescan::default(), |rescan| {
        compute_stats(&folder, &load(&folder, &listing, rescan)?.contents)
    });
    stats.map_err(|error| error.to_open_error(directory))
}

/// Checks the store in a folder: scans every segment, compares the segment's index table with the scan, and
/// reads every transaction through the tables. `directory` is the state directory, for messages.
pub(crate) fn verify_folder(path: &Path, directory: &Path) -> Result<CheckReport, OpenError> {
    let (folder, listing) = open_read_only(path, directory)?;
    let verify = || {
        let mut loaded = load(&folder, &listing, &Rescan { all: true, ..Rescan::default() })?;
        let view = &loaded.contents.view;
        let mut report = CheckReport::from(&compute_stats(&folder, &loaded.contents)?);
        for part in view.parts() {
            let kept: Vec<u64> = (&part.held | &part.set_aside).iter().collect();
            for positions in kept.chunks(BATCH_TRANSACTIONS) {
                for transaction in view.read(positions)? {
                    report.body_bytes += transaction.envelope.header().body_bytes;
                    if !matches_root(&transaction)? {
                        let message = format!(
                            "the body of transaction {} does not match its root",
                            transaction.envelope.id()
                        );
                        loaded.findings.add_fault(FaultKind::Body, message);
                    }
                }
            }
        }
        report.ids_digest = digest_ids(view, report.transactions)?;
        add_findings(&mut report, loaded.findings);
        Ok(report)
    };
    verify().map_err(|error: StoreError| error.to_open_error(directory))
}

/// Whether a transaction's body has the Merkle root that its header states. An erased body counts as
/// matching.
fn matches_root(transaction: &Transaction) -> Result<bool, StoreError> {
    let header = transaction.envelope.header();
    let mut leaves = Vec::new();
    if matches!(transaction.body, StoredBody::Erased) {
        return Ok(true);
    }
    for start in (0..header.body_bytes).step_by(BODY_PART_BYTES as usize) {
        let bytes = transaction.read_body(start, BODY_PART_BYTES)?.unwrap_or_default();
        leaves.extend(bytes.chunks(CHUNK_BYTES).map(tree::leaf));
    }
    if leaves.is_empty() {
        leaves.push(tree::leaf(&[]));
    }
    Ok(tree::root(&leaves) == header.body_root)
}

fn compute_stats(
    folder: &Folder,
    Contents { state, view, .. }: &Contents,
) -> Result<StatsReport, StoreError> {
    let mut certificates = BTreeSet::new();
    let mut keys = 0;
    let mut newest = WallTime::default();
    for part in view.parts() {
        keys += part.table().key_count();
        if !part.held.is_empty() || !part.set_aside.is_empty() {
            certificates.extend(part.table().certificates()?);
        }
    }
    // In each part of the index, the newest open transaction is the last one that is not removed.
    for part in view.open_parts() {
        for rank in part.open_ranks()?.rev() {
            let row = part.table().row_at(Order::Time, rank)?.row;
            if part.held.contains(row.position) {
                newest = newest.max(row.key.published);
                break;
            }
        }
    }
    let totals = view.totals();
    let transactions = state.positions.held.len();
    Ok(StatsReport {
        file: folder.path().to_owned(),
        format: FORMAT,
        bytes: folder.disk_bytes(),
        live_bytes: totals.bytes(),
        private_bytes: totals.private_bytes,
        transactions,
        private_transactions: transactions - totals.open.count,
        set_aside_transactions: state.positions.set_aside.len(),
        registers: state.registers.len() as u64,
        outbox: state.outbox.len(),
        position: state.positions.head,
        incarnation: state.incarnation,
        floor_unix_ms: state.floor.as_unix_ms(),
        oldest_unix_ms: view.oldest_open().unwrap_or_default().as_unix_ms(),
        newest_unix_ms: newest.as_unix_ms(),
        certificates: certificates.len() as u64,
        idempotency_keys: keys,
        records: state.peer_count() as u64,
        cursors: list_cursors(state),
    })
}

/// Describes each cursor for the report. `behind` ignores the cursor's filter, and what it has acknowledged
/// out of order.
pub(crate) fn list_cursors(state: &State) -> Vec<CursorStats> {
    let describe = |(name, position): (&String, u64)| {
        let behind = state.positions.count_unacknowledged(&CursorState::at(position), state.positions.head);
        CursorStats { name: name.clone(), position, behind }
    };
    let names = state.cursors.iter().map(|(name, _)| name);
    names.filter_map(|name| Some((name, state.cursors.current_state(name)?.position))).map(describe).collect()
}

/// Adds the faults that were found to a report, followed by one fault for each lost transaction. Faults
/// beyond `LISTED_MAX` are only counted.
pub(crate) fn add_findings(report: &mut CheckReport, mut findings: Findings) {
    let lost = findings.list_lost();
    report.faults_unlisted = findings.faults_unlisted + findings.lost.len() - lost.len() as u64;
    report.faults = std::mem::take(&mut findings.faults);
    report.faults.extend(lost.into_iter().map(|lost| {
        let id = lost.id.map_or("the transaction".to_owned(), |id| format!("transaction {id}"));
        Fault {
            kind: FaultKind::Envelope,
            message: format!("{id} at position {} is lost: {}", lost.position, lost.message),
        }
    }));
    report.faults_unlisted += report.faults.len().saturating_sub(LISTED_MAX) as u64;
    report.faults.truncate(LISTED_MAX);
}

/// The SHA-256 of sorted ids.
#[derive(Default)]
pub(crate) struct IdsDigest(Sha256);

impl IdsDigest {
    /// Adds a batch of ids, in any order. Each id must be greater than all ids of earlier batches.
    pub(crate) fn add_next(&mut self, mut ids: Vec<TxId>) {
        ids.sort_unstable();
        for id in ids {
            self.0.update(id.as_bytes());
        }
    }

    pub(crate) fn finish(self) -> String {
        hex::encode(self.0.finalize())
    }
}

/// Computes the digest of the ids of all `count` transactions. To bound the memory, each pass sorts only the
/// ids whose first byte lies in one range.
fn digest_ids(view: &View, count: u64) -> Result<String, StoreError> {
    let passes = count.div_ceil(SORTED_IDS_MAX).clamp(1, 256);
    let mut digest = IdsDigest::default();
    for pass in 0..passes {
        let mut ids = Vec::new();
        for part in view.parts() {
            part.scan_kept(|row, _| {
                let first_byte = u64::from(row.key.id.as_bytes()[0]);
                let is_in_pass = first_byte * passes / 256 == pass;
                if is_in_pass && part.held.contains(row.position) {
                    ids.push(row.key.id);
                }
            })?;
        }
        digest.add_next(ids);
    }
    Ok(digest.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parts::store_without_threads;

    #[test]
    fn the_digest_of_the_ids_is_the_same_in_any_number_of_passes() {
        let (_directory, shared) = store_without_threads(20);
        let view = shared.view();
        let stored = view.read(&(1..=20).collect::<Vec<u64>>()).expect("readable");
        let ids: BTreeSet<[u8; 32]> = stored.iter().map(|one| *one.envelope.id().as_bytes()).collect();
        let expected = hex::encode(Sha256::digest(ids.into_iter().flatten().collect::<Vec<u8>>()));
        for passes in [0, 1, 2, 7, 300] {
            assert_eq!(digest_ids(&view, passes * SORTED_IDS_MAX).expect("readable"), expected, "{passes}");
        }
    }
}
