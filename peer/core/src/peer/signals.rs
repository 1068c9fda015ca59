//! Delivers the subsystems' signals to higher-level subsystems.
//!
//! A subsystem may call only lower ones. To notify a higher one, it queues a `Signal` in the `Context`.
//! `Peer` delivers the queue after each input and each timer.

use super::Peer;
use crate::context::Signal;
use crate::context::timers::Timer;
use crate::data::register::RegisterKind;
use crate::event::Event;
use crate::membership;

/// Delivers all waiting signals, and those that they cause.
pub(super) fn deliver(peer: &mut Peer) {
    let Peer { context: ctx, links, membership, dissemination, sync, durability, trust, .. } = peer;
    while let Some(signal) = ctx.signals.pop_front() {
        match signal {
            Signal::Arrived { id, is_kept } => {
                sync.schedule.arrived(&id, is_kept, ctx.now.time);
                if is_kept {
                    trust.quarantine.forget(&id);
                }
            }
            Signal::Pushed { id } => sync.schedule.pushed(&id),
            Signal::Progressed { id } => sync.schedule.progressed(&id, ctx.now.time),
            Signal::HeldBy { peer, ids } => dissemination.resume_transfers(peer, &ids, ctx),
            Signal::UnknownCertificate { link, from } => {
                // Other peers have had the origin's record for a while, so this peer has missed it.
                membership.exchange.request_records_unprompted(link, &membership.directory, links, ctx);
                ctx.event(Event::Unresolved { from });
            }
            Signal::Untrusted { push, from, reason } => trust.quarantine(push, from, reason, ctx),
            Signal::Erased(signed) => dissemination.erase(&signed, ctx),
            Signal::PushesDropped { peer } => {
                sync.schedule.enqueue_first(peer, RegisterKind::Open);
                sync.enqueue_private(peer, ctx);
                ctx.wake_at(Timer::SyncRound, ctx.now.time);
            }
            Signal::Compare => {
                sync.enqueue_random(links, ctx);
                sync.enqueue_co_members(links, ctx);
                ctx.wake_at(Timer::SyncRound, ctx.now.time);
            }
            Signal::RegisterChanged { id, removed } => {
                dissemination.register_changed(id, &removed, links, ctx);
                durability.register_changed(id, ctx);
                sync.sweeps.forget_register(id);
                sync.catch_up.register_changed(id, links, ctx);
                membership::register_changed(ctx);
            }
        }
    }
}
