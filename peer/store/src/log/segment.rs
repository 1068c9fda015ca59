//! Reads the frames of a segment at known offsets. The content of a frame is returned only after its checksum
//! has been verified.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::frame::{Framing, HEADER_BYTES, Kind, OVERHEAD_BYTES};
use super::name::{FileName, SEGMENT};
use crate::error::{StoreError, Suspect};
use crate::folder::{FileReader, Folder};

/// The length of a piece's content; only the last piece of a series may be shorter. It equals the size of a
/// chunk, because other peers request a body chunk by chunk.
pub(crate) const PIECE_BYTES: usize = sorcha_peer_core::types::bounds::CHUNK_BYTES;
/// A shared frame has several copies, whose content begins with its *name*: the offset of the first copy, in
/// this many bytes.
pub(crate) const SHARED_NAME_BYTES: usize = 4;

/// Where a frame lies in its segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) offset: u32,
    pub(crate) bytes: u32,
}

impl Extent {
    pub(crate) fn end(self) -> u32 {
        self.offset + self.bytes
    }
}

/// The bytes that `content_bytes` take in a segment when they are split into pieces.
pub(crate) fn framed_bytes(content_bytes: u64) -> u64 {
    content_bytes + content_bytes.div_ceil(PIECE_BYTES as u64) * OVERHEAD_BYTES as u64
}

pub(crate) struct Segment {
    pub(crate) name: FileName,
    file: FileReader,
    framing: Framing,
    /// Maps the name of each shared frame whose first copy is damaged to the offset of an intact copy.
    substitutes: BTreeMap<u32, u32>,
}

impl Segment {
    pub(crate) fn new(folder: &Arc<Folder>, name: FileName, substitutes: BTreeMap<u32, u32>) -> Arc<Self> {
        let file = folder.reader(name.with_extension(SEGMENT));
        let framing = Framing { seed: name.seed() };
        Arc::new(Self { name, file, framing, substitutes })
    }

    /// Keeps the file open until the folder removes or releases it ([`FileReader::hold`]).
    pub(crate) fn hold(&self) {
        self.file.hold();
    }

    pub(crate) fn damaged_at(&self, offset: u64) -> StoreError {
        let detail = format!("the record at byte {offset} is corrupt");
        StoreError::damaged(Suspect::Segment(self.name.number), &self.file.path(), detail)
    }

    /// Reads bytes without verifying them. The caller passes each frame in them to [`Self::content`].
    pub(crate) fn read(&self, offset: u64, length: usize) -> Result<Bytes, StoreError> {
        let read = self.file.read(offset, length);
        read.map(Bytes::from).map_err(|error| error.blame(Suspect::Segment(self.name.number)))
    }

    /// Verifies the frame that was read at `offset`, and returns its content.
    pub(crate) fn content(&self, offset: u64, frame: &Bytes, kind: Kind) -> Result<Bytes, StoreError> {
        if self.framing.verify(offset, frame) != Some(kind) {
            return Err(self.damaged_at(offset));
        }
        Ok(frame.slice(OVERHEAD_BYTES..))
    }

    /// The certificate or signature end that was first written at `name`.
    pub(crate) fn read_shared(&self, name: u32, kind: Kind) -> Result<Bytes, StoreError> {
        let offset = u64::from(self.substitutes.get(&name).copied().unwrap_or(name));
        self.file.cached(offset, || {
            let header_bytes = self.read(offset, HEADER_BYTES)?;
            let header = self.framing.header(offset, &header_bytes).ok_or_else(|| self.damaged_at(offset))?;
            let frame = self.read(offset, header.bytes)?;
            let content = self.content(offset, &frame, kind)?;
            if !content.starts_with(&name.to_le_bytes()) {
                return Err(self.damaged_at(offset));
            }
            Ok(content.slice(SHARED_NAME_BYTES..))
        })
    }
}

/// The consecutive pieces of one body or chunk tree in a segment.
#[derive(Clone)]
pub(crate) struct Pieces {
    pub(crate) segment: Arc<Segment>,
    /// The offset of the first piece's frame.
    pub(crate) offset: u64,
    pub(crate) content_bytes: u64,
}

impl Pieces {
    /// Reads a range of the content. Only the pieces that it touches are read.
    pub(crate) fn read(&self, range: Range<u64>) -> Result<Bytes, StoreError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        // `first..end` is the range, widened to whole pieces. `start` is its offset in the segment.
        let first = range.start - range.start % PIECE_BYTES as u64;
        let end = range.end.next_multiple_of(PIECE_BYTES as u64).min(self.content_bytes);
        let start = self.offset + framed_bytes(first);
        let frames = self.segment.read(start, framed_bytes(end - first) as usize)?;
        let mut pieces = Vec::new();
        for at in (0..frames.len()).step_by(OVERHEAD_BYTES + PIECE_BYTES) {
            let frame = frames.slice(at..frames.len().min(at + OVERHEAD_BYTES + PIECE_BYTES));
            pieces.push(self.segment.content(start + at as u64, &frame, Kind::Piece)?);
        }
        let content = if let [only] = pieces.as_slice() { only.clone() } else { pieces.concat().into() };
        Ok(content.slice((range.start - first) as usize..(range.end - first) as usize))
    }
}
