//! Set reconciliation: two peers compare what they store and request what they lack. It guarantees that no transaction is lost when pushes
//! and announcements fail, and is not the fast path. `peer.rs` passes in the `Sync` messages, timers and store results.
//!
//! One comparison is a round. Rounds are opened on new links and periodically. For each message, `hear` takes the remote peer's ranges,
//! `compare` asks the store about them, and `inspected` sends the answer.
//!
//! A round compares either open or private registers (its scope), and only transactions published since the floor, before which retention
//! keeps nothing. A gap is a long run of missing transactions, as after time offline.

mod agreement;
mod crossing;
mod floor;
mod gap;
mod ranges;
mod schedule;
mod scope;

use rand::Rng;

use self::agreement::Agreement;
use self::crossing::{LOCAL_ROUND_INTERVAL, Partner, PrivateCrossing, SiteCrossing};
use self::ranges::{ListedRange, Step};
use self::schedule::Schedule;
use crate::context::{Context, Operations, Signal};
use crate::dissemination::{Dissemination, TransactionStatus};
use crate::event::{Event, Output, RangeDetail, RangeQuery, RangeView, SendPriority};
use crate::links::Links;
use crate::message::{Message, Sync, SyncBound, SyncContent, SyncRange};
use crate::register::{OpenRegisters, Scope};
use crate::timers::Timer;
use crate::types::bounds::SYNC_LISTS_MAX;
use crate::types::{LinkId, OpId, PeerId, TxId};

pub(crate) use self::schedule::{Round, Side};

/// Delay before a peer that has not caught up since its start tries a round with another peer. Guess.
const CATCH_UP_AFTER: std::time::Duration = std::time::Duration::from_millis(300);

/// The purpose of a pending store query.
#[derive(Debug)]
pub(crate) enum SyncOperation {
    /// Reads the fingerprint that opens a round.
    Open {
        link: LinkId,
        lower: SyncBound,
        /// The store's count of changes at the time of the query.
        changes: u64,
    },
    /// Finds the end of a gap.
    MeasureGap(LinkId),
    Compare(Comparison),
}

/// Ranges of the other side, to be compared with what the store holds.
#[derive(Debug)]
pub(crate) struct Comparison {
    link: LinkId,
    side: Side,
    round: u64,
    ranges: Vec<SyncRange>,
    /// What this side has listed before.
    listed: Vec<ListedRange>,
    /// Frames of lists that may follow the answer.
    lists: u32,
}

/// State of the reconciliation subsystem.
#[derive(Debug, Default)]
pub(crate) struct Reconciliation {
    pub(crate) schedule: Schedule,
    pub(crate) agreement: Agreement,
    pub(crate) crossing: SiteCrossing,
    private_crossing: PrivateCrossing,
    /// A round has shown that this peer holds everything that another peer held.
    pub(crate) is_caught_up: bool,
    pub(crate) operations: Operations<SyncOperation>,
}

impl Reconciliation {
    /// Handles a newly established link to `peer`.
    pub(crate) fn link_ready(&mut self, peer: PeerId, ctx: &mut Context) {
        // The peer with the lower id opens the round. A peer that has not caught up since its start always opens one.
        if ctx.me < peer || !self.is_caught_up {
            self.schedule.enqueue(peer, false);
            ctx.wake_at(Timer::SyncRound, ctx.now.time);
        }
        self.enqueue_private(peer, ctx);
    }

    /// Queues a round about the private registers that are shared with `peer`, if there are any.
    pub(crate) fn enqueue_private(&mut self, peer: PeerId, ctx: &mut Context) {
        if ctx.registers.shares_any_with(&peer) {
            self.schedule.enqueue(peer, true);
            ctx.wake_at(Timer::SyncRound, ctx.now.time);
        }
    }

    /// Queues rounds with a member of each private register. Returns these peers.
    pub(crate) fn enqueue_co_members(&mut self, links: &mut Links, ctx: &Context) -> Vec<PeerId> {
        let peers = scope::next_co_members(links, ctx);
        for peer in &peers {
            self.schedule.enqueue(*peer, true);
        }
        peers
    }

