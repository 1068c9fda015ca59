//! Decides whether to create the network's CA, which certificates the Secret of each pool must hold, and
//! which to issue now. It uses only times and names; the controller handles keys and signatures.
//!
//! Peers get their certificates from their pool's Secret or by enrolment (see `Delivery`).

use std::time::Duration;

use sorcha_crds::{Delivery, Problem};
use sorcha_problems::Command;

use crate::decisions::Decision;
use crate::model::delivery;
use crate::model::finding::{Finding, NextStep};
use crate::model::network::{Validated, pool_path};
use crate::model::observed::{ObservedNetwork, RootSecret};
use crate::model::reason::Reason;
use crate::model::step::{AuthorityPlan, CertificatePlan};
use crate::{denied, names};

/// The next step while the issuer in `spec.tls.issuer` has not signed a root certificate.
pub(super) fn inspect_issuer() -> NextStep {
    NextStep::run(
        "Check the issuer, and the state of the request",
        Command::kubectl(["describe", "certificaterequests"]),
    )
}

/// Maximum bytes of certificates in a Secret: Kubernetes' `MaxSecretSize` minus 64 KiB for the roots.
const SECRET_BYTES_MAX: usize = (1024 - 64) * 1024;
/// Bytes of a certificate and its key in a Secret, excluding the identity. Measured: 1,027 with an identity
/// of 50 characters. Each character counts twice, to allow for base64 and the subject name.
const CERTIFICATE_BYTES: usize = 960;

/// Reports pools with more peers than their Secret can hold certificates for. This is not part of validation,
/// because local mode keeps certificates in files and has no such limit.
pub(crate) fn find_oversized_pools(network: &Validated, observed: &ObservedNetwork) -> Vec<Problem> {
    let mut problems = Vec::new();
    if delivery::of(network, observed) == Delivery::Enrol {
        return problems;
    }
    for (index, pool) in network.pools.iter().enumerate() {
        let uri = network.peer_uri(&names::peer(&network.name, &pool.name, pool.peers()));
        let most = SECRET_BYTES_MAX / (CERTIFICATE_BYTES + 2 * uri.len());
        if pool.peers() as usize > most {
            let message = format!(
                "{} is too many for one pool in a cluster, whose Secret holds the certificates of {most} peers: use several \
                 pools.",
                pool.peers()
            );
            problems.push(Problem::new(format!("{}.replicas", pool_path(index)), message));
        }
    }
    problems
}

