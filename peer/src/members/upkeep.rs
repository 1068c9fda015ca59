//! The background loops of a peer in a network without an operator. They keep its roster, the signed list of members and their
//! certificates, up to date: reload the file, share it over links, call unlinked peers, renew certificates on an issuer, and track which
//! members are away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt as _};
use jiff::{SignedDuration, Timestamp};
use sorcha_config::proxy::Proxy;
use sorcha_roster::Roster;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::caller::{self, UpdateError};
use super::exchange::RosterExchange;
use super::files::MemberFiles;
use super::presence::LastSeen;
use crate::clock::wall_now;
use crate::node::NodeHandle;
use crate::presence::name_of;
use crate::readiness::Readiness;
use crate::reports::Reports;
use crate::tls::TlsState;
use crate::transport::Transport;

/// How often the file of the roster is checked, and links without an exchange are looked for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Other peers get a changed roster before this one applies it, because new roots may end the links to them.
const SPREAD_TIME: Duration = Duration::from_millis(500);
/// Between two loads of the same roster: a certificate may become valid as time passes.
const LOAD_INTERVAL: Duration = Duration::from_secs(60);
/// Between two checks of an issuer for certificates that are due, by the wall clock.
const ISSUE_INTERVAL: SignedDuration = SignedDuration::from_mins(10);
/// Until an exchange that ended is begun again on the same link.
const SHARE_AGAIN_AFTER: Duration = Duration::from_secs(10);
/// Pause between calls to unlinked peers. It doubles up to the maximum while this peer is cut off (no link, or no valid certificate);
/// otherwise the maximum applies at once.
const CALL_INTERVAL: Duration = Duration::from_secs(1);
const CALL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Calls at a time, and peers that are called in one round.
const CALLS_MAX: usize = 8;
const ADDRESSES_MAX: usize = 64;
/// Between two checks of which members are connected.
const PRESENCE_INTERVAL: Duration = Duration::from_millis(500);
/// Between two writes of when members were last connected.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// The parts of the peer that this needs.
#[derive(Debug)]
pub struct Upkeep {
    /// The certificates.
    pub tls: Arc<TlsState>,
    /// The links.
    pub transport: Transport,
    /// The peers that are known.
    pub node: NodeHandle,
    /// Tells which of the known peers are reachable.
    pub reports: Arc<Reports>,
    /// Gets what is wrong with the certificate.
    pub readiness: Readiness,
    /// `bootstrap.addresses`.
    pub bootstrap: Vec<String>,
    /// For calls.
    pub proxy: Option<Proxy>,
}

/// Keeps the membership up to date until it is dropped.
pub async fn keep_up(exchange: RosterExchange, upkeep: Upkeep) {
    tokio::join!(
        watch_file(&exchange),
        apply_changes(&exchange, &upkeep),
        share_with_dialled_peers(&exchange, &upkeep.transport),
        issue(&exchange),
        call_unlinked_peers(&exchange, &upkeep),
        watch_presence(&exchange, &upkeep),
    );
}

