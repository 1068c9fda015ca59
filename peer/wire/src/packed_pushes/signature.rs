//! Leaves out the parts of a signature field that the receiver can compute. Nothing is verified here.
//!
//! An ECDSA signature travels as its two scalars, without the framing of DER. The field of a batch signature
//! is `0x01 || count || index || inclusion proof || DER`, and most nodes of its proof follow from the other
//! headers in the frame.

use std::collections::BTreeMap;

use bytes::Bytes;
use sorcha_peer_core::tree;
use sorcha_peer_core::types::Hash;
use sorcha_peer_core::types::bounds::HEADERS_PER_SIGNATURE_MAX;

use super::sections::{Section, SectionReader, SectionWriter};
use crate::error::FrameError;
use crate::fields::exactly;

/// First byte of a batch signature.
const BATCH: u8 = 1;
const HASH_BYTES: usize = 32;
/// Each of the scalars r and s of P-256.
const SCALAR_BYTES: usize = 32;
// Tags of ASN.1 (ITU-T X.690).
const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 2;

/// `r || s`, if [`der_from_scalars`] gives exactly these bytes back.
pub(super) fn scalars_from_der(der: &[u8]) -> Option<[u8; 2 * SCALAR_BYTES]> {
    let mut scalars = [0; 2 * SCALAR_BYTES];
    let mut rest = der.get(2..)?;
    for scalar in scalars.chunks_mut(SCALAR_BYTES) {
        let ([_tag, length], after) = rest.split_first_chunk()?;
        let (digits, after) = after.split_at_checked(usize::from(*length))?;
        let digits = digits.strip_prefix(&[0]).unwrap_or(digits);
        scalar[SCALAR_BYTES.checked_sub(digits.len())?..].copy_from_slice(digits);
        rest = after;
    }
    (der_from_scalars(&scalars) == der).then_some(scalars)
}

/// The `Ecdsa-Sig-Value` of RFC 3279 § 2.2.3.
pub(super) fn der_from_scalars(scalars: &[u8; 2 * SCALAR_BYTES]) -> Vec<u8> {
    let mut der = vec![SEQUENCE, 0];
    for scalar in scalars.chunks(SCALAR_BYTES) {
        let digits = &scalar[scalar.iter().position(|byte| *byte != 0).unwrap_or(SCALAR_BYTES - 1)..];
        let needs_sign_byte = digits[0] >= 0x80;
        der.extend([INTEGER, digits.len() as u8 + u8::from(needs_sign_byte)]);
        der.extend(needs_sign_byte.then_some(0));
        der.extend_from_slice(digits);
    }
    der[1] = der.len() as u8 - 2;
    der
}

/// A header's place in a batch. `index < count <= HEADERS_PER_SIGNATURE_MAX`.
#[derive(Debug)]
pub(super) struct BatchPlace {
    pub(super) index: u64,
    pub(super) count: u64,
    /// With `count`, it identifies the batch.
    pub(super) signature: Bytes,
}

/// The place and the inclusion proof; `None` if the field is no batch signature.
pub(super) fn split_batch_signature(field: &Bytes) -> Option<(BatchPlace, Bytes)> {
    let rest = field.strip_prefix(&[BATCH])?;
    let (count, rest) = rest.split_first_chunk()?;
    let (index, rest) = rest.split_first_chunk()?;
    let count = u64::from(u16::from_be_bytes(*count));
    let index = u64::from(u16::from_be_bytes(*index));
    if index >= count || count > HEADERS_PER_SIGNATURE_MAX as u64 {
        return None;
    }
    let (proof, der) = rest.split_at_checked(tree::proof_nodes(index, count).len() * HASH_BYTES)?;
    Some((BatchPlace { index, count, signature: field.slice_ref(der) }, field.slice_ref(proof)))
}

/// The nodes of each batch's tree that the receiver of a frame has so far. The sender keeps the same table.
#[derive(Debug, Default)]
pub(super) struct KnownNodes(BTreeMap<(u64, Bytes), PartialTree>);

impl KnownNodes {
    fn tree_of(&mut self, place: &BatchPlace) -> &mut PartialTree {
        let tree = self.0.entry((place.count, place.signature.clone()));
        tree.or_insert_with(|| PartialTree { leaf_count: place.count, nodes: BTreeMap::new() })
    }

    pub(super) fn add_leaf(&mut self, place: &BatchPlace, digest: &Hash) {
        self.tree_of(place).nodes.insert((0, place.index), tree::leaf(digest.as_bytes()));
    }

    /// Writes the nodes of a proof that the receiver cannot compute, after a mask of them.
    pub(super) fn write_proof(&mut self, place: &BatchPlace, proof: &[u8], sections: &mut SectionWriter) {
        let known = self.tree_of(place);
        let mut mask = 0;
        let mut written = Vec::new();
        let nodes = tree::proof_nodes(place.index, place.count);
        for (bit, (node, hash)) in nodes.into_iter().zip(proof.as_chunks().0).enumerate() {
            let hash = Hash::from_bytes(*hash);
            if known.compute_node(node) != Some(hash) {
                known.nodes.insert(node, hash);
                mask |= 1 << bit;
                written.extend_from_slice(hash.as_bytes());
            }
        }
        sections.write_bytes(Section::Binary, &[mask]);
        sections.write_bytes(Section::Binary, &written);
    }

    /// Reads a proof, and returns the part of the signature field before the DER.
    pub(super) fn read_prefix(
        &mut self,
        place: &BatchPlace,
        sections: &mut SectionReader,
    ) -> Result<Vec<u8>, FrameError> {
        const FIELD: &str = "packed_pushes.proof";
        let known = self.tree_of(place);
        let mut prefix = vec![BATCH];
        prefix.extend((place.count as u16).to_be_bytes());
        prefix.extend((place.index as u16).to_be_bytes());
        let mask = sections.read_bytes(Section::Binary, 1)?[0];
        for (bit, node) in tree::proof_nodes(place.index, place.count).into_iter().enumerate() {
            // Also for a node that the frame carries, so that this table stays equal to the sender's.
            let mut hash = known.compute_node(node);
            if mask & (1 << bit) != 0 {
                let written =
                    Hash::from_bytes(exactly(FIELD, &sections.read_bytes(Section::Binary, HASH_BYTES)?)?);
                known.nodes.insert(node, written);
                hash = Some(written);
            }
            prefix.extend_from_slice(hash.ok_or_else(|| FrameError::missing(FIELD))?.as_bytes());
        }
        Ok(prefix)
    }
}

#[derive(Debug)]
struct PartialTree {
    leaf_count: u64,
    /// By level and place, as in [`tree::levels`].
    nodes: BTreeMap<(u32, u64), Hash>,
}

impl PartialTree {
    fn compute_node(&mut self, (level, place): (u32, u64)) -> Option<Hash> {
        if let Some(hash) = self.nodes.get(&(level, place)) {
            return Some(*hash);
        }
        let below = level.checked_sub(1)?;
        let mut hash = self.compute_node((below, 2 * place))?;
        // A last node without a sibling rises unchanged.
        if (2 * place + 1) << below < self.leaf_count {
            hash = tree::root(&[hash, self.compute_node((below, 2 * place + 1))?]);
        }
        self.nodes.insert((level, place), hash);
        Some(hash)
    }
}
