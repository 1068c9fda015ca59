//! Random numbers from the operating system, by system call: a statically linked program has no other source
//! if `/dev` is missing.

use ring::rand::{SecureRandom as _, SystemRandom};

/// Unpredictable bytes.
///
/// # Panics
///
/// If the system has no random bytes.
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system has random bytes");
    bytes
}

/// An unpredictable number.
pub fn number() -> u64 {
    u64::from_le_bytes(bytes())
}

/// An evenly distributed number between 0 and 1.
pub fn fraction() -> f64 {
    number() as f64 / u64::MAX as f64
}
