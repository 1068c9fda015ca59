//! Appends records to a segment. Each `commit` writes one group. It takes one sync, and one write for each
//! megabyte.
//!
//! A certificate or a signature end goes into a shared frame, which is repeated a few times against damage.
//! Transactions refer to it by its *name*, the offset of its first copy. A large body is split into frames
//! called *pieces*, which precede its transaction's record.

use bytes::Bytes;
use foldhash::HashMap;
use prost::Message as _;
use sorcha_peer_core::types::WallTime;

use super::change::ChangeRecord;
use super::frame::{Framing, Kind, PlaceInGroup};
use super::name::FileName;
use super::padding::Padding;
use super::record::{Record, StoredBody, Transaction, TransactionRecord, encode_tree};
use super::segment::{Extent, PIECE_BYTES, Pieces};
use super::shared_frames::SharedFrames;
use crate::error::StoreError;
use crate::folder::FileWriter;

/// The buffer is written when it has this size, so that a large body is not copied as a whole.
const BUFFER_BYTES_MAX: usize = 1024 * 1024;
/// The first bytes of a signature, which are never shared. A batch signature begins with a header of 5 bytes
/// and its Merkle proof, leaf side first. After four hashes, the rest is the same for 16 neighbours in the
/// batch.
const OWN_SIGNATURE_BYTES: usize = 5 + 4 * 32;
/// The end of a signature is shared if at least this many transactions of a group have it. For fewer, the
/// copies of the shared frame would take more space than sharing saves.
const SHARING_TRANSACTIONS_MIN: usize = 4;

pub(crate) struct SegmentWriter {
    file: FileWriter,
    framing: Framing,
    /// Where the synced records end.
    synced_bytes: u64,
    /// The offset of `buffer` in the file.
    written_bytes: u64,
    buffer: Vec<u8>,
    /// The file may still have bytes of a failed group after `synced_bytes`, because truncating it failed
    /// too.
    needs_truncation: bool,
    /// Filler after the last record. Later groups overwrite it, which makes their syncs cheaper.
    padding: Padding,
    /// Whether the next group may add padding. The caller sets this, because it knows whether the disk has
    /// room.
    pub(crate) may_pad: bool,
    shared_frames: SharedFrames,
}

impl SegmentWriter {
    pub(crate) fn new(file: FileWriter, name: FileName, length: u64) -> Self {
        Self {
            file,
            framing: Framing { seed: name.seed() },
            synced_bytes: length,
            written_bytes: length,
            buffer: Vec::new(),
            needs_truncation: false,
            padding: Padding::default(),
            may_pad: false,
            shared_frames: SharedFrames::default(),
        }
    }

    /// The offset of the next frame.
    pub(crate) fn len(&self) -> u64 {
        self.written_bytes + self.buffer.len() as u64
    }

    /// Whether the file still has its name and all its synced bytes.
    pub(crate) fn is_in_place(&self) -> bool {
        self.file.is_in_place(self.synced_bytes)
    }

    /// Writes and syncs a group of records, and returns where each lies. After an error the segment is as it
    /// was before, so that the next group can follow.
    pub(crate) fn commit(&mut self, records: &[Record]) -> Result<Vec<Extent>, StoreError> {
        let pending_copies = self.shared_frames.pending.clone();
        let extents = self.append(records).and_then(|extents| self.sync().map(|()| extents));
        extents.inspect_err(|_| {
            self.shared_frames.pending = pending_copies;
            self.discard_unsynced();
        })
    }

    /// Completes the segment: removes the padding, and writes and syncs one more copy of each shared frame
    /// that still lacks one.
    pub(crate) fn seal(&mut self) -> Result<(), StoreError> {
        self.remove_padding()?;
        self.shared_frames.hasten_copies();
        self.commit(&[]).map(drop)
    }

    /// Makes the file end with its last synced record, and adds no padding from now on.
    pub(crate) fn remove_padding(&mut self) -> Result<(), StoreError> {
        self.padding.finish(&self.file, self.synced_bytes)
    }

    /// Writes records without a sync. Returns where each lies.
    pub(crate) fn append(&mut self, records: &[Record]) -> Result<Vec<Extent>, StoreError> {
        if self.needs_truncation {
            self.file.truncate(self.synced_bytes)?;
            self.needs_truncation = false;
        }
        // How many of these transactions have each signature end, which decides whether it is shared.
        let mut transactions_per_end: HashMap<&[u8], usize> = HashMap::default();
        for record in records {
            if let Record::Transaction(transaction) = record
                && let Some(end) = signature_end(transaction)
            {
                *transactions_per_end.entry(end).or_default() += 1;
            }
        }
        let mut extents = Vec::with_capacity(records.len());
        for record in records {
            extents.push(match record {
                Record::Transaction(transaction) => {
                    self.append_transaction(transaction, &transactions_per_end)?
                }
                Record::IdempotencyKey(key) => {
                    self.append_frame(Kind::IdempotencyKey, |content| content.extend(key.to_bytes()))
                }
                Record::Change(change) => {
                    let record = ChangeRecord { change: Some(change.clone()) };
                    self.append_frame(Kind::Change, |content| {
                        record.encode(content).expect("a vector has room");
                    })
                }
            });
            self.write_if_full()?;
        }
        self.append_due_copies();
        self.write_buffer()?;
        Ok(extents)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if self.synced_bytes < self.written_bytes {
            if self.may_pad {
                self.padding.extend(&self.file, self.synced_bytes..self.written_bytes)?;
            }
            self.file.sync()?;
            self.synced_bytes = self.written_bytes;
        }
        Ok(())
    }

