//! The salts of short ids.
//!
//! A salt is a number that is hashed together with the id. It changes with the network and with each epoch of
//! ten minutes, so that a peer computes each short id once, and an attacker cannot prepare an id whose short
//! form equals another's: that takes 2^64 tries within one epoch.

use crate::sha256::sha256;
use crate::types::WallTime;

/// How long one salt is used. Guess.
const EPOCH_MS: u64 = 10 * 60 * 1000;

/// A salt, and a short id that was computed with it.
pub(crate) type ShortId = (u64, [u8; 8]);

/// Computes the salt once for each epoch.
#[derive(Debug, Default)]
pub(super) struct SaltCache {
    /// An epoch and its salt.
    last: Option<(u64, u64)>,
}

impl SaltCache {
    pub(super) fn get(&mut self, network: &str, now: WallTime) -> u64 {
        let epoch = now.as_unix_ms() / EPOCH_MS;
        self.last.take_if(|(last, _)| *last != epoch);
        self.last.get_or_insert_with(|| (epoch, salt(network, now))).1
    }
}

/// The salt of the epoch that contains this time.
pub fn salt(network: &str, now: WallTime) -> u64 {
    salt_of_epoch(network, now.as_unix_ms() / EPOCH_MS)
}

/// Whether a salt belongs to the current epoch or, to allow for clock skew, an adjacent one.
pub(crate) fn is_salt(network: &str, now: WallTime, salt: u64) -> bool {
    let epoch = now.as_unix_ms() / EPOCH_MS;
    (epoch.saturating_sub(1)..=epoch.saturating_add(1)).any(|epoch| salt_of_epoch(network, epoch) == salt)
}

fn salt_of_epoch(network: &str, epoch: u64) -> u64 {
    let digest = sha256(&[b"sorcha-announce-v1", &epoch.to_le_bytes(), network.as_bytes()]);
    digest.iter().take(8).fold(0, |salt, byte| salt << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_salts_of_adjacent_epochs_are_accepted() {
        let at = |epochs: u64| WallTime::from_unix_ms(epochs * EPOCH_MS + 5);
        let now = salt("net", at(10));
        for (epochs, expected) in [(8, false), (9, true), (10, true), (11, true), (12, false)] {
            assert_eq!(is_salt("net", at(epochs), now), expected, "{epochs}");
        }
        assert!(!is_salt("other", at(10), now));
    }
}
