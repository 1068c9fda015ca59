//! Opens and maintains this peer's links.
//!
//! On `Timer::Dial`, `Connector` starts the dials that `DialScheduler` and `ExtraLinks` have chosen, and
//! closes visits that are no longer needed. When a dial fails or a link ends, it sets the backoff for the
//! next dial. It also reports members that do not answer to other peers, as *missing*.
//!
//! A peer is *cut off* if it has no link to the wider network. It then keeps its backoffs short.

use std::time::Duration;

use rand::RngExt;

use super::backoff::{Retry, cut_off_wait_max};
use super::dial_scheduler::{DIAL_PAUSE, DialPurpose, DialScheduler, HIGHER_ID_WAIT};
use super::directory::Directory;
use super::extra_links::ExtraLinks;
use super::failure::{Contacts, RECONNECT_DIVISOR, REPORTED_MISSING_DIVISOR};
use super::gossip::Gossip;
use super::known_records::Member;
use super::near_links::NearLinks;
use super::out_of_reach;
use super::window::DialWindow;
use crate::context::reputation::points;
use crate::context::timers::Timer;
use crate::context::{Context, Phase};
use crate::data::envelope::SignedRecord;
use crate::event::{DialError, DialFailure, Event, EvidenceKind, Output, RemoteRefusal, TransportKind};
use crate::failure_domain::FailureDomain;
use crate::links::session::LinkPhase;
use crate::links::{Links, Session};
use crate::message::{GoodbyeReason, LinkPeer};
use crate::network::grid::Tally;
use crate::types::{Address, LinkId, OpId, PeerId, Time};
use crate::view::PeerView;

/// Dial backoff after a peer has refused a link. Guess.
const REFUSAL_BACKOFF: Duration = Duration::from_secs(30);
/// Maximum jitter for the dial after a lost link. Guess.
const REDIAL_JITTER_US: u64 = 100_000;
/// A certificate that became known within this time may have changed during a dial. Longer than the transport
/// takes for a dial (20 s) and a hello.
const DIAL_TIME_MAX: Duration = Duration::from_secs(40);

/// Owns the three sources of dials: the grid and bootstrap addresses, the extra links such as those for
/// private registers, and the search for low-latency links.
#[derive(Debug, Default)]
pub(crate) struct Connector {
    pub(crate) dial_scheduler: DialScheduler,
    pub(super) extra_links: ExtraLinks,
    pub(super) near_links: NearLinks,
}

impl Connector {
    pub(crate) fn set_bootstrap(
        &mut self,
        bootstrap: Vec<Address>,
        directory: &Directory,
        ctx: &mut Context,
    ) {
        self.dial_scheduler.bootstrap.replace(bootstrap, &mut ctx.rng);
        for (peer, member) in directory.members.iter() {
            let addresses = &member.record.record.addresses;
            self.dial_scheduler.bootstrap.claimed(addresses, peer, ctx.now.time, &mut ctx.rng);
        }
        ctx.wake_at(Timer::Dial, ctx.now.time);
    }

    pub(crate) fn set_cursor_keepers(&mut self, keepers: Vec<PeerId>, ctx: &mut Context) {
        self.extra_links.set_cursor_keepers(keepers);
        ctx.wake_at(Timer::Dial, ctx.now.time);
    }

    /// Keeps links to some of the destinations that this peer's outbox waits for.
    pub(crate) fn want_destinations(&mut self, peers: Vec<PeerId>, ctx: &mut Context) {
        if self.extra_links.set_destinations(peers) {
            ctx.wake_at(Timer::Dial, ctx.now.time);
        }
    }

    /// Keeps links to some peers outside this peer's failure domain from now on. The grid may have none, or
    /// only to a site that is lost.
    pub(crate) fn want_links_outside(&mut self, domain: FailureDomain, ctx: &mut Context) {
        if self.extra_links.want_outside(domain) {
            ctx.wake_at(Timer::Dial, ctx.now.time);
        }
    }

    /// Whether this peer needs a link to `peer` even if the link has to be relayed, as for a shared private
    /// register.
    pub(crate) fn needs_link(&self, peer: &PeerId) -> bool {
        self.extra_links.wants(peer)
    }

