//! Follows the transactions that another peer has copied, but that have not reached a destination. For
//! example, the till next door has a sale, but the office does not yet. Such transactions stay in the outbox,
//! so retention does not delete them.
//!
//! `find_linked` checks whether a destination is linked, and the other functions explain the wait to the
//! user. The argument `private` names a private register, and `None` stands for all open registers.

use std::time::Duration;

use sorcha_text::peer_name;

use super::copies::{is_destination, list_best_holders};
use super::outbox::Outbox;
use crate::context::{Context, Signal};
use crate::data::register::RegisterId;
use crate::links::Links;
use crate::retention::Distance;
use crate::types::PeerId;
use crate::view::DeliveryWait;

/// Most peers that a message names.
const NAMED_MAX: usize = 3;

/// Tells the outbox which of the waiting registers have a linked destination, because the outbox asks about
/// their transactions only then.
///
/// If a register waits for a peer with a longer retention, also requests a link to that peer. In a large
/// network, the two peers might otherwise never link.
pub(super) fn find_linked(outbox: &mut Outbox, links: &Links, ctx: &mut Context) {
    let (linked, unlinked): (Vec<_>, Vec<_>) = outbox
        .list_copied()
        .map(|copied| copied.private)
        .partition(|private| has_linked_destination(*private, links, ctx));
    outbox.with_destination = linked.into_iter().collect();
    let mut wanted: Vec<PeerId> = Vec::new();
    for private in unlinked {
        let best = list_best_holders(private, ctx).into_iter();
        let longer = best.filter(|(_, holder)| ctx.holders.rank(holder, private).keeps_longer);
        wanted.extend(longer.map(|(peer, _)| peer));
    }
    if !wanted.is_empty() {
        wanted.sort_unstable();
        wanted.dedup();
        ctx.signal(Signal::DestinationsWanted(wanted));
    }
}

fn has_linked_destination(private: Option<RegisterId>, links: &Links, ctx: &Context) -> bool {
    links.active().any(|session| is_destination(session, private, ctx))
}

/// What waits for a destination, for display: the open registers first, then each private register.
pub(crate) fn view_waits(outbox: &Outbox, links: &Links, ctx: &Context) -> Vec<DeliveryWait> {
    let now = ctx.now;
    let waits = outbox.list_copied().map(|copied| {
        let register = copied.private.and_then(|id| ctx.registers.get(&id));
        let age_ms = now.wall.as_unix_ms().saturating_sub(copied.oldest.as_unix_ms());
        DeliveryWait {
            private: register.map(|register| register.name.to_string()),
            transactions: copied.count,
            age: Duration::from_millis(age_ms),
            is_past_retention: copied.oldest < ctx.retention_window(copied.private).cutoff(now.wall),
            peers: list_awaited(copied.private, ctx).take(NAMED_MAX).map(str::to_owned).collect(),
            is_linked: has_linked_destination(copied.private, links, ctx),
        }
    });
    waits.collect()
}

/// Says for the user why no linked peer is a destination of a register, although some store it.
pub(super) fn describe_wait(private: Option<RegisterId>, ctx: &Context) -> String {
    let names: Vec<&str> =
        list_awaited(private, ctx).take(NAMED_MAX).map(|uri| peer_name(uri, &ctx.uri)).collect();
    let register = private.and_then(|id| ctx.registers.get(&id));
    let what = register.map_or_else(
        || "the open transactions".to_owned(),
        |register| format!("the transactions of {}", register.name),
    );
    if names.is_empty() {
        format!("all linked peers that store {what} are draining too: resume one of them")
    } else {
        format!(
            "{what} must reach {}, because no linked peer that stays keeps them as safely: wait for that \
             peer, or remove it from the network if it is gone",
            names.join(" or ")
        )
    }
}

/// The URIs of the peers that a register waits for: the best holders, if they are safer than this peer in
/// some way. The peers that this peer has dialled outside its LAN (`is_uplink`) come first.
fn list_awaited(private: Option<RegisterId>, ctx: &Context) -> impl Iterator<Item = &str> {
    let mut best = list_best_holders(private, ctx);
    best.retain(|(_, holder)| {
        let keeps_longer = ctx.holders.rank(holder, private).keeps_longer;
        let is_beyond_line = ctx.holders.dials_out() && holder.distance == Distance::Outside;
        keeps_longer || is_beyond_line || ctx.holders.is_on_other_node(holder)
    });
    best.sort_by_key(|(_, holder)| !holder.is_uplink);
    best.into_iter().map(|(_, holder)| holder.uri.as_str())
}

/// Whether this peer can leave its LAN only by dialling out, and now has links only within that LAN.
pub(crate) fn is_confined_to_lan(links: &Links, ctx: &Context) -> bool {
    ctx.holders.dials_out()
        && links.linked() > 0
        && links.active().all(|session| session.holder.distance == Distance::Lan)
}
