//! Sends pushes, and asks another head to relay a push if the first head does not acknowledge it.
//!
//! `targets.rs` chooses the links along the grid. A transaction of a private register goes from its origin to
//! each linked member in its own site instead, and to one member in each other site, which relays it there. A
//! peer on a thin line pushes to its hub (`hub_routes.rs`). This file chooses the form of each push: with the
//! body or followed by chunks, and with the certificate in full or by its digest (a reference).
//!
//! Rows with too few dialable peers are merged (see `Grid`). A grid's `rows` is the row count before merging,
//! and its `len()` is the count after merging. "Without a grid" means that `rows` is 1. The number in a
//! `Target` is the row count for its push: `Target::head(link, 1)` asks a peer to spread the push in its
//! whole grid.
//!
//! The functions here borrow two groups of state for one input:
//!
//! - `tables: Tables`: the transactions that this peer has seen or is receiving, and `misses`, the loss that
//!   it estimates from the pushes that it has missed. `misses.heads()` is the mean number of heads that an
//!   origin pushes to in each row, which rises with the loss.
//! - `net: Network`: the known peers and their grid (`directory`), the open `links`, and `ctx` with the time,
//!   configuration and outputs.
//!
//! Pushes follow `directory.routing_grid`. It differs from `wanted_grid` only while the links for a new row
//! count are being dialled.
//!
//! The chunks of a large body are *pushed* right behind the push if they are few. Many chunks are *offered*:
//! the receivers tell each other which chunks they have, and request the others.

mod seeder;
mod seeding;
mod server;
mod site_heads;
mod targets;

use std::sync::Arc;

use self::seeder::Seeder;
pub(super) use self::server::FetchRequest;
use self::server::Server;
use self::targets::Target;
use super::announcer::uses_sparse_mode;
use super::hub_routes::{choose_hub, is_from_client, is_left_to_hub};
use super::neighbours::{Neighbour, foreign_neighbours, member_links, neighbours, shortcut_links};
use super::tables::Tables;
use super::tables::intake::{Incoming, VerifiedPart};
use super::tables::references::carried_on;
use crate::context::Signal;
use crate::context::timers::Timer;
use crate::data::envelope::{Envelope, Referring};
use crate::data::payload::Payload;
use crate::event::{SendPriority, TransportKind};
use crate::links::Session;
use crate::links::backlog_queue::DeferredPush;
use crate::links::budget::Lane;
use crate::links::hubs::is_served_by;
use crate::links::session::{AckTiming, SentFrame};
use crate::membership::Network;
use crate::message::{ChunkDelivery, GoodbyeReason, Message, Push};
use crate::types::bounds::PUSH_BODY_BYTES_MAX;
use crate::types::{LinkId, PeerId, TxId};

/// A retry from the outbox goes to this many links at most: one peer that stores the transaction is enough.
/// Guess.
const RETRY_LINKS_MAX: usize = 8;

/// Pushes transactions. Each link's session keeps its unacknowledged pushes.
#[derive(Debug, Default)]
pub(crate) struct Sender {
    /// Gives different chunks of this peer's large bodies to different neighbours, which then exchange them
    /// as a swarm.
    pub(super) seeder: Seeder,
    /// Queues and sends chunks, and answers requests for transactions.
    pub(super) server: Server,
}

