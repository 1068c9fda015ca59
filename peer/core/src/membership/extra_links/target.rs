//! Decides when and how to dial one target of `ExtraLinks`.
//!
//! A *target* is a peer to which a link outside the grid is wanted. Attempts alternate between its addresses
//! and relays. A *stopgap* link is relayed, or is a shortcut. It is replaced if the target has an address.

use std::time::Duration;

use crate::context::Context;
use crate::event::TransportKind;
use crate::links::{Links, Session};
use crate::membership::backoff::Retry;
use crate::membership::directory::Directory;
use crate::network::grid;
use crate::network::site::Sites;
use crate::types::{Address, LinkId, PeerId, Time};

/// How long a peer holds back its first dial, so that the dials for the grid or the remote peer can open the
/// link first. Guess: two WAN handshakes.
const FIRST_DIAL_DELAY: Duration = Duration::from_millis(1500);

/// The dial state of one target.
#[derive(Debug, Default)]
pub(super) struct Target {
    pub(super) retry: Retry,
    /// Since when the link to this peer has been missing; `None` while the link exists.
    pub(super) missing_since: Option<Time>,
    /// The incarnation in the target's record at the last attempt. A target that has restarted since is
    /// dialled at once.
    incarnation: Option<u64>,
    pub(super) is_dialled: bool,
    pub(super) last_error: Option<String>,
}

/// The way of one attempt to reach a target.
pub(super) enum Route {
    Direct(Address),
    /// Through the relay at the other end of this link.
    Relayed(LinkId),
}

/// What this peer knows about a target at the moment.
pub(super) struct Situation<'a> {
    pub(super) peer: PeerId,
    /// The target's addresses, best first. Empty if it has none, or none has worked from here.
    pub(super) addresses: Vec<&'a Address>,
    pub(super) has_stopgap: bool,
    pub(super) directory: &'a Directory,
    pub(super) links: &'a Links,
}

impl<'a> Situation<'a> {
    pub(super) fn of(peer: PeerId, directory: &'a Directory, links: &'a Links, sites: &Sites) -> Self {
        let member = directory.members.get(&peer).filter(|member| member.is_reachable);
        let addresses =
            member.map(|member| sites.rank_addresses(member.location, &member.record.record.addresses));
        let has_stopgap = links.active_link_to(&peer).is_some_and(|session| !session.is_ordinary());
        Self { peer, addresses: addresses.unwrap_or_default(), has_stopgap, directory, links }
    }

    /// Whether the target has a stopgap link that a direct dial could replace.
    pub(super) fn can_replace_stopgap(&self) -> bool {
        self.has_stopgap && !self.addresses.is_empty()
    }
}

impl Target {
    /// Records that the target has the wanted link. The backoff is cleared only once the link has lasted for
    /// a while.
    pub(super) fn note_linked(&mut self, session: &Session, now: Time) {
        if now.since(session.since.time) >= FIRST_DIAL_DELAY {
            self.retry = Retry::default();
            self.missing_since = None;
        }
    }

    /// Records that the target lacks the wanted link. Returns whether a dial is due.
    pub(super) fn note_missing(&mut self, situation: &Situation<'_>, ctx: &Context) -> bool {
        let Situation { peer, addresses, directory, .. } = situation;
        let now = ctx.now.time;
        let incarnation = directory.members.get(peer).map(|member| member.record.record.incarnation);
        if std::mem::replace(&mut self.incarnation, incarnation) != incarnation {
            self.retry.reset();
        }
        // The side that can dial the other goes first; if both or neither can, the lower id does.
        let can_dial = !addresses.is_empty();
        let can_be_dialled = !ctx.config.advertise.is_empty();
        let goes_first = if can_dial == can_be_dialled { ctx.me < *peer } else { can_dial };
        // A grid of one row links all peers, so the grid's own dial gets time to open this link.
        let is_for_grid = can_dial && directory.link_rows(&ctx.sites).is_single();
        let wait = FIRST_DIAL_DELAY * (u32::from(!goes_first) + u32::from(is_for_grid));
        let missing_since = *self.missing_since.get_or_insert(now);
        missing_since + wait <= now && self.retry.next <= now && !self.is_dialled
    }

    /// Chooses the route of the next attempt; `None` if there is none now. `may_dial_directly` is false while
    /// the grid dials the target.
    pub(super) fn choose_route(
        &self,
        situation: &Situation<'_>,
        may_dial_directly: bool,
        sites: &Sites,
    ) -> Option<Route> {
        let Situation { peer, addresses, has_stopgap, directory, links } = situation;
        let attempt = self.retry.failures as usize;
        // Counts the attempts of one kind, each of which takes the next address or relay.
        let turn = if addresses.is_empty() { attempt } else { attempt / 2 };
        // Even attempts are direct, and odd ones relayed. The order is reversed if the addresses are not
        // expected to work from here (cluster names of another site).
        let is_direct_turn = attempt.is_multiple_of(2) == directory.is_dialable(peer, sites);
        if !addresses.is_empty() && may_dial_directly && (*has_stopgap || is_direct_turn) {
            return Some(Route::Direct(addresses[turn % addresses.len()].clone()));
        }
        if *has_stopgap {
            return None;
        }
        let relays = rank_relays(peer, directory, links, sites);
        // The ranks go 0, 1, 0, 2, ...: the best relay may only have lacked its link to the target before.
        let rank = if turn.is_multiple_of(2) { 0 } else { turn.div_ceil(2) };
        relays.get(rank % relays.len().max(1)).map(|relay| Route::Relayed(relay.link))
    }
}

/// The links to the peers that may relay to `peer`, best first. Relays in the row of `peer` come first,
/// because `peer` is linked to every peer of its row that can be dialled. A relay in this peer's site is
/// preferred to one in another site, which may be lost.
fn rank_relays<'a>(
    peer: &PeerId,
    directory: &Directory,
    links: &'a Links,
    sites: &Sites,
) -> Vec<&'a Session> {
    let is_unrelayed = |session: &&Session| session.transport != TransportKind::Relayed;
    let mut relays: Vec<&Session> = links.active().filter(is_unrelayed).collect();
    // For a target that cannot be dialled, use only relays with an address, if there are any.
    let any_reachable = relays.iter().any(|relay| relay.reachable);
    relays.retain(|relay| relay.reachable || !any_reachable || directory.is_dialable(peer, sites));
    let row = directory.link_row(peer, sites);
    relays.sort_by_key(|relay| {
        // In a network of several sites, a relay is hidden if peers of other sites cannot dial it.
        let is_hidden = sites.is_split() && !relay.location.is_exposed;
        let is_elsewhere = directory.link_row(&relay.peer.id, sites) != row;
        (is_elsewhere, is_hidden, sites.is_foreign(relay.location), grid::preference(peer, &relay.peer.id))
    });
    relays
}
