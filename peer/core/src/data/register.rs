//! Types about registers that the core, the store and the wire format share (docs/internals/registers.md).
//!
//! A store *sets aside* a transaction that the declarations do not allow: it keeps the transaction, but
//! neither serves, compares nor delivers it.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

use bytes::Bytes;
pub use sorcha_registers::{
    Basis, Declaration, PendingRemovals, RegisterId, Role, SignedDeclaration, SignerCheck, TransactionNumber,
};

use crate::data::participation::Participation;
use crate::types::{PeerId, WallTime};

/// Which open registers a peer holds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum OpenRegisters {
    /// All, also those that it has never heard of.
    #[default]
    All,
    /// Only these, by id: the peer is a partial peer.
    Chosen(Arc<[RegisterId]>),
}

impl OpenRegisters {
    /// Only the registers with these ids, in any order.
    pub fn chosen(ids: impl IntoIterator<Item = RegisterId>) -> Self {
        let mut ids: Vec<RegisterId> = ids.into_iter().collect();
        ids.sort_unstable();
        ids.dedup();
        Self::Chosen(ids.into())
    }

    /// Whether these are only some of the open registers.
    pub fn is_partial(&self) -> bool {
        matches!(self, Self::Chosen(_))
    }

    /// Whether the register with this label is among them.
    pub fn contains(&self, label: &str) -> bool {
        match self {
            Self::All => true,
            Self::Chosen(ids) => ids.binary_search(&RegisterId::of_open(label)).is_ok(),
        }
    }

    /// The registers that both hold; `None`: all.
    pub(crate) fn shared_with(&self, other: &Self) -> Option<Vec<RegisterId>> {
        match (self, other) {
            (Self::All, Self::All) => None,
            (Self::All, Self::Chosen(ids)) | (Self::Chosen(ids), Self::All) => Some(ids.to_vec()),
            (Self::Chosen(ours), Self::Chosen(theirs)) => {
                Some(ours.iter().filter(|id| theirs.binary_search(id).is_ok()).copied().collect())
            }
        }
    }
}

/// What a round of reconciliation compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Scope {
    /// All open registers, in the order of publication.
    #[default]
    Open,
    /// The open registers that both peers hold, if one of them is partial; by register, then by publication.
    Chosen,
    /// The private registers that both peers are members of; by register, then by publication.
    Private,
}

impl Scope {
    pub(crate) fn kind(self) -> RegisterKind {
        match self {
            Self::Open | Self::Chosen => RegisterKind::Open,
            Self::Private => RegisterKind::Private,
        }
    }
}

/// Whether a register is open or private. Peers compare and download the two kinds separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum RegisterKind {
    #[default]
    Open,
    Private,
}

impl RegisterKind {
    /// The kind of a transaction's register. `private`: the id of that register, if it is private.
    pub(crate) fn of(private: Option<RegisterId>) -> Self {
        if private.is_some() { Self::Private } else { Self::Open }
    }

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Open => Self::Private,
            Self::Private => Self::Open,
        }
    }
}

/// One value for the open registers and one for the private ones, indexed by [`RegisterKind`].
#[derive(Debug, Default)]
pub(crate) struct PerKind<T>([T; 2]);

impl<T> PerKind<T> {
    /// The value for open registers, and then that for private ones.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut()
    }
}

impl<T> Index<RegisterKind> for PerKind<T> {
    type Output = T;

    fn index(&self, kind: RegisterKind) -> &T {
        &self.0[kind as usize]
    }
}

impl<T> IndexMut<RegisterKind> for PerKind<T> {
    fn index_mut(&mut self, kind: RegisterKind) -> &mut T {
        &mut self.0[kind as usize]
    }
}

/// The transactions that a range query is about, if not those of all open registers. They are ordered by
/// register, then by publication time and id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selection {
    /// Whether the registers are open ones, which a store may index only on demand.
    pub is_open: bool,
    /// The registers by id, each with the time before which its transactions are left out.
    pub registers: Vec<(RegisterId, WallTime)>,
}