impl Sender {
    /// Pushes a transaction that this peer has published, as hop 1. Returns whether it went to all links, as
    /// it does without a grid. `is_awaited`: its submitter waits for other peers to store it, so the push is
    /// never deferred to a link's backlog.
    pub(crate) fn publish(
        &mut self,
        envelope: Arc<Envelope>,
        body: Option<Payload>,
        is_awaited: bool,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) -> bool {
        // One row and hop 1. `push_to` replaces the number of rows with that of each target.
        let push = Push::plain(envelope, body, 1, 1);
        let id = push.envelope.id();
        let header = push.envelope.header();
        let mut targets = match header.private {
            Some(_) => member_targets(&push.envelope, net),
            None => open_targets(&push.envelope, tables.misses.heads(), net),
        };
        // While many pushes are lost, the hub is not used: pushing to each target directly is worth its cost.
        if let Some(hub) = choose_hub(header, net.links, net.ctx).filter(|_| !tables.misses.is_lossy()) {
            leave_to_hub(hub, &mut targets, net);
        }
        // The caller uses this only to send waiting announcements early, in the packets of these pushes.
        let goes_to_all = header.private.is_none() && net.directory.routing_grid.rows <= 1;
        self.seeder.start(&push.envelope, &mut targets, net);
        if !is_awaited {
            self.defer_where_full(&mut targets, &push, tables, net);
        }
        self.push_to(&targets, push, tables, net);
        self.seeder.hand_out_first(id, &mut self.server, tables, net);
        goes_to_all
    }

    /// Relays a verified incoming transaction once, if this peer is a head for it or was asked to reach other
    /// sites.
    pub(crate) fn relay(&mut self, id: &TxId, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        let Some(incoming) = tables.intake.get(id).filter(|incoming| incoming.push.is_relayed()) else {
            return;
        };
        let is_large = incoming.push.envelope.header().body_bytes > PUSH_BODY_BYTES_MAX as u64;
        let body = match &incoming.verified {
            VerifiedPart::Whole(body, _) => Some(body.clone()),
            VerifiedPart::Header if is_large => None,
            VerifiedPart::Header | VerifiedPart::Nothing | VerifiedPart::Erased => return,
        };
        if tables.seen.mark_relayed(id) {
            let holders = incoming.holders.clone();
            let hops = incoming.push.hops.saturating_add(1);
            let push = Push { body, hops, ..incoming.push.clone() };
            self.pass_on(push, &holders, tables, net);
        }
    }

    /// Pushes a small transaction that has come over a shortcut on to the other shortcuts, if the grid seems
    /// not to deliver it. A hop then takes a quarter of the time that an announcement and a fetch would.
    pub(crate) fn flood_shortcuts(
        &mut self,
        stored: &Incoming,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let Incoming { push, from, holders, .. } = stored;
        let is_from_shortcut = || net.links.shortcuts().any(|session| session.peer.id == *from);
        // A push with `head` set is not flooded: this peer is then a head, and `relay` passes it on.
        if push.body.is_none() || push.head || !is_from_shortcut() {
            return;
        }
        // If all rows are merged into one, that row still has a head. Only the origin's own push (hop 1)
        // should then come over a shortcut before the head's push, so any other copy that comes first shows
        // that the head is late. With several rows, the peers of other rows cover for a late head.
        let is_head_late = push.hops != 1 && net.directory.routing_grid.len() <= 1;
        // A peer that is cut off has no link to a dialable peer, and so none to a head.
        if is_head_late || net.links.is_cut_off() {
            let links = shortcut_links(push.envelope.header(), holders, net.links, net.ctx);
            let targets: Vec<Target> = links.into_iter().map(|link| Target::plain(link, 1)).collect();
            // A requested transaction has hop 0. It counts as hop 1 here, so that the copies are not taken
            // for the origin's own push.
            let hops = push.hops.max(1).saturating_add(1);
            self.push_to(&targets, Push { hops, ..push.clone() }, tables, net);
        }
    }

    /// Relays a received push as its sender asked: to this peer's row or site if `push.head` is set, and to
    /// the sites in `push.onward`. `push.rows` is the row count that the sender used.
    pub(crate) fn pass_on(
        &mut self,
        push: Push,
        holders: &[PeerId],
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let id = push.envelope.id();
        let header = push.envelope.header();
        let heads = tables.misses.heads();
        let mut targets = if push.head { head_targets(&push, holders, heads, net) } else { Vec::new() };
        if !push.onward.is_empty() {
            let mut foreign = foreign_neighbours(header, net.links, net.ctx);
            foreign.retain(|to| push.onward.contains(&to.site) && !holders.contains(&to.peer));
            targets.extend(site_heads::to_sites(&id, heads, &foreign));
        }
        self.defer_where_full(&mut targets, &push, tables, net);
        self.push_to(&targets, push, tables, net);
    }

