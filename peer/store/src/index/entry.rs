//! An `Entry` is what the index knows about one transaction: its own `Row`, and a `Label` that it shares with
//! others. Entries are made from records as they are written (`EntryMaker`), or from a scan of a segment's
//! file (`EntryCollector`).

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use sorcha_peer_core::envelope::{Header, SyncKey};
use sorcha_peer_core::register::{RegisterId, TransactionNumber};
use sorcha_peer_core::sequence::{Numbered, Series, Stream};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::delivery::{Run, is_reconciled};
use twox_hash::XxHash3_64;

use crate::log::frame::Kind;
use crate::log::record::{IdempotencyKey, Transaction, counted_bytes, key_accepted_at};
use crate::log::scan::{ScanResult, Scanned, ScannedTransaction};
use crate::log::segment::Extent;

/// Identifies an open or a private register. The id alone is not enough: a remote peer chooses the ids of its
/// open registers, and could choose the id of a private one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RegisterKey {
    pub(crate) is_private: bool,
    pub(crate) id: RegisterId,
}

impl RegisterKey {
    pub(crate) fn private(id: RegisterId) -> Self {
        Self { is_private: true, id }
    }
}

/// The fields shared by all transactions that one origin has published in one register during one
/// incarnation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Label {
    pub(crate) register: RegisterKey,
    pub(crate) origin: PeerId,
    pub(crate) incarnation: u64,
    pub(crate) name: String,
}

/// The indexed fields that differ from one transaction to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) position: u64,
    /// The publication time and id, by which reconciliation orders transactions.
    pub(crate) key: SyncKey,
    pub(crate) sequence: u64,
    /// Where the transaction's record lies in its segment.
    pub(crate) extent: Extent,
    /// The size that counts towards the retention limit ([`counted_bytes`]).
    pub(crate) bytes: u32,
    /// Whether the transaction arrived long after its publication, and so presumably by reconciliation. A
    /// subscription that skips the transaction learns from this flag that missing numbers may still arrive.
    pub(crate) is_reconciled: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) row: Row,
    pub(crate) label: Arc<Label>,
}

impl Entry {
    pub(crate) fn private_register(&self) -> Option<RegisterId> {
        self.label.register.is_private.then_some(self.label.register.id)
    }

    /// The transaction's position and sequence number. The index has no numbers within single open registers,
    /// so an open transaction gets its number in the series that all open registers share.
    pub(crate) fn to_numbered(&self) -> Numbered {
        let series = self.private_register().map_or(Series::AllOpen, Series::Private);
        let stream = Stream { incarnation: self.label.incarnation, origin: self.label.origin, series };
        Numbered { position: self.row.position, stream, sequence: self.row.sequence }
    }

    pub(crate) fn number(&self) -> TransactionNumber {
        TransactionNumber { incarnation: self.label.incarnation, sequence: self.row.sequence }
    }
}

/// The fields of a header that decide its label, apart from the name of the register.
#[derive(PartialEq, Eq, Hash)]
struct LabelSource {
    origin: PeerId,
    incarnation: u64,
    private: Option<RegisterId>,
}

type LabelsByName = HashMap<String, Arc<Label>>;

/// Makes the entries of one segment, and lets entries with equal labels share one allocation.
#[derive(Default)]
pub(crate) struct EntryMaker {
    labels: HashMap<LabelSource, LabelsByName>,
}

impl EntryMaker {
    pub(crate) fn written(&mut self, transaction: &Transaction, extent: Extent) -> Entry {
        let envelope = &transaction.envelope;
        let header = transaction.envelope.header();
        let row = Row {
            position: transaction.position,
            key: envelope.key(),
            sequence: header.sequence,
            extent,
            bytes: counted_bytes(envelope.signed().len(), envelope.signature().len(), header.body_bytes),
            is_reconciled: is_reconciled(header, transaction.received),
        };
        Entry { row, label: self.label(header) }
    }

    /// The entry of a scanned record. If the end of the signature lies in a shared frame, `row.bytes` does
    /// not include that end yet; `EntryCollector::finish` adds it.
    fn scanned(&mut self, ScannedTransaction { record, header, extent, .. }: &ScannedTransaction) -> Entry {
        let row = Row {
            position: record.position,
            key: SyncKey {
                published: record.again().unwrap_or(header.published),
                id: TxId::of_header(&record.signed),
            },
            sequence: header.sequence,
            extent: *extent,
            bytes: counted_bytes(record.signed.len(), record.signature.len(), header.body_bytes),
            is_reconciled: is_reconciled(header, WallTime::from_unix_ms(record.received_unix_ms)),
        };
        Entry { row, label: self.label(header) }
    }

    fn label(&mut self, header: &Header) -> Arc<Label> {
        let source =
            LabelSource { origin: header.origin, incarnation: header.incarnation, private: header.private };
        let by_name = self.labels.entry(source).or_default();
        if let Some(label) = by_name.get(&header.register) {
            return Arc::clone(label);
        }
        let label = Arc::new(Label {
            register: RegisterKey { is_private: header.private.is_some(), id: header.register_id() },
            origin: header.origin,
            incarnation: header.incarnation,
            name: header.register.clone(),
        });
        by_name.insert(header.register.clone(), Arc::clone(&label));
        label
    }
}

