//! Random numbers for a worker's name and for jitter, which need not be secret.

use std::hash::{BuildHasher as _, RandomState};

/// Each `RandomState` has other keys, which come from the system's entropy.
pub(crate) fn random_number() -> u64 {
    RandomState::new().hash_one(0_u8)
}
