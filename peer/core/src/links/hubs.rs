//! Tracks which hubs this peer and its linked peers can reach (docs/internals/dissemination.md#thin-lines).
//!
//! A peer that reaches the network only by dialling out, such as a till in a shop, is assumed to have a *thin
//! line*. It is a client of the hubs that it is linked to, and lets them spread its transactions.
//!
//! A client lists its hubs in a ping on each link, whenever the list changes. A peer that gets such a list
//! answers with its own. The client thus knows which linked peers a hub *serves*, and sends them nothing that
//! the hub delivers.

use super::session::{LinkPhase, Session};
use super::table::Links;
use crate::context::timers::Timer;
use crate::context::{Context, Signal};
use crate::event::SendPriority;
use crate::message::{HUBS_MAX, Hubs, Message, PingNotice};
use crate::retention::Distance;
use crate::types::{LinkId, PeerId};

/// Whether this peer is assumed to have a thin line. Never true in a network of several sites, which has its
/// own rules for saving traffic.
pub(crate) fn has_thin_line(ctx: &Context) -> bool {
    ctx.holders.dials_out() && !ctx.sites.is_split()
}

/// The links to the hubs of which this peer is a client. A hub on this peer's LAN is left out, because it
/// shares the line.
pub(crate) fn list_hub_links<'a>(
    links: &'a Links,
    ctx: &Context,
) -> impl Iterator<Item = &'a Session> + use<'a> {
    // A hub is named by a prefix of its id. The active links are sorted by id, so a binary search finds it.
    let active = links.active_links();
    ctx.hubs.prefixes().filter_map(move |prefix| {
        let (_, link) = active.get(active.partition_point(|(peer, _)| peer.prefix() < prefix))?;
        links.get(*link).filter(|session| session.peer.id.prefix() == prefix && !is_on_lan(session))
    })
}

/// Whether the remote peer is on this peer's LAN, so that frames to it do not use the line.
pub(crate) fn is_on_lan(session: &Session) -> bool {
    session.holder.distance == Distance::Lan
}

/// Whether the remote peer is beyond this peer's line, and gets what `hub` spreads.
pub(crate) fn is_served_by(session: &Session, hub: &PeerId) -> bool {
    !is_on_lan(session) && session.hubs.remote.contains(hub)
}

/// Finds the hubs that respond now, and tells the linked peers of a change.
pub(crate) fn update(links: &mut Links, ctx: &mut Context) {
    let is_thin = has_thin_line(ctx);
    if !is_thin && ctx.hubs.is_empty() && !links.iter().any(|session| session.hubs.is_exchanged) {
        return;
    }
    // A peer without a thin line uses no hub. It still lists those that it is linked to, so that a client
    // knows that they serve it.
    let linked = find_hubs(links, ctx);
    let used = if is_thin { linked } else { Hubs::default() };
    let used_before = std::mem::replace(&mut ctx.hubs, used);
    if !used_before.is_subset(&used) {
        // A hub is lost, and may not have passed its last transactions on. Reconciliation finds them.
        ctx.signal(Signal::Compare);
    }
    for link in links.ids() {
        let Some(session) = links.get_mut(link).filter(|session| session.phase == LinkPhase::Ready) else {
            continue;
        };
        // Every ready link has this state. Two clients of one hub ping each other less often.
        let Some(quiet) = &mut session.liveness.quiet else { continue };
        quiet.shares_hub = used.intersects(&session.hubs.remote);
        session.hubs.joins_client_and_hub =
            used.contains(&session.peer.id) || session.hubs.remote.contains(&ctx.me);
        if session.hubs.sent != linked && (is_thin || session.hubs.is_exchanged) {
            session.hubs.sent = linked;
            session.hubs.is_exchanged = true;
            session.hubs.is_own_hub |= used.contains(&session.peer.id);
            let notice = Some(PingNotice::Hubs(linked));
            // 0: the ping carries no checksum of the member list.
            let ping = Message::Ping { nonce: ctx.now.time.as_micros(), members: 0, notice };
            links.send(link, SendPriority::Control, ping, ctx);
        }
    }
}

/// Handles the remote peer's list of its hubs.
pub(super) fn receive_list(link: LinkId, hubs: Hubs, links: &mut Links, ctx: &mut Context) {
    let Some(session) = links.get_mut(link) else { return };
    session.hubs.remote = hubs;
    session.hubs.is_exchanged = true;
    session.hubs.is_client |= hubs.contains(&ctx.me);
    // The check of the links calls `update`. A burst of lists thus costs one pass over the links.
    ctx.wake_at(Timer::Liveness, ctx.now.time);
}

/// The linked hubs that respond and store transactions; none if more than `HUBS_MAX` peers offer to be one.
fn find_hubs(links: &Links, ctx: &Context) -> Hubs {
    let now = ctx.now.time;
    let offers = || links.active().filter(|session| session.capabilities.is_hub);
    if offers().count() > HUBS_MAX {
        return Hubs::default();
    }
    let usable = offers().filter(|session| {
        session.is_ordinary()
            && session.capabilities.keeps
            && !session.holder.is_draining()
            && !session.is_suspect(now, ctx.config.discovery.heartbeat_interval)
            && !ctx.reputation.is_graylisted(&session.peer.id, now)
    });
    Hubs::from_prefixes(usable.map(|session| session.peer.id.prefix()))
}
