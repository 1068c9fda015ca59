//! The journal, a write-ahead log (Mohan et al., ARIES, 1992). A synced commit of the database is expensive whatever it contains, so a group
//! of operations is written to this small file, synced and answered. The database applies the group too, and syncs much later.
//! After a crash the groups that the database lacks are read from the journal and applied again.
//!
//! Each group has a frame: a checksum of what follows without the padding (XXH3, 128 bits), the number of the store (8 bytes), the number of
//! the group (8) and the length of the payload (8), all little-endian; the payload, a [`GroupRecord`] in Protocol Buffers; and zeros up to a
//! multiple of 4 KiB, so that no write touches the page of an earlier frame. After each sync of the database the next frame overwrites the
//! first one.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use redb::{Database, ReadableDatabase, StorageBackend, WriteTransaction};
use sha2::{Digest as _, Sha256};
use sorcha_peer_core::delivery::CursorState;
use sorcha_peer_core::envelope::{Envelope, SyncKey};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use twox_hash::XxHash3_128;

use super::cursors::CursorFilter;
use super::damage::DamageTracker;
use super::database_slot::commit_unsynced;
use super::declarations::RegisterRecord;
use super::error::DbError;
use super::id_index::merge_new_ids;
use super::log_entry::{decode_header, published_again};
use super::operation::Operation;
use super::schema::{
    EARLIER_JOURNAL_BYTES, JOURNAL_BYTES, JOURNAL_GROUP_BYTES_MAX, META, META_GROUP, META_STORE,
};
use super::types::Source;
use super::{group, peer_records};

/// Frames begin at multiples of this.
pub(super) const PAGE_BYTES: usize = 4096;
const FRAME_HEADER_BYTES: usize = 40;
const CHECKSUM_BYTES: usize = 16;
/// Bytes that an operation may take in a frame beyond `Operation::bytes`.
const OPERATION_EXTRA_BYTES: usize = 64;

#[derive(Debug)]
pub(super) struct Journal {
    file: Box<dyn StorageBackend>,
    /// Number of the store; frames of another store are ignored.
    store: u64,
    /// Number of the last group.
    last: u64,
    /// Where the next frame begins. The frames before it are not yet synced in the database.
    end: u64,
}

impl Journal {
    /// Reads the journal of a database and applies the groups that the database lacks. They are readable at once, and synced with the next
    /// synced commit.
    pub(super) fn recover(database: &Database, file: Box<dyn StorageBackend>) -> Result<Self, DbError> {
        merge_new_ids(database)?;
        let (store, applied) = {
            let meta = database.begin_read()?.open_table(META)?;
            let store = meta
                .get(META_STORE)?
                .ok_or_else(|| DbError::Damaged("the store has no number".to_owned()))?;
            (store.value(), meta.get(META_GROUP)?.map_or(0, |last| last.value()))
        };
        let mut bytes = vec![0; file.len()?.min(EARLIER_JOURNAL_BYTES) as usize];
        file.read(0, &mut bytes)?;
        let frames = frames_after(&bytes.into(), store, applied).into_values();
        // A crash can cut off only the last frame. A later one was written after the damaged one had been synced and answered.
        let frames: Vec<Frame> = frames.filter(|frame| frame.is_intact).collect();
        if let Some((frame, last)) =
            frames.iter().zip(applied..).find(|(frame, last)| frame.number != last + 1)
        {
            return Err(DbError::Damaged(format!(
                "the journal continues with group {}, the store ends with group {last}: the groups between them are lost, or the store is \
                 older than its journal",
                frame.number
            )));
        }
        let mut journal = Self { file, store, last: applied, end: 0 };
        for Frame { number, payload, end, .. } in frames {
            let record = GroupRecord::decode(payload).map_err(|error| {
                DbError::Damaged(format!("group {number} of the journal cannot be read: {error}"))
            })?;
            let operations = record.operations.into_iter().map(OperationRecord::into_operation);
            let operations = operations.collect::<Result<Vec<_>, _>>()?;
            let txn = database.begin_write()?;
            let now = WallTime::from_unix_ms(record.now_unix_ms);
            group::apply(&txn, &operations, now, &DamageTracker::default(), None)?;
            write_group_number(&txn, number)?;
            commit_unsynced(txn)?;
            (journal.last, journal.end) = (number, journal.end.max(end as u64));
        }
        if journal.end > 0 {
            let groups = journal.last - applied;
            tracing::info!(groups, "groups that the database lacked were read from the journal");
        }
        Ok(journal)
    }

