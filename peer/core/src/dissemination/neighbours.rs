//! Selects the links over which a transaction may be spread.
//!
//! A transaction of an open register is pushed along the grid of each site. A transaction of a private
//! register goes only to that register's members.

use std::time::Duration;

use crate::context::Context;
use crate::data::envelope::Header;
use crate::event::TransportKind;
use crate::links::{Links, Session};
use crate::network::site::SiteId;
use crate::types::{LinkId, PeerId};

/// How many rounds of chunk offers take place within one mean one-way delay. Guess: a hop of a chunk takes
/// three delays (offer, request, chunk), and waiting for a round adds little to that.
const ROUNDS_PER_DELAY: u32 = 6;
/// The shortest time between two rounds of chunk offers. Guess.
const ROUND_MIN: Duration = Duration::from_millis(5);

/// An established link, as input for choosing push targets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Neighbour {
    pub(crate) peer: PeerId,
    pub(crate) link: LinkId,
    /// The number of rows in the remote peer's grid, as it last reported it.
    pub(crate) rows: u32,
    /// The remote peer has sent something recently and is not graylisted for misbehaviour.
    pub(crate) live: bool,
    /// Other peers can dial it, so its whole row is linked to it.
    pub(crate) reachable: bool,
    /// Peers of other sites can dial it.
    pub(crate) is_exposed: bool,
    /// The remote peer's site if that is foreign; otherwise the default id.
    pub(crate) site: SiteId,
    /// `Duration::MAX` until it is measured.
    pub(crate) round_trip: Duration,
}

impl Neighbour {
    pub(super) fn of(session: &Session, ctx: &Context) -> Self {
        let now = ctx.now.time;
        let interval = ctx.config.discovery.heartbeat_interval;
        Self {
            peer: session.peer.id,
            link: session.link,
            rows: session.rows,
            live: !session.is_suspect(now, interval) && !ctx.reputation.is_graylisted(&session.peer.id, now),
            reachable: session.reachable,
            is_exposed: session.location.is_exposed,
            site: ctx.sites.foreign(session.location.site).map_or_default(|site| site.id),
            round_trip: session.rtt.smoothed().unwrap_or(Duration::MAX),
        }
    }

    #[cfg(test)]
    pub(super) fn answering(peer: PeerId, link: LinkId, rows: u32) -> Self {
        let site = SiteId::default();
        let round_trip = Duration::ZERO;
        Self { peer, link, rows, live: true, reachable: true, is_exposed: true, site, round_trip }
    }
}

/// Whether a transaction may be spread over this link: the remote peer must hold its register. Links through
/// a relay are left out, because they would carry the transaction through a third peer that has it already.
fn may_carry(session: &Session, header: &Header, ctx: &Context) -> bool {
    session.transport != TransportKind::Relayed && session.takes(header, ctx)
}

/// Whether a transaction of an open register is spread over this link within this peer's grid.
pub(super) fn is_neighbour(session: &Session, header: &Header, ctx: &Context) -> bool {
    !ctx.sites.is_foreign(session.location) && may_carry(session, header, ctx)
}

/// The established links of this peer's grid over which a transaction is spread, as input for choosing push
/// targets.
pub(super) fn neighbours(header: &Header, links: &Links, ctx: &Context) -> Vec<Neighbour> {
    links
        .active()
        .filter(|session| is_neighbour(session, header, ctx))
        .map(|session| Neighbour::of(session, ctx))
        .collect()
}

/// The established links to other sites over which a transaction is spread.
pub(super) fn foreign_neighbours(header: &Header, links: &Links, ctx: &Context) -> Vec<Neighbour> {
    if !ctx.sites.is_split() {
        return Vec::new();
    }
    let foreign = links
        .active()
        .filter(|session| ctx.sites.is_foreign(session.location) && may_carry(session, header, ctx));
    foreign.map(|session| Neighbour::of(session, ctx)).collect()
}

/// The shortcuts (see `network/path.rs`) to the peers that may lack a transaction of an open register.
pub(super) fn shortcut_links(
    header: &Header,
    holders: &[PeerId],
    links: &Links,
    ctx: &Context,
) -> Vec<LinkId> {
    let may_lack = |session: &&Session| {
        header.private.is_none() && session.takes(header, ctx) && !holders.contains(&session.peer.id)
    };
    links.shortcuts().filter(may_lack).map(|session| session.link).collect()
}

/// The links to the other members of a transaction's private register.
pub(super) fn member_links<'a>(header: &Header, links: &'a Links, ctx: &Context) -> Vec<&'a Session> {
    let register = header.private.and_then(|id| ctx.registers.get(&id));
    let sessions = register
        .iter()
        .flat_map(|register| register.members.iter())
        .filter_map(|peer| links.active_link_to(peer));
    sessions.filter(|session| session.takes(header, ctx)).collect()
}

/// Whether this peer and the remote peer offer each other the chunks of a transaction's body. Peers of
/// different sites do not: the other site requests the body once.
pub(super) fn exchanges_chunks(session: &Session, header: &Header, ctx: &Context) -> bool {
    session.capabilities.reads_offers
        && !ctx.sites.is_foreign(session.location)
        && if header.private.is_some() {
            session.takes(header, ctx)
        } else {
            is_neighbour(session, header, ctx)
        }
}

/// The time between two rounds in which the receivers of a large body offer each other its chunks.
pub(super) fn offer_interval(links: &Links) -> Duration {
    (links.mean_delay() / ROUNDS_PER_DELAY).max(ROUND_MIN)
}
