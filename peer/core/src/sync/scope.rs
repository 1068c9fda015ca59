//! Decides which registers a round compares (its *scope*), and picks the peers for rounds.
//!
//! The scope is all open registers (`Open`), the open registers that both peers hold if one holds only some
//! (`Chosen`), or the private registers of which both are members (`Private`).

use std::time::Duration;

use rand::seq::IndexedRandom;

use super::agreement::SKIPPED_MAX;
use super::round::Round;
use crate::context::Context;
use crate::data::register::{RegisterId, RegisterKind, Scope, Selection};
use crate::event::{RangeDetail, RangeView};
use crate::links::hubs::{is_served_by, list_hub_links};
use crate::links::{Links, Session};
use crate::message::{SyncContent, SyncRange};
use crate::network::grid;
use crate::types::{PeerId, TxId, WallTime};

/// Most peers with which private registers are compared in one sync interval. If they do not cover all
/// registers, later intervals do.
const CO_MEMBERS_MAX: usize = 16;
/// After a private register changes, this many periodic rounds run before any may be skipped. Guess: enough
/// to repair a few lost frames.
const QUIET_INTERVALS_MIN: u32 = 3;
/// For how many sync intervals a comparison of quiet private registers stays valid, if a hub serves both
/// peers and is a member too. Each of the two peers compares with the hub more often, so their own comparison
/// only guards against a faulty hub. Guess: a quarter of an hour.
const SERVED_INTERVALS: u32 = 90;
/// The same between a hub and a peer on a thin line, if the two are the only members. Each then keeps its
/// transactions in its outbox until the other has them. Guess: two minutes.
const PAIR_INTERVALS: u32 = 12;
/// With more links than this, `random_partner` first tries one random link, which usually fits and saves a
/// scan of all sessions. Guess.
const LINKS_SCANNED_MAX: usize = 128;

/// The scope of a round with this peer, and its registers unless it is [`Scope::Open`]. `None`: there is
/// nothing to compare.
pub(super) fn shared_with(
    session: &Session,
    kind: RegisterKind,
    ctx: &Context,
) -> Option<(Scope, Vec<RegisterId>)> {
    let (scope, registers) = if kind == RegisterKind::Private {
        (Scope::Private, session.shared_registers(ctx))
    } else if let Some(chosen) = ctx.config.holds.shared_with(&session.capabilities.holds) {
        (Scope::Chosen, chosen)
    } else {
        return Some((Scope::Open, Vec::new()));
    };
    (!registers.is_empty()).then_some((scope, registers))
}

/// What this peer sends as its floor in a round of this scope. For private registers that is the current
/// time, from which each register's own floor is computed.
pub(super) fn floor(scope: Scope, ctx: &Context) -> WallTime {
    if scope == Scope::Private { ctx.now.wall } else { ctx.open_floor() }
}

/// The age above which rounds with this peer leave private transactions out: the shorter
/// `retention.privateAge` of the two peers. `None` until the remote peer's record is known.
pub(super) fn age_max(session: &Session, ctx: &Context) -> Option<Duration> {
    let theirs = session.holder.keeping?;
    theirs.private_age.into_iter().chain(ctx.config.keeping().private_age).min()
}

/// Whether the remote peer is still a member of all private registers of a round.
pub(super) fn is_allowed(round: &Round, ctx: &Context) -> bool {
    round.scope != Scope::Private
        || round.registers.iter().all(|id| ctx.registers.may_disclose(Some(*id), &round.peer))
}

/// The registers that a round's store queries cover, each with its floor; `None` for all open registers.
/// `floor` is the higher of the two peers' results of [`floor()`]. For `age_max`, see [`age_max()`].
pub(super) fn selection(
    scope: Scope,
    registers: &[RegisterId],
    floor: WallTime,
    age_max: Option<Duration>,
    ctx: &Context,
) -> Option<Selection> {
    let is_open = scope == Scope::Chosen;
    let floor_of = |id: &RegisterId| {
        let private = ctx.registers.get(id).filter(|_| !is_open);
        (*id, private.map_or(floor, |register| register.retention.compared_from(floor, age_max)))
    };
    (scope != Scope::Open).then(|| Selection { is_open, registers: registers.iter().map(floor_of).collect() })
}

/// Removes erased transactions from the store's `views` if the remote peer lacks them and cannot store their
/// headers, because it refuses the erasure. Otherwise, it would request those transactions in every round,
/// they would fill the lists, and a drain would wait for it to hold them.
///
/// Returns whether the store must be queried again. If the store has listed only the first ids of a range,
/// and hiding leaves none of them to offer, the range is moved to begin after those ids.
pub(super) fn hide_erased(
    ranges: &mut [SyncRange],
    views: &mut [RangeView],
    round: &Round,
    session: &Session,
    ctx: &Context,
) -> bool {
    if !round.is_private() {
        return false;
    }
    let mut has_moved_range = false;
    for (SyncRange { lower, upper, content }, view) in ranges.iter_mut().zip(views) {
        // An erasure applies only in its own register, and a list does not say which register an id belongs
        // to. If the range spans several registers, the register is looked up in `undeliverable`. That table
        // has an id only after a peer has requested it once and could not store it.
        let mut covered = round.registers.iter().filter(|id| (lower.register..=upper.register).contains(*id));
        let only_register = covered.next().copied().filter(|_| covered.next().is_none());
        let is_hidden = |id: &TxId| {
            let Some(register) = only_register.or_else(|| ctx.erasures.undeliverable.get(id).copied()) else {
                return false;
            };
            session.registers.refuses_header(register, id, ctx.now.time)
        };
        let theirs = if let SyncContent::Ids(ids) = content { ids } else { &mut Vec::new() };
        match &mut view.detail {
            RangeDetail::First { ids, until }
                if ids.iter().any(is_hidden) && ids.iter().all(|id| is_hidden(id) || theirs.contains(id)) =>
            {
                theirs.retain(|id| !ids.contains(id));
                *lower = *until;
                has_moved_range = true;
            }
            RangeDetail::First { ids, .. } | RangeDetail::Ids(ids) => {
                ids.retain(|id| !is_hidden(id) || theirs.contains(id));
            }
            RangeDetail::Parts(_) => {}
        }
    }
    has_moved_range
}

