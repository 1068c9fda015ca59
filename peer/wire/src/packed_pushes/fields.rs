//! The numbers and byte strings that describe one push in a packed frame. Only those that differ from their
//! prediction are written.
//!
//! The order of both lists is part of the protocol. Fields that change often come first, so that their mask
//! fits into one byte.

use std::ops::{Index, IndexMut};

use bytes::Bytes;
use sorcha_peer_core::site::SITES_MAX;
use sorcha_peer_core::types::bounds::{CERTIFICATE_BYTES_MAX, HEADER_BYTES_MAX, SIGNATURE_BYTES_MAX};

use super::sections::{Section, SectionReader, SectionWriter};
use crate::error::FrameError;

#[derive(Debug, Clone, Copy)]
pub(super) enum NumberField {
    Published,
    BodyBytes,
    FrameSequence,
    Ack,
    Sequence,
    Hops,
    Flags,
    RegisterSequence,
    /// The index in a batch signature plus 1; 0 for any other signature.
    BatchPosition,
    BatchCount,
    Submitted,
    Again,
    AckBits,
    Rows,
    Incarnation,
}

const NUMBERS: usize = NumberField::Incarnation as usize + 1;
/// These are predicted to rise by 1, unless they are 0. All other fields are predicted to stay.
const COUNTERS: [NumberField; 4] = [
    NumberField::FrameSequence,
    NumberField::Sequence,
    NumberField::RegisterSequence,
    NumberField::BatchPosition,
];

#[derive(Debug, Clone, Copy)]
pub(super) enum StringField {
    Signature,
    IdempotencyHash,
    Headers,
    Register,
    PrivateId,
    /// The whole encoded header; empty if the other fields give it.
    VerbatimHeader,
    ServingPeers,
    Network,
    Origin,
    Certificate,
    CertificateDigest,
    OnwardSites,
}

/// The name, section and largest length of each [`StringField`].
const STRINGS: [(&str, Section, usize); StringField::OnwardSites as usize + 1] = [
    ("packed_pushes.signature", Section::Binary, SIGNATURE_BYTES_MAX),
    ("packed_pushes.idempotency_hash", Section::Binary, HEADER_BYTES_MAX),
    ("packed_pushes.headers", Section::Text, HEADER_BYTES_MAX),
    ("packed_pushes.register", Section::Text, HEADER_BYTES_MAX),
    ("packed_pushes.private_id", Section::Binary, HEADER_BYTES_MAX),
    ("packed_pushes.verbatim_header", Section::Text, HEADER_BYTES_MAX),
    ("packed_pushes.serving_peers", Section::Text, HEADER_BYTES_MAX),
    ("packed_pushes.network", Section::Text, HEADER_BYTES_MAX),
    ("packed_pushes.origin", Section::Binary, HEADER_BYTES_MAX),
    ("packed_pushes.certificate", Section::Binary, CERTIFICATE_BYTES_MAX),
    ("packed_pushes.certificate_sha256", Section::Binary, 32),
    ("packed_pushes.onward_sites", Section::Binary, SITES_MAX * size_of::<u32>()),
];

#[derive(Debug, Clone, Default)]
pub(super) struct Fields {
    numbers: [u64; NUMBERS],
    strings: [Bytes; STRINGS.len()],
}

impl Fields {
    /// The fields of the next push, as far as it does not say otherwise.
    pub(super) fn predict_next(&self) -> Self {
        let mut next = self.clone();
        for counter in COUNTERS {
            next[counter] = self[counter].wrapping_add((self[counter] != 0).into());
        }
        next
    }

    pub(super) fn write_changes(&self, predicted: &Self, sections: &mut SectionWriter) {
        let changed = (0..NUMBERS).filter(|&index| self.numbers[index] != predicted.numbers[index]);
        sections.write_number(changed.clone().map(|index| 1 << index).sum());
        for index in changed {
            let difference = self.numbers[index].wrapping_sub(predicted.numbers[index]) as i64;
            // ZigZag, as in protobuf's sint64.
            sections.write_number(((difference << 1) ^ (difference >> 63)) as u64);
        }
        let changed = (0..STRINGS.len()).filter(|&index| self.strings[index] != predicted.strings[index]);
        sections.write_number(changed.clone().map(|index| 1 << index).sum());
        for index in changed {
            let (_, section, _) = STRINGS[index];
            sections.write_number(self.strings[index].len() as u64);
            sections.write_bytes(section, &self.strings[index]);
        }
    }

    /// Applies what [`Self::write_changes`] has written to this prediction.
    pub(super) fn read_changes(&mut self, sections: &mut SectionReader) -> Result<(), FrameError> {
        let mask = sections.read_mask(NUMBERS)?;
        for index in (0..NUMBERS).filter(|index| mask & (1 << index) != 0) {
            let zigzag = sections.read_number()?;
            self.numbers[index] =
                self.numbers[index].wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg());
        }
        let mask = sections.read_mask(STRINGS.len())?;
        for index in (0..STRINGS.len()).filter(|index| mask & (1 << index) != 0) {
            let (name, section, max) = STRINGS[index];
            let length = sections.read_length(name, max)?;
            self.strings[index] = sections.read_bytes(section, length)?;
        }
        Ok(())
    }

    /// The value of a field that must be UTF-8.
    pub(super) fn text(&self, field: StringField) -> Result<String, FrameError> {
        let (name, ..) = STRINGS[field as usize];
        String::from_utf8(self[field].to_vec()).map_err(|_| FrameError(format!("{name} is not UTF-8")))
    }
}

impl Index<NumberField> for Fields {
    type Output = u64;

    fn index(&self, field: NumberField) -> &u64 {
        &self.numbers[field as usize]
    }
}

impl IndexMut<NumberField> for Fields {
    fn index_mut(&mut self, field: NumberField) -> &mut u64 {
        &mut self.numbers[field as usize]
    }
}

impl Index<StringField> for Fields {
    type Output = Bytes;

    fn index(&self, field: StringField) -> &Bytes {
        &self.strings[field as usize]
    }
}

impl IndexMut<StringField> for Fields {
    fn index_mut(&mut self, field: StringField) -> &mut Bytes {
        &mut self.strings[field as usize]
    }
}
