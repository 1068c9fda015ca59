//! Keeps transactions from being lost with this peer. `peer.rs` passes acknowledgements, timers and store
//! results to `Durability`.
//!
//! A copy at a peer that has durable storage but is not a destination is only a *second copy*: it satisfies a
//! caller that waits for holders, but the transaction stays in the outbox.
//!
//! The parts:
//!
//! - `outbox` tracks this peer's transactions until a destination (see `retention/holder.rs`) holds them, and
//!   `queries` asks peers about them.
//! - `republish` gives an outbox transaction a new time and signature if it has fallen below a floor.
//! - `holders` counts the holders of a transaction, for callers that wait for a number of copies.
//! - `drain` and `hand_over` pass everything on before this peer leaves.
//! - `retention` removes old transactions. `trimming` removes those of private registers earlier, if another
//!   member keeps them.
//!
//! An argument `private` names a private register, and `None` stands for all open registers.
//!
//! When this peer is removed as a writer of a private register, its transactions after the last valid one
//! become *void*: the store hides them and returns them to the outbox.

mod backlogs;
mod copies;
mod coverage;
mod destinations;
mod drain;
mod first_pushes;
mod hand_over;
mod holders;
mod obstacle;
mod outbox;
mod overload;
mod partners;
mod private_drain;
mod queries;
mod republish;
mod retention;
mod trimming;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use self::backlogs::view_backlog;
use self::copies::{CopyJudge, is_destination, is_worth_asking, keeps_shorter};
pub(crate) use self::coverage::Coverage;
pub(crate) use self::destinations::{is_confined_to_lan, view_waits};
use self::drain::Drain;
use self::first_pushes::{Candidate, FirstPushes};
use self::hand_over::HandOver;
pub(crate) use self::holders::WantedHolders;
use self::holders::{Holders, HoldersAnswer};
use self::outbox::{Outbox, Publication, REMOVALS_BATCH_MAX, TRACKED_MAX};
pub(crate) use self::overload::SubmissionQueue;
use self::partners::holds_all_open;
use self::retention::Retention;
use self::trimming::Trimming;
use crate::clock_trust::DateVerdict;
use crate::context::timers::Timer;
use crate::context::{Context, Operations, Signal};
use crate::data::envelope::Envelope;
use crate::data::payload::Payload;
use crate::data::register::{RegisterId, Scope, StoredAs};
use crate::event::{LoadWhat, OutboxList, Output, Submit};
use crate::links::{Links, Session};
use crate::retention::CopyValue;
use crate::types::bounds::{IDS_PER_FRAME_MAX, PUSH_BODY_BYTES_MAX};
use crate::types::{LinkId, OpId, PeerId, TxId, WallTime};
use crate::view::DrainView;

/// Longest delay before removals from the outbox are written to the store. A removal lost in a crash only
/// costs another query. Guess: long enough to batch many.
const OUTBOX_WRITE_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of transactions that callers wait for and that are pushed ahead of the backlog on a new
/// link. Guess: the sales of a few tills during a short outage.
const AWAITED_PUSHED_MAX: usize = 16;

/// The purpose of a pending store access or signature.
#[derive(Debug)]
pub(crate) enum DurabilityOperation {
    /// Loads a transaction of the outbox to push it again.
    Retry,
    /// Loads a transaction of the outbox to push it first on a new link.
    FirstPush(Candidate),
    List,
    /// Finds out whether a transaction that a caller waits for is private.
    LookUp(TxId),
    /// Step 1 of republishing: loads the transaction.
    Read(TxId),
    /// Step 2 of republishing: signs the transaction again. Keeps a small body for the later push.
    Sign(TxId, Option<Payload>),
    /// Step 3 of republishing: replaces the transaction in the store.
    Write(Arc<Envelope>, Option<Payload>),
}

/// The publication time before which, by this peer's own date, a transaction is too old to be sent as it is.
/// Returns `None` if this peer is not a member of the register.
fn own_cutoff(private: Option<RegisterId>, ctx: &Context) -> Option<WallTime> {
    let is_member =
        private.is_none_or(|id| ctx.registers.get(&id).is_some_and(|register| register.is_member));
    is_member.then(|| ctx.retention_window(private).cutoff(ctx.clock.own_date()))
}

