//! Downloads a backlog (docs/internals/reconciliation.md). A *round*, one comparison with a linked peer, finds where the backlog begins
//! and requests its first transactions by id. Once those arrive, the round goes on as a *download*.
//!
//! A download requests the rest in pages: "everything from here on, except these". It requests the next page when the last one begins
//! to arrive, so the line never waits. It has no time limit while transactions arrive, and keeps no other round from starting.

use std::collections::BTreeMap;

use super::catch_up::NEW_LINK_AGE;
use super::round::{Round, STRAGGLERS_MAX, Side};
use super::schedule::Schedule;
use super::{scope, sources};
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::envelope::Carried;
use crate::data::register::Scope;
use crate::delivery::BACKLOG_PAUSE_MAX;
use crate::dissemination::{Dissemination, TransactionStatus};
use crate::event::{Output, RangeDetail, RangeQuery, RangeView, SendPriority};
use crate::links::Links;
use crate::message::{BacklogMessage, BacklogPage, BacklogRequest, Message, SyncBound};
use crate::types::bounds::{BACKLOG_HELD_MAX, SYNC_IDS_MAX};
use crate::types::{LinkId, OpId, PeerId, Time, TxId};

/// After so many empty pages in a row, a round finds the next difference with fewer bytes. Guess.
const EMPTY_PAGES_MAX: u32 = 3;
/// A request has room for this many prefixes where a list has room for one id.
const PREFIXES_PER_ID: usize = 4;
/// Origins in `Downloads::interrupted`; subscribers do not wait for further ones.
const INTERRUPTED_MAX: usize = 1024;

/// The steps of all downloads. Each download's own state is a `Round` in the `Schedule`.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    /// The link and the number of each download that waits for the store.
    pub(crate) operations: Operations<(LinkId, u64)>,
    /// The origins whose backlog was arriving when its link fell silent, each with the time until which it is still expected.
    interrupted: BTreeMap<PeerId, Time>,
}

impl Downloads {
    /// Lets the rounds that have found a backlog go on as downloads, and gives up the downloads that bring nothing.
    pub(super) fn advance(&mut self, schedule: &mut Schedule, links: &Links, ctx: &mut Context) {
        let mut starting = Vec::new();
        for (link, side, round) in schedule.rounds() {
            if side.is_download() || round.is_exchanging || round.is_sweep || round.is_deferred {
                continue;
            }
            let wants_pages = round.has_begun_backlog()
                && links.get(link).is_some_and(|session| session.capabilities.sends_pages);
            let is_arriving = round.received > round.pushed;
            if wants_pages && is_arriving || round.has_worked_long() && !round.waiting.is_empty() {
                starting.push((link, side, wants_pages));
            }
        }
        for (link, side, wants_pages) in starting {
            if !sources::has_rival(schedule, link, side)
                && let Some(download) = schedule.begin_download(link, side, ctx.now.time)
            {
                self.interrupted
                    .retain(|origin, _| download.series.iter().all(|(arriving, _)| arriving != origin));
                if wants_pages {
                    self.begin_pages(link, download, links, ctx);
                }
            }
        }
        for download in schedule.downloads_mut() {
            let is_wasteful = download.wasted > download.received / 4 + 2 * STRAGGLERS_MAX as u64;
            download.is_abandoned |= is_wasteful || ctx.store.fault.is_some();
        }
    }

