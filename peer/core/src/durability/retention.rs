//! Retention: a periodic run that tells the store which old transactions to remove, by the configured age and
//! size. It also moves the floor, the publication time before which this peer keeps and accepts nothing.
//!
//! The store removes the oldest first. It skips transactions that no other peer is known to hold, regardless
//! of age and disk usage; a full disk refuses new transactions instead. Nothing is removed by age while the
//! clock is not trusted (see `clock_trust`).
//!
//! If the floor lies in the future, either the clock was ahead or it is behind now. The peer then *suspends*
//! the stored floor and works with a provisional one. It leaves the stored floor and the transactions of open
//! registers alone until the clock is trusted or is set forward again.

use std::time::Duration;

use crate::context::clock_trust::{STEADY_AFTER, has_jumped};
use crate::context::register_table::Register;
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::register::RegisterId;
use crate::event::{Event, Output, RetentionLimits, RetentionStep, StoreFault};
use crate::links::Links;
use crate::types::bounds::RETAINED_AGE_MIN;
use crate::types::{Now, OpId, Time, WallTime};

/// How often retention runs; a run that finds nothing costs two reads. Guess: an age limit of an hour need
/// not be exact to the second.
const RUN_INTERVAL: Duration = Duration::from_secs(5);

/// Later than any deadline.
const NEVER: Time = Time::from_micros(u64::MAX);

/// A stored floor that is not applied, because it lay in the future.
#[derive(Debug, Clone, Copy)]
struct SuspendedFloor {
    floor: WallTime,
    since: Now,
}

/// The state of retention between its runs.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    suspended: Option<SuspendedFloor>,
    /// The pending runs of the store. The value says whether the run replaces a suspended floor.
    pub(crate) operations: Operations<bool>,
    /// The pending requests to accept expired transactions again, each with the caller's token and the time
    /// of the request.
    pub(crate) acceptances: Operations<(u64, WallTime)>,
}

impl Retention {
    /// Keeps the floor from lying in the future, where it would refuse every new transaction. Runs before
    /// each input.
    pub(crate) fn follow_clock(&mut self, ctx: &mut Context) {
        let now = ctx.now;
        let is_set_forward =
            |suspended: &mut SuspendedFloor| suspended.floor <= now.wall && has_jumped(suspended.since, now);
        if let Some(suspended) = self.suspended.take_if(is_set_forward) {
            ctx.store.floor = suspended.floor;
        }
        if ctx.store.floor > now.wall {
            self.suspended.get_or_insert(SuspendedFloor { floor: ctx.store.floor, since: now });
            ctx.store.removed_before = ctx.store.removed_before.max(ctx.store.floor);
            ctx.store.floor = before(now.wall, stable_time_needed(ctx).max(RETAINED_AGE_MIN));
            ctx.store.open_changes += 1;
            plan(ctx);
        }
    }

