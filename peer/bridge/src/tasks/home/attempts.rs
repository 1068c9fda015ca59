//! Tracks the attempts to get a transaction from a replica sealed by the home's validator, and decides when
//! to retry and when to give up.

use std::collections::HashMap;

use tokio::time::Instant;

/// How often the validator may accept a transaction without sealing it.
pub(super) const ACCEPTANCES_MAX: u32 = 3;
/// Failures that show a transaction to be at fault, each while the validator worked for others.
const OWN_FAILURES_MAX: u32 = 2;

/// Of one transaction that is neither sealed nor refused.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempts {
    /// In the order of arrival.
    order: u64,
    pub(super) arrived: Instant,
    /// Until then the validator may seal it, so sending it again could have it sealed twice.
    pub(super) quiet_until: Instant,
    pub(super) acceptances: u32,
    /// The validator's count of accepted transactions when it first failed at this one.
    first_failed_at: Option<u64>,
    own_failures: u32,
}

/// By transaction id. The peer's work queue bounds their number.
#[derive(Debug, Default)]
pub(super) struct AttemptTable {
    by_id: HashMap<String, Attempts>,
    last_order: u64,
    /// The validator's count of accepted transactions when it last failed at a new one. Until that rises, it
    /// may fail for all.
    last_new_failure_at: Option<u64>,
}

impl AttemptTable {
    /// The attempts of a transaction, and whether it is new here.
    pub(super) fn enter(&mut self, id: &str, quiet_until: Instant) -> (Attempts, bool) {
        self.last_order += 1;
        let new = Attempts {
            order: self.last_order,
            arrived: Instant::now(),
            quiet_until,
            acceptances: 0,
            first_failed_at: None,
            own_failures: 0,
        };
        let attempts = *self.by_id.entry(id.to_owned()).or_insert(new);
        (attempts, attempts.order == self.last_order)
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.by_id.remove(id);
    }

    /// Whether a transaction has to wait for its predecessor. It never waits for a later one, so two cannot
    /// wait for each other.
    pub(super) fn is_preceded(&self, id: &str, predecessor: &str) -> bool {
        self.by_id
            .get(predecessor)
            .zip(self.by_id.get(id))
            .is_some_and(|(before, this)| before.order < this.order)
    }

    /// The validator has the transaction, or may have it.
    pub(super) fn note_sent(&mut self, id: &str, is_accepted: bool, quiet_until: Instant) {
        if let Some(attempts) = self.by_id.get_mut(id) {
            attempts.quiet_until = quiet_until;
            attempts.acceptances += u32::from(is_accepted);
        }
    }

    /// The validator has answered 500, having accepted `accepted` transactions so far. Returns whether the
    /// transaction is at fault.
    pub(super) fn note_failure(&mut self, id: &str, accepted: u64) -> bool {
        let Some(attempts) = self.by_id.get_mut(id) else { return false };
        if attempts.first_failed_at.is_none() {
            attempts.first_failed_at = Some(accepted);
            self.last_new_failure_at = Some(accepted);
        }
        attempts.own_failures += u32::from(self.last_new_failure_at < Some(accepted));
        attempts.own_failures >= OWN_FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(ids: &[&str]) -> AttemptTable {
        let mut table = AttemptTable::default();
        assert!(ids.iter().all(|id| table.enter(id, Instant::now()).1));
        table
    }

    #[test]
    fn a_transaction_is_at_fault_only_if_the_validator_accepts_others() {
        let mut table = table(&["bad", "unlucky"]);
        assert!((0..100).all(|_| !table.note_failure("bad", 7)), "the validator may fail for all");
        assert!(!table.note_failure("bad", 8));
        assert!(
            (0..100).all(|_| !table.note_failure("unlucky", 8) && !table.note_failure("bad", 8)),
            "another outage"
        );
        assert!(table.note_failure("bad", 9));
    }

    #[test]
    fn two_transactions_never_wait_for_each_other() {
        let table = table(&["a", "b"]);
        let waits = [("b", "a"), ("a", "b"), ("a", "a"), ("a", "unknown")]
            .map(|(id, before)| table.is_preceded(id, before));
        assert_eq!(waits, [true, false, false, false]);
    }
}
