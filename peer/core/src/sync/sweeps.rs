//! Keeps reconciliation working when one of two peers refuses many of the other's transactions
//! (docs/internals/reconciliation.md).
//!
//! A round handles as many differences as fit into its messages, and leaves the rest to the next round. But
//! refused transactions remain differences for ever. If they fill the messages, no round gets past them.
//!
//! A sweep solves this by comparing all ranges of the store in order. Each step looks like an ordinary round
//! with one question and one answer, so the remote peer needs no support for sweeps. `Tiles` keeps the ranges
//! (*tiles*) and decides what to ask. This file decides when, and requests the missing transactions.
//!
//! A remote transaction is *settled* once this peer holds it or has refused it.

use std::collections::VecDeque;
use std::time::Duration;

use rand::RngExt;

use super::ranges::Step;
use super::requests::{StepKind, is_new, request, send_step};
use super::round::{Purpose, Round, Side};
use super::schedule::Schedule;
use super::scope;
use super::sources;
use super::tiles::Tiles;
use crate::context::{Context, Signal};
use crate::data::register::{RegisterId, Scope};
use crate::dissemination::{Dissemination, REFUSED_FOR, TransactionStatus};
use crate::event::{RangeQuery, RangeView};
use crate::links::{Links, Session};
use crate::message::Sync;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, PeerId, Time, TxId, WallTime};
use crate::view::Size;

/// Most sweeps that run or are remembered, at about 40 KB each. A further one replaces the sweep that has
/// been idle longest.
const SWEEPS_MAX: usize = 32;
/// Most sweeps of the same registers at a time. More than one is allowed in case a remote peer is slow or
/// lies.
const PARALLEL_MAX: usize = 3;
/// How long a sweep runs before another sweep of the same registers may begin.
const HEAD_START: Duration = Duration::from_secs(30);
/// After an ordinary round, the steps of sweeps have priority over queued rounds for this long. Guess: time
/// for many steps, and little delay for a drain.
const PRIORITY_PERIOD: Duration = Duration::from_secs(1);
/// Unanswered steps in a row after which a sweep is abandoned. Guess.
const FAILURES_MAX: u32 = 8;
/// When a sweep's results expire, the next sweep fetches the refused transactions again. Each refused
/// transaction adds this much to the lifetime of the results, so that at most ten a second are fetched.
const MEMORY_PER_REFUSAL: Duration = Duration::from_millis(100);
/// Each transaction that a sweep leaves unsettled delays the next sweep with that peer by this much, because
/// the next sweep will find it again. Guess.
const PAUSE_PER_UNSETTLED: Duration = Duration::from_millis(3);
/// Longest pause between two sweeps with one peer. Guess.
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The probability that a round which ran out of room starts a sweep, if the remote peer requested
/// transactions in it. That peer is probably just catching up.
const SHARE_WHILE_SERVING: f64 = 0.25;

/// What earlier sweeps have found.
#[derive(Debug, Clone)]
struct SweepMemory {
    tiles: Tiles,
    expires: Time,
    /// This peer's floor at the last sweep. If the floor falls, transactions that were settled may be missing
    /// again.
    own_floor: WallTime,
}

#[derive(Debug, Default)]
struct SweepProgress {
    began: Time,
    /// The highest floor of any step.
    floor: WallTime,
    /// Steps that were opened since the last answer.
    unanswered: u32,
    /// The transactions that the current step has found missing.
    missing: Vec<TxId>,
    /// How many of the missing transactions this peer has refused.
    refused: u32,
    /// How many are held back because they are dated in the future.
    held_back: u32,
    /// How many did not arrive, or were dropped for a reason that may be temporary.
    missed: u32,
}

/// The sweep with one peer.
#[derive(Debug)]
struct Sweep {
    peer: PeerId,
    scope: Scope,
    registers: Vec<RegisterId>,
    memory: SweepMemory,
    /// `None` while the sweep is not running.
    progress: Option<SweepProgress>,
    /// The next sweep with this peer does not begin before this time.
    paused_until: Time,
}

impl Sweep {
    fn has_registers_of(&self, round: &Round) -> bool {
        self.scope == round.scope && self.registers == round.registers
    }

