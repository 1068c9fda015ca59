//! Set reconciliation: two peers compare the transactions that they store, and request those that they lack
//! (docs/internals/reconciliation.md). This is not the fast path. It guarantees that a transaction arrives
//! even if pushes and announcements fail. `peer.rs` passes in the `Sync` messages, timers and store results.
//!
//! A peer opens a round (see `Round`) on new links and periodically. For each message of a round, `receive`
//! takes the remote peer's ranges, `compare` asks the store about them, and `inspected` sends the answer.
//!
//! A round compares either open or private registers (`scope.rs`). It covers only transactions published
//! since the floor.
//!
//! Two cases need more than a round. A backlog is fetched by a *download* (`downloads.rs`). If refused
//! transactions keep rounds from getting further, a sweep follows (`sweeps.rs`).

mod agreement;
mod answer;
mod catch_up;
mod crossing;
mod detours;
mod downloads;
mod floor;
mod pages;
mod ranges;
mod requests;
mod round;
mod schedule;
mod scope;
mod sources;
mod sweeps;
mod tiles;

use rand::RngExt;

use self::agreement::Agreement;
use self::catch_up::CatchUp;
use self::crossing::{LOCAL_ROUND_INTERVAL, Partner, PrivateCrossing, SiteCrossing};
use self::detours::Detours;
use self::downloads::Downloads;
use self::pages::PageServer;
use self::ranges::{ListedRange, Step};
use self::requests::{StepKind, send_step};
use self::schedule::Schedule;
use self::sweeps::Sweeps;
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::register::{RegisterKind, Scope};
use crate::dissemination::{Dissemination, TransactionStatus};
use crate::event::{Event, Output, RangeQuery, SendPriority};
use crate::links::{Links, Session};
use crate::message::{BacklogMessage, Message, Sync, SyncBound, SyncRange};
use crate::types::bounds::SYNC_IDS_MAX;
use crate::types::{LinkId, PeerId, Time, TxId};

pub(crate) use self::downloads::note_served;
use self::round::Turn;
pub(crate) use self::round::{Round, Side};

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
    Compare(Comparison),
    /// Compares the answer to a step of a sweep.
    Sweep(LinkId, Sync),
}

/// The remote peer's ranges, to be compared with what the store holds.
#[derive(Debug)]
pub(crate) struct Comparison {
    link: LinkId,
    side: Side,
    round: u64,
    ranges: Vec<SyncRange>,
    /// The ranges whose ids this peer listed in its previous message.
    listed: Vec<ListedRange>,
    /// How many ids the answer may list, given the speed of the connection.
    list_ids: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Reconciliation {
    pub(crate) schedule: Schedule,
    pub(crate) agreement: Agreement,
    pub(crate) crossing: SiteCrossing,
    private_crossing: PrivateCrossing,
    detours: Detours,
    pub(crate) catch_up: CatchUp,
    pub(crate) sweeps: Sweeps,
    pub(crate) downloads: Downloads,
    pub(crate) pages: PageServer,
    pub(crate) operations: Operations<SyncOperation>,
}

impl Reconciliation {
    pub(crate) fn new(is_store_empty: bool, now: Time) -> Self {
        Self { detours: Detours::new(is_store_empty, now), ..Self::default() }
    }

    pub(crate) fn link_ready(&mut self, peer: PeerId, links: &Links, ctx: &mut Context) {
        if let Some(session) = links.active_link_to(&peer) {
            self.catch_up.link_ready(session, ctx);
            self.detours.link_ready(session, &mut self.schedule, links, ctx);
        }
        // The peer with the lower id opens the round. A peer that may lack transactions always opens one.
        if ctx.me < peer || !self.catch_up.is_caught_up || self.downloads.was_interrupted(&peer) {
            self.schedule.enqueue(peer, RegisterKind::Open);
            ctx.wake_at(Timer::SyncRound, ctx.now.time);
        }
        self.enqueue_private(peer, ctx);
    }

    pub(crate) fn enqueue_private(&mut self, peer: PeerId, ctx: &mut Context) {
        if ctx.registers.shares_any_with(&peer) {
            self.schedule.enqueue(peer, RegisterKind::Private);
            ctx.wake_at(Timer::SyncRound, ctx.now.time);
        }
    }

    /// Queues rounds with a few peers that include another member (a *co-member*) of each private register.
    pub(crate) fn enqueue_co_members(&mut self, links: &mut Links, ctx: &Context) {
        for peer in scope::next_co_members(links, ctx) {
            self.schedule.enqueue(peer, RegisterKind::Private);
        }
    }

