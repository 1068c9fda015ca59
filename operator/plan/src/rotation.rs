//! Plans the rotation of a network's root certificate without breaking the connections between its peers.
//!
//! There are three steps. `Announce` adds the next root to the trust bundle. `Switch` makes it sign, once all
//! peers trust it. `Retire` ends the trust in the previous root, once all peers use certificates of the new
//! root. Steps wait for the peers' reports, not for a time. `Switch` also waits for the peers of partners,
//! which would otherwise quarantine everything that is signed from then on.

use std::collections::BTreeSet;

use sorcha_crds::DurationText;

use crate::model::network::Validated;
use crate::model::observed::{ObservedPeer, RootChange, SigningRoot};
use crate::model::step::RotationStep;
use crate::sha256;

/// A peer that a rotation has to wait for.
#[derive(Debug, Clone, Copy)]
pub struct RotatingPeer<'a> {
    pub name: &'a str,
    /// `None` if the peer does not answer.
    pub report: Option<&'a ObservedPeer>,
    /// False if the operator stores the peer's certificate, and has not issued it under the signing root yet.
    pub is_issued: bool,
}

/// What a rotation needs next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RotationState {
    Idle,
    Due(RotationStep),
    AwaitsPeers {
        silent: Vec<String>,
    },
    /// A private register is still declared under the previous root.
    AwaitsRegisters,
    /// Some partners are not known to trust the next root.
    AwaitsPartners {
        /// The trust domain of one of them.
        first: String,
        /// Each of them with its reason, as a part of a sentence.
        reasons: String,
    },
}

/// A step is due once every peer is ready for it, except peers that the user has excluded.
pub fn assess(
    network: &Validated,
    authority: &SigningRoot,
    peers: &[RotatingPeer<'_>],
    awaits_registers: bool,
    now_unix_ms: i64,
) -> RotationState {
    let previous = match &authority.change {
        RootChange::None => return start_if_due(network, authority, now_unix_ms),
        RootChange::NextTrusted => None,
        RootChange::PreviousTrusted { root } => Some(root),
    };
    let bundle_digest = sha256(authority.trusted_with(&network.federated_roots()));
    let is_ready = |peer: &RotatingPeer<'_>| {
        peer.report.is_some_and(|report| match previous {
            Some(previous) => {
                peer.is_issued && report.issuer == authority.root && !report.link_roots.contains(previous)
            }
            None => report.bundle_digest == bundle_digest,
        })
    };
    let awaited = || peers.iter().filter(|peer| !is_skipped(network, authority, peer.name));
    if !awaited().all(is_ready) {
        let silent = awaited().filter(|peer| peer.report.is_none()).map(|peer| peer.name.to_owned());
        RotationState::AwaitsPeers { silent: silent.collect() }
    } else if previous.is_none() {
        // An excluded peer may lack the next root itself, and would then report that no partner has it.
        let reports: Vec<&ObservedPeer> = awaited().filter_map(|peer| peer.report).collect();
        find_awaited_partners(network, authority, &reports)
            .unwrap_or(RotationState::Due(RotationStep::Switch))
    } else if awaits_registers {
        RotationState::AwaitsRegisters
    } else {
        RotationState::Due(RotationStep::Retire)
    }
}

/// The peer or trust domain in an entry of [`crate::names::ANNOTATION_ROTATE_WITHOUT`].
pub fn skipped_name(entry: &str) -> &str {
    entry.split_once('@').map_or(entry, |(name, _)| name)
}

/// An entry that makes the present rotation skip this peer or trust domain.
pub(crate) fn new_skip_entry(authority: &SigningRoot, name: &str) -> String {
    let mut entry = name.to_owned();
    let mut number = 1;
    while is_stale(authority, &entry) {
        number += 1;
        entry = format!("{name}@{number}");
    }
    entry
}

fn is_stale(authority: &SigningRoot, entry: &str) -> bool {
    authority.stale_skips.split(',').any(|stale| stale == entry)
}

fn is_skipped(network: &Validated, authority: &SigningRoot, name: &str) -> bool {
    network.rotate_without.iter().any(|entry| skipped_name(entry) == name && !is_stale(authority, entry))
}

/// Starts a rotation if the root's age or a person asks for it.
fn start_if_due(network: &Validated, authority: &SigningRoot, now_unix_ms: i64) -> RotationState {
    let late = authority.renewal_unix_ms();
    let wanted = network.spec.tls.rotate_authority_after.as_ref().and_then(DurationText::milliseconds);
    let due = wanted.map_or(late, |age| late.min(authority.not_before_unix_ms.saturating_add_unsigned(age)));
    let announce = |request: &str, stale_skips: String| {
        RotationState::Due(RotationStep::Announce { request: request.to_owned(), stale_skips })
    };
    if !network.rotate_authority.is_empty() && network.rotate_authority != authority.answered_request {
        announce(&network.rotate_authority, String::new())
    } else if now_unix_ms >= due && authority.is_own {
        // The list is left from an earlier rotation, and the operator has no right to clear it.
        announce(&authority.answered_request, network.rotate_without.join(","))
    } else {
        RotationState::Idle
    }
}

/// A trust domain of `spec.tls.federated` may have no peers at all, so it is awaited only if its peers say
/// that they lack the root.
fn find_awaited_partners(
    network: &Validated,
    authority: &SigningRoot,
    reports: &[&ObservedPeer],
) -> Option<RotationState> {
    let views = || reports.iter().flat_map(|report| &report.partners);
    let listed: BTreeSet<&String> = network.active_partners().map(|partner| &partner.trust_domain).collect();
    let domains: BTreeSet<&String> =
        views().map(|view| &view.trust_domain).chain(listed.iter().copied()).collect();
    let mut awaited = Vec::new();
    for domain in domains.into_iter().filter(|domain| !is_skipped(network, authority, domain)) {
        // What a third partner passes on counts only if this one does not answer itself.
        let is_linked = views().any(|view| view.trust_domain == *domain && view.is_linked);
        let views = || views().filter(|view| view.trust_domain == *domain && view.is_linked == is_linked);
        let answers = || views().filter_map(|view| view.trusted_roots.as_ref());
        let why = if answers().any(|roots| !roots.contains(&authority.next_root)) {
            "does not trust it yet"
        } else if !listed.contains(domain) {
            continue;
        } else if views().any(|view| view.has_silent_peers) {
            "has peers that do not say what they trust"
        } else if answers().next().is_none() {
            "is not known to be linked"
        } else {
            continue;
        };
        awaited.push((domain, why));
    }
    let first = awaited.first()?.0.clone();
    let reasons: Vec<String> = awaited.iter().map(|(domain, why)| format!("{domain} {why}")).collect();
    Some(RotationState::AwaitsPartners { first, reasons: reasons.join("; ") })
}
