//! Reads the state of an old store (formats 3 to 6): everything in its redb database except the transactions
//! and idempotency keys. A damaged table is read as far as possible, and the damage is reported.

use std::collections::BTreeSet;

use prost::Message as _;
use redb::{Key, ReadTransaction, ReadableTable as _, ReadableTableMetadata as _, TableDefinition, Value};
use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::SignedRecord;
use sorcha_peer_core::types::TxId;

use super::checksum;
use super::journal_record::read_peer;
use super::page_scan::{PageScan, read_register};
use super::schema::{
    CURSOR_FILTERS, CURSORS, CURSORS_AHEAD, IDEMPOTENCY_KEYS, LOG, META, META_BYTES, META_FLOOR, META_GROUP,
    META_HEAD, META_INCARNATION, META_LABELLED, META_OUTBOX_LOST, META_PRIVATE_BYTES, META_STORE, OUTBOX,
    PEER_RECORDS, REGISTERS, REMOVED_LABELS, REMOVED_NUMBERS, SET_ASIDE_LOG, STARTS, VACATED, open_if_exists,
};
use crate::error::catch_panic;
use crate::filter::CursorFilter;
use crate::log::change::{CursorRecord, RemovedLabel, RemovedNumber, Summary};
use crate::log::register_record::RegisterRecord;
use crate::recovery::findings::Findings;
use crate::report::FaultKind;

/// The prefix of the name of a private register in [`REMOVED_LABELS`].
const PRIVATE_MARK: char = '\0';
/// A longer run of vacated positions is damage (guess: more than a peer has ever set aside).
const VACATED_RUN_MAX: u64 = 1 << 28;
/// The size of one range of acknowledged positions in [`CURSORS_AHEAD`].
const RUN_BYTES: usize = 16;

/// Runs `work` on the database, and turns a panic into an error, because redb panics on corrupt pages.
pub(super) fn attempt<T>(work: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, String> {
    match catch_panic(work) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("a page of the database is corrupt: {panic}")),
    }
}

#[derive(Default)]
pub(crate) struct OldState {
    /// The number that ties the journal to the database.
    pub(super) store: Option<u64>,
    /// The number of the last group of journal operations that the database has.
    pub(crate) group: u64,
    /// The state in the new store's form. It does not list the positions of the transactions.
    pub(crate) summary: Summary,
    /// The number of transactions, including those that are set aside; `None` if it is not known.
    pub(crate) transactions: Option<u64>,
    /// The size of the transactions, with an estimate for the indices; 0 if it is not known.
    pub(crate) live_bytes: u64,
    pub(crate) private_bytes: u64,
    /// The number of idempotency keys; 0: none, or not known.
    pub(crate) keys: u64,
    pub(crate) outbox: BTreeSet<TxId>,
    pub(crate) set_aside: RoaringTreemap,
    pub(crate) cursors: Vec<CursorRecord>,
    pub(crate) peers: Vec<SignedRecord>,
    /// The private registers, including those that the peer has forgotten.
    pub(crate) registers: Vec<RegisterRecord>,
}

/// Reads tables as far as they can be read.
struct TableReader<'a> {
    snapshot: &'a ReadTransaction,
    findings: &'a mut Findings,
}

impl TableReader<'_> {
    /// Calls `visit` for each row of a table, if that exists. Returns whether all rows could be read.
    /// `content` describes the table in the message about damage.
    fn visit<K: Key + 'static, V: Value + 'static>(
        &mut self,
        table: TableDefinition<'_, K, V>,
        content: &str,
        mut visit: impl FnMut(K::SelfType<'_>, V::SelfType<'_>),
    ) -> bool {
        let read = attempt(|| {
            let Some(table) = open_if_exists(self.snapshot, table)? else { return Ok(()) };
            for row in table.iter()? {
                let (key, value) = row?;
                visit(key.value(), value.value());
            }
            Ok(())
        });
        read.inspect_err(|detail| {
            self.findings
                .add_fault(FaultKind::Database, format!("{content} could be kept only in part: {detail}"));
        })
        .is_ok()
    }
}

impl OldState {
    /// Fails only if the counters of the store cannot be read.
    pub(super) fn from_tables(snapshot: &ReadTransaction, findings: &mut Findings) -> Result<Self, String> {
        let (mut state, is_labelled) = attempt(|| {
            let meta = snapshot.open_table(META)?;
            let number = |name| Ok::<_, redb::Error>(meta.get(name)?.map(|found| found.value()));
            let summary = Summary {
                head: number(META_HEAD)?.unwrap_or(0),
                incarnation: number(META_INCARNATION)?.unwrap_or(0),
                floor_unix_ms: number(META_FLOOR)?.unwrap_or(0),
                is_outbox_lost: number(META_OUTBOX_LOST)?.is_some(),
                ..Summary::default()
            };
            let store = number(META_STORE)?;
            let group = number(META_GROUP)?.unwrap_or(0);
            let live_bytes = number(META_BYTES)?.unwrap_or(0);
            let private_bytes = number(META_PRIVATE_BYTES)?.unwrap_or(0);
            let is_labelled = number(META_LABELLED)? == Some(summary.incarnation);
            Ok((Self { store, group, summary, live_bytes, private_bytes, ..Self::default() }, is_labelled))
        })?;
        state.keys = attempt(|| Ok(snapshot.open_table(IDEMPOTENCY_KEYS)?.len()?)).unwrap_or(0);
        let mut tables = TableReader { snapshot, findings };
        state.read_positions(&mut tables);
        state.read_removed(&mut tables, is_labelled);
        state.read_cursors(&mut tables);
        tables.visit(PEER_RECORDS, "the records of peers", |_, row| state.peers.extend(read_peer(row)));
        let mut damaged = Vec::new();
        tables.visit(REGISTERS, "the member lists of private registers", |id, row| {
            match read_register(id, row) {
                Some(record) => state.registers.push(record),
                None => damaged.push(hex::encode(id)),
            }
        });
        for id in damaged {
            findings.add_fault(
                FaultKind::Database,
                format!("the member lists of register {id} are damaged: its members send them again"),
            );
        }
        Ok(state)
    }