#[derive(Debug, Default)]
pub(crate) struct Durability {
    pub(crate) outbox: Outbox,
    /// Transactions in the outbox that were published before this are republished.
    republish_before: WallTime,
    pub(crate) holders: Holders,
    first_pushes: FirstPushes,
    drain: Option<Drain>,
    pub(crate) retention: Retention,
    pub(crate) trimming: Trimming,
    pub(crate) operations: Operations<DurabilityOperation>,
}

fn answer_holders(answers: impl IntoIterator<Item = HoldersAnswer>, ctx: &mut Context) {
    for (token, holders) in answers {
        ctx.output(Output::HoldersReply { token, holders: holders as u32 });
    }
}

/// Whether a round shows a copy of a transaction; `None` if the round was about other registers.
fn proves_copy(round: &Coverage<'_>, judge: &CopyJudge<'_>, tx: Publication, ctx: &Context) -> Option<bool> {
    let is_compared = tx.published >= round.compared_from(tx.private, ctx)?;
    Some(is_compared && judge.judge(tx.private, Some(tx.published), ctx).is_second_copy())
}

/// The outbox transactions of a round's registers for which the round proves no copy, such as those that were
/// too old when it began. They may exist nowhere else, so a drain treats them as missing.
fn list_unproven(outbox: &Outbox, round: &Coverage<'_>, judge: &CopyJudge<'_>, ctx: &Context) -> Vec<TxId> {
    let unproven = outbox.publications().filter(|(id, publication)| {
        proves_copy(round, judge, *publication, ctx)
            .is_some_and(|is_proven| !is_proven || outbox.is_republished_after(id, round.began))
    });
    unproven.map(|(id, _)| id).collect()
}

impl Durability {
    /// `outbox` is the number of transactions in the store that are not known to be delivered.
    pub(crate) fn new(outbox: u64) -> Self {
        Self { outbox: Outbox::new(outbox), ..Self::default() }
    }

    pub(crate) fn start(&mut self, ctx: &mut Context) {
        retention::start(ctx);
        self.notify_delivered(ctx);
    }

    /// Records that a transaction of this peer is durable, and for how many holders its submitter will wait.
    pub(crate) fn accepted(&mut self, envelope: &Envelope, holders_wanted: u32, ctx: &mut Context) {
        let private = envelope.header().private;
        self.outbox.accepted(envelope.key(), private, ctx.now.time);
        self.holders.accepted(envelope.id(), private, ctx.now.time);
        if holders_wanted > 0 {
            let is_pushed_whole =
                private.is_none() && envelope.header().body_bytes <= PUSH_BODY_BYTES_MAX as u64;
            self.holders.expect_wait(envelope.id(), holders_wanted, is_pushed_whole);
            ctx.wake_at(Timer::Holders, ctx.now.time);
        }
        self.wake_for_outbox(ctx);
    }

    /// Returns the number of callers that wait for holders, if `submit` would wait too and other peers
    /// confirm too slowly; otherwise `None`. With `Some`, the peer refuses the submission as busy.
    pub(crate) fn overload(
        &mut self,
        submit: &Submit,
        queue: SubmissionQueue,
        links: &Links,
        ctx: &Context,
    ) -> Option<usize> {
        // Round trips under load include the queues that are to be limited, so the limit would grow with
        // them.
        self.holders
            .overload(queue, links.idle_round_trip(), ctx.now.time)
            .filter(|_| submit.holders_wanted > 0)
    }

    /// Handles a new link, and loads the transactions to push on it first.
    ///
    /// If no other link leads to a holder of a register, or none to a destination, the register's earliest
    /// transaction in the outbox is pushed. A subscriber that gets a new transaction first would not know
    /// that it has to wait for earlier ones. The transactions that callers wait for are pushed too, because
    /// they may have been lost with the last link.
    pub(crate) fn link_ready(&mut self, link: LinkId, links: &Links, ctx: &mut Context) {
        destinations::find_linked(&mut self.outbox, links, ctx);
        self.wake_for_outbox(ctx);
        if let Some(session) = links.get(link) {
            self.trimming.link_ready(session, ctx);
        }
        // Nothing is pushed of a register for which this returns `None`.
        let floors = |private| {
            let is_only_link_that = |has_role: fn(&Session, Option<RegisterId>, &Context) -> bool| {
                let peers = links.active().filter(|session| has_role(session, private, ctx));
                peers.map(|session| session.link).eq([link])
            };
            own_cutoff(private, ctx)
                .filter(|_| is_only_link_that(is_worth_asking) || is_only_link_that(is_destination))
        };
        let awaited = self.holders.newest_awaited().take(AWAITED_PUSHED_MAX);
        let candidates = self.outbox.first_to_push(awaited, floors);
        for (id, candidate) in candidates.into_iter().take(IDS_PER_FRAME_MAX) {
            self.first_pushes.begin_load();
            self.load(id, DurabilityOperation::FirstPush(candidate), ctx);
        }
    }

