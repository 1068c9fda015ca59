//! The background loops of a peer in a network without an operator. They keep its roster up to date: reload
//! the file, share it over links, call unlinked peers and new members, and renew certificates on an issuer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, StreamExt as _};
use jiff::{SignedDuration, Timestamp};
use sorcha_config::proxy::Proxy;
use sorcha_file_watch::FileWatcher;
use sorcha_peer_core::types::{Address, PeerId};
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_system::clock::wall_now;
use sorcha_roster::{InvitationId, Roster};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::caller::{self, UpdateError};
use super::certificate_fault::{LocalKeys, certificate_fault, membership_fault};
use super::exchange::RosterExchange;
use super::files::{MemberFiles, MembersError, WRITE_RETRY_DELAY};
use super::member_list::{list_members, list_removed_issuers};
use super::shared_roster::SharedRoster;
use crate::address_book::AddressBook;
use crate::handle::NodeHandle;
use crate::presence::reports::Reports;
use crate::presence::{LastSeen, track_members};
use crate::telemetry::readiness::Readiness;

/// How often the file of the roster is checked, and links without an exchange are looked for.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two checks of an issuer for certificates that are due, by the wall clock.
const ISSUE_INTERVAL: SignedDuration = SignedDuration::from_mins(10);
/// Delay before an exchange that ended is restarted on the same link.
const SHARE_RETRY_DELAY: Duration = Duration::from_secs(10);
/// Delay between calls to unlinked peers. It doubles up to the maximum while this peer is cut off (no link,
/// or no valid certificate); otherwise the maximum applies at once.
const CALL_INTERVAL: Duration = Duration::from_secs(1);
const CALL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The maximum without a valid certificate, when only a call can bring the links back. Guess.
const CALL_INTERVAL_EXPIRED_MAX: Duration = Duration::from_secs(10);
/// Between two rounds of calls for a new member that may wait at a known address.
const OFFER_INTERVAL: Duration = Duration::from_secs(3);
/// Calls at a time, and peers that are called in one round.
const CALLS_MAX: usize = 8;
const ADDRESSES_MAX: usize = 64;

/// The parts of the peer that [`maintain_membership`] uses.
#[derive(Debug)]
pub struct MembershipContext {
    pub tls: Arc<TlsState>,
    pub transport: Transport,
    pub node: NodeHandle,
    /// Decides which of the known peers are connected.
    pub reports: Arc<Reports>,
    /// Gets what is wrong with the certificate.
    pub readiness: Readiness,
    /// `bootstrap.addresses`.
    pub bootstrap: Vec<String>,
    /// Has the fallback addresses.
    pub address_book: AddressBook,
    pub proxy: Option<Proxy>,
}

/// Keeps the membership up to date until it is dropped.
pub async fn maintain_membership(exchange: RosterExchange, context: MembershipContext) {
    let bootstrap = watch::Sender::new(context.bootstrap.clone());
    let call_error = watch::Sender::new(None);
    let own = watch::Sender::new(LocalKeys::default());
    tokio::join!(
        watch_file(&exchange.roster),
        share_with_dialled_peers(&exchange, &context.transport),
        renew_certificates(&exchange.roster),
        watch_addresses(&exchange, &context, &bootstrap),
        call_unlinked_peers(&exchange, &context, bootstrap.subscribe(), &call_error),
        report_faults(&exchange, &context, &own, call_error.subscribe()),
        call_new_members(&exchange, &context, bootstrap.subscribe()),
        publish_members(&exchange, &context, own.subscribe()),
        pass_roster_to_core(&exchange.roster, &context.node),
        announce_private_registers(&exchange.roster, &context.node),
    );
}

/// Notes in the roster that the network has private registers, once this peer belongs to one.
async fn announce_private_registers(roster: &SharedRoster, node: &NodeHandle) {
    while node.store().private_names().is_empty() {
        node.history().wait_for_register_change().await;
    }
    let note = |roster: &mut Roster| {
        roster.has_private_registers = true;
        Ok(())
    };
    while roster.update(move |files| Ok(Some(files.change_roster(note)?.0))).await.is_err() {
        sleep(WRITE_RETRY_DELAY).await;
    }
}

