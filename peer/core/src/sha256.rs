//! SHA-256 (FIPS 180-4) for ids, Merkle trees and certificate digests. Peers spend much of their time on it,
//! so a program can install a faster implementation with `install`.

use std::sync::OnceLock;

use sha2::{Digest, Sha256};

/// Hashes these parts as if they were one.
pub type Function = fn(&[&[u8]]) -> [u8; 32];

static FASTER: OnceLock<Function> = OnceLock::new();

/// Installs a faster, equivalent SHA-256 implementation for the whole process; only the first call has an
/// effect. On CPUs without SHA-256 instructions, assembly takes a bit more than half as long (measured: 7.3
/// instead of 12.4 µs for 1 KiB).
pub fn install(function: Function) {
    // Later calls can be ignored: all implementations give the same result.
    let _first = FASTER.set(function);
}

/// The hash of these parts, one after another.
pub fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    FASTER.get().map_or_else(|| portable(parts), |function| function(parts))
}

/// The implementation of this crate, to compare others with.
pub fn portable(parts: &[&[u8]]) -> [u8; 32] {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update(part);
    }
    digest.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_hashed_as_one() {
        let known = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(hex::encode(sha256(&[b"a", b"", b"bc"])), known, "FIPS 180-2, B.1");
    }
}
