//! The part of the operator's report that tells the peers of this peer's trust domain from those of partners.

use bytes::Bytes;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::view::{PeerView, StatusView};
use sorcha_peer_identity::tls::Credentials;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::partners::{PartnerAnswers, Partners};
use sorcha_peer_node::presence::lag::count_open;
use sorcha_proto::v1;
use sorcha_registers::trust_domain_of;

use crate::error::ApiError;
use crate::store_reads::read_store;

/// The bootstrap addresses whose last dial failed, by address.
pub(crate) fn failed_dials(status: &StatusView) -> Vec<v1::FailedDial> {
    let failed = status.bootstrap.iter().filter(|it| !it.last_error.is_empty());
    let mut failed: Vec<v1::FailedDial> = failed
        .map(|dial| v1::FailedDial {
            address: dial.address.as_str().to_owned(),
            error: dial.last_error.clone(),
            first_error: dial.first_error.clone(),
            untrusted_uri: dial.untrusted_uri.clone().unwrap_or_default(),
        })
        .collect();
    failed.sort_by(|one, other| one.address.cmp(&other.address));
    failed
}

/// Counts the own peers, and asks those of every partner.
pub(crate) async fn report(
    node: &NodeHandle,
    partners: &Partners,
    transport: &Transport,
    credentials: &Credentials,
) -> Result<(v1::OwnPeers, Vec<v1::ReportedPartner>), ApiError> {
    let status = node.status().await?;
    let peers: Vec<PeerView> = node.network().peers().await?.into_iter().map(|known| known.peer).collect();
    let rules = partners.presence_rules(&status);
    let own_domain = credentials.uri.trust_domain();
    let own = || peers.iter().filter(|peer| trust_domain_of(&peer.uri) == own_domain);
    let own_peers = v1::OwnPeers {
        known: own().count() as u32,
        linked: own().filter(|peer| peer.link.is_some()).count() as u32,
        reachable: own().filter(|peer| rules.is_reachable(peer)).count() as u32,
        outbox_open: status.outbox_open,
    };

    // Counted before the partners are asked, so that transactions in flight do not look like a lag.
    let held = node.store().stats().open_transactions;
    let domains: Vec<&str> = credentials.bundle.trust_domains().filter(|it| *it != own_domain).collect();
    let failed = failed_dials(&status);
    let mut reported = Vec::new();
    for (domain, answers) in partners.ask(transport, &rules, &domains, &peers).await {
        let behind = lag(node, held, &answers).await?;
        let addresses = partners.addresses_of(domain).unwrap_or_default();
        let known = peers.iter().filter(|peer| trust_domain_of(&peer.uri) == domain);
        let answering = answers.reports.iter().filter(|(_, report)| !report.root_digests.is_empty()).count();
        reported.push(v1::ReportedPartner {
            trust_domain: domain.to_owned(),
            linked: answers.linked as u32,
            indirect: answers.indirect as u32,
            silent: (answers.asked + answers.indirect - answering) as u32,
            answering: answering as u32,
            trusted_root_digests: trusted_own_roots(credentials, &answers),
            behind,
            last_seen_unix_ms: known.filter_map(|peer| peer.last_seen).max().map_or(0, WallTime::as_unix_ms),
            failed_dial: failed.iter().find(|dial| addresses.contains(&dial.address)).cloned(),
        });
    }
    Ok((own_peers, reported))
}

/// The roots of this peer's trust domain that every report with roots names.
fn trusted_own_roots(credentials: &Credentials, answers: &PartnerAnswers<'_>) -> Vec<Bytes> {
    let lists = || answers.reports.iter().map(|(_, report)| &report.root_digests).filter(|it| !it.is_empty());
    let own = credentials.bundle.roots().filter(|root| root.trust_domain() == credentials.uri.trust_domain());
    let digests = own.map(|root| Bytes::copy_from_slice(root.sha256()));
    digests.filter(|digest| lists().next().is_some() && lists().all(|list| list.contains(digest))).collect()
}

/// How many of the `held` transactions the partner's best peer lacks, apart from those that its retention has
/// removed.
async fn lag(node: &NodeHandle, held: u64, answers: &PartnerAnswers<'_>) -> Result<Option<u64>, ApiError> {
    // The counts of peers that hold only some registers cannot be compared.
    let comparable =
        answers.reports.iter().filter(|(peer, _)| !peer.is_partial && !node.registers().is_partial());
    let Some((_, best)) = comparable.max_by_key(|(_, report)| report.transactions) else { return Ok(None) };
    let floor = best.floor_unix_ms;
    let removed = if floor == 0 {
        0
    } else {
        read_store(node.store(), move |store| count_open(store, 0, floor)).await?
    };
    Ok(Some(held.saturating_sub(removed).saturating_sub(best.transactions)))
}
