//! Builds the list of the network's members for the REST and gRPC handlers: which are connected or away, how
//! many transactions each lacks, and where its dashboard is.
//!
//! The names come from the roster, or else from the known peers. The details come from the reports that other
//! peers send on request (`sorcha_peer_node::presence::reports`).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use sorcha_peer_core::event::{RangeQuery, StoreFault};
use sorcha_peer_core::message::SyncBound;
use sorcha_peer_core::presence::{PresenceRules, name_of};
use sorcha_peer_core::types::{Address, WallTime};
use sorcha_peer_core::view::PeerView;
use sorcha_peer_core::view::isolation::{SparePaths, has_public_address, list_isolated};
use sorcha_peer_node::handle::ProblemBoard;
use sorcha_peer_node::presence::reports::Round;
use sorcha_peer_store::Store;
use sorcha_proto::v1;
use sorcha_text::{HostPort, parse_host_port};

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::store_reads::read_store;

/// All members with what they report now. Without a roster the members are the peers that this one knows.
/// Without a transport no peer is asked.
pub(crate) async fn list(context: &RequestContext) -> Result<v1::MembersResponse, ApiError> {
    let node = &context.node;
    let Some(reports) = &context.reports else { return Ok(node.network().members().as_ref().clone()) };
    node.problems().refresh(ProblemBoard::REQUEST_WAIT).await;
    let round = reports.collect(true).await?;
    let (peers, presence) = reports.peers().await?;
    let mut answer = node.network().members().as_ref().clone();
    let identity = node.identity().clone();
    let is_partial = node.registers().is_partial();
    let own_addresses = node.status().await?.addresses;
    if answer.members.is_empty() {
        let since_unix_ms = presence.now.as_unix_ms().saturating_sub(context.readiness.uptime_ms());
        let name = identity.name.clone();
        let state = "this peer".to_owned();
        answer.members.push(v1::MemberInfo { name, state, since_unix_ms, ..v1::MemberInfo::default() });
        answer.members.extend(peers.iter().map(|peer| known_peer(peer, &presence)));
        answer.members.sort_by(|one, other| one.name.cmp(&other.name));
    }
    read_store(node.store(), move |store| {
        let by_uri: BTreeMap<&str, &PeerView> = peers.iter().map(|peer| (peer.uri.as_str(), peer)).collect();
        for member in &mut answer.members {
            let peer = by_uri.get(member.uri.as_str());
            if member.state == "this peer" {
                member.uri.clone_from(&identity.uri);
                member.site.clone_from(&identity.site);
                env!("CARGO_PKG_VERSION").clone_into(&mut member.version);
                add_report(member, &round.own);
                member.partial = is_partial;
                member.behind = own_lag(&round);
            } else if let Some(peer) = peer.filter(|_| member.state != "removed") {
                add_peer(member, peer);
                if let Some(report) = round.others.get(&peer.uri).filter(|_| member.state == "connected") {
                    add_report(member, report);
                    let expected =
                        round.own.transactions.saturating_sub(count(store, 0, report.floor_unix_ms)?);
                    member.behind = expected.saturating_sub(report.transactions);
                    let address = peer.addresses.first().map(Address::as_str);
                    member.dashboard = dashboard_url(&report.admin_address, address).unwrap_or_default();
                }
            }
            if member.partial {
                // A partial peer holds only some registers, so comparing the counts would overstate its lag.
                member.behind = 0;
            } else if member.state == "away" && member.since_unix_ms > 0 {
                member.behind = count(store, member.since_unix_ms, u64::MAX)?;
            }
        }
        let addresses_of =
            |uri: &str| by_uri.get(uri).map_or(own_addresses.as_slice(), |peer| peer.addresses.as_slice());
        mark_isolated(&mut answer.members, &round, |uri| has_public_address(addresses_of(uri)));
        Ok(answer)
    })
    .await
}

/// Sets `alone_without` if exactly one of the running members has a public address. `has_public_address`
/// tells that by a member's URI.
fn mark_isolated(members: &mut [v1::MemberInfo], round: &Round, has_public_address: impl Fn(&str) -> bool) {
    let running = members.iter().filter(|member| matches!(member.state.as_str(), "connected" | "this peer"));
    let (public, others): (Vec<&v1::MemberInfo>, Vec<&v1::MemberInfo>) =
        running.partition(|member| has_public_address(&member.uri));
    let [office] = public[..] else { return };
    let office = office.name.clone();
    let read_paths = |member: &v1::MemberInfo| {
        let report = if member.state == "this peer" { &round.own } else { round.others.get(&member.uri)? };
        let v1::SparePaths { has_punched_link, neighbours } = report.spare_paths.clone()?;
        Some(SparePaths { has_punched_link, neighbours })
    };
    let paths: BTreeMap<String, Option<SparePaths>> =
        others.into_iter().map(|member| (member.uri.clone(), read_paths(member))).collect();
    let isolated = list_isolated(&paths);
    for member in members.iter_mut().filter(|member| isolated.contains(member.uri.as_str())) {
        member.alone_without.clone_from(&office);
    }
}

