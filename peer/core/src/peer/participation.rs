//! Handles a request for this peer to leave, suspend or rejoin a private register. The change takes effect
//! immediately, and is saved together with the register's signed member lists (its declarations).
//!
//! A peer that *leaves* deletes the register's transactions, *purges* their bodies from its disk, and then
//! confirms that to the other members. A peer *suspends* a register if it cannot follow an *erasure*, a
//! signed order to delete bodies. `Participation::Declared` is the normal state, in which only the
//! declarations decide whether this peer takes part.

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
            // This peer may have rejoined without yet retracting its confirmation that it has left.
            erasures.purges.retract_leaving(id, ctx);
        } else if has_transactions || !ctx.erasures.confirmation_of(&id, &ctx.me).has_left() {
            // Saving a register that was left makes the store delete its transactions, and leads to
            // `register_saved`. `None`: no caller waits for the result.
            registers.save(id, None, ctx);
        }
    }
}

/// Compares the register with each linked member, to find the transactions of which this peer has the only
/// copy. `is_new` begins a new check, which ignores the results of earlier comparisons. The caller polls the
/// register's view for the result. Submissions continue during a check.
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

/// The participation that results from a change, or the reason why the change is refused. A leave is checked
/// only for this peer's own undelivered submissions. The caller has already looked for other transactions
/// without a second copy, with `check_copies`.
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

/// Stops serving a register in which this peer cannot follow an erasure.
pub(super) fn suspend(local: &mut Peer, id: RegisterId) {
    apply(local, id, Participation::Suspended, None);
}

/// Sets and saves the participation, and tells the other members. `token` identifies the request to answer.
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
        // The cache of known ids may still list transactions that the store deleted when this peer left.
        dissemination.seen.forget_private();
        erasures.purges.retract_leaving(id, ctx);
        // Send the declarations at once (`true`), with no removed members to notify. A member that gets the
        // declarations forgets that this peer has refused them.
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
        // The outbox lists own transactions that are not known to be delivered. Those of this register are
        // deleted, and can no longer be delivered.
        durability.outbox.list_again(id);
        durability.discard_outbox(&durability.outbox.ids_in(id), ctx);
        erasures.purges.request(id, ctx);
    }
}
