//! Encrypts one object with AES-256-GCM in segments, so that its start can be read alone.
//!
//! The construction follows the streaming AEAD of Tink (AES-GCM-HKDF). An object is a salt followed by
//! segments. HKDF derives the object's own key from the salt and the context. A segment's nonce holds its
//! index and says whether it is the last, so segments cannot be reordered or cut off.
//!
//! Unlike in Tink, the salt is not random. It is an HMAC of the context and the content, as in the SIV mode.
//! A repeated write therefore produces the same object, while different contents never share a key.

use std::fmt;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::{hkdf, hmac};

const SALT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
/// Bytes of content in a segment. The first segment holds a pack's whole list of ids, which takes at most 32
/// KiB.
const SEGMENT_BYTES: usize = 64 * 1024;
/// The bytes of an object that [`Key::decrypt_start`] needs.
pub(crate) const START_BYTES: u64 = (SALT_BYTES + SEGMENT_BYTES + TAG_BYTES) as u64;

/// Names a key without revealing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyId(pub(crate) [u8; 4]);

impl fmt::Display for KeyId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&hex::encode(self.0))
    }
}

/// One key of a key file. Its `Debug` output has no secret.
#[derive(Debug, Clone)]
pub(crate) struct Key {
    pub(crate) id: KeyId,
    master: hkdf::Prk,
}

fn derive<L: hkdf::KeyType, T: for<'a> From<hkdf::Okm<'a, L>>>(
    master: &hkdf::Prk,
    info: &[&[u8]],
    kind: L,
) -> T {
    T::from(master.expand(info, kind).expect("HKDF can derive 32 bytes"))
}

fn segment_nonce(index: usize, is_last: bool) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[3..11].copy_from_slice(&(index as u64).to_be_bytes());
    nonce[11] = is_last.into();
    Nonce::assume_unique_for_key(nonce)
}

impl Key {
    /// Derives a key and its id from random bytes.
    pub(super) fn new(secret: &[u8; 32]) -> Self {
        let master = hkdf::Salt::new(hkdf::HKDF_SHA256, b"sorcha backup 1").extract(secret);
        let id_key: hmac::Key = derive(&master, &[b"id".as_slice()], hmac::HMAC_SHA256);
        let tag = hmac::sign(&id_key, &[]);
        Self { id: KeyId(*tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes")), master }
    }

    fn derive_salt(&self, context: &str, content: &[u8]) -> hmac::Tag {
        let key: hmac::Key =
            derive(&self.master, &[b"salt".as_slice(), context.as_bytes()], hmac::HMAC_SHA256);
        hmac::sign(&key, content)
    }

    fn derive_object_key(&self, context: &str, salt: &[u8]) -> LessSafeKey {
        LessSafeKey::new(derive(
            &self.master,
            &[b"object".as_slice(), salt, context.as_bytes()],
            &AES_256_GCM,
        ))
    }

    /// Encrypts content. The result can be decrypted only with the same context.
    pub(crate) fn encrypt(&self, context: &str, content: &[u8]) -> Vec<u8> {
        let salt = self.derive_salt(context, content);
        let key = self.derive_object_key(context, salt.as_ref());
        // The last segment is never full, and may be empty.
        let count = content.len() / SEGMENT_BYTES + 1;
        let mut object = Vec::with_capacity(SALT_BYTES + content.len() + count * TAG_BYTES);
        object.extend_from_slice(salt.as_ref());
        let mut segments = content.chunks(SEGMENT_BYTES);
        for index in 0..count {
            let start = object.len();
            object.extend_from_slice(segments.next().unwrap_or_default());
            let nonce = segment_nonce(index, index + 1 == count);
            let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut object[start..]);
            object.extend_from_slice(tag.expect("a segment is within the limit of AES-GCM").as_ref());
        }
        object
    }

    /// Decrypts a whole object. Returns `None` if it was changed, or was encrypted with another key or
    /// context.
    pub(crate) fn decrypt(&self, context: &str, object: &[u8]) -> Option<Vec<u8>> {
        let lacks_last_segment =
            object.len().checked_sub(SALT_BYTES)?.is_multiple_of(SEGMENT_BYTES + TAG_BYTES);
        if lacks_last_segment { None } else { self.decrypt_start(context, object) }
    }

    /// Decrypts the first segments of an object, such as its first [`START_BYTES`].
    pub(crate) fn decrypt_start(&self, context: &str, start: &[u8]) -> Option<Vec<u8>> {
        let (salt, segments) = start.split_at_checked(SALT_BYTES)?;
        let key = self.derive_object_key(context, salt);
        let mut content = Vec::with_capacity(segments.len());
        for (index, segment) in segments.chunks(SEGMENT_BYTES + TAG_BYTES).enumerate() {
            let offset = content.len();
            content.extend_from_slice(segment);
            let nonce = segment_nonce(index, segment.len() < SEGMENT_BYTES + TAG_BYTES);
            key.open_in_place(nonce, Aad::empty(), &mut content[offset..]).ok()?;
            content.truncate(content.len() - TAG_BYTES);
        }
        Some(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_of_any_length_comes_back_and_its_start_can_be_read_alone() {
        let key = Key::new(&[1; 32]);
        for bytes in [0, 1, SEGMENT_BYTES - 1, SEGMENT_BYTES, SEGMENT_BYTES + 1, 3 * SEGMENT_BYTES] {
            let content: Vec<u8> = (0..bytes).map(|index| (index % 251) as u8).collect();
            let object = key.encrypt("context", &content);
            let start = &object[..object.len().min(START_BYTES as usize)];
            assert_eq!(key.decrypt_start("context", start).unwrap(), &content[..bytes.min(SEGMENT_BYTES)]);
            assert_eq!(key.decrypt("context", &object), Some(content));
        }
    }

    #[test]
    fn a_changed_moved_or_shortened_object_is_refused() {
        let key = Key::new(&[1; 32]);
        let object = key.encrypt("context", &vec![7; 2 * SEGMENT_BYTES]);
        assert_eq!(key.decrypt("another context", &object), None);
        assert_eq!(Key::new(&[2; 32]).decrypt("context", &object), None);
        for offset in [0, SALT_BYTES, START_BYTES as usize, object.len() - TAG_BYTES, object.len() - 1] {
            assert_eq!(key.decrypt("context", &object[..offset]), None, "cut at {offset}");
            let mut changed = object.clone();
            changed[offset] ^= 1;
            assert_eq!(key.decrypt("context", &changed), None, "changed at {offset}");
        }
        let end = object.len() - TAG_BYTES;
        let mut swapped = object;
        swapped[SALT_BYTES..end].rotate_left(SEGMENT_BYTES + TAG_BYTES);
        assert_eq!(key.decrypt("context", &swapped), None);
    }

    /// The expected values were computed with Python's `hmac` and the AES-GCM of OpenSSL.
    #[test]
    fn the_format_agrees_with_another_implementation() {
        let key = Key::new(&[1; 32]);
        assert_eq!(key.id.to_string(), "110bea05");
        assert_eq!(
            hex::encode(key.encrypt("context", b"x")),
            "f3af658abc5d1d640b48956c262261e7362c4d9f7d6da0cb3033fa7e86c4dfcc1c6307ecb4b61c7af6bf2b4372b57b29a4"
        );
    }
}