    fn load(&mut self, id: TxId, operation: DurabilityOperation, ctx: &mut Context) {
        let op = self.operations.begin(operation, ctx);
        ctx.output(Output::Load { op, id, what: LoadWhat::Envelope });
    }

    fn wake_for_outbox(&self, ctx: &mut Context) {
        ctx.wake_at(Timer::Outbox, self.outbox.next());
    }

    /// Records that `peer` holds these transactions, for the waiting callers, the outbox and the drain. The
    /// drain ignores a copy at a peer that is no destination (`CopyValue::Interim`).
    pub(crate) fn confirmed(&mut self, peer: &PeerId, ids: &[TxId], links: &Links, ctx: &mut Context) {
        if ids.is_empty() {
            return;
        }
        let judge = CopyJudge::new(peer, links, ctx);
        for id in ids {
            let copy = match (self.outbox.publication(id), self.holders.presence(id)) {
                (Some(Publication { private, published }), _) => judge.judge(private, Some(published), ctx),
                (None, Some(StoredAs::Private(register))) => judge.judge(Some(register), None, ctx),
                (None, _) => judge.judge(None, None, ctx),
            };
            if copy == CopyValue::Ignored {
                continue;
            }
            if copy.is_second_copy() {
                answer_holders(self.holders.confirmed(judge.holder, id, ctx.now.time), ctx);
            }
            self.outbox.confirmed(id, copy);
            if let Some(drain) = self.drain.as_mut().filter(|_| copy != CopyValue::Interim) {
                drain.confirmed(peer, id);
            }
        }
        self.schedule_outbox_write(ctx);
    }

    /// Handles a peer's answer about which transactions it holds.
    pub(crate) fn receive_holds(&mut self, peer: &PeerId, ids: &[TxId], links: &Links, ctx: &mut Context) {
        self.confirmed(peer, ids, links, ctx);
        self.outbox.denied(peer, ids);
        self.trimming.receive_holds(peer, ids, links, ctx);
        if ids.iter().any(|id| !self.outbox.is_tracked(id)) {
            // Some ids have left the outbox, so there may be more to ask about. If all of them remain because
            // they wait to be republished, asking now would repeat the same query without a pause.
            self.wake_for_outbox(ctx);
        }
        if self.drain.is_some() {
            ctx.wake_at(Timer::Drain, ctx.now.time);
        }
    }

