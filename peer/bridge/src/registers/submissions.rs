//! Tracks transactions that were submitted at this installation for a Sorcha register whose home is another
//! installation.
//!
//! An entry follows the home's reports, and is removed when the transaction arrives sealed in a docket.
//! Refused ones stay, so that the status shows the reason. The list is in memory only.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};

use crate::installation::submitted::AGE_MAX_MS;
use crate::network::messages::{Outcome, Stage};

/// Submissions of one register that are remembered; the oldest are forgotten first. Guess: a day of a busy
/// installation's refusals.
const REMEMBERED_MAX: usize = 10_000;
/// An accepted transaction that is not sealed within this time counts as refused. A home of release aae4963
/// does not report that.
const SEALED_WITHIN_MS: u64 = 5 * 60_000;

/// Why a submission is listed as refused while its register has no home that this installation follows.
pub(crate) const NOT_COPIED: &str =
    "the register is no longer copied, so it is not known whether the home has sealed it";

/// A submission as REST and command line show it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SubmissionStatus {
    pub(crate) transaction_id: String,
    pub(crate) submitted_unix_ms: u64,
    pub(crate) state: SubmissionState,
    /// Why it was refused, or why the validator has not accepted it yet; otherwise empty.
    pub(crate) reason: String,
}

/// How far a submission is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum SubmissionState {
    /// Durable here, on its way to the home.
    Sent,
    /// At the home, on its way to the validator.
    Arrived,
    /// Accepted by the validator.
    Accepted,
    /// It will not be sealed.
    Refused,
}

impl SubmissionState {
    pub(crate) const ALL: [Self; 4] = [Self::Sent, Self::Arrived, Self::Accepted, Self::Refused];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Arrived => "arrived",
            Self::Accepted => "accepted",
            Self::Refused => "refused",
        }
    }
}

#[derive(Debug)]
struct Submission {
    /// In the order of submission.
    number: u64,
    status: SubmissionStatus,
    /// When the state changed.
    since_unix_ms: u64,
    /// Of the last outcome that was applied.
    outcome_order: OutcomeOrder,
}

/// When the home has published an outcome, and its number there. Catching up brings outcomes in any order.
pub(crate) type OutcomeOrder = (u64, u64);

/// The submissions of one register that are not sealed.
#[derive(Debug, Default)]
pub(crate) struct Submissions {
    by_id: HashMap<String, Submission>,
    /// Ids by number.
    order: BTreeMap<u64, String>,
    next_number: u64,
}

impl Submissions {
    /// Adds a submission; one that was refused begins again. Returns false for a repeated request.
    pub(crate) fn add(&mut self, id: &str, now: u64) -> bool {
        if self.by_id.get(id).is_some_and(|known| known.shown(now).state != SubmissionState::Refused) {
            return false;
        }
        self.remove(id);
        let number = self.next_number;
        self.next_number += 1;
        let status = SubmissionStatus {
            transaction_id: id.to_owned(),
            submitted_unix_ms: now,
            state: SubmissionState::Sent,
            reason: String::new(),
        };
        self.by_id
            .insert(id.to_owned(), Submission { number, status, since_unix_ms: now, outcome_order: (0, 0) });
        self.order.insert(number, id.to_owned());
        if self.order.len() > REMEMBERED_MAX
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.by_id.remove(&oldest);
        }
        true
    }

    /// Takes a submission over from another list, unless this one knows something later about it.
    pub(crate) fn adopt(&mut self, id: &str, other: &Self) {
        let Some(adopted) = other.by_id.get(id) else { return };
        let is_new = !self.contains(id) && self.add(id, adopted.status.submitted_unix_ms);
        if let Some(known) =
            self.by_id.get_mut(id).filter(|known| is_new || known.outcome_order < adopted.outcome_order)
        {
            *known = Submission { number: known.number, status: adopted.status.clone(), ..*adopted };
        }
    }

    /// When an earlier attempt with this id was submitted, if that was refused.
    pub(crate) fn refused_attempt(&self, id: &str, now: u64) -> Option<u64> {
        let known = self.by_id.get(id).filter(|known| known.shown(now).state == SubmissionState::Refused)?;
        Some(known.status.submitted_unix_ms)
    }

    /// Applies what the home says, unless it has said something later. Only submissions of this installation
    /// are known here.
    pub(crate) fn apply(&mut self, outcome: Outcome, order: OutcomeOrder, now: u64) {
        if let Some(known) = self.by_id.get_mut(&outcome.transaction_id).filter(|it| it.outcome_order < order)
        {
            known.outcome_order = order;
            self.update(outcome, now);
        }
    }

    fn update(&mut self, outcome: Outcome, now: u64) {
        let Some(submission) = self.by_id.get_mut(&outcome.transaction_id) else { return };
        submission.status.state = match outcome.stage {
            Stage::Arrived => SubmissionState::Arrived,
            Stage::Accepted => SubmissionState::Accepted,
            Stage::Refused => SubmissionState::Refused,
        };
        submission.since_unix_ms = now;
        submission.status.reason = outcome.reason;
    }

    /// Marks a submission as refused for a reason that the home has not given.
    pub(crate) fn refuse(&mut self, id: &str, reason: String, now: u64) {
        self.update(Outcome { transaction_id: id.to_owned(), stage: Stage::Refused, reason }, now);
    }

    /// Marks all as refused that are not, or whose fate was not known.
    pub(crate) fn refuse_all(&mut self, reason: &str) {
        for Submission { status, .. } in self.by_id.values_mut() {
            if status.state != SubmissionState::Refused || status.reason == NOT_COPIED {
                status.state = SubmissionState::Refused;
                reason.clone_into(&mut status.reason);
            }
        }
    }

    /// Forgets a transaction: it is in a docket, or was not sent.
    pub(crate) fn remove(&mut self, id: &str) {
        if let Some(submission) = self.by_id.remove(id) {
            self.order.remove(&submission.number);
        }
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &String> {
        self.order.values()
    }

    /// The oldest first.
    pub(crate) fn list(&self, now: u64) -> Vec<SubmissionStatus> {
        self.order.values().filter_map(|id| Some(self.by_id.get(id)?.shown(now))).collect()
    }
}