    /// Whether a shortcut to `peer` may be tried: `peer` is not shut out, and its backoff has ended. A
    /// dialable peer's backoff is ignored: it may come from failed dials to its advertised addresses.
    pub(crate) fn allows_shortcut(&self, peer: &PeerId, directory: &Directory, ctx: &Context) -> bool {
        let is_due = directory.is_dialable(peer, &ctx.sites)
            || self.dial_scheduler.contacts.next(peer).is_none_or(|at| at <= ctx.now.time);
        is_due && !self.is_shut_out(peer)
    }

    /// Whether a peer is banned, revoked or removed from the network.
    pub(crate) fn is_shut_out(&self, peer: &PeerId) -> bool {
        self.dial_scheduler.banned.contains(peer) || self.dial_scheduler.excluded.contains(peer)
    }

    /// A ban has ended: the peer may be dialled at once.
    pub(crate) fn readmit(&mut self, peer: &PeerId, ctx: &Context) {
        self.dial_scheduler.contacts.renewed(peer, ctx.now.time);
    }

    /// Repeats the failed dials at once, because the old certificate may have been their cause.
    pub(super) fn certificate_changed(&mut self, links: &Links, ctx: &mut Context) {
        let now = ctx.now.time;
        if links.is_cut_off() {
            // One attempt is not enough: a pending dial has the old certificate, and other peers may not
            // trust the new one yet.
            self.retries_mut().for_each(|retry| retry.restart_backoff(now));
            // A refused certificate can look like an overloaded remote peer, which has lowered the limit on
            // concurrent dials.
            self.dial_scheduler.window = DialWindow::default();
        } else {
            self.retries_mut().for_each(|retry| retry.end_backoff(now));
        }
        self.dial_scheduler.invalidate_candidates(ctx);
    }

    /// Repeats the failed dials at once, because this machine has new addresses and so perhaps a new route.
    pub(crate) fn local_addresses_changed(&mut self, directory: &Directory, ctx: &mut Context) {
        let now = ctx.now.time;
        self.retries_mut().for_each(|retry| retry.end_backoff(now));
        for contact in self.dial_scheduler.contacts.all.values_mut() {
            contact.was_in_reach = false;
        }
        for (_, member) in directory.members.iter() {
            out_of_reach::probe(member, &mut self.dial_scheduler, ctx);
        }
        self.dial_scheduler.invalidate_candidates(ctx);
    }

    /// Handles a newer record of a member. For a member that cannot be dialled, that is the sign of life.
    pub(super) fn record_renewed(&mut self, peer: &PeerId, directory: &Directory, ctx: &mut Context) {
        self.dial_scheduler.contacts.renewed(peer, Time::ZERO);
        if let Some(member) = directory.members.get(peer).filter(|member| !member.is_dialable(&ctx.sites)) {
            self.dial_scheduler.contacts.note_alive(peer);
            out_of_reach::probe(member, &mut self.dial_scheduler, ctx);
        }
    }

    fn retries_mut(&mut self) -> impl Iterator<Item = &mut Retry> {
        let DialScheduler { bootstrap, contacts, .. } = &mut self.dial_scheduler;
        bootstrap.retries_mut().chain(contacts.retries_mut()).chain(self.extra_links.retries_mut())
    }

    /// Runs on `Timer::Dial`: closes unneeded visits and starts all dials that are due. Visits stay open
    /// until this peer `is_caught_up`.
    pub(crate) fn dial(
        &mut self,
        is_caught_up: bool,
        directory: &mut Directory,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if ctx.lifecycle.phase != Phase::Running {
            return;
        }
        // After a change of the grid, route transactions by the new rows if their links are up by now.
        directory.settle_rows(&self.dial_scheduler.banned, links, ctx);
        // The search for low-latency links names the members to visit, to measure how near they are.
        let visits = self.near_links.advance(directory, links, ctx);
        self.close_visits(is_caught_up, directory, links, ctx);
        self.dial_scheduler.dial(directory, links, ctx);
        self.dial_scheduler.visit(&visits, directory, links, ctx);
        let dial_scheduler = &self.dial_scheduler;
        let may_dial = |peer: &PeerId| !dial_scheduler.contacts.dialled.contains(peer);
        self.extra_links.dial(&dial_scheduler.banned, may_dial, directory, links, ctx);
    }