    fn read_positions(&mut self, tables: &mut TableReader<'_>) {
        tables.visit(STARTS, "the starts of the store", |head, last| {
            self.summary.starts.extend([(head, last)]);
        });
        let mut vacated = RoaringTreemap::new();
        tables.visit(VACATED, "the positions of transactions that were set aside", |first, last| {
            vacated.insert_range(first..=last.min(first.saturating_add(VACATED_RUN_MAX)));
        });
        self.summary.vacated = (&vacated).into();
        tables.visit(SET_ASIDE_LOG, "the transactions that are set aside", |position, _| {
            self.set_aside.extend([position]);
        });
        self.transactions =
            attempt(|| Ok(tables.snapshot.open_table(LOG)?.len()? + self.set_aside.len())).ok();
        // A key of the outbox is a publication time of 8 bytes, followed by an id.
        let is_whole =
            tables.visit(OUTBOX, "the outbox", |key, ()| self.outbox.extend(TxId::from_slice(&key[8..])));
        self.summary.is_outbox_lost |= !is_whole;
    }

    /// Reads what retention has removed. `is_labelled` says whether the peer's last run kept the table
    /// [`REMOVED_LABELS`] up to date.
    fn read_removed(&mut self, tables: &mut TableReader<'_>, is_labelled: bool) {
        let Summary { head, removed_labels, removed_numbers, .. } = &mut self.summary;
        let is_whole = tables.visit(
            REMOVED_LABELS,
            "the register names of removed transactions",
            |(origin, register), position| {
                removed_labels.push(RemovedLabel {
                    origin: if *origin == [0; 32] { Vec::new() } else { origin.to_vec() },
                    register: register.trim_start_matches(PRIVATE_MARK).to_owned(),
                    is_private: register.starts_with(PRIVATE_MARK),
                    position,
                    published_unix_ms: 0,
                });
            },
        );
        // The list may be incomplete. A label without an origin says that retention may have removed
        // transactions of any origin and register up to this position.
        if !is_whole || !is_labelled {
            removed_labels.push(RemovedLabel { position: *head, ..RemovedLabel::default() });
        }
        tables.visit(
            REMOVED_NUMBERS,
            "the numbers of removed transactions",
            |(register, origin), (incarnation, sequence)| {
                removed_numbers.push(RemovedNumber {
                    register: register.to_vec(),
                    origin: origin.to_vec(),
                    incarnation,
                    sequence,
                });
            },
        );
    }

    /// A damaged cursor starts again from the beginning: its subscriber gets transactions twice, but misses
    /// none.
    fn read_cursors(&mut self, tables: &mut TableReader<'_>) {
        let cursors = &mut self.cursors;
        let mut damaged = Vec::new();
        tables.visit(CURSORS, "the cursors", |name, position| {
            cursors.push(CursorRecord { name: name.to_owned(), position, ..CursorRecord::default() });
        });
        let find = |cursors: &[CursorRecord], name: &str| {
            cursors.binary_search_by(|cursor| cursor.name.as_str().cmp(name))
        };
        tables.visit(CURSORS_AHEAD, "the acknowledgements of cursors", |name, row| {
            let Ok(cursor) = find(cursors, name).map(|index| &mut cursors[index]) else { return };
            // Pairs of numbers, and since format 4 a checksum of the whole cursor.
            let (runs, stored_checksum) = row.split_at(row.len() - row.len() % RUN_BYTES);
            let expected = checksum::compute(runs, checksum::compute(name.as_bytes(), cursor.position));
            if stored_checksum.is_empty() || stored_checksum == expected.to_le_bytes() {
                cursor.ahead = runs.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
            } else {
                cursor.position = 0;
                damaged.push(name.to_owned());
            }
        });
        tables.visit(CURSOR_FILTERS, "the filters of cursors", |name, row| {
            if let Ok(index) = find(cursors, name) {
                cursors[index].filter = CursorFilter::decode(row).ok();
            }
        });
        for name in damaged {
            tables.findings.add_fault(
                FaultKind::Database,
                format!("cursor '{name}' is damaged: it starts again from the beginning"),
            );
        }
    }

    /// What the raw pages show of a database whose tables cannot be read.
    pub(super) fn from_pages(pages: &PageScan) -> Self {
        let number = |name| pages.number(name).unwrap_or(0);
        let head = number(META_HEAD).max(pages.positions().last().unwrap_or(0));
        let summary = Summary {
            head,
            incarnation: number(META_INCARNATION),
            floor_unix_ms: number(META_FLOOR),
            starts: pages.starts.range(..=head).map(|(head, last)| (*head, *last)).collect(),
            // The pages of the outbox cannot be told from those of another index.
            is_outbox_lost: true,
            // Retention may have removed any transaction up to `head`, as in `read_removed`.
            removed_labels: vec![RemovedLabel { position: head, ..RemovedLabel::default() }],
            ..Summary::default()
        };
        let cursor = |(name, position): (&String, &u64)| CursorRecord {
            name: name.clone(),
            position: *position,
            ..CursorRecord::default()
        };
        Self {
            store: pages.number(META_STORE),
            group: number(META_GROUP),
            summary,
            cursors: pages.cursors.iter().map(cursor).collect(),
            registers: pages.registers.values().cloned().collect(),
            ..Self::default()
        }
    }
}