    /// Whether the journal has groups that the database has not synced.
    pub(super) fn has_unsynced_groups(&self) -> bool {
        self.end > 0
    }

    pub(super) fn is_half_full(&self) -> bool {
        self.end >= JOURNAL_BYTES / 2
    }

    /// The number of the next group. The database stores it with the group, whether or not the journal has a frame for it.
    pub(super) fn next_number(&self) -> u64 {
        self.last + 1
    }

    /// Whether these operations fit into the journal and are small enough to be worth it.
    pub(super) fn accepts(&self, operations: &[Operation]) -> bool {
        let bytes =
            operations.iter().map(|operation| operation.bytes() + OPERATION_EXTRA_BYTES).sum::<usize>();
        let frame = (FRAME_HEADER_BYTES + bytes).next_multiple_of(PAGE_BYTES) as u64;
        bytes <= JOURNAL_GROUP_BYTES_MAX
            && self.end + frame <= JOURNAL_BYTES
            && !operations.iter().any(|operation| matches!(operation, Operation::ApplyRetention { .. }))
    }

    /// Writes and syncs the frame of a group. After an error the journal must be reopened. `head` is the last position assigned before the
    /// group.
    pub(super) fn append(&mut self, operations: &[Operation], now: WallTime, head: u64) -> io::Result<()> {
        let record = GroupRecord {
            now_unix_ms: now.as_unix_ms(),
            operations: operations.iter().filter_map(OperationRecord::new).collect(),
            head: Some(head),
        };
        let number = self.next_number();
        let frame = encode_frame(self.store, number, &record.encode_to_vec());
        self.file.write(self.end, &frame)?;
        self.file.sync_data()?;
        self.end += frame.len() as u64;
        self.last = number;
        Ok(())
    }

    /// Counts a group that was written to the database without a frame.
    pub(super) fn skip_group(&mut self) {
        self.last += 1;
    }

    /// Starts again at the beginning of the file, after the database has synced all groups.
    pub(super) fn restart(&mut self) {
        self.end = 0;
    }
}

/// Stores the number of a group in the transaction that applies it.
pub(super) fn write_group_number(txn: &WriteTransaction, number: u64) -> Result<(), DbError> {
    txn.open_table(META)?.insert(META_GROUP, number)?;
    Ok(())
}

/// The frame of a group.
struct Frame {
    number: u64,
    payload: Bytes,
    /// Where the next frame begins.
    end: usize,
    /// Whether the frame matches its checksum. Otherwise it has a plausible length, which may be wrong.
    is_intact: bool,
}

/// The frames of all groups after `applied`, by number. A damaged frame is listed where no intact one has its number.
fn frames_after(bytes: &Bytes, store: u64, applied: u64) -> BTreeMap<u64, Frame> {
    let (mut frames, mut at) = (BTreeMap::<u64, Frame>::new(), 0);
    while at < bytes.len() {
        let frame = frame_at(bytes, at, store);
        at = frame.as_ref().filter(|frame| frame.is_intact).map_or(at + PAGE_BYTES, |frame| frame.end);
        if let Some(frame) = frame
            && frame.number > applied
            && frames.get(&frame.number).is_none_or(|known| !known.is_intact)
        {
            frames.insert(frame.number, frame);
        }
    }
    frames
}

