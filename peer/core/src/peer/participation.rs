//! Makes this peer leave, suspend or rejoin a private register (see `Participation`). A change takes effect
//! immediately, and is saved together with the register's declarations.
//!
//! Leaving takes four steps:
//!
//! 1. The caller looks for transactions of which this peer has the only copy (`check_copies`), unless the
//!    administrator forces the leave.
//! 2. `change` marks the register as left, and tells the other members that this peer now refuses it.
//! 3. The store saves that, and deletes the register's transactions. `register_saved` then requests a purge,
//!    which removes their bodies from the disk (`erasures/purge.rs`).
//! 4. After the purge, this peer confirms to the other members that it has left, so that erasures no longer
//!    wait for it.
//!
//! The administrator requests a leave or a rejoin. The peer suspends a register by itself (`suspend`).

use super::Peer;
use crate::context::Signal;
use crate::data::participation::{Participation, ParticipationChange};
use crate::data::register::RegisterId;
use crate::event::{Event, Output};
use crate::registers::withdrawal;

/// Completes a leave or a rejoin that was interrupted when the peer last stopped.
pub(super) fn start(local: &mut Peer) {
    let Peer { context: ctx, registers, erasures, .. } = local;
    let all: Vec<(RegisterId, bool)> =
        ctx.registers.iter().map(|(id, register)| (*id, register.has_transactions)).collect();
    for (id, has_transactions) in all {
        if ctx.registers.participation(&id) != Participation::Left {
            // If this peer stopped just after it had rejoined, its confirmation that it has left still
            // stands.
            erasures.purges.retract_leaving(id, ctx);
        } else if has_transactions || !ctx.erasures.confirmation_of(&id, &ctx.me).has_left() {
            // The leave is unfinished. Saving the register again makes the store delete its transactions, and
            // leads to `register_saved`. `None`: no caller waits for the result.
            registers.save(id, None, ctx);
        }
    }
}

/// Queues a round with each linked member, to find the transactions of which this peer has the only copy.
/// `is_new` begins a new check, which ignores the results of earlier rounds. The caller polls
/// `RegisterView::uncovered` for the result. Submissions continue during a check.
pub(super) fn check_copies(local: &mut Peer, id: RegisterId, is_new: bool) {
    let Peer { context: ctx, links, sync, durability, .. } = local;
    let Some(members) = ctx.registers.get(&id).map(|register| register.members.clone()) else { return };
    if is_new {
        ctx.copy_checks.begin(id, ctx.now.time);
        durability.trimming.forget_result(id);
    }
    for peer in members.iter().filter(|peer| links.is_linked(peer)) {
        sync.enqueue_private(*peer, ctx);
    }
}

/// Handles a request of the administrator. A refusal is answered at once, and a change once it is durable.
pub(super) fn change(local: &mut Peer, token: u64, id: RegisterId, change: ParticipationChange) {
    match decide(local, id, change) {
        Ok(participation) => apply(local, id, participation, Some(token)),
        Err(reason) => local.context.output(Output::DeclareReply { token, result: Err(reason) }),
    }
}

/// The participation that results from a change, or the reason why the change is refused.
///
/// A leave is refused only while a submission to the register is under way or in the outbox. The caller has
/// already used `check_copies` to look for other transactions without a second copy.
fn decide(local: &Peer, id: RegisterId, change: ParticipationChange) -> Result<Participation, String> {
    let table = &local.context.registers;
    let name = &table.get(&id).ok_or("another register has just taken its name: try again")?.name;
    match (change, table.participation(&id)) {
        (ParticipationChange::Rejoin, Participation::Left | Participation::Declared) => {
            Ok(Participation::Declared)
        }
        (ParticipationChange::Rejoin, Participation::Suspended | Participation::Resumed) => {
            Ok(Participation::Resumed)
        }
        (ParticipationChange::Leave, _)
            if local.submissions.has_any_for(name) || !local.durability.outbox.ids_in(id).is_empty() =>
        {
            Err(format!(
                "a submission to register {name} has not reached another member yet, or none that is meant to keep it: stop the applications that submit to it, and try again"
            ))
        }
        (ParticipationChange::Leave | ParticipationChange::ForceLeave, _) => Ok(Participation::Left),
    }
}

/// Stops serving a register because this peer has no room to record an erasure of it. The peer would
/// otherwise hand out bodies that the other members have deleted.
pub(super) fn suspend(local: &mut Peer, id: RegisterId) {
    apply(local, id, Participation::Suspended, None);
}

/// Sets and saves the participation, and tells the other members. `token` identifies the request that is
/// answered once the change is durable; `None` if no caller waits.
fn apply(local: &mut Peer, id: RegisterId, participation: Participation, token: Option<u64>) {
    let Peer { context: ctx, links, registers, erasures, dissemination, .. } = local;
    let is_new = ctx.registers.participation(&id) != participation;
    ctx.registers.set_participation(id, participation, &ctx.uri);
    // Save even if nothing has changed, because an earlier write may have failed.
    registers.save(id, token, ctx);
    let Some(register) = ctx.registers.get(&id).filter(|_| is_new) else { return };
    ctx.event(Event::ParticipationChanged { register: register.name.to_string(), participation });
    ctx.signal(Signal::RegisterChanged { id, removed: Vec::new() });
    if participation.is_withdrawn() {
        withdrawal::notify_members(id, links, ctx);
    } else {
        // This peer takes part again. The cache of known ids may still list transactions that the store
        // deleted when this peer left, and would keep them from being fetched again.
        dissemination.seen.forget_private();
        erasures.purges.retract_leaving(id, ctx);
        // A member that gets the declarations forgets that this peer has refused the register. `true`: send
        // them at once. `&[]`: no member was removed.
        registers.spread(id, true, &[], links, ctx);
    }
}

/// Handles a stored change of a register. If this peer has left it, the store has now deleted its
/// transactions.
pub(super) fn register_saved(local: &mut Peer, id: RegisterId) {
    let Peer { context: ctx, durability, erasures, .. } = local;
    if ctx.registers.participation(&id) == Participation::Left
        && let Some(register) = ctx.registers.get_mut(&id)
    {
        register.has_transactions = false;
        // The deleted transactions can no longer be delivered, so take them out of the outbox.
        durability.outbox.list_again(id);
        durability.discard_outbox(&durability.outbox.ids_in(id), ctx);
        erasures.purges.request(id, ctx);
    }
}
