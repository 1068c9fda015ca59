//! The signature field of a header. The header may be signed alone or in a batch (see `HeaderSigner`).
//!
//! A header that is signed alone has the DER of its signature. A header of a batch has one signature over the
//! Merkle tree of all their digests (RFC 9162 § 2.1), after its own inclusion proof: `0x01 || count (2 bytes,
//! big-endian) || index (2 bytes, big-endian) || inclusion proof || DER`. DER begins with 0x30, so the first
//! byte distinguishes the forms, and count and index give the length of the proof. The signed message is
//! `BATCH_DOMAIN || count || root`. The digest is the SHA-256 of what would be signed alone: the transaction
//! id, unless the transaction was published again. docs/reference/protocol.md specifies this for other
//! implementations.

use bytes::{BufMut, Bytes, BytesMut};
use sorcha_peer_core::tree;
use sorcha_peer_core::types::{BATCH_DOMAIN, Hash};

/// Headers under one signature: their proofs have eight hashes.
pub(super) const HEADERS_MAX: usize = sorcha_peer_core::types::bounds::HEADERS_PER_SIGNATURE_MAX;
/// First byte of a batch signature.
const BATCH: u8 = 1;
const PREFIX_BYTES: usize = 5;
const HASH_BYTES: usize = 32;
/// Levels below the root of the largest tree.
const LEVELS_MAX: usize = HEADERS_MAX.next_power_of_two().ilog2() as usize;

/// The Merkle tree of a batch of headers.
pub(super) struct BatchTree {
    count: u16,
    levels: Vec<Vec<Hash>>,
}

impl BatchTree {
    /// The tree of 2 to [`HEADERS_MAX`] digests.
    pub(super) fn new(digests: impl IntoIterator<Item = Hash>) -> Self {
        let leaves: Vec<Hash> = digests.into_iter().map(|digest| tree::leaf(digest.as_bytes())).collect();
        let count = u16::try_from(leaves.len()).expect("at most HEADERS_MAX headers");
        Self { count, levels: tree::levels(leaves) }
    }

    /// The bytes to be signed.
    pub(super) fn message(&self) -> Vec<u8> {
        let root = self.levels.last().and_then(|top| top.first()).expect("a tree has a root");
        message(self.count, root)
    }

    /// The signature field of the header at `index`. `der` is the signature of [`Self::message`].
    pub(super) fn field(&self, index: u16, der: &[u8]) -> Bytes {
        let nodes = tree::proof_nodes(u64::from(index), u64::from(self.count));
        let mut field = BytesMut::with_capacity(PREFIX_BYTES + nodes.len() * HASH_BYTES + der.len());
        field.put_u8(BATCH);
        field.put_u16(self.count);
        field.put_u16(index);
        for (level, place) in nodes {
            field.put_slice(self.levels[level as usize][place as usize].as_bytes());
        }
        field.put_slice(der);
        field.freeze()
    }
}

pub(super) enum SignatureField<'a> {
    /// The signature of the header itself.
    Single(&'a [u8]),
    /// The signature of a batch, and the message that it signs.
    Batch { message: Vec<u8>, der: &'a [u8] },
}

/// Decodes signature fields. The proofs of consecutive headers pass through mostly the same nodes, which it
/// hashes only once.
#[derive(Default)]
pub(super) struct FieldDecoder {
    /// For each level, the two siblings that were hashed last, and their parent.
    last_hashed: [Option<([Hash; 2], Hash)>; LEVELS_MAX],
}

impl FieldDecoder {
    /// Decodes the signature field of the header with this digest; `None`: the field is malformed.
    pub(super) fn decode<'a>(&mut self, digest: &Hash, field: &'a [u8]) -> Option<SignatureField<'a>> {
        let Some((prefix, mut rest)) =
            field.split_first_chunk::<PREFIX_BYTES>().filter(|(prefix, _)| prefix[0] == BATCH)
        else {
            return Some(SignatureField::Single(field));
        };
        let count = u16::from_be_bytes([prefix[1], prefix[2]]);
        let index = u16::from_be_bytes([prefix[3], prefix[4]]);
        if !(2..=HEADERS_MAX).contains(&usize::from(count)) {
            return None;
        }
        let next_sibling = || {
            let (sibling, after) = rest.split_first_chunk::<HASH_BYTES>()?;
            rest = after;
            Some(Hash::from_bytes(*sibling))
        };
        let parent_of = |level, siblings| self.parent_of(level, siblings);
        let leaf = tree::leaf(digest.as_bytes());
        let root = tree::follow_proof(leaf, index.into(), count.into(), next_sibling, parent_of)?;
        Some(SignatureField::Batch { message: message(count, &root), der: rest })
    }

    fn parent_of(&mut self, level: usize, siblings: [Hash; 2]) -> Hash {
        let last = &mut self.last_hashed[level];
        last.take_if(|(hashed, _)| *hashed != siblings);
        last.get_or_insert_with(|| (siblings, tree::root(&siblings))).1
    }
}