    /// Asks the store to remove the transactions beyond the retention limits.
    pub(crate) fn expire(&mut self, links: &mut Links, ctx: &mut Context) {
        let wall = ctx.clock.undisputed_time();
        if let Some((_, next)) = ctx.config.next_retention_age.take_if(|(due, _)| *due <= wall) {
            ctx.config.retention_age = Some(next);
        }
        let age = ctx.config.retention_age;
        let is_trusted = ctx.clock.is_steady_for(stable_time_needed(ctx));
        let floor_of = |(id, register): (&RegisterId, &Register)| {
            let age = register.retention_age_ms.map_or(Duration::MAX, Duration::from_millis);
            let floor = register.floor(wall);
            // If the floor is later than the age limit alone gives, it stems from an earlier retention
            // setting. A clock that is ahead does not raise such a floor, so it applies even before the clock
            // is trusted.
            let is_due = floor > before(wall, age)
                || register.retention_age_ms.is_some() && ctx.clock.is_steady_for(age);
            (register.has_transactions && is_due).then_some((*id, floor))
        };
        let private: Vec<(RegisterId, WallTime)> = ctx.registers.iter().filter_map(floor_of).collect();
        let mut limits = RetentionLimits {
            bytes_max: ctx.config.retention_bytes.unwrap_or(u64::MAX),
            keep_from: before(ctx.now.wall, RETAINED_AGE_MIN),
            ..RetentionLimits::default()
        };
        if is_trusted {
            limits.before = age.map_or(limits.before, |age| before(wall, age));
            if self.suspended.is_some() {
                // Let the floor move back. The transactions that were removed or refused too early under the
                // wrong clock then come back from other peers.
                limits.floor_max = if age.is_some() { limits.before } else { ctx.store.floor };
            }
        } else if self.suspended.is_some() {
            limits.keep_from = WallTime::default();
        }
        // A removed transaction must not be acknowledged afterwards. So send pending acknowledgements now,
        // and raise the floor before the store answers.
        links.send_acks(NEVER, ctx);
        let floor = ctx.store.floor.min(limits.floor_max);
        ctx.store.floor = floor.max(limits.floor(floor));
        let floors = private.iter().map(|(_, floor)| *floor).chain([ctx.store.floor]);
        ctx.store.removed_before = floors.fold(ctx.store.removed_before, WallTime::max);
        let op = self.operations.begin(is_trusted && self.suspended.is_some(), ctx);
        ctx.output(Output::Expire { op, limits, private });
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
            ctx.store.floor = WallTime::default();
            self.suspended = None;
            ctx.store.inherited_floor = WallTime::default();
            ctx.store.open_changes += 1;
            ctx.registers.accept_expired(at);
            ctx.wake_at(Timer::Retention, ctx.now.time);
        }
        ctx.output(Output::DeclareReply { token, result: result.map_err(|fault| fault.to_string()) });
    }

    /// Handles the store's result, and schedules the next run: at once if there is more to remove.
    pub(crate) fn expired(&mut self, op: OpId, result: Option<RetentionStep>, ctx: &mut Context) {
        if self.operations.end(op) == Some(true) && result.is_some() {
            self.suspended = None;
        }
        let RetentionStep { floor, removed, more } = result.unwrap_or_default();
        if self.suspended.is_none() {
            ctx.store.floor = ctx.store.floor.max(floor);
        }
        ctx.store.held = ctx.store.held.saturating_sub(removed);
        if removed > 0 {
            ctx.event(Event::Expired { removed, floor });
        }
        ctx.wake_in(Timer::Retention, if more { Duration::ZERO } else { RUN_INTERVAL });
    }
}

/// Whether transactions of a private register expire, or have expired under an earlier retention.
pub(super) fn has_limit(register: &Register, ctx: &Context) -> bool {
    register.retention_age_ms.is_some() || register.floor(ctx.now.wall) > WallTime::default()
}

/// The floor that open registers will have once the clock is trusted. A peer that has just started still
/// stores older transactions, but is about to remove them. Such a copy must not count as a confirmation,
/// which would take the transaction out of its origin's outbox.
pub(super) fn coming_floor(wall: WallTime, ctx: &Context) -> WallTime {
    let by_age = ctx.config.retention_age.map(|age| before(wall, age));
    ctx.store.floor.max(by_age.unwrap_or_default())
}

/// The time at which to compute the floors that decide whether another peer's copy counts as a confirmation.
/// This is the local time, or the time of most linked peers if that is later, because a clock that is behind
/// makes new transactions too old for other peers. One peer alone cannot advance this time.
pub(super) fn confirmation_time(links: &Links, ctx: &Context) -> WallTime {
    if ctx.config.retention_age.is_none() && ctx.registers.is_empty() {
        // No floor depends on the time, and this runs for every acknowledgement.
        return ctx.now.wall;
    }
    ctx.now.wall.max(links.clocks(ctx.now.time).majority_time().unwrap_or_default())
}

/// Schedules the first run, if a retention limit is configured.
pub(super) fn start(ctx: &mut Context) {
    let has_private = ctx.registers.iter().any(|(_, register)| has_limit(register, ctx));
    let has_age = ctx.config.retention_age.is_some() || ctx.config.next_retention_age.is_some();
    if has_age || ctx.config.retention_bytes.is_some() || has_private {
        plan(ctx);
    }
}

/// Schedules the next run.
pub(super) fn plan(ctx: &mut Context) {
    ctx.wake_in(Timer::Retention, RUN_INTERVAL);
}

/// The time that lies `age` before `wall`, but not before the Unix epoch.
fn before(wall: WallTime, age: Duration) -> WallTime {
    let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    WallTime::from_unix_ms(wall.as_unix_ms().saturating_sub(age))
}

/// How long the wall clock must run without a jump before it is trusted.
fn stable_time_needed(ctx: &Context) -> Duration {
    ctx.config.retention_age.map_or(STEADY_AFTER, |age| age.min(STEADY_AFTER))
}