    /// Queues the periodic rounds of private registers. If `may_skip`, a round is skipped if the registers
    /// are idle and were compared recently. Returns the rounds' peers, each with whether its round was
    /// skipped.
    pub(crate) fn enqueue_periodic_private(
        &mut self,
        may_skip: bool,
        links: &mut Links,
        ctx: &mut Context,
    ) -> Vec<(PeerId, bool)> {
        ctx.registers.note_interval();
        let mut partners = Vec::new();
        for peer in scope::next_co_members(links, ctx) {
            let is_skipped = may_skip
                && links.active_link_to(&peer).is_some_and(|session| scope::is_settled(session, links, ctx));
            if !is_skipped {
                self.schedule.enqueue(peer, RegisterKind::Private);
            }
            partners.push((peer, is_skipped));
        }
        partners
    }

    pub(crate) fn link_ended(&mut self, link: LinkId, links: &mut Links, ctx: &mut Context) {
        self.detours.link_ended(link);
        for (side, round) in self.schedule.remove_link(link) {
            if side.is_download() {
                self.downloads.end(link, &round, links, ctx);
            }
            if round.is_sweep_step() {
                self.sweeps.abandon(&round);
            }
            report_ended(&round, ctx);
        }
    }

    pub(crate) fn enqueue_random(&mut self, links: &Links, ctx: &mut Context) {
        let peer = match self.crossing.next_partner(links, ctx) {
            Partner::Peer(peer) => Some(peer),
            partner => scope::random_partner(partner == Partner::Foreign, links, ctx),
        };
        if let Some(peer) = peer {
            self.schedule.enqueue(peer, RegisterKind::Open);
        }
    }

    /// Opens the next round while the last transactions of this peer's current round are still arriving.
    /// Returns the link and the replaced round, which has then ended.
    pub(crate) fn follow_round(&mut self, ctx: &mut Context) -> Option<(LinkId, Round)> {
        let link = self.schedule.nearly_over()?;
        let number = ctx.rng.random();
        let last = self.schedule.follow(link, number, ctx.now.time)?;
        self.catch_up.note_progress(&last, ctx.now.time);
        Some((link, last))
    }

    pub(crate) fn end_rounds(
        &mut self,
        transactions: &Dissemination,
        links: &mut Links,
        ctx: &mut Context,
    ) -> Vec<(Side, Round)> {
        let now = ctx.now.time;
        for round in self.schedule.rounds_mut() {
            self.catch_up.check_backlog(round, transactions.seen.has_refused(), ctx);
        }
        self.downloads.advance(&mut self.schedule, links, ctx);
        for (_, download) in self.schedule.downloads().filter(|(_, download)| download.progress == now) {
            self.catch_up.note_progress(download, now);
        }
        let check_wait = |link, round: &Round| {
            let deadline = round.idle_deadline(links.get(link)?.downloads.served_at);
            links.check_wait(link, deadline, ctx)
        };
        let mut ended = Vec::new();
        for (link, side, mut round) in self.schedule.finished(check_wait, now) {
            if side.is_download() {
                self.downloads.end(link, &round, links, ctx);
            } else if round.findings.is_truncated {
                sources::review_truncated_round(&mut self.schedule, link, &round, links, now);
            }
            // Differences that a download is already fetching are no reason for a sweep.
            let may_sweep = !sources::overlaps_download(&self.schedule, &round);
            let has_settled =
                side == Side::Own && self.sweeps.round_ended(&mut round, may_sweep, transactions, ctx);
            if has_settled || round.has_brought_many() || round.has_worked_long() {
                self.catch_up.note_progress(&round, now);
            }
            ended.push((side, round));
        }
        ended
    }

    /// Handles a message about a download, whether this peer or the remote peer is downloading.
    pub(crate) fn receive_backlog(
        &mut self,
        link: LinkId,
        message: BacklogMessage,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        match message {
            BacklogMessage::Request(request) => self.pages.receive_request(link, request, links, ctx),
            BacklogMessage::Page(page) => {
                self.downloads.receive_page(link, page, &mut self.schedule, links, ctx);
            }
            BacklogMessage::Cancel(scope) => {
                if let Some(session) = links.get_mut(link) {
                    session.bulk.backlog.cancel_pages(scope.kind());
                }
            }
        }
    }

    /// The origins whose older transactions reconciliation is fetching, or may be about to fetch.
    pub(crate) fn awaited_origins(&self, now: Time) -> impl Iterator<Item = PeerId> {
        let rounds = self.schedule.rounds().map(|(.., round)| round);
        let arriving = rounds.flat_map(|round| {
            round.transfer.counters.iter().map(|counter| counter.origin).chain([round.peer])
        });
        let expected = self.schedule.queued_peers().chain(self.detours.bypassed_peers());
        arriving.chain(expected).chain(self.downloads.interrupted_origins(now))
    }