    /// Saves the backlog that an answered round has found, before the remote peer's next round, about `next_scope`, replaces that one.
    /// On a long line, the next opening overtakes the first transactions. A round of the same scope finds the backlog again.
    pub(super) fn continue_answered(
        &mut self,
        link: LinkId,
        next_scope: Scope,
        schedule: &mut Schedule,
        links: &Links,
        ctx: &mut Context,
    ) {
        let Some((round, session)) = schedule.get(link, Side::Answer).zip(links.get(link)) else { return };
        if round.scope == next_scope || !round.awaits_backlog() || !session.capabilities.sends_pages {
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
        // On a new link, so many missing transactions cannot be pushes on their way, however young they are.
        if links.get(link).is_some_and(|session| ctx.now.time.since(session.since.time) < NEW_LINK_AGE) {
            download.backlog = download.missing_from.map(|from| from.register..=from.register);
        }
        self.list_held(link, download, links, ctx);
    }

    /// Asks the store what the next page can leave out.
    fn list_held(&mut self, link: LinkId, download: &mut Round, links: &Links, ctx: &mut Context) {
        let Some((session, lower)) = links.get(link).zip(download.missing_from) else { return };
        download.is_exchanging = true;
        download.asking = true;
        let ids_max = (PREFIXES_PER_ID * session.line.list_ids(SYNC_IDS_MAX)) as u32;
        let queries = vec![RangeQuery { lower, upper: SyncBound::MAX, ids_max, parts: 0, unless: None }];
        let selection = scope::selection(download.scope, &download.registers, download.floor, ctx);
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
        // Without an answer of the store the download times out.
        let Some((view, lower)) = views.pop().zip(download.missing_from) else { return };
        let (stored, upper) = match view.detail {
            RangeDetail::First { ids, until } => (ids, until),
            RangeDetail::Ids(ids) => (ids, SyncBound::MAX),
            RangeDetail::Parts(_) => return,
        };
        download.asking = false;
        let held_later = view.fingerprint.count.saturating_sub(stored.len() as u64);
        let held = stored.iter().chain(&download.requested_by_id).map(TxId::prefix);
        let held: Vec<u64> = held.take(BACKLOG_HELD_MAX).collect();
        let ids = held.len() / PREFIXES_PER_ID;
        let floor = download.floor.max(scope::floor(download.scope, ctx));
        let request =
            BacklogRequest { download: number, scope: download.scope, floor, lower, upper, held, held_later };
        download.requested_by_id.retain(|id| download.waiting.contains(id));
        links.send_list(link, Message::Backlog(BacklogMessage::Request(Box::new(request))), ids, ctx);
    }

    /// Handles the start of a page. The last request is for an empty range, so that its page marks the end of the download.
    pub(super) fn receive_page(
        &mut self,
        link: LinkId,
        page: BacklogPage,
        schedule: &mut Schedule,
        links: &Links,
        ctx: &mut Context,
    ) {
        let expects_page = |download: &&mut Round| download.is_exchanging && !download.asking;
        let Some(download) = schedule.find_download(link, page.download).filter(expects_page) else { return };
        download.progress = ctx.now.time;
        download.empty_pages = if page.count == 0 { download.empty_pages + 1 } else { 0 };
        if download.missing_from >= Some(page.until) || download.empty_pages >= EMPTY_PAGES_MAX {
            download.is_exchanging = false;
            ctx.wake_at(Timer::SyncRound, ctx.now.time);
        } else {
            download.missing_from = Some(page.until);
            self.list_held(link, download, links, ctx);
        }
    }

    /// Handles the end of a download.
    pub(super) fn end(&mut self, link: LinkId, download: &Round, links: &mut Links, ctx: &mut Context) {
        let now = ctx.now.time;
        if download.is_exchanging {
            links.send(
                link,
                SendPriority::Bulk,
                Message::Backlog(BacklogMessage::Cancel(download.scope)),
                ctx,
            );
        }
        if let Some(session) = links.get_mut(link) {
            session.downloads.rate = Some(download.rate(now));
        }
        self.interrupted.retain(|_, until| *until > now);
        let is_silent = links.get(link).is_none_or(|session| session.timeouts.awaits_pong());
        if is_silent && download.has_timed_out() && self.interrupted.len() < INTERRUPTED_MAX {
            self.interrupted
                .extend(download.series.iter().map(|(origin, _)| (*origin, now + BACKLOG_PAUSE_MAX)));
        }
    }

    /// The origins whose backlog has stopped arriving, and is expected to resume.
    pub(super) fn interrupted_origins(&self, now: Time) -> impl Iterator<Item = PeerId> {
        self.interrupted.iter().filter(move |(_, until)| **until > now).map(|(origin, _)| *origin)
    }
}

/// Notes a transaction that has arrived on request. If it belongs to a page, its download waits until it is stored.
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
    let is_private = header.private.is_some();
    let side = Side::Download { is_private };
    if let Some(download) = schedule.get_mut(link, side).filter(|download| download.is_exchanging) {
        if transactions.seen.remembered(&id, now) != TransactionStatus::New {
            download.wasted += 1;
        } else if schedule.may_want(&id) {
            schedule.want(link, side, &[id]);
        }
    }
    if let Some(round) = schedule.waiting_for(&id) {
        let series = (header.origin, header.private);
        round.note_series(series);
        session.downloads.last_series[usize::from(is_private)] = Some(series);
    }
}
