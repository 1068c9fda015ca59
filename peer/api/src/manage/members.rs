//! Builds the list of the network's members for the REST and gRPC handlers and for the metrics: which are
//! connected or away, their problems, how many transactions each lacks, and where its dashboard is.
//!
//! The names come from the roster, or else from the known peers. The details come from the reports that other
//! peers send on request (`sorcha_peer_node::presence::reports`).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use sorcha_peer_core::presence::{PresenceRules, name_of};
use sorcha_peer_core::types::{Address, PeerId, WallTime};
use sorcha_peer_core::view::PeerView;
use sorcha_peer_core::view::isolation::{SparePaths, has_public_address, list_isolated};
use sorcha_peer_node::handle::{NodeHandle, ProblemBoard};
use sorcha_peer_node::presence::lag::{ReportedLag, count_open, count_private};
use sorcha_peer_node::presence::reports::Reports;
use sorcha_peer_node::presence::{is_of_reporter, list_shared};
use sorcha_problems::{Problem, sort};
use sorcha_proto::v1;
use sorcha_text::{HostPort, parse_host_port};

use crate::error::ApiError;
use crate::mutes::{Mute, mark_muted};
use crate::state::LocalApi;
use crate::store_reads::read_store;

/// An older report no longer says what a member lacks or has to deliver. As in the recording rule
/// `sorcha:member_problems`.
const COUNTS_AGE_MS_MAX: u64 = 600_000;

/// Reports by the URI of their peer.
type ReportsByUri = BTreeMap<String, v1::Report>;

/// All members with what they report now. Without a roster the members are the peers that this one knows.
/// Without a transport no peer is asked.
pub(crate) async fn list(api: &LocalApi) -> Result<v1::MembersResponse, ApiError> {
    let Some(reports) = &api.reports else { return Ok(api.node.network().members().as_ref().clone()) };
    api.node.problems().refresh(ProblemBoard::REQUEST_WAIT).await;
    let round = reports.collect().await?;
    describe(api, reports, &round.others).await
}

/// The members of the roster with what they have last reported. Without a roster the list is empty:
/// Prometheus scrapes each peer of such a network, and the polls would grow with the square of its size.
pub(crate) async fn list_for_metrics(api: &LocalApi) -> Result<v1::MembersResponse, ApiError> {
    let roster = api.node.network().members();
    let Some(reports) = api.reports.as_ref().filter(|_| !roster.members.is_empty()) else {
        return Ok(roster.as_ref().clone());
    };
    reports.poll().await;
    describe(api, reports, &ReportsByUri::new()).await
}

/// `fresh`: the reports that have just been collected.
async fn describe(
    api: &LocalApi,
    reports: &Reports,
    fresh: &ReportsByUri,
) -> Result<v1::MembersResponse, ApiError> {
    let node = &api.node;
    let identity = node.identity();
    let (peers, presence) = reports.peers().await?;
    let own_report = reports.own_report(&peers).await?;
    let last_reports = reports.last_reports();
    let mutes = api.mutes.list_in_force(presence.now.as_unix_ms());
    let mut answer = node.network().members().as_ref().clone();
    if answer.members.is_empty() {
        let since_unix_ms = presence.now.as_unix_ms().saturating_sub(api.readiness.uptime_ms());
        let name = identity.name.clone();
        let state = "this peer".to_owned();
        answer.members.push(v1::MemberInfo { name, state, since_unix_ms, ..v1::MemberInfo::default() });
        answer.members.extend(peers.iter().map(|peer| known_peer(peer, &presence)));
        add_away(&mut answer.members, &api.away.borrow());
        answer.members.sort_by(|one, other| one.name.cmp(&other.name));
    }
    let by_uri: BTreeMap<&str, &PeerView> = peers.iter().map(|peer| (peer.uri.as_str(), peer)).collect();
    let mut lags = Vec::new();
    for member in answer.members.iter_mut().filter(|member| matches!(&*member.state, "connected" | "away")) {
        let is_connected = member.state == "connected";
        let peer = by_uri.get(member.uri.as_str());
        if let Some(peer) = peer {
            add_peer(member, peer);
        }
        let Some(last) = last_reports.get(&member.uri) else { continue };
        if member.version.is_empty() {
            name_of(&last.software).clone_into(&mut member.version);
        }
        let fresh = fresh.get(&member.uri).filter(|_| is_connected);
        add_last_report(member, &last.report, last.received, &mutes);
        let age_ms = presence.now.as_unix_ms().saturating_sub(last.received.as_unix_ms());
        if is_connected && age_ms <= COUNTS_AGE_MS_MAX {
            // A partial peer holds only some open registers, so comparing the counts would overstate its lag.
            member.behind = last.lag.private + if member.partial { 0 } else { last.lag.open };
            member.undelivered = last.report.undelivered;
            lags.push(&last.lag);
        }
        if let Some(report) = fresh {
            add_fresh_report(member, report, &mutes);
            let address = peer.and_then(|peer| peer.addresses.first()).map(Address::as_str);
            member.dashboard = dashboard_url(&report.admin_address, address).unwrap_or_default();
        }
    }
    if let Some(member) = answer.members.iter_mut().find(|member| member.state == "this peer") {
        member.uri.clone_from(&identity.uri);
        member.site.clone_from(&identity.site);
        env!("CARGO_PKG_VERSION").clone_into(&mut member.version);
        member.partial = node.registers().is_partial();
        member.behind = count_lacking_here(&lags, member.partial);
        member.undelivered = own_report.undelivered;
        add_last_report(member, &own_report, presence.now, &mutes);
        add_fresh_report(member, &own_report, &mutes);
    }
    let own_addresses = node.status().await?.addresses;
    let addresses_of =
        |uri: &str| by_uri.get(uri).map_or(own_addresses.as_slice(), |peer| peer.addresses.as_slice());
    mark_isolated(&mut answer.members, &own_report, fresh, |uri| has_public_address(addresses_of(uri)));
    count_missed_while_away(node, answer).await
}