impl Submission {
    /// The status to show: an accepted transaction becomes refused after `SEALED_WITHIN_MS`, because a
    /// validator reports a later refusal only in its log.
    fn shown(&self, now: u64) -> SubmissionStatus {
        if self.status.state != SubmissionState::Accepted || now < self.since_unix_ms + SEALED_WITHIN_MS {
            return self.status.clone();
        }
        let age = self.since_unix_ms.saturating_sub(self.status.submitted_unix_ms);
        let reason = if age > AGE_MAX_MS {
            format!(
                "it reached the home after {} minutes, and validators refuse transactions older than an hour: submit it again",
                age / 60_000
            )
        } else {
            "the home's validator accepted it, but did not seal it: its log says why. Submit it again when that is fixed"
                .to_owned()
        };
        SubmissionStatus { state: SubmissionState::Refused, reason, ..self.status.clone() }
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
        for id in ["sealed", "refused", "silent", "late"] {
            submissions.add(id, 1_000);
        }
        submissions.update(outcome("refused", Stage::Refused, "bad signature"), 2_000);
        submissions.update(outcome("silent", Stage::Accepted, ""), 2_000);
        submissions.update(outcome("late", Stage::Accepted, ""), 2 * AGE_MAX_MS);
        submissions.update(outcome("of another installation", Stage::Accepted, ""), 2_000);
        submissions.remove("sealed");
        let shown = |now| -> Vec<(String, &str, String)> {
            let list = submissions.list(now).into_iter();
            list.map(|it| (it.transaction_id, it.state.as_str(), it.reason)).collect()
        };
        let early = shown(3_000);
        assert_eq!(early[0], ("refused".to_owned(), "refused", "bad signature".to_owned()));
        assert_eq!((early[1].1, early[2].1, early.len()), ("accepted", "accepted", 3));
        let later = shown(2 * AGE_MAX_MS + SEALED_WITHIN_MS);
        assert!(later[1].1 == "refused" && later[1].2.contains("its log says why"), "{later:?}");
        assert!(later[2].1 == "refused" && later[2].2.contains("119 minutes"), "{later:?}");
    }

    #[test]
    fn the_latest_outcome_counts_in_any_order_of_arrival() {
        let mut submissions = Submissions::default();
        let mut earlier = Submissions::default();
        assert!(submissions.add("a", 1_000) && earlier.add("a", 1_000));
        earlier.apply(outcome("a", Stage::Refused, "expired"), (2_000, 8), 5_000);
        earlier.apply(outcome("a", Stage::Accepted, ""), (2_000, 7), 6_000);
        submissions.apply(outcome("a", Stage::Arrived, ""), (1_500, 6), 7_000);
        submissions.adopt("a", &earlier);
        assert_eq!(submissions.list(7_000)[0].reason, "expired");
    }

    #[test]
    fn only_a_refused_submission_begins_again() {
        let mut submissions = Submissions::default();
        assert!(submissions.add("a", 1_000) && !submissions.add("a", 2_000));
        submissions.update(outcome("a", Stage::Accepted, ""), 3_000);
        assert!(!submissions.add("a", 4_000) && submissions.refused_attempt("a", 4_000).is_none());
        let later = 3_000 + SEALED_WITHIN_MS;
        assert_eq!(submissions.refused_attempt("a", later), Some(1_000));
        assert!(submissions.add("a", later));
        let listed = submissions.list(later);
        assert_eq!((listed.len(), listed[0].state), (1, SubmissionState::Sent));
    }

    #[test]
    fn the_oldest_submissions_are_forgotten_first() {
        let mut submissions = Submissions::default();
        for number in 0..=REMEMBERED_MAX {
            submissions.add(&number.to_string(), 0);
        }
        assert_eq!(submissions.ids().count(), REMEMBERED_MAX);
        assert_eq!(submissions.ids().next().map(String::as_str), Some("1"));
    }
}