    /// Defers the push on each link whose connection has no room: queues it in the link's backlog, and
    /// removes the link from `targets`. A push that asks its receiver to relay it to further sites (`onward`)
    /// is never deferred.
    fn defer_where_full(
        &mut self,
        targets: &mut Vec<Target>,
        push: &Push,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) {
        let header = push.envelope.header();
        // A large body is not deferred, because its chunks wait for the link's send window anyway.
        if header.body_bytes > PUSH_BODY_BYTES_MAX as u64 {
            return;
        }
        targets.retain(|&Target { link, head, rows, ref onward }| {
            let Some(session) =
                net.links.get_mut(link).filter(|session| session.must_defer(header) && onward.is_empty())
            else {
                return true;
            };
            // The remote peer must acknowledge the frames that fill the connection.
            session.expect_answer(net.ctx.now.time, AckTiming::Soon);
            let deferred = DeferredPush { id: push.envelope.id(), rows, head, hops: push.hops };
            let had_room = session.bulk.backlog.defer(deferred, header.register_id());
            if !had_room {
                net.ctx.signal(Signal::PushesDropped { peer: session.peer.id });
            }
            self.server.send_bulk(link, tables, net);
            false
        });
    }

    /// Sends a push to each target. A large body is left out; if it has few chunks, they follow the push,
    /// except under high loss.
    fn push_to(&mut self, targets: &[Target], push: Push, tables: &mut Tables<'_>, net: &mut Network<'_>) {
        let reference = tables.digests.reference_to(&push.envelope, net);
        let body = push.body.filter(|body| body.len() <= PUSH_BODY_BYTES_MAX);
        // Under high loss each push goes to several heads, so chunks are then sent only on request.
        let pushes_chunks =
            body.is_none() && push.envelope.header().has_few_chunks() && !tables.misses.is_lossy();
        let id = push.envelope.id();
        // The chunks of a body that a swarm spreads may follow without a request. `chunks_follow` is set for
        // pushed and for offered chunks alike: `chunk_delivery` tells them apart by the number of chunks.
        let is_offered = self.seeder.is_seeding(&id) || tables.bodies.has_swarm(&id);
        // Links with the same route share the copy that their sessions keep.
        let mut push = Arc::new(Push { body, chunks_follow: pushes_chunks || is_offered, ..push });
        // In sparse mode, which this peer uses while it sees no loss, a small transaction is relayed within
        // the site without asking for acknowledgements.
        let skips_acks = push.hops > 1
            && push.body.is_some()
            && uses_sparse_mode(push.envelope.header(), tables.misses, net);
        for Target { link, head, rows, onward } in targets.iter().cloned() {
            if (push.rows, push.head, &push.onward) != (rows, head, &onward) {
                let routed = Arc::make_mut(&mut push);
                routed.rows = rows;
                routed.head = head;
                routed.onward = onward;
            }
            if skips_acks && !leads_to_other_site(link, net) {
                relay_unnumbered(link, Push::clone(&push), reference.as_ref(), net);
                continue;
            }
            send_push(link, Arc::clone(&push), reference.as_ref(), Attempt::First, net);
            if pushes_chunks {
                // The chunks belong to a push, so they are sent before bulk data.
                let all_chunks = 0..push.envelope.header().chunk_count();
                self.server.serve_chunks(link, id, all_chunks, Lane::Live, tables, net);
            }
        }
    }

