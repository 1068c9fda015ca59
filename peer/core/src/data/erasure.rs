//! Types about erasures that the core, the store and the wire format share (docs/internals/registers.md).
//!
//! An *erasure* is an owner's signed order to remove the bodies of transactions of a private register. Its
//! *mark* is a short hash of it.
//!
//! Members find the erasures that they lack by comparing sums of marks, which is cheap while nothing differs.
//! They also tell each other which erasures they have carried out (see `Confirmation`).

use std::ops::RangeInclusive;
use std::sync::Arc;

pub use sorcha_registers::{Erasure, SignedErasure};

use crate::data::register::RegisterId;
use crate::sha256::sha256;
use crate::types::{PeerId, TxId};

/// Most sums in one [`ErasureSummary`].
pub const ERASURE_SUMS_MAX: usize = 256;
/// Most marks in one frame: 32 KiB.
pub const MARKS_PER_FRAME_MAX: usize = 4096;

/// The transactions that an erasure names.
pub fn erased_ids(signed: &SignedErasure) -> impl Iterator<Item = TxId> {
    signed.erasure.ids.iter().copied().map(TxId::from_bytes)
}

/// A member's statement that it has carried out `count` erasures: its disk has none of the bodies that they
/// name. The sum of their marks tells which erasures these are.
///
/// Of two confirmations from one member, the one with the higher `version` replaces the other. The derived
/// order compares `version` first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Confirmation {
    /// Rises with each new confirmation of this member.
    pub version: u64,
    /// The number of erasures.
    pub count: u64,
    /// The sum of the marks of these erasures, modulo 2^64.
    pub sum: u64,
}

impl Confirmation {
    /// The confirmation of a member that has left the register. The `version` here is a placeholder: the
    /// member sets its next version before it sends the confirmation.
    pub(crate) const LEFT: Self = Self { version: 0, count: u64::MAX, sum: 0 };

    /// Whether the member has left the register, and its disk has no body of it at all.
    pub(crate) fn has_left(self) -> bool {
        self.count == Self::LEFT.count
    }

    /// A hash of this confirmation and its member, which goes into [`ErasureSummary::confirmations`].
    pub(crate) fn digest(self, peer: &PeerId) -> u64 {
        let numbers = [self.version, self.count, self.sum].map(u64::to_be_bytes);
        let digest = sha256(&[peer.as_bytes(), numbers.as_flattened()]);
        u64::from_be_bytes(*digest.first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// The confirmations of some members of one register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Confirmations {
    pub register: RegisterId,
    /// By member.
    pub entries: Vec<(PeerId, Confirmation)>,
}

/// What a store keeps of erasures.
#[derive(Debug, Clone, Default)]
pub struct StoredErasures {
    /// Verified when they arrived.
    pub erasures: Vec<Arc<SignedErasure>>,
    /// The last that were saved for each register.
    pub confirmations: Vec<Confirmations>,
}

/// Checksums of the erasures and confirmations that a member has of one register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErasureSummary {
    pub register: RegisterId,
    /// The range of `u64` is split into `sums.len()` equal parts, and each entry is the sum of the marks in
    /// one part. With two entries, the first covers the marks below 2^63. The length is a power of two, at
    /// most [`ERASURE_SUMS_MAX`].
    pub sums: Vec<u64>,
    /// A digest of the members' confirmations.
    pub confirmations: u64,
}

/// One step by which two members come to the same erasures and confirmations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ErasureMessage {
    /// Asks the receiver to compare.
    Summaries(Vec<ErasureSummary>),
    /// The answer to sums that differ.
    List {
        register: RegisterId,
        /// The range of marks whose sum differed.
        range: RangeInclusive<u64>,
        /// All marks that the sender has in that range.
        marks: Vec<u64>,
    },
    /// Asks for erasures.
    Request { register: RegisterId, marks: Vec<u64> },
    /// Erasures that the sender has admitted.
    Records(Vec<Arc<SignedErasure>>),
    /// Confirmations that are new, or all of them if the digests differ.
    Confirmations(Confirmations),
}

/// Why a member may not have confirmed an erasure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberPresence {
    /// It is online, and can erase.
    Online,
    /// It is not known to be online.
    Away,
}

/// How far one member is with the erasures of a register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberErasures {
    /// SPIFFE URI.
    pub uri: String,
    /// How many erasures the member has confirmed, counted from the start of `ErasuresView::erasures`. For
    /// example, 3 means the three that were issued first.
    pub confirmed: usize,
    /// Whether it can confirm more.
    pub presence: MemberPresence,
}

/// The erasures of one register.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ErasuresView {
    /// By their time of issue.
    pub erasures: Vec<Arc<SignedErasure>>,
    /// All members, this peer included.
    pub members: Vec<MemberErasures>,
    /// SPIFFE URIs of the removed members that had not confirmed all these erasures.
    pub former_members: Vec<String>,
}
