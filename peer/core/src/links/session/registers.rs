//! Per-link state about private registers: which registers were refused on the link, when the remote peer was
//! told of its removal from a register, and when the two peers last compared their registers.
//!
//! A peer may refuse a declaration, for example because it does not trust the signer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::data::register::RegisterId;
use crate::types::{Time, TxId};

/// How long a comparison of private registers counts as current. Guess: enough to compare with all members of
/// a register.
const COMPARISON_TTL: Duration = Duration::from_secs(10);
/// How long a private register is left out of comparisons after the remote peer has refused its declaration.
/// Guess: the remote peer's trust may change.
const REFUSAL_TTL: Duration = Duration::from_secs(60);
/// Shortest time between two notices of one removal. Guess: longer than a round trip, shorter than the
/// periodic exchange.
const REMOVAL_NOTICE_INTERVAL_MIN: Duration = Duration::from_secs(3);
/// How long the remote peer counts as refusing erasures after it was sent them. Guess: several exchanges,
/// each of which renews it.
const ERASURE_REFUSAL_TTL: Duration = Duration::from_secs(120);
/// Maximum number of registers in `LinkRegisters::untrusted`. The remote peer offers further ones again after
/// `REFUSAL_TTL`.
const UNTRUSTED_MAX: usize = 256;

/// How a peer is told that it is not a member of a private register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RemovalNotice {
    /// The peer is sent the declaration that removed it.
    Usual,
    /// The peer is sent declarations that correct one which it has sent (`sorcha_registers::correction`).
    /// Each declaration of the peer may need a different correction, so the value, a digest of the last
    /// declaration, tells the corrections apart.
    Correction(u64),
}

#[derive(Debug, Default)]
pub(crate) struct LinkRegisters {
    /// Shared private registers whose declarations the remote peer has refused, each with the time until
    /// which it is left out.
    pub(crate) refused: BTreeMap<RegisterId, Time>,
    /// When a round of reconciliation last showed that this peer holds all private transactions that it
    /// shares with the remote peer.
    pub(crate) compared_at: Option<Time>,
    /// When the remote peer last had its turn in the periodic comparison of private registers. A new link is
    /// compared anyway.
    pub(crate) chosen_at: Option<Time>,
    /// The private registers from which the remote peer was removed and has been told so, each with the time
    /// until which that notice is not repeated.
    removal_notices: BTreeMap<(RegisterId, RemovalNotice), Time>,
    /// Private registers of which the remote peer has sent a declaration whose signer this peer did not
    /// trust.
    untrusted: BTreeSet<RegisterId>,
    /// The erased transactions that the remote peer cannot store, because it refuses their erasures from this
    /// peer. Each register's entry also has the time at which it expires.
    refused_headers: BTreeMap<RegisterId, (BTreeSet<TxId>, Time)>,
}

impl LinkRegisters {
    pub(crate) fn is_compared(&self, now: Time) -> bool {
        self.compared_at.is_some_and(|at| now.since(at) < COMPARISON_TTL)
    }

    /// Records that the remote peer has refused the declaration of a shared register.
    pub(crate) fn note_refusal(&mut self, id: RegisterId, now: Time) {
        self.refused.insert(id, now + REFUSAL_TTL);
    }

    /// Records that this peer does not trust the signer of a declaration from the remote peer.
    pub(crate) fn note_untrusted(&mut self, id: RegisterId) {
        if self.untrusted.len() < UNTRUSTED_MAX {
            self.untrusted.insert(id);
        }
    }

    /// Takes the registers that `note_untrusted` has recorded since the last call. The caller requests their
    /// declarations again after the trusted roots have changed.
    pub(crate) fn take_untrusted(&mut self) -> Vec<RegisterId> {
        std::mem::take(&mut self.untrusted).into_iter().collect()
    }

    /// Replaces the erased transactions of a register that the remote peer cannot store, because it refuses
    /// their erasures.
    pub(crate) fn set_refused_headers(&mut self, id: RegisterId, ids: BTreeSet<TxId>, now: Time) {
        if ids.is_empty() {
            self.refused_headers.remove(&id);
        } else {
            self.refused_headers.insert(id, (ids, now + ERASURE_REFUSAL_TTL));
        }
    }

    /// Whether `set_refused_headers` has named this transaction of this register recently. Reconciliation
    /// then hides the transaction, or the remote peer would request it again and again.
    pub(crate) fn refuses_header(&self, register: RegisterId, id: &TxId, now: Time) -> bool {
        self.refused_headers.get(&register).is_some_and(|(ids, until)| now < *until && ids.contains(id))
    }

    /// Whether to tell the remote peer of its removal from a register now. If so, records the notice as sent.
    /// Without this rate limit, two peers that each consider the other removed would answer each other for
    /// ever.
    pub(crate) fn may_notify_of_removal(&mut self, id: RegisterId, notice: RemovalNotice, now: Time) -> bool {
        let is_due = self.removal_notices.get(&(id, notice)).is_none_or(|until| *until <= now);
        if is_due {
            self.removal_notices.insert((id, notice), now + REMOVAL_NOTICE_INTERVAL_MIN);
        }
        is_due
    }

    /// Forgets the refusals and the notices of a register, because it has changed.
    pub(crate) fn reset(&mut self, id: RegisterId) {
        self.refused.remove(&id);
        self.refused_headers.remove(&id);
        self.removal_notices.retain(|(register, _), _| *register != id);
    }
}