/// Reloads the roster when its file changes, for example by the command `remove`.
async fn watch_file(exchange: &RosterExchange) {
    let mut version = None;
    loop {
        let current = exchange.files.roster_version();
        if current != version {
            match exchange.with_files(MemberFiles::roster).await {
                Ok(roster) => exchange.set_roster(roster),
                Err(error) => tracing::warn!("cannot read the roster: {error}"),
            }
            version = current;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Writes the certificate and the roots for `tls`, at each change and whenever another certificate has become valid.
async fn apply_changes(exchange: &RosterExchange, upkeep: &Upkeep) {
    let mut changes = exchange.roster.subscribe();
    loop {
        let roster = Arc::clone(&changes.borrow_and_update());
        let tls = Arc::clone(&upkeep.tls);
        let applied = exchange.with_files(move |files| {
            let now = Timestamp::now();
            files.write_tls(&roster, now)?;
            if let Err(error) = tls.reload(now) {
                tracing::warn!("cannot load the new certificates: {error}");
            }
            Ok(())
        });
        if let Err(error) = applied.await {
            tracing::warn!("cannot write the certificates of this peer: {error}");
        }
        if timeout(LOAD_INTERVAL, changes.changed()).await.is_ok() {
            sleep(SPREAD_TIME).await;
        }
    }
}

async fn share_with_dialled_peers(exchange: &RosterExchange, transport: &Transport) {
    let mut shares: BTreeMap<_, (Instant, JoinHandle<()>)> = BTreeMap::new();
    loop {
        let dialled = transport.dialled_links();
        let links: BTreeSet<_> = dialled.iter().map(|(link, ..)| *link).collect();
        shares.retain(|link, (begun, task)| {
            links.contains(link) && !(task.is_finished() && begun.elapsed() > SHARE_AGAIN_AFTER)
        });
        for (link, uri, channel) in dialled {
            shares.entry(link).or_insert_with(|| {
                let exchange = exchange.clone();
                let sharing = async move {
                    if let Err(status) = exchange.share_over(&uri, channel).await {
                        tracing::debug!("a linked peer does not share its roster: {}", status.message());
                    }
                };
                (Instant::now(), tokio::spawn(sharing))
            });
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Renews the certificates of all members, if this peer is an issuer.
async fn issue(exchange: &RosterExchange) {
    let mut last: Option<Timestamp> = None;
    loop {
        let now = Timestamp::now();
        // The clock may be set back.
        if last.is_none_or(|last| now.duration_since(last).abs() >= ISSUE_INTERVAL) {
            let renewed = exchange.with_files(move |files| {
                let Some(issuer) = files.issuer()? else { return Ok(None) };
                let network = (files.uri.trust_domain(), files.uri.network());
                let renew = |roster: &mut Roster| {
                    if !issuer.is_active(roster) {
                        return Ok(Vec::new());
                    }
                    Ok(issuer.renew(roster, network, now)?)
                };
                files.change_roster(renew).map(Some)
            });
            match renewed.await {
                Ok(Some((roster, names))) => {
                    if !names.is_empty() {
                        tracing::info!(members = names.join(", "), "renewed certificates");
                    }
                    exchange.set_roster(roster);
                }
                Ok(None) => {}
                Err(error) => tracing::warn!("cannot renew the certificates of members: {error}"),
            }
            last = Some(now);
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Exchanges rosters with known peers that are not linked: one of the two may have missed a change that the link would need.
async fn call_unlinked_peers(exchange: &RosterExchange, upkeep: &Upkeep) {
    let mut changes = exchange.roster.subscribe();
    let mut wait = CALL_INTERVAL;
    let mut last_error = None;
    loop {
        let roster = Arc::clone(&changes.borrow_and_update());
        let name = exchange.files.uri.peer();
        let fault = certificate_fault(&roster, name, last_error.as_ref(), Timestamp::now());
        upkeep.tls.set_renewal_error(fault.clone());
        upkeep.readiness.set_renewal_fault(fault);
        if timeout(wait, changes.changed()).await.is_ok() {
            wait = CALL_INTERVAL;
            continue;
        }
        let peers = upkeep.node.peers().await.unwrap_or_default();
        let is_linked = peers.iter().any(|known| known.peer.link.is_some());
        let is_cut_off = !is_linked || !upkeep.readiness.has_valid_certificate(wall_now());
        let unlinked = peers.iter().filter(|known| known.peer.link.is_none());
        let unlinked = unlinked.filter_map(|known| known.peer.addresses.first());
        let mut addresses: BTreeSet<String> = unlinked.map(ToString::to_string).collect();
        if is_cut_off {
            addresses.extend(upkeep.bootstrap.iter().cloned());
        }
        last_error = exchange_with(exchange, upkeep.proxy.as_ref(), &roster, addresses).await;
        wait = if is_cut_off { (wait * 2).min(CALL_INTERVAL_MAX) } else { CALL_INTERVAL_MAX };
    }
}

/// Exchanges rosters with the peers at these addresses. Returns why none of them has answered; a refusal rather than another error.
async fn exchange_with(
    exchange: &RosterExchange,
    proxy: Option<&Proxy>,
    roster: &Roster,
    addresses: BTreeSet<String>,
) -> Option<UpdateError> {
    let calls = stream::iter(addresses.into_iter().take(ADDRESSES_MAX))
        .map(|address| async move { caller::update(&exchange.files, proxy, &address, roster).await });
    let mut calls = calls.buffer_unordered(CALLS_MAX);
    let (mut has_answer, mut last_error) = (false, None);
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(received) => match exchange.merge(received).await {
                Ok(()) => has_answer = true,
                Err(error) => tracing::warn!("ignored the roster of another peer: {error}"),
            },
            Err(error) if matches!(last_error, Some(UpdateError::Refused(_))) => drop(error),
            Err(error) => last_error = Some(error),
        }
    }
    last_error.filter(|_| !has_answer)
}

/// What is wrong with this peer's certificate, and what it waits for.
fn certificate_fault(
    roster: &Roster,
    name: &str,
    last_error: Option<&UpdateError>,
    now: Timestamp,
) -> Option<String> {
    let member = roster.member(name)?;
    let Some(known) = &member.certificate else {
        let since = member.since;
        return Some(format!(
            "this peer was removed from the network at {since:.0}: to return, it has to join with a new invitation"
        ));
    };
    if let Some(UpdateError::Refused(reason)) = last_error {
        return Some(format!("another peer refuses this one: {reason}"));
    }
    let Some(valid) = roster.valid_certificate(name, now) else {
        let error = last_error.map(|error| format!(" (last error: {error})")).unwrap_or_default();
        let ended = known.not_after;
        return Some(format!(
            "the certificate expired at {ended:.0}, and any peer of the network passes on a new one: waiting for one that answers{error}"
        ));
    };
    let life = valid.not_after.duration_since(valid.not_before);
    let is_late = valid.not_after.duration_since(now) < life / 3;
    let issuers: Vec<&str> = roster.active_issuers().map(|issuer| issuer.peer.as_str()).collect();
    is_late.then(|| {
        format!(
            "the certificate expires at {:.0} and was not renewed: start a peer that issues certificates ({})",
            valid.not_after,
            issuers.join(", ")
        )
    })
}

async fn watch_presence(exchange: &RosterExchange, upkeep: &Upkeep) {
    let files = Arc::clone(&exchange.files);
    let mut last_seen = LastSeen::load(&files);
    let mut saved = Instant::now();
    let mut links_of_others = exchange.links_of_others.subscribe();
    loop {
        if let Ok((peers, presence)) = upkeep.reports.peers().await {
            let answering =
                peers.iter().filter(|peer| presence.answers(peer) && presence.may_reveal_link(peer));
            let links: Vec<String> = answering.map(|peer| name_of(&peer.uri).to_owned()).collect();
            if *exchange.links.borrow() != links {
                exchange.links.send_replace(links);
            }
            last_seen.update(&peers, &presence, &links_of_others.borrow_and_update());
            upkeep.node.set_members(last_seen.view(&exchange.roster.borrow(), &files.uri));
        }
        if saved.elapsed() > SAVE_INTERVAL {
            saved = Instant::now();
            if let Err(error) = last_seen.save(&files) {
                tracing::warn!("cannot save when members were last connected: {error}");
            }
        }
        let _unchanged = timeout(PRESENCE_INTERVAL, links_of_others.changed()).await;
    }
}