/// Whether a store holds a transaction, and who may learn that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoredAs {
    /// It is not stored, or is set aside.
    Absent,
    /// It is stored, and of an open register.
    Open,
    /// It is stored, and of this private register.
    Private(RegisterId),
}

impl StoredAs {
    /// The presence of a stored transaction. `private`: the id of its register, if that is private.
    pub fn of(private: Option<RegisterId>) -> Self {
        private.map_or(Self::Open, Self::Private)
    }
}

/// A private register as a store keeps it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRegister {
    /// Its declarations, verified, in the order in which they were saved.
    pub declarations: Vec<Arc<SignedDeclaration>>,
    /// For each declaration, the reason why this peer keeps it. Older records lack this field, and it is then
    /// empty.
    pub bases: Vec<Basis>,
    /// See [`RegisterUpdate::reports`].
    pub reports: Bytes,
    /// Whether the store holds any of its transactions.
    pub has_transactions: bool,
    /// Whether this peer takes part in it.
    pub participation: Participation,
    /// Whether the store holds a transaction that these declarations do not allow. That happens if the peer
    /// stopped before it had saved the declaration that allowed the transaction.
    pub has_invalid: bool,
    /// See [`RegisterUpdate::ignored_expiry`].
    pub ignored_expiry: WallTime,
}

/// A change of a private register, to be stored in one step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterUpdate {
    pub id: RegisterId,
    /// The store deletes all transactions of a register that this peer has left, and sets aside all of one
    /// that it has suspended.
    pub participation: Participation,
    /// Replace the stored declarations. Empty: the register is forgotten.
    pub declarations: Vec<Arc<SignedDeclaration>>,
    /// Why each of them is kept.
    pub bases: Vec<Basis>,
    /// The encoded [`PendingRemovals`]: what the members have reported of removed writers.
    pub reports: Bytes,
    /// The last valid transaction of each origin, sorted by origin. The store sets aside later transactions,
    /// and all transactions of origins that are not listed. If this peer published them, they return to the
    /// outbox. Transactions that were set aside and are valid again are restored, as new arrivals.
    pub last_valid: Vec<(PeerId, TransactionNumber)>,
    /// The value of [`Declaration::expired_before_unix_ms`] when this peer was added, which this peer does
    /// not apply. Every member that knows of this peer knows that time too, and so offers an older
    /// transaction only if its administrator has restored it.
    pub ignored_expiry: WallTime,
}

impl RegisterUpdate {
    /// Whether the transaction of `origin` with this number is valid.
    pub fn allows(&self, origin: &PeerId, number: TransactionNumber) -> bool {
        !self.participation.is_withdrawn() && is_valid(&self.last_valid, origin, number)
    }
}

/// Computes [`RegisterUpdate::last_valid`] from a declaration.
pub fn last_valid_by(declaration: &Declaration) -> Vec<(PeerId, TransactionNumber)> {
    numbers_by_origin(declaration, |peer| declaration.last_valid(peer))
}

/// The number that `number_of` gives for each peer of a declaration, sorted by the peer's id.
pub(crate) fn numbers_by_origin(
    declaration: &Declaration,
    number_of: impl Fn(&str) -> Option<TransactionNumber>,
) -> Vec<(PeerId, TransactionNumber)> {
    let last_of = |peer| Some((PeerId::of_uri(peer), number_of(peer)?));
    let mut last_valid: Vec<_> = declaration.peers().filter_map(last_of).collect();
    last_valid.sort_unstable();
    last_valid
}

/// Whether `origin` is listed in `last_valid` with at least this number; see [`RegisterUpdate::last_valid`].
pub(crate) fn is_valid(
    last_valid: &[(PeerId, TransactionNumber)],
    origin: &PeerId,
    number: TransactionNumber,
) -> bool {
    last_valid.binary_search_by_key(origin, |(peer, _)| *peer).is_ok_and(|at| number <= last_valid[at].1)
}
