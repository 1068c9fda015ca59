//! Evaluates each round of the peers' reports, as a reconcile does in a cluster: judges the partners,
//! advances a rotation of the CA, and lists the network's problems.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_crds::{PartnerStatus, ProblemStatus, SorchaPeerNetworkStatus};
use sorcha_operator_plan::observed::{ObservedPeer, SigningRoot};
use sorcha_operator_plan::problems::{
    CommandStyle, NetworkProblems, PARTITION_DELAY, PeerAnswer, PeerAnswers, SLOW_CHANGE, describe_registers,
    find_partition,
};
use sorcha_operator_plan::rotation::{self, RotatingPeer, RotationState};
use sorcha_operator_plan::step::RotationStep;
use sorcha_operator_plan::{Finding, Reason, Validated, partners};
use sorcha_problems::wording::sentence;
use sorcha_problems::{Code, Command, Problem, Program};

use crate::authority::{self, read_signer};
use crate::dashboard::LocalNetwork;
use crate::event::{AuthorityStep, Event};
use crate::state::StateDirectory;

/// What the supervisor knows at the end of a round.
pub(super) struct Observation<'a> {
    pub(super) network: &'a Validated,
    pub(super) reports: &'a [(String, Option<ObservedPeer>)],
    /// Why the manifest's file is not valid now.
    pub(super) rejection: Option<&'a str>,
    /// The removed peers whose handover makes no progress, each with the reason.
    pub(super) stuck_handovers: Vec<(&'a str, &'a str)>,
    /// The ids of the peers' running processes, by name.
    pub(super) pids: BTreeMap<String, u32>,
    pub(super) now: Timestamp,
}

#[derive(Default)]
struct RoundResults {
    events: Vec<Event>,
    /// Local mode's own problems, each with the time that it must last before it is shown.
    problems: Vec<(Problem, Duration)>,
}

impl RoundResults {
    /// Adds a problem with the delay of its code.
    fn add_problem(&mut self, problem: Problem) {
        let delay = Code::parse(&problem.code).map_or_default(Code::appears_after);
        self.problems.push((problem, delay));
    }
}

/// Keeps what one round needs from the previous one.
pub(super) struct Monitor {
    directory: StateDirectory,
    source: LocalNetwork,
    commands: CommandStyle,
    /// The partners and the problems.
    status: SorchaPeerNetworkStatus,
    /// The reason of the last warning about a shared identity.
    shared_identity: Option<Reason>,
    /// When each of local mode's own problems began, by code and subject, in milliseconds since the Unix
    /// epoch.
    first_seen: BTreeMap<(String, String), u64>,
}

impl Monitor {
    pub(super) fn new(directory: StateDirectory, source: LocalNetwork, commands: CommandStyle) -> Self {
        Self {
            directory,
            source,
            commands,
            status: SorchaPeerNetworkStatus::default(),
            shared_identity: None,
            first_seen: BTreeMap::new(),
        }
    }

    /// Returns the events for the user. After [`Event::Authority`], the caller must write the peers' files
    /// again.
    pub(super) fn evaluate(&mut self, seen: &Observation<'_>) -> Vec<Event> {
        let mut results = RoundResults::default();
        let root = read_signer(&self.directory.ca()).map(|signer| signer.seen);
        let own_roots = root.as_ref().map_or_default(|root| root.trusted_with(&root.retired));
        self.assess_partners(seen, &own_roots, &mut results);
        if let Err(failure) = root.and_then(|root| self.advance_rotation(seen, root, &mut results)) {
            let message = sentence(&format!("The certificate authority cannot be used: {failure}"));
            let step = format!("Check the disk, or restore {} from a backup.", self.directory.ca().display());
            results
                .add_problem(Problem::new(Code::NetworkDegraded, "AuthorityBroken", message).with_step(step));
        }
        self.find_problems(seen, &mut results);
        results.events.extend(self.update_problems(seen, results.problems));
        self.source.set_status(self.status.clone());
        results.events
    }

    /// The problems that `sorcha-peer status --all` cannot find by calling the peers.
    pub(super) fn list_own_problems(&self) -> Vec<ProblemStatus> {
        let own = NetworkProblems::list_own_entries(&self.status);
        own.filter(|entry| Code::parse(&entry.code) != Some(Code::PeerAway)).cloned().collect()
    }

    /// The command that prints this network's entry for its partners.
    fn show_entry(&self) -> Command {
        Command::new(Program::Other, ["cat"]).with_name(&self.directory.partner_file().to_string_lossy())
    }

