//! Runs retention: every few seconds it tells the store which transactions to delete. The retention windows
//! in `crate::retention` decide which those are.
//!
//! The store deletes the oldest first. It skips the transactions in the outbox, regardless of age and disk
//! usage; a full disk refuses new transactions instead.

use std::time::Duration;

use crate::clock_trust::TimeBounds;
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::register::RegisterId;
use crate::event::{Event, Output, RetentionStep, StoreFault};
use crate::links::Links;
use crate::retention::{RUN_INTERVAL, RunKind};
use crate::types::{OpId, Time, WallTime};

/// Later than any deadline.
const NEVER: Time = Time::from_micros(u64::MAX);

/// The requests of retention that the store has not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    /// The pending runs. A *run* is one request to the store to delete transactions.
    pub(crate) operations: Operations<RunKind>,
    /// The pending requests to accept expired transactions again, each with the caller's token and the time
    /// of the request.
    pub(crate) acceptances: Operations<(u64, WallTime)>,
}

impl Retention {
    /// Asks the store to delete the transactions beyond the retention limits.
    pub(crate) fn expire(&mut self, links: &mut Links, ctx: &mut Context) {
        let time = ctx.time_bounds();
        send_pending_acks(links, ctx);
        let (limits, kind) =
            ctx.store.floor.begin_run(ctx.config.retention.age, ctx.config.retention.bytes, time);
        let private = list_private_deletions(time, ctx);
        for (_, before) in &private {
            ctx.store.floor.note_deletion(*before);
        }
        let op = self.operations.begin(kind, ctx);
        ctx.output(Output::Expire { op, limits, private });
    }

    /// Handles the store's result, and schedules the next run: at once if there is more to delete. `result`
    /// is `None` if the run has failed.
    pub(crate) fn expired(&mut self, op: OpId, result: Option<RetentionStep>, ctx: &mut Context) {
        let kind = self.operations.end(op).unwrap_or(RunKind::Ordinary);
        let Some(RetentionStep { floor, removed, more }) = result else { return plan(ctx) };
        ctx.store.floor.end_run(kind, floor);
        ctx.store.held = ctx.store.held.saturating_sub(removed);
        if removed > 0 {
            ctx.event(Event::Expired { removed, floor });
        }
        ctx.wake_in(Timer::Retention, if more { Duration::ZERO } else { RUN_INTERVAL });
    }

    /// Asks the store to lower its floor, which otherwise keeps expired transactions out after the retention
    /// was lengthened.
    pub(crate) fn accept_expired(&mut self, token: u64, ctx: &mut Context) {
        let at = ctx.now.wall;
        let op = self.acceptances.begin((token, at), ctx);
        ctx.output(Output::AcceptExpired { op, at });
    }

    /// Handles the store's answer to [`Output::AcceptExpired`]. The next run raises the floor as far as the
    /// present retention does.
    pub(crate) fn expired_accepted(&mut self, op: OpId, result: Result<(), StoreFault>, ctx: &mut Context) {
        let Some((token, at)) = self.acceptances.end(op) else { return };
        if result.is_ok() {
            ctx.store.floor.clear();
            // This invalidates the cached digest of the store, by which linked peers skip comparing their
            // stores. The next comparison can then bring the expired transactions back.
            ctx.store.open_changes += 1;
            ctx.registers.accept_expired(at);
            ctx.wake_at(Timer::Retention, ctx.now.time);
        }
        // `DeclareReply` answers several kinds of administrative requests, including this one.
        ctx.output(Output::DeclareReply { token, result: result.map_err(|fault| fault.to_string()) });
    }
}

/// Sends the acknowledgements that are only waiting for a frame to travel with. Call before asking the store
/// to delete, so that they leave while this peer still holds their transactions. Does not cover a transaction
/// that is still being verified or stored, whose frame is not yet marked for acknowledgement.
pub(super) fn send_pending_acks(links: &mut Links, ctx: &mut Context) {
    // `NEVER` makes all acknowledgements due.
    links.send_acks(NEVER, ctx);
}

/// The private registers from which the store may delete now, each with the time before which it may.
fn list_private_deletions(time: TimeBounds, ctx: &Context) -> Vec<(RegisterId, WallTime)> {
    let held = ctx.registers.iter().filter(|(_, register)| register.has_transactions);
    held.filter_map(|(id, register)| {
        let window = register.retention.window();
        let by_age = window.trusted_time(time).and_then(|trusted| window.may_delete_before(trusted));
        // Until the clock is trusted, only the expiry date in the register's declaration applies, because a
        // wrong clock cannot raise that date.
        let before = by_age.or_else(|| window.declared_expiry(time))?;
        Some((*id, before))
    })
    .collect()
}

/// Schedules the first run, if any register has a retention limit.
pub(super) fn start(ctx: &mut Context) {
    let has_private =
        ctx.registers.iter().any(|(_, register)| register.retention.window().is_limited(ctx.now.wall));
    if ctx.config.retention.age.is_some() || ctx.config.retention.bytes.is_some() || has_private {
        plan(ctx);
    }
    if ctx.config.retention.private_age.is_some() {
        ctx.wake_in(Timer::Trim, RUN_INTERVAL);
    }
}

/// Schedules the next run.
pub(super) fn plan(ctx: &mut Context) {
    ctx.wake_in(Timer::Retention, RUN_INTERVAL);
}