    fn matches_round(&self, round: &Round) -> bool {
        self.peer == round.peer && self.has_registers_of(round)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Sweeps {
    /// The sweep that took the latest step is at the back.
    all: VecDeque<Sweep>,
    /// Until this time, steps have priority over queued rounds.
    priority_until: Time,
}

impl Sweeps {
    pub(crate) fn size(&self) -> Size {
        Size { name: "sweeps", len: self.all.len(), max: SWEEPS_MAX }
    }

    /// Forgets the results of all sweeps. Called when refused transactions may have become acceptable, or
    /// stored ones were lost.
    pub(crate) fn forget_all(&mut self) {
        self.all.clear();
    }

    /// Forgets the results of the sweeps that cover this private register.
    pub(crate) fn forget_register(&mut self, id: RegisterId) {
        self.all.retain(|sweep| !sweep.registers.contains(&id));
    }

    /// Stops the sweep of a step whose link has ended. The next sweep skips what this one has settled.
    pub(super) fn abandon(&mut self, step: &Round) {
        if let Some(sweep) = self.all.back_mut().filter(|sweep| sweep.matches_round(step)) {
            sweep.progress = None;
        }
    }

    pub(super) fn have_priority(&self, now: Time) -> bool {
        now < self.priority_until
    }

    /// Handles the end of a round that this peer has opened. If the round could not get past its differences,
    /// begins a sweep, provided that `may_begin`. Returns whether the round was a step that has requested and
    /// settled transactions.
    pub(super) fn round_ended(
        &mut self,
        round: &mut Round,
        may_begin: bool,
        transactions: &Dissemination,
        ctx: &mut Context,
    ) -> bool {
        if round.is_sweep_step() {
            return self.end_step(round, transactions, ctx);
        }
        self.priority_until = ctx.now.time + PRIORITY_PERIOD;
        if may_begin && round.is_obstructed() && (round.sent == 0 || ctx.rng.random_bool(SHARE_WHILE_SERVING))
        {
            self.begin(round, ctx);
        }
        false
    }

    /// Begins a sweep with the peer of `round`, unless a pause or a limit forbids it. Reuses the results of
    /// an earlier sweep if they are still valid.
    fn begin(&mut self, round: &Round, ctx: &Context) {
        let now = ctx.now.time;
        let own_floor = ctx.open_floor();
        let alike = || self.all.iter().filter(|sweep| sweep.has_registers_of(round));
        let running = || alike().filter_map(|sweep| sweep.progress.as_ref());
        let last = alike().find(|sweep| sweep.peer == round.peer);
        let is_running_or_paused =
            last.is_some_and(|last| last.progress.is_some() || now < last.paused_until);
        let waits_for_others =
            running().count() >= PARALLEL_MAX || running().any(|other| now < other.began + HEAD_START);
        if is_running_or_paused || waits_for_others {
            return;
        }
        // A peer that drains, or that checks which transactions only it holds, must learn what the remote
        // peer lacks. It can therefore skip no tile.
        let must_compare_all = ctx.lifecycle.is_draining || ctx.copy_checks.awaits_any(&round.registers);
        // Prefer the last sweep with this peer. A sweep with another peer is useful too, because peers mostly
        // hold the same transactions.
        let remembered = last
            .into_iter()
            .chain(alike().rev())
            .map(|sweep| &sweep.memory)
            .find(|memory| now < memory.expires && memory.own_floor <= own_floor && !must_compare_all);
        let (mut tiles, expires) = remembered.map_or_else(
            || (Tiles::default(), now + REFUSED_FOR),
            |memory| (memory.tiles.clone(), memory.expires),
        );
        tiles.restart();
        self.all.retain(|sweep| (sweep.peer, sweep.scope) != (round.peer, round.scope));
        if self.all.len() >= SWEEPS_MAX {
            let Some(resting) = self.all.iter().position(|sweep| sweep.progress.is_none()) else { return };
            self.all.remove(resting);
        }
        self.all.push_back(Sweep {
            peer: round.peer,
            scope: round.scope,
            registers: round.registers.clone(),
            memory: SweepMemory { tiles, expires, own_floor },
            progress: Some(SweepProgress { began: now, ..SweepProgress::default() }),
            paused_until: now,
        });
    }

    /// Opens the next step of the sweep that has waited longest, unless a round of this peer is under way. A
    /// sweep that cannot take a step is stopped, for example if its link is gone, the shared registers have
    /// changed, or a backlog is in transit. The next sweep is then tried.
    pub(super) fn open_step(&mut self, schedule: &mut Schedule, links: &mut Links, ctx: &mut Context) {
        while !schedule.has_own_round()
            && let Some(index) = self.all.iter().position(|sweep| sweep.progress.is_some())
            && let Some(mut sweep) = self.all.remove(index)
        {
            let compared = (sweep.scope, sweep.registers.clone());
            let number = ctx.rng.random();
            let now = ctx.now.time;
            if let Some(session @ &Session { link, .. }) = links.active_link_to(&sweep.peer)
                && scope::shared_with(session, sweep.scope.kind(), ctx).as_ref() == Some(&compared)
                && let Some(progress) = &mut sweep.progress
                && progress.unanswered < FAILURES_MAX
                && !sweep.memory.tiles.is_overgrown()
                && ctx.store.fault.is_none()
                && !sources::meets_backlog(schedule, session, sweep.scope.kind())
                && schedule.open(link, sweep.peer, number, session.rtt.timeout(), now)
                && let Some(round) = schedule.get_mut(link, Side::Own)
            {
                progress.unanswered += 1;
                (round.scope, round.registers) = compared;
                round.age_max = scope::age_max(session, ctx);
                round.purpose = Purpose::SweepStep;
                round.findings.is_partial = true;
                let step = Step { ranges: sweep.memory.tiles.ask(), partial: true, ..Step::default() };
                send_step(link, (number, sweep.scope), step, StepKind::Opening, links, ctx);
            } else {
                sweep.progress = None;
            }
            self.all.push_back(sweep);
        }
    }

    /// The store queries for the answer to a step. `None`: the answer is of no use, and the step times out.
    pub(super) fn queries(&self, round: &Round, answer: &mut Sync) -> Option<Vec<RangeQuery>> {
        let is_busy = answer.partial && answer.ranges.is_empty();
        let sweep = self.all.back().filter(|sweep| sweep.matches_round(round) && !is_busy)?;
        sweep.memory.tiles.queries(&mut answer.ranges)
    }

    /// Compares the answer to a step with the store's `views`. Returns the ids that this peer lacks.
    pub(super) fn compare(
        &mut self,
        round: &Round,
        mut answer: Sync,
        mut views: Vec<RangeView>,
        session: &Session,
        ctx: &Context,
    ) -> Vec<TxId> {
        let sweep = self.all.back_mut().filter(|sweep| sweep.matches_round(round));
        let Some(Sweep { memory, progress: Some(progress), .. }) = sweep else { return Vec::new() };
        if memory.tiles.is_list(&answer.ranges) {
            scope::hide_erased(&mut answer.ranges, &mut views, round, session, ctx);
        }
        progress.unanswered = 0;
        progress.floor = progress.floor.max(round.floor);
        progress.missing = memory.tiles.apply(&answer.ranges, views, answer.partial);
        progress.missing.clone()
    }

    /// Records whether the transactions that a step found missing were stored, refused or missed. After the
    /// last step, writes the result of the whole sweep into `round`. Returns whether the step has requested
    /// and settled transactions.
    fn end_step(&mut self, round: &mut Round, transactions: &Dissemination, ctx: &Context) -> bool {
        let Some(sweep) = self.all.back_mut().filter(|sweep| sweep.matches_round(round)) else {
            return false;
        };
        let Some(mut progress) = sweep.progress.take().filter(|_| !round.is_deferred) else { return false };
        let memory = &mut sweep.memory;
        let now = ctx.now.time;
        let is_held_back = transactions.intake.held_back(ctx.now.wall);
        let mut has_settled = false;
        for id in std::mem::take(&mut progress.missing) {
            match transactions.seen.remembered(&id, now) {
                status @ (TransactionStatus::Held | TransactionStatus::Refused) => {
                    memory.tiles.settle(&id);
                    progress.refused =
                        progress.refused.saturating_add((status == TransactionStatus::Refused).into());
                    has_settled = true;
                }
                _ if is_held_back(&id) => progress.held_back = progress.held_back.saturating_add(1),
                _ => progress.missed = progress.missed.saturating_add(1),
            }
        }
        memory.expires = memory.expires.max(progress.began + MEMORY_PER_REFUSAL * progress.refused);
        if memory.tiles.is_finished() {
            let unsettled = progress.missed.saturating_add(progress.held_back);
            sweep.paused_until = now + (PAUSE_PER_UNSETTLED * unsettled).min(PAUSE_MAX);
            round.began = progress.began;
            round.floor = progress.floor;
            round.purpose = Purpose::LastSweepStep { is_caught_up: progress.missed == 0 };
            if let Some(missing_remotely) = memory.tiles.missing_remotely.take() {
                round.findings.missing_remotely = missing_remotely;
                round.findings.is_partial = false;
            }
        } else {
            sweep.progress = Some(progress);
        }
        has_settled && round.transfer.asked > 0
    }
}

/// What a step does about the transactions that it has found missing.
pub(super) struct StepRequests {
    /// The transactions to request.
    pub(super) want: Vec<TxId>,
    /// The transactions that are already arriving, which the step only waits for.
    arriving: Vec<TxId>,
}

impl StepRequests {
    pub(super) fn new(
        missing: Vec<TxId>,
        schedule: &Schedule,
        transactions: &Dissemination,
        ctx: &Context,
    ) -> Self {
        let now = ctx.now.time;
        let is_held_back = transactions.intake.held_back(ctx.now.wall);
        let (arriving, mut want): (Vec<TxId>, Vec<TxId>) = missing
            .into_iter()
            .partition(|id| transactions.seen.remembered(id, now) == TransactionStatus::Pending);
        // `true`: the store has shown that these ids are absent. A held-back transaction is already here, and
        // waits for its date.
        want.retain(|id| is_new(id, true, transactions, now) && schedule.may_want(id) && !is_held_back(id));
        Self { want, arriving }
    }

    /// Sends the requests, and lets the step on this link wait for the transactions.
    pub(super) fn send(self, link: LinkId, schedule: &mut Schedule, links: &mut Links, ctx: &mut Context) {
        let Some(&mut Round { peer, scope, .. }) = schedule.get_mut(link, Side::Own) else { return };
        schedule.want(link, Side::Own, &self.want);
        schedule.note_missing(link, Side::Own, &self.arriving, |_| true);
        ctx.signal(Signal::HeldBy { peer, ids: self.arriving });
        for want in self.want.chunks(IDS_PER_FRAME_MAX) {
            request(link, scope, want.to_vec(), links, ctx);
        }
    }
}
