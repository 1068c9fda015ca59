//! Lets a peer on a thin line upload a transaction once (docs/internals/dissemination.md#thin-lines).
//! `Sender` and `Announcer` do the sending.
//!
//! Such a peer, for example a till in a shop, is a *client* of its hubs. It pushes its own transaction to one
//! hub, with `head` set and `rows` 1, which asks the hub to spread it. A hub *serves* the peers that it
//! delivers to. The client pushes directly only to the peers on its LAN, and to those that are not served.

use std::time::Duration;

use super::tables::intake::Incoming;
use crate::context::Context;
use crate::data::envelope::Header;
use crate::links::hubs::{is_on_lan, is_served_by, list_hub_links};
use crate::links::{Links, Session};
use crate::message::Push;
use crate::types::PeerId;

/// The hub that is to spread a transaction of this peer; `None` if no responsive hub holds its register.
///
/// A hub among the bootstrap addresses comes first, and then the nearest. That avoids a peer in another shop,
/// which is a hub too if it has a configured address, but lies behind a second thin line.
pub(super) fn choose_hub<'a>(header: &Header, links: &'a Links, ctx: &Context) -> Option<&'a Session> {
    if ctx.hubs.is_empty() {
        return None;
    }
    let interval = ctx.config.discovery.heartbeat_interval;
    list_hub_links(links, ctx)
        .filter(|hub| hub.takes(header, ctx) && !hub.is_suspect(ctx.now.time, interval))
        .min_by_key(|hub| {
            (!ctx.config.bootstrap.contains(&hub.address), hub.line.idle_rtt().unwrap_or(Duration::MAX))
        })
}

/// Whether the origin of a push is a client of this peer, and has asked it to spread the transaction.
pub(super) fn is_from_client(push: &Push, links: &Links) -> bool {
    // With more rows, the origin has chosen the heads of all rows itself.
    push.head
        && push.rows <= 1
        && links.active_link_to(&push.envelope.header().origin).is_some_and(|origin| origin.hubs.is_client)
}

/// Whether this peer has asked the remote peer, as its hub, to spread the transaction of a push.
pub(super) fn is_left_to_hub(push: &Push, session: &Session, ctx: &Context) -> bool {
    session.hubs.is_own_hub && push.head && push.rows <= 1 && push.envelope.header().origin == ctx.me
}

/// The hub of this peer that spreads a received transaction. That is the sender of the push, or the hub of an
/// origin on this peer's LAN.
pub(super) fn find_spreading_hub(incoming: &Incoming, links: &Links, ctx: &Context) -> Option<PeerId> {
    if ctx.hubs.is_empty() || incoming.push.was_requested() {
        return None;
    }
    if ctx.hubs.contains(&incoming.from) {
        return Some(incoming.from);
    }
    let header = incoming.push.envelope.header();
    let origin = links.active_link_to(&incoming.from).filter(|from| from.peer.id == header.origin)?;
    let hub = choose_hub(header, links, ctx)?.peer.id;
    (is_on_lan(origin) && origin.hubs.remote.contains(&hub)).then_some(hub)
}

/// A hub, and the linked peers that it serves.
pub(super) fn list_served(hub: PeerId, links: &Links) -> impl Iterator<Item = PeerId> {
    let served = links.active().filter(move |session| is_served_by(session, &hub));
    served.map(|session| session.peer.id).chain([hub])
}
