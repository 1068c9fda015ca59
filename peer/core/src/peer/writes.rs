//! Handles transactions on their way into the store: accepts or refuses each submission, and routes the
//! result of each write to the subsystem that requested it.

use super::{Peer, participation};
use crate::data::envelope::SyncKey;
use crate::durability::SubmissionQueue;
use crate::event::{Event, Privacy, StoreFault, Submit};
use crate::registers::withdrawal;
use crate::submission::refuse_as_busy;
use crate::types::OpId;

/// Accepts a submission, unless it would wait for other peers that are overloaded.
pub(super) fn submit(local: &mut Peer, submit: Submit, privacy: Privacy) {
    let Peer { context: ctx, links, membership, durability, submissions, .. } = local;
    submissions.domain_knowledge().is_alone =
        membership.connector.dial_scheduler.is_alone(&membership.directory, ctx);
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
        // A store without room to rewrite a segment may still accept transactions.
        for left in local.erasures.purges.finish(op, result.is_ok(), ctx) {
            withdrawal::notify_members(left, links, ctx);
        }
        return;
    }
    ctx.note_written(&result);
    if local.erasures.operations.contains(op) {
        local.erasures.saved(op, result, ctx);
    } else if local.restores.operations.contains(op) {
        local.restores.persisted(op, result, dissemination, ctx);
    } else if durability.retention.acceptances.contains(op) {
        durability.retention.expired_accepted(op, result, ctx);
        sync.sweeps.forget_all();
    } else if registers.operations.contains(op) {
        if let Some(id) = registers.saved(op, result, links, ctx) {
            durability.register_saved(id, ctx);
            participation::register_saved(local, id);
        }
    } else if submissions.waiting.contains(op) {
        if let Err(fault) = result {
            if let Some(id) = submissions.not_persisted(op, fault, ctx) {
                dissemination.seen.release(&id);
            }
        } else if let Some((envelope, submit)) = submissions.persisted(op, ctx) {
            dissemination.own_persisted(&envelope, ctx);
            durability.accepted(&envelope, submit.holders_wanted, ctx);
            ctx.event(Event::Accepted { id: envelope.id(), body_bytes: envelope.header().body_bytes });
            let network = &mut membership.network(links, ctx);
            dissemination.publish(
                &envelope,
                Some(submit.body.payload().clone()),
                submit.holders_wanted > 0,
                network,
            );
        }
    } else if durability.operations.contains(op) {
        let Some((envelope, body, is_pushed)) = durability.written_again(op) else { return };
        let SyncKey { published, id } = envelope.key();
        if result.is_ok() {
            dissemination.seen.held(id, published, ctx.now.time);
            ctx.store.note_transaction(envelope.header().private);
            ctx.event(Event::PublishedAgain { id });
            if is_pushed {
                let network = &mut membership.network(links, ctx);
                dissemination.publish(&envelope, body, false, network);
            }
        }
        durability.renewed(id, result.is_ok().then_some(published), ctx);
    } else {
        let network = &mut membership.network(links, ctx);
        dissemination.persisted(op, result.is_ok(), |id| sync.schedule.awaits(id), network);
    }
}