    /// Closes visits once the grid's links are up and this peer has caught up. Otherwise the few bootstrap
    /// peers would keep a link to every peer in the network.
    pub(super) fn close_visits(
        &self,
        is_caught_up: bool,
        directory: &Directory,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let rows = directory.link_rows(&ctx.sites);
        let is_wanted = |peer: &PeerId| self.extra_links.wants(peer) || self.near_links.wants(peer);
        // This function runs after every change of a link, and wanted visits stay open for good. So return
        // early if all visits are wanted.
        if rows.is_single() || !is_caught_up || links.visited().all(is_wanted) {
            return;
        }
        // Counts by row the links that stay open in any case.
        let mut kept_links = Tally::new(rows);
        let mut spare_visits = Vec::new();
        for session in links.active().filter(|session| !session.is_shortcut()) {
            let row = rows.row(&session.peer.id, session.location);
            // A peer of another site that answers only at a bootstrap address keeps its link. Otherwise it
            // would be dialled there again at once.
            let is_only_route =
                session.reachable && !session.location.is_exposed && ctx.sites.is_foreign(session.location);
            // A silent link is left to end as a failure, because reports that its peer is missing are ignored
            // while the link stands.
            let is_silent = || session.is_suspect(ctx.now.time, ctx.config.discovery.heartbeat_interval);
            if session.visit && !is_only_route && !is_wanted(&session.peer.id) && !is_silent() {
                spare_visits.push((session.link, session.peer.id, row));
            } else {
                kept_links.add(row, session.reachable);
            }
        }
        let own_row = rows.grid.row(&ctx.me);
        // Keep the visits into this peer's own row, and into rows that still lack links.
        spare_visits.retain(|(_, _, row)| *row != own_row && kept_links.missing(*row) == 0);
        for (link, peer, _) in spare_visits {
            links.retire(link, GoodbyeReason::Unused, ctx);
            links.release(&peer, link);
        }
    }

    /// Handles a dial that opened a link. Returns whether it is a visit.
    pub(crate) fn dial_answered(&mut self, op: OpId, peer: &LinkPeer, ctx: &mut Context) -> bool {
        self.extra_links.dial_ended(op, None);
        ctx.wake_in(Timer::Dial, DIAL_PAUSE);
        let now = ctx.now.time;
        let dial_scheduler = &mut self.dial_scheduler;
        match dial_scheduler.end(op) {
            Some(DialPurpose::Bootstrap(address)) => {
                dial_scheduler.bootstrap.reached(&address, peer.id, &ctx.me, now, &mut ctx.rng);
                dial_scheduler.invalidate_candidates(ctx);
                true
            }
            Some(DialPurpose::Member { peer, address, visit }) => {
                dial_scheduler.contacts.answered(&peer);
                dial_scheduler.bootstrap.reached(&address, peer, &ctx.me, now, &mut ctx.rng);
                visit
            }
            Some(DialPurpose::Forgotten) => true,
            None => false,
        }
    }

