//! Merges the peers' problems with those of the operator, and says whether the result is complete.

use std::collections::BTreeMap;

use sorcha_crds::{ProblemStatus, SorchaPeerNetworkStatus};
use sorcha_problems::{Code, Problem};

use super::commands::CommandStyle;
use super::findings;
use super::stored::{self, OPERATOR};
use crate::model::observed::ObservedPeer;
use crate::model::problems::{PeerProblems, ReportedMute};

/// Problems in a network's list; less urgent ones are left out (a guess: more than people read).
const PROBLEMS_MAX: usize = 256;
/// The health of a network whose list may lack problems.
const UNKNOWN: &str = "unknown";
/// Peers also report these while the operator starts, replaces or removes a peer. Only the operator can tell
/// whether that is the cause.
const CAUSED_BY_CHANGES: [Code; 3] = [Code::PeerAway, Code::PeerDrained, Code::NoLinks];

/// What is known of the problems of one peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerAnswer {
    List(PeerProblems),
    /// The peer answers without a list, because it has not checked for problems yet.
    NoList,
    Silence,
}

impl PeerAnswer {
    /// The answer in a peer's report, if there is one.
    pub fn from_report(report: Option<&ObservedPeer>) -> Self {
        report.map_or(Self::Silence, |report| report.problems.clone().map_or(Self::NoList, Self::List))
    }

    /// The list, if the peer has sent one.
    pub fn list(&self) -> Option<&PeerProblems> {
        if let Self::List(list) = self { Some(list) } else { None }
    }
}

/// All peers that the operator manages in a network, by name.
pub type PeerAnswers = BTreeMap<String, PeerAnswer>;

/// The problems of a network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkProblems {
    /// The most urgent first.
    pub problems: Vec<Problem>,
    /// Why the list may lack problems, as a part of a sentence.
    pub unknown_because: Option<&'static str>,
}

impl NetworkProblems {
    /// Merges the operator's `own` problems with those of the peers. `is_expected` is asked about each
    /// problem of a peer that a rollout or scaling may have caused, and returns true to leave it out.
    pub fn merge(
        own: Vec<Problem>,
        peers: &PeerAnswers,
        style: &CommandStyle,
        is_expected: impl Fn(&Problem) -> bool,
    ) -> Self {
        let own = own.into_iter().map(|problem| Problem {
            seen_by: vec![OPERATOR.to_owned()],
            command: problem.command.map(|command| style.direct(command)),
            ..problem
        });
        Self::combine(own.collect(), peers, style, is_expected)
    }

    /// Merges the operator's problems in a status with newer answers of the peers. A silent peer keeps its
    /// stored problems, and makes the list incomplete unless a problem is about that peer.
    pub fn refresh(status: &SorchaPeerNetworkStatus, peers: &PeerAnswers, style: &CommandStyle) -> Self {
        let own = Self::list_own_entries(status);
        let own = own.map(|entry| Problem { muted_until_unix_ms: 0, ..stored::from_entry(entry) });
        let is_silent = |peer: &str| peers.get(peer) == Some(&PeerAnswer::Silence);
        let own = own.chain(
            status.problems.iter().filter(|entry| is_silent(&entry.reported_by)).map(stored::from_entry),
        );
        // The operator has left out what it expects, unless it has written no list at all.
        let is_expected = |problem: &Problem| {
            status.health.is_some()
                && !status
                    .problems
                    .iter()
                    .any(|entry| entry.code == problem.code && entry.subject == problem.subject)
        };
        let mut list = Self::combine(own.collect(), peers, style, is_expected);
        let is_unexplained = |peer: &String| list.problems.iter().all(|problem| problem.subject != *peer);
        if peers.keys().any(|peer| is_silent(peer) && is_unexplained(peer)) {
            list.unknown_because.get_or_insert("some peers do not answer");
        }
        list
    }

    /// The entries of a status that no peer has reported.
    pub fn list_own_entries(status: &SorchaPeerNetworkStatus) -> impl Iterator<Item = &ProblemStatus> {
        status.problems.iter().filter(|entry| entry.reported_by == OPERATOR)
    }

    /// The list as a status has it.
    pub fn from_status(status: &SorchaPeerNetworkStatus) -> Self {
        let is_unknown = status.health.as_deref().is_none_or(|health| health == UNKNOWN);
        Self {
            problems: status.problems.iter().map(stored::from_entry).collect(),
            unknown_because: is_unknown.then_some("not all peers report their problems"),
        }
    }

    fn combine(
        mut own: Vec<Problem>,
        peers: &PeerAnswers,
        style: &CommandStyle,
        is_expected: impl Fn(&Problem) -> bool,
    ) -> Self {
        let lists = || peers.values().filter_map(PeerAnswer::list);
        let is_hidden = |problem: &Problem| {
            CAUSED_BY_CHANGES.iter().any(|code| problem.is(*code)) && is_expected(problem)
        };
        let reported = lists().flat_map(|list| &list.problems).filter(|problem| !is_hidden(problem));
        // A peer outside the cluster keeps the command for its own machine.
        let direct = |problem: &Problem| match problem.command_peer().filter(|peer| peers.contains_key(*peer))
        {
            Some(peer) => style.direct_to(peer, problem.clone()),
            None => problem.clone(),
        };
        let reported: Vec<Problem> = reported.map(direct).collect();
        own.retain(|problem| !reported.iter().any(|other| findings::repeats(problem, other)));

        let mut problems = sorcha_problems::merge([own, reported]);
        problems.truncate(PROBLEMS_MAX);
        let mutes: Vec<&ReportedMute> = lists().flat_map(|list| &list.mutes).collect();
        for problem in &mut problems {
            let ends = mutes.iter().filter(|mute| mute.covers(problem)).map(|mute| mute.until_unix_ms);
            problem.muted_until_unix_ms = ends.fold(problem.muted_until_unix_ms, u64::max);
        }
        sorcha_problems::sort(&mut problems);

        let unknown_because = if peers.values().any(|answer| *answer == PeerAnswer::NoList) {
            Some("some peers have not reported their problems yet")
        } else {
            lists().next().is_none().then_some("no peer answers")
        };
        Self { problems, unknown_because }
    }

    /// `working`, `failing` or `unknown`. An error is a failure even if the list is incomplete.
    pub fn health(&self) -> &'static str {
        match sorcha_problems::health(&self.problems) {
            "working" if self.unknown_because.is_some() => UNKNOWN,
            health => health,
        }
    }

    /// Sets `health` and `problems` of a status. `before` are the entries of the previous status.
    pub fn store(&self, status: &mut SorchaPeerNetworkStatus, before: &[ProblemStatus], now_unix_ms: i64) {
        status.health = Some(self.health().to_owned());
        status.problems = stored::to_entries(&self.problems, before, now_unix_ms);
    }
}
