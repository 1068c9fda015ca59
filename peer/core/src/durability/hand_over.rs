//! Runs a drain, which is done once peers that stay in the network hold all transactions of this peer.
//!
//! On each `Timer::Drain` the peer calls `advance`, then `plan`, which chooses the staying peers to run a
//! round with, and to ask about single ids. `view` reports the progress and what blocks it. The state is in
//! `drain.rs`.

use std::time::Duration;

use super::copies::{is_destination, is_worth_asking, keeps_shorter};
use super::destinations::describe_wait;
use super::drain::Drain;
use super::partners::{choose_link, holds_all_open};
use super::private_drain::PrivateDrain;
use crate::context::timers::Timer;
use crate::context::{Context, Phase};
use crate::data::register::{OpenRegisters, RegisterId, RegisterKind};
use crate::event::Event;
use crate::links::{Links, Session};
use crate::types::{LinkId, PeerId, TxId};
use crate::view::DrainView;

/// How often a drain checks its progress; a caller is waiting for it. Guess: a few round trips.
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between two reconciliation rounds of a drain, long enough for sent transactions to become durable
/// at the staying peer. Guess.
const DRAIN_ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds the number of peers that are asked about private registers at a time.
const MEMBERS_ASKED_MAX: usize = 8;

/// What a drain asks of a staying peer.
#[derive(Debug)]
pub(crate) struct HandOver {
    pub(crate) link: LinkId,
    pub(crate) peer: PeerId,
    /// The kind of registers that the round and the questions are about.
    pub(crate) kind: RegisterKind,
    /// A reconciliation round with this peer is due.
    pub(crate) wants_round: bool,
    /// The peer is asked whether it holds these transactions.
    pub(crate) questions: Vec<TxId>,
}

/// Whether the remote peer can take over this private register: it stays in the network, its copies count,
/// and it is a member that has not left the register and keeps it as long as this peer.
fn can_take_over(session: &Session, register: RegisterId, drain: &Drain, ctx: &Context) -> bool {
    drain.is_staying(&session.peer.id)
        && is_destination(session, Some(register), ctx)
        && !keeps_shorter(session, register, ctx)
        && !ctx.erasures.confirmation_of(&register, &session.peer.id).has_left()
}

/// Whether the remote peer can take over the open registers: it stays in the network, its copies count, and
/// it holds all that this peer holds.
fn can_take_over_open(session: &Session, drain: &Drain, ctx: &Context) -> bool {
    drain.is_staying(&session.peer.id) && is_destination(session, None, ctx) && holds_all_open(session, ctx)
}

/// Advances a drain, which begins once it `may_begin`: this peer's record announces the drain, and no
/// accepted submission is still in progress. Returns whether it is done and the other peers must now be told
/// to forget this peer.
pub(super) fn advance(drain: &mut Drain, may_begin: bool, ctx: &mut Context) -> bool {
    if drain.is_done() {
        if !std::mem::replace(&mut drain.is_reported, true) {
            ctx.event(Event::Drained);
        }
        return drain.leave && !ctx.lifecycle.has_left && ctx.lifecycle.phase == Phase::Running;
    }
    if may_begin {
        drain.begin(ctx.now.time);
        let held = ctx.registers.iter().filter(|(_, register)| register.has_transactions);
        let private =
            drain.private.get_or_insert_with(|| PrivateDrain::of(held.map(|(id, _)| *id).collect()));
        // Skip registers from which this peer was removed: their members accept nothing from it.
        private.registers.retain(|id| ctx.registers.get(id).is_some_and(|register| register.is_member));
        // A peer that is configured to hold no open register has none to hand over.
        if ctx.config.holds == OpenRegisters::chosen([]) {
            drain.skip_open();
        }
    }
    ctx.wake_in(Timer::Drain, DRAIN_CHECK_INTERVAL);
    false
}