    /// Ends the rounds of a closed link.
    pub(crate) fn link_ended(&mut self, link: LinkId, ctx: &mut Context) {
        for round in self.schedule.unlinked(link) {
            report_ended(&round, ctx);
        }
    }

    /// Queues a round with a random linked peer.
    pub(crate) fn enqueue_random(&mut self, links: &Links, ctx: &mut Context) {
        let peer = match self.crossing.next_partner(links, ctx) {
            Partner::Peer(peer) => Some(peer),
            partner => scope::random_partner(partner == Partner::Foreign, links, ctx),
        };
        if let Some(peer) = peer {
            self.schedule.enqueue(peer, false);
        }
    }

    /// Replaces a round that is nearly over by the next one. Returns the link and the replaced round, which has then ended.
    pub(crate) fn follow_round(&mut self, ctx: &mut Context) -> Option<(LinkId, Round)> {
        let link = self.schedule.nearly_over()?;
        let number = ctx.rng.random();
        Some((link, self.schedule.follow(link, number, ctx.now.time)?))
    }

    /// Checks whether this peer has caught up, after a round that it opened has ended.
    pub(crate) fn note_caught_up(&mut self, round: &Round, links: &Links, ctx: &mut Context) {
        let is_caught_up = round.is_caught_up() && ctx.store.fault.is_none();
        if round.is_private() {
            for id in &round.registers {
                if let Some(register) = ctx.registers.get_mut(id) {
                    register.is_caught_up |= is_caught_up;
                }
            }
            return;
        }
        if self.is_caught_up {
            return;
        }
        if is_caught_up
            && links.active_link_to(&round.peer).is_none_or(|session| scope::is_best_partner(session, links))
        {
            self.is_caught_up = true;
        } else {
            ctx.wake_in(Timer::SyncPeriodic, CATCH_UP_AFTER);
        }
    }

    /// Chooses the peer for the next round after one has ended. `has_outbox`: there are transactions that no other peer is known to hold.
    pub(crate) fn continue_after(
        &mut self,
        side: Side,
        round: &Round,
        has_outbox: bool,
        transactions: &Dissemination,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        // Fetch by id what the round found but did not deliver. Another round would need several frames to find it again, and each of them
        // could be lost too.
        let is_missing =
            |id: &&TxId| transactions.seen.remembered(id, ctx.now.time) == TransactionStatus::New;
        let ids: Vec<TxId> = round.left_over().filter(is_missing).copied().collect();
        if let Some(link) = links.active_link_to(&round.peer).map(|session| session.link)
            && !ids.is_empty()
            && scope::is_allowed(round, ctx)
        {
            self.schedule.by_name = ids.iter().copied().collect();
            let fetch = Message::Fetch { ids, salt: 0, short_ids: Vec::new(), whole: false };
            links.send(link, SendPriority::Control, fetch, ctx);
        }
        // If the round received transactions, there may be more. Transactions sent are no reason for another round: the remote peer may be
        // unable to store them, and otherwise asks again itself. Nor are transactions whose push was in flight: under load every round
        // finds some.
        let has_brought = round.received > if self.is_caught_up { round.pushed } else { 0 };
        if !round.is_private() {
            let is_complete = side == Side::Own && round.is_complete();
            self.crossing.round_ended(&round.peer, has_brought, is_complete, links, ctx);
        } else if side == Side::Own
            && let Some(foreign) = self.private_crossing.round_ended(&round.peer, has_brought, links, ctx)
        {
            self.enqueue_private(foreign, ctx);
        }
        if self.crossing.is_deferring() {
            ctx.wake_in(Timer::SyncPeriodic, LOCAL_ROUND_INTERVAL);
        }
        if has_brought {
            self.schedule.enqueue(round.peer, round.is_private());
        } else if side == Side::Own && round.has_timed_out() && round.is_private() {
            self.enqueue_co_members(links, ctx);
        } else if side == Side::Own && round.has_timed_out() {
            self.enqueue_random(links, ctx);
        } else if side == Side::Answer && has_fetched(round, links) && has_outbox {
            // The remote peer has fetched all that it lacked. A round opened by this peer verifies that, and so confirms the outbox.
            self.schedule.enqueue(round.peer, round.is_private());
        }
    }

