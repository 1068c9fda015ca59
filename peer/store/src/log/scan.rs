//! Reads all records of a segment in order, without an index. After a damaged area, the scan tries every
//! offset until a frame verifies, so that damage costs only the records that it touches.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::envelope::Header;

use super::change::{Change, ChangeRecord};
use super::frame::{FrameHeader, Framing, HEADER_BYTES, Kind, OVERHEAD_BYTES};
use super::name::{FileName, SEGMENT};
use super::record::{IdempotencyKey, TransactionRecord};
use super::segment::Extent;
use crate::error::StoreError;
use crate::folder::{FileReader, Folder};
use crate::read_retries::ReadRetries;

/// The scan reads at least this many bytes at a time.
const WINDOW_BYTES: u64 = 1024 * 1024;
/// When the disk reports a read error, the scan gives up only the affected pages of this size.
const PAGE_BYTES: u64 = 4096;

/// What a scan finds, in the order of the file.
pub(crate) enum Scanned {
    /// A group begins at this offset. All earlier bytes had been synced before the group was written.
    GroupBegin(u64),
    Transaction(Box<ScannedTransaction>),
    IdempotencyKey(IdempotencyKey),
    Change(Change, Extent),
    /// Bytes without an intact record.
    Damage(Range<u64>),
}

pub(crate) struct ScannedTransaction {
    pub(crate) record: TransactionRecord,
    pub(crate) header: Header,
    pub(crate) extent: Extent,
    /// Whether all pieces of the body are intact. Also true if the transaction has no pieces.
    pub(crate) has_body: bool,
}

/// The first intact copy of a certificate or signature end.
pub(crate) struct SharedFrame {
    pub(crate) kind: Kind,
    pub(crate) offset: u32,
    pub(crate) content: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct ScanResult {
    /// The shared frames, by the offset of their first copy. Transactions refer to them by that offset.
    pub(crate) shared: BTreeMap<u32, SharedFrame>,
    /// The offsets of the pages for which the disk has reported errors. That damage may not be permanent.
    pub(crate) unreadable_pages: BTreeSet<u64>,
}

/// Calls `visit` for each record and each damaged area in the first `length` bytes of a segment. Unreadable
/// pages count as damage, but the scan fails if the disk cannot read any page.
pub(crate) fn scan(
    folder: &Arc<Folder>,
    name: FileName,
    length: u64,
    mut visit: impl FnMut(Scanned),
) -> Result<ScanResult, StoreError> {
    let file = folder.reader(name.with_extension(SEGMENT));
    let mut window = Window {
        retries: &folder.retries,
        file,
        length,
        start: 0,
        bytes: Bytes::new(),
        error: None,
        unreadable_pages: BTreeSet::new(),
        has_read_any_page: false,
    };
    let framing = Framing { seed: name.seed() };
    let mut result = ScanResult::default();
    let mut offset = 0;
    // Where the last intact frame ends.
    let mut intact_end = 0;
    // Where the unbroken series of intact pieces before `offset` begins.
    let mut pieces_from = 0;
    while offset < length {
        let Some(IntactFrame { header, kind, content }) = window.frame_at(framing, offset)? else {
            offset += 1;
            continue;
        };
        if offset > intact_end {
            visit(Scanned::Damage(intact_end..offset));
            pieces_from = offset;
        }
        if header.begins_group {
            visit(Scanned::GroupBegin(offset));
        }
        let extent = Extent { offset: offset as u32, bytes: header.bytes as u32 };
        intact_end = offset + header.bytes as u64;
        match decode(kind, content, extent, offset - pieces_from, &mut result) {
            Ok(scanned) => scanned.into_iter().for_each(&mut visit),
            Err(Undecodable) => visit(Scanned::Damage(offset..intact_end)),
        }
        offset = intact_end;
        if kind != Kind::Piece {
            pieces_from = offset;
        }
    }
    if intact_end < length {
        visit(Scanned::Damage(intact_end..length));
    }
    match window.error {
        Some(error) if !window.has_read_any_page => Err(error),
        _ => Ok(ScanResult { unreadable_pages: window.unreadable_pages, ..result }),
    }
}

/// A frame matches its checksum, but its content is not valid in this format.
struct Undecodable;

/// Decodes the content of a frame. `pieces_bytes` is the length of the intact pieces right before it. Returns
/// `None` for a piece, and for a shared frame, which is added to `result` instead.
fn decode(
    kind: Kind,
    content: Bytes,
    extent: Extent,
    pieces_bytes: u64,
    result: &mut ScanResult,
) -> Result<Option<Scanned>, Undecodable> {
    Ok(match kind {
        Kind::Transaction => {
            let (record, header) = TransactionRecord::parse(content).ok_or(Undecodable)?;
            let has_body = record.pieces_bytes(&header) <= pieces_bytes;
            Some(Scanned::Transaction(Box::new(ScannedTransaction { record, header, extent, has_body })))
        }
        Kind::IdempotencyKey => {
            Some(Scanned::IdempotencyKey(IdempotencyKey::from_bytes(&content).ok_or(Undecodable)?))
        }
        Kind::Change => {
            // Decoding from a slice copies the fields. Decoding from `Bytes` would let the store's state keep
            // the whole read window in memory.
            let change = ChangeRecord::decode(&content[..]).ok().and_then(|record| record.change);
            Some(Scanned::Change(change.ok_or(Undecodable)?, extent))
        }
        Kind::Certificate | Kind::SignatureEnd => {
            // Each copy of a shared frame begins with the offset of the first copy, which is its `name`.
            let (name, content) = content.split_first_chunk().ok_or(Undecodable)?;
            let frame = || SharedFrame { kind, offset: extent.offset, content: content.to_vec() };
            result.shared.entry(u32::from_le_bytes(*name)).or_insert_with(frame);
            None
        }
        Kind::Piece => None,
    })
}

struct IntactFrame {
    header: FrameHeader,
    kind: Kind,
    content: Bytes,
}

/// A read buffer that moves forward through a file.
struct Window<'a> {
    retries: &'a ReadRetries,
    file: FileReader,
    length: u64,
    /// The offset of `bytes` in the file.
    start: u64,
    bytes: Bytes,
    /// The first error of the disk.
    error: Option<StoreError>,
    unreadable_pages: BTreeSet<u64>,
    has_read_any_page: bool,
}