    /// Replaces the heads that have not acknowledged a push in time, and continues bulk transfers. Returns
    /// the pushes that a hub was to spread and has not acknowledged, each with the link to that hub.
    pub(crate) fn handle_overdue(
        &mut self,
        tables: &mut Tables<'_>,
        net: &mut Network<'_>,
    ) -> Vec<(LinkId, Arc<Push>)> {
        let mut unspread = Vec::new();
        for link in net.links.ids() {
            let Some(session) = net.links.get_mut(link) else { continue };
            let overdue = session.overdue(net.ctx.now.time);
            net.ctx.wake_at(Timer::Unacknowledged, overdue.next);
            if overdue.needs_ping {
                let again_at = net.links.ping_for_timeout(link, net.ctx);
                net.ctx.wake_at(Timer::Unacknowledged, again_at);
            }
            // The remote peer was to relay these pushes and has not acknowledged them, so another peer is
            // asked to.
            for push in overdue.to_substitute {
                if net.links.get(link).is_some_and(|session| is_left_to_hub(&push, session, net.ctx)) {
                    unspread.push((link, Arc::clone(&push)));
                    // In the origin's own site only a hub relays a private transaction, so no other head is
                    // asked.
                    if push.envelope.header().private.is_some() {
                        continue;
                    }
                }
                let candidates = substitute_candidates(link, &push, net);
                if let Some(other) = targets::another_head(&push.envelope.id(), &candidates, link) {
                    send_push(other, push, None, Attempt::Substitute, net);
                }
            }
            net.links.recount_bulk(link);
            self.server.send_bulk(link, tables, net);
        }
        unspread
    }
}

/// Replaces the targets that a hub serves by that hub, which is asked to spread the transaction. If the hub
/// serves none of them, they stay as they are.
fn leave_to_hub(hub: &Session, targets: &mut Vec<Target>, net: &Network<'_>) {
    let is_served = |target: &Target| {
        net.links.get(target.link).is_some_and(|session| is_served_by(session, &hub.peer.id))
    };
    if !targets.iter().any(is_served) {
        return;
    }
    targets.retain(|target| target.link != hub.link && !is_served(target));
    // The hub chooses the heads, so the remaining targets need not relay.
    for target in targets.iter_mut() {
        target.head = false;
    }
    targets.push(Target::head(hub.link, 1));
}

fn leads_to_other_site(link: LinkId, net: &Network<'_>) -> bool {
    net.ctx.sites.is_split()
        && net.links.get(link).is_some_and(|session| net.ctx.sites.is_foreign(session.location))
}

/// The targets in this peer's grid, if this peer is the first there to send the transaction: as its origin,
/// or as the head of the site. `heads`: the mean number of heads for each row.
fn grid_targets(id: &TxId, heads: f64, local: &[Neighbour], net: &Network<'_>) -> Vec<Target> {
    let me = &net.ctx.me;
    let reachable = !net.ctx.config.advertise.is_empty();
    let grid = &net.directory.routing_grid;
    targets::from_origin(&targets::Origin { me, reachable, grid, heads }, id, local)
}

/// The targets of the origin for a transaction of an open register. Other sites come first, because the
/// transaction takes longest to reach them.
fn open_targets(envelope: &Envelope, heads: f64, net: &Network<'_>) -> Vec<Target> {
    let id = envelope.id();
    let header = envelope.header();
    let local = neighbours(header, net.links, net.ctx);
    let foreign = foreign_neighbours(header, net.links, net.ctx);
    let mut targets = site_heads::to_sites(&id, heads, &foreign);
    targets.extend(grid_targets(&id, heads, &local, net));
    // If this peer has no live link to some sites, another peer is asked to push to them.
    site_heads::delegate(&id, &net.ctx.sites, &local, &foreign, &mut targets);
    for link in shortcut_links(header, &[], net.links, net.ctx) {
        if targets.iter().all(|target| target.link != link) {
            targets.push(Target::plain(link, 1));
        }
    }
    targets
}

