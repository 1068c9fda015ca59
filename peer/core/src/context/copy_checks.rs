//! Before this peer leaves a private register, finds the transactions of which it holds the only known copy.
//!
//! Each round of reconciliation with another member shows which transactions that member lacks. A transaction
//! that all of these members lack has no other known copy.
//!
//! A peer that is about to leave answers no round about the register. If two members leave at the same
//! moment, the later one to begin therefore finds no copy at the other.
//!
//! Submissions continue during a check, and the check may miss those that are stored after its first round
//! began. The outbox covers them: without `--force`, leaving is also refused while the outbox has a
//! transaction of the register, or a submission to it is under way.

use std::collections::{BTreeMap, BTreeSet};

use crate::data::register::RegisterId;
use crate::types::{Time, TxId};

/// Most checks that are remembered. A further one replaces the oldest. Guess: more than an administrator runs
/// at a time.
const CHECKS_MAX: usize = 16;

#[derive(Debug)]
struct CopyCheck {
    since: Time,
    /// The transactions that every member compared so far lacks. `None` until a round has ended. The set only
    /// shrinks, so the limit of one round bounds its size.
    sole_copies: Option<BTreeSet<TxId>>,
}

/// The checks of this peer, and the registers that it is about to leave.
#[derive(Debug, Default)]
pub(crate) struct CopyChecks {
    /// The latest check of each register that was checked.
    checks: BTreeMap<RegisterId, CopyCheck>,
    /// See [`Input::Leaving`](crate::Input::Leaving). The requests in progress bound its size.
    leaving: BTreeSet<RegisterId>,
}

impl CopyChecks {
    pub(crate) fn set_leaving(&mut self, register: RegisterId, is_leaving: bool) {
        if is_leaving {
            self.leaving.insert(register);
        } else {
            self.leaving.remove(&register);
        }
    }

    /// Whether this peer is about to leave one of these sorted registers.
    pub(crate) fn is_leaving_any(&self, registers: &[RegisterId]) -> bool {
        self.leaving.iter().any(|id| registers.binary_search(id).is_ok())
    }

    /// Begins a check. Earlier rounds do not count, because their members may have left since.
    pub(crate) fn begin(&mut self, register: RegisterId, now: Time) {
        self.checks.remove(&register);
        let oldest = self.checks.iter().min_by_key(|(_, check)| check.since).map(|(id, _)| *id);
        if let Some(oldest) = oldest.filter(|_| self.checks.len() >= CHECKS_MAX) {
            self.checks.remove(&oldest);
        }
        self.checks.insert(register, CopyCheck { since: now, sole_copies: None });
    }

    /// Records the result of a round that started at `began`: a member holds everything that this peer then
    /// stored of `registers`, except `missing_remotely`. `registers` must be sorted.
    pub(crate) fn note_round(&mut self, began: Time, registers: &[RegisterId], missing_remotely: &[TxId]) {
        for (id, check) in &mut self.checks {
            if began >= check.since && registers.binary_search(id).is_ok() {
                let is_still_sole =
                    |id: &TxId| check.sole_copies.as_ref().is_none_or(|earlier| earlier.contains(id));
                check.sole_copies = Some(missing_remotely.iter().copied().filter(is_still_sole).collect());
            }
        }
    }

    /// Whether the check of one of these sorted registers waits for its first round. Reconciliation then
    /// compares everything, instead of skipping what earlier rounds have compared.
    pub(crate) fn awaits_any(&self, registers: &[RegisterId]) -> bool {
        self.checks
            .iter()
            .any(|(id, check)| check.sole_copies.is_none() && registers.binary_search(id).is_ok())
    }

    /// Whether the register has a check that has not found another copy of every transaction yet.
    pub(crate) fn is_unsettled(&self, register: &RegisterId) -> bool {
        self.checks
            .get(register)
            .is_some_and(|check| check.sole_copies.as_ref().is_none_or(|ids| !ids.is_empty()))
    }

    /// The transactions without another known copy, or `None` if no member has been compared
    /// ([`RegisterView::uncovered`](crate::view::RegisterView::uncovered)).
    pub(crate) fn sole_copies(&self, register: &RegisterId) -> Option<Vec<TxId>> {
        Some(self.checks.get(register)?.sole_copies.as_ref()?.iter().copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_begins_again_evicts_no_other_one() {
        let registers: Vec<RegisterId> = (0..CHECKS_MAX as u8).map(|byte| RegisterId([byte; 16])).collect();
        let mut checks = CopyChecks::default();
        for register in registers.iter().chain(registers.last()) {
            checks.begin(*register, Time::ZERO);
        }
        assert!(registers.iter().all(|register| checks.is_unsettled(register)));
    }
}
