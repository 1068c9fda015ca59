//! Reads the transactions of a store of the old formats 3 to 6 (a redb database) in the order of their
//! positions. This includes those that are set aside.
//!
//! An intact store is read by iterating over its `log` table. From the first damage on, the reader tries each
//! position separately, so that an unreadable page costs only the transactions on it. It learns the positions
//! from the tables, from the index of ids, and from a scan of the file's raw pages.

use std::collections::{BTreeMap, HashMap};

use bytes::{Bytes, BytesMut};
use redb::{ReadTransaction, ReadableTable as _};
use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::certificate_digest;
use sorcha_peer_core::types::TxId;
use sorcha_peer_identity::verify::SignatureCache;

use super::log_entry::{LogEntry, OldTransaction};
use super::page_scan::PageScan;
use super::schema::{
    CERTIFICATE_COPIES, CERTIFICATES, IDS, LOG, NEW_IDS, SEGMENTS, SET_ASIDE_LOG, open_if_exists,
};
use super::tables::{OldState, attempt};
use crate::error::OpenError;
use crate::log::record::Placement;
use crate::recovery::findings::Findings;
use crate::report::FaultKind;
use crate::state::positions;

/// Rows that are read from the log at a time.
const BATCH_ROWS: usize = 1024;
/// The most certificates that are cached (guess: those of a large network for some days).
const CERTIFICATES_CACHED_MAX: usize = 16_384;

/// A position, and the encoded entry there.
type LogRow = (u64, Vec<u8>);
/// Receives each transaction. The last argument says whether damage has been found so far.
type Visit<'v> = dyn FnMut(OldTransaction, Placement, bool) -> Result<(), OpenError> + 'v;

/// How far the log has been read.
#[derive(Clone, Copy, Default)]
pub(crate) struct ReadPoint {
    /// Reading continues after this position.
    pub(crate) after: u64,
    /// The number of transactions up to `after`.
    pub(crate) count: u64,
}

/// What the index of ids says about the positions of a damaged store.
struct IdIndex {
    listed: RoaringTreemap,
    /// The [`id_prefix`] of the transaction at each listed position.
    prefixes: HashMap<u64, [u8; 8]>,
    /// The positions that must have a transaction, including those that are set aside.
    required: RoaringTreemap,
    is_intact: bool,
}

