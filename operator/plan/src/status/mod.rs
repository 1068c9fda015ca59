//! Computes the `status` of a `SorchaPeerNetwork` object, its peer counts and conditions, from the observed
//! state and the plan. The planner and `problems` contribute findings (see `Finding`) to the conditions.
//!
//! The status is written only when it changes, so no message contains a value that changes by itself.

mod applied;
mod backup;
mod conditions;
mod declared;
mod events;
mod exposure;
mod image_change;
mod nodes;
mod pods;
mod problem_list;
mod problems;
mod sharing;
mod stalled;

use sorcha_crds::{Delivery, Pool, PoolStatus, Problem, SorchaPeerNetworkStatus};
use sorcha_problems::wording::sentence;

use self::applied::AppliedSpec;
use self::conditions::{Verdict, no, unknown, yes};
use self::problem_list::ProblemSources;
use crate::kubernetes::pod_template;
use crate::model::backup_state::BackupState;
use crate::model::copies::{Copies, CopyObstacle};
use crate::model::delivery;
use crate::model::finding::{Finding, FindingKind};
use crate::model::members::{Member, Members};
use crate::model::network::{Invalid, Validated};
use crate::model::observed::{FailureReason, ObservedNetwork, ObservedPool};
use crate::model::peer_state::PeerState;
use crate::model::reason::Reason;
use crate::plan::NetworkPlan;
use crate::problems::NetworkProblems;
use crate::wording::count_peers;
use crate::{names, partners, warnings};

pub use self::declared::{NamespaceFault, application_status};
pub use self::events::{Note, events};

/// The status of a planned network. Conditions whose status is the same in `before` keep their transition
/// time.
pub fn status(
    network: &Validated,
    plan: &NetworkPlan,
    observed: &ObservedNetwork,
    before: Option<&SorchaPeerNetworkStatus>,
) -> SorchaPeerNetworkStatus {
    let members = Members::new(network, observed);
    let hold = describe_hold(network);
    let mut findings: Vec<Finding> = hold.iter().chain(&plan.findings).cloned().collect();
    let copies = Copies::count(&members);
    findings.extend(nodes::find(observed, &members, &copies));
    findings.extend(problems::find(network, observed, &members, &plan.findings));
    findings.extend(sharing::find_all(network, observed, &members));
    let (exposed, exposure_fault) = exposure::assess(network, observed);
    findings.extend(exposure_fault);
    findings.extend(applied::report_lost_fields(observed));
    let applied = AppliedSpec::new(network, observed, before);
    let report = Report { network, observed, members: &members, copies: &copies, findings: &findings };
    let (ready, stalled) = if let Some(hold) = &hold {
        (no(hold.reason.as_str(), hold.message()), Some(yes(hold.reason.as_str(), hold.message())))
    } else {
        let ready = report.ready(&applied);
        let stalled = stalled::assess(network, observed, &members, &findings, &applied);
        let stalled = stalled.filter(|_| !ready.is_true());
        (ready, stalled)
    };
    let mut verdicts = vec![
        ("Ready", ready),
        ("Progressing", report.progressing()),
        ("Degraded", report.degraded()),
        ("CertificatesReady", report.certificates()),
        ("Linked", report.linked()),
    ];
    if let Some(state) = &observed.registers {
        let reason = state.reason();
        let message = state.message();
        let verdict = if state.is_declared() { yes(reason, message) } else { no(reason, message) };
        verdicts.push(("RegistersDeclared", verdict));
    }
    verdicts.extend(exposed.map(|verdict| ("Exposed", verdict)));
    let partners_before = before.map_or_default(|status| status.partners.as_slice());
    let partners::PartnersState { partners, are_linked, reason, message, faults } = partners::assess(
        network,
        &members.reports(),
        partners_before,
        observed.now_unix_ms,
        &partners::show_command(network, &observed.namespace),
    );
    if !reason.is_empty() {
        let verdict = match are_linked {
            Some(true) => yes(reason, message),
            Some(false) => no(reason, message),
            None => unknown(reason, message),
        };
        verdicts.push(("PartnersLinked", verdict));
    }
    verdicts
        .extend(BackupState::of(network, observed).iter().flat_map(|state| backup::assess(state, before)));
    verdicts.extend(report.warnings().map(|verdict| ("Warnings", verdict)));
    verdicts.extend(stalled.map(|verdict| ("Stalled", verdict)));
    let of_conditions: Vec<_> =
        verdicts.iter_mut().filter_map(|(type_, verdict)| Some((*type_, verdict.finding.take()?))).collect();
    let conditions_before = before.map_or_default(|status| status.conditions.as_slice());
    let mut conditions =
        conditions::build(verdicts, conditions_before, network.generation, observed.now_unix_ms);
    applied.keep_generations(&mut conditions, before);
    let pools = report.pools(plan);
    let default = pools.iter().find(|pool| pool.name == names::POOL).cloned().unwrap_or_default();
    let mut status = SorchaPeerNetworkStatus {
        observed_generation: network.generation,
        applied_digest: Some(applied.digest),
        replicas: default.replicas,
        ready_replicas: default.ready_replicas,
        peers: pools.iter().map(|pool| pool.replicas).sum(),
        peers_ready: pools.iter().map(|pool| pool.ready_replicas).sum(),
        // `spec.replicas` counts only the default pool.
        selector: Some(names::selector_text(&names::pool_selector(&network.name, names::POOL))),
        pools,
        addresses: exposure::addresses(network, observed),
        partners,
        registers: observed.registers.as_ref().map_or_default(|state| state.registers.clone()),
        conditions,
        ..SorchaPeerNetworkStatus::default()
    };
    let sources = ProblemSources {
        network,
        observed,
        members: &members,
        findings: &findings,
        partner_faults: &faults,
        of_conditions: &of_conditions,
        status: &status,
    };
    let list = sources.list_problems();
    list.store(&mut status, before.map_or(&[], |before| &before.problems), observed.now_unix_ms);
    status
}

