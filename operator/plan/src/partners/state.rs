//! Judges each partner over the reports of all own peers: in a network of several sites, most peers have no
//! link to a given partner.

use k8s_openapi::jiff::Timestamp;
use sorcha_crds::{Partner, PartnerStatus};

use crate::model::finding::Finding;
use crate::model::network::Validated;
use crate::model::observed::{FailedDial, ObservedPartner, ObservedPeer};
use crate::model::reason::Reason;

/// `status.partners` and the condition `PartnersLinked`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartnersState {
    /// In the order of the manifest.
    pub partners: Vec<PartnerStatus>,
    /// Whether all partners that may link are linked; `None` if that is unknown.
    pub are_linked: Option<bool>,
    /// In CamelCase; empty if no partner may link, and there is no condition.
    pub reason: &'static str,
    /// As sentences.
    pub message: String,
    /// One for each partner that needs an administrator. They do not affect the condition `Degraded`.
    pub faults: Vec<Finding>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkState {
    Linked,
    LinkedIndirectly,
    NotLinked,
    /// Its peers are linked, but refuse what ours sign now.
    RootNotTrusted,
    Retired,
    Unknown,
}

impl LinkState {
    fn as_str(self) -> &'static str {
        match self {
            Self::Linked => "Linked",
            Self::LinkedIndirectly => "LinkedIndirectly",
            Self::NotLinked => "NotLinked",
            Self::RootNotTrusted => "RootNotTrusted",
            Self::Retired => "Retired",
            Self::Unknown => "Unknown",
        }
    }
}

/// The state of all partners. `before` keeps the time of the last contact, which peers forget.
/// `show_command`: the command that prints this network's entry for its partners.
pub fn assess(
    network: &Validated,
    reports: &[&ObservedPeer],
    before: &[PartnerStatus],
    now_unix_ms: i64,
    show_command: &str,
) -> PartnersState {
    let mut partners = Vec::new();
    let mut problems = Vec::new();
    let mut faults = Vec::new();
    for partner in network.partners() {
        let views: Vec<(&ObservedPeer, &ObservedPartner)> =
            reports.iter().filter_map(|peer| Some((*peer, peer.partner(&partner.trust_domain)?))).collect();
        let state = link_state(partner, reports, &views);
        let linked = matches!(state, LinkState::Linked | LinkState::LinkedIndirectly);
        let before = before.iter().find(|it| it.trust_domain == partner.trust_domain);
        let last_contact = before.and_then(|it| it.last_contact.clone()).or_else(|| {
            let last_seen = views.iter().filter_map(|(_, view)| view.last_seen_unix_ms).max();
            let unix_ms = last_seen.or(before.filter(|it| it.linked).map(|_| now_unix_ms))?;
            Some(Timestamp::from_second(unix_ms.div_euclid(1000)).ok()?.to_string())
        });
        // A peer that still catches up holds too little to compare with.
        let lags = views.iter().filter(|(peer, _)| peer.is_caught_up).filter_map(|(_, view)| view.behind);
        partners.push(PartnerStatus {
            trust_domain: partner.trust_domain.clone(),
            linked,
            private_only: partner.is_private_only(),
            state: state.as_str().to_owned(),
            last_contact: last_contact.filter(|_| !linked),
            behind: lags.min().and_then(|lag| i64::try_from(lag).ok()),
        });
        let problem = describe_problem(show_command, partner, state, &views);
        problems.extend(problem.as_ref().map(Finding::message));
        faults.extend(problem.filter(|finding| finding.to_problem().is_some()));
    }
    let (are_linked, reason, message) = if network.active_partners().next().is_none() {
        (None, "", String::new())
    } else if reports.iter().all(|peer| peer.own_peers.is_none()) {
        (None, "PeersSilent", "No peer has reported its links to partners yet.".to_owned())
    } else if problems.is_empty() {
        (Some(true), "AllPartnersLinked", "Every partner is linked.".to_owned())
    } else {
        (Some(false), "PartnersApart", problems.join(" "))
    };
    PartnersState { partners, are_linked, reason, message, faults }
}

fn link_state(
    partner: &Partner,
    reports: &[&ObservedPeer],
    views: &[(&ObservedPeer, &ObservedPartner)],
) -> LinkState {
    let is_linked = views.iter().any(|(_, view)| view.is_linked);
    let is_distrusted = |(peer, view): &(&ObservedPeer, &ObservedPartner)| {
        view.is_linked == is_linked
            && view.trusted_roots.as_ref().is_some_and(|roots| !roots.contains(&peer.issuer))
    };
    if partner.is_retired() {
        LinkState::Retired
    } else if reports.iter().all(|peer| peer.own_peers.is_none()) {
        LinkState::Unknown
    } else if views.iter().any(is_distrusted) {
        LinkState::RootNotTrusted
    } else if is_linked {
        LinkState::Linked
    } else if views.iter().any(|(_, view)| view.is_linked_indirectly) {
        LinkState::LinkedIndirectly
    } else {
        LinkState::NotLinked
    }
}

/// What is wrong with a partner and what to do; `None` if nothing is.
fn describe_problem(
    show_command: &str,
    partner: &Partner,
    state: LinkState,
    views: &[(&ObservedPeer, &ObservedPartner)],
) -> Option<Finding> {
    let domain = &partner.trust_domain;
    let exchange = format!("`{show_command}`");
    let failed_dial = views.iter().filter_map(|(_, view)| view.failed_dial.as_ref()).min();
    let (facts, step) = match (state, failed_dial) {
        (LinkState::RootNotTrusted, _) => (
            "does not trust this network's root, and quarantines its new transactions".to_owned(),
            format!("Ask the partner to add the output of {exchange}."),
        ),
        (LinkState::NotLinked, _) if views.is_empty() => {
            let facts = format!(
                "Partner {domain} is not linked: its roots have not reached the peers yet, which takes up to two minutes."
            );
            return Some(Finding::progressing(Reason::PartnersApart, facts));
        }
        (LinkState::NotLinked, Some(dial)) => (
            format!("is not linked: {}", describe_dial(dial)),
            format!("Check that it runs, and that each side has added what {exchange} prints at the other."),
        ),
        (LinkState::NotLinked, None) if partner.addresses.is_empty() => (
            "is not linked, and has no addresses, so its peers have to dial".to_owned(),
            format!("Check that it runs, and has added what {exchange} prints, with an address."),
        ),
        (LinkState::NotLinked, None) => {
            ("is not linked: its peers do not answer".to_owned(), "Check that it runs.".to_owned())
        }
        _ => return None,
    };
    Some(
        Finding::degraded(Reason::PartnersApart, format!("Partner {domain} {facts}"), step)
            .with_subject(domain),
    )
}

/// The error with its address, which many errors have already.
fn describe_dial(FailedDial { address, error, .. }: &FailedDial) -> String {
    if error.contains(address) { error.clone() } else { format!("{address}: {error}") }
}
