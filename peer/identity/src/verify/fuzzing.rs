//! Fuzz target: feeds arbitrary bytes to the decoder of a transaction's signature field.

use sorcha_peer_core::types::{BATCH_DOMAIN, Hash};

use super::signature_field::{BatchTree, FieldDecoder, SignatureField};

/// Decodes a digest and its signature field. No other field may lead to the message of an honest batch.
pub fn signatures(input: &[u8]) {
    let (digest, field) = input.split_at(input.len().min(32));
    let mut bytes = [0; 32];
    bytes[..digest.len()].copy_from_slice(digest);
    let digest = Hash::from_bytes(bytes);
    let others = (0..field.len() as u8 % 9).map(|number| Hash::from_bytes([number; 32]));
    let tree = BatchTree::new([digest].into_iter().chain(others).chain([Hash::from_bytes([0xff; 32])]));
    let mut decoder = FieldDecoder::default();
    match decoder.decode(&digest, field) {
        Some(SignatureField::Single(der)) => assert_eq!(der, field),
        Some(SignatureField::Batch { message, der }) => {
            assert_eq!(message.len(), BATCH_DOMAIN.len() + 34);
            assert!(field.ends_with(der));
            assert!(
                message != tree.message() || tree.field(0, der) == field,
                "another field for the same tree"
            );
        }
        None => {}
    }
    let honest = tree.field(0, b"0der");
    assert!(
        matches!(decoder.decode(&digest, &honest), Some(SignatureField::Batch { message, der: b"0der" }) if message == tree.message())
    );
}
