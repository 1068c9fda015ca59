//! Routes the result of a signature verification (a *verdict*) to the subsystem that requested it, and
//! repeats the verification of quarantined transactions.

use super::{Peer, participation};
use crate::context::timers::Timer;
use crate::dissemination::{REFUSED_FOR, Refetch};
use crate::event::{DistrustCause, Verdict};
use crate::types::OpId;

/// Each subsystem knows the operations that it has begun, so `op` identifies the one that gets the verdict.
pub(super) fn deliver_verdict(local: &mut Peer, op: OpId, verdict: Verdict) {
    let Peer { context: ctx, links, membership, dissemination, registers, erasures, restores, .. } = local;
    if membership.verifications.operations.contains(op) {
        membership.record_verified(op, verdict, links, ctx);
    } else if registers.operations.contains(op) {
        registers.verified(op, verdict, links, ctx);
    } else if erasures.operations.contains(op) {
        // The register is returned if this peer has no room to keep a valid erasure of it.
        if let Some(register) = erasures.verified(op, verdict, ctx) {
            participation::suspend(local, register);
        }
    } else if restores.operations.contains(op) {
        // The transaction comes from a backup. If its writer is being removed from a private register,
        // restoring it changes the reports on which of that writer's transactions the members hold. The
        // changed reports are saved and sent to the other members.
        for id in restores.verified(op, verdict, ctx) {
            registers.spread_reports(id, links, ctx);
        }
    } else {
        // Any other verdict is about a transaction that was received from another peer.
        dissemination.verified(op, verdict, &mut membership.network(links, ctx));
    }
}

/// Verifies all quarantined transactions again.
pub(super) fn recheck_after_trust_change(local: &mut Peer) {
    recheck_quarantine(local, |_| true, Refetch::Later);
}

/// Verifies those quarantined transactions again whose signer may be trusted by now. The others need a new
/// signature, and leave the quarantine once no peer sends them any more.
pub(super) fn recheck_periodically(local: &mut Peer) {
    recheck_quarantine(local, |cause| cause == DistrustCause::Signer, Refetch::AtOnce);
    if local.trust.quarantine.drop_abandoned(&mut local.context) {
        local.context.wake_in(Timer::Quarantine, REFUSED_FOR);
    }
}

/// `refetch` applies to the transactions that stay untrusted.
fn recheck_quarantine(local: &mut Peer, is_selected: fn(DistrustCause) -> bool, refetch: Refetch) {
    let Peer { context: ctx, links, dissemination, trust, .. } = local;
    for (push, from) in trust.release_quarantine(is_selected, ctx) {
        dissemination.reconsider(push, from, refetch, links, ctx);
    }
}
