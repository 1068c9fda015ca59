//! Delivers the subsystems' signals to higher-level subsystems.
//!
//! A subsystem may call only lower ones. To notify a higher one, it queues a `Signal` in the `Context`.
//! `Peer` delivers the queue after each input and each timer.

use super::Peer;
use super::holders::HolderTracker;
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
                    // A trusted copy is stored now, so a quarantined copy is no longer needed.
                    trust.quarantine.forget(&id);
                }
            }
            Signal::Pushed { id } => sync.schedule.pushed(&id),
            Signal::Progressed { id } => sync.schedule.progressed(&id, ctx.now.time),
            // `peer` holds transactions that are arriving here, so it can supply the rest of their bodies.
            Signal::HeldBy { peer, ids } => dissemination.resume_transfers(peer, &ids, ctx),
            Signal::UnknownCertificate { link, from } => {
                // A transaction refers to a certificate that comes with its publisher's record. Other peers
                // have had that record for a while, so this peer has missed it.
                membership.exchange.request_records_unprompted(link, &membership.directory, links, ctx);
                ctx.event(Event::Unresolved { from });
            }
            Signal::Untrusted { push, from, distrust } => trust.quarantine(push, from, distrust, ctx),
            Signal::RecordVerified(record) => {
                HolderTracker { trust, membership, links, ctx }.record_verified(&record);
            }
            Signal::ShutOut => HolderTracker { trust, membership, links, ctx }.forget_shut_out(),
            Signal::DestinationsWanted(peers) => membership.connector.want_destinations(peers, ctx),
            Signal::Erased(signed) => dissemination.erase(&signed, ctx),
            Signal::PushesDropped { peer } => {
                // The link had no room for some transactions. Rounds with that peer deliver them instead.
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
                HolderTracker { trust, membership, links, ctx }.register_changed(id);
                durability.register_changed(id, ctx);
                // Transactions that earlier comparisons counted as refused may be valid now.
                sync.sweeps.forget_register(id);
                sync.catch_up.register_changed(id, links, ctx);
                membership::register_changed(ctx);
            }
        }
    }
}