/// A peer of a network without a roster, as a member.
fn known_peer(peer: &PeerView, presence: &PresenceRules) -> v1::MemberInfo {
    let (state, since) = if presence.is_reachable(peer) {
        ("connected", peer.link.as_ref().map(|link| link.since))
    } else {
        ("away", peer.last_seen)
    };
    v1::MemberInfo {
        name: name_of(&peer.uri).to_owned(),
        uri: peer.uri.clone(),
        state: state.to_owned(),
        since_unix_ms: since.map_or(0, WallTime::as_unix_ms),
        ..v1::MemberInfo::default()
    }
}

fn add_peer(member: &mut v1::MemberInfo, peer: &PeerView) {
    member.site.clone_from(&peer.site);
    name_of(&peer.software).clone_into(&mut member.version);
    member.partial = peer.is_partial;
    member.linked = peer.link.is_some();
    member.rtt_us = peer.link.as_ref().and_then(|link| link.rtt).map_or(0, |rtt| rtt.as_micros() as u64);
}

fn add_report(member: &mut v1::MemberInfo, report: &v1::Report) {
    member.reported = true;
    member.transactions = report.transactions;
    member.outbox = report.outbox;
    member.draining = report.draining;
    member.certificate_not_after_unix_ms = report.certificate_not_after_unix_ms;
    member.problem.clone_from(&report.problem);
}

/// The most transactions that another peer holds beyond this peer's count. Peers whose retention cutoff
/// (`floor_unix_ms`) is earlier keep older transactions, and are not compared.
fn own_lag(round: &Round) -> u64 {
    let comparable = round.others.values().filter(|report| report.floor_unix_ms >= round.own.floor_unix_ms);
    comparable.map(|report| report.transactions.saturating_sub(round.own.transactions)).max().unwrap_or(0)
}

/// Transactions in the store that were published from one time up to another.
pub(crate) fn count(store: &Store, from_unix_ms: u64, until_unix_ms: u64) -> Result<u64, StoreFault> {
    if until_unix_ms <= from_unix_ms {
        return Ok(0);
    }
    let bound = |unix_ms| SyncBound { published: WallTime::from_unix_ms(unix_ms), ..SyncBound::MIN };
    let query = RangeQuery {
        lower: bound(from_unix_ms),
        upper: bound(until_unix_ms),
        ids_max: 1,
        parts: 0,
        unless: None,
    };
    Ok(store.inspect_ranges(&[query], None)?.iter().map(|range| range.fingerprint.count).sum())
}

/// The dashboard of a peer that listens at `admin_address` and is dialled at `address`; `None` if this
/// machine cannot open it.
///
/// Both texts come from that peer, so the URL is made only of what parses as a host and a port.
fn dashboard_url(admin_address: &str, address: Option<&str>) -> Option<String> {
    let admin: SocketAddr = admin_address.parse().ok()?;
    let dialled = parse_host_port(address?, None).ok()?.host;
    let is_same_machine = dialled.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let host = match admin.ip() {
        ip if ip.is_unspecified() => dialled,
        ip if ip.is_loopback() && !is_same_machine => return None,
        ip => ip.to_string(),
    };
    Some(format!("http://{}/dashboard/", HostPort { host, port: admin.port() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dashboard_is_linked_only_where_this_machine_can_open_it() {
        let url = |admin, address| dashboard_url(admin, address).unwrap_or_default();
        assert_eq!(url("[::]:7452", Some("berlin.example:7450")), "http://berlin.example:7452/dashboard/");
        assert_eq!(url("0.0.0.0:80", Some("[2001:db8::1]:7450")), "http://[2001:db8::1]:80/dashboard/");
        assert_eq!(url("127.0.0.1:7472", Some("127.0.0.1:7470")), "http://127.0.0.1:7472/dashboard/");
        assert_eq!(url("127.0.0.1:7452", Some("192.0.2.1:7450")), "");
        assert_eq!(url("[::]:7452", None), "", "it is behind a NAT");
        assert_eq!(url("javascript:alert(1)", Some("a:1")), "");
        assert_eq!(url("[::]:7452", Some("a/b?c:1")), "");
    }
}
