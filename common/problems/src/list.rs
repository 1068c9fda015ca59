//! Merges, sorts and summarises lists of problems.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::code::{Code, Severity};
use crate::command::Command;
use crate::problem::Problem;
use crate::wording::count;

/// The peers that a merged problem names in `seen_by`; further ones are left out. Guess: more than people
/// read.
pub const SEEN_BY_MAX: usize = 16;

/// Joins lists so that one cause is one problem, and sorts the result.
///
/// Of problems with the same code and subject, the first of the most severe ones gives the sentences, and a
/// mute of any of them applies. A problem is left out if another one explains it: if paris reports that its
/// certificate has expired, it is not also listed as away.
pub fn merge(lists: impl IntoIterator<Item = impl IntoIterator<Item = Problem>>) -> Vec<Problem> {
    let mut merged: BTreeMap<(String, String), Problem> = BTreeMap::new();
    for problem in lists.into_iter().flatten() {
        match merged.entry((problem.code.clone(), problem.subject.clone())) {
            Entry::Occupied(mut entry) => combine(entry.get_mut(), problem),
            Entry::Vacant(entry) => {
                entry.insert(problem);
            }
        }
    }
    let is_explained = |problem: &Problem| {
        let causes = Code::parse(&problem.code).map_or_default(Code::causes);
        causes.iter().any(|cause| merged.contains_key(&(cause.to_string(), problem.subject.clone())))
    };
    let mut problems: Vec<Problem> = merged.values().filter(|it| !is_explained(it)).cloned().collect();
    sort(&mut problems);
    problems
}

fn combine(kept: &mut Problem, mut other: Problem) {
    if other.severity > kept.severity {
        std::mem::swap(kept, &mut other);
    }
    let known_times = [kept.since_unix_ms, other.since_unix_ms].into_iter().filter(|since| *since > 0);
    kept.since_unix_ms = known_times.min().unwrap_or(0);
    kept.muted_until_unix_ms = kept.muted_until_unix_ms.max(other.muted_until_unix_ms);
    for peer in other.seen_by {
        if kept.seen_by.len() < SEEN_BY_MAX && !kept.seen_by.contains(&peer) {
            kept.seen_by.push(peer);
        }
    }
}

/// Puts errors first and muted problems last. Among equals, the order is that of the table of codes, and then
/// by subject.
pub fn sort(problems: &mut [Problem]) {
    problems.sort_by_cached_key(|problem| {
        (problem.is_muted(), Reverse(problem.severity), Code::parse(&problem.code), problem.subject.clone())
    });
}

/// The problems of `peer` as other peers and the operator may see them. All private problems become a single
/// `LocalProblem`, which reveals neither their kind, their number nor their time.
pub fn public_forms(problems: &[Problem], peer: &str) -> Vec<Problem> {
    let mut public: Vec<Problem> = problems.iter().filter(|problem| !problem.private).cloned().collect();
    let private = problems.iter().filter(|problem| problem.private);
    if let Some(worst) = private.max_by_key(|problem| (!problem.is_muted(), problem.severity)) {
        let message = format!("{peer} has a problem that it shows only to its own administrator.");
        public.push(Problem {
            severity: worst.severity,
            seen_by: vec![peer.to_owned()],
            muted_until_unix_ms: worst.muted_until_unix_ms,
            ..Problem::new(Code::LocalProblem, peer, message)
                .with_command(format!("See it on {peer}:"), Command::peer(["status"]))
        });
    }
    sort(&mut public);
    public
}

/// `failing` if one of the problems is an error that is not muted, and otherwise `working`.
pub fn health(problems: &[Problem]) -> &'static str {
    let is_failing =
        problems.iter().any(|problem| problem.severity == Severity::Error && !problem.is_muted());
    if is_failing { "failing" } else { "working" }
}

/// The headline of a list: `working`, `working, 2 problems` or `failing, 1 problem, 1 muted`.
pub fn summary(problems: &[Problem]) -> String {
    let muted = problems.iter().filter(|problem| problem.is_muted()).count();
    let mut parts = vec![health(problems).to_owned()];
    if problems.len() > muted {
        parts.push(count((problems.len() - muted) as u64, "problem"));
    }
    if muted > 0 {
        parts.push(format!("{muted} muted"));
    }
    parts.join(", ")
}