/// The targets of the origin for a transaction of a private register: the members in its own site, and one
/// member in each other site.
fn member_targets(envelope: &Envelope, net: &Network<'_>) -> Vec<Target> {
    let is_foreign = |session: &&Session| net.ctx.sites.is_foreign(session.location);
    let (foreign, local): (Vec<_>, Vec<_>) =
        member_links(envelope.header(), net.links, net.ctx).into_iter().partition(is_foreign);
    // A link through a relay counts as not reachable, which makes it the last choice.
    let to_neighbour = |session: &&Session| {
        let to = Neighbour::of(session, net.ctx);
        Neighbour { reachable: to.reachable && session.transport != TransportKind::Relayed, ..to }
    };
    // `1.0`: one head in each site.
    let mut targets =
        site_heads::to_sites(&envelope.id(), 1.0, &foreign.iter().map(to_neighbour).collect::<Vec<_>>());
    targets.extend(local.iter().map(|session| Target::plain(session.link, 1)));
    targets
}

/// The targets of a head: its row, or its whole site if the transaction comes from another site or from a
/// client.
fn head_targets(push: &Push, holders: &[PeerId], heads: f64, net: &Network<'_>) -> Vec<Target> {
    let id = push.envelope.id();
    let header = push.envelope.header();
    let grid = &net.directory.routing_grid;
    if header.private.is_some() {
        let lacks = |session: &&Session| {
            !net.ctx.sites.is_foreign(session.location) && !holders.contains(&session.peer.id)
        };
        let members = member_links(header, net.links, net.ctx).into_iter().filter(lacks);
        return members.map(|session| Target::plain(session.link, 1)).collect();
    }
    let mut candidates = neighbours(header, net.links, net.ctx);
    // A push from another site or from a client has one row. This peer then spreads it in its own grid as an
    // origin would.
    let is_from_other_site =
        push.rows <= 1 && holders.iter().any(|peer| net.directory.is_foreign(peer, net.ctx));
    if is_from_other_site || is_from_client(push, net.links) {
        candidates.retain(|to| !holders.contains(&to.peer));
        return grid_targets(&id, heads, &candidates, net);
    }
    let sender_grid =
        if push.rows == grid.rows { grid.clone() } else { net.directory.grid_of(push.rows, net.ctx) };
    targets::from_head(&net.ctx.me, grid, &sender_grid, &id, &candidates, holders)
}

/// The peers that could relay `push` in place of the remote peer of `link`, which does not answer. They are
/// in the same site as that peer. A local peer that is to reach other sites must be exposed, that is,
/// dialable from there.
fn substitute_candidates(link: LinkId, push: &Push, net: &Network<'_>) -> Vec<Neighbour> {
    let header = push.envelope.header();
    let Some(site) = net.links.get(link).and_then(|silent| net.ctx.sites.foreign(silent.location.site))
    else {
        let mut candidates = neighbours(header, net.links, net.ctx);
        candidates.retain(|to| push.onward.is_empty() || to.is_exposed);
        return candidates;
    };
    let mut foreign = foreign_neighbours(header, net.links, net.ctx);
    foreign.retain(|to| to.site == site.id);
    foreign
}

/// Whether a push goes to the peer that was chosen first, or to the head that replaces it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    /// A substitute is not replaced in turn.
    Substitute,
}