    /// Opens the rounds that are due.
    pub(crate) fn open_rounds(&mut self, links: &Links, ctx: &mut Context) {
        while let Some((peer, is_private)) = self.schedule.next() {
            let Some(session) = links.active_link_to(&peer) else { continue };
            let Some(compared) = scope::of(session, is_private, ctx) else {
                // This peer has nothing to catch up with if no linked peer can hold any of its open registers.
                let is_all_there_is =
                    session.capabilities.holds.is_partial() && scope::is_best_partner(session, links);
                self.is_caught_up |=
                    !is_private && (is_all_there_is || ctx.config.holds == OpenRegisters::chosen([]));
                continue;
            };
            let (link, number) = (session.link, ctx.rng.random());
            if self.schedule.open(link, peer, number, session.rtt.timeout(), ctx.now.time)
                && let Some(round) = self.schedule.get_mut(link, Side::Own)
            {
                (round.scope, round.registers) = compared;
                self.open_round(link, ctx);
            }
        }
        ctx.reset_timer(Timer::SyncRound, self.schedule.next_timeout());
    }

    /// Requests the fingerprint of the store, for the first message of a round.
    pub(crate) fn open_round(&mut self, link: LinkId, ctx: &mut Context) {
        self.ask_store(link, Side::Own, ctx);
        let is_open = self.schedule.get_mut(link, Side::Own).is_some_and(|round| round.scope == Scope::Open);
        let lower = if is_open { floor::bound(ctx.store.floor) } else { SyncBound::MIN };
        self.summarize(
            link,
            Side::Own,
            vec![ranges::opening_query(lower, SyncBound::MAX)],
            SyncOperation::Open { link, lower, changes: ctx.store.open_changes },
            ctx,
        );
    }

    /// Queries the store about ranges of what a round compares.
    fn summarize(
        &mut self,
        link: LinkId,
        side: Side,
        queries: Vec<RangeQuery>,
        purpose: SyncOperation,
        ctx: &mut Context,
    ) {
        let Some(round) = self.schedule.get_mut(link, side) else { return };
        let floor = round.floor.max(scope::floor(round.scope, ctx));
        let selection = scope::selection(round, floor, ctx);
        if round.is_private() {
            round.floor = floor;
        }
        let op = self.operations.begin(purpose, ctx);
        ctx.output(Output::SummarizeRanges { op, queries, selection });
    }

    /// Marks the round as waiting for the store; `summarize` makes the query.
    fn ask_store(&mut self, link: LinkId, side: Side, ctx: &Context) {
        if let Some(round) = self.schedule.progress(link, side, ctx.now.time) {
            round.asking = true;
        }
    }

    /// Handles a `Sync` message. Returns the transactions that the remote peer requests, and the ranges to compare afterwards.
    pub(crate) fn receive(
        &mut self,
        link: LinkId,
        sync: Sync,
        links: &mut Links,
        ctx: &mut Context,
    ) -> Option<(Vec<TxId>, Option<Comparison>)> {
        let (number, now) = (sync.round, ctx.now.time);
        if sync.opening && sync.ranges.is_empty() {
            // A request for the transactions of a gap has no ranges, and starts no round.
            if let Some(session) = links.get_mut(link) {
                session.note_fetches(true);
            }
            return Some((sync.want, None));
        }
        if !sync.opening && self.schedule.gap_of(link).is_some_and(|gap| gap.awaits(number)) {
            self.list_gap(link, sync, ctx);
            return None;
        }
        let nothing = Step { partial: true, ..Step::default() };
        let scope = sync.scope;
        if sync.opening && !self.start_answering(link, &sync, links, ctx) {
            // Nothing was compared.
            send_step(link, (number, scope), nothing, false, links, ctx);
            return None;
        }
        // Ignore the message if the round's exchange has ended or a store query is pending.
        let expects_message = |round: &Round| round.is_exchanging && !round.asking && round.scope == scope;
        let (side, round) = self.schedule.find(link, number).filter(|(_, round)| expects_message(round))?;
        if !round.count_message() {
            send_step(link, (number, scope), nothing, false, links, ctx);
            ctx.wake_at(Timer::SyncRound, now);
            return None;
        }
        round.sent += sync.want.len() as u64;
        round.partial |= sync.partial;
        round.floor = round.floor.max(sync.floor);
        let listed = std::mem::take(&mut round.listed);
        round.is_exchanging = !sync.ranges.is_empty();
        self.schedule.progress(link, side, now);
        if sync.ranges.is_empty() {
            ctx.wake_at(Timer::SyncRound, now);
            return Some((sync.want, None));
        }
        self.ask_store(link, side, ctx);
        ctx.wake_at(Timer::SyncRound, self.schedule.next_timeout());
        // If no range is left above the floor, there is nothing to compare and the answer is empty.
        let ranges = if scope == Scope::Open {
            floor::lift(sync.ranges, ctx.store.floor.max(sync.floor))
        } else {
            sync.ranges
        };
        let lists = sync.lists.min(SYNC_LISTS_MAX - 1);
        let comparison = Comparison { link, side, round: number, ranges, listed, lists };
        Some((sync.want, Some(comparison)))
    }