    /// Applies what a reconciliation round has shown another peer to hold: to the outbox, the waiting
    /// callers, the check before `register leave`, and the drain. Then republishes what was too old for the
    /// round.
    pub(crate) fn covered(&mut self, coverage: &Coverage<'_>, links: &Links, ctx: &mut Context) {
        let Coverage { peer, began, missing_remotely, scope, registers, .. } = *coverage;
        let judge = CopyJudge::new(&peer, links, ctx);
        // What the other peer's copies are worth in each register of the round.
        let compared: Vec<Option<RegisterId>> =
            if scope == Scope::Private { registers.iter().copied().map(Some).collect() } else { vec![None] };
        let values: BTreeMap<Option<RegisterId>, CopyValue> =
            compared.into_iter().map(|private| (private, judge.judge(private, None, ctx))).collect();
        if !values.values().any(|value| value.is_second_copy()) {
            return;
        }
        let is_destination_of = |private| values.get(&private) == Some(&CopyValue::Counts);
        let counted: Vec<RegisterId> =
            registers.iter().copied().filter(|id| is_destination_of(Some(*id))).collect();
        for (private, value) in &values {
            let is_proven = |publication| proves_copy(coverage, &judge, publication, ctx) == Some(true);
            self.outbox.covered(*private, *value, began, is_proven, missing_remotely);
        }
        self.schedule_outbox_write(ctx);
        self.count_holder(coverage, &judge, ctx);
        let session = links.active_link_to(&peer);
        let (counted, mut missing_remotely) = self.add_old_transactions(coverage, counted, session, ctx);
        if session.is_some() {
            // Before this peer leaves a private register, it checks which transactions only it holds. The
            // round is evidence for that check.
            ctx.copy_checks.note_round(began, &counted, &missing_remotely);
        }
        if let Some(drain) = &mut self.drain {
            missing_remotely.extend(list_unproven(&self.outbox, coverage, &judge, ctx));
            if scope == Scope::Private {
                // The drain must not ask the peer about a register that it has lost during the round.
                if registers.iter().all(|id| ctx.registers.may_disclose(Some(*id), &peer)) {
                    drain.covered_private(&peer, began, &counted, &missing_remotely);
                }
            } else if is_destination_of(None) && session.is_none_or(|session| holds_all_open(session, ctx)) {
                drain.covered(&peer, began, &missing_remotely);
            }
            ctx.wake_at(Timer::Drain, ctx.now.time);
        }
        self.note_floor(&peer, scope, coverage.floor, links, ctx);
    }

    /// Completes a round's result for a drain or `register leave`. A round leaves out the transactions that
    /// are older than `retention.privateAge`, so `Trimming` asks about those separately.
    ///
    /// Returns those of the private `registers` for which the result is now complete, and all transactions
    /// that the other peer is not known to hold.
    fn add_old_transactions(
        &mut self,
        coverage: &Coverage<'_>,
        mut registers: Vec<RegisterId>,
        session: Option<&Session>,
        ctx: &mut Context,
    ) -> (Vec<RegisterId>, Vec<TxId>) {
        let mut missing_remotely = coverage.missing_remotely.to_vec();
        let is_draining = self.drain.as_ref().is_some_and(|drain| !drain.is_done());
        registers.retain(|&id| {
            let Some(before) = coverage.left_out_before(id, ctx) else { return true };
            let is_wanted = is_draining || ctx.copy_checks.is_unsettled(&id);
            let successor = session.filter(|session| is_wanted && !keeps_shorter(session, id, ctx));
            let old_missing =
                successor.and_then(|session| self.trimming.find_missing(id, session.link, before, ctx));
            missing_remotely.extend(old_missing.iter().flatten());
            old_missing.is_some()
        });
        (registers, missing_remotely)
    }

    /// Continues to trim private registers. Returns the old transactions to send on a link.
    pub(crate) fn trim(&mut self, links: &mut Links, ctx: &mut Context) -> Option<(LinkId, Vec<TxId>)> {
        // The store deletes no transaction that is still in its outbox.
        self.notify_delivered(ctx);
        self.trimming.advance(&self.outbox, links, ctx)
    }

    /// Counts the other peer of a round as a holder of the transactions that the round has shown it to hold.
    fn count_holder(&mut self, coverage: &Coverage<'_>, judge: &CopyJudge<'_>, ctx: &mut Context) {
        let is_proven = |id: &TxId, presence: StoredAs| {
            let private = match presence {
                StoredAs::Absent => return false,
                StoredAs::Open => None,
                StoredAs::Private(register) => Some(register),
            };
            // The age of most of these transactions is unknown, so a round with a floor proves nothing.
            if coverage.compared_from(private, ctx) != Some(WallTime::default()) {
                return false;
            }
            // When a writer is removed from a private register, some of its transactions may become void. A
            // round leaves those out, so it proves nothing about them.
            let is_writer =
                |register| ctx.registers.get(&register).is_some_and(|known| known.is_writer(&ctx.me));
            let may_be_void =
                private.is_some_and(|register| !is_writer(register) || self.outbox.is_returned(id));
            let published = self.outbox.publication(id).map(|publication| publication.published);
            !may_be_void && judge.judge(private, published, ctx).is_second_copy()
        };
        let answers = self.holders.covered(
            judge.holder,
            coverage.began,
            coverage.missing_remotely,
            is_proven,
            ctx.now.time,
        );
        answer_holders(answers, ctx);
    }