/// Plans the CA and the pools' certificates. The decision requeues for the next renewal.
pub(crate) fn decide(
    network: &Validated,
    observed: &ObservedNetwork,
) -> (AuthorityPlan, Vec<CertificatePlan>, Decision) {
    let secret = names::authority_secret(&network.name);
    let known = &observed.authority.certificates;
    let delivery = delivery::of(network, observed);
    let trust_bundle = names::trust_bundle(&network.name);
    let was_there =
        !known.is_empty() || delivery == Delivery::Enrol && observed.owns("ConfigMap", &trust_bundle);
    let lost = observed.authority.root == RootSecret::Absent && was_there;
    let problem = match &observed.authority.root {
        RootSecret::Absent if lost => {
            let replaced = match delivery {
                Delivery::Secret => format!("the Secrets {}-*-tls", network.name),
                Delivery::Enrol => format!("the ConfigMap {trust_bundle}"),
            };
            let facts = format!(
                "Secret {secret} with the certificate authority is missing, though its certificates are in use."
            );
            let words = "Restore the Secret from a backup. If it is lost, see how the network can recover";
            let step = NextStep::run(words, Command::plugin(["recover"]));
            let last_resort = format!(
                "You can also delete {replaced} to create a new authority, which closes all links once. New peers then lack the older \
                 transactions until you name the old root."
            );
            Some(
                Finding::of_certificates(Reason::AuthorityMissing, facts, step).with_last_resort(last_resort),
            )
        }
        RootSecret::Unusable(why) => {
            let step = "Restore it from a backup; until then no certificate is issued or renewed.";
            Some(Finding::of_certificates(
                Reason::AuthorityBroken,
                format!("Secret {secret} cannot sign: {why}"),
                step,
            ))
        }
        RootSecret::Absent if !observed.pending_root.is_empty() => {
            let why = &observed.pending_root;
            let facts =
                format!("The certificate authority waits for the issuer that spec.tls.issuer names: {why}");
            Some(Finding::of_certificates(Reason::AuthorityAwaited, facts, inspect_issuer()))
        }
        RootSecret::Absent | RootSecret::Usable(_) => None,
    };
    // One Secret for each pool of the manifest, and for each other pool that still has pods.
    let pools =
        observed.pools_with_removed(network).filter(|(pool, _)| needs_secret(network, observed, pool));
    let certificates = match &problem {
        Some(_) => Vec::new(),
        None => pools.map(|(pool, wanted)| plan_secret(network, observed, pool, wanted)).collect(),
    };
    let authority = AuthorityPlan {
        secret,
        create: observed.authority.root == RootSecret::Absent && !lost,
        is_deleted_with_network: !network.spec.tls.retain_authority,
        rotation: None,
    };
    let mut decision = Decision::default();
    decision.findings.extend(problem);
    if delivery == Delivery::Enrol && observed.enrolment_server.is_empty() {
        let facts = "Peers cannot get certificates: the enrolment of this operator is turned off.";
        let step = "Turn it on (enrolment.enabled of the chart; --enrolment-address and --enrolment-server), or set \
                    spec.tls.delivery to secret.";
        decision.report(Finding::of_certificates(Reason::EnrolmentOff, facts, step));
    }
    let renewals = known.values().map(|it| it.renewal_unix_ms().saturating_sub(observed.now_unix_ms));
    let next = renewals.filter(|ms| *ms > 0).min().and_then(|ms| u64::try_from(ms).ok());
    decision.requeue_after = next.map(Duration::from_millis);
    (authority, certificates, decision)
}

/// Whether a pool needs its Secret. If peers enrol themselves, only pods from before the switch to enrolment
/// need it.
pub(crate) fn needs_secret(network: &Validated, observed: &ObservedNetwork, pool: &str) -> bool {
    if delivery::of(network, observed) == Delivery::Secret {
        return true;
    }
    let Some(current) = observed.pools.get(pool).filter(|current| !current.pods.is_empty()) else {
        return false;
    };
    let name = names::pool(&network.name, pool);
    let mut certified = observed.authority.certificates.keys();
    let has_certificates = certified.any(|peer| names::ordinal(peer, &name).is_some());
    let has_old_template = current
        .rendered
        .as_ref()
        .is_none_or(|rendered| delivery::of_template(network, pool, &rendered.template) == Delivery::Secret);
    let has_old_pods = || current.pods.values().any(|pod| pod.revision != current.update_revision);
    has_certificates && (has_old_template || !current.is_settled || has_old_pods())
}

/// Certificates for all wanted and all running peers of a pool.
fn plan_secret(network: &Validated, observed: &ObservedNetwork, pool: &str, wanted: u32) -> CertificatePlan {
    let running = observed.pools.get(pool).map_or(0, |pool| {
        let pods = pool.pods.keys().next_back().map_or(0, |last| last + 1);
        pods.max(pool.replicas)
    });
    let now = observed.now_unix_ms;
    let mut plan = CertificatePlan {
        secret: names::tls_secret(&network.name, pool),
        pool: pool.to_owned(),
        federated: network.federated_roots(),
        retired_partner_roots: network.retired_partner_roots(),
        ..CertificatePlan::default()
    };
    for ordinal in 0..wanted.max(running) {
        let peer = names::peer(&network.name, pool, ordinal);
        let valid_from = denied::valid_from(network, &peer, now);
        let certificate = observed.authority.certificates.get(&peer);
        if certificate.is_none_or(|certificate| certificate.needs_replacing(valid_from, now)) {
            plan.issue.push(peer.clone());
        }
        plan.valid_from.extend(valid_from.map(|from| (peer.clone(), from)));
        plan.peers.push((peer.clone(), network.peer_uri(&peer)));
    }
    plan
}