    /// Queues rounds with the peers that this peer must compare with before it has caught up.
    pub(crate) fn enqueue_awaited(&mut self, links: &Links, ctx: &Context) {
        self.catch_up.enqueue_awaited(&mut self.schedule, self.crossing.is_deferring(), links, ctx.now.time);
    }

    /// Decides what follows a round that has ended: fetches its leftover transactions, and may queue another
    /// round. `has_outbox`: this peer has own transactions that are not known to be delivered.
    pub(crate) fn continue_after(
        &mut self,
        side: Side,
        round: &Round,
        has_outbox: bool,
        transactions: &Dissemination,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        if side == Side::Own && round.is_caught_up() && ctx.store.fault.is_none() {
            self.downloads.note_caught_up(round);
        }
        if ctx.is_disk_full() {
            // Whatever a further round brought would be dropped, and the line may be metered.
            return;
        }
        let is_missing =
            |id: &&TxId| transactions.seen.remembered(id, ctx.now.time) == TransactionStatus::New;
        let ids: Vec<TxId> = round.left_over().filter(is_missing).copied().collect();
        self.fetch_by_id(ids, round, links, ctx);
        // Only transactions that the round has brought are a reason for another round. Sent transactions are
        // not, because the remote peer may be unable to store them, and otherwise asks again itself.
        // Transactions that came as a push are not, because under load every round finds some in flight.
        let pushed = if self.catch_up.is_caught_up { round.transfer.pushed } else { 0 };
        let has_brought = round.transfer.received > pushed;
        self.detours.round_ended(round, has_brought, side == Side::Own, ctx.now.time);
        self.update_crossings(side, round, has_brought, links, ctx);
        let is_fruitless_download = side.is_download() && round.transfer.received == 0;
        let has_own_timed_out = side == Side::Own && round.has_timed_out();
        if round.is_sweep_step() {
            // The sweep goes on by itself.
        } else if has_brought || is_fruitless_download {
            // Compare again: there may be more, or the download may have kept a sweep from beginning.
            self.schedule.enqueue(round.peer, round.kind());
        } else if has_own_timed_out && round.is_private() {
            self.enqueue_co_members(links, ctx);
        } else if has_own_timed_out {
            self.enqueue_random(links, ctx);
        } else if side == Side::Answer
            && has_finished_fetching(round, links)
            && (has_outbox || self.catch_up.lags_in(round, ctx))
        {
            // The remote peer has fetched all that it lacked. A round opened by this peer verifies that, and
            // so confirms the outbox.
            self.schedule.enqueue(round.peer, round.kind());
        }
    }

    /// Fetches the transactions that a round has found but not delivered. Another round would need several
    /// frames to find them again, and each of those could be lost too.
    fn fetch_by_id(&mut self, ids: Vec<TxId>, round: &Round, links: &mut Links, ctx: &mut Context) {
        if let Some(link) = links.active_link_to(&round.peer).map(|session| session.link)
            && !ids.is_empty()
            && scope::is_allowed(round, ctx)
        {
            self.schedule.fetched_by_id = ids.iter().copied().collect();
            // The full ids are sent, so the salt and the short ids of an announcement are not used.
            let fetch = Message::Fetch { ids, salt: 0, short_ids: Vec::new(), whole: false };
            links.send(link, SendPriority::Control, fetch, ctx);
        }
    }

    /// Reports an ended round to the parts that decide when to compare with another site (`crossing.rs`).
    fn update_crossings(
        &mut self,
        side: Side,
        round: &Round,
        has_brought: bool,
        links: &Links,
        ctx: &mut Context,
    ) {
        if !round.is_private() {
            let is_complete = side == Side::Own && (round.is_complete() || round.ends_sweep());
            self.crossing.round_ended(&round.peer, has_brought, is_complete, links, ctx);
        } else if side != Side::Answer
            && !sources::overlaps_download(&self.schedule, round)
            && let Some(foreign) = self.private_crossing.round_ended(&round.peer, has_brought, links, ctx)
        {
            self.enqueue_private(foreign, ctx);
        }
        if self.crossing.is_deferring() {
            ctx.wake_in(Timer::SyncPeriodic, LOCAL_ROUND_INTERVAL);
        }
    }

