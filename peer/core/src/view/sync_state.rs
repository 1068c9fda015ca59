//! Answers "does this peer lack transactions that other peers hold?" for the whole peer.
//!
//! A peer is *synced* if it has a link, its store takes transactions, reconciliation has found nothing
//! missing in any register that it shares with a linked peer, and no body is on its way. Otherwise
//! [`SyncPhase`] names the first of these conditions that fails. A peer whose network has no other peer lacks
//! nothing.
//!
//! Transactions that this peer refuses, or holds back because of their dates, do not count. Neither do those
//! that retention has removed everywhere: the ledger in `sorcha-peer-cursors` finds them.

/// What this peer knows about the transactions that it lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SyncState {
    /// The state at this moment.
    pub phase: SyncPhase,
    /// Whether this peer has fetched the history of the open registers since its start, or has no peer to
    /// fetch it from. Only a newly found backlog makes it false again, so it stays true when the peer loses
    /// its links. The API shows it as `caughtUp`.
    pub is_caught_up: bool,
}

/// How far this peer is from holding all that other peers hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncPhase {
    /// The network has no other peer, apart from those that are banned, revoked or removed.
    Alone,
    /// The peer may lack any number of transactions.
    Behind(LagCause),
    /// The peer lacks only bodies that it is fetching now. A busy peer is often in this phase.
    Fetching,
    /// The peer lacks nothing that its linked peers are known to hold.
    Synced,
}

/// Why a peer may lack transactions of its network. The first cause that applies is the one reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LagCause {
    #[error("the peer has no link to any other peer, so it may be cut off, banned or removed")]
    Unlinked,
    #[error("the peer's disk does not take all transactions")]
    Store,
    #[error("the peer is still fetching transactions from other peers")]
    CatchingUp,
}

impl SyncState {
    /// Why this peer is behind its network; `None` if it is not.
    pub fn lag_cause(self) -> Option<LagCause> {
        match self.phase {
            SyncPhase::Behind(cause) => Some(cause),
            SyncPhase::Alone | SyncPhase::Fetching | SyncPhase::Synced => None,
        }
    }

    /// Whether this peer has a link to another peer.
    pub fn has_links(self) -> bool {
        !matches!(self.phase, SyncPhase::Alone | SyncPhase::Behind(LagCause::Unlinked))
    }
}
