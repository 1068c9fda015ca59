//! The two sections of a packed frame: `binary` for bytes that do not compress, and `text`, which may be
//! deflated.

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use sorcha_peer_core::types::bounds::FRAME_BYTES_MAX;

use crate::deflate::{deflate, inflate};
use crate::error::FrameError;
use crate::fields::value_at_most;

#[derive(Debug, Clone, Copy)]
pub(super) enum Section {
    Binary,
    Text,
}

#[derive(Debug, Default)]
pub(super) struct SectionWriter {
    binary: Vec<u8>,
    pub(super) text: Vec<u8>,
}

impl SectionWriter {
    pub(super) fn len(&self) -> usize {
        self.binary.len() + self.text.len()
    }

    pub(super) fn write_number(&mut self, number: u64) {
        encode_varint(number, &mut self.binary);
    }

    pub(super) fn write_bytes(&mut self, section: Section, bytes: &[u8]) {
        match section {
            Section::Binary => self.binary.extend_from_slice(bytes),
            Section::Text => self.text.extend_from_slice(bytes),
        }
    }

    pub(super) fn append(&mut self, other: &Self) {
        self.binary.extend_from_slice(&other.binary);
        self.text.extend_from_slice(&other.text);
    }

    /// The body of a frame with `count` entries, and how many of its bytes are the text.
    pub(super) fn encode(&self, count: usize, may_deflate: bool) -> (Bytes, usize) {
        let deflated = if may_deflate { deflate(&self.text) } else { None };
        let inflated_bytes = if deflated.is_some() { self.text.len() } else { 0 };
        let mut lengths = Vec::new();
        for number in [count, self.binary.len(), inflated_bytes] {
            encode_varint(number as u64, &mut lengths);
        }
        let text = deflated.as_deref().unwrap_or(&self.text);
        ([&lengths, &self.binary, text].concat().into(), text.len())
    }
}

/// The unread rest of both sections.
#[derive(Debug)]
pub(super) struct SectionReader {
    pub(super) binary: Bytes,
    pub(super) text: Bytes,
    /// The size of the whole text on the wire.
    pub(super) text_carried: usize,
}

impl SectionReader {
    /// Returns the number of entries, and the sections with the text inflated.
    pub(super) fn decode(packed: &Bytes) -> Result<(usize, Self), FrameError> {
        let mut reader = Self { binary: packed.clone(), text: Bytes::new(), text_carried: 0 };
        let count = reader.read_length("packed_pushes.count", FRAME_BYTES_MAX)?;
        let binary_bytes = reader.read_length("packed_pushes.binary_bytes", FRAME_BYTES_MAX)?;
        let inflated_bytes = reader.read_length("packed_pushes.inflated_bytes", FRAME_BYTES_MAX)?;
        if binary_bytes > reader.binary.len() {
            return Err(truncated());
        }
        reader.text = reader.binary.split_off(binary_bytes);
        reader.text_carried = reader.text.len();
        if inflated_bytes > 0 {
            reader.text = inflate("packed_pushes.text", &reader.text, inflated_bytes)?.into();
        }
        Ok((count, reader))
    }

    pub(super) fn read_number(&mut self) -> Result<u64, FrameError> {
        decode_varint(&mut self.binary).map_err(|_| truncated())
    }

    pub(super) fn read_length(&mut self, field: &'static str, max: usize) -> Result<usize, FrameError> {
        let length = self.read_number()?;
        value_at_most(field, length, max as u64).map(|()| length as usize)
    }

    /// Reads a mask with one bit for each of `count` values.
    pub(super) fn read_mask(&mut self, count: usize) -> Result<usize, FrameError> {
        self.read_length("packed_pushes.mask", (1 << count) - 1)
    }

    /// Returns a copy, so that a transaction that is kept does not keep the whole frame in memory.
    pub(super) fn read_bytes(&mut self, section: Section, length: usize) -> Result<Bytes, FrameError> {
        let rest = match section {
            Section::Binary => &mut self.binary,
            Section::Text => &mut self.text,
        };
        if length > rest.len() {
            return Err(truncated());
        }
        Ok(Bytes::copy_from_slice(&rest.split_to(length)))
    }
}

fn truncated() -> FrameError {
    FrameError("packed_pushes ends in the middle of a value".into())
}