/// Reloads the roster when its file changes, for example by the command `remove`.
async fn watch_file(roster: &SharedRoster) {
    let files = roster.files().clone();
    let mut watcher = FileWatcher::new(CHECK_INTERVAL, move || files.roster_version());
    loop {
        watcher.next_change().await;
        if let Err(error) = roster.update(|files| files.roster().map(Some)).await {
            tracing::warn!("cannot read the membership list: {error}");
        }
    }
}

/// Adds the addresses of the command `connect` to those of `bootstrap.addresses`, and the fallback addresses
/// while they are needed.
async fn watch_addresses(
    exchange: &RosterExchange,
    context: &MembershipContext,
    bootstrap: &watch::Sender<Vec<String>>,
) {
    let files = exchange.roster.files().clone();
    // `connect` reports a file that cannot be read.
    let mut watcher = FileWatcher::new(CHECK_INTERVAL, move || files.addresses().unwrap_or_default());
    let mut added = watcher.next_change().await;
    loop {
        let mut all = added.clone();
        all.retain(|address| !context.bootstrap.contains(address));
        all.extend(context.bootstrap.iter().cloned());
        // The other members dial a peer without bootstrap addresses, and that peer is online even when it is
        // alone.
        if !all.is_empty() {
            let peers = context.node.network().peer_views().await.unwrap_or_default();
            let roster = exchange.roster.current();
            let is_member = |name: &str| roster.member(name).is_some_and(|member| member.key.is_some());
            let needed = context.address_book.refresh_fallback(&peers, &all, is_member);
            all.extend(needed);
        }
        if *bootstrap.borrow() != all {
            let addresses = all.iter().map(Address::new).collect();
            context.transport.set_bootstrap(addresses).await;
            bootstrap.send_replace(all);
        }
        if let Ok(changed) = timeout(CHECK_INTERVAL, watcher.next_change()).await {
            added = changed;
        }
    }
}

