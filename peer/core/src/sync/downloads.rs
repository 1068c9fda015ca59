//! Downloads a backlog (docs/internals/reconciliation.md). `pages.rs` is the side that serves the download.
//!
//! A round finds where the backlog begins and requests its first transactions by id. Once those arrive, the
//! round continues as a download.
//!
//! A download requests the rest in *pages*: "everything from here on, except these ids". It requests the next
//! page when the previous one begins to arrive, so the connection is never idle. A download has no time limit
//! while transactions arrive, and does not keep other rounds from starting.

use std::collections::BTreeMap;

use super::catch_up::NEW_LINK_AGE;
use super::round::{Download, Purpose, Round, STRAGGLERS_MAX, Side, Turn};
use super::schedule::Schedule;
use super::{scope, sources};
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::envelope::Carried;
use crate::data::register::{RegisterKind, Scope};
use crate::data::sequence::Counter;
use crate::dissemination::{Dissemination, TransactionStatus};
use crate::event::{Output, RangeDetail, RangeQuery, RangeView, SendPriority};
use crate::links::Links;
use crate::message::{BacklogMessage, BacklogPage, BacklogRequest, Message, SyncBound};
use crate::types::bounds::{BACKLOG_HELD_MAX, SYNC_IDS_MAX};
use crate::types::{BACKLOG_PAUSE_MAX, LinkId, OpId, PeerId, Time, TxId};

/// A download stops requesting after this many empty pages in a row, because a round finds the next
/// difference with fewer bytes. Guess.
const EMPTY_PAGES_MAX: u32 = 3;
/// A page request names transactions by a prefix of their id. This many prefixes take the room of one id.
const PREFIXES_PER_ID: usize = 4;
/// Most entries in `Downloads::interrupted`. Subscribers do not wait for the backlog of further origins.
const INTERRUPTED_MAX: usize = 1024;

/// Drives all downloads. The state of each download is a `Round` in the `Schedule`.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    /// The link and the number of each download that waits for the store.
    pub(crate) operations: Operations<(LinkId, u64)>,
    /// The backlogs that were arriving when their download's link fell silent, each with the time until which
    /// it is still expected.
    interrupted: BTreeMap<InterruptedBacklog, Time>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct InterruptedBacklog {
    origin: PeerId,
    /// The peer that was sending the origin's transactions.
    sender: PeerId,
    kind: RegisterKind,
}

impl Downloads {
    /// Turns the rounds that have found a backlog into downloads. Abandons a download if too many of its
    /// transactions are duplicates or are dropped, or if the store is failing.
    pub(super) fn advance(&mut self, schedule: &mut Schedule, links: &Links, ctx: &mut Context) {
        let mut starting = Vec::new();
        for (link, side, round) in schedule.rounds() {
            if side.is_download() || round.is_exchanging() || round.is_sweep_step() || round.is_deferred {
                continue;
            }
            let wants_pages = round.has_begun_backlog();
            let is_backlog_arriving = wants_pages && round.transfer.is_arriving();
            // A slow round also becomes a download, even without pages, so that other rounds can start.
            let is_slow = round.has_worked_long() && !round.transfer.waiting.is_empty();
            if is_backlog_arriving || is_slow {
                starting.push((link, side, wants_pages));
            }
        }
        for (link, side, wants_pages) in starting {
            if !sources::duplicates_download(schedule, link, side)
                && let Some(download) = schedule.begin_download(link, side, ctx.now.time)
            {
                // The new download resumes the interrupted backlogs of the origins that it brings.
                self.interrupted.retain(|backlog, _| {
                    download.transfer.counters.iter().all(|counter| counter.origin != backlog.origin)
                });
                if wants_pages {
                    self.begin_pages(link, download, links, ctx);
                }
            }
        }
        for download in schedule.downloads_mut() {
            // The limit is a quarter of the stored transactions, plus an allowance for a short download.
            let is_wasteful =
                download.transfer.wasted > download.transfer.received / 4 + 2 * STRAGGLERS_MAX as u64;
            if is_wasteful || ctx.store.fault.is_some() {
                download.abandon();
            }
        }
    }

