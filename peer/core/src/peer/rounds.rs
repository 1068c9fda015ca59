//! `Rounds`: starts and ends rounds of reconciliation, and applies their results to the other subsystems.
//!
//! An idle peer skips most periodic rounds, because the answers to its pings show equal digests of the stored
//! transactions (`sync/agreement.rs`).
//!
//! `start_periodic`, `compare_register` and `replace_damaged` queue rounds. `advance` opens the queued
//! rounds, and passes those that have ended to `apply_result`.

use super::Peer;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::register::RegisterId;
use crate::dissemination::{self, Dissemination};
use crate::durability::{Coverage, Durability};
use crate::links::Links;
use crate::membership::Membership;
use crate::registers;
use crate::sync::{self, Reconciliation, Round, Side};
use crate::types::TxId;

pub(super) struct Rounds<'a> {
    sync: &'a mut Reconciliation,
    dissemination: &'a mut Dissemination,
    durability: &'a mut Durability,
    membership: &'a Membership,
    links: &'a mut Links,
    ctx: &'a mut Context,
}

impl<'a> Rounds<'a> {
    pub(super) fn of(peer: &'a mut Peer) -> Self {
        let Peer { sync, dissemination, durability, membership, links, context: ctx, .. } = peer;
        Self { sync, dissemination, durability, membership, links, ctx }
    }

    /// Queues the periodic rounds, and schedules the next ones.
    pub(super) fn start_periodic(&mut self) {
        let Self { sync, dissemination, durability, links, ctx, .. } = self;
        // Equal digests in pongs let a round be skipped. But only a round shows that this peer has caught up,
        // or that another peer holds the transactions in the outbox. Rounds also bring the transactions that
        // this peer expects from its own site (`is_deferring`), and trigger the test of a failed store.
        let is_needed = !sync.catch_up.is_caught_up
            || durability.outbox.can_be_confirmed()
            || sync.crossing.is_deferring()
            || ctx.store.has_failed();
        if !sync.agreement.skip_round(&ctx.store) || is_needed {
            sync.enqueue_random(links, ctx);
        }
        // After a start, this peer counts as caught up only once it has compared with certain peers.
        sync.enqueue_awaited(links, ctx);
        // Rounds about private registers may be skipped only if nothing hints at a missing transaction: no
        // undelivered one, no store fault, no lost pushes and no transaction that this peer has refused.
        let may_skip = !durability.outbox.can_be_confirmed()
            && ctx.store.fault.is_none()
            && !dissemination.misses.is_lossy()
            && !dissemination.seen.has_refused();
        for (peer, is_skipped) in sync.enqueue_periodic_private(may_skip, links, ctx) {
            // A digest starts the comparison of declarations, and also that of erasures.
            let has_erasures = ctx.erasures.iter().next().is_some();
            if !is_skipped || has_erasures {
                registers::send_digest(&peer, links, ctx);
            }
        }
        ctx.registers.expire_conflicts(ctx.now.time);
        // Rounds are twice as frequent while frames get lost: there is more to repair, and a round may fail
        // too.
        sync::plan_round(if dissemination.misses.is_lossy() { 2 } else { 1 }, ctx);
        self.advance();
    }

    /// Ends rounds of reconciliation that are over, and opens the next.
    pub(super) fn advance(&mut self) {
        for (side, round) in self.sync.end_rounds(self.dissemination, self.links, self.ctx) {
            self.apply_result(side, &round);
            let has_outbox = self.durability.outbox.len() > 0;
            let Self { ctx, links, dissemination, sync, .. } = self;
            sync.continue_after(side, &round, has_outbox, dissemination, links, ctx);
        }
        // While this peer catches up, its next round opens before the last transactions of the current round
        // have arrived.
        if let Some((link, last)) = self.sync.follow_round(self.ctx) {
            self.apply_result(Side::Own, &last);
            self.sync.open_round(link, self.ctx);
        }
        self.sync.open_rounds(self.links, self.ctx);
    }

    /// Applies what an ended round has shown about the transactions of both peers.
    fn apply_result(&mut self, side: Side, round: &Round) {
        let Self { ctx, links, sync, durability, membership, .. } = self;
        sync::report_ended(round, ctx);
        // The two peers differed, so these registers no longer count as quiet, and their next periodic rounds
        // are not skipped.
        if round.is_private() && (!round.is_caught_up() || round.sent > 0) {
            for id in &round.registers {
                if let Some(register) = ctx.registers.get_mut(id) {
                    register.quiet_intervals = 0;
                }
            }
        }
        // The rest applies only to the rounds that this peer has opened.
        if side == Side::Own {
            // After a complete round, the remote peer holds all that this peer held at `began`, except
            // `missing_remotely`. That confirms the delivery of transactions in the outbox.
            if round.is_complete() {
                let Round { peer, began, floor, age_max, scope, .. } = *round;
                let missing_remotely = &round.findings.missing_remotely[..];
                let registers = &round.registers[..];
                durability.covered(
                    &Coverage { peer, began, floor, age_max, missing_remotely, scope, registers },
                    links,
                    ctx,
                );
            } else if round.ends_sweep() {
                // The remote peer accepts outbox transactions below its floor only once they are republished.
                durability.note_floor(&round.peer, round.scope, round.floor, links, ctx);
            }
            // The round has found nothing to fetch, so no write would show that a failed store works again.
            if round.is_caught_up() {
                ctx.probe_failed_store();
            }
            let is_connecting = membership.connector.dial_scheduler.is_connecting(links, ctx);
            sync.catch_up.round_ended(round, is_connecting, links, ctx);
            let is_compared = round.is_private() && round.is_caught_up() && ctx.store.fault.is_none();
            if let Some(session) = links.active_link_to_mut(&round.peer).filter(|_| is_compared) {
                session.registers.compared_at = Some(ctx.now.time);
            }
        }
    }

    /// Queues a round with each linked member of a register that was not just compared.
    pub(super) fn compare_register(&mut self, id: RegisterId) {
        let Self { ctx, links, sync, .. } = self;
        let Some(members) = ctx.registers.get(&id).map(|register| register.members.clone()) else { return };
        for session in members.iter().filter_map(|peer| links.active_link_to(peer)) {
            if !session.registers.is_compared(ctx.now.time) {
                sync.enqueue_private(session.peer.id, ctx);
            }
        }
    }

    /// Forgets transactions that were corrupted on disk, and requests them from other peers at once.
    pub(super) fn replace_damaged(&mut self, ids: &[TxId]) {
        let Self { ctx, links, dissemination, sync, durability, .. } = self;
        // The next sweep would otherwise skip the ranges of the lost transactions as already compared.
        sync.sweeps.forget_all();
        dissemination.forget(ids, ctx);
        // This peer can no longer deliver them.
        durability.discard_outbox(ids, ctx);
        dissemination::fetch_lost(ids, links, ctx);
        sync.enqueue_random(links, ctx);
        sync.enqueue_co_members(links, ctx);
        ctx.wake_at(Timer::SyncRound, ctx.now.time);
    }
}
