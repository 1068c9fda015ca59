//! A *shared frame* stores a certificate, or the end that the signatures of one batch have in common, for all
//! transactions of a segment that use it. Its *name* is the offset of its first copy. This module decides
//! when each is repeated, and the caller does the writing.
//!
//! Damage to a shared frame would affect many transactions, so the frame is repeated at the end of a group.
//! For example, a new certificate ends at offset 1,000. It is repeated at the end of its own group, of the
//! first group that reaches 5,096, and of the first that reaches 9,192. If one group reaches several of these
//! offsets, one copy is enough. The later copies lie on other pages of the disk than the first.

use foldhash::HashMap;

use super::frame::Kind;

/// No page of 4 KiB touches two frames that are this far apart.
const COPY_DISTANCE_BYTES: u64 = 4096;
/// A certificate is repeated when this many transactions use it, and again whenever their number has
/// quadrupled (a guess, which lets the copies cost about 10 bytes for each transaction).
const CERTIFICATE_USERS_MIN: u32 = 64;

/// A shared frame that needs further copies.
#[derive(Clone)]
pub(super) struct PendingCopies {
    pub(super) kind: Kind,
    pub(super) name: u32,
    pub(super) content: Vec<u8>,
    /// A copy is due at the end of the first group that reaches each of these offsets.
    due_at: Vec<u64>,
}

impl PendingCopies {
    /// Whether a copy is due at this offset, which is the end of a group. The caller must then write it.
    pub(super) fn take_due(&mut self, offset: u64) -> bool {
        let count = self.due_at.len();
        self.due_at.retain(|due| *due > offset);
        self.due_at.len() < count
    }

    pub(super) fn is_complete(&self) -> bool {
        self.due_at.is_empty()
    }
}

#[derive(Default)]
pub(super) struct SharedFrames {
    /// The name of each certificate, by its content.
    certificates: HashMap<Vec<u8>, u32>,
    /// The name of each signature end, by its content.
    signature_ends: HashMap<Vec<u8>, u32>,
    /// How many transactions use each certificate, by its name.
    certificate_users: HashMap<u32, u32>,
    /// In the order of their first copies.
    pub(super) pending: Vec<PendingCopies>,
}

impl SharedFrames {
    /// The name of the frame with this content, if one was written.
    pub(super) fn find(&self, kind: Kind, content: &[u8]) -> Option<u32> {
        let names = if kind == Kind::Certificate { &self.certificates } else { &self.signature_ends };
        names.get(content).copied()
    }

    /// Records the first copy of a frame, which lies between the offsets `name` and `end`.
    pub(super) fn insert(&mut self, kind: Kind, content: &[u8], name: u32, end: u64) {
        let mut due_at = vec![end, end + COPY_DISTANCE_BYTES];
        if kind == Kind::Certificate {
            // A certificate may serve a whole segment, so it survives the loss of two neighbouring pages too.
            due_at.push(end + 2 * COPY_DISTANCE_BYTES);
            self.certificates.insert(content.to_vec(), name);
        } else {
            self.signature_ends.insert(content.to_vec(), name);
        }
        self.pending.push(PendingCopies { kind, name, content: content.to_vec(), due_at });
    }

    /// Counts one more transaction that uses a certificate. Returns whether the caller must repeat the
    /// certificate now, because so many transactions depend on it.
    pub(super) fn count_certificate_user(&mut self, name: u32) -> bool {
        let users = *self.certificate_users.entry(name).and_modify(|users| *users += 1).or_insert(1);
        let is_power_of_four = 4_u32.pow(users.ilog(4)) == users;
        users >= CERTIFICATE_USERS_MIN && is_power_of_four
    }

    /// Makes one copy of each pending frame due at once, even if it lies near the previous copy. This is for
    /// the last group of a segment.
    pub(super) fn hasten_copies(&mut self) {
        for copies in &mut self.pending {
            copies.due_at.push(0);
        }
    }

    /// Forgets the frames at and after `length`, because the segment was cut off there.
    pub(super) fn truncate(&mut self, length: u64) {
        let is_kept = |name: u32| u64::from(name) < length;
        self.certificates.retain(|_, name| is_kept(*name));
        self.signature_ends.retain(|_, name| is_kept(*name));
        self.certificate_users.retain(|name, _| is_kept(*name));
        self.pending.retain(|copies| is_kept(copies.name));
    }
}