/// The index data of a segment, or of a stretch of it.
#[derive(Clone, Default)]
pub(crate) struct Entries {
    /// Sorted by position. If several records have the same position, only the last one is listed.
    pub(crate) transactions: Vec<Entry>,
    pub(crate) keys: Vec<IdempotencyKey>,
    /// The sum of `Row::bytes` of all transactions, including those that a later record has replaced.
    pub(crate) transaction_bytes: u64,
    /// The bytes of the records of state changes. They are obsolete once a snapshot covers them.
    pub(crate) change_bytes: u64,
    /// A hash of each distinct certificate, used to count the certificates.
    pub(crate) certificates: BTreeSet<u64>,
}

impl Entries {
    /// The transactions at the positions `from..=to`.
    pub(crate) fn within(&self, (from, to): Run) -> &[Entry] {
        let start = self.transactions.partition_point(|entry| entry.row.position < from);
        let rest = &self.transactions[start..];
        &rest[..rest.partition_point(|entry| entry.row.position <= to)]
    }

    /// Adds a transaction, or replaces the entry at its position. Inserting before the end is slow, because
    /// all later entries move.
    pub(crate) fn insert(&mut self, entry: Entry) {
        self.transaction_bytes += u64::from(entry.row.bytes);
        match self.find(entry.row.position) {
            Ok(at) => self.transactions[at] = entry,
            Err(at) => self.transactions.insert(at, entry),
        }
    }

    /// The index of the entry at a position, or where it would be.
    pub(crate) fn find(&self, position: u64) -> Result<usize, usize> {
        self.transactions.binary_search_by_key(&position, |entry| entry.row.position)
    }

    pub(crate) fn add_certificate(&mut self, certificate: &[u8]) {
        self.certificates.insert(XxHash3_64::oneshot(certificate));
    }

    /// Joins the parts of a segment, given in the order of the log.
    pub(crate) fn join<'a>(parts: impl Iterator<Item = &'a Self>) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.transactions.extend_from_slice(&part.transactions);
            all.keys.extend_from_slice(&part.keys);
            all.transaction_bytes += part.transaction_bytes;
            all.change_bytes += part.change_bytes;
            all.certificates.extend(&part.certificates);
        }
        all.sort();
        all
    }

    /// Sorts by position, and keeps only the last record of each position. The transactions must be in the
    /// order of the log.
    fn sort(&mut self) {
        self.transactions.sort_by_key(|entry| entry.row.position);
        // `dedup` keeps the first of equal items, so reverse the list to keep the last.
        self.transactions.reverse();
        self.transactions.dedup_by_key(|entry| entry.row.position);
        self.transactions.reverse();
    }
}

/// A scanned transaction that may be incomplete. Its certificate, and often the end of its signature, lie in
/// frames that it shares with other transactions. Such a frame has several copies, so only the end of the
/// scan shows whether one is intact.
struct Candidate {
    entry: Entry,
    key: Option<IdempotencyKey>,
    has_body: bool,
    /// The offset of the first copy of the certificate.
    certificate: u32,
    /// The offset of the first copy of the signature's end, if other transactions share that end.
    signature_end: Option<u32>,
}

#[derive(Default)]
pub(crate) struct EntryCollector {
    maker: EntryMaker,
    candidates: Vec<Candidate>,
    entries: Entries,
}

impl EntryCollector {
    pub(crate) fn add(&mut self, scanned: &Scanned) {
        match scanned {
            Scanned::Transaction(found) => {
                let entry = self.maker.scanned(found);
                let record = &found.record;
                let received = WallTime::from_unix_ms(record.received_unix_ms);
                let id = entry.row.key.id;
                let accepted = key_accepted_at(&found.header, received);
                let key = record.key_digest[..].try_into().ok();
                self.candidates.push(Candidate {
                    entry,
                    key: key.map(|digest| IdempotencyKey { digest, accepted, id, position: record.position }),
                    has_body: found.has_body,
                    certificate: record.certificate,
                    signature_end: record.signature_end,
                });
            }
            Scanned::IdempotencyKey(key) => self.entries.keys.push(*key),
            Scanned::Change(_, extent) => self.entries.change_bytes += u64::from(extent.bytes),
            Scanned::GroupBegin(_) | Scanned::Damage(_) => {}
        }
    }

    /// Returns the entries of the intact transactions, and the rows of those whose body, certificate or
    /// signature is damaged.
    pub(crate) fn finish(self, scan: &ScanResult) -> (Entries, Vec<Row>) {
        let mut entries = self.entries;
        let mut incomplete = Vec::new();
        // The length of the shared frame that was first written at `offset`, if a copy is intact.
        let shared_bytes =
            |offset, kind| Some(scan.shared.get(&offset).filter(|frame| frame.kind == kind)?.content.len());
        for Candidate { mut entry, key, has_body, certificate, signature_end } in self.candidates {
            let end_bytes = signature_end.map_or(Some(0), |offset| shared_bytes(offset, Kind::SignatureEnd));
            let has_certificate = shared_bytes(certificate, Kind::Certificate).is_some();
            if has_body
                && has_certificate
                && let Some(end_bytes) = end_bytes
            {
                entry.row.bytes += end_bytes as u32;
                entries.transaction_bytes += u64::from(entry.row.bytes);
                entries.transactions.push(entry);
                entries.keys.extend(key);
            } else {
                incomplete.push(entry.row);
            }
        }
        for frame in scan.shared.values().filter(|frame| frame.kind == Kind::Certificate) {
            entries.add_certificate(&frame.content);
        }
        entries.sort();
        (entries, incomplete)
    }
}