/// The findings about peers that share a node or a zone, which [`status`] reports as `Warnings`.
pub fn find_sharing(network: &Validated, observed: &ObservedNetwork) -> Vec<Finding> {
    sharing::find_all(network, observed, &Members::new(network, observed))
}

/// Why the network is [held](crate::hold); `None` if it is not.
fn describe_hold(network: &Validated) -> Option<Finding> {
    let facts = "The operator holds changes of the manifest. It still renews certificates, and applies bans, revocations and removals.";
    let step = format!("Correct the manifest: {}", sentence(&Problem::list(&network.refusals)));
    network.is_held().then(|| Finding::degraded(Reason::InvalidManifest, facts, step))
}

/// The status of an invalid manifest: the numbers of `before` stay, and the conditions name the problems.
pub fn status_invalid(
    invalid: &Invalid,
    generation: Option<i64>,
    now_unix_ms: i64,
    before: Option<&SorchaPeerNetworkStatus>,
) -> SorchaPeerNetworkStatus {
    let facts = "The manifest is not valid, and the network is not changed.";
    let step = format!("Correct the manifest: {}", sentence(&invalid.to_string()));
    status_without_plan(
        &Finding::degraded(Reason::InvalidManifest, facts, step),
        "Correct the manifest first.",
        generation,
        now_unix_ms,
        before,
    )
}

/// The status of a network that the operator cannot observe or plan: the numbers of `before` stay, and the
/// conditions name the failure.
pub fn status_blocked(
    failure: &FailureReason,
    generation: Option<i64>,
    now_unix_ms: i64,
    before: Option<&SorchaPeerNetworkStatus>,
) -> SorchaPeerNetworkStatus {
    status_without_plan(
        &problems::failed(failure),
        "The operator cannot act; see Degraded.",
        generation,
        now_unix_ms,
        before,
    )
}