    /// Starts to answer a round that the remote peer has opened. Returns `false` if there is no room, or nothing to compare.
    fn start_answering(&mut self, link: LinkId, opening: &Sync, links: &Links, ctx: &Context) -> bool {
        let Some(session) = links.get(link) else { return false };
        let compared = scope::of(session, opening.scope == Scope::Private, ctx);
        let Some(compared) = compared.filter(|(scope, _)| *scope == opening.scope) else { return false };
        let is_started =
            self.schedule.start(link, Side::Answer, session.peer.id, opening.round, ctx.now.time);
        if let Some(round) = self.schedule.get_mut(link, Side::Answer).filter(|_| is_started) {
            (round.scope, round.registers) = compared;
        }
        is_started
    }

    /// Queries the store about these ranges; the result determines the next message.
    pub(crate) fn compare(&mut self, comparison: Comparison, ctx: &mut Context) {
        let queries = ranges::queries(&comparison.ranges);
        self.summarize(comparison.link, comparison.side, queries, SyncOperation::Compare(comparison), ctx);
    }

    /// Handles the store's summaries of ranges.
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
                // Without an answer of the store the round times out.
                let round = self.schedule.progress(link, Side::Own, ctx.now.time);
                let (Some(view), Some(round)) = (views.pop(), round) else { return };
                round.asking = false;
                if round.scope == Scope::Open {
                    ctx.store.held = view.fingerprint.count;
                    self.agreement.set_fingerprint(&view.fingerprint, changes);
                }
                self.proceed(link, Side::Own, ranges::open(lower, SyncBound::MAX, &view), true, links, ctx);
            }
            Some(SyncOperation::MeasureGap(link)) => self.ask_for_lists(link, views.pop(), links, ctx),
            Some(SyncOperation::Compare(comparison)) => {
                self.answer(comparison, views, transactions, links, ctx);
            }
            None => {}
        }
    }

    /// Answers the other side's ranges, now that the store has shown its own.
    fn answer(
        &mut self,
        comparison: Comparison,
        mut views: Vec<RangeView>,
        transactions: &Dissemination,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Comparison { link, side, round: number, mut ranges, listed, lists } = comparison;
        let Some((_, round)) = self.schedule.find(link, number) else { return };
        round.asking = false;
        if views.len() != ranges.len() {
            return;
        }
        if !scope::is_allowed(round, ctx) {
            return self.proceed(link, side, Step::default(), false, links, ctx);
        }
        if links.get(link).is_some_and(|to| scope::hide_erased(&mut ranges, &mut views, round, to, ctx)) {
            self.ask_store(link, side, ctx);
            return self.compare(Comparison { link, side, round: number, ranges, listed, lists }, ctx);
        }
        let (requested, peer) = (round.asked, round.peer);
        let (schedule, now, held_back) = (&self.schedule, ctx.now.time, transactions.intake.held_back());
        let leaves = side == Side::Answer && schedule.fills_gap(now);
        let wants = |id: &_, is_absent| {
            let is_new = match transactions.seen.remembered(id, now) {
                TransactionStatus::New => true,
                // It is stored under another publication time, so it was republished.
                TransactionStatus::Held => is_absent && transactions.seen.is_settled(id, now),
                _ => false,
            };
            is_new && !leaves && schedule.may_want(id) && !held_back.contains(id)
        };
        let (asked, gap) = (gap::asked(&ranges), gap::begin(&ranges).filter(|_| side == Side::Own));
        let mut step = ranges::answer(ranges, views, &listed, wants);
        let count = if gap.is_some() { usize::MAX } else { step.want.len() + requested };
        if !step.want.is_empty() && self.leaves_to_own_site(link, side, count, links, ctx) {
            return self.proceed(link, side, Step { partial: true, ..Step::default() }, false, links, ctx);
        }
        let mut missing = ranges::without(std::mem::take(&mut step.missing), &step.want);
        let known = |id: &_| transactions.seen.remembered(id, now);
        let is_arriving = |id: &_| known(id) == TransactionStatus::Pending;
        missing
            .retain(|id| !held_back.contains(id) && (known(id) == TransactionStatus::New || is_arriving(id)));
        ctx.signal(Signal::HeldBy { peer, ids: missing.iter().copied().filter(is_arriving).collect() });
        self.schedule.lack(link, side, &missing, is_arriving);
        if let Some(from) = gap.filter(|_| ctx.store.fault.is_none()) {
            self.schedule.begin_gap(link, from, missing);
        }
        if ctx.store.fault.is_some() {
            // The store is failing. One requested transaction is enough to learn whether it works again.
            step.want.truncate(1);
        }
        let rest = asked.filter(|_| lists > 0).and_then(|upper| gap::rest(upper, &step));
        step.lists = if rest.is_some() { lists } else { 0 };
        self.proceed(link, side, step, false, links, ctx);
        if let Some(range) = rest {
            self.ask_store(link, side, ctx);
            let (ranges, listed, lists) = (vec![range], Vec::new(), lists - 1);
            self.compare(Comparison { link, side, round: number, ranges, listed, lists }, ctx);
        }
    }

    /// Whether so many transactions that a round has found are to come from this peer's own site instead.
    fn leaves_to_own_site(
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
        if !round.is_private() {
            return self.crossing.defers(session, count, links, ctx);
        }
        let member = self.private_crossing.ask_first(session, count, &round.registers, links, ctx);
        member.inspect(|member| self.enqueue_private(*member, ctx)).is_some()
    }

    /// Records the next step in its round, and sends it.
    fn proceed(
        &mut self,
        link: LinkId,
        side: Side,
        mut step: Step,
        opening: bool,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if self.schedule.get_mut(link, side).is_some_and(|round| !scope::is_allowed(round, ctx)) {
            // The remote peer was removed from a register while the store was read.
            step = Step { partial: true, ..Step::default() };
        }
        self.schedule.want(link, side, &step.want);
        self.schedule.uncovered(link, side, std::mem::take(&mut step.uncovered));
        if let Some(round) = self.schedule.progress(link, side, ctx.now.time) {
            round.listed = std::mem::take(&mut step.listed);
            round.is_exchanging = !step.ranges.is_empty();
            round.partial |= step.partial;
            send_step(link, (round.number, round.scope), step, opening, links, ctx);
        }
        ctx.wake_at(Timer::SyncRound, ctx.now.time);
    }

    /// Requests the listed transactions of a long gap, and more lists, as far as there is room.
    pub(crate) fn fill_gap(&mut self, transactions: &Dissemination, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        let Some((link, arrivals)) = self.schedule.gap_arrivals(now) else { return };
        let Some(round) = self.schedule.get_mut(link, Side::Own) else { return };
        let scope = round.scope;
        if !scope::is_allowed(round, ctx) {
            return self.schedule.end_gap();
        }
        let Some(session) = links.get_mut(link) else { return };
        if let Some((in_flight, took)) = arrivals {
            session.asks.note_response(in_flight, took, now);
        }
        let in_flight_max = session.asks.limit();
        loop {
            let held_back = transactions.intake.held_back();
            let wants = |id: &TxId| {
                transactions.seen.remembered(id, now) == TransactionStatus::New && !held_back.contains(id)
            };
            let Some(want) = self.schedule.ask_of_gap(in_flight_max, wants, now) else { break };
            // Sent as the opening message of a round, marked as partial.
            send_step(link, (0, scope), Step { want, partial: true, ..Step::default() }, true, links, ctx);
        }
        if let Some((link, lower)) = self.schedule.measure_gap(now) {
            // Find the next stored transaction, which ends the gap.
            let query = RangeQuery { lower, upper: SyncBound::MAX, ids_max: 0, parts: 0, unless: None };
            self.summarize(link, Side::Own, vec![query], SyncOperation::MeasureGap(link), ctx);
        }
    }

    /// Requests id lists of the gap from the remote peer, now that the store has shown where it ends.
    fn ask_for_lists(&mut self, link: LinkId, view: Option<RangeView>, links: &mut Links, ctx: &mut Context) {
        let number = ctx.rng.random();
        let Some(round) = self.schedule.get_mut(link, Side::Own) else { return };
        let scope = round.scope;
        if !scope::is_allowed(round, ctx) {
            return self.schedule.end_gap();
        }
        let until = match view.map(|view| view.detail) {
            Some(RangeDetail::First { until, .. }) => until,
            Some(RangeDetail::Ids(_)) => SyncBound::MAX,
            // The store has failed.
            Some(RangeDetail::Parts(_)) | None => SyncBound::MIN,
        };
        if let Some((lower, upper)) = self.schedule.gap_of(link).and_then(|gap| gap.measured(until, number)) {
            let ranges = vec![SyncRange { lower, upper, content: SyncContent::Ids(Vec::new()) }];
            let step = Step { ranges, partial: true, lists: SYNC_LISTS_MAX - 1, ..Step::default() };
            send_step(link, (number, scope), step, true, links, ctx);
        }
        ctx.wake_at(Timer::SyncRound, ctx.now.time);
    }

    /// Handles a requested id list of a gap.
    fn list_gap(&mut self, link: LinkId, mut sync: Sync, ctx: &mut Context) {
        let list = sync.ranges.pop().and_then(|range| match range.content {
            SyncContent::Ids(ids) => Some((range.upper, ids)),
            SyncContent::Fingerprint(_) => None,
        });
        self.schedule.progress(link, Side::Own, ctx.now.time);
        if let Some(gap) = self.schedule.gap_of(link) {
            gap.listed(list, sync.partial, sync.lists > 0);
        }
        ctx.wake_at(Timer::SyncRound, ctx.now.time);
    }
}

