//! The bytes of a body or chunk, in plain and optionally compressed form (docs/internals/encoding.md).
//!
//! Holds both forms and lists the codings, but does not compress or decompress: that needs CPU time that the
//! driver's loop cannot spare. `peer/wire` does it when frames are read and when bodies are submitted or
//! loaded.

use bytes::Bytes;

/// A compression format for bodies on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Coding {
    /// One block of LZ4, without a frame and without a dictionary.
    Lz4Block,
}

/// The compression formats that a peer can decode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Codings {
    lz4_block: bool,
}

impl Codings {
    /// No compression: the default for a peer that announces no codings.
    pub const NONE: Self = Self { lz4_block: false };
    /// All that this version knows.
    pub const ALL: Self = Self { lz4_block: true };

    /// Adds a coding.
    #[must_use]
    pub fn with(self, coding: Coding) -> Self {
        match coding {
            Coding::Lz4Block => Self { lz4_block: true },
        }
    }

    /// The codings that are in both sets.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self { lz4_block: self.lz4_block && other.lz4_block }
    }

    /// Whether the set contains this coding.
    pub fn contains(self, coding: Coding) -> bool {
        match coding {
            Coding::Lz4Block => self.lz4_block,
        }
    }

    /// Iterates over the codings.
    pub fn iter(self) -> impl Iterator<Item = Coding> {
        self.lz4_block.then_some(Coding::Lz4Block).into_iter()
    }
}

/// The bytes of a body or chunk, with their compressed form if there is one. The compressed form is the
/// shorter.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Payload {
    plain: Bytes,
    packed: Option<(Coding, Bytes)>,
}

impl Payload {
    /// Creates a payload with both forms. The caller guarantees that `packed` decompresses to `plain`.
    pub fn packed(plain: Bytes, coding: Coding, packed: Bytes) -> Self {
        Self { plain, packed: Some((coding, packed)) }
    }

    /// The uncompressed bytes. Applications get these, and the body's Merkle tree is computed over them.
    pub fn plain(&self) -> &Bytes {
        &self.plain
    }

    /// The compressed form, if there is one.
    pub fn coded(&self) -> Option<(Coding, &Bytes)> {
        self.packed.as_ref().map(|(coding, bytes)| (*coding, bytes))
    }

    /// Length of the plain bytes.
    pub fn len(&self) -> usize {
        self.plain.len()
    }

    /// Whether the plain bytes are empty.
    pub fn is_empty(&self) -> bool {
        self.plain.is_empty()
    }

    /// Length on the wire.
    pub fn carried_len(&self) -> usize {
        self.packed.as_ref().map_or(self.plain.len(), |(_, bytes)| bytes.len())
    }

    /// Memory used by both forms, in bytes.
    pub fn memory(&self) -> usize {
        self.plain.len() + self.packed.as_ref().map_or(0, |(_, bytes)| bytes.len())
    }

    /// Replaces the buffer of the plain bytes, so that a download keeps a large body in memory only once.
    ///
    /// The download copies each chunk into one buffer for the whole body, and meanwhile leaves the chunk's
    /// payload with empty plain bytes. The caller must put the original bytes back before the payload is
    /// used.
    #[must_use]
    pub(crate) fn kept_in(self, plain: Bytes) -> Self {
        Self { plain, ..self }
    }

    /// Copies the compressed form out of the receive buffer, all of which it would otherwise keep in memory.
    #[must_use]
    pub(crate) fn with_packed_copied(mut self) -> Self {
        self.packed = self.packed.map(|(coding, bytes)| (coding, Bytes::copy_from_slice(&bytes)));
        self
    }

    /// Drops the compressed form unless its coding is in `codings`.
    #[must_use]
    pub fn for_reader_of(mut self, codings: Codings) -> Self {
        self.packed = self.packed.filter(|(coding, _)| codings.contains(*coding));
        self
    }
}

impl From<Bytes> for Payload {
    fn from(plain: Bytes) -> Self {
        Self { plain, packed: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_without_the_coding_gets_plain_bytes() {
        let plain = Bytes::from_static(b"aaaaaaaa");
        let packed = Bytes::from_static(b"a8");
        let payload = Payload::packed(plain.clone(), Coding::Lz4Block, packed);
        assert_eq!((payload.len(), payload.carried_len(), payload.memory()), (8, 2, 10));
        assert_eq!(payload.clone().for_reader_of(Codings::ALL), payload);
        for codings in [Codings::NONE, Codings::ALL.and(Codings::NONE)] {
            assert_eq!(payload.clone().for_reader_of(codings), Payload::from(plain.clone()));
        }
        assert_eq!(Codings::NONE.with(Coding::Lz4Block).iter().collect::<Vec<_>>(), [Coding::Lz4Block]);
    }
}