    /// Forgets and cuts off everything after the last successful sync. After a failed sync, the system may
    /// have dropped the written pages without failing the next sync, so later records must not depend on
    /// them.
    fn discard_unsynced(&mut self) {
        self.buffer.clear();
        self.padding.reset();
        self.written_bytes = self.synced_bytes;
        self.needs_truncation = self.file.truncate(self.synced_bytes).is_err();
        self.shared_frames.truncate(self.synced_bytes);
    }

    fn append_transaction(
        &mut self,
        transaction: &Transaction,
        transactions_per_end: &HashMap<&[u8], usize>,
    ) -> Result<Extent, StoreError> {
        let Transaction { position, envelope, received, body, placement, key } = transaction;
        let certificate = self.share_certificate(envelope.certificate());
        let shared_end = signature_end(transaction).filter(|end| {
            transactions_per_end[end] >= SHARING_TRANSACTIONS_MIN
                || self.shared_frames.find(Kind::SignatureEnd, end).is_some()
        });
        let signature_end = shared_end.map(|end| self.share(Kind::SignatureEnd, end));
        let own_signature_bytes = signature_end.map_or(envelope.signature().len(), |_| OWN_SIGNATURE_BYTES);
        match body {
            StoredBody::Unwritten(body) => {
                self.append_pieces(body.bytes())?;
                self.append_pieces(&encode_tree(body))?;
            }
            StoredBody::Pieces { body, tree } => {
                self.copy_pieces(body)?;
                self.copy_pieces(tree)?;
            }
            StoredBody::Small(_) | StoredBody::Erased => {}
        }
        let record = TransactionRecord {
            position: *position,
            received_unix_ms: received.as_unix_ms(),
            signed: envelope.signed().clone(),
            signature: envelope.signature().slice(..own_signature_bytes),
            signature_end,
            certificate,
            body: if let StoredBody::Small(body) = body { Some(body.clone()) } else { None },
            again_unix_ms: envelope.again().map_or(0, WallTime::as_unix_ms),
            enters_outbox: placement.enters_outbox,
            is_set_aside: placement.is_set_aside,
            moved_from: placement.moved_from,
            key_digest: key.map_or_default(|digest| Bytes::copy_from_slice(&digest)),
            is_erased: matches!(body, StoredBody::Erased),
        };
        Ok(self.append_frame(Kind::Transaction, |content| record.encode(content).expect("a vector has room")))
    }

    fn append_pieces(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        for piece in bytes.chunks(PIECE_BYTES) {
            self.append_frame(Kind::Piece, |content| content.extend_from_slice(piece));
            self.write_if_full()?;
        }
        Ok(())
    }

    /// Copies pieces from where they were written before, a megabyte at a time.
    fn copy_pieces(&mut self, pieces: &Pieces) -> Result<(), StoreError> {
        for start in (0..pieces.content_bytes).step_by(BUFFER_BYTES_MAX) {
            let end = pieces.content_bytes.min(start + BUFFER_BYTES_MAX as u64);
            self.append_pieces(&pieces.read(start..end)?)?;
        }
        Ok(())
    }

    /// Returns the offset by which a transaction refers to this certificate.
    fn share_certificate(&mut self, certificate: &[u8]) -> u32 {
        let name = self.share(Kind::Certificate, certificate);
        if self.shared_frames.count_certificate_user(name) {
            self.append_shared(Kind::Certificate, name, certificate);
        }
        name
    }

    /// Returns the offset of the shared frame with this content. Appends the frame if this writer has not
    /// written it yet.
    fn share(&mut self, kind: Kind, content: &[u8]) -> u32 {
        if let Some(name) = self.shared_frames.find(kind, content) {
            return name;
        }
        let name = self.len() as u32;
        self.append_shared(kind, name, content);
        self.shared_frames.insert(kind, content, name, self.len());
        name
    }

    fn append_shared(&mut self, kind: Kind, name: u32, shared: &[u8]) {
        self.append_frame(kind, |content| {
            content.extend(name.to_le_bytes());
            content.extend_from_slice(shared);
        });
    }

    /// Repeats the shared frames that are due. Called at the end of each group.
    fn append_due_copies(&mut self) {
        for mut copies in std::mem::take(&mut self.shared_frames.pending) {
            if copies.take_due(self.len()) {
                self.append_shared(copies.kind, copies.name, &copies.content);
            }
            if !copies.is_complete() {
                self.shared_frames.pending.push(copies);
            }
        }
    }

    fn append_frame(&mut self, kind: Kind, write: impl FnOnce(&mut Vec<u8>)) -> Extent {
        let offset = self.len();
        // The first frame of a group tells a reader that all earlier frames were synced.
        let place = if offset == self.synced_bytes { PlaceInGroup::First } else { PlaceInGroup::Later };
        self.framing.append(&mut self.buffer, offset, kind, place, write);
        Extent { offset: offset as u32, bytes: (self.len() - offset) as u32 }
    }

    fn write_if_full(&mut self) -> Result<(), StoreError> {
        if self.buffer.len() >= BUFFER_BYTES_MAX { self.write_buffer() } else { Ok(()) }
    }

    fn write_buffer(&mut self) -> Result<(), StoreError> {
        if !self.buffer.is_empty() {
            self.file.write(self.written_bytes, &self.buffer)?;
            self.written_bytes = self.len();
            self.buffer.clear();
        }
        Ok(())
    }
}

/// The part of a signature that other transactions of its batch may have too.
fn signature_end(transaction: &Transaction) -> Option<&[u8]> {
    transaction.envelope.signature().get(OWN_SIGNATURE_BYTES..).filter(|end| !end.is_empty())
}