    /// Called when the remote peer opens a round about `next_scope`, which replaces the round that this peer
    /// was answering. If the old round has found a backlog, it continues as a download.
    ///
    /// With a long round trip, the new round can open before the first requested transactions arrive. A new
    /// round of the same scope finds the backlog again, so that case needs no download here.
    pub(super) fn continue_answered(
        &mut self,
        link: LinkId,
        next_scope: Scope,
        schedule: &mut Schedule,
        links: &Links,
        ctx: &mut Context,
    ) {
        let Some(round) = schedule.get(link, Side::Answer) else { return };
        if round.scope == next_scope || !round.awaits_backlog() {
            return;
        }
        // Until a transaction has arrived, any other download may be bringing the same backlog.
        let wants_pages = !sources::overlaps_download(schedule, round);
        if let Some(download) = schedule.begin_download(link, Side::Answer, ctx.now.time)
            && wants_pages
        {
            self.begin_pages(link, download, links, ctx);
        }
    }

    fn begin_pages(&mut self, link: LinkId, download: &mut Round, links: &Links, ctx: &mut Context) {
        // On a new link, so many missing transactions cannot all be pushes in flight. They count as a backlog
        // even if they are recent.
        if links.get(link).is_some_and(|session| ctx.now.time.since(session.since.time) < NEW_LINK_AGE) {
            download.findings.backlog =
                download.findings.missing_from.map(|from| from.register..=from.register);
        }
        self.list_held(link, download, links, ctx);
    }

    /// Asks the store which transactions it holds from the start of the next page, so that the request can
    /// exclude them. `request_page` gets the answer.
    fn list_held(&mut self, link: LinkId, download: &mut Round, links: &Links, ctx: &mut Context) {
        let Some((session, lower)) = links.get(link).zip(download.findings.missing_from) else { return };
        download.turn = Turn::Store;
        let ids_max = (PREFIXES_PER_ID * session.line.list_ids(SYNC_IDS_MAX)) as u32;
        // `parts: 0` lists the first `ids_max` ids instead of splitting the range.
        let queries = vec![RangeQuery { lower, upper: SyncBound::MAX, ids_max, parts: 0, unless: None }];
        let selection =
            scope::selection(download.scope, &download.registers, download.floor, download.age_max, ctx);
        let op = self.operations.begin((link, download.number), ctx);
        ctx.output(Output::SummarizeRanges { op, queries, selection });
    }

    /// Requests the next page, now that the store has listed what it holds there.
    pub(crate) fn request_page(
        &mut self,
        op: OpId,
        mut views: Vec<RangeView>,
        schedule: &mut Schedule,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some((link, number)) = self.operations.end(op) else { return };
        let Some(download) =
            schedule.find_download(link, number).filter(|download| scope::is_allowed(download, ctx))
        else {
            return;
        };
        // If the store has failed, the download times out.
        let Some((view, lower)) = views.pop().zip(download.findings.missing_from) else { return };
        let (stored, upper) = match view.detail {
            RangeDetail::First { ids, until } => (ids, until),
            RangeDetail::Ids(ids) => (ids, SyncBound::MAX),
            RangeDetail::Parts(_) => return,
        };
        download.turn = Turn::RemotePeer;
        let floor = download.floor.max(scope::floor(download.scope, ctx));
        let Purpose::Download(Download { requested_by_id, .. }) = &mut download.purpose else { return };
        let held_later = view.fingerprint.count.saturating_sub(stored.len() as u64);
        let held = stored.iter().chain(&*requested_by_id).map(TxId::prefix);
        let held: Vec<u64> = held.take(BACKLOG_HELD_MAX).collect();
        let size_in_ids = held.len() / PREFIXES_PER_ID;
        let request =
            BacklogRequest { download: number, scope: download.scope, floor, lower, upper, held, held_later };
        requested_by_id.retain(|id| download.transfer.waiting.contains(id));
        links.send_list(link, Message::Backlog(BacklogMessage::Request(Box::new(request))), size_in_ids, ctx);
    }

