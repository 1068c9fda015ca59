//! Turns the store's summaries of ranges (`RangeView`) into the next message of a round.
//!
//! `sync/mod.rs` receives the remote peer's ranges and queries the store. `ranges.rs` computes the
//! differences. This file decides which of the missing transactions to request, updates the round, and sends
//! the message.

use super::ranges::Step;
use super::requests::{StepKind, send_step};
use super::round::Turn;
use super::sweeps::StepRequests;
use super::{Comparison, Reconciliation, Side, SyncOperation, catch_up, ranges, requests, scope, sources};
use crate::context::timers::Timer;
use crate::context::{Context, Signal};
use crate::data::register::Scope;
use crate::dissemination::{Dissemination, TransactionStatus};
use crate::event::RangeView;
use crate::links::Links;
use crate::message::{Sync, SyncBound, SyncContent, SyncRange};
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, OpId};

impl Reconciliation {
    /// Handles the result of a store query: opens a round, continues a sweep, or answers the remote peer.
    pub(crate) fn inspected(
        &mut self,
        op: OpId,
        mut views: Vec<RangeView>,
        transactions: &Dissemination,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        match self.operations.end(op) {
            Some(SyncOperation::Open { link, lower, changes }) => {
                // If the store has failed, the round times out.
                let round = self.schedule.progress(link, Side::Own, ctx.now.time);
                let (Some(view), Some(round)) = (views.pop(), round) else { return };
                round.turn = Turn::RemotePeer;
                if round.scope == Scope::Open {
                    ctx.store.held = view.fingerprint.count;
                    self.agreement.set_fingerprint(&view.fingerprint, changes);
                }
                let step = ranges::open(lower, SyncBound::MAX, &view);
                self.record_and_send(link, Side::Own, step, StepKind::Opening, links, ctx);
            }
            Some(SyncOperation::Sweep(link, answer)) => {
                self.continue_step(link, answer, views, transactions, links, ctx);
            }
            Some(SyncOperation::Compare(comparison)) => {
                self.answer(comparison, views, transactions, links, ctx);
            }
            None => {}
        }
    }

    /// Answers the remote peer's ranges, given the store's `views` of the same ranges. The answer normally
    /// requests the listed transactions that are new here. It requests none if a nearer peer is to supply
    /// them, and at most one if a download may be bringing them already or the store is failing.
    fn answer(
        &mut self,
        comparison: Comparison,
        mut views: Vec<RangeView>,
        transactions: &Dissemination,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Comparison { link, side, round: number, mut ranges, listed, list_ids } = comparison;
        let Some((_, round)) = self.schedule.find(link, number) else { return };
        round.turn = Turn::RemotePeer;
        if views.len() != ranges.len() {
            return;
        }
        if !scope::is_allowed(round, ctx) {
            return self.record_and_send(link, side, Step::default(), StepKind::Reply, links, ctx);
        }
        // Hiding the erased transactions that the remote peer cannot store may move a range.
        let must_query_again = links
            .get(link)
            .is_some_and(|session| scope::hide_erased(&mut ranges, &mut views, round, session, ctx));
        if must_query_again {
            self.mark_awaiting_store(link, side, ctx);
            return self.compare(Comparison { link, side, round: number, ranges, listed, list_ids }, ctx);
        }
        let requested_before = round.transfer.asked;
        let peer = round.peer;
        let schedule = &self.schedule;
        let now = ctx.now.time;
        // Transactions that are dated in the future are already here and wait for their date.
        let is_held_back = transactions.intake.held_back(ctx.now.wall);
        let wants = |id: &_, is_absent| {
            requests::is_new(id, is_absent, transactions, now) && schedule.may_want(id) && !is_held_back(id)
        };
        let is_backlog = side == Side::Own && ranges.iter().any(is_too_long_to_request);
        let first_list = catch_up::first_list(&ranges);
        let mut step = ranges::answer(ranges, views, &listed, list_ids, wants);
        if let Some((round, session)) = self.schedule.get_mut(link, side).zip(links.get(link)) {
            round.findings.is_truncated |= step.partial || is_backlog || step.want.len() >= IDS_PER_FRAME_MAX;
            round.findings.missing_from =
                round.findings.missing_from.into_iter().chain(step.missing_from).min();
            catch_up::note_missing(round, step.want.len(), first_list, session, ctx);
        }
        // The length of a backlog is not known yet, so it counts as larger than any limit.
        let count = if is_backlog { usize::MAX } else { step.want.len() + requested_before };
        if !step.want.is_empty() && self.leaves_to_nearer_peer(link, side, count, links, ctx) {
            return self.record_and_send(link, side, Step::nothing_compared(), StepKind::Reply, links, ctx);
        }
        let is_sample = self.schedule.get(link, side).zip(links.get(link)).is_some_and(|(round, session)| {
            sources::takes_sample(&self.schedule, round, step.want.len(), session)
        });
        if is_sample {
            // A download may already be bringing these transactions, so request only one per round, as a
            // sample (`sources.rs`). Take the last one, because the first ones may be arriving.
            step.want = step.want.pop().into_iter().filter(|_| requested_before == 0).collect();
        }
        // Tell the round what is missing but not requested: it waits for those, or cannot count as caught up.
        let mut missing = ranges::without(std::mem::take(&mut step.missing), &step.want);
        let status = |id: &_| transactions.seen.remembered(id, now);
        let is_arriving = |id: &_| status(id) == TransactionStatus::Pending;
        missing.retain(|id| !is_held_back(id) && (status(id) == TransactionStatus::New || is_arriving(id)));
        // The remote peer holds transactions that are arriving here, so it can supply the rest of their
        // bodies.
        ctx.signal(Signal::HeldBy { peer, ids: missing.iter().copied().filter(is_arriving).collect() });
        self.schedule.note_missing(link, side, &missing, is_arriving);
        if ctx.store.fault.is_some() {
            // The store is failing. One requested transaction is enough to learn whether it works again.
            step.want.truncate(1);
        }
        self.record_and_send(link, side, step, StepKind::Reply, links, ctx);
    }