/// Schedules the next round with a random peer, after the sync interval divided by `often`.
pub(crate) fn plan_round(often: u32, ctx: &mut Context) {
    let next = ctx.jitter(ctx.config.sync_interval / often);
    ctx.wake_in(Timer::SyncPeriodic, next);
}

pub(crate) fn report_ended(round: &Round, ctx: &mut Context) {
    let (peer, received, sent) = (round.peer, round.received, round.sent);
    ctx.event(Event::SyncEnded { peer, received, sent });
}

/// Whether the remote peer has finished fetching: it requested transactions in its previous round, and none in this one.
fn has_fetched(round: &Round, links: &mut Links) -> bool {
    if round.partial && round.sent == 0 {
        return false;
    }
    let Some(session) = links.active_link_to_mut(&round.peer) else { return false };
    session.note_fetches(round.sent > 0) && round.sent == 0
}

/// Sends a step as a `Sync` message.
fn send_step(
    link: LinkId,
    (round, scope): (u64, Scope),
    step: Step,
    opening: bool,
    links: &mut Links,
    ctx: &mut Context,
) {
    let (floor, partial, lists) = (scope::floor(scope, ctx), step.partial, step.lists);
    let sync = Sync { round, scope, ranges: step.ranges, floor, want: step.want, opening, partial, lists };
    links.send(link, SendPriority::Bulk, Message::Sync(sync), ctx);
}