    fn assess_partners(&mut self, seen: &Observation<'_>, own_roots: &str, results: &mut RoundResults) {
        let reports: Vec<&ObservedPeer> =
            seen.reports.iter().filter_map(|(_, report)| report.as_ref()).collect();
        let show_entry = self.show_entry().to_string();
        let state = partners::assess(
            seen.network,
            &reports,
            &self.status.partners,
            seen.now.as_millisecond(),
            &show_entry,
        );
        if state.are_linked.is_some() && link_states(&state.partners) != link_states(&self.status.partners) {
            let reason = state.reason.to_owned();
            let message = state.message;
            results.events.push(Event::Partners { reason, message, partners: state.partners.clone() });
        }
        self.status.partners = state.partners;

        let shared = partners::find_shared_identity(seen.network, &reports, own_roots, &show_entry);
        for problem in state.faults.iter().chain(&shared).filter_map(Finding::to_problem) {
            results.add_problem(problem);
        }
        let reason = shared.as_ref().map(|finding| finding.reason.clone());
        if reason != self.shared_identity {
            results.events.extend(shared.map(|finding| Event::Warning { message: finding.message() }));
        }
        self.shared_identity = reason;
    }

    fn advance_rotation(
        &self,
        seen: &Observation<'_>,
        mut root: SigningRoot,
        results: &mut RoundResults,
    ) -> Result<(), Failure> {
        // The folder may hold a CA of the user, so age starts a rotation only if the manifest asks for that.
        root.is_own = seen.network.spec.tls.rotate_authority_after.is_some();
        let peers: Vec<RotatingPeer<'_>> = seen
            .reports
            .iter()
            .map(|(name, report)| RotatingPeer { name, report: report.as_ref(), is_issued: true })
            .collect();
        let is_declared = self.source.registers().is_some_and(|(bundle, state)| {
            bundle == root.bundle && !state.awaits_signature && !state.is_pending()
        });
        let awaits_registers = !seen.network.spec.registers.is_empty() && !is_declared;
        match rotation::assess(seen.network, &root, &peers, awaits_registers, seen.now.as_millisecond()) {
            RotationState::Idle => {}
            RotationState::Due(step) => {
                authority::rotate(&self.directory.ca(), &step, seen.now)?;
                self.source.forget_identity();
                let step = match step {
                    RotationStep::Announce { .. } => AuthorityStep::Announced,
                    RotationStep::Switch => AuthorityStep::Switched,
                    RotationStep::Retire => AuthorityStep::Retired,
                };
                results.events.push(Event::Authority { step });
            }
            RotationState::AwaitsPartners { reasons, .. } => {
                let message = format!("The next root signs once the partners trust it: {reasons}.");
                let problem = Problem::new(Code::ChangeStuck, "AuthorityAwaitsPartners", message);
                results.add_problem(
                    problem.with_command("Send the partners this network's new entry:", self.show_entry()),
                );
            }
            RotationState::AwaitsPeers { .. } | RotationState::AwaitsRegisters => {
                let message = "The replacement of the certificate authority waits for some peers.";
                let step = "Fix the other problems, and restart the peers that joined with a token, so that they renew their certificates.";
                results.problems.push((
                    Problem::new(Code::ChangeStuck, "AuthorityRenewing", message).with_step(step),
                    SLOW_CHANGE,
                ));
            }
        }
        Ok(())
    }

    fn find_problems(&self, seen: &Observation<'_>, results: &mut RoundResults) {
        if let Some(why) = seen.rejection {
            let message =
                sentence(&format!("The network is not changed, because {}", why.replace('\n', " ")));
            results.add_problem(
                Problem::new(Code::NetworkDegraded, "InvalidManifest", message)
                    .with_step("Correct the manifest, and save it."),
            );
        }
        for (peer, _) in seen.reports.iter().filter(|(_, report)| report.is_none()) {
            results.add_problem(self.describe_silence(peer, seen.pids.get(peer).copied()));
        }
        let answering =
            seen.reports.iter().filter_map(|(peer, report)| Some((peer.as_str(), report.as_ref()?)));
        results.problems.extend(find_partition(answering).map(|problem| (problem, PARTITION_DELAY)));
        for &(peer, reason) in &seen.stuck_handovers {
            let message =
                sentence(&format!("{peer} cannot hand over its transactions before it leaves: {reason}"));
            results.add_problem(
                Problem::new(Code::ChangeStuck, peer, message)
                    .with_step("Fix that, or raise spec.replicas again."),
            );
        }
        results.problems.extend(self.source.registers().and_then(|(_, state)| describe_registers(&state)));
    }

