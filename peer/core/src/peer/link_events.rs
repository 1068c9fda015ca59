//! Updates all affected subsystems when a link changes state. There are three such events: the connection
//! opens, the handshake makes it the active link to the remote peer, and the connection ends.

use super::Peer;
use super::holders::HolderTracker;
use crate::context::timers::Timer;
use crate::data::sharing::OpenSharing;
use crate::dissemination;
use crate::event::{Event, LinkOrigin, LinkUp, SendPriority};
use crate::links::{LinkChoice, Session, handshake, hubs};
use crate::message::{GoodbyeReason, Hello};
use crate::registers;
use crate::types::{LinkId, PeerId, Time};

/// The transport has opened a link.
pub(super) fn open_link(local: &mut Peer, up: LinkUp) {
    let Peer { context: ctx, links, membership, trust, .. } = local;
    let visit = match up.opened {
        LinkOrigin::Dialled(op) => membership.connector.dial_answered(op, &up.peer, ctx),
        _ => false,
    };
    let ban = trust.refusal(&up.peer.id, &up.address, ctx.now.wall);
    let mut session = Session::new(up, visit, ctx.now);
    session.is_restricted = ctx.config.sharing.excludes(&session.peer.uri);
    handshake::open(links, session, ban, membership.hello(ctx), ctx);
}

/// Applies a new list of the trust domains that share the open registers.
pub(super) fn change_sharing(local: &mut Peer, sharing: OpenSharing) {
    let Peer { context: ctx, links, .. } = local;
    ctx.config.sharing = sharing;
    handshake::close_reshared(links, ctx);
}

/// Handles the remote peer's first message on a link. If two links lead to that peer, one of them is retired.
/// The subsystems begin to use the link if it is the one that stays.
pub(super) fn receive_hello(local: &mut Peer, link: LinkId, peer: PeerId, hello: Hello) {
    let Peer { context: ctx, links, membership, dissemination, sync, durability, .. } = local;
    if !handshake::receive_hello(links, &local.heartbeats, link, &hello, membership.hello(ctx), ctx) {
        // The hello was refused, so wait before dialling that peer again.
        return membership.connector.back_off(&peer, ctx);
    }
    if links.get(link).is_some_and(|session| session.dialled) {
        // A completed handshake raises the limit on concurrent dials.
        membership.connector.dial_scheduler.window.answered();
    }
    match links.choose_active(&ctx.me, link) {
        None => return,
        Some(LinkChoice::Loses(other)) => {
            // The new link comes from an earlier process with the same identity, so two such processes may be
            // running.
            if links.get(other).is_some_and(|other| other.incarnation > hello.incarnation) {
                membership.superseded_links.supersede_link(
                    link,
                    other,
                    hello.record,
                    &membership.directory,
                    links,
                    ctx,
                );
            }
            if [link, other].iter().any(|id| links.get(*id).is_some_and(Session::is_shortcut)) {
                // The remote peer may have a new address and have lost the link that stays, so check that
                // link with a ping.
                links.ping(other, ctx);
                local.traversal.link_ready(link, links, ctx);
            }
            return links.retire(link, GoodbyeReason::Duplicate, ctx);
        }
        Some(LinkChoice::Replaces(old)) => {
            dissemination::replace_link(old, link, &mut membership.network(links, ctx));
        }
        Some(LinkChoice::First) => {}
    }
    links.begin_bulk(link, ctx.now.time);
    membership.connector.dial_scheduler.bootstrap.linked(&peer, hello.incarnation);
    HolderTracker { trust: &local.trust, membership, links, ctx }.link_ready(link, hello.record.as_deref());
    membership.link_ready(link, hello, links, ctx);
    local.traversal.link_ready(link, links, ctx);
    registers::link_ready(link, &peer, links, ctx);
    // Let the quarantined transactions of this origin be requested again: the remote peer may have signed its
    // transactions again while there was no link to push them over.
    for id in local.trust.quarantine.published_by(peer) {
        dissemination.seen.end_refusal(&id);
    }
    local.trust.quarantine.drop_misdated_of(peer, ctx);
    // Update the hubs before the first round, so that the remote peer knows them when it finds differences.
    if hubs::has_thin_line(ctx) {
        hubs::update(links, ctx);
    }
    sync.link_ready(peer, links, ctx);
    durability.link_ready(link, links, ctx);
    dissemination.link_ready(ctx);
}

/// The transport reports that a link has ended.
pub(super) fn end_link(local: &mut Peer, link: LinkId, reason: String) {
    let Peer { context: ctx, links, membership, dissemination, sync, .. } = local;
    let Some(mut session) = links.remove(link) else { return };
    // The stream may have ended before the transport learned the reason.
    let reason = session.closure.reason.take().unwrap_or(reason);
    // The link's share of the bulk budget is now free for other links.
    dissemination.send_bulk(link, &mut membership.network(links, ctx));
    if session.hubs.is_own_hub {
        dissemination.hub_link_ended(&mut session, &mut membership.network(links, ctx));
        hubs::update(links, ctx);
    }
    local.pings.link_ended(link, ctx);
    local.heartbeats.link_ended(&session, links, ctx);
    membership.superseded_links.link_ended(&session, &membership.directory, links, ctx);
    sync.link_ended(link, links, ctx);
    if !links.is_linked(&session.peer.id) {
        dissemination.bodies.unlinked(&session.peer.id);
        // Transactions that the remote peer would have relayed may be missed in the next seconds.
        dissemination.misses.disturb(ctx.now.time);
        local.traversal.last_link_ended(&session, ctx);
    }
    membership.link_ended(&session, &reason, links, ctx);
    if session.was_active {
        ctx.event(Event::LinkEnded { link, peer: session.peer, reason });
    }
    // A queued round of reconciliation may have waited for a round on this link.
    ctx.wake_at(Timer::SyncRound, ctx.now.time);
}

/// Pings idle links, ends silent ones, and compares this peer's clock with those of the linked peers. `due`
/// is the time for which the timer was set.
pub(super) fn check_liveness(local: &mut Peer, due: Time) {
    let Peer { context: ctx, links, membership, dissemination, heartbeats, clock, .. } = local;
    for link in heartbeats.check(due, membership.directory.checksum(), links, ctx) {
        membership.connector.hello_timed_out(link, links, ctx);
    }
    if clock.check(links.clock_offsets_ms(), ctx) {
        dissemination.release_held_back(links, ctx);
    }
}

/// Handles a jump of the wall clock, as after the machine has slept or its date was set.
pub(super) fn handle_clock_jump(local: &mut Peer) {
    let Peer { context: ctx, links, membership, dissemination, .. } = local;
    let now = ctx.now;
    // Transactions dated in the future are held back until their date, which may have come.
    if dissemination.intake.next_release().is_some() {
        ctx.wake_at(Timer::HeldBack, now.time);
    }
    // A linked peer's time seems far behind. Either this peer's clock is ahead now, or the machine has slept.
    // Only a new pong shows which, so submissions wait for one.
    if links.clocks(now).is_any_far_behind() {
        ctx.clock.await_time();
        let members = membership.directory.checksum();
        for link in Vec::from_iter(links.active().map(|session| session.link)) {
            if let Some(ping) = links.get_mut(link).map(|session| session.ping(members, now.time)) {
                links.send(link, SendPriority::Control, ping, ctx);
            }
        }
    }
}
