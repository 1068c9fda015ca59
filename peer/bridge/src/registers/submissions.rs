//! Tracks transactions that were submitted at this installation for a Sorcha register whose home is another
//! installation.
//!
//! An entry follows the home's reports, and is removed when the transaction arrives sealed in a docket.
//! Refused ones stay, so that the status shows the reason. The list is in memory only.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use crate::network::messages::{Outcome, Stage};

/// Submissions of one register that are remembered; the oldest are forgotten first. Guess: a day of a busy
/// installation's refusals.
const REMEMBERED_MAX: usize = 10_000;

/// Why a submission is listed as refused while its register has no home that this installation follows.
pub(crate) const NOT_COPIED: &str =
    "the register is no longer copied, so it is not known whether the home has sealed it";

/// A submission as REST and command line show it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SubmissionStatus {
    pub(crate) transaction_id: String,
    pub(crate) submitted_unix_ms: u64,
    pub(crate) state: Stage,
    /// Why it was refused, or why the validator has not accepted it yet; otherwise empty.
    pub(crate) reason: String,
}

#[derive(Debug, Clone)]
struct Submission {
    status: SubmissionStatus,
    /// Of the last outcome that was applied.
    outcome_order: OutcomeOrder,
}

/// When the home has published an outcome, and its number there. Catching up brings outcomes in any order.
pub(crate) type OutcomeOrder = (u64, u64);

/// The submissions of one register that are not sealed.
#[derive(Debug, Default)]
pub(crate) struct Submissions {
    /// The oldest first.
    by_id: IndexMap<String, Submission>,
}

impl Submissions {
    /// Adds a submission; one that was refused begins again. Returns false for a repeated request.
    pub(crate) fn add(&mut self, id: &str, submitted_unix_ms: u64) -> bool {
        if self.contains(id) && self.refused_attempt(id).is_none() {
            return false;
        }
        self.remove(id);
        let status = SubmissionStatus {
            transaction_id: id.to_owned(),
            submitted_unix_ms,
            state: Stage::Sent,
            reason: String::new(),
        };
        self.by_id.insert(id.to_owned(), Submission { status, outcome_order: (0, 0) });
        if self.len() > REMEMBERED_MAX {
            self.by_id.shift_remove_index(0);
        }
        true
    }

    /// Takes a submission over from another list, unless this one knows something later about it.
    pub(crate) fn adopt(&mut self, id: &str, other: &Self) {
        let Some(adopted) = other.by_id.get(id) else { return };
        let is_new = !self.contains(id) && self.add(id, adopted.status.submitted_unix_ms);
        if is_new || self.by_id[id].outcome_order < adopted.outcome_order {
            self.by_id[id] = adopted.clone();
        }
    }

    /// When an earlier attempt with this id was submitted, if that was refused.
    pub(crate) fn refused_attempt(&self, id: &str) -> Option<u64> {
        let status = &self.by_id.get(id)?.status;
        (status.state == Stage::Refused).then_some(status.submitted_unix_ms)
    }

    /// Applies what the home says, unless it has said something later. Only submissions of this installation
    /// are known here.
    pub(crate) fn apply(&mut self, outcome: Outcome, order: OutcomeOrder) {
        if let Some(known) = self.by_id.get_mut(&outcome.transaction_id)
            && known.outcome_order < order
        {
            known.outcome_order = order;
            known.status.state = outcome.stage;
            known.status.reason = outcome.reason;
        }
    }

    /// Marks a submission as refused for a reason that the home has not given.
    pub(crate) fn refuse(&mut self, id: &str, reason: String) {
        if let Some(Submission { status, .. }) = self.by_id.get_mut(id) {
            status.state = Stage::Refused;
            status.reason = reason;
        }
    }

    /// Marks all as refused that are not, or whose fate was not known.
    pub(crate) fn refuse_all(&mut self, reason: &str) {
        for Submission { status, .. } in self.by_id.values_mut() {
            if status.state != Stage::Refused || status.reason == NOT_COPIED {
                status.state = Stage::Refused;
                reason.clone_into(&mut status.reason);
            }
        }
    }

    /// Forgets a transaction: it is in a docket, or was not sent.
    pub(crate) fn remove(&mut self, id: &str) {
        self.by_id.shift_remove(id);
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The oldest first.
    pub(crate) fn list(&self) -> Vec<SubmissionStatus> {
        self.by_id.values().map(|submission| submission.status.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(id: &str, stage: Stage, reason: &str) -> Outcome {
        Outcome { transaction_id: id.to_owned(), stage, reason: reason.to_owned() }
    }

    #[test]
    fn a_submission_is_shown_until_it_is_sealed_or_with_the_reason_why_it_is_not() {
        let mut submissions = Submissions::default();
        for id in ["sealed", "refused", "waiting"] {
            submissions.add(id, 1_000);
        }
        submissions.apply(outcome("refused", Stage::Refused, "bad signature"), (2_000, 1));
        submissions.apply(outcome("waiting", Stage::Accepted, ""), (2_000, 2));
        submissions.apply(outcome("of another installation", Stage::Accepted, ""), (2_000, 3));
        submissions.remove("sealed");
        let listed = submissions.list();
        let shown: Vec<_> = listed.iter().map(|it| (&*it.transaction_id, it.state, &*it.reason)).collect();
        assert_eq!(shown, [("refused", Stage::Refused, "bad signature"), ("waiting", Stage::Accepted, "")]);
    }

    #[test]
    fn the_latest_outcome_counts_in_any_order_of_arrival() {
        let mut submissions = Submissions::default();
        let mut earlier = Submissions::default();
        assert!(submissions.add("a", 1_000) && earlier.add("a", 1_000));
        earlier.apply(outcome("a", Stage::Refused, "expired"), (2_000, 8));
        earlier.apply(outcome("a", Stage::Accepted, ""), (2_000, 7));
        submissions.apply(outcome("a", Stage::Arrived, ""), (1_500, 6));
        submissions.adopt("a", &earlier);
        assert_eq!(submissions.list()[0].reason, "expired");
    }

    #[test]
    fn only_a_refused_submission_begins_again() {
        let mut submissions = Submissions::default();
        assert!(submissions.add("a", 1_000) && !submissions.add("a", 2_000));
        submissions.apply(outcome("a", Stage::Accepted, ""), (3_000, 1));
        assert!(!submissions.add("a", 4_000) && submissions.refused_attempt("a").is_none());
        submissions.apply(outcome("a", Stage::Refused, "not sealed"), (5_000, 2));
        assert_eq!(submissions.refused_attempt("a"), Some(1_000));
        assert!(submissions.add("a", 6_000));
        assert_eq!((submissions.len(), submissions.list()[0].state), (1, Stage::Sent));
    }

    #[test]
    fn the_oldest_submissions_are_forgotten_first() {
        let mut submissions = Submissions::default();
        for number in 0..=REMEMBERED_MAX {
            submissions.add(&number.to_string(), 0);
        }
        assert_eq!(submissions.len(), REMEMBERED_MAX);
        assert_eq!(submissions.list()[0].transaction_id, "1");
    }
}