/// A group that a repair has found.
pub(super) struct SalvagedGroup {
    pub(super) number: u64,
    /// The last position assigned before the group, where the frame says.
    pub(super) head: Option<u64>,
    pub(super) now: WallTime,
    /// `None` in the place of an operation that cannot be read.
    pub(super) operations: Vec<Option<Operation>>,
    /// Whether the frame matches its checksum. Otherwise each operation has to be verified.
    pub(super) is_intact: bool,
}

/// All groups after `applied` that are left in a journal, in order, whatever is missing between them. `store` is the number of the store,
/// where it is known.
pub(super) fn salvage(bytes: &Bytes, store: Option<u64>, applied: u64) -> Vec<SalvagedGroup> {
    let store = store.or_else(|| {
        // Without the database, the store is that of the last intact frame.
        let intact = (0..bytes.len()).step_by(PAGE_BYTES).filter_map(|at| {
            let store = number_at(bytes, at + 16)?;
            frame_at(bytes, at, store).filter(|frame| frame.is_intact).map(|frame| (frame.number, store))
        });
        intact.max().map(|(_, store)| store)
    });
    let Some(store) = store else { return Vec::new() };
    let decode = |mut frame: Frame| {
        let mut record = GroupRecord::default();
        // Everything after the first unreadable field is lost.
        let is_complete = record.merge(&mut frame.payload).is_ok();
        let operations = record.operations.into_iter().map(|record| record.into_operation().ok());
        let operations: Vec<_> = operations.collect();
        (is_complete || !operations.is_empty()).then(|| SalvagedGroup {
            number: frame.number,
            head: record.head,
            now: WallTime::from_unix_ms(record.now_unix_ms),
            operations,
            is_intact: frame.is_intact,
        })
    };
    frames_after(bytes, store, applied).into_values().filter_map(decode).collect()
}

fn number_at(bytes: &Bytes, at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}

/// Reads the frame of this store that begins at `at`.
fn frame_at(bytes: &Bytes, at: usize, store: u64) -> Option<Frame> {
    if number_at(bytes, at + 16)? != store {
        return None;
    }
    // No group has the highest number, because none could follow it.
    let number = number_at(bytes, at + 24).filter(|number| *number < u64::MAX)?;
    let length = usize::try_from(number_at(bytes, at + 32)?).ok()?;
    let begin = at + FRAME_HEADER_BYTES;
    let end = begin.checked_add(length).filter(|end| *end <= bytes.len())?;
    let (expected, content) = bytes[at..end].split_at(CHECKSUM_BYTES);
    // Programs before 2026-12 wrote the beginning of a SHA-256 digest instead.
    let is_intact = checksum(content) == expected || Sha256::digest(content)[..CHECKSUM_BYTES] == *expected;
    let is_plausible = (1..=JOURNAL_GROUP_BYTES_MAX * 2).contains(&length);
    let (payload, end) = (bytes.slice(begin..end), end.next_multiple_of(PAGE_BYTES));
    (is_intact || is_plausible).then_some(Frame { number, payload, end, is_intact })
}

/// The frame of a group.
pub(super) fn encode_frame(store: u64, number: u64, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(FRAME_HEADER_BYTES + payload.len() + PAGE_BYTES);
    frame.extend([0; CHECKSUM_BYTES]);
    for number in [store, number, payload.len() as u64] {
        frame.extend(number.to_le_bytes());
    }
    frame.extend(payload);
    let checksum = checksum(&frame[CHECKSUM_BYTES..]);
    frame[..CHECKSUM_BYTES].copy_from_slice(&checksum);
    frame.resize(frame.len().next_multiple_of(PAGE_BYTES), 0);
    frame
}

/// Detects a frame that was cut off, not manipulation: a program that can write here can write the database too.
fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    XxHash3_128::oneshot(bytes).to_le_bytes()
}

