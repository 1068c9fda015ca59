//! Decides whether a periodic round can be skipped.
//!
//! A pong may carry a digest of the sender's transactions in open registers. If all pongs since the last
//! periodic round had this peer's own digest, the linked peers hold the same and a round would find nothing.
//!
//! The caller runs the round anyway while this peer is catching up, has undelivered transactions to confirm,
//! or expects a backlog from its own site.

use crate::context::StoreStatus;
use crate::message::Fingerprint;
use crate::sha256::sha256;

/// Most periodic rounds that are skipped in a row. The next one reads the store again, whatever the digests
/// say. Guess: once a minute.
pub(super) const SKIPPED_MAX: u32 = 5;

/// What the pongs since the last periodic round have shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Pongs {
    #[default]
    NoneYet,
    /// Every pong had this peer's own digest.
    AllEqual,
    /// At least one pong had another digest, or none.
    Differing,
}

/// The digest of this peer's open registers, and how those of linked peers compare with it.
#[derive(Debug, Default)]
pub(crate) struct Agreement {
    /// The digest, and the store's count of changes ([`StoreStatus::open_changes`]) for which it is valid.
    /// Removals by retention do not invalidate it, because a round would not bring those transactions back.
    digest: Option<(u64, u64)>,
    pongs: Pongs,
    skipped: u32,
}

impl Agreement {
    /// Records the fingerprint of all open registers. `changes`: [`StoreStatus::open_changes`] when the store
    /// was asked for it.
    pub(super) fn set_fingerprint(&mut self, fingerprint: &Fingerprint, changes: u64) {
        let hash = sha256(&[&fingerprint.count.to_le_bytes(), &fingerprint.sum]);
        // The digest is the first 8 bytes of the hash, big-endian.
        let digest = hash.iter().take(8).fold(0, |digest, byte| digest << 8 | u64::from(*byte));
        self.digest = Some((digest, changes));
    }

    /// The digest for a pong; 0 if the store has changed since its fingerprint was read.
    pub(crate) fn digest(&self, store: &StoreStatus) -> u64 {
        self.digest.filter(|(_, changes)| *changes == store.open_changes).map_or(0, |(digest, _)| digest)
    }

    /// Records whether the digest of a pong equals this peer's own. 0 means that the pong had none.
    pub(crate) fn compare(&mut self, theirs: u64, store: &StoreStatus) {
        let is_equal = theirs != 0 && theirs == self.digest(store);
        self.pongs =
            if is_equal && self.pongs != Pongs::Differing { Pongs::AllEqual } else { Pongs::Differing };
    }

    /// Whether to skip the periodic round that is due. Also forgets the pongs seen so far.
    pub(crate) fn skip_round(&mut self, store: &StoreStatus) -> bool {
        let is_agreed = self.pongs == Pongs::AllEqual && self.digest(store) != 0;
        let skipped = if is_agreed && self.skipped < SKIPPED_MAX { self.skipped + 1 } else { 0 };
        *self = Self { digest: self.digest, skipped, ..Self::default() };
        skipped > 0
    }
}
