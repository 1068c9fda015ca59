//! Compares the end of a history with what its users were promised. It reads the installations' storage, and
//! of the bridges only what `status` shows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;
use sorcha_e2e::client::{items, text};

use super::steps::{Defect, HOME, SITES};
use crate::bridge::installation::Installation;

/// How often the guide says that a home gives a transaction to a validator that forgets it.
const SENDS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    NoSealedTransactionIsLost,
    NoTransactionIsSealedTwice,
    EachSubmissionIsSealedOrRefused,
    EachRefusalIsTrue,
    CopiesEqualTheirHome,
    CurrentIsTrue,
}

#[derive(Debug)]
pub(super) struct Violation {
    pub(super) rule: Rule,
    pub(super) detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?}: {}", self.rule, self.detail)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Submission {
    pub(super) site: usize,
    pub(super) request: Value,
    pub(super) defect: Option<Defect>,
    /// A copy has answered 200, and has not lost the only disk that held it.
    pub(super) is_promised: bool,
}

/// What the users of a history were promised.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// By transaction id.
    pub(super) submissions: BTreeMap<String, Submission>,
    /// Transactions that were in a docket that a restore must not lose.
    pub(super) sealed: BTreeSet<String>,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// Malformed submissions that are shown with the validator's error, and wait in the queue's backoff for
    /// their refusal.
    pub(super) backing_off: usize,
    pub(super) violations: Vec<Violation>,
    /// Of the promised submissions.
    pub(super) sealed: usize,
    pub(super) refused_malformed: usize,
    /// Each with its reason.
    pub(super) refused_valid: Vec<String>,
}

/// The transactions that an installation's dockets below a height list, in order.
pub(super) fn list_transactions(installation: &Installation, id: &str, height: u64) -> Vec<String> {
    let listed = installation.registers.with(id, |register| {
        let ids = register.dockets.range(..height).flat_map(|(_, docket)| items(&docket["transactionIds"]));
        ids.map(|id| text(id).to_owned()).collect()
    });
    listed.unwrap_or_default()
}

pub(super) fn find_listed<'a>(status: &'a Value, transaction: &str) -> Option<&'a Value> {
    items(&status["submissions"]).iter().find(|listed| listed["transactionId"] == transaction)
}

impl Verdict {
    pub(super) fn add(&mut self, rule: Rule, detail: String) {
        self.violations.push(Violation { rule, detail });
    }
}

impl Promises {
    /// `statuses`: the register as each site's bridge shows it.
    pub(super) fn check(
        &self,
        installations: [&Installation; SITES],
        statuses: &[Value; SITES],
        id: &str,
    ) -> Verdict {
        let mut verdict = Verdict::default();
        let home = installations[HOME];
        let mut sealed = BTreeSet::new();
        for transaction in list_transactions(home, id, u64::MAX) {
            if let Some(again) = sealed.replace(transaction) {
                let sends = home.validator.times_submitted(&again);
                verdict
                    .add(Rule::NoTransactionIsSealedTwice, format!("{again}, which was sent {sends} times"));
            }
        }
        for lost in self.sealed.difference(&sealed) {
            verdict.add(Rule::NoSealedTransactionIsLost, lost.clone());
        }
        let content = home.registers.content(id);
        for (site, (installation, status)) in installations.iter().zip(statuses).enumerate() {
            let here = installation.registers.content(id);
            let height = installation.registers.height(id);
            if here != content || height != content.len() as u64 || status["state"] != "current" {
                let common = here.iter().zip(&content).take_while(|(here, there)| here == there).count();
                let detail = format!(
                    "site {site} has the height {height} and {} dockets, the first {common} like the home's {}; it says {} {}",
                    here.len(),
                    content.len(),
                    status["state"],
                    status["error"]
                );
                verdict.add(Rule::CopiesEqualTheirHome, detail);
            }
        }
        for (transaction, submission) in self.submissions.iter().filter(|(_, it)| it.is_promised) {
            let listed = find_listed(&statuses[submission.site], transaction).unwrap_or(&Value::Null);
            let is_refused = listed["state"] == "refused" && !text(&listed["reason"]).is_empty();
            let sends = home.validator.times_submitted(transaction);
            let detail = format!(
                "{transaction} of site {} with the defect {:?}, which the validator got {sends} times, is shown as {listed}",
                submission.site, submission.defect
            );
            match (sealed.contains(transaction), is_refused) {
                (true, _) if listed.is_null() => verdict.sealed += 1,
                // A repeat that no bridge recognises any more, after a lost disk.
                (true, true) if text(&listed["reason"]).ends_with("is sealed already") => verdict.sealed += 1,
                (true, _) => verdict.add(Rule::EachRefusalIsTrue, format!("the sealed {detail}")),
                (false, false)
                    if submission.defect == Some(Defect::Inexplicable)
                        && text(&listed["reason"]).starts_with("the validator answered") =>
                {
                    verdict.backing_off += 1;
                }
                (false, false) => verdict.add(Rule::EachSubmissionIsSealedOrRefused, detail),
                (false, true) if submission.defect.is_some() => verdict.refused_malformed += 1,
                (false, true) if sends >= SENDS => {
                    let previous = submission.request["previousTransactionId"].as_str();
                    let is_sealed = previous.map(|previous| sealed.contains(previous));
                    verdict.refused_valid.push(format!("predecessor sealed: {is_sealed:?}; {detail}"));
                }
                (false, true) => verdict.add(Rule::EachRefusalIsTrue, detail),
            }
        }
        verdict
    }
}