/// The payload of a frame.
#[derive(Clone, PartialEq, prost::Message)]
struct GroupRecord {
    /// The clock that the group was applied with.
    #[prost(uint64, tag = "1")]
    now_unix_ms: u64,
    #[prost(message, repeated, tag = "2")]
    operations: Vec<OperationRecord>,
    /// The last position assigned before the group; the first programs of this layout did not write it.
    #[prost(uint64, optional, tag = "3")]
    head: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct OperationRecord {
    #[prost(oneof = "OperationKind", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    kind: Option<OperationKind>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum OperationKind {
    #[prost(message, tag = "1")]
    Persist(PersistRecord),
    #[prost(message, tag = "2")]
    Acknowledge(AcknowledgeRecord),
    /// Name of a cursor.
    #[prost(string, tag = "3")]
    DeleteCursor(String),
    /// An encoded `SignedRecord`.
    #[prost(bytes = "bytes", tag = "4")]
    SaveRecord(Bytes),
    /// Id of a peer.
    #[prost(bytes = "bytes", tag = "5")]
    DeleteRecord(Bytes),
    /// Without a body.
    #[prost(message, tag = "6")]
    Replace(PersistRecord),
    #[prost(message, tag = "7")]
    RemoveFromOutbox(RemoveFromOutboxRecord),
    #[prost(message, tag = "8")]
    SaveRegister(SaveRegisterRecord),
}

#[derive(Clone, PartialEq, prost::Message)]
struct SaveRegisterRecord {
    #[prost(message, optional, tag = "1")]
    register: Option<RegisterRecord>,
    /// Id of the store's peer.
    #[prost(bytes = "bytes", tag = "2")]
    own: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PersistRecord {
    #[prost(bytes = "bytes", tag = "1")]
    signed: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    signature: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    certificate: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    body: Bytes,
    #[prost(string, tag = "5")]
    idempotency_key: String,
    #[prost(uint64, tag = "6")]
    received_unix_ms: u64,
    /// Another peer sent it, not a client.
    #[prost(bool, tag = "7")]
    is_by_peer: bool,
    /// When it was published again; 0: never.
    #[prost(uint64, tag = "8")]
    again_unix_ms: u64,
}

impl PersistRecord {
    fn new(envelope: &Envelope) -> Self {
        Self {
            signed: envelope.signed().clone(),
            signature: envelope.signature().clone(),
            certificate: envelope.certificate().clone(),
            again_unix_ms: envelope.again().map_or(0, WallTime::as_unix_ms),
            ..Self::default()
        }
    }

