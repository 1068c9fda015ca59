//! The condition `Stalled`: the network cannot become ready until a person acts. Flux and Argo CD then fail a
//! deployment at once, and may roll it back. So nothing counts that can end by itself, such as a full quota,
//! a missing node or a crash.

use super::applied::AppliedSpec;
use super::conditions::{Verdict, yes};
use crate::model::finding::Finding;
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::{ForeignOwner, ObservedNetwork};
use crate::model::reason::Reason;
use crate::wording::without_full_stop;

/// The condition for a network that is not ready; `None` if waiting may help.
pub(super) fn assess(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
    findings: &[Finding],
    applied: &AppliedSpec,
) -> Option<Verdict> {
    let needs_operator = |member: &Member<'_>| {
        member.is_outdated || observed.pools.get(member.pool).is_none_or(|pool| pool.uid.is_none())
    };
    if network.spec.paused && (applied.is_outdated || members.wanted().any(needs_operator)) {
        return Some(yes("Paused", "The network cannot match its manifest until spec.paused is false."));
    }
    // The change that waits may be the fix, and Kubernetes deletes the objects of an earlier network by
    // itself.
    if applied.is_outdated
        || observed.foreign.iter().any(|object| matches!(object.owner, ForeignOwner::EarlierNetwork(_)))
    {
        return None;
    }
    let is_final = |finding: &&Finding| match finding.reason {
        Reason::NameTaken | Reason::InvalidPodTemplate | Reason::ObjectInvalid | Reason::NobodyStays => true,
        Reason::EnrolmentOff | Reason::AuthorityMissing | Reason::AuthorityBroken => {
            members.wanted().any(has_never_served)
        }
        _ => false,
    };
    match findings.iter().find(is_final) {
        Some(finding) => Some(yes(finding.reason.as_str(), finding.message())),
        None => members.wanted().find_map(|member| find_missing_image(member, observed)),
    }
}

/// A peer that has served before may still have a valid certificate on its volume.
fn has_never_served(member: &Member<'_>) -> bool {
    match member.pod {
        Some(pod) => !pod.has_served && member.claim.is_none_or(|claim| claim.was_created_with(pod)),
        None => member.claim.is_none(),
    }
}

/// Only a pod with the newest template counts, because the operator replaces the others.
fn find_missing_image(member: &Member<'_>, observed: &ObservedNetwork) -> Option<Verdict> {
    let is_newest = observed.pools.get(member.pool)?.is_settled && !member.is_outdated;
    let pod = member.pod.filter(|pod| is_newest && !pod.is_terminating)?;
    let failure = pod.trouble.as_ref().or_else(|| pod.application.as_ref()?.trouble.as_ref())?;
    let is_missing = match failure.reason.as_str() {
        "InvalidImageName" | "ErrImageNeverPull" => true,
        // The words of containerd and of CRI-O for a tag that the registry does not have.
        "ErrImagePull" | "ImagePullBackOff" => {
            [": not found", "manifest unknown"].iter().any(|words| failure.message.contains(words))
        }
        _ => false,
    };
    let peer = &member.name;
    let why = without_full_stop(&failure.message);
    let subject = if pod.trouble.is_some() { "Peer" } else { "The application of peer" };
    let message = format!(
        "{subject} {peer} cannot start: {why}. Correct the image, or make it available to the nodes."
    );
    is_missing.then(|| yes("ImageMissing", message))
}