impl Window<'_> {
    /// The intact frame at an offset, if there is one.
    fn frame_at(&mut self, framing: Framing, offset: u64) -> Result<Option<IntactFrame>, StoreError> {
        let Some(header_range) = self.cover(offset, HEADER_BYTES)? else { return Ok(None) };
        let Some(header) = framing.header(offset, &self.bytes[header_range]) else { return Ok(None) };
        let Some(frame) = self.cover(offset, header.bytes)? else { return Ok(None) };
        // A frame that has only zeros on an unreadable page would verify here, and fail in every later read.
        let pages = offset - offset % PAGE_BYTES..offset + header.bytes as u64;
        let is_readable = self.unreadable_pages.range(pages).next().is_none();
        let kind = framing.verify(offset, &self.bytes[frame.clone()]).filter(|_| is_readable);
        let Some(kind) = kind else { return Ok(None) };
        let content = self.bytes.slice(frame.start + OVERHEAD_BYTES..frame.end);
        Ok(Some(IntactFrame { header, kind, content }))
    }

    /// Makes sure that the buffer has the `length` bytes at `offset`, and returns their range in the buffer.
    /// Returns `None` if the file is too short.
    fn cover(&mut self, offset: u64, length: usize) -> Result<Option<Range<usize>>, StoreError> {
        let end = offset + length as u64;
        if end > self.length {
            return Ok(None);
        }
        if end > self.start + self.bytes.len() as u64 {
            self.start = offset - offset % PAGE_BYTES;
            let window_end = end.max(self.start + WINDOW_BYTES).next_multiple_of(PAGE_BYTES).min(self.length);
            self.bytes = self.read(self.start..window_end)?.into();
        }
        Ok(Some((offset - self.start) as usize..(end - self.start) as usize))
    }

    /// Reads whole pages. Those that the disk cannot read become zeros.
    fn read(&mut self, range: Range<u64>) -> Result<Vec<u8>, StoreError> {
        let length = range.end - range.start;
        match self.retries.run(|| self.file.read(range.start, length as usize)) {
            Ok(bytes) => {
                self.has_read_any_page = true;
                Ok(bytes)
            }
            Err(failed) if !failed.is_unreadable_sector() => Err(failed),
            Err(failed) if length <= PAGE_BYTES => {
                self.error.get_or_insert(failed);
                self.unreadable_pages.insert(range.start);
                Ok(vec![0; length as usize])
            }
            // Read page by page, to find out which pages are unreadable.
            Err(_) => {
                let pages = range.clone().step_by(PAGE_BYTES as usize);
                let pages = pages.map(|page| self.read(page..range.end.min(page + PAGE_BYTES)));
                Ok(pages.collect::<Result<Vec<_>, _>>()?.concat())
            }
        }
    }
}
