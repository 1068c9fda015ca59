//! Gathers the facts about another peer that decide whether its copies of transactions count, and passes them
//! to `RetentionWindow::counts_as_copy`, which has the rule.
//!
//! A copy that *counts* proves that the transaction is delivered, so that this peer need not keep it. Only
//! the copies at a destination count, so the other peer must be durable and not draining, and no remembered
//! peer may outrank it. For example, an office that keeps a register for longer than this till outranks the
//! till next door. A copy at any other peer with durable storage is only a *second copy*.
//!
//! Throughout, the argument `private` names a private register, and `None` stands for all open registers.

use std::time::Duration;

use super::holders::Holder;
use crate::clock_trust::TimeBounds;
use crate::context::Context;
use crate::data::register::RegisterId;
use crate::links::{Links, Session};
use crate::retention::{CopyHolder, CopyValue, HolderRank, KnownHolder};
use crate::types::{PeerId, WallTime};

/// Judges the copies that one other peer holds. It keeps the current time, so it is valid only while one
/// input is handled.
#[derive(Debug)]
pub(super) struct CopyJudge<'a> {
    pub(super) holder: Holder,
    /// The link to the other peer, unless it has just ended.
    session: Option<&'a Session>,
    /// The earliest and the latest that the true time may be.
    time: TimeBounds,
}

impl<'a> CopyJudge<'a> {
    /// The judge for the copies at `peer`, which need not be linked any more.
    pub(super) fn new(peer: &PeerId, links: &'a Links, ctx: &Context) -> Self {
        let session = links.active_link_to(peer);
        let apart = session.map_or_default(|session| session.apart);
        // This runs for every acknowledgement, so the linked peers' clocks are consulted only if an age limit
        // may apply: that of the open registers, or that of a private register.
        let time = if ctx.config.retention.age.is_none() && ctx.registers.is_empty() {
            TimeBounds::new(ctx.now.wall, ctx.now.wall, Duration::ZERO)
        } else {
            links.clocks(ctx.now).refresh_latest(ctx.time_bounds())
        };
        // A *node* is a machine. A holder that is neither linked nor remembered may have run on this peer's.
        let may_share_node = match session.map(|session| &session.holder).or_else(|| ctx.holders.get(peer)) {
            Some(known) => ctx.holders.shares_node(known),
            None => true,
        };
        let is_lost_with_node = may_share_node && ctx.holders.spans_nodes();
        Self { holder: Holder { peer: *peer, apart, is_lost_with_node }, session, time }
    }

    /// The value of one copy. `published` is the publication time, if the transaction waits in the outbox.
    pub(super) fn judge(
        &self,
        private: Option<RegisterId>,
        published: Option<WallTime>,
        ctx: &Context,
    ) -> CopyValue {
        let holder = describe_holder(&self.holder.peer, self.session, private, ctx);
        ctx.retention_window(private).counts_as_copy(holder, published, &self.time)
    }
}

/// Whether a linked peer's copies are at least second copies, so that it is worth asking what it holds.
pub(super) fn is_worth_asking(session: &Session, private: Option<RegisterId>, ctx: &Context) -> bool {
    judge_linked(session, private, ctx).is_second_copy()
}

pub(super) fn is_destination(session: &Session, private: Option<RegisterId>, ctx: &Context) -> bool {
    judge_linked(session, private, ctx) == CopyValue::Counts
}

/// Whether a linked member keeps a private register for less time than this peer, and so cannot take it over.
pub(super) fn keeps_shorter(session: &Session, id: RegisterId, ctx: &Context) -> bool {
    let declared = ctx.registers.get(&id).and_then(|register| register.retention.age);
    let own_age = ctx.config.keeping().shortened_age(declared);
    let age = session.holder.keeping.and_then(|keeping| keeping.shortened_age(declared));
    age.is_some_and(|age| own_age.is_none_or(|own_age| age < own_age))
}

/// The remembered peers that outrank all others in a register, whether or not they are linked. Empty if this
/// peer prefers no holder to another.
pub(super) fn list_best_holders(private: Option<RegisterId>, ctx: &Context) -> Vec<(PeerId, &KnownHolder)> {
    let best = rank_candidates(private, ctx).map(|(_, _, rank)| rank).max();
    let best_holders = rank_candidates(private, ctx).filter(|(_, _, rank)| Some(*rank) == best);
    best_holders.map(|(peer, holder, _)| (peer, holder)).collect()
}

/// The remembered peers that can be expected to confirm the transactions of a register, each with its rank.
/// A draining peer is among them, because it will either resume or leave.
fn rank_candidates(
    private: Option<RegisterId>,
    ctx: &Context,
) -> impl Iterator<Item = (PeerId, &KnownHolder, HolderRank)> {
    let stores_register = move |peer: &PeerId, holder: &KnownHolder| match private {
        None => !holder.is_partial,
        Some(id) => {
            ctx.registers.may_disclose(private, peer) && !ctx.erasures.confirmation_of(&id, peer).has_left()
        }
    };
    let staying = ctx.holders.iter().filter(|(peer, _)| !ctx.holders.leaving.contains(peer));
    staying
        .filter(move |(peer, holder)| !holder.is_volatile && stores_register(peer, holder))
        .map(move |(peer, holder)| (*peer, holder, ctx.holders.rank(holder, private)))
}

fn judge_linked(session: &Session, private: Option<RegisterId>, ctx: &Context) -> CopyValue {
    if !session.may_know(private, ctx) {
        return CopyValue::Ignored;
    }
    let holder = describe_holder(&session.peer.id, Some(session), private, ctx);
    // Without a publication time, the answer does not depend on the time.
    ctx.retention_window(private).counts_as_copy(holder, None, &TimeBounds::default())
}

/// A peer whose link has just ended is assumed to be durable. If it is not remembered either, every
/// remembered peer outranks it.
fn describe_holder(
    peer: &PeerId,
    session: Option<&Session>,
    private: Option<RegisterId>,
    ctx: &Context,
) -> CopyHolder {
    let known = session.map(|session| &session.holder).or_else(|| ctx.holders.get(peer));
    let is_outranked = !ctx.holders.is_empty() && {
        let rank = known.map(|known| ctx.holders.rank(known, private));
        rank_candidates(private, ctx).any(|(_, _, other)| Some(other) > rank)
    };
    CopyHolder {
        is_durable: session.is_none_or(|session| session.capabilities.keeps),
        shares_register: ctx.registers.may_disclose(private, peer),
        is_draining: known.is_some_and(KnownHolder::is_draining),
        is_outranked,
    }
}
