//! Plans the next step of a CA rotation in a cluster, and says in the conditions what the rotation waits for.
//! `crate::rotation` has the rules, which local mode uses too.

use sorcha_crds::Delivery;
use sorcha_problems::Command;

use crate::decisions::certificates::inspect_issuer;
use crate::model::delivery;
use crate::model::finding::{Finding, NextStep};
use crate::model::members::Members;
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, RootChange, RootSecret, SigningRoot};
use crate::model::reason::Reason;
use crate::model::step::RotationStep;
use crate::names::ANNOTATION_ROTATE_WITHOUT;
use crate::rotation::{self, RotatingPeer, RotationState};

const NAMED_MAX: usize = 3;

pub(crate) fn decide(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> (Option<RotationStep>, Option<Finding>) {
    let RootSecret::Usable(authority) = &observed.authority.root else { return (None, None) };
    // For peers that enrol themselves, only their reports show which certificate they have.
    let enrols = delivery::of(network, observed) == Delivery::Enrol;
    let peers = members.all.iter().filter(|member| member.pod.is_some()).map(|member| RotatingPeer {
        name: &member.name,
        report: member.report(),
        is_issued: enrols || observed.authority.certificates.get(&member.name).is_some_and(|it| it.is_usable),
    });
    let peers: Vec<RotatingPeer<'_>> = peers.collect();
    let awaits_registers = observed.registers.as_ref().is_some_and(|it| it.awaits_signature);

    let name = &network.name;
    match rotation::assess(network, authority, &peers, awaits_registers, observed.now_unix_ms) {
        RotationState::Idle if observed.now_unix_ms < authority.renewal_unix_ms() => (None, None),
        RotationState::Idle => {
            let facts = "The certificate authority, which the operator has not created, is in the last third of its life.";
            let finding = Finding::degraded(
                Reason::AuthorityEnds,
                facts,
                NextStep::run("Replace it", Command::plugin(["rotate"])),
            );
            (None, Some(finding.with_subject(&network.spec.tls.trust_domain)))
        }
        RotationState::Due(step @ RotationStep::Announce { .. }) if !observed.pending_root.is_empty() => {
            let facts = format!(
                "The certificate authority is due for rotation, and the next root waits for the issuer that spec.tls.issuer names: {}",
                observed.pending_root
            );
            (
                Some(step),
                Some(Finding::progressing(Reason::AuthorityAwaited, facts).with_step(inspect_issuer())),
            )
        }
        RotationState::Due(step) => (Some(step), None),
        RotationState::AwaitsPeers { silent } => {
            (None, Some(describe_awaited_peers(network, authority, &silent)))
        }
        RotationState::AwaitsRegisters => {
            let facts =
                "The previous certificate authority retires once the private registers are signed again.";
            let step = "See the condition RegistersDeclared.";
            (None, Some(Finding::progressing(Reason::AuthorityRenewing, facts).with_step(step)))
        }
        RotationState::AwaitsPartners { first, reasons } => {
            let facts = format!("The next root signs once the partners trust it: {reasons}.");
            let words = "Send them this network's current entry, to apply with `kubectl sorcha partner add`";
            let step = NextStep::run(words, Command::plugin(["partner", "show", name]));
            let last_resort = format!(
                "To continue without a partner, which disconnects it until it adds the new root: kubectl sorcha rotate \
                 --network {name} --without {first}."
            );
            let finding = Finding::progressing(Reason::AuthorityAwaitsPartners, facts);
            (None, Some(finding.with_step(step).with_last_resort(last_resort)))
        }
    }
}

fn describe_awaited_peers(network: &Validated, authority: &SigningRoot, silent: &[String]) -> Finding {
    let (reason, awaited) = if authority.change == RootChange::NextTrusted {
        (Reason::AuthorityAnnounced, "every peer learns to trust the next root beside the present one")
    } else {
        (
            Reason::AuthorityRenewing,
            "every peer gets a certificate of the new root, and renews its links with it",
        )
    };
    let facts = format!("The certificate authority is being rotated: {awaited}.");
    if silent.is_empty() {
        let step = NextStep::run("If this lasts, check the peers", Command::plugin(["status"]));
        return Finding::progressing(reason, facts).with_step(step);
    }
    let more = if silent.len() > NAMED_MAX { " and others" } else { "" };
    let named = silent[..silent.len().min(NAMED_MAX)].join(", ");
    // The command overwrites the annotation, so it repeats the peers that are excluded already.
    let excluded = network.rotate_without.iter().filter(|name| !name.is_empty());
    let added = silent.iter().map(|name| rotation::new_skip_entry(authority, name));
    let without: Vec<String> = excluded.cloned().chain(added).collect();
    let last_resort = format!(
        "To continue without them, which closes their links: kubectl annotate spn {} --overwrite {ANNOTATION_ROTATE_WITHOUT}={}.",
        network.name,
        without.join(",")
    );
    Finding::progressing(
        reason,
        format!("{facts} The rotation waits for {named}{more}, which do not answer."),
    )
    .with_step("Bring these peers back.")
    .with_last_resort(last_resort)
}
