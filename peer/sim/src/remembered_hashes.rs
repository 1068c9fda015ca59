//! A cache of SHA-256 hashes of body chunks, because every simulated peer hashes the same ones.

use std::cell::RefCell;

use sorcha_peer_core::sha256::portable;

/// Shorter inputs are not cached. Guess: a lookup costs as much as hashing about 200 bytes.
const BYTES_MIN: usize = 256;
/// Chunks remembered by each thread, at most 16 KiB each.
const CHUNKS_MAX: usize = 1_024;

thread_local! {
    /// Chunks with their hashes.
    static REMEMBERED: RefCell<Vec<(Vec<u8>, [u8; 32])>> = const { RefCell::new(Vec::new()) };
}

/// The hash of these parts, one after another. Leaves of bodies are looked up by their whole content.
pub(crate) fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let [[0], chunk] = parts else { return portable(parts) };
    let Some(first) = chunk.first_chunk().filter(|_| chunk.len() >= BYTES_MIN) else {
        return portable(parts);
    };
    let place = (u64::from_le_bytes(*first) ^ chunk.len() as u64) as usize % CHUNKS_MAX;
    REMEMBERED.with_borrow_mut(|remembered| {
        remembered.resize_with(CHUNKS_MAX, Default::default);
        let (known, hash) = &mut remembered[place];
        if *known != *chunk {
            *known = chunk.to_vec();
            *hash = portable(parts);
        }
        *hash
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remembered_hash_is_that_of_the_whole_chunk() {
        let mut chunk = vec![7; 1_000];
        for _ in 0..3 {
            for last in [7, 8] {
                chunk[999] = last;
                let parts: [&[u8]; 2] = [&[0], &chunk];
                assert_eq!(sha256(&parts), portable(&parts));
            }
        }
    }
}