    /// Handles the start of a page, and prepares the request for the next one. The requests end after
    /// `EMPTY_PAGES_MAX` empty pages, or with a page that covers an empty range because the previous page has
    /// reached the end of the store.
    pub(super) fn receive_page(
        &mut self,
        link: LinkId,
        page: BacklogPage,
        schedule: &mut Schedule,
        links: &Links,
        ctx: &mut Context,
    ) {
        let expects_page = |download: &&mut Round| download.expects_message();
        let Some(download) = schedule.find_download(link, page.download).filter(expects_page) else { return };
        download.progress = ctx.now.time;
        let Purpose::Download(Download { empty_pages, .. }) = &mut download.purpose else { return };
        *empty_pages = if page.count == 0 { *empty_pages + 1 } else { 0 };
        if download.findings.missing_from >= Some(page.until) || *empty_pages >= EMPTY_PAGES_MAX {
            download.turn = Turn::Ended;
            ctx.wake_at(Timer::SyncRound, ctx.now.time);
        } else {
            download.findings.missing_from = Some(page.until);
            self.list_held(link, download, links, ctx);
        }
    }

    /// Handles the end of a download: cancels its outstanding pages and records its rate. If the link has
    /// fallen silent, remembers the origins whose backlog was interrupted.
    pub(super) fn end(&mut self, link: LinkId, download: &Round, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        if download.is_exchanging() {
            let cancel = Message::Backlog(BacklogMessage::Cancel(download.scope));
            links.send(link, SendPriority::Bulk, cancel, ctx);
        }
        if let Some(session) = links.get_mut(link) {
            session.downloads.rate = Some(download.rate(now));
        }
        self.interrupted.retain(|_, until| *until > now);
        let is_silent = links.get(link).is_none_or(|session| session.timeouts.awaits_pong());
        if is_silent && download.has_timed_out() && self.interrupted.len() < INTERRUPTED_MAX {
            for &Counter { origin, .. } in &download.transfer.counters {
                let backlog = InterruptedBacklog { origin, sender: download.peer, kind: download.kind() };
                self.interrupted.insert(backlog, now + BACKLOG_PAUSE_MAX);
            }
        }
    }

    /// Whether a backlog from this peer was interrupted. Only a round with it shows whether the rest has
    /// arrived since.
    pub(super) fn was_interrupted(&self, sender: &PeerId) -> bool {
        self.interrupted.keys().any(|backlog| backlog.sender == *sender)
    }

    /// Stops expecting backlogs from the round's peer, which has nothing more that this peer lacks. A small
    /// rest of a backlog arrives without a new download.
    pub(super) fn note_caught_up(&mut self, round: &Round) {
        self.interrupted.retain(|backlog, _| (backlog.sender, backlog.kind) != (round.peer, round.kind()));
    }

    /// The origins whose backlog has stopped arriving, and is expected to resume.
    pub(super) fn interrupted_origins(&self, now: Time) -> impl Iterator<Item = PeerId> {
        self.interrupted.iter().filter(move |(_, until)| **until > now).map(|(backlog, _)| backlog.origin)
    }
}

/// Records a transaction that the remote peer has sent on request. If a download is fetching pages on this
/// link, the download waits until the transaction is stored, or counts it as wasted if it is already known.
pub(crate) fn note_served(
    link: LinkId,
    envelope: &Carried,
    schedule: &mut Schedule,
    transactions: &Dissemination,
    links: &mut Links,
    now: Time,
) {
    let Some(session) = links.get_mut(link) else { return };
    session.downloads.served_at = now;
    let id = envelope.id();
    let header = envelope.header();
    let kind = RegisterKind::of(header.private);
    let side = Side::Download(kind);
    if let Some(download) = schedule.get_mut(link, side).filter(|download| download.is_exchanging()) {
        if transactions.seen.remembered(&id, now) != TransactionStatus::New {
            download.transfer.wasted += 1;
        } else if schedule.may_want(&id) {
            schedule.want(link, side, &[id]);
        }
    }
    if let Some(round) = schedule.waiting_for(&id) {
        let counter = Counter::of(header);
        round.transfer.note_counter(counter);
        session.downloads.last_counter[kind] = Some(counter);
    }
}