fn message(count: u16, root: &Hash) -> Vec<u8> {
    [BATCH_DOMAIN, &count.to_be_bytes(), root.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::envelope::{signed_digest, signed_message};
    use sorcha_peer_core::types::{AGAIN_DOMAIN, WallTime};

    use super::*;

    fn id(number: u8) -> Hash {
        Hash::from_bytes([number; 32])
    }

    fn decode<'a>(digest: &Hash, field: &'a [u8]) -> Option<SignatureField<'a>> {
        FieldDecoder::default().decode(digest, field)
    }

    #[test]
    fn every_header_of_a_batch_leads_to_the_signed_message() {
        let mut decoder = FieldDecoder::default();
        for count in 2..=70_u8 {
            let tree = BatchTree::new((0..count).map(id));
            for index in 0..count {
                let field = tree.field(u16::from(index), b"0der");
                let Some(SignatureField::Batch { message, der }) = decoder.decode(&id(index), &field) else {
                    panic!("{index} of {count} is not decoded");
                };
                assert_eq!((message, der), (tree.message(), b"0der".as_slice()));
            }
        }
    }

    #[test]
    fn another_header_index_or_count_leads_to_another_message() {
        let tree = BatchTree::new((0..9).map(id));
        let field = tree.field(4, b"0der");
        let leads_there = |id: &Hash, field: &[u8]| matches!(decode(id, field), Some(SignatureField::Batch { message, der: b"0der" }) if message == tree.message());
        assert!(leads_there(&id(4), &field));
        assert!(!leads_there(&id(5), &field), "another header");
        for at in 0..field.len() - 4 {
            let mut damaged = field.to_vec();
            damaged[at] ^= 1;
            assert!(!leads_there(&id(4), &damaged), "byte {at}");
        }
        let single = |field: &[u8]| matches!(decode(&id(4), field), Some(SignatureField::Single(_)));
        assert!(single(b"0der") && single(b"") && single(&field[..4]));
        let malformed = |field: &[u8]| decode(&id(4), field).is_none();
        assert!(malformed(&field[..40]), "truncated within the proof");
        for (count, index) in [(0_u16, 0_u16), (1, 0), (9, 9), (257, 0)] {
            let field = [&[1], count.to_be_bytes().as_slice(), &index.to_be_bytes(), &[0; 400]].concat();
            assert!(malformed(&field), "{index} of {count}");
        }
    }

    #[test]
    fn the_test_vectors_match() {
        let file = include_str!("../../../../proto/vectors/signatures.json");
        let file: serde_json::Value = serde_json::from_str(file).expect("JSON");
        let bytes =
            |value: &serde_json::Value| hex::decode(value.as_str().expect("a text")).expect("hexadecimal");
        let several = &file["several"];
        let list = |name: &str| several[name].as_array().expect("a list").iter().map(bytes);
        let ids: Vec<Hash> = list("ids").map(|id| Hash::from_slice(&id).expect("an id")).collect();
        let tree = BatchTree::new(ids.iter().copied());
        let der = bytes(&several["der"]);
        assert_eq!(tree.message(), bytes(&several["message"]));
        for ((index, id), field) in (0..).zip(&ids).zip(list("fields")) {
            assert_eq!(tree.field(index, &der), field);
            assert!(
                matches!(decode(id, &field), Some(SignatureField::Batch { message, .. }) if message == tree.message())
            );
        }
        let again = &file["again"];
        let at = again["again_unix_ms"].as_u64().map(WallTime::from_unix_ms);
        let message = bytes(&again["message"]);
        let header = &message[AGAIN_DOMAIN.len() + 8..];
        assert_eq!(signed_message(header, at), message);
        assert_eq!(signed_digest(header, at).as_bytes().as_slice(), bytes(&again["digest"]));
    }

    #[test]
    fn the_longest_field_is_within_its_limit() {
        let tree = BatchTree::new((0..HEADERS_MAX).map(|number| Hash::from_bytes([number as u8; 32])));
        let longest = (0..HEADERS_MAX as u16).map(|index| tree.field(index, &[0x30; 72]).len()).max();
        assert!(longest <= Some(sorcha_peer_core::types::bounds::SIGNATURE_BYTES_MAX), "{longest:?}");
    }
}