/// Chooses the staying peers to ask now: one for the open registers, and a member of each private register
/// that is not handed over yet. One member may stand for several registers.
pub(super) fn plan(drain: &mut Drain, links: &Links, ctx: &mut Context) -> Vec<HandOver> {
    if ctx.lifecycle.phase != Phase::Running || drain.began.is_none() || drain.is_done() {
        return Vec::new();
    }
    let now = ctx.now.time;
    let wants_round = drain.opened.is_none_or(|at| now.since(at) >= DRAIN_ROUND_INTERVAL);
    let mut asked: Vec<HandOver> = Vec::new();
    if !drain.is_done_with_open()
        && let Some(Session { link, peer, .. }) =
            choose_link(|session, ctx| can_take_over_open(session, drain, ctx), links, ctx)
    {
        let questions = drain.questions();
        asked.push(HandOver { link: *link, peer: peer.id, kind: RegisterKind::Open, wants_round, questions });
    }
    for (private, id) in
        drain.private.iter().flat_map(|private| private.registers.iter().map(move |id| (private, *id)))
    {
        let is_asked = asked.iter().any(|request| {
            request.kind == RegisterKind::Private && ctx.registers.may_disclose(Some(id), &request.peer)
        });
        if !is_asked
            && asked.len() <= MEMBERS_ASKED_MAX
            && let Some(session) =
                choose_link(|session, ctx| can_take_over(session, id, drain, ctx), links, ctx)
        {
            let link = session.link;
            let peer = session.peer.id;
            let questions = private.questions(&peer, |id| session.may_know(Some(*id), ctx));
            asked.push(HandOver { link, peer, kind: RegisterKind::Private, wants_round, questions });
        }
    }
    if wants_round && !asked.is_empty() {
        drain.opened = Some(now);
    }
    asked
}

/// The progress of a drain. `outbox` is the number of transactions in the outbox.
pub(super) fn view(drain: &Drain, outbox: u64, links: &Links, ctx: &Context) -> DrainView {
    let drained = drain.is_done() && (!drain.leave || ctx.lifecycle.phase == Phase::Disconnected);
    // The drain counts a private register that it has not compared yet as one transaction. The outbox knows
    // how many of this peer's own transactions wait.
    let remaining = if drain.is_done() { 0 } else { drain.remaining().unwrap_or(ctx.store.held).max(outbox) };
    DrainView {
        drained,
        remaining,
        reason: if drained { String::new() } else { obstacle(drain, links, ctx) },
    }
}

/// Why a drain does not progress, in words for the user; empty if it progresses.
fn obstacle(drain: &Drain, links: &Links, ctx: &Context) -> String {
    let staying = || links.active().filter(|session| drain.is_staying(&session.peer.id));
    let mut registers = drain.private.iter().flat_map(|private| &private.registers);
    // The first private register that no linked peer can take over.
    let stranded = registers.find(|id| !staying().any(|session| can_take_over(session, **id, drain, ctx)));
    let reason = if drain.is_done() {
        "the other peers are being told that this peer is leaving"
    } else if staying().next().is_none() {
        "no staying peer is linked"
    } else if !staying().any(|session| session.capabilities.keeps) {
        "all staying peers that are linked have state.durable: false, so they do not count as holders"
    } else if drain.began.is_none() {
        "the drain is being announced, or submissions that were accepted before are still being made durable"
    } else if !drain.is_done_with_open() && !staying().any(|session| can_take_over_open(session, drain, ctx))
    {
        if staying().any(|session| is_worth_asking(session, None, ctx) && holds_all_open(session, ctx)) {
            return describe_wait(None, ctx);
        }
        "no staying peer that is linked holds all open registers of this one: see their registers.hold"
    } else if let Some((id, register)) = stranded.and_then(|id| Some((*id, ctx.registers.get(id)?))) {
        // Such a member stores the register, but is draining too, or a safer member is known.
        let is_passed_over =
            |session| is_worth_asking(session, Some(id), ctx) && !is_destination(session, Some(id), ctx);
        if staying().any(is_passed_over) {
            return describe_wait(Some(id), ctx);
        }
        let name = &register.name;
        if staying().any(|session| is_destination(session, Some(id), ctx) && keeps_shorter(session, id, ctx))
        {
            return format!(
                "the linked members of register {name} keep it for less time than this peer: start or add a \
                 member without retention.privateAge"
            );
        }
        return format!(
            "no staying member of register {name} with durable storage is linked: start or add one"
        );
    } else {
        ""
    };
    reason.to_owned()
}
