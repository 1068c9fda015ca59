//! `store check` and `store stats` for an *old* store: one of an earlier format that is not imported yet.
//! Both read all of it, and change nothing.
//!
//! An old store is a database, and a *journal* of the operations that the database has not synced yet. A
//! transaction is *set aside* (hidden) while its private register does not allow it.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::types::{Hash, PeerId, TxId};

use super::old::OldStore;
use super::old::transactions::ReadPoint;
use crate::error::OpenError;
use crate::log::change::Change;
use crate::log::record::{Visibility, digest_key};
use crate::operation::WriteOperation;
use crate::report::{CheckReport, StatsReport};
use crate::state::State;
use crate::state::cursors::Cursor;
use crate::verify::{IdsDigest, add_findings, list_cursors};

/// The results of both commands.
pub(crate) struct Reports {
    pub(crate) check: CheckReport,
    pub(crate) stats: StatsReport,
}

/// The totals of the transactions.
#[derive(Default)]
struct Census {
    /// The ids of the transactions that are not set aside.
    ids: Vec<TxId>,
    certificates: BTreeSet<Hash>,
    /// How many of `ids` belong to private registers.
    private: u64,
    body_bytes: u64,
    /// The first and the last publication time of the transactions in open registers.
    open_times: Option<(u64, u64)>,
}

impl Census {
    fn add(&mut self, envelope: &Envelope, visibility: Visibility) {
        let is_held = visibility == Visibility::Held;
        self.certificates.insert(*envelope.certificate_digest());
        self.body_bytes += envelope.header().body_bytes;
        let published = envelope.key().published.as_unix_ms();
        if envelope.header().private.is_none() {
            let (oldest, newest) = self.open_times.unwrap_or((published, published));
            self.open_times = Some((oldest.min(published), newest.max(published)));
        } else if is_held {
            self.private += 1;
        }
        if is_held {
            self.ids.push(envelope.id());
        }
    }
}

/// Reads the database, and then adds the operations in the journal. A change of a register in the journal
/// may set transactions aside or restore them; the counts ignore that.
pub(crate) fn inspect(mut old: OldStore) -> Result<Reports, OpenError> {
    let mut census = Census::default();
    let mut keys = 0;
    let mut state = State::default();
    old.visit_transactions(ReadPoint::default(), |transaction, placement, _| {
        census.add(&transaction.envelope, placement.visibility());
        Ok(())
    })?;
    old.visit_keys(|_| {
        keys += 1;
        Ok(())
    })?;
    census.ids.sort_unstable();
    census.ids.dedup();
    state.apply(&Change::Restore(Box::new(old.state.summary.clone())));
    old.state.cursors.iter().for_each(|cursor| state.apply(&Change::SaveCursor(cursor.clone())));
    let mut peers: BTreeSet<PeerId> = old.state.peers.iter().map(|record| record.peer).collect();
    // Whether each register has declarations. A register without any is forgotten.
    let mut registers: BTreeMap<Vec<u8>, bool> =
        old.state.registers.iter().map(|record| (record.id.to_vec(), !record.name.is_empty())).collect();

    // The first ids are those of the database, sorted. The journal's ids are appended after them.
    let stored = census.ids.len();
    let mut new_ids = BTreeSet::new();
    let mut new_keys = BTreeSet::new();
    for operation in old.journal.iter().flat_map(|group| &group.operations).flatten() {
        match operation {
            WriteOperation::Persist { envelope, source, .. } => {
                let is_in_database = census.ids[..stored].binary_search(&envelope.id()).is_ok();
                if !is_in_database && new_ids.insert(envelope.id()) {
                    census.add(envelope, Visibility::Held);
                    state.positions.head += 1;
                    old.state.outbox.extend(source.is_client().then(|| envelope.id()));
                }
                let key = source.idempotency_key();
                if !key.is_empty() {
                    new_keys.insert(digest_key(key));
                }
            }
            WriteOperation::RemoveFromOutbox(keys) => {
                for key in keys {
                    old.state.outbox.remove(&key.id);
                }
            }
            WriteOperation::Acknowledge { name, state: acknowledged, .. } => {
                let cursor = Cursor { state: acknowledged.clone(), filter: None };
                state.apply(&Change::SaveCursor(cursor.to_progress_record(name)));
            }
            WriteOperation::DeleteCursor(name) => state.apply(&Change::DeleteCursor(name.clone())),
            WriteOperation::SaveRecord(record) => peers.extend([record.peer]),
            WriteOperation::DeleteRecord(peer) => peers.retain(|other| other != peer),
            WriteOperation::SaveRegister { update, .. } => {
                registers.extend([(update.id.0.to_vec(), !update.declarations.is_empty())]);
            }
            _ => {}
        }
    }

    let (oldest_unix_ms, newest_unix_ms) = census.open_times.unwrap_or_default();
    let stats = StatsReport {
        file: old.file.clone(),
        format: old.format,
        bytes: old.bytes,
        live_bytes: old.state.live_bytes,
        private_bytes: old.state.private_bytes,
        transactions: census.ids.len() as u64,
        private_transactions: census.private,
        set_aside_transactions: old.state.set_aside.len(),
        registers: registers.values().filter(|has_declarations| **has_declarations).count() as u64,
        outbox: old.state.outbox.len() as u64,
        position: state.positions.head,
        incarnation: state.incarnation,
        floor_unix_ms: state.floor.as_unix_ms(),
        oldest_unix_ms,
        newest_unix_ms,
        certificates: census.certificates.len() as u64,
        idempotency_keys: keys + new_keys.len() as u64,
        records: peers.len() as u64,
        cursors: list_cursors(&state),
    };
    let mut digest = IdsDigest::default();
    digest.add_next(census.ids);
    let mut check = CheckReport {
        ids_digest: digest.finish(),
        body_bytes: census.body_bytes,
        ..CheckReport::from(&stats)
    };
    add_findings(&mut check, old.findings);
    Ok(Reports { check, stats })
}
