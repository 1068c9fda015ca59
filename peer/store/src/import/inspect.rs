//! `store check` and `store stats` for a store that is not imported yet. Both read all of it, and change
//! nothing.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::types::{Hash, PeerId, TxId};

use super::old::OldStore;
use super::old::transactions::ReadPoint;
use crate::error::OpenError;
use crate::log::change::Change;
use crate::log::record::digest_key;
use crate::operation::WriteOperation;
use crate::report::{CheckReport, StatsReport};
use crate::state::State;
use crate::state::cursors::Cursor;
use crate::verify::{IdsDigest, add_findings, list_cursors};

/// What the transactions add up to.
#[derive(Default)]
struct Census {
    ids: Vec<TxId>,
    certificates: BTreeSet<Hash>,
    private: u64,
    body_bytes: u64,
    /// The first and the last publication time of the open ones.
    open_times: Option<(u64, u64)>,
}

impl Census {
    fn add(&mut self, envelope: &Envelope, is_set_aside: bool) {
        self.certificates.insert(*envelope.certificate_digest());
        self.body_bytes += envelope.header().body_bytes;
        let published = envelope.key().published.as_unix_ms();
        if envelope.header().private.is_none() {
            let (oldest, newest) = self.open_times.unwrap_or((published, published));
            self.open_times = Some((oldest.min(published), newest.max(published)));
        } else if !is_set_aside {
            self.private += 1;
        }
        self.ids.extend((!is_set_aside).then(|| envelope.id()));
    }
}

/// Both reports. What the journal's declarations would set aside or restore is not counted.
pub(crate) fn inspect(mut old: OldStore) -> Result<(CheckReport, StatsReport), OpenError> {
    let mut census = Census::default();
    let mut keys = 0;
    let mut state = State::default();
    old.visit_transactions(ReadPoint::default(), |transaction, placement, _| {
        census.add(&transaction.envelope, placement.is_set_aside);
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
    let mut registers: BTreeMap<Vec<u8>, bool> =
        old.state.registers.iter().map(|record| (record.id.to_vec(), !record.name.is_empty())).collect();

    let stored = census.ids.len();
    let mut new_ids = BTreeSet::new();
    let mut new_keys = BTreeSet::new();
    for operation in old.journal.iter().flat_map(|group| &group.operations).flatten() {
        match operation {
            WriteOperation::Persist { envelope, source, .. } => {
                if census.ids[..stored].binary_search(&envelope.id()).is_err()
                    && new_ids.insert(envelope.id())
                {
                    census.add(envelope, false);
                    state.positions.head += 1;
                    old.state.outbox.extend(source.is_client().then(|| envelope.id()));
                }
                new_keys.extend(Some(source.idempotency_key()).filter(|key| !key.is_empty()).map(digest_key));
            }
            WriteOperation::RemoveFromOutbox(keys) => {
                for key in keys {
                    old.state.outbox.remove(&key.id);
                }
            }
            WriteOperation::Acknowledge { name, state: acknowledged, .. } => {
                state.apply(&Change::SaveCursor(
                    Cursor { state: acknowledged.clone(), filter: None }.to_record(name, false),
                ));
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
    Ok((check, stats))
}