pub(super) struct Reader<'a> {
    /// `None` if the database does not open.
    tables: Option<&'a ReadTransaction>,
    state: &'a OldState,
    findings: &'a mut Findings,
    signatures: SignatureCache,
    /// A cache of certificates, by digest.
    certificates: HashMap<Bytes, Bytes>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        tables: Option<&'a ReadTransaction>,
        state: &'a OldState,
        findings: &'a mut Findings,
    ) -> Self {
        Self { tables, state, findings, signatures: SignatureCache::default(), certificates: HashMap::new() }
    }

    /// Visits the transactions after `point`, until it meets damage. Returns the point from which
    /// `visit_damaged` continues, or `None` at the end of the log.
    pub(super) fn visit_intact(
        &mut self,
        mut point: ReadPoint,
        visit: &mut Visit<'_>,
    ) -> Result<Option<ReadPoint>, OpenError> {
        let Some(tables) = self.tables else { return Ok(Some(point)) };
        loop {
            let Ok(Some(rows)) = attempt(|| read_batch(tables, point.after, self.state.summary.head)) else {
                return Ok(Some(point));
            };
            if rows.is_empty() {
                self.check_count(point.count);
                return Ok(None);
            }
            for (position, row) in rows {
                let Some(transaction) = self.read_row(tables, position, &row) else {
                    return Ok(Some(point));
                };
                let placement = self.placement(&transaction);
                visit(transaction, placement, self.findings.has_damage())?;
                point = ReadPoint { after: position, count: point.count + 1 };
            }
        }
    }

    fn check_count(&mut self, count: u64) {
        if self.state.transactions != Some(count) {
            let message = format!(
                "the log has {count} transactions, which is not the number that the database has noted"
            );
            self.findings.add_unknown_loss(FaultKind::Database, message);
        }
    }

    /// Visits the transactions after a point in a damaged store, and reports those that cannot be read.
    pub(super) fn visit_damaged(
        &mut self,
        ReadPoint { after, mut count }: ReadPoint,
        pages: &PageScan,
        visit: &mut Visit<'_>,
    ) -> Result<(), OpenError> {
        let index = self.read_id_index();
        let mut unreadable = RoaringTreemap::new();
        if self.tables.is_some() {
            let message = format!("the log cannot be read in full after position {after}");
            self.findings.add_fault(FaultKind::Database, message);
        }
        let candidates =
            pages.positions().collect::<RoaringTreemap>() | &index.listed | &self.state.set_aside;
        // A private transaction that was set aside and restored has old pages at its earlier positions. This
        // map has the last position of each, so that a later copy is stored as a move.
        let mut private_positions: HashMap<TxId, u64> = HashMap::new();
        for position in positions::after(&candidates, after) {
            let row = self.tables.map(|tables| (tables, attempt(|| read_one(tables, position))));
            let from_tables = match &row {
                // The tables have no row here. Trust that only if the position need not have one: a damaged
                // key hides its row from the tables, and may hide the rows beside it.
                Some((_, Ok(None))) if !index.required.contains(position) => continue,
                Some((tables, Ok(Some(row)))) => self.read_row(tables, position, row),
                _ => None,
            };
            // An old page may show a transaction that retention has removed since. If the index of ids is
            // intact, skip the positions that the database does not know.
            let has_readable_row = position <= self.state.summary.head && matches!(row, Some((_, Ok(_))));
            let is_known =
                index.listed.contains(position) || index.required.contains(position) || has_readable_row;
            if !is_known && index.is_intact {
                continue;
            }
            let Some(transaction) = self.choose_transaction(position, from_tables, pages, &index) else {
                unreadable.insert(position);
                continue;
            };
            let envelope = &transaction.envelope;
            let mut placement = self.placement(&transaction);
            if envelope.header().private.is_some() {
                placement.moved_from = private_positions.insert(envelope.id(), position);
            } else if !is_known && envelope.key().published.as_unix_ms() < self.state.summary.floor_unix_ms {
                // Retention has removed it. The floor says nothing of private registers.
                continue;
            }
            // `true`: damage has been found.
            visit(transaction, placement, true)?;
            count += 1;
        }
        self.findings.more_may_be_lost |=
            !index.is_intact || Some(count + unreadable.len()) < self.state.transactions;
        self.report_unreadable(&unreadable);
        Ok(())
    }

    /// Chooses between the tables and the raw `pages`, which also show outdated rows. A damaged key can equal
    /// the position of another row, so the first choice is the transaction that the index of ids lists there.
    /// The second is the row in the tables, and the last is any intact row in the pages.
    fn choose_transaction(
        &self,
        position: u64,
        from_tables: Option<OldTransaction>,
        pages: &PageScan,
        index: &IdIndex,
    ) -> Option<OldTransaction> {
        let is_indexed = |candidate: &OldTransaction| {
            index.prefixes.get(&position) == Some(&id_prefix(candidate.envelope.id()))
        };
        let found = match from_tables {
            Some(transaction) if is_indexed(&transaction) => Some(transaction),
            other => pages.transaction(position, &self.signatures, is_indexed).or(other),
        };
        found.or_else(|| pages.transaction(position, &self.signatures, |_| true))
    }

    fn report_unreadable(&mut self, unreadable: &RoaringTreemap) {
        let mut ids = BTreeMap::new();
        self.visit_ids(|id, position, _| ids.extend(unreadable.contains(position).then_some((position, id))));
        for position in unreadable {
            self.findings.add_unreadable(position, ids.get(&position).copied());
        }
    }

    fn read_id_index(&self) -> IdIndex {
        let mut listed = RoaringTreemap::new();
        let mut prefixes = HashMap::new();
        let mut required = self.state.set_aside.clone();
        let is_intact = self.visit_ids(|id, position, is_required| {
            listed.insert(position);
            prefixes.insert(position, id_prefix(id));
            required.extend(is_required.then_some(position));
        });
        IdIndex { listed, prefixes, required, is_intact }
    }

    /// Calls `visit` for each id in the index, with its position and whether that position must have a
    /// transaction. That is not certain for an id in [`NEW_IDS`], whose transaction retention may have
    /// removed. Returns whether the whole index could be read.
    fn visit_ids(&self, mut visit: impl FnMut(TxId, u64, bool)) -> bool {
        let Some(tables) = self.tables else { return false };
        let visited = attempt(|| {
            for row in tables.open_table(IDS)?.iter()? {
                let (id, position) = row?;
                visit(TxId::from_bytes(*id.value()), position.value(), true);
            }
            let Some(new_ids) = open_if_exists(tables, NEW_IDS)? else { return Ok(()) };
            for row in new_ids.iter()? {
                let (first, ids) = row?;
                (first.value().0..=u64::MAX)
                    .zip(ids.value().as_chunks().0)
                    .for_each(|(position, id)| visit(TxId::from_bytes(*id), position, false));
            }
            Ok(())
        });
        visited.is_ok()
    }

    fn placement(&self, transaction: &OldTransaction) -> Placement {
        Placement {
            enters_outbox: self.state.outbox.contains(&transaction.envelope.id()),
            is_set_aside: self.state.set_aside.contains(transaction.position),
            moved_from: None,
        }
    }

    /// The transaction of a row; `None`: the row, its certificate or its body is damaged.
    fn read_row(&mut self, tables: &ReadTransaction, position: u64, row: &[u8]) -> Option<OldTransaction> {
        let (entry, header) = LogEntry::read(position, row)?;
        let certificate = self.read_certificate(tables, &entry.certificate)?;
        let body = entry.body.clone().or_else(|| attempt(|| read_body(tables, position)).ok())?;
        entry.verify(position, header, certificate, body, &self.signatures)
    }

    fn read_certificate(&mut self, tables: &ReadTransaction, digest: &[u8]) -> Option<Bytes> {
        if let Some(certificate) = self.certificates.get(digest) {
            return Some(certificate.clone());
        }
        let key: &[u8; 32] = digest.try_into().ok()?;
        let read = |table| {
            attempt(|| Ok(tables.open_table(table)?.get(key)?.map(|row| Bytes::copy_from_slice(row.value()))))
                .ok()?
        };
        let certificate = [CERTIFICATES, CERTIFICATE_COPIES]
            .into_iter()
            .filter_map(read)
            .find(|found| certificate_digest(found).as_bytes() == key)?;
        if self.certificates.len() == CERTIFICATES_CACHED_MAX {
            self.certificates.clear();
        }
        self.certificates.insert(Bytes::copy_from_slice(digest), certificate.clone());
        Some(certificate)
    }
}

