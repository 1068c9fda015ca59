//! Finds signs that one manifest was applied in two clusters. Both then issue certificates for the same
//! identities, and their peers either refuse or displace each other.

use crate::model::finding::Finding;
use crate::model::network::Validated;
use crate::model::observed::{FailedDial, ObservedPeer};
use crate::model::reason::Reason;

const STEP: &str = "Follow \"One manifest in two clusters\" in docs/operating/partners.md.";

const LAST_RESORT: &str = "If this manifest is applied in two clusters, recreate the network in one of them with another \
                     spec.tls.trustDomain and the same spec.networkId, and join the two as partners.";

/// The strongest sign, as a finding. `own_roots`: this network's current and retired roots as PEM; empty if
/// they are unknown. `show_command`: the command that prints this network's entry for its partners.
pub fn find_shared_identity(
    network: &Validated,
    reports: &[&ObservedPeer],
    own_roots: &str,
    show_command: &str,
) -> Option<Finding> {
    let domain = &network.spec.tls.trust_domain;
    let finding = if let Some(duplicate) = reports.iter().find_map(|peer| peer.duplicate.as_ref()) {
        Finding::degraded(
            Reason::DuplicateIdentity,
            format!("Peers displace each other: {}", duplicate.fact),
            STEP,
        )
    } else if let Some(FailedDial { address, .. }) = find_namesake(network, reports) {
        let facts = format!(
            "The peer at {address} has this network's trust domain {domain}, but another certificate authority, so no link is made."
        );
        Finding::degraded(Reason::TrustDomainShared, facts, STEP)
    } else if has_foreign_own_entry(network, own_roots) {
        let facts = format!(
            "The entry {domain} of spec.partners is skipped as this network's own, but lists none of its roots."
        );
        let step = format!(
            "If the entry is only outdated, move its roots to its retiredRoots, and list those that `{show_command}` prints. \
             Otherwise two clusters may use one trust domain. {STEP}"
        );
        Finding::degraded(Reason::TrustDomainShared, facts, step)
    } else {
        return None;
    };
    Some(finding.with_last_resort(LAST_RESORT))
}

/// An address outside this network at which a peer shows a certificate of this trust domain and network id
/// from an unknown authority.
fn find_namesake<'a>(network: &Validated, reports: &[&'a ObservedPeer]) -> Option<&'a FailedDial> {
    let of_partners = network.active_partners().flat_map(|partner| &partner.addresses);
    let outside: Vec<&String> = network.spec.bootstrap.addresses.iter().chain(of_partners).collect();
    let own_uris = network.peer_uri("");
    let is_namesake = |dial: &&FailedDial| {
        outside.contains(&&dial.address)
            && dial.untrusted_uri.as_ref().is_some_and(|uri| uri.starts_with(&own_uris))
    };
    reports.iter().flat_map(|peer| &peer.failed_dials).filter(is_namesake).min()
}

fn has_foreign_own_entry(network: &Validated, own_roots: &str) -> bool {
    let compact = |pem: &str| pem.split_whitespace().collect::<String>();
    let own_roots = compact(own_roots);
    let mut entries =
        network.spec.partners.iter().filter(|it| it.trust_domain == network.spec.tls.trust_domain);
    !own_roots.is_empty()
        && entries.any(|entry| {
            !entry.is_retired() && !entry.roots.iter().any(|root| own_roots.contains(&compact(root)))
        })
}