    fn envelope(&self) -> Result<Arc<Envelope>, DbError> {
        let (signed, signature) = (self.signed.clone(), self.signature.clone());
        let (header, again) = (decode_header(&signed)?, published_again(self.again_unix_ms));
        let certificate = self.certificate.clone();
        Ok(Arc::new(Envelope::published_again(header, signed, again, signature, certificate)))
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct RemoveFromOutboxRecord {
    /// Publication time of each transaction.
    #[prost(uint64, repeated, tag = "1")]
    published_unix_ms: Vec<u64>,
    /// The ids, concatenated.
    #[prost(bytes = "bytes", tag = "2")]
    ids: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AcknowledgeRecord {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint64, tag = "2")]
    position: u64,
    /// First and last position of each run.
    #[prost(uint64, repeated, tag = "3")]
    ahead: Vec<u64>,
    #[prost(message, optional, tag = "4")]
    filter: Option<CursorFilter>,
}

impl OperationRecord {
    /// `None` for operations that groups in the journal do not have, and for those that change nothing.
    fn new(operation: &Operation) -> Option<Self> {
        let kind = match operation {
            Operation::Persist { envelope, body, source, received } => {
                OperationKind::Persist(PersistRecord {
                    body: body.bytes().clone(),
                    idempotency_key: source.idempotency_key().to_owned(),
                    received_unix_ms: received.as_unix_ms(),
                    is_by_peer: *source == Source::Peer,
                    ..PersistRecord::new(envelope)
                })
            }
            Operation::Replace(envelope) => OperationKind::Replace(PersistRecord::new(envelope)),
            Operation::RemoveFromOutbox(keys) => OperationKind::RemoveFromOutbox(RemoveFromOutboxRecord {
                published_unix_ms: keys.iter().map(|key| key.published.as_unix_ms()).collect(),
                ids: keys.iter().flat_map(|key| *key.id.as_bytes()).collect(),
            }),
            Operation::Acknowledge { name, state, filter } => OperationKind::Acknowledge(AcknowledgeRecord {
                name: name.clone(),
                position: state.position,
                ahead: state.ahead.iter().flat_map(|(from, to)| [*from, *to]).collect(),
                filter: filter.clone(),
            }),
            Operation::DeleteCursor(name) => OperationKind::DeleteCursor(name.clone()),
            Operation::SaveRecord(record) => {
                OperationKind::SaveRecord(sorcha_peer_wire::encode_record_bytes(record))
            }
            Operation::DeleteRecord(peer) => {
                OperationKind::DeleteRecord(Bytes::copy_from_slice(peer.as_bytes()))
            }
            Operation::SaveRegister { update, own } => OperationKind::SaveRegister(SaveRegisterRecord {
                register: Some(RegisterRecord::new(update)),
                own: Bytes::copy_from_slice(own.as_bytes()),
            }),
            Operation::ApplyRetention { .. }
            | Operation::IndexOpenRegisters
            | Operation::RemoveDamaged { .. }
            | Operation::ListOutbox(_) => {
                return None;
            }
        };
        Some(Self { kind: Some(kind) })
    }

    fn into_operation(self) -> Result<Operation, DbError> {
        let unknown = || DbError::Damaged("the journal has an operation of an unknown kind".to_owned());
        Ok(match self.kind.ok_or_else(unknown)? {
            OperationKind::Persist(record) => Operation::Persist {
                envelope: record.envelope()?,
                body: Arc::new(Body::new(record.body)),
                source: if record.is_by_peer { Source::Peer } else { Source::Client(record.idempotency_key) },
                received: WallTime::from_unix_ms(record.received_unix_ms),
            },
            OperationKind::Replace(record) => Operation::Replace(record.envelope()?),
            OperationKind::RemoveFromOutbox(RemoveFromOutboxRecord { published_unix_ms, ids }) => {
                let ids = ids.as_chunks().0.iter().map(|id| TxId::from_bytes(*id));
                let key = |(published, id)| SyncKey { published: WallTime::from_unix_ms(published), id };
                Operation::RemoveFromOutbox(published_unix_ms.into_iter().zip(ids).map(key).collect())
            }
            OperationKind::Acknowledge(AcknowledgeRecord { name, position, ahead, filter }) => {
                let ahead = ahead.as_chunks().0.iter().map(|[from, to]| (*from, *to)).collect();
                Operation::Acknowledge { name, state: CursorState { position, ahead }, filter }
            }
            OperationKind::SaveRegister(SaveRegisterRecord { register, own }) => {
                let wrong = || DbError::Damaged("the journal has a register that cannot be read".to_owned());
                let update = Arc::new(register.and_then(|register| register.to_update()).ok_or_else(wrong)?);
                Operation::SaveRegister { update, own: PeerId::from_slice(&own).ok_or_else(wrong)? }
            }
            OperationKind::DeleteCursor(name) => Operation::DeleteCursor(name),
            OperationKind::SaveRecord(record) => {
                Operation::SaveRecord(Arc::new(peer_records::read(&record)?))
            }
            OperationKind::DeleteRecord(peer) => {
                let wrong =
                    || DbError::Damaged(format!("the journal has a peer id of {} bytes, not 32", peer.len()));
                Operation::DeleteRecord(PeerId::from_slice(&peer).ok_or_else(wrong)?)
            }
        })
    }
}