    /// Republishes the outbox transactions that a comparison with `peer` has left out, because they lie below
    /// its `floor`.
    pub(crate) fn note_floor(
        &mut self,
        peer: &PeerId,
        scope: Scope,
        floor: WallTime,
        links: &Links,
        ctx: &mut Context,
    ) {
        // A copy at a peer that stores nothing durably does not count, so its floor does not matter.
        if links.active_link_to(peer).is_some_and(|session| !session.capabilities.keeps) {
            return;
        }
        // This peer's wall clock is far ahead, so it dates transactions by the linked peers' time. By the
        // wall clock, even a new date may be too old, and the transaction would be republished over and over.
        if ctx.clock.is_date_corrected() {
            return;
        }
        let own_floor = match links.clocks(ctx.now).judge_own_date() {
            // This peer's clock is ahead of the linked peers' clocks. Do not republish, because a
            // transaction's date can never be lowered again.
            DateVerdict::TooFarAhead => return,
            // Another clock confirms this one, so there is no need to wait until retention trusts it.
            DateVerdict::Plausible => ctx.retention_window(None).cutoff(ctx.now.wall),
            DateVerdict::Unknown => ctx.open_floor(),
        };
        // `floor` concerns only the open registers. `republish` computes the floor of each private register
        // itself.
        let floor = if scope == Scope::Private { self.republish_before } else { floor.max(own_floor) };
        destinations::find_linked(&mut self.outbox, links, ctx);
        self.republish(floor, ctx);
    }

    /// Starts or updates a drain. `leaving`: other peers that leave too. `leave`: the other peers are told to
    /// forget this one afterwards.
    pub(crate) fn drain(&mut self, leaving: Vec<PeerId>, leave: bool, ctx: &mut Context) {
        let drain = self.drain.get_or_insert_with(Drain::default);
        drain.update(leaving, leave);
        ctx.holders.leaving.clone_from(&drain.leaving);
        ctx.lifecycle.is_draining = true;
        ctx.wake_at(Timer::Drain, ctx.now.time);
    }

    /// Cancels a drain. Returns whether there was one.
    pub(crate) fn resume(&mut self, ctx: &mut Context) -> bool {
        ctx.lifecycle.is_draining = false;
        ctx.holders.leaving.clear();
        self.drain.take().is_some()
    }

    /// Advances a drain, if there is one. Returns whether other peers must now be told to forget this peer:
    /// see [`hand_over::advance`].
    pub(crate) fn continue_drain(&mut self, may_begin: bool, ctx: &mut Context) -> bool {
        self.drain.as_mut().is_some_and(|drain| hand_over::advance(drain, may_begin, ctx))
    }

    /// The requests that a drain makes of staying peers now; empty without a drain.
    pub(crate) fn hand_over(&mut self, links: &Links, ctx: &mut Context) -> Vec<HandOver> {
        self.drain.as_mut().map_or_default(|drain| hand_over::plan(drain, links, ctx))
    }

    pub(crate) fn drain_view(&self, links: &Links, ctx: &Context) -> Option<DrainView> {
        self.drain.as_ref().map(|drain| hand_over::view(drain, self.outbox.len(), links, ctx))
    }

    /// Handles a change of a private register, before it is stored.
    pub(crate) fn register_changed(&mut self, id: RegisterId, ctx: &mut Context) {
        if ctx.registers.get(&id).is_none_or(|register| !register.is_member) {
            self.outbox.forget_copies(id);
        }
        // The register may have other destinations now.
        if self.outbox.list_copied().any(|copied| copied.private == Some(id)) {
            ctx.wake_at(Timer::Outbox, ctx.now.time);
        }
        let Some(register) = ctx.registers.get(&id) else { return };
        let declaration = register.declaration();
        // This peer may also have lost its right to write because the owner that granted it was removed.
        let was_writer = register.was_writer || declaration.writer_removal(&ctx.uri).is_some();
        if was_writer && !register.is_writer(&ctx.me) {
            self.outbox.stop_confirming(id);
        }
        if register.retention.window().is_limited(ctx.now.wall) {
            retention::plan(ctx);
        }
        self.wake_for_outbox(ctx);
    }