    /// Opens this peer's next round, with a queued peer or as a step of a sweep, unless one is under way.
    pub(crate) fn open_rounds(&mut self, links: &mut Links, ctx: &mut Context) {
        let detours_due = self.detours.advance(&mut self.schedule, ctx.now.time);
        if self.sweeps.have_priority(ctx.now.time) {
            self.sweeps.open_step(&mut self.schedule, links, ctx);
        }
        while let Some((peer, kind)) = self.schedule.next() {
            let Some(session) = links.active_link_to(&peer) else { continue };
            let Some(compared) = scope::shared_with(session, kind, ctx) else {
                self.catch_up.skip(session, kind, links, ctx);
                continue;
            };
            if self.is_paused(session, kind, ctx.now.time) {
                continue;
            }
            let link = session.link;
            let number = ctx.rng.random();
            if self.schedule.open(link, peer, number, session.rtt.timeout(), ctx.now.time)
                && let Some(round) = self.schedule.get_mut(link, Side::Own)
            {
                (round.scope, round.registers) = compared;
                round.age_max = scope::age_max(session, ctx);
                self.open_round(link, ctx);
            }
        }
        self.sweeps.open_step(&mut self.schedule, links, ctx);
        ctx.reset_timer(Timer::SyncRound, self.schedule.next_timeout(ctx.now.time));
        ctx.wake_at(Timer::SyncRound, detours_due);
    }

    /// Whether this peer neither opens nor answers rounds on a link for now, because it expects what they
    /// would find from a download or from a cheaper source.
    fn is_paused(&self, session: &Session, kind: RegisterKind, now: Time) -> bool {
        sources::is_paused(&self.schedule, session, kind, now) || self.detours.pauses(session.link, kind)
    }

    /// Requests the fingerprint of the store, for the first message of a round.
    pub(crate) fn open_round(&mut self, link: LinkId, ctx: &mut Context) {
        self.mark_awaiting_store(link, Side::Own, ctx);
        let is_open = self.schedule.get_mut(link, Side::Own).is_some_and(|round| round.scope == Scope::Open);
        let lower = if is_open { floor::bound(ctx.open_floor()) } else { SyncBound::MIN };
        self.summarize(
            link,
            Side::Own,
            vec![ranges::opening_query(lower, SyncBound::MAX)],
            SyncOperation::Open { link, lower, changes: ctx.store.open_changes },
            ctx,
        );
    }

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
        let selection = scope::selection(round.scope, &round.registers, floor, round.age_max, ctx);
        if round.is_private() {
            round.floor = floor;
        }
        let op = self.operations.begin(purpose, ctx);
        ctx.output(Output::SummarizeRanges { op, queries, selection });
    }

    /// Marks the round as waiting for the store; `summarize` makes the query.
    fn mark_awaiting_store(&mut self, link: LinkId, side: Side, ctx: &Context) {
        if let Some(round) = self.schedule.progress(link, side, ctx.now.time) {
            round.turn = Turn::Store;
        }
    }

    /// Handles a `Sync` message. Returns the transactions that the remote peer requests, and the ranges that
    /// the caller passes to `compare` afterwards.
    ///
    /// An opening message with ranges starts a round that this peer answers. In a round, a message with
    /// ranges needs a reply, and one without ranges ends the exchange.
    pub(crate) fn receive(
        &mut self,
        link: LinkId,
        mut sync: Sync,
        links: &mut Links,
        ctx: &mut Context,
    ) -> Option<(Vec<TxId>, Option<Comparison>)> {
        let number = sync.round;
        let now = ctx.now.time;
        if sync.opening && sync.ranges.is_empty() {
            // A sweep's request for transactions has no ranges, and starts no round.
            if let Some(session) = links.get_mut(link) {
                // Note that the remote peer is still fetching; see `has_finished_fetching`.
                session.note_fetches(true);
            }
            return Some((sync.want, None));
        }
        let scope = sync.scope;
        if sync.opening {
            self.downloads.continue_answered(link, scope, &mut self.schedule, links, ctx);
            if !self.start_answering(link, &sync, links, ctx) {
                send_empty_reply(link, &sync, links, ctx);
                return None;
            }
        }
        // Ignore the message if the round's exchange has ended or a store query is pending.
        let expects_message = |round: &Round| round.expects_message() && round.scope == scope;
        let (side, round) = self.schedule.find(link, number).filter(|(_, round)| expects_message(round))?;
        if !round.count_message() {
            send_empty_reply(link, &sync, links, ctx);
            ctx.wake_at(Timer::SyncRound, now);
            return None;
        }
        round.sent += sync.want.len() as u64;
        round.findings.is_partial |= sync.partial;
        round.floor = round.floor.max(sync.floor);
        if round.is_sweep_step() {
            let queries = self.sweeps.queries(round, &mut sync)?;
            // A step has only one question and one answer.
            send_empty_reply(link, &sync, links, ctx);
            self.mark_awaiting_store(link, side, ctx);
            self.summarize(link, side, queries, SyncOperation::Sweep(link, sync), ctx);
            return None;
        }
        round.findings.is_truncated |= sync.partial && !sync.ranges.is_empty();
        let listed = std::mem::take(&mut round.listed);
        round.turn = Turn::after_message(!sync.ranges.is_empty());
        self.schedule.progress(link, side, now);
        if sync.ranges.is_empty() {
            ctx.wake_at(Timer::SyncRound, now);
            return Some((sync.want, None));
        }
        self.mark_awaiting_store(link, side, ctx);
        ctx.wake_at(Timer::SyncRound, self.schedule.next_timeout(ctx.now.time));
        let list_ids = choose_list_length(&sync, links.get(link)?);
        // If no range is left above the floor, there is nothing to compare and the answer is empty.
        let ranges = if scope == Scope::Open {
            floor::clip_ranges(sync.ranges, ctx.open_floor().max(sync.floor))
        } else {
            sync.ranges
        };
        let comparison = Comparison { link, side, round: number, ranges, listed, list_ids };
        Some((sync.want, Some(comparison)))
    }

