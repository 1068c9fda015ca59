//! `store check` and `store stats` for an *old* store: one of an earlier format that is not imported yet.
//! Both read all of it, and change nothing.
//!
//! An old store is a database, and a *journal* of the operations that the database had not synced yet. The
//! journal may repeat a transaction or an idempotency key of the database. Each is counted once.

use std::collections::BTreeSet;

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
struct TransactionTotals {
    /// The ids of the held transactions.
    ids: Vec<TxId>,
    certificates: BTreeSet<Hash>,
    /// How many of `ids` belong to private registers.
    private: u64,
    body_bytes: u64,
    /// The first and the last publication time of the transactions in open registers.
    open_times: Option<(u64, u64)>,
}

impl TransactionTotals {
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

/// What the store contains.
struct Inventory {
    transactions: TransactionTotals,
    /// The cursors, the last position and other single values, as the current format keeps them.
    state: State,
    /// The other peers whose records are stored.
    peers: BTreeSet<PeerId>,
    /// The ids of the private registers that have declarations.
    registers: BTreeSet<Vec<u8>>,
}

impl Inventory {
    fn of_database(old: &mut OldStore) -> Result<Self, OpenError> {
        let mut transactions = TransactionTotals::default();
        old.visit_transactions(ReadPoint::default(), |transaction, placement, _| {
            transactions.add(&transaction.envelope, placement.visibility());
            Ok(())
        })?;
        transactions.ids.sort_unstable();
        transactions.ids.dedup();
        let mut state = State::default();
        state.apply(&Change::Restore(Box::new(old.state.summary.clone())));
        for cursor in &old.state.cursors {
            state.apply(&Change::SaveCursor(cursor.clone()));
        }
        // The stored name comes from the declarations, so a register without a name has none.
        let declared = old.state.registers.iter().filter(|record| !record.name.is_empty());
        Ok(Self {
            transactions,
            state,
            peers: old.state.peers.iter().map(|record| record.peer).collect(),
            registers: declared.map(|record| record.id.to_vec()).collect(),
        })
    }

    /// Adds the operations of the journal, and applies them to the outbox of `old`. A change of a register
    /// may set transactions aside or restore them; the counts ignore that.
    fn replay_journal(&mut self, old: &mut OldStore) {
        let Self { transactions, state, peers, registers } = self;
        // The ids of the database are sorted. Those of the journal are appended after them.
        let database_count = transactions.ids.len();
        let mut journal_ids = BTreeSet::new();
        for operation in old.journal.iter().flat_map(|group| &group.operations).flatten() {
            match operation {
                WriteOperation::Persist { envelope, source, .. } => {
                    let id = envelope.id();
                    let is_in_database = transactions.ids[..database_count].binary_search(&id).is_ok();
                    if !is_in_database && journal_ids.insert(id) {
                        transactions.add(envelope, Visibility::Held);
                        state.positions.head += 1;
                        old.state.outbox.extend(source.is_client().then_some(id));
                    }
                }
                WriteOperation::RemoveFromOutbox(keys) => {
                    for key in keys {
                        old.state.outbox.remove(&key.id);
                    }
                }
                WriteOperation::Acknowledge { name, state: acknowledged, .. } => {
                    let mut cursor = Cursor::default();
                    cursor.positions.first.merge(acknowledged);
                    state.apply(&Change::SaveCursor(cursor.to_record(name, None)));
                }
                WriteOperation::DeleteCursor(name) => state.apply(&Change::DeleteCursor(name.clone())),
                WriteOperation::SaveRecord(record) => peers.extend([record.peer]),
                WriteOperation::DeleteRecord(peer) => peers.retain(|other| other != peer),
                WriteOperation::SaveRegister { update, .. } if update.declarations.is_empty() => {
                    registers.remove(&update.id.0[..]);
                }
                WriteOperation::SaveRegister { update, .. } => registers.extend([update.id.0.to_vec()]),
                _ => {}
            }
        }
    }
}

/// Counts the idempotency keys of the database, and those that only the journal has.
fn count_idempotency_keys(old: &mut OldStore) -> Result<u64, OpenError> {
    let mut only_in_journal = BTreeSet::new();
    for operation in old.journal.iter().flat_map(|group| &group.operations).flatten() {
        if let WriteOperation::Persist { source, .. } = operation
            && !source.idempotency_key().is_empty()
        {
            only_in_journal.insert(digest_key(source.idempotency_key()));
        }
    }
    let mut in_database = 0;
    old.visit_keys(|key| {
        in_database += 1;
        only_in_journal.remove(&key.digest);
        Ok(())
    })?;
    Ok(in_database + only_in_journal.len() as u64)
}

/// Reads the whole store for both reports.
pub(crate) fn inspect(mut old: OldStore) -> Result<Reports, OpenError> {
    let mut inventory = Inventory::of_database(&mut old)?;
    inventory.replay_journal(&mut old);
    let idempotency_keys = count_idempotency_keys(&mut old)?;
    let Inventory { transactions, state, peers, registers } = inventory;
    let (oldest_unix_ms, newest_unix_ms) = transactions.open_times.unwrap_or_default();
    let stats = StatsReport {
        file: old.file.clone(),
        format: old.format,
        bytes: old.bytes,
        live_bytes: old.state.live_bytes,
        private_bytes: old.state.private_bytes,
        transactions: transactions.ids.len() as u64,
        private_transactions: transactions.private,
        set_aside_transactions: old.state.set_aside.len(),
        registers: registers.len() as u64,
        outbox: old.state.outbox.len() as u64,
        position: state.positions.head,
        incarnation: state.incarnation,
        floor_unix_ms: state.floor.as_unix_ms(),
        oldest_unix_ms,
        newest_unix_ms,
        certificates: transactions.certificates.len() as u64,
        idempotency_keys,
        records: peers.len() as u64,
        cursors: list_cursors(&state),
    };
    let mut digest = IdsDigest::default();
    // This sorts the ids.
    digest.add_next(transactions.ids);
    let mut check = CheckReport {
        ids_digest: digest.finish(),
        body_bytes: transactions.body_bytes,
        ..CheckReport::from(&stats)
    };
    add_findings(&mut check, old.findings);
    Ok(Reports { check, stats })
}
