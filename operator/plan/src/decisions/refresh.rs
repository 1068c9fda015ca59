//! Decides which running peers are told to reload their files, and which drains to cancel.
//!
//! The files are the certificate, the trust bundle and `denied` (bans and revocations). Peers are drained
//! before they are restarted or removed.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_crds::Delivery;

use crate::decisions::Decision;
use crate::model::delivery;
use crate::model::finding::Finding;
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::model::peer_state::PeerState;
use crate::model::reason::Reason;
use crate::model::step::Step;
use crate::wording::{count_peers, without_full_stop};
use crate::{denied, sha256};

/// Time to the next reconcile after a reload. The kubelet writes a changed Secret into a pod within about a
/// minute, and a peer also checks its files itself, so a shorter time does not help (a guess).
const REQUEUE_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of reloads in one reconcile; later reconciles handle the rest (a guess).
const RELOADS_MAX: usize = 64;

/// Plans a reload for each peer that uses an outdated certificate, trust bundle or `denied` file. Reports
/// peers that refuse to reload or could not renew their certificates.
pub(crate) fn reload(network: &Validated, observed: &ObservedNetwork, members: &Members<'_>) -> Decision {
    let mut decision = Decision::default();
    let denied = denied::text(network);
    let denied_digest = sha256(&denied);
    let root = observed.authority.root.usable();
    let bundle_digest = root.map(|root| sha256(root.trusted_with(&network.federated_roots())));
    let mut refused = Vec::new();
    let mut not_renewed = Vec::new();
    for member in &members.all {
        let Some(report) = member.report() else { continue };
        let fault = report.reload_fault.as_deref().map(without_full_stop);
        let renewal_fault = fault.filter(|_| report.is_renewal_failing);
        not_renewed.extend(renewal_fault.map(|fault| format!("{}: {fault}", member.name)));
        let stored = observed.authority.certificates.get(&member.name).filter(|it| it.is_usable);
        // Certificate times have a precision of one second.
        let second = |ms: i64| ms.div_euclid(1000);
        let has_old_certificate = stored
            .is_some_and(|it| second(it.not_after_unix_ms) != second(report.certificate_not_after_unix_ms));
        let has_old_bundle = bundle_digest.as_ref().is_some_and(|digest| report.bundle_digest != *digest);
        if !has_old_certificate && !has_old_bundle && report.denied_digest == denied_digest {
            continue;
        }
        refused
            .extend(fault.map(|fault| format!("peer {} refuses to reload its files: {fault}", member.name)));
        if decision.steps.len() < RELOADS_MAX {
            let reload = |peer| Step::Reload { peer, denied: denied.clone() };
            decision.steps.extend(member.address().map(reload));
        }
    }
    if let Some(first) = not_renewed.first().filter(|_| delivery::of(network, observed) == Delivery::Enrol) {
        let peers = count_peers(not_renewed.len());
        let facts =
            format!("The certificate is not renewed at {peers}, and stays in use until it expires: {first}.");
        let step = "Check that the peers reach port 7460 of the operator, and read the operator's log.";
        decision.report(Finding::of_certificates(Reason::NotRenewed, facts, step));
    }
    if let Some(first) = refused.first() {
        let peers = count_peers(refused.len());
        let facts = format!(
            "An outdated certificate or trust bundle stays in use at {peers} until it expires: {first}."
        );
        let step =
            "Check the roots in spec.partners and spec.tls.federated, and the clock of the peer's node.";
        decision.report(Finding::of_certificates(Reason::ReloadRefused, facts, step));
    }
    decision.requeue_after = (!decision.steps.is_empty()).then_some(REQUEUE_AFTER);
    decision
}

/// Cancels the drain of each peer that the manifest still asks for, unless a step in `rollout` drains or
/// replaces that peer.
pub(crate) fn resume(members: &Members<'_>, rollout: &[Step]) -> Vec<Step> {
    let replaced = rollout.iter().filter_map(|step| match step {
        Step::ReplacePod { pod, .. } => Some(pod.as_str()),
        Step::Drain { peer, .. } => Some(peer.pod.as_str()),
        _ => None,
    });
    let replaced: BTreeSet<&str> = replaced.collect();
    let is_draining = |member: &&Member<'_>| {
        member.pod.is_some_and(|pod| pod.drain.is_some())
            || member.report().is_some_and(|report| report.state == PeerState::Draining)
    };
    let draining = members.wanted().filter(is_draining);
    draining
        .filter(|member| !replaced.contains(member.name.as_str()))
        .filter_map(|member| member.address().map(Step::Resume))
        .collect()
}