    /// Starts to answer a round that the remote peer has opened. Returns `false` if there is no room, or
    /// nothing to compare.
    fn start_answering(&mut self, link: LinkId, opening: &Sync, links: &Links, ctx: &Context) -> bool {
        let Some(session) = links.get(link) else { return false };
        let compared = scope::shared_with(session, opening.scope.kind(), ctx);
        let Some(compared) = compared.filter(|(scope, _)| *scope == opening.scope) else { return false };
        let is_leaving_register =
            opening.scope == Scope::Private && ctx.copy_checks.is_leaving_any(&compared.1);
        if is_leaving_register || self.is_paused(session, opening.scope.kind(), ctx.now.time) {
            return false;
        }
        let is_started =
            self.schedule.start(link, Side::Answer, session.peer.id, opening.round, ctx.now.time);
        if let Some(round) = self.schedule.get_mut(link, Side::Answer).filter(|_| is_started) {
            (round.scope, round.registers) = compared;
            round.age_max = scope::age_max(session, ctx);
        }
        is_started
    }

    /// Queries the store about these ranges; the result determines the next message.
    pub(crate) fn compare(&mut self, comparison: Comparison, ctx: &mut Context) {
        let queries = ranges::queries(&comparison.ranges, comparison.list_ids);
        self.summarize(comparison.link, comparison.side, queries, SyncOperation::Compare(comparison), ctx);
    }
}

/// Ends a round at the remote peer. The reply is marked as partial, so that it is not taken for "all equal".
fn send_empty_reply(link: LinkId, received: &Sync, links: &mut Links, ctx: &mut Context) {
    send_step(link, (received.round, received.scope), Step::nothing_compared(), StepKind::Reply, links, ctx);
}

/// How many ids the answer may list. A sweep needs full lists, and gets them unless the line is slow.
fn choose_list_length(received: &Sync, session: &Session) -> usize {
    let is_from_sweep = received.opening && received.partial;
    if is_from_sweep && !session.line.is_slow() { SYNC_IDS_MAX } else { session.line.list_ids(SYNC_IDS_MAX) }
}

/// Schedules the next periodic round after about the sync interval divided by `rounds_per_interval`.
pub(crate) fn plan_round(rounds_per_interval: u32, ctx: &mut Context) {
    let next = ctx.jitter(ctx.config.sync_interval / rounds_per_interval);
    ctx.wake_in(Timer::SyncPeriodic, next);
}

/// Emits the event for a round that has ended. A step of a sweep is reported only if it has received
/// transactions.
pub(crate) fn report_ended(round: &Round, ctx: &mut Context) {
    let peer = round.peer;
    let received = round.transfer.received;
    let sent = round.sent;
    if !round.is_sweep_step() || received > 0 {
        ctx.event(Event::SyncEnded { peer, received, sent });
    }
}

/// Whether the remote peer has finished fetching: it requested transactions in its previous round, and none
/// in this one. Also records this round's result for the next call.
fn has_finished_fetching(round: &Round, links: &mut Links) -> bool {
    if round.findings.is_partial && round.sent == 0 {
        return false;
    }
    let Some(session) = links.active_link_to_mut(&round.peer) else { return false };
    let has_fetched_before = session.note_fetches(round.sent > 0);
    has_fetched_before && round.sent == 0
}