/// Sets `behind` of each member that is away to the transactions for it that were published since.
async fn count_missed_while_away(
    node: &NodeHandle,
    mut answer: v1::MembersResponse,
) -> Result<v1::MembersResponse, ApiError> {
    let is_away = |member: &v1::MemberInfo| member.state == "away" && member.since_unix_ms > 0;
    let away = answer.members.iter().filter(|member| is_away(member));
    let away: Vec<PeerId> = away.map(|member| PeerId::of_uri(&member.uri)).collect();
    if away.is_empty() {
        return Ok(answer);
    }
    let shared = list_shared(node, away).await?;
    read_store(node.store(), move |store| {
        for (member, shared) in answer.members.iter_mut().filter(|member| is_away(member)).zip(shared) {
            let since = WallTime::from_unix_ms(member.since_unix_ms);
            member.behind = count_private(store, shared.into_iter().map(|id| (id, since)).collect())?;
            if !member.partial {
                member.behind += count_open(store, member.since_unix_ms, u64::MAX)?;
            }
        }
        Ok(answer)
    })
    .await
}

/// Sets `alone_without` if exactly one of the running members has a public address. `has_public_address`
/// tells that by a member's URI.
fn mark_isolated(
    members: &mut [v1::MemberInfo],
    own_report: &v1::Report,
    fresh: &ReportsByUri,
    has_public_address: impl Fn(&str) -> bool,
) {
    let running = members.iter().filter(|member| matches!(member.state.as_str(), "connected" | "this peer"));
    let (public, others): (Vec<&v1::MemberInfo>, Vec<&v1::MemberInfo>) =
        running.partition(|member| has_public_address(&member.uri));
    let [office] = public[..] else { return };
    let office = office.name.clone();
    let read_paths = |member: &v1::MemberInfo| {
        let report = if member.state == "this peer" { own_report } else { fresh.get(&member.uri)? };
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

/// Adds the away peers that the core has forgotten, and gives all the time that their problem `PeerAway` has.
fn add_away(members: &mut Vec<v1::MemberInfo>, away: &BTreeMap<String, u64>) {
    for (uri, &since_unix_ms) in away {
        match members.iter_mut().find(|member| member.uri == *uri) {
            // It has a new link since the last check.
            Some(member) if member.state == "connected" && member.since_unix_ms > 0 => {}
            Some(member) => {
                "away".clone_into(&mut member.state);
                member.since_unix_ms = since_unix_ms;
            }
            None => members.push(v1::MemberInfo {
                name: name_of(uri).to_owned(),
                uri: uri.clone(),
                state: "away".to_owned(),
                since_unix_ms,
                ..v1::MemberInfo::default()
            }),
        }
    }
}

fn add_peer(member: &mut v1::MemberInfo, peer: &PeerView) {
    member.site.clone_from(&peer.site);
    name_of(&peer.software).clone_into(&mut member.version);
    member.partial = peer.is_partial;
    member.linked = peer.link.is_some();
    member.rtt_us = peer.link.as_ref().and_then(|link| link.rtt).map_or(0, |rtt| rtt.as_micros() as u64);
}

/// Adds what stays worth knowing when the member is away.
fn add_last_report(member: &mut v1::MemberInfo, report: &v1::Report, received: WallTime, mutes: &[Mute]) {
    member.reported_unix_ms = received.as_unix_ms();
    member.disk_size_bytes = report.disk_size_bytes;
    member.disk_free_bytes = report.disk_free_bytes;
    let summarize = |problem: Problem| v1::MemberProblem {
        muted: problem.is_muted(),
        severity: problem.severity.as_str().to_owned(),
        code: problem.code,
    };
    member.problems = list_own_problems(member, report, mutes).into_iter().map(summarize).collect();
}

fn add_fresh_report(member: &mut v1::MemberInfo, report: &v1::Report, mutes: &[Mute]) {
    member.reported = true;
    member.transactions = report.transactions;
    member.outbox = report.outbox;
    member.draining = report.draining;
    member.certificate_not_after_unix_ms = report.certificate_not_after_unix_ms;
    // A partner's peer sends only the headline.
    member.problem = if report.health.is_empty() {
        report.problem.clone()
    } else {
        let problems = list_own_problems(member, report, mutes);
        problems.into_iter().find(|problem| !problem.is_muted()).map_or_default(|problem| problem.message)
    };
}

/// The problems of the member itself, the most urgent first. `mutes`: those of this peer.
fn list_own_problems(member: &v1::MemberInfo, report: &v1::Report, mutes: &[Mute]) -> Vec<Problem> {
    let own = report.problems.iter().filter(|problem| is_of_reporter(problem, &member.name));
    let mut problems: Vec<Problem> = own.cloned().map(Problem::from).collect();
    mark_muted(&mut problems, mutes);
    sort(&mut problems);
    problems
}

/// The transactions that this peer lacks: for each register, the most that one other peer holds beyond it.
fn count_lacking_here(lags: &[&ReportedLag], is_partial: bool) -> u64 {
    let mut most = BTreeMap::new();
    for (register, lacking) in lags.iter().flat_map(|lag| &lag.lacking_here) {
        if register.is_some() || !is_partial {
            let count: &mut u64 = most.entry(register).or_default();
            *count = (*count).max(*lacking);
        }
    }
    most.into_values().fold(0, u64::saturating_add)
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
