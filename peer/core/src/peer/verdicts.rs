//! Routes the result of a signature verification (a *verdict*) to the subsystem that requested it.

use super::{Peer, participation};
use crate::event::Verdict;
use crate::types::OpId;

/// Each subsystem knows the operations that it has begun, so `op` identifies the one that gets the verdict.
pub(super) fn deliver_verdict(local: &mut Peer, op: OpId, verdict: Verdict) {
    let Peer { context: ctx, links, membership, dissemination, registers, erasures, restores, .. } = local;
    if membership.verifications.operations.contains(op) {
        membership.record_verified(op, verdict, links, ctx);
    } else if registers.operations.contains(op) {
        registers.verified(op, verdict, links, ctx);
    } else if erasures.operations.contains(op) {
        if let Some(register) = erasures.verified(op, verdict, ctx) {
            participation::suspend(local, register);
        }
    } else if restores.operations.contains(op) {
        for id in restores.verified(op, verdict, ctx) {
            registers.spread_reports(id, links, ctx);
        }
    } else {
        dissemination.verified(op, verdict, &mut membership.network(links, ctx));
    }
}