/// Sends a push, with the certificate by reference if the remote peer knows the certificate. The session
/// awaits the acknowledgement if the push may need repeating, or if that confirms a copy for the outbox.
fn send_push(
    link: LinkId,
    mut push: Arc<Push>,
    reference: Option<&Referring>,
    attempt: Attempt,
    net: &mut Network<'_>,
) {
    // The members or writers of a private register may have changed since the push was first sent.
    let header = push.envelope.header();
    if !net.ctx.registers.is_valid(header)
        || !net.links.get(link).is_some_and(|session| session.takes(header, net.ctx))
    {
        return;
    }
    // Of an erased transaction only the header is sent.
    if net.ctx.erasures.covers(&push.envelope) {
        let erased = Arc::make_mut(&mut push);
        erased.body = None;
        erased.chunks_follow = false;
    }
    // A peer that does not read offers, or is in another site, must request the chunks instead of waiting for
    // offers.
    if push.chunk_delivery() == ChunkDelivery::Offered {
        Arc::make_mut(&mut push).chunks_follow =
            net.links.get(link).is_some_and(|session| session.capabilities.reads_offers)
                && !leads_to_other_site(link, net);
    }
    let header = push.envelope.header();
    // In a grid, announcements soon cover for a push that is lost with its link or its head. Elsewhere, the
    // session keeps the push until it is acknowledged.
    let is_kept = net.directory.routing_grid.rows <= 1
        || header.private.is_some()
        || !push.onward.is_empty()
        || leads_to_other_site(link, net);
    let own_id = (header.origin == net.ctx.me).then(|| push.envelope.id());
    // Only the acknowledgement of a push with a body shows that the remote peer stores the transaction.
    let is_own_with_body = own_id.is_some() && push.body.is_some();
    let envelope = carried_on(link, &push.envelope, reference, net.links, net.ctx);
    net.links.send(link, SendPriority::Push, Message::Push(Push::clone(&push).with(envelope)), net.ctx);
    let Some(session) = net.links.get_mut(link) else { return };
    // No announcement covers for a push that is lost between a hub and its client.
    let is_kept = is_kept || session.hubs.joins_client_and_hub;
    session.expect_answer(net.ctx.now.time, AckTiming::Soon);
    session.transactions.last_pushed_own = own_id.or(session.transactions.last_pushed_own);
    if is_kept || is_own_with_body {
        let bytes = server::push_bytes(&push.envelope, push.body.as_ref());
        let content = Some((push.envelope.id(), None));
        let has_substitute = is_kept && push.is_relayed() && attempt == Attempt::First;
        let frame = SentFrame {
            bytes,
            is_bulk: false,
            content,
            push: is_kept.then_some(push),
            has_substitute,
            is_own: is_own_with_body,
        };
        net.ctx.wake_at(Timer::Unacknowledged, session.watch(frame, net.ctx.now.time));
    }
}

/// Relays a push in the grid without asking for an acknowledgement, which would only be a sign of life.
fn relay_unnumbered(link: LinkId, push: Push, reference: Option<&Referring>, net: &mut Network<'_>) {
    let envelope = carried_on(link, &push.envelope, reference, net.links, net.ctx);
    net.links.send_unnumbered(link, SendPriority::Push, Message::Push(push.with(envelope)), net.ctx);
}

/// Retries a transaction of the outbox. It goes directly to a few linked peers, which are not asked to relay
/// it.
pub(crate) fn push_again(envelope: Arc<Envelope>, body: Option<Payload>, net: &mut Network<'_>) {
    // No receiver relays this push, so `rows` routes nothing. It only reports this peer's row count.
    let rows = net.directory.wanted_grid.rows;
    let push = Arc::new(Push::plain(envelope, body, rows, 1));
    let sessions = net.links.active().filter(|session| session.takes(push.envelope.header(), net.ctx));
    let links = sessions.map(|session| session.link);
    for link in links.take(RETRY_LINKS_MAX).collect::<Vec<_>>() {
        send_push(link, Arc::clone(&push), None, Attempt::First, net);
    }
}

/// Replaces link `old` by `new`, and resends the pushes that `old` has not acknowledged.
pub(crate) fn replace_link(old: LinkId, new: LinkId, net: &mut Network<'_>) {
    let pushes = net.links.get_mut(old).map_or_default(Session::unacknowledged);
    net.links.retire(old, GoodbyeReason::Duplicate, net.ctx);
    for push in pushes {
        send_push(new, Arc::new(push), None, Attempt::First, net);
    }
}
