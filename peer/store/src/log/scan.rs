//! Reads a segment from its beginning to its end. Behind damage it tries every offset until a frame verifies, so that damage costs only the
//! records that it touches.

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
use crate::error::{StoreError, is_unreadable};
use crate::folder::{FileReader, Folder};
use crate::read_retries::ReadRetries;

/// Bytes that are read at a time.
const WINDOW_BYTES: u64 = 1024 * 1024;
/// The unit that is given up where the disk reports an error.
const PAGE_BYTES: u64 = 4096;

/// What a scan finds, in the order of the file.
pub(crate) enum Scanned {
    /// Everything before this offset had been synced when the next record was written.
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
    /// None of its pieces is damaged.
    pub(crate) has_body: bool,
}

/// The first intact copy of a certificate or signature end.
pub(crate) struct SharedFrame {
    pub(crate) kind: Kind,
    pub(crate) offset: u32,
    pub(crate) content: Vec<u8>,
}

/// What is known of a segment at the end of its scan.
#[derive(Default)]
pub(crate) struct ScanResult {
    /// By the offset at which each was first written.
    pub(crate) shared: BTreeMap<u32, SharedFrame>,
    /// The offsets of the pages for which the disk has reported errors. That damage may not be permanent.
    pub(crate) unreadable_pages: BTreeSet<u64>,
}

/// Calls `visit` for everything in a segment of this length. Fails if the disk can read nothing of it.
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
        has_read: false,
    };
    let framing = Framing { seed: name.seed() };
    let mut result = ScanResult::default();
    // `intact_end`: where the last intact frame ends. `pieces_from`: where the unbroken run of pieces before `offset` begins.
    let mut offset = 0;
    let mut intact_end = 0;
    let mut pieces_from = 0;
    while offset < length {
        let Some((header, kind, content)) = window.frame_at(framing, offset)? else {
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
        Some(error) if !window.has_read => Err(error),
        _ => Ok(ScanResult { unreadable_pages: window.unreadable_pages, ..result }),
    }
}

/// A frame has its checksum, but no writer of this format has written its content.
struct Undecodable;

/// Decodes a frame that follows so many bytes of intact pieces. Shared frames are added to `result`.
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
            // From a slice, so that the state does not keep the whole window in memory.
            let change = ChangeRecord::decode(&content[..]).ok().and_then(|record| record.change);
            Some(Scanned::Change(change.ok_or(Undecodable)?, extent))
        }
        Kind::Certificate | Kind::SignatureEnd => {
            let (name, content) = content.split_first_chunk().ok_or(Undecodable)?;
            let frame = || SharedFrame { kind, offset: extent.offset, content: content.to_vec() };
            result.shared.entry(u32::from_le_bytes(*name)).or_insert_with(frame);
            None
        }
        Kind::Piece => None,
    })
}

/// The part of a file that was read last.
struct Window<'a> {
    retries: &'a ReadRetries,
    file: FileReader,
    length: u64,
    start: u64,
    bytes: Bytes,
    /// The first error of the disk.
    error: Option<StoreError>,
    /// By their offsets.
    unreadable_pages: BTreeSet<u64>,
    /// At least one page could be read.
    has_read: bool,
}

impl Window<'_> {
    /// The intact frame at an offset, if there is one.
    fn frame_at(
        &mut self,
        framing: Framing,
        offset: u64,
    ) -> Result<Option<(FrameHeader, Kind, Bytes)>, StoreError> {
        let Some(header) = self.cover(offset, HEADER_BYTES)? else { return Ok(None) };
        let Some(header) = framing.header(offset, &self.bytes[header]) else { return Ok(None) };
        let Some(frame) = self.cover(offset, header.bytes)? else { return Ok(None) };
        // A frame that has only zeros on an unreadable page would verify here, and fail in every later read.
        let pages = offset - offset % PAGE_BYTES..offset + header.bytes as u64;
        let is_readable = self.unreadable_pages.range(pages).next().is_none();
        let kind = framing.verify(offset, &self.bytes[frame.clone()]).filter(|_| is_readable);
        Ok(kind.map(|kind| (header, kind, self.bytes.slice(frame.start + OVERHEAD_BYTES..frame.end))))
    }

    /// Moves the window over these bytes, and returns where it has them; `None`: the file ends before.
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
                self.has_read = true;
                Ok(bytes)
            }
            Err(failed) if !matches!(&failed, StoreError::Io { error, .. } if is_unreadable(error)) => {
                Err(failed)
            }
            Err(failed) if length <= PAGE_BYTES => {
                self.error.get_or_insert(failed);
                self.unreadable_pages.insert(range.start);
                Ok(vec![0; length as usize])
            }
            Err(_) => {
                let pages = range.clone().step_by(PAGE_BYTES as usize);
                let pages = pages.map(|page| self.read(page..range.end.min(page + PAGE_BYTES)));
                Ok(pages.collect::<Result<Vec<_>, _>>()?.concat())
            }
        }
    }
}