fn status_without_plan(
    finding: &Finding,
    progress: &str,
    generation: Option<i64>,
    now_unix_ms: i64,
    before: Option<&SorchaPeerNetworkStatus>,
) -> SorchaPeerNetworkStatus {
    let reason = finding.reason.as_str();
    let message = &finding.message();
    let mut verdicts = vec![
        ("Ready", no(reason, message)),
        ("Progressing", no(reason, progress)),
        ("Degraded", yes(reason, message)),
    ];
    if finding.reason == Reason::InvalidManifest {
        verdicts.push(("Stalled", yes(reason, message)));
    }
    // `BackedUp` claims that the backup is recent, so it cannot keep its last value.
    if before.is_some_and(|status| status.condition("BackedUp").is_some()) {
        verdicts.push(("BackedUp", unknown(reason, format!("The backup is not checked. {progress}"))));
    }
    let conditions_before = before.map_or_default(|status| status.conditions.as_slice());
    let mut conditions = conditions::build(verdicts, conditions_before, generation, now_unix_ms);
    let kept = [
        "CertificatesReady",
        "Linked",
        "RegistersDeclared",
        "Exposed",
        "PartnersLinked",
        "Restored",
        "Warnings",
    ];
    conditions.extend(kept.into_iter().filter_map(|type_| before?.condition(type_).cloned()));
    let mut status = SorchaPeerNetworkStatus {
        observed_generation: generation,
        conditions,
        ..before.cloned().unwrap_or_default()
    };
    // The peers were not asked, so their earlier problems are not kept.
    let list = NetworkProblems { problems: Vec::from_iter(finding.to_problem()), unknown_because: None };
    list.store(&mut status, before.map_or(&[], |before| &before.problems), now_unix_ms);
    status
}

/// Whether Kubernetes has yet to process a change of the pool's StatefulSet. Its outdated pods are not known
/// until then.
fn has_just_changed(pool: &ObservedPool) -> bool {
    pool.uid.is_some() && !pool.is_settled
}

struct Report<'a> {
    network: &'a Validated,
    observed: &'a ObservedNetwork,
    members: &'a Members<'a>,
    copies: &'a Copies<'a>,
    findings: &'a [Finding],
}

