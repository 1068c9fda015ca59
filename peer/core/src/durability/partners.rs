//! Chooses the linked peers that this peer asks whether they hold its transactions.

use rand::seq::IndexedRandom;

use crate::context::Context;
use crate::data::register::OpenRegisters;
use crate::links::{Links, Session};

/// Picks a random active link for which `is_eligible` is true, preferring links whose peers respond.
pub(super) fn choose_link<'a>(
    is_eligible: impl Fn(&Session, &Context) -> bool,
    links: &'a Links,
    ctx: &mut Context,
) -> Option<&'a Session> {
    let now = ctx.now.time;
    let interval = ctx.config.discovery.heartbeat_interval;
    let eligible = links.active().filter(|session| is_eligible(session, ctx));
    let (responsive, silent): (Vec<_>, Vec<_>) =
        eligible.partition(|session| !session.is_suspect(now, interval));
    let candidates = if responsive.is_empty() { silent } else { responsive };
    candidates.choose(&mut ctx.rng).copied()
}

/// Whether the remote peer holds every open register that this one holds.
pub(super) fn holds_all_open(session: &Session, ctx: &Context) -> bool {
    match &ctx.config.holds {
        OpenRegisters::All => !session.capabilities.holds.is_partial(),
        ours @ OpenRegisters::Chosen(ids) => {
            ours.shared_with(&session.capabilities.holds).is_some_and(|shared| shared.len() == ids.len())
        }
    }
}
