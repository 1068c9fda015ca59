//! Handles transactions on their way into the store: accepts or refuses each submission, and routes the
//! result of each write to the subsystem that requested it.

use super::{Peer, participation};
use crate::context::Signal;
use crate::data::envelope::SyncKey;
use crate::durability::SubmissionQueue;
use crate::event::{Event, Privacy, StoreFault, Submit};
use crate::registers::withdrawal;
use crate::submission::refuse_as_busy;
use crate::types::OpId;

/// Accepts a submission, unless it would wait for other peers that are overloaded.
pub(super) fn submit(local: &mut Peer, submit: Submit, privacy: Privacy) {
    let Peer { context: ctx, links, durability, submissions, .. } = local;
    let queue = SubmissionQueue {
        wanting_holders: submissions.wanting_holders,
        delay: submissions.longest_delay(ctx),
    };
    match durability.overload(&submit, queue, links, ctx) {
        Some(waiting) => refuse_as_busy(&submit, waiting, ctx),
        None => submissions.submit(submit, privacy, links.count_backlog(ctx), ctx),
    }
}

/// Passes the result of a store write to the subsystem that requested it.
pub(super) fn write_completed(local: &mut Peer, op: OpId, result: Result<(), StoreFault>) {
    let Peer {
        context: ctx, links, membership, dissemination, sync, durability, registers, submissions, ..
    } = local;
    if local.erasures.purges.operations.contains(op) {
        // A purge has removed erased bodies, or those of a private register that this peer has left, from the
        // disk. The other members of such a register are told, so that they stop waiting for this peer to
        // delete bodies.
        for left in local.erasures.purges.finish(op, result.is_ok(), ctx) {
            withdrawal::notify_members(left, links, ctx);
        }
        return;
    }
    // Records whether the store is faulty. A purge is not counted above, because a store without room to
    // rewrite a segment may still accept transactions.
    ctx.note_written(&result);
    if ctx.store.probe.take_if(|probe| *probe == op).is_some() {
        // Rounds of reconciliation prove nothing while the store is faulty, so they are repeated.
        if result.is_ok() {
            ctx.signal(Signal::Compare);
        }
    } else if local.erasures.operations.contains(op) {
        local.erasures.saved(op, result, ctx);
    } else if local.restores.operations.contains(op) {
        local.restores.persisted(op, result, dissemination, ctx);
    } else if durability.retention.acceptances.contains(op) {
        // The administrator has asked this peer to accept expired transactions again.
        durability.retention.expired_accepted(op, result, ctx);
        // A sweep skips the ranges that an earlier sweep has settled. Those ranges may contain transactions
        // that are acceptable now.
        sync.sweeps.forget_all();
    } else if registers.operations.contains(op) {
        if let Some(id) = registers.saved(op, result, links, ctx) {
            durability.register_saved(id, ctx);
            participation::register_saved(local, id);
        }
    } else if submissions.waiting.contains(op) {
        if let Err(fault) = result {
            if let Some(id) = submissions.not_persisted(op, fault, ctx) {
                // The id was marked as arriving when the transaction was signed. Remove that mark.
                dissemination.seen.release(&id);
            }
        } else if let Some((envelope, submit)) = submissions.persisted(op, ctx) {
            // Other peers learn of a transaction that was submitted here only now that it is durable.
            dissemination.own_persisted(&envelope, ctx);
            durability.accepted(&envelope, submit.holders_wanted, ctx);
            ctx.event(Event::Accepted { id: envelope.id(), body_bytes: envelope.header().body_bytes });
            let network = &mut membership.network(links, ctx);
            dissemination.publish(
                &envelope,
                Some(submit.body.payload().clone()),
                // `is_awaited`: the submitter waits for other peers to store the transaction.
                submit.holders_wanted > 0,
                network,
            );
        }
    } else if durability.operations.contains(op) {
        // An outbox transaction was republished. `is_pushed` is false for a large batch, which reconciliation
        // delivers at the receivers' pace.
        let Some((envelope, body, is_pushed)) = durability.written_again(op) else { return };
        let SyncKey { published, id } = envelope.key();
        if result.is_ok() {
            dissemination.seen.held(id, published, ctx.now.time);
            ctx.store.note_transaction(envelope.header().private);
            ctx.event(Event::PublishedAgain { id });
            if is_pushed {
                let network = &mut membership.network(links, ctx);
                // `false`: no submitter waits for other peers to store it.
                dissemination.publish(&envelope, body, false, network);
            }
        }
        // Tells the outbox the new date, or `None` if the write has failed.
        durability.renewed(id, result.is_ok().then_some(published), ctx);
    } else {
        let network = &mut membership.network(links, ctx);
        // Any other write stores a transaction that was received from another peer.
        dissemination.persisted(op, result.is_ok(), |id| sync.schedule.awaits(id), network);
    }
}