impl Report<'_> {
    /// Reason of the first finding of these kinds, and the messages of all.
    fn findings_of(&self, kinds: &[FindingKind]) -> Option<(&str, String)> {
        let findings: Vec<_> = self.findings.iter().filter(|finding| kinds.contains(&finding.kind)).collect();
        let messages: Vec<String> = findings.iter().map(|finding| finding.message()).collect();
        Some((findings.first()?.reason.as_str(), messages.join(" ")))
    }

    /// Numbers of wanted peers, and of those that are ready and not being deleted.
    fn wanted_and_running(&self) -> (usize, usize) {
        (self.members.wanted().count(), self.members.wanted().filter(|member| member.is_available()).count())
    }

    fn count_unready_applications(&self) -> usize {
        self.members.wanted().filter(|member| member.has_unready_application()).count()
    }

    fn is_unsettled(&self) -> bool {
        self.observed.pools.values().any(has_just_changed)
    }

    fn describe_copying(&self) -> Option<String> {
        let CopyObstacle { member, description } = self.copies.find_incomplete()?;
        let name = &member.name;
        Some(format!("Peer {name} {description}. Evictions wait until every peer is a complete copy."))
    }

    fn ready(&self, applied: &AppliedSpec) -> Verdict {
        let (wanted, running) = self.wanted_and_running();
        if running < wanted {
            return no("PeersNotReady", format!("{running} of {} are ready.", count_peers(wanted)));
        }
        let unready = self.count_unready_applications();
        if unready > 0 {
            let message = format!(
                "All peers are ready, but the application is not ready in {unready} of {wanted} pods."
            );
            return no(Reason::ApplicationNotReady.as_str(), message);
        }
        if !(self.observed.refused.is_empty() && self.observed.foreign.is_empty()) {
            return no("ObjectsMissing", "Some objects could not be applied; see Degraded.");
        }
        let is_displaced = |it: &&Member<'_>| {
            it.report().is_some_and(|report| {
                // A displaced process can still be linked to other displaced peers.
                report
                    .duplicate
                    .as_ref()
                    .is_some_and(|duplicate| duplicate.is_displaced || report.state == PeerState::Offline)
            })
        };
        if let Some(Member { name, .. }) = self.members.wanted().find(is_displaced) {
            return no(
                "DuplicateIdentity",
                format!("Another process has displaced peer {name}; see Degraded."),
            );
        }
        let outdated = self.members.wanted().filter(|member| member.is_outdated).count();
        if outdated > 0 {
            let why = format!("{outdated} of them do not run the newest template yet");
            return no("PeersOutdated", format!("All {wanted} peers are ready; {why}."));
        }
        let leaving = self.members.leaving().filter(|it| it.pod.is_some() || it.is_in_set).count();
        if leaving > 0 {
            let message = format!("All wanted peers are ready; {} to leave.", count_peers(leaving));
            return no("PeersLeaving", message);
        }
        if self.is_unsettled() {
            let why = "the last change has not reached them yet";
            return no("PeersOutdated", format!("All {wanted} peers are ready; {why}."));
        }
        if let Some(message) = self.describe_copying() {
            return no(Reason::PeersCopying.as_str(), message);
        }
        let lacks_set = |pool: &&Pool| {
            let current = self.observed.pools.get(&pool.name);
            pool.replicas > 0 && current.is_none_or(|current| current.uid.is_none())
        };
        match self.network.pools.iter().find(lacks_set).filter(|_| self.network.spec.paused) {
            None if applied.is_outdated => no(
                "ChangesPending",
                "All peers are ready, but the last change of the manifest is not applied yet.",
            ),
            None => yes("AllPeersReady", "All peers are ready."),
            Some(Pool { name, .. }) => {
                let message = format!(
                    "All wanted peers are ready, but the StatefulSet of pool {name} is missing, so its peers would not be restarted. It is \
                     created once spec.paused is false."
                );
                no("ObjectsMissing", message)
            }
        }
    }

    fn progressing(&self) -> Verdict {
        let (wanted, running) = self.wanted_and_running();
        let unready = wanted - running + self.count_unready_applications();
        if self.network.spec.paused {
            let message =
                "The network is paused: nothing is applied, replaced or drained until spec.paused is false.";
            no("Paused", message)
        } else if self.network.is_held() {
            no(Reason::InvalidManifest.as_str(), "Correct the manifest first.")
        } else if let Some((reason, messages)) = self.findings_of(&[FindingKind::Progressing]) {
            yes(reason, messages)
        } else if unready > 0 && self.findings_of(&[FindingKind::Degraded]).is_none() {
            yes("PeersStarting", format!("{} to start.", count_peers(unready)))
        } else if self.is_unsettled() {
            yes("ChangesApplied", "Kubernetes has not processed the last change yet.")
        } else if let Some(message) = self.describe_copying().filter(|_| unready == 0) {
            yes(Reason::PeersCopying.as_str(), message)
        } else if unready > 0 {
            no("Stopped", "The network needs manual intervention; see Degraded.")
        } else {
            no("Settled", "Nothing is under way.")
        }
    }

    fn degraded(&self) -> Verdict {
        match self.findings_of(&[FindingKind::Degraded, FindingKind::CertificatesReady]) {
            Some((reason, messages)) => yes(reason, messages),
            None => no("AsWanted", "No problem is known."),
        }
    }

    /// What a person should know although the operator goes on; `None` if there is nothing.
    fn warnings(&self) -> Option<Verdict> {
        let image = image_change::describe(self.network, self.observed, self.members);
        let doubtful =
            warnings::find(self.network).into_iter().map(|value| ("DoubtfulValues", value.to_string()));
        let all = image.map(|message| ("ImageChanges", message)).into_iter().chain(doubtful);
        let (reasons, messages): (Vec<&str>, Vec<String>) =
            all.chain(self.findings_of(&[FindingKind::Warning])).unzip();
        Some(yes(reasons.first()?, messages.join(" ")))
    }

    fn certificates(&self) -> Verdict {
        if let Some((reason, messages)) = self.findings_of(&[FindingKind::CertificatesReady]) {
            return no(reason, messages);
        }
        if delivery::of(self.network, self.observed) == Delivery::Enrol {
            return self.enrolled_certificates();
        }
        let authority = &self.observed.authority;
        let is_valid = |member: &Member<'_>| {
            let certificate = authority.certificates.get(&member.name);
            certificate.is_some_and(|it| it.is_usable && it.not_after_unix_ms > self.observed.now_unix_ms)
        };
        if authority.root.usable().is_none() {
            no("Issuing", "The certificate authority is being created.")
        } else if !self.members.wanted().all(is_valid) {
            no("Issuing", "Certificates are being issued.")
        } else {
            yes("AllValid", "Every peer has a valid certificate.")
        }
    }

    /// `CertificatesReady` for peers that get their certificates by enrolment, from their reports. A ready
    /// peer has a valid certificate; that of a starting peer is unknown.
    fn enrolled_certificates(&self) -> Verdict {
        let now = self.observed.now_unix_ms;
        let has_expired = |member: &&Member<'_>| {
            member.report().is_some_and(|report| report.certificate_not_after_unix_ms <= now)
        };
        let is_silent =
            |member: &&Member<'_>| member.report().is_none() && !member.pod.is_some_and(|pod| pod.is_ready);
        if let Some(Member { name, .. }) = self.members.wanted().find(has_expired) {
            no("NotRenewed", format!("The certificate of peer {name} has expired."))
        } else if let Some(Member { name, .. }) = self.members.wanted().find(is_silent) {
            unknown("Enrolling", format!("Some peers have not reported a certificate yet, such as {name}."))
        } else {
            yes("AllValid", "Every peer has a valid certificate for its own key.")
        }
    }

    fn linked(&self) -> Verdict {
        let is_apart = |member: &&Member<'_>| {
            member.report().is_some_and(|report| self.members.missing_links(report).is_some())
        };
        if let Some(Member { name, .. }) = self.members.wanted().find(is_apart) {
            no("PeersApart", format!("Some peers lack links to other peers, such as {name}."))
        } else if self.members.wanted().any(|member| member.report().is_none()) {
            unknown("PeersSilent", "Some peers have not reported their links yet.")
        } else {
            yes("AllLinked", "Every peer has its links to the other peers.")
        }
    }

    fn pools(&self, plan: &NetworkPlan) -> Vec<PoolStatus> {
        let count = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
        let pools = self.observed.pools_with_removed(self.network).map(|(name, wanted)| {
            let members: Vec<_> =
                self.members.all.iter().filter(|it| it.pool == name && it.pod.is_some()).collect();
            let pods = || members.iter().filter_map(|member| member.pod);
            let set = plan.objects.pools.iter().find(|pool| pool.pool == name).map(|pool| &pool.stateful_set);
            let planned = set.and_then(|set| pod_template::image_of(&set["spec"]["template"]));
            let image = planned.map(str::to_owned).or_else(|| pods().find_map(|pod| pod.image.clone()));
            let is_known = !self.observed.pools.get(name).is_some_and(has_just_changed);
            PoolStatus {
                name: name.to_owned(),
                wanted: i32::try_from(wanted).unwrap_or(i32::MAX),
                replicas: count(members.len()),
                ready_replicas: count(pods().filter(|pod| pod.is_ready).count()),
                updated_replicas: count(
                    members.iter().filter(|member| is_known && !member.is_outdated).count(),
                ),
                image,
            }
        });
        pools.collect()
    }
}