    /// Backs off after a failed dial. The first time that a member does not answer at all since its last
    /// link, it is reported missing to other peers.
    pub(crate) fn dial_failed(
        &mut self,
        op: OpId,
        error: DialError,
        directory: &mut Directory,
        gossip: &mut Gossip,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let purpose = self.dial_scheduler.end(op);
        let member = match &purpose {
            Some(DialPurpose::Member { peer, .. }) => Some(*peer),
            // While a relayed link stands, `ExtraLinks` dials only the member's addresses.
            _ => self.extra_links.dial_ended(op, Some(&error)).filter(|peer| links.is_linked(peer)),
        };
        if let Some(peer) = member
            && out_of_reach::explains_failure(&peer, &error, &self.dial_scheduler.contacts, directory, links)
        {
            return out_of_reach::note_failure(&peer, &mut self.dial_scheduler, directory, links, ctx);
        }
        let now = ctx.now.time;
        let is_unfinished = matches!(error, DialError::Unfinished(_));
        // While this peer is cut off, no linked peer can report that the remote peer is back, and the remote
        // peer may be unable to dial this one. So the backoff is kept short.
        let is_urgent = matches!(error, DialError::Unreachable(_)) && links.is_cut_off();
        let (address, peer, failures) = match purpose {
            Some(DialPurpose::Bootstrap(address)) => {
                let bootstrap = &mut self.dial_scheduler.bootstrap;
                let failures = bootstrap.failed(&address, error.to_failure(), now, &mut ctx.rng);
                if is_urgent {
                    bootstrap.shorten_backoff(&address, directory.network_size(), now);
                }
                (address, None, failures)
            }
            // A member of another site without an address for other sites was not expected to answer, so the
            // failure does not count against it.
            Some(DialPurpose::Member { peer, .. })
                if directory.is_foreign(&peer, ctx) && !directory.is_dialable(&peer, &ctx.sites) =>
            {
                self.dial_scheduler.contacts.unanswered(&peer, now, &mut ctx.rng);
                return self.dial_scheduler.lost(&peer, directory, links, ctx);
            }
            Some(DialPurpose::Member { peer, address, .. }) => {
                let contacts = &mut self.dial_scheduler.contacts;
                let was_gone = contacts.get(&peer).is_some_and(|contact| contact.is_gone);
                // The member is not gone if it is linked: it may have dialled this peer meanwhile, or answer
                // through a relay.
                let failures = if is_unfinished || links.is_linked(&peer) {
                    contacts.unfinished(&peer, error.to_failure(), now, &mut ctx.rng)
                } else {
                    contacts.failed(&peer, error.to_failure(), now, &mut ctx.rng)
                };
                if is_urgent && let Some(member) = directory.members.get(&peer) {
                    let addresses = member.record.record.addresses.len();
                    let most = cut_off_wait_max(directory.network_size(), addresses);
                    contacts.shorten_backoff(&peer, most, now);
                }
                // Check again when the member may be forgotten, which is soonest if other peers report it
                // missing too.
                ctx.wake_in(Timer::Forget, ctx.config.discovery.forget_after / REPORTED_MISSING_DIVISOR);
                if !was_gone && contacts.get(&peer).is_some_and(|contact| contact.is_gone) {
                    gossip.report_missing(&peer, directory, links, ctx);
                }
                (address, Some(peer), failures)
            }
            Some(DialPurpose::Forgotten) => return ctx.wake_in(Timer::Dial, DIAL_PAUSE),
            None => return,
        };
        if is_unfinished {
            self.dial_scheduler.window.unfinished(now);
        }
        match &peer {
            Some(peer) => self.dial_scheduler.lost(peer, directory, links, ctx),
            None => self.dial_scheduler.invalidate_candidates(ctx),
        }
        ctx.event(Event::DialFailed { address, peer, failures, error });
    }

    /// Backs off from a peer that sent no hello or is incompatible.
    pub(crate) fn back_off(&mut self, peer: &PeerId, ctx: &Context) {
        self.dial_scheduler.hold(peer, ctx.now.time + REFUSAL_BACKOFF);
    }

    pub(crate) fn hello_timed_out(&mut self, link: LinkId, links: &Links, ctx: &Context) {
        let Some(session) = links.get(link) else { return };
        if session.dialled {
            self.dial_scheduler.window.unfinished(ctx.now.time);
        }
        self.back_off(&session.peer.id, ctx);
    }

    /// Closes a link on which the remote peer has said goodbye, and sets the backoff that suits its reason.
    pub(crate) fn receive_goodbye(
        &mut self,
        link: LinkId,
        reason: GoodbyeReason,
        detail: &str,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let is_active = links.active_links().iter().any(|(_, active)| *active == link);
        let Some(session) = links.get_mut(link) else { return };
        let peer = session.peer.id;
        match reason {
            // The link stays open until the hello of its replacement arrives. If none arrives, the remote
            // peer prefers another process with this peer's identity, which `superseded` records. A relayed
            // link is no sign of such a process, because its replacement may fail with the relay.
            GoodbyeReason::Duplicate
                if is_active
                    && session.phase == LinkPhase::Ready
                    && session.transport != TransportKind::Relayed =>
            {
                session.closure.superseded = true;
                return;
            }
            GoodbyeReason::Duplicate => {}
            GoodbyeReason::Unused if is_active => session.closure.unused = true,
            GoodbyeReason::Shutdown => self.dial_scheduler.hold(&peer, ctx.now.time + HIGHER_ID_WAIT),
            _ => {
                let until = ctx.now.time + ctx.jitter(REFUSAL_BACKOFF);
                let refusal = (reason == GoodbyeReason::Banned).then_some(RemoteRefusal::Ban);
                session.closure.refusal = refusal;
                let why = DialFailure { refusal, ..format!("it declined the link: {detail}").into() };
                if session.is_unfinished_dial() {
                    self.dial_refused(&session.address, peer, &why, until, ctx);
                }
                self.dial_scheduler.hold(&peer, until);
                self.dial_scheduler.contacts.refused(&peer, why);
            }
        }
        links.close_quietly(link, format!("the other side said goodbye ({reason:?}): {detail}"), ctx);
    }