    /// Handles a stored change of a private register, which may have removed this peer as a writer. The store
    /// then returns this peer's void transactions to the outbox, so the outbox is listed again.
    pub(crate) fn register_saved(&mut self, id: RegisterId, ctx: &mut Context) {
        if self.outbox.waits_for_store(id) {
            self.outbox.list_again(id);
            ctx.wake_at(Timer::OutboxWrite, ctx.now.time);
        }
    }

    /// Registers a caller that waits until enough other peers hold a transaction.
    pub(crate) fn await_holders(
        &mut self,
        token: u64,
        id: TxId,
        wanted: WantedHolders,
        wait: Duration,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        answer_holders(self.holders.wait(token, id, wanted, wait, ctx.now.time), ctx);
        if !wait.is_zero() && self.holders.presence(&id).is_none() {
            if ctx.registers.is_empty() {
                self.holders.set_presence(&id, StoredAs::Open);
            } else {
                let op = self.operations.begin(DurabilityOperation::LookUp(id), ctx);
                ctx.output(Output::Lookup { op, ids: vec![id] });
            }
        }
        // Ask now instead of setting a timer: the driver's timers fire up to a millisecond late, even those
        // that are already due.
        self.ask_for_holders(links, ctx);
    }

    /// Handles the store's answer about a transaction that a caller waits for.
    pub(crate) fn looked_up(&mut self, op: OpId, held: &[StoredAs]) {
        if let (Some(DurabilityOperation::LookUp(id)), [presence @ (StoredAs::Open | StoredAs::Private(_))]) =
            (self.operations.end(op), held)
        {
            self.holders.set_presence(&id, *presence);
        }
    }

    /// Schedules the store update for transactions that have left the outbox, or runs it at once if there are
    /// many.
    fn schedule_outbox_write(&mut self, ctx: &mut Context) {
        match self.outbox.delivered.len() {
            0 => {}
            REMOVALS_BATCH_MAX.. => self.notify_delivered(ctx),
            _ => ctx.wake_in(Timer::OutboxWrite, OUTBOX_WRITE_DELAY),
        }
    }

    /// Removes delivered transactions from the store's outbox, and requests the next page of it if needed.
    pub(crate) fn notify_delivered(&mut self, ctx: &mut Context) {
        let delivered = self.outbox.take_delivered();
        if !delivered.is_empty() {
            ctx.output(Output::RemoveFromOutbox(delivered));
        }
        if self.outbox.wants_list() {
            let op = self.operations.begin(DurabilityOperation::List, ctx);
            ctx.output(Output::ListOutbox { op, limit: TRACKED_MAX });
        }
    }

    /// Handles a page of the store's outbox. `list` is `None` if the store could not read it; the request is
    /// then retried.
    pub(crate) fn outbox_listed(&mut self, op: OpId, list: Option<OutboxList>, ctx: &mut Context) {
        self.operations.end(op);
        if list.is_none() {
            ctx.wake_in(Timer::OutboxWrite, OUTBOX_WRITE_DELAY);
        }
        self.outbox.listed(list, ctx.now.time);
        if self.outbox.is_outdated || !self.outbox.delivered.is_empty() {
            ctx.wake_in(Timer::OutboxWrite, OUTBOX_WRITE_DELAY);
        }
        self.wake_for_outbox(ctx);
        self.compare_soon(ctx);
    }

    fn compare_soon(&mut self, ctx: &mut Context) {
        if self.outbox.len() > 0 {
            ctx.signal(Signal::Compare);
        }
    }

    pub(crate) fn retry_outbox(&mut self, ids: &[TxId], ctx: &mut Context) {
        for id in ids.iter().take(IDS_PER_FRAME_MAX) {
            if self.outbox.retry(id) {
                self.load(*id, DurabilityOperation::Retry, ctx);
            }
        }
    }

    /// Removes these transactions from the outbox and the drain, without confirmation from a peer.
    pub(crate) fn discard_outbox(&mut self, ids: &[TxId], ctx: &mut Context) {
        for id in ids {
            self.outbox.discarded(id);
            if let Some(drain) = &mut self.drain {
                drain.discarded(id);
            }
        }
        // Update the store at once, because the caller waits until the removal is stored.
        self.notify_delivered(ctx);
    }
}
