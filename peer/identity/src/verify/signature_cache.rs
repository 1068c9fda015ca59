//! Caches valid batch signatures. Each is thus verified once, and not for every header of its batch.
//! Signatures of single headers are not cached.

use std::collections::HashSet;

use parking_lot::Mutex;
use sorcha_peer_core::envelope::{Envelope, signed_digest, signed_message};
use sorcha_peer_core::sha256::sha256;
use sorcha_peer_core::types::Hash;

use super::signature_field::{FieldDecoder, SignatureField};

/// Shards of the cache, with a lock each (guess: two threads seldom need the same shard for different
/// signatures).
const SHARDS: usize = 16;
/// Signatures in a shard, 32 bytes each; a full shard is cleared (guess: the headers of a batch arrive
/// together, except for late ones).
const SHARD_ENTRIES_MAX: usize = 1_024;

/// What one thread has computed for the previous envelope. The next one is usually of the same batch, and
/// comparing is faster than hashing.
#[derive(Default)]
pub(super) struct PreviousEnvelope {
    fields: FieldDecoder,
    valid_signature: Option<BatchSignature>,
}

struct BatchSignature {
    certificate_digest: Hash,
    message: Vec<u8>,
    der: Vec<u8>,
}

impl PreviousEnvelope {
    fn has_verified(&self, certificate_digest: &Hash, message: &[u8], der: &[u8]) -> bool {
        self.valid_signature.as_ref().is_some_and(|valid| {
            valid.certificate_digest == *certificate_digest && valid.message == message && valid.der == der
        })
    }
}

/// Holds the SHA-256 of certificate digest, message and signature, in the shard that the first byte of that
/// hash selects.
#[derive(Default)]
pub struct SignatureCache([Mutex<HashSet<[u8; 32]>>; SHARDS]);

impl SignatureCache {
    /// Verifies the signature of an envelope. `verify` checks a message and its signature (DER) with the key
    /// of the envelope's certificate. Returns `None` where the signature field is malformed.
    pub(super) fn verify<E>(
        &self,
        envelope: &Envelope,
        previous: &mut PreviousEnvelope,
        verify: impl FnOnce(&[u8], &[u8]) -> Result<(), E>,
    ) -> Option<Result<(), E>> {
        let signed = envelope.signed();
        let again = envelope.again();
        let digest = match again {
            // The id is this digest already.
            None => Hash::from_bytes(*envelope.id().as_bytes()),
            Some(_) => signed_digest(signed, again),
        };
        Some(match previous.fields.decode(&digest, envelope.signature())? {
            SignatureField::Single(der) => verify(&signed_message(signed, again), der),
            SignatureField::Batch { message, der } => {
                let certificate_digest = *envelope.certificate_digest();
                if previous.has_verified(&certificate_digest, &message, der) {
                    return Some(Ok(()));
                }
                // Certificate digest and message have a fixed length.
                let signature = sha256(&[certificate_digest.as_bytes(), &message, der]);
                let result = self.verify_once(signature, || verify(&message, der));
                if result.is_ok() {
                    previous.valid_signature =
                        Some(BatchSignature { certificate_digest, message, der: der.to_vec() });
                }
                result
            }
        })
    }

    /// Runs `verify` unless the signature is known to be valid. The headers of a batch arrive together and go
    /// to several threads: the first thread verifies, the others wait for its result.
    fn verify_once<E>(&self, signature: [u8; 32], verify: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let mut shard = self.0[usize::from(signature[0]) % SHARDS].lock();
        if shard.contains(&signature) {
            return Ok(());
        }
        verify()?;
        if shard.len() >= SHARD_ENTRIES_MAX {
            shard.clear();
        }
        shard.insert(signature);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::*;

    #[test]
    fn concurrent_threads_verify_a_signature_once() {
        let cache = SignatureCache::default();
        let checks = AtomicUsize::new(0);
        let start = Barrier::new(4);
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    start.wait();
                    cache.verify_once([7; 32], || {
                        std::thread::sleep(Duration::from_millis(20));
                        checks.fetch_add(1, Ordering::Relaxed);
                        Ok::<(), ()>(())
                    })
                });
            }
        });
        assert_eq!(checks.into_inner(), 1);
    }

    #[test]
    fn invalid_signatures_are_not_cached_and_the_cache_is_bounded() {
        let cache = SignatureCache::default();
        assert_eq!(cache.verify_once([1; 32], || Err("forged")), Err("forged"));
        assert_eq!(cache.verify_once([1; 32], || Err("still")), Err("still"));
        for number in 0..=SHARD_ENTRIES_MAX {
            let mut signature = [0; 32];
            signature[1..9].copy_from_slice(&number.to_be_bytes());
            assert_eq!(cache.verify_once(signature, || Ok::<(), ()>(())), Ok(()));
        }
        assert_eq!(cache.0[0].lock().len(), 1);
    }
}