    /// Reports a link that the remote peer refused as a failed dial, so that users see the reason.
    fn dial_refused(
        &mut self,
        address: &Address,
        peer: PeerId,
        why: &DialFailure,
        until: Time,
        ctx: &mut Context,
    ) {
        let failure = DialFailure { reason: format!("connect to {address}: {why}"), ..why.clone() };
        let error = DialError::Unfinished(failure);
        let failures = self.dial_scheduler.bootstrap.refused(
            address,
            error.to_failure(),
            ctx.now.time,
            until,
            &mut ctx.rng,
        );
        // `failures` is `Some` for a bootstrap address, whose failed dials are reported without a peer.
        let peer = failures.is_none().then_some(peer);
        let address = address.clone();
        ctx.event(Event::DialFailed { address, peer, failures: failures.unwrap_or(1), error });
    }

    /// Handles the end of the last link to a peer, and sets the backoff by the first case that applies:
    ///
    /// 1. The link was dispensable, as a shortcut is. Its end does not count as a failure.
    /// 2. The handshake of a dial did not finish. That counts as a failed dial.
    /// 3. The remote peer prefers another process with this peer's identity (the link is *superseded*). Only
    ///    then is there a result: how many links in a row it has closed for that reason.
    /// 4. Both sides agreed to close a visit, which is no failure.
    /// 5. An active link was lost. The member is suspected of having failed until its next sign of life.
    pub(super) fn last_link_ended(
        &mut self,
        session: &Session,
        reason: &str,
        directory: &Directory,
        links: &Links,
        ctx: &mut Context,
    ) -> Option<u8> {
        let peer = session.peer.id;
        let now = ctx.now.time;
        let jitter = Duration::from_micros(ctx.rng.random_range(0..REDIAL_JITTER_US));
        // The peer with the lower id redials first, so that both do not dial at once.
        let next = now + if ctx.me < peer { jitter } else { HIGHER_ID_WAIT + jitter };
        let dial_scheduler = &mut self.dial_scheduler;
        let mut times_superseded = None;
        if is_dispensable(session, directory, &dial_scheduler.contacts) {
            dial_scheduler.lost(&peer, directory, links, ctx);
            return None;
        }
        if session.is_unfinished_dial() {
            dial_scheduler.window.unfinished(now);
            let failure = DialFailure { refusal: session.closure.refusal, ..reason.into() };
            dial_scheduler.contacts.unfinished(&peer, failure.clone(), now, &mut ctx.rng);
            dial_scheduler.bootstrap.failed(&session.address, failure, now, &mut ctx.rng);
        } else if session.closure.superseded {
            let (times, until) = dial_scheduler.contacts.superseded(
                peer,
                session.liveness.last_received.wall,
                now,
                &mut ctx.rng,
            );
            dial_scheduler.bootstrap.superseded(&peer, session.incarnation, until);
            times_superseded = Some(times);
        } else if session.closure.unused
            && !is_silent_since_report(session, directory, &dial_scheduler.contacts)
        {
            // If all its links were visits, this peer now dials those that its grid needs, possibly the same
            // peers.
            dial_scheduler.contacts.note_closed(peer, session.liveness.last_received.wall, next);
        } else if session.was_active {
            let can_be_dialled = directory.is_dialable(&peer, &ctx.sites);
            dial_scheduler.contacts.lost(
                peer,
                session.liveness.last_received.wall,
                now,
                next,
                can_be_dialled,
            );
            dial_scheduler.bootstrap.lost(&peer, next);
            // The current backoffs may be long, because they began while this peer still had links.
            if links.is_cut_off() {
                // 1: the wait is computed as for a peer with a single address.
                let most = cut_off_wait_max(directory.network_size(), 1);
                self.retries_mut().for_each(|retry| retry.shorten_backoff(most, now));
            }
        }
        self.dial_scheduler.lost(&peer, directory, links, ctx);
        // A member that cannot be dialled has this long to reconnect before it is reported missing.
        ctx.wake_in(Timer::Forget, ctx.config.discovery.forget_after / RECONNECT_DIVISOR);
        times_superseded
    }