    /// Requests the transactions that a step of a sweep has found missing, given the store's `views` of the
    /// answer's ranges.
    fn continue_step(
        &mut self,
        link: LinkId,
        answer: Sync,
        views: Vec<RangeView>,
        transactions: &Dissemination,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(((_, round), session)) = self.schedule.find(link, answer.round).zip(links.get(link)) else {
            return;
        };
        round.turn = Turn::Ended;
        ctx.wake_at(Timer::SyncRound, ctx.now.time);
        if views.len() != answer.ranges.len() || !scope::is_allowed(round, ctx) {
            return;
        }
        let first_list = catch_up::first_list(&answer.ranges);
        let missing = self.sweeps.compare(round, answer, views, session, ctx);
        let requests = StepRequests::new(missing, &self.schedule, transactions, ctx);
        if let Some(round) = self.schedule.progress(link, Side::Own, ctx.now.time) {
            catch_up::note_missing(round, requests.want.len(), first_list, session, ctx);
        }
        if !self.leaves_to_nearer_peer(link, Side::Own, requests.want.len(), links, ctx) {
            requests.send(link, &mut self.schedule, links, ctx);
        }
    }

    /// Whether to get `count` missing transactions from this peer's own site (`crossing.rs`), LAN or hub
    /// (`detours.rs`) instead of over this link. Marks the round as deferred if so. For private registers,
    /// also queues a round with a local member.
    fn leaves_to_nearer_peer(
        &mut self,
        link: LinkId,
        side: Side,
        count: usize,
        links: &Links,
        ctx: &mut Context,
    ) -> bool {
        let (Some(session), Some(round)) = (links.get(link), self.schedule.get_mut(link, side)) else {
            return false;
        };
        if self.detours.defers(session, round, count, links, ctx) {
            round.is_deferred = true;
            return true;
        }
        if !round.is_private() {
            round.is_deferred = self.crossing.defers(session, count, links, ctx);
            return round.is_deferred;
        }
        let member = self.private_crossing.member_to_ask_first(session, count, &round.registers, links, ctx);
        round.is_deferred = member.is_some();
        if let Some(member) = member {
            self.enqueue_private(member, ctx);
        }
        member.is_some()
    }

    fn record_and_send(
        &mut self,
        link: LinkId,
        side: Side,
        mut step: Step,
        kind: StepKind,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if self.schedule.get_mut(link, side).is_some_and(|round| !scope::is_allowed(round, ctx)) {
            // The remote peer was removed from a register while the store was read.
            step = Step::nothing_compared();
        }
        self.schedule.want(link, side, &step.want);
        self.schedule.note_missing_remotely(link, side, std::mem::take(&mut step.missing_remotely));
        if let Some(round) = self.schedule.progress(link, side, ctx.now.time) {
            round.listed = std::mem::take(&mut step.listed);
            round.turn = Turn::after_message(!step.ranges.is_empty());
            round.findings.is_partial |= step.partial;
            send_step(link, (round.number, round.scope), step, kind, links, ctx);
        }
        ctx.wake_at(Timer::SyncRound, ctx.now.time);
    }
}

/// Whether the range lists more ids than one message can request.
fn is_too_long_to_request(range: &SyncRange) -> bool {
    matches!(&range.content, SyncContent::Ids(ids) if ids.len() > IDS_PER_FRAME_MAX)
}