/// Enough of an id to tell two rows apart, in a quarter of the memory.
fn id_prefix(id: TxId) -> [u8; 8] {
    id.as_bytes().as_chunks().0[0]
}

/// Reads the next rows after the position `after`, from the log and from the table of set-aside transactions.
/// Returns `None` if their positions do not ascend or exceed `head`, which means damage.
fn read_batch(tables: &ReadTransaction, after: u64, head: u64) -> Result<Option<Vec<LogRow>>, redb::Error> {
    let mut rows = Vec::new();
    for table in [Some(tables.open_table(LOG)?), open_if_exists(tables, SET_ASIDE_LOG)?].into_iter().flatten()
    {
        let mut previous = after;
        // Read one more row than the batch needs: its position shows whether damage has made the last row's
        // position too high.
        for row in table.range(after.saturating_add(1)..)?.take(BATCH_ROWS + 1) {
            let (position, row) = row.map(|(position, row)| (position.value(), row))?;
            if position <= previous || position > head {
                return Ok(None);
            }
            rows.push((position, row.value().to_vec()));
            previous = position;
        }
    }
    rows.sort_by_key(|(position, _)| *position);
    rows.truncate(BATCH_ROWS);
    Ok(Some(rows))
}

fn read_one(tables: &ReadTransaction, position: u64) -> Result<Option<Vec<u8>>, redb::Error> {
    let row = match (tables.open_table(LOG)?.get(position)?, open_if_exists(tables, SET_ASIDE_LOG)?) {
        (None, Some(set_aside)) => set_aside.get(position)?,
        (row, _) => row,
    };
    Ok(row.map(|row| row.value().to_vec()))
}

fn read_body(tables: &ReadTransaction, position: u64) -> Result<Bytes, redb::Error> {
    let mut body = BytesMut::new();
    for row in tables.open_table(SEGMENTS)?.range((position, 0)..=(position, u32::MAX))? {
        body.extend_from_slice(row?.1.value());
    }
    Ok(body.freeze())
}
