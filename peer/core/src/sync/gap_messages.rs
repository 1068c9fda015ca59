//! Sends and receives the messages with which this peer fetches a *gap*: a long run of transactions that it
//! missed, for example while it was offline. `Gap` decides what to request.
//!
//! The remote peer lists the ids in the gap, and this peer requests the listed transactions. Before each
//! batch of lists, this peer asks its store for the next transaction that it holds, which is where the gap
//! ends.

use rand::RngExt;

use super::gap::AfterList;
use super::ranges::Step;
use super::requests::{self, StepKind, send_step};
use super::round::Side;
use super::schedule::Schedule;
use super::scope;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::dissemination::Dissemination;
use crate::event::{RangeDetail, RangeView};
use crate::links::Links;
use crate::message::{Sync, SyncBound, SyncContent, SyncRange};
use crate::types::bounds::SYNC_LISTS_MAX;
use crate::types::{LinkId, TxId};

/// Requests listed transactions as far as there is room. If more lists are needed, returns the link and the
/// bound where they begin.
pub(super) fn request_listed(
    schedule: &mut Schedule,
    transactions: &Dissemination,
    links: &mut Links,
    ctx: &mut Context,
) -> Option<(LinkId, SyncBound)> {
    let now = ctx.now.time;
    let (link, arrivals) = schedule.gap_arrivals(now)?;
    let round = schedule.get_mut(link, Side::Own)?;
    let scope = round.scope;
    if !scope::is_allowed(round, ctx) {
        schedule.end_gap();
        return None;
    }
    let session = links.get_mut(link)?;
    if let Some((in_flight, took)) = arrivals {
        session.asks.note_response(in_flight, took, now);
    }
    let in_flight_max = session.asks.limit();
    let is_held_back = transactions.intake.held_back(ctx.now.wall);
    // `false`: the store was not asked about these ids. A held-back transaction is already here, and waits
    // for its date.
    let wants = |id: &TxId| requests::is_new(id, false, transactions, now) && !is_held_back(id);
    while let Some(want) = schedule.next_gap_request(in_flight_max, wants, now) {
        requests::request(link, scope, want, links, ctx);
    }
    schedule.measure_gap(now)
}

/// Requests id lists of the gap from the remote peer, now that the store has shown where it ends.
pub(super) fn ask_for_lists(
    schedule: &mut Schedule,
    link: LinkId,
    view: Option<RangeView>,
    links: &mut Links,
    ctx: &mut Context,
) {
    let number = ctx.rng.random();
    let Some(round) = schedule.get_mut(link, Side::Own) else { return };
    let scope = round.scope;
    if !scope::is_allowed(round, ctx) {
        return schedule.end_gap();
    }
    let until = match view.map(|view| view.detail) {
        Some(RangeDetail::First { until, .. }) => until,
        Some(RangeDetail::Ids(_)) => SyncBound::MAX,
        // The store has failed.
        Some(RangeDetail::Parts(_)) | None => SyncBound::MIN,
    };
    if let Some((lower, upper)) = schedule.gap_of(link).and_then(|gap| gap.measured(until, number)) {
        // An empty list says that this peer holds nothing in the range, so the remote peer lists its ids.
        let ranges = vec![SyncRange { lower, upper, content: SyncContent::Ids(Vec::new()) }];
        let step = Step { ranges, partial: true, lists: SYNC_LISTS_MAX - 1, ..Step::default() };
        send_step(link, (number, scope), step, StepKind::Opening, links, ctx);
    }
    ctx.wake_at(Timer::SyncRound, ctx.now.time);
}

/// Handles a requested id list of a gap.
pub(super) fn receive_list(schedule: &mut Schedule, link: LinkId, mut sync: Sync, ctx: &mut Context) {
    let list = sync.ranges.pop().and_then(|range| match range.content {
        SyncContent::Ids(ids) => Some((range.upper, ids)),
        SyncContent::Fingerprint(_) => None,
    });
    schedule.progress(link, Side::Own, ctx.now.time);
    if let Some(gap) = schedule.gap_of(link) {
        let after = if !sync.partial {
            AfterList::GapEnds
        } else if sync.lists > 0 {
            AfterList::AnotherList
        } else {
            AfterList::NeedsRequest
        };
        gap.receive_list(list, after);
    }
    ctx.wake_at(Timer::SyncRound, ctx.now.time);
}