    /// Records how long a link has lasted, and backs off from a peer that violated the protocol.
    pub(super) fn link_ended(
        &mut self,
        session: &Session,
        reason: &str,
        directory: &Directory,
        ctx: &mut Context,
    ) {
        let peer = session.peer.id;
        let now = ctx.now.time;
        if session.was_active {
            self.dial_scheduler.contacts.note_link_duration(peer, now.since(session.since.time));
        }
        if session.closure.misbehaved {
            // A single protocol error on an established link delays the redial by only a second, so that
            // transfers resume.
            if !session.was_active || ctx.reputation.of(&peer, now) > points(EvidenceKind::Protocol) {
                let wait = ctx.jitter(REFUSAL_BACKOFF);
                self.dial_scheduler.hold(&peer, now + wait);
            }
            self.dial_scheduler.contacts.refused(&peer, format!("its link was ended: {reason}").into());
        }
        if directory.members.get(&peer).is_none() {
            self.dial_scheduler.contacts.forget(&peer);
        }
    }

    /// Every member with the state of its link and dials, by id.
    pub(crate) fn peer_views(
        &self,
        directory: &Directory,
        links: &Links,
        ctx: &Context,
        now: Time,
    ) -> Vec<PeerView> {
        let view = |(id, member): (&PeerId, &Member)| {
            let record = &member.record.record;
            let contact = self.dial_scheduler.contacts.get(id);
            let session = links.active_link_to(id);
            PeerView {
                id: *id,
                uri: record.uri.clone(),
                row: if directory.is_foreign(id, ctx) {
                    directory.link_row(id, &ctx.sites)
                } else {
                    directory.wanted_grid.row(id)
                },
                incarnation: record.incarnation,
                addresses: record.addresses.clone(),
                site: record.site.clone(),
                zone: record.zone.clone(),
                software: record.software.clone(),
                is_partial: !ctx.config.sharing.is_full_holder(record)
                    || session.is_some_and(|session| session.capabilities.holds.is_partial()),
                link: session.map(|session| session.view(now, ctx.config.discovery.heartbeat_interval)),
                detour: None,
                last_seen: session
                    .map(|session| session.liveness.last_received.wall)
                    .or(contact.and_then(|contact| contact.last_seen)),
                last_error: contact
                    .and_then(|contact| contact.last_error.as_ref().map(ToString::to_string))
                    .or_else(|| self.extra_links.last_error(id).filter(|_| session.is_none())),
                refusal: contact.and_then(|contact| contact.last_error.as_ref()?.refusal),
                points: ctx.reputation.of(id, now).round() as u32,
                is_banned: self.dial_scheduler.banned.contains(id),
            }
        };
        directory.members.iter().map(view).collect()
    }
}

/// Whether the end of this link is no sign that the remote peer has failed.
///
/// A shortcut ends whenever a NAT forgets it, so failures are left to the peers with ordinary links to
/// detect. A link that only served to exchange LAN addresses is no sign either. But if the remote peer has
/// been reported missing, the report was ignored while this link stood, so the end has to count as a failure.
fn is_dispensable(session: &Session, directory: &Directory, contacts: &Contacts) -> bool {
    let peer = &session.peer.id;
    let is_reported = || {
        directory
            .members
            .get(peer)
            .zip(contacts.get(peer))
            .is_some_and(|(member, contact)| contact.is_reported_since(member.received_at))
    };
    let was_for_addresses = session.traversal.has_sent_addresses && session.closure.unused;
    (session.is_shortcut() || was_for_addresses) && !session.closure.superseded && !is_reported()
}

/// Whether the remote peer was reported missing after its last frame on this link and after its last record.
/// That report was ignored because of the link, and further reports are ignored as repeats, so the end of the
/// link has to count as a failure.
fn is_silent_since_report(session: &Session, directory: &Directory, contacts: &Contacts) -> bool {
    let peer = &session.peer.id;
    let heard_at = session.liveness.last_received.time;
    let known = directory.members.get(peer).zip(contacts.get(peer));
    known.is_some_and(|(member, contact)| contact.is_reported_since(heard_at.max(member.received_at)))
}

/// Asks the transport to check a newly dialled link if the remote peer's certificate may have changed during
/// the dial. If the hello carries a newer record, `Membership::apply_record` asks instead, once that record
/// is verified.
pub(super) fn check_certificate(
    link: LinkId,
    peer: &PeerId,
    in_hello: Option<&SignedRecord>,
    directory: &Directory,
    ctx: &mut Context,
) {
    let members = &directory.members;
    if let Some((certificate, since)) = members.certificate(peer)
        && ctx.now.time.since(since) < DIAL_TIME_MAX
        && !in_hello.is_some_and(|record| members.wants(record, peer))
    {
        ctx.output(Output::RenewLink { link, certificate });
    }
}
