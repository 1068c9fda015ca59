//! Drains, resumes and stops the peer, by changing `Context::lifecycle`.
//!
//! To *leave*, the peer signs a last record that tells the other peers to forget it. A peer that only stops
//! closes its links, and the other peers expect it back.
//!
//! A draining peer says so in its record, and begins to hand over only after it has sent that record on all
//! links. Of two linked peers that drain at the same time, at least one therefore knows of the other.

use std::sync::Arc;

use super::Peer;
use super::rounds::Rounds;
use crate::context::Phase;
use crate::context::timers::Timer;
use crate::data::envelope::SignedRecord;
use crate::event::SendPriority;
use crate::links::handshake;
use crate::membership::SignReason;
use crate::message::Message;
use crate::types::{OpId, PeerId};

/// Starts or updates a drain. `also_leaving` are other peers that leave too, and so do not count as holders.
/// With `then_leave`, this peer leaves once the drain is done.
pub(super) fn begin_drain(local: &mut Peer, also_leaving: Vec<PeerId>, then_leave: bool) {
    let Peer { context: ctx, links, membership, durability, .. } = local;
    let is_new = !ctx.lifecycle.is_draining;
    durability.drain(also_leaving, then_leave, ctx);
    membership.note_state(links, ctx);
    if is_new && ctx.lifecycle.phase == Phase::Running {
        membership.sign_record(SignReason::Update, ctx);
    }
}

/// Handles the result of signing this peer's record, which may announce a drain or that the peer leaves.
pub(super) fn record_signed(local: &mut Peer, op: OpId, record: Option<Arc<SignedRecord>>) {
    let Peer { context: ctx, links, membership, .. } = local;
    let was_draining = membership.directory.own().is_some_and(|own| own.record.is_draining());
    if let Some(signed) = record.as_ref().filter(|signed| signed.record.is_draining() != was_draining) {
        // The drain has begun or ended. Tell all linked peers at once: gossip would reach some only later.
        for (_, link) in links.active_links().to_vec() {
            let message = Message::Records { records: vec![signed.clone()], news: true, routed: false };
            links.send(link, SendPriority::Control, message, ctx);
        }
        ctx.wake_at(Timer::Drain, ctx.now.time);
    }
    if membership.record_signed(op, record, links, ctx) {
        // The signed record has told the other peers that this peer leaves.
        disconnect(local);
    }
}

/// Hands over the next transactions, or announces that this peer leaves once all are handed over.
pub(super) fn continue_drain(local: &mut Peer) {
    let Peer { context: ctx, links, membership, durability, submissions, .. } = local;
    let keeping = membership.directory.own().and_then(|own| own.record.keeping);
    let is_announced = keeping.is_none_or(|keeping| keeping.is_draining);
    let may_begin = is_announced && submissions.waiting.len() == 0;
    if durability.continue_drain(may_begin, ctx) {
        ctx.lifecycle.has_left = true;
        ctx.lifecycle.phase = Phase::Leaving;
        membership.sign_record(SignReason::Leaving, ctx);
        return;
    }
    for hand_over in durability.hand_over(links, ctx) {
        // This peer learns what the remote peer holds by a round of reconciliation, or by asking about single
        // transactions (`questions`).
        if hand_over.wants_round {
            local.sync.schedule.enqueue_first(hand_over.peer, hand_over.kind);
            Rounds::of(local).advance();
        }
        if !hand_over.questions.is_empty() {
            let question = Message::HoldsRequest { ids: hand_over.questions };
            local.links.send(hand_over.link, SendPriority::Bulk, question, &mut local.context);
        }
    }
}

/// Ends a drain: the peer takes part again.
pub(super) fn resume(local: &mut Peer) {
    let Peer { context: ctx, links, membership, durability, .. } = local;
    if !durability.resume(ctx) {
        return;
    }
    let had_left = std::mem::take(&mut ctx.lifecycle.has_left);
    membership.note_state(links, ctx);
    if ctx.lifecycle.is_stopping {
        return;
    }
    if had_left {
        ctx.lifecycle.phase = Phase::Running;
        ctx.wake_at(Timer::Dial, ctx.now.time);
    }
    // The other peers were told that this peer drains, or even to forget it.
    membership.sign_record(SignReason::Update, ctx);
}

/// Stops the peer. If it is `leaving`, it first signs the record that tells other peers to forget it.
pub(super) fn shut_down(local: &mut Peer, leaving: bool) {
    local.context.lifecycle.is_stopping = true;
    if local.context.lifecycle.phase != Phase::Running {
        return;
    }
    if leaving {
        local.context.lifecycle.phase = Phase::Leaving;
        local.membership.sign_record(SignReason::Leaving, &mut local.context);
    } else {
        disconnect(local);
    }
}

/// Sends a goodbye on every link; nothing is dialled or accepted from here on.
pub(super) fn disconnect(local: &mut Peer) {
    let Peer { context: ctx, links, dissemination, durability, .. } = local;
    ctx.lifecycle.phase = Phase::Disconnected;
    // Take delivered transactions out of the stored outbox now. After the next start their holders may be
    // away, or this peer may have been removed from their register.
    durability.notify_delivered(ctx);
    // Send the waiting announcements of transactions while the links are still open.
    dissemination.send_announcements(links, ctx);
    handshake::close_all(links, ctx);
}