    /// A process that is frozen or stuck writes nothing to its log.
    fn describe_silence(&self, peer: &str, pid: Option<u32>) -> Problem {
        let Some(pid) = pid else {
            let problem = Problem::new(Code::PeerAway, peer, format!("{peer} does not answer."));
            return problem.with_command("See why in its log:", self.commands.show_log(peer));
        };
        let step = format!(
            "Continue a stopped process (state T) with `kill -CONT {pid}`. End a stuck one with `kill -KILL {pid}`, and it is \
             started again. See its state:"
        );
        let command = Command::new(Program::Other, ["ps", "-o", "stat,pcpu,etime", "-p"]);
        Problem::new(Code::PeerAway, peer, format!("{peer} does not answer, although its process exists."))
            .with_command(step, command.with_name(&pid.to_string()))
    }

    /// Returns an event if a problem has begun or ended, or if its severity or mute has changed.
    fn update_problems(&mut self, seen: &Observation<'_>, found: Vec<(Problem, Duration)>) -> Option<Event> {
        let now_unix_ms = seen.now.as_millisecond() as u64;
        let earlier = std::mem::take(&mut self.first_seen);
        let mut own = Vec::new();
        for (problem, delay) in found {
            let key = (problem.code.clone(), problem.subject.clone());
            let since = earlier.get(&key).copied().unwrap_or(now_unix_ms);
            self.first_seen.insert(key, since);
            if Duration::from_millis(now_unix_ms.saturating_sub(since)) >= delay {
                own.push(problem.since(since));
            }
        }
        let peers: PeerAnswers = seen
            .reports
            .iter()
            .map(|(name, report)| (name.clone(), PeerAnswer::from_report(report.as_ref())))
            .collect();
        // A process restarts long before other peers report it as away, so a rollout causes no problems.
        let list = NetworkProblems::merge(own, &peers, &self.commands, |problem| {
            seen.network.is_scaled_away(&problem.subject)
        });
        let before = std::mem::take(&mut self.status.problems);
        list.store(&mut self.status, &before, seen.now.as_millisecond());
        let outline = |it: &ProblemStatus| {
            (it.code.clone(), it.subject.clone(), it.severity.clone(), it.muted_until.is_some())
        };
        let has_changed = before.iter().map(outline).ne(self.status.problems.iter().map(outline));
        has_changed.then(|| Event::Problems {
            network: seen.network.name.clone(),
            health: list.health(),
            problems: list.problems.iter().cloned().map(Into::into).collect(),
        })
    }
}

fn link_states(partners: &[PartnerStatus]) -> Vec<(&str, &str)> {
    partners.iter().map(|partner| (partner.trust_domain.as_str(), partner.state.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use sorcha_operator_plan::problems::PeerProblems;

    use super::*;
    use crate::authority;

    #[test]
    fn a_problem_is_reported_once_when_it_has_lasted_and_once_when_it_ends() {
        let base = tempfile::tempdir().unwrap();
        let start = Timestamp::now();
        let directory = StateDirectory::open(base.path(), "quickstart").unwrap();
        authority::load_or_create(&directory.ca(), "sorcha.local", start).unwrap();
        let network =
            sorcha_operator_plan::validate(&sorcha_crds::load(sorcha_crds::QUICKSTART).unwrap()).unwrap();
        let commands = CommandStyle::Local { program: "sorcha-peer".into(), directory: "/my state".into() };
        let mut monitor = Monitor::new(directory, LocalNetwork::default(), commands);
        let mut run_round = |second: u64, answers: bool, rejection: Option<&str>| {
            let healthy = ObservedPeer { problems: Some(PeerProblems::default()), ..ObservedPeer::default() };
            let reports =
                [("a".to_owned(), Some(healthy.clone())), ("b".to_owned(), answers.then_some(healthy))];
            let now = start + Duration::from_secs(second);
            let seen = Observation {
                network: &network,
                reports: &reports,
                rejection,
                stuck_handovers: Vec::new(),
                pids: BTreeMap::new(),
                now,
            };
            monitor.evaluate(&seen).pop().map(|event| serde_json::to_value(event).unwrap())
        };
        assert_eq!(run_round(0, false, None), None);
        assert_eq!(run_round(10, true, None), None, "a restart is no problem");
        assert_eq!(run_round(60, false, None), None);
        let away = run_round(120, false, None).expect("b has been silent for a minute");
        assert_eq!(away["problems"][0]["command"], "tail -n 20 '/my state/b/peer.log'");
        assert_eq!(run_round(200, false, None), None);
        assert_eq!(run_round(202, true, Some("it is empty")).unwrap()["health"], "failing");
        assert_eq!(run_round(204, true, None).unwrap()["problems"], serde_json::json!([]));
        let apart =
            run_round(382, true, None).expect("a and b have answered for three minutes without meeting");
        assert_eq!(apart["problems"][0]["subject"], "PeersApart");
        assert_eq!(monitor.describe_silence("b", Some(77)).command_line(), "ps -o stat,pcpu,etime -p 77");
    }
}
