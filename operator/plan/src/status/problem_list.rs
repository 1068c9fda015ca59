//! Chooses which findings and conditions of a network in a cluster need an administrator, and merges them
//! with the peers' problems.
//!
//! A delay counts from the last transition of a condition, so it survives a restart of the operator.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_problems::{Code, OPERATOR_BACKUP, Problem, Severity};

use crate::model::finding::{Finding, FindingKind};
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::model::peer_state::PeerState;
use crate::model::reason::Reason;
use crate::problems::{
    CommandStyle, NetworkProblems, PARTITION_DELAY, PeerAnswer, PeerAnswers, SLOW_CHANGE, describe_registers,
    find_partition,
};
use crate::warnings;

/// What the problems of a network follow from.
pub(super) struct ProblemSources<'a> {
    pub(super) network: &'a Validated,
    pub(super) observed: &'a ObservedNetwork,
    pub(super) members: &'a Members<'a>,
    pub(super) findings: &'a [Finding],
    pub(super) partner_faults: &'a [Finding],
    /// The findings of `Exposed`, `BackedUp` and `Restored`, each with the type of its condition.
    pub(super) of_conditions: &'a [(&'a str, Finding)],
    /// With its new conditions.
    pub(super) status: &'a SorchaPeerNetworkStatus,
}

impl ProblemSources<'_> {
    pub(super) fn list_problems(&self) -> NetworkProblems {
        let mut own: Vec<Problem> =
            self.findings.iter().filter_map(|finding| self.select_finding(finding)).collect();
        if self.has_lasted("PartnersLinked", Code::PartnerNotLinked.appears_after()) {
            own.extend(self.partner_faults.iter().filter_map(Finding::to_problem));
        }
        own.extend(
            self.of_conditions.iter().filter_map(|(type_, finding)| self.select_condition(type_, finding)),
        );
        own.extend(self.select_partition());
        let registers = self.observed.registers.as_ref().and_then(describe_registers);
        own.extend(
            registers
                .filter(|(_, delay)| self.has_lasted("RegistersDeclared", *delay))
                .map(|(problem, _)| problem),
        );
        own.extend(warnings::find(self.network).iter().map(|warning| {
            Problem::new(Code::ConfigFaulty, &warning.path, warning.to_string())
                .with_step("Correct the manifest, or mute this problem if the value is intended.")
        }));
        let peers: PeerAnswers = self
            .members
            .all
            .iter()
            .map(|member| (member.name.clone(), PeerAnswer::from_report(member.report())))
            .collect();
        let style = CommandStyle::Cluster {
            namespace: self.observed.namespace.clone(),
            network: self.network.name.clone(),
        };
        // In an outage, each of thousands of peers reports dozens of others.
        let by_name: BTreeMap<&str, _> =
            self.members.all.iter().map(|member| (member.name.as_str(), member)).collect();
        NetworkProblems::merge(own, &peers, &style, |problem| match by_name.get(problem.subject.as_str()) {
            Some(member) => self.is_expected(problem, member),
            None => self.network.is_scaled_away(&problem.subject),
        })
    }

    fn has_lasted(&self, type_: &str, delay: Duration) -> bool {
        let since_unix_ms =
            self.status.condition(type_).map(|condition| condition.last_transition_time.0.as_millisecond());
        delay.is_zero()
            || since_unix_ms
                .is_some_and(|since| self.observed.now_unix_ms - since >= delay.as_millis() as i64)
    }

    /// Peers that became ready recently are left out, because `Linked` can stay false throughout a long
    /// rollout or scale-up.
    fn select_partition(&self) -> Option<Problem> {
        if self.status.condition("Linked")?.status != "False" || !self.has_lasted("Linked", PARTITION_DELAY) {
            return None;
        }
        let settled = self.members.wanted().filter(|member| {
            member.readiness_age_ms(self.observed.now_unix_ms) >= PARTITION_DELAY.as_millis() as i64
        });
        find_partition(settled.filter_map(|member| Some((member.name.as_str(), member.report()?))))
    }

    fn select_finding(&self, finding: &Finding) -> Option<Problem> {
        let delay = finding.reason.code().appears_after();
        let is_shown = match finding.kind {
            FindingKind::Progressing if finding.reason == Reason::AuthorityAwaitsPartners => {
                self.has_lasted("Progressing", delay)
            }
            FindingKind::Progressing => self.has_lasted("Progressing", SLOW_CHANGE),
            FindingKind::Warning => true,
            FindingKind::Degraded | FindingKind::CertificatesReady => {
                self.has_lasted("Degraded", delay) && !self.has_deeper_cause(finding)
            }
        };
        finding.to_problem().filter(|_| is_shown)
    }

    /// Whether another problem, or a drain that is under way, explains the finding.
    fn has_deeper_cause(&self, finding: &Finding) -> bool {
        match finding.reason {
            Reason::RolloutStopped => self.findings.iter().any(|other| {
                other.subject.is_some() && other.subject == finding.caused_by && !self.has_deeper_cause(other)
            }),
            Reason::PodNeverEnds => self
                .findings
                .iter()
                .any(|other| other.reason == Reason::NodeUnreachable && other.subject == finding.subject),
            Reason::VolumeTrouble => self.findings.iter().any(|other| other.reason == Reason::VolumeNotBound),
            Reason::PeerNotReady => self
                .members
                .all
                .iter()
                .filter(|member| member.pod.is_some() && !member.is_available())
                .all(explains_unreadiness),
            _ => false,
        }
    }

    fn select_condition(&self, type_: &str, finding: &Finding) -> Option<Problem> {
        let delay = match finding.reason {
            Reason::RoutesPending | Reason::BalancersPending => {
                return finding.to_problem().filter(|_| self.has_lasted(type_, SLOW_CHANGE));
            }
            Reason::NoReport | Reason::SettingsUntried | Reason::AwaitsEncryption => SLOW_CHANGE,
            // The writer's pod follows its peer through a rollout.
            Reason::WriterNotRunning => Code::ChangeStuck.appears_after(),
            _ => Duration::ZERO,
        };
        finding.clone().with_subject(OPERATOR_BACKUP).to_problem().filter(|_| self.has_lasted(type_, delay))
    }

    /// Whether a peer is away, drained or alone because of a change, or because of pods whose trouble the
    /// operator reports itself.
    fn is_expected(&self, problem: &Problem, member: &Member<'_>) -> bool {
        if problem.is(Code::NoLinks) {
            // A peer that is meant to be the only one learns that from a file, which reaches its pod late.
            if self.members.all.len() == 1 {
                return self.network.active_partners().next().is_none()
                    && self.network.spec.bootstrap.addresses.is_empty()
                    && member.report().is_some_and(|report| report.peers_known == 0);
            }
            return !self.members.all.iter().any(|other| other.name != member.name && other.is_available());
        }
        let is_blocked = self.observed.pools.get(member.pool).is_some_and(|pool| pool.trouble.is_some());
        match member.pod {
            _ if !member.is_wanted => true,
            Some(pod) if problem.is(Code::PeerDrained) => pod.drain.is_some(),
            Some(_) => !member.is_available(),
            None => is_blocked,
        }
    }
}

/// Whether the peer of a pod that is not ready says why.
fn explains_unreadiness(member: &Member<'_>) -> bool {
    member.report().is_some_and(|report| {
        let mut problems = report.problems.iter().flat_map(|list| &list.problems);
        report.state == PeerState::Draining
            || problems.any(|problem| problem.severity == Severity::Error && !problem.is(Code::NoLinks))
    })
}
