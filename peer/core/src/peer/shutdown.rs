//! Drains, resumes and stops the peer, by changing `Context::lifecycle`.
//!
//! A *drain* hands this peer's transactions over to other peers. To *leave*, the peer signs a last record
//! (its description for other peers) that tells them to forget it. A peer that only stops closes its links,
//! and the other peers expect it back.

use super::Peer;
use super::rounds::Rounds;
use crate::context::Phase;
use crate::context::timers::Timer;
use crate::event::SendPriority;
use crate::links::handshake;
use crate::membership::SignReason;
use crate::message::Message;

/// Hands over the next transactions, or announces that this peer leaves once all are handed over.
pub(super) fn continue_drain(local: &mut Peer) {
    let Peer { context: ctx, links, membership, durability, submissions, .. } = local;
    if durability.continue_drain(submissions.waiting.len(), ctx) {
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
    // The other peers were told to forget this peer, so they need a newer record.
    if had_left && !ctx.lifecycle.is_stopping {
        ctx.lifecycle.phase = Phase::Running;
        membership.sign_record(SignReason::Update, ctx);
        ctx.wake_at(Timer::Dial, ctx.now.time);
    }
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