async fn share_with_dialled_peers(exchange: &RosterExchange, transport: &Transport) {
    let mut shares: BTreeMap<_, (Instant, JoinHandle<()>)> = BTreeMap::new();
    loop {
        let dialled = transport.dialled_links();
        let links: BTreeSet<_> = dialled.iter().map(|(link, ..)| *link).collect();
        shares.retain(|link, (begun, task)| {
            links.contains(link) && !(task.is_finished() && begun.elapsed() > SHARE_RETRY_DELAY)
        });
        for (link, remote, channel) in dialled {
            shares.entry(link).or_insert_with(|| {
                let exchange = exchange.clone();
                let sharing = async move {
                    if let Err(status) = exchange.share_over(&remote, channel).await {
                        tracing::debug!(
                            "a linked peer does not share its membership list: {}",
                            status.message()
                        );
                    }
                };
                (Instant::now(), tokio::spawn(sharing))
            });
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Does the work of an issuer, if this peer is one: at an interval, and after each change of the roster,
/// which may show that its list is that of a backup.
async fn renew_certificates(roster: &SharedRoster) {
    let mut changes = roster.subscribe();
    let mut last: Option<Timestamp> = None;
    let mut is_retry = false;
    loop {
        let now = Timestamp::now();
        // The clock may be set back.
        let is_due = last.is_none_or(|last| now.duration_since(last).abs() >= ISSUE_INTERVAL);
        if changes.borrow_and_update().has_changed() || is_due || is_retry {
            let error = roster.update(move |files| renew(files, now)).await.err();
            if let Some(error) = error.as_ref().filter(|_| !is_retry) {
                tracing::warn!("cannot renew the certificates of members: {error}");
            }
            is_retry = error.is_some_and(|error| error.io_kind().is_some());
            last = Some(now);
        }
        sleep(if is_retry { WRITE_RETRY_DELAY } else { CHECK_INTERVAL }).await;
    }
}

/// `None` if this peer is no issuer.
fn renew(files: &MemberFiles, now: Timestamp) -> Result<Option<Roster>, MembersError> {
    let Some(issuer) = files.issuer()? else { return Ok(None) };
    let (roster, names) = files.change_roster(|roster| {
        if !issuer.is_active(roster) {
            return Ok(Vec::new());
        }
        if let Err(error) = issuer.check_clock(now) {
            tracing::warn!("this peer renews no certificates: {error}");
        }
        Ok(issuer.renew(roster, (files.uri.trust_domain(), files.uri.network()), now)?)
    })?;
    if !names.is_empty() {
        tracing::info!(members = names.join(", "), "renewed certificates");
    }
    Ok(Some(roster))
}

/// Exchanges rosters with known peers that are not linked: one of the two may have missed a change that the
/// link would need.
async fn call_unlinked_peers(
    exchange: &RosterExchange,
    context: &MembershipContext,
    bootstrap: watch::Receiver<Vec<String>>,
    call_error: &watch::Sender<Option<UpdateError>>,
) {
    let mut changes = exchange.roster.subscribe();
    let mut wait = CALL_INTERVAL;
    let is_certified = || context.readiness.has_valid_certificate(wall_now());
    loop {
        tokio::select! {
            biased;
            _ = changes.changed() => {
                wait = CALL_INTERVAL;
                continue;
            }
            () = wait_for_next_call(wait, is_certified) => {}
        }
        let roster = Arc::clone(&changes.borrow());
        let peers = context.node.network().peer_views().await.unwrap_or_default();
        let is_linked = peers.iter().any(|peer| peer.link.is_some());
        let is_cut_off = !is_linked || !is_certified();
        let unlinked = peers.iter().filter(|peer| peer.link.is_none() && peer.is_dialable());
        let unlinked = unlinked.filter_map(|peer| peer.addresses.first());
        let mut addresses: BTreeSet<String> = unlinked.map(ToString::to_string).collect();
        if is_cut_off {
            addresses.extend(bootstrap.borrow().iter().cloned());
        }
        let error = exchange_with(exchange, context.proxy.as_ref(), &roster, addresses).await;
        call_error.send_replace(error);
        wait = if is_cut_off { (wait * 2).min(CALL_INTERVAL_MAX) } else { CALL_INTERVAL_MAX };
    }
}

/// Ends early without a valid certificate, also if the certificate expires during the wait.
async fn wait_for_next_call(wait: Duration, is_certified: impl Fn() -> bool) {
    let end = Instant::now() + wait;
    loop {
        sleep_until(end.min(Instant::now() + CALL_INTERVAL_EXPIRED_MAX)).await;
        if Instant::now() >= end || !is_certified() {
            return;
        }
    }
}

/// Exchanges rosters with the peers at these addresses. Returns why no member has answered; a refusal
/// rather than another error. A removed machine still answers, and may not know of this peer's own removal.
async fn exchange_with(
    exchange: &RosterExchange,
    proxy: Option<&Proxy>,
    roster: &Roster,
    addresses: BTreeSet<String>,
) -> Option<UpdateError> {
    let calls = stream::iter(addresses.into_iter().take(ADDRESSES_MAX))
        .map(|address| async move { caller::update(exchange.roster.files(), proxy, &address, roster).await });
    let mut calls = calls.buffer_unordered(CALLS_MAX);
    let mut has_answer = false;
    let mut last_error = None;
    while let Some(answer) = calls.next().await {
        match answer {
            Ok((received, sender)) => match exchange.roster.merge(received, sender.clone()).await {
                Ok(()) => {
                    let merged = exchange.roster.current();
                    has_answer |= sender.is_some_and(|key| merged.member_with_key(&key).is_some());
                }
                Err(error) => tracing::warn!("ignored the membership list of another peer: {error}"),
            },
            Err(error) if matches!(last_error, Some(UpdateError::Refused(_))) => drop(error),
            Err(error) => last_error = Some(error),
        }
    }
    last_error.filter(|_| !has_answer)
}

/// While this peer has invited a known name again, calls the addresses at which its new machine may wait:
/// that machine reaches no member if all others are behind NATs.
async fn call_new_members(
    exchange: &RosterExchange,
    context: &MembershipContext,
    bootstrap: watch::Receiver<Vec<String>>,
) {
    loop {
        sleep(OFFER_INTERVAL).await;
        let roster = exchange.roster.current();
        let open = exchange.roster.with_files(move |files| {
            let mut open = files.open_invitations(&roster, Timestamp::now());
            open.retain(|invitation| roster.member(invitation.uri.peer()).is_some());
            Ok(open)
        });
        let open = open.await.unwrap_or_default();
        if open.is_empty() {
            continue;
        }
        let peers = context.node.network().peer_views().await.unwrap_or_default();
        let invited = peers.iter().filter(|peer| open.iter().any(|it| it.uri.as_str() == peer.uri));
        let mut addresses: BTreeSet<String> =
            invited.flat_map(|peer| &peer.addresses).map(ToString::to_string).collect();
        addresses.extend(bootstrap.borrow().iter().cloned());
        for link in peers.iter().filter_map(|peer| peer.link.as_ref()) {
            addresses.remove(link.address.as_str());
        }
        let ids: Vec<InvitationId> = open.iter().map(|invitation| invitation.id).collect();
        let ids = &ids;
        let proxy = context.proxy.as_ref();
        let offers = stream::iter(addresses.into_iter().take(ADDRESSES_MAX));
        let offers = offers.for_each_concurrent(CALLS_MAX, |address| async move {
            if let Err(error) = caller::offer(exchange, proxy, &address, ids).await {
                tracing::debug!("no new member waits at {error}");
            }
        });
        offers.await;
    }
}

/// Reports what is wrong with this peer's membership, for `status`.
async fn report_faults(
    exchange: &RosterExchange,
    context: &MembershipContext,
    own: &watch::Sender<LocalKeys>,
    call_error: watch::Receiver<Option<UpdateError>>,
) {
    let mut changes = exchange.roster.subscribe();
    changes.mark_changed();
    loop {
        if timeout(CHECK_INTERVAL, changes.changed()).await.is_ok()
            && let Ok(machine) = exchange.roster.with_files(LocalKeys::read).await
        {
            own.send_replace(machine);
        }
        let roster = Arc::clone(&changes.borrow());
        // A linked peer learns of its own removal over the link. A refusal then comes from a machine that is
        // out of date.
        let is_linked = !exchange.links.own.borrow().is_empty();
        let fault = {
            let call_error = call_error.borrow();
            let call_error = call_error.as_ref().filter(|_| !is_linked);
            let name = exchange.roster.files().uri.peer();
            let own = own.borrow();
            let (exclusion, text) = membership_fault(&roster, name, &own, call_error).unzip();
            context.readiness.set_exclusion(exclusion);
            text.or_else(|| certificate_fault(&roster, name, &own, call_error, Timestamp::now()))
        };
        context.tls.set_renewal_error(fault.clone());
        context.readiness.set_renewal_fault(fault);
    }
}

/// Tells the core which members the network has, so that it knows whether a peer without links is alone.
async fn pass_roster_to_core(roster: &SharedRoster, node: &NodeHandle) {
    let own = &roster.files().uri;
    let to_id =
        |name: &str| PeerId::of_uri(&format!("spiffe://{}/{}/{name}", own.trust_domain(), own.network()));
    let mut changes = roster.subscribe();
    loop {
        let members = changes.borrow_and_update().members().map(|member| to_id(&member.name)).collect();
        if node.network().set_roster(members).await.is_err() || changes.changed().await.is_err() {
            return;
        }
    }
}

/// Keeps the list of members that the APIs show up to date.
async fn publish_members(
    exchange: &RosterExchange,
    context: &MembershipContext,
    own: watch::Receiver<LocalKeys>,
) {
    let files = exchange.roster.files();
    let publish = |last_seen: &LastSeen| {
        let roster = exchange.roster.current();
        let lacks_root = own.borrow().lacks_root(&roster, files.uri.peer());
        context.node.network().set_removed_issuers(list_removed_issuers(&roster).cloned().collect());
        context.node.network().set_members(list_members(&roster, last_seen, &files.uri, lacks_root));
    };
    track_members(&context.reports, &exchange.links, &files.directory, exchange.roster.subscribe(), publish)
        .await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_certificate_that_expires_shortens_the_wait_for_the_next_call() {
        for (wait, valid_for, expected) in [(60, 100, 60), (60, 15, 20), (60, 0, 10), (2, 0, 2)] {
            let start = Instant::now();
            wait_for_next_call(Duration::from_secs(wait), || start.elapsed().as_secs() < valid_for).await;
            assert_eq!(start.elapsed().as_secs(), expected);
        }
    }
}