/// Whether the remote peer of this link is as good a partner as any: it holds all open registers, or no
/// linked peer does.
pub(super) fn is_best_partner(session: &Session, links: &Links) -> bool {
    !session.capabilities.holds.is_partial()
        || links.active().all(|other| other.capabilities.holds.is_partial())
}

/// A random linked peer to compare open registers with. Prefers peers that hold all open registers. Among
/// those, prefers peers of another site if `is_foreign`, and of this site otherwise.
pub(super) fn random_partner(is_foreign: bool, links: &Links, ctx: &mut Context) -> Option<PeerId> {
    if links.linked() > LINKS_SCANNED_MAX
        && let Some(session) =
            links.active_links().choose(&mut ctx.rng).and_then(|(_, link)| links.get(*link))
        && shared_with(session, RegisterKind::Open, ctx).is_some()
        && !session.capabilities.holds.is_partial()
        && ctx.sites.is_foreign(session.location) == is_foreign
    {
        return Some(session.peer.id);
    }
    let (partial, full): (Vec<&Session>, Vec<&Session>) = links
        .active()
        .filter(|session| shared_with(session, RegisterKind::Open, ctx).is_some())
        .partition(|session| session.capabilities.holds.is_partial());
    let candidates = if full.is_empty() { partial } else { full };
    let (wanted, others): (Vec<&Session>, Vec<&Session>) =
        candidates.into_iter().partition(|session| ctx.sites.is_foreign(session.location) == is_foreign);
    let best = if wanted.is_empty() { others } else { wanted };
    best.choose(&mut ctx.rng).map(|session| session.peer.id)
}

/// Whether the periodic comparison of private registers with this peer can be skipped: a recent one found
/// nothing missing, and the registers are *quiet*. A quiet register has caught up, has no pending removal,
/// and has long had no change that another member may have missed.
pub(super) fn is_settled(session: &Session, links: &Links, ctx: &Context) -> bool {
    let shared = session.shared_registers(ctx);
    let intervals = count_settled_intervals(session, &shared, links, ctx);
    let is_recent = |at| ctx.now.time.since(at) < ctx.config.sync_interval * intervals;
    let is_quiet = |id| {
        ctx.registers.get(&id).is_some_and(|register| {
            register.quiet_intervals > QUIET_INTERVALS_MIN
                && register.is_caught_up
                && register.reports.is_empty()
        })
    };
    session.registers.compared_at.is_some_and(is_recent)
        && session.registers.refused.is_empty()
        && shared.into_iter().all(is_quiet)
}

/// For how many sync intervals a comparison of the `shared` private registers stays valid. Comparisons over a
/// thin line stay valid longer.
fn count_settled_intervals(session: &Session, shared: &[RegisterId], links: &Links, ctx: &Context) -> u32 {
    let is_pair = |id: &RegisterId| ctx.registers.get(id).is_some_and(|register| register.members.len() == 2);
    let is_common_hub = |hub: &Session| {
        is_served_by(session, &hub.peer.id) && shared.iter().all(|id| hub.may_know(Some(*id), ctx))
    };
    if session.hubs.joins_client_and_hub {
        if shared.iter().all(is_pair) { PAIR_INTERVALS } else { SKIPPED_MAX }
    } else if list_hub_links(links, ctx).any(is_common_hub) {
        SERVED_INTERVALS
    } else {
        SKIPPED_MAX
    }
}

/// Chooses linked peers so that they include a member of each private register, as far as `CO_MEMBERS_MAX`
/// allows. The peer that has waited longest is always among them, because it may be the only one that has a
/// transaction or a declaration.
pub(super) fn next_co_members(links: &mut Links, ctx: &Context) -> Vec<PeerId> {
    // Sorts first the peer that was chosen longest ago.
    let wait_order = |peer: &PeerId| {
        let session = links.active_link_to(peer)?;
        // The preference differs from peer to peer, so that they do not all begin with the same member.
        Some((
            session.registers.chosen_at.unwrap_or(session.since.time),
            grid::preference(&ctx.me, peer),
            *peer,
        ))
    };
    // Each distinct list of members has one candidate, which is needed unless a chosen peer is on that list.
    let member_lists = ctx.registers.holder_sets();
    let mut candidates: Vec<_> = member_lists
        .filter_map(|members| Some((members.iter().filter_map(wait_order).min()?, members)))
        .collect();
    candidates.sort_unstable_by_key(|(order, _)| *order);
    let mut chosen: Vec<PeerId> = Vec::new();
    for ((.., peer), members) in candidates {
        if chosen.len() < CO_MEMBERS_MAX && !chosen.iter().any(|peer| members.binary_search(peer).is_ok()) {
            chosen.push(peer);
        }
    }
    for peer in &chosen {
        if let Some(session) = links.active_link_to_mut(peer) {
            session.registers.chosen_at = Some(ctx.now.time);
        }
    }
    chosen
}
