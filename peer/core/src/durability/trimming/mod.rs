//! *Trims* private registers: deletes the transactions that are older than `retention.privateAge`, once a
//! *full member* has confirmed each of them by its id. A full member keeps the register for as long as the
//! register declares. Owns `Timer::Trim`.
//!
//! Rounds leave such old transactions out, or this peer would fetch them again. A *pass* therefore goes
//! through the old transactions of one register in *pages*, asks one member about each page, and sends what
//! that member lacks. One pass runs at a time.
//!
//! A drain and `register leave` must know every transaction that another member lacks. Rounds tell them only
//! about the recent ones, so they request a pass for the old ones (`find_missing`).

mod page;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::page::{Page, PageStep};
use super::copies::is_destination;
use super::outbox::Outbox;
use super::partners::choose_link;
use super::retention::send_pending_acks;
use crate::clock_trust::STEADY_AFTER;
use crate::context::timers::Timer;
use crate::context::{Context, Operations};
use crate::data::register::{RegisterId, Selection};
use crate::event::{Event, Output, RangeDetail, RangeQuery, RangeView, RetentionStep};
use crate::links::{Links, Session};
use crate::message::{Message, SyncBound};
use crate::retention::{RUN_INTERVAL, may_trim_before, subtract};
use crate::types::bounds::{IDS_PER_FRAME_MAX, PUBLISHED_AHEAD_MS_MAX};
use crate::types::{LinkId, OpId, PeerId, Time, TxId, WallTime};

/// Each register gets this many passes within `retention.privateAge`, and at least one in `STEADY_AFTER`.
const PASSES_PER_AGE: u32 = 8;
/// A requested pass reaches this far beyond the transactions that a round has left out, so that it also
/// completes the next rounds.
const REQUEST_MARGIN_MS: u64 = 2 * PUBLISHED_AHEAD_MS_MAX;
/// The longest backoff, in passes, between two attempts to send transactions that a member keeps refusing:
/// about a day. Until then, they are sent after the 1st, 2nd, 4th, 8th failed pass, and so on.
const RESEND_PASSES_MAX: u32 = 128;
/// Most transactions that a pass remembers as missing at the member. With more, the pass proves nothing.
const MISSING_MAX: usize = IDS_PER_FRAME_MAX;

/// A pass through the transactions of a register that were published before `before`.
#[derive(Debug)]
struct Pass {
    register: RegisterId,
    /// The link to the member that is asked.
    link: LinkId,
    before: WallTime,
    /// A drain or `register leave` waits for the result.
    is_requested: bool,
    /// Where the next page begins; `None` after the last page.
    next: Option<SyncBound>,
    /// The transactions that the member has not confirmed; `None` if they are more than `MISSING_MAX`.
    missing: Option<Vec<TxId>>,
    stage: PassStage,
}

#[derive(Debug)]
enum PassStage {
    BetweenPages,
    /// The store is listing or deleting a page.
    AwaitingStore(OpId),
    Checking(Page),
}

impl Pass {
    fn new(register: RegisterId, link: LinkId, before: WallTime) -> Self {
        Self {
            register,
            link,
            before,
            is_requested: false,
            next: Some(SyncBound { register, ..SyncBound::MIN }),
            missing: Some(Vec::new()),
            stage: PassStage::BetweenPages,
        }
    }

    fn awaits(&self, op: OpId) -> bool {
        matches!(self.stage, PassStage::AwaitingStore(awaited) if awaited == op)
    }
}

/// The state of trimming. Each map has at most one entry for each register.
#[derive(Debug, Default)]
pub(crate) struct Trimming {
    /// The registers that wait for their periodic pass.
    due: BTreeSet<RegisterId>,
    /// When all registers are due again.
    next_due_at: Time,
    /// The requested passes that have not begun.
    requested: BTreeMap<RegisterId, Pass>,
    running: Option<Pass>,
    /// The last requested pass of each register that has ended.
    completed: BTreeMap<RegisterId, Pass>,
    /// How many passes in a row have left transactions unconfirmed.
    failures: BTreeMap<RegisterId, u32>,
    /// The pending listings and deletions. A deletion has the time before which it deletes.
    pub(crate) operations: Operations<Option<WallTime>>,
}

impl Trimming {
    /// Begins passes with a full member that has just linked, because it may lack old transactions.
    pub(super) fn link_ready(&mut self, session: &Session, ctx: &mut Context) {
        if ctx.config.retention.private_age.is_none() {
            return;
        }
        for id in session.shared_registers(ctx) {
            if is_full_member(session, id, ctx) {
                self.due.insert(id);
                self.failures.remove(&id);
                ctx.wake_at(Timer::Trim, ctx.now.time);
            }
        }
    }

    /// Which of the transactions published before `before` the member on `link` lacks. If no pass has shown
    /// that yet, requests one and returns `None`.
    pub(super) fn find_missing(
        &mut self,
        register: RegisterId,
        link: LinkId,
        before: WallTime,
        ctx: &mut Context,
    ) -> Option<Vec<TxId>> {
        let covers_request =
            |pass: &&Pass| pass.register == register && pass.link == link && pass.before >= before;
        if let Some(missing) =
            self.completed.get(&register).filter(covers_request).and_then(|pass| pass.missing.clone())
        {
            return Some(missing);
        }
        let is_under_way = self.running.iter().any(|pass| covers_request(&pass));
        if ctx.config.retention.private_age.is_some() && !is_under_way {
            let before = WallTime::from_unix_ms(before.as_unix_ms().saturating_add(REQUEST_MARGIN_MS));
            self.requested.insert(register, Pass { is_requested: true, ..Pass::new(register, link, before) });
            ctx.wake_at(Timer::Trim, ctx.now.time);
        }
        None
    }

    /// Makes the next [`Self::find_missing`] for this register request a new pass.
    pub(crate) fn forget_result(&mut self, register: RegisterId) {
        self.completed.remove(&register);
    }

    /// Takes the next step of the running pass, or begins one. Returns the transactions to send on a link.
    pub(super) fn advance(
        &mut self,
        outbox: &Outbox,
        links: &mut Links,
        ctx: &mut Context,
    ) -> Option<(LinkId, Vec<TxId>)> {
        let now = ctx.now.time;
        self.mark_due(ctx.config.keeping().private_age?, ctx);
        let mut pass = self.running.take().or_else(|| self.begin_pass(links, ctx))?;
        let Some(session) = links.get(pass.link).filter(|session| can_confirm(session, pass.register, ctx))
        else {
            ctx.wake_at(Timer::Trim, now);
            return None;
        };
        let mut sent = None;
        match std::mem::replace(&mut pass.stage, PassStage::BetweenPages) {
            PassStage::AwaitingStore(op) => pass.stage = PassStage::AwaitingStore(op),
            PassStage::BetweenPages => {
                let Some(lower) = pass.next else {
                    self.end_pass(pass);
                    ctx.wake_at(Timer::Trim, now);
                    return None;
                };
                self.list_page(&mut pass, lower, session.line.list_ids(IDS_PER_FRAME_MAX), ctx);
            }
            PassStage::Checking(mut page) => {
                let is_busy = session.is_sending_backlog(now) || session.is_queueing(now);
                let is_full = is_full_member(session, pass.register, ctx);
                match page.step(is_busy, |id| outbox.is_tracked(id), now) {
                    PageStep::Wait => {}
                    PageStep::Ask(ids) => {
                        let count = ids.len();
                        links.send_list(pass.link, Message::HoldsRequest { ids }, count, ctx);
                    }
                    PageStep::Send(ids) => sent = Some((pass.link, ids)),
                    PageStep::Finish => {
                        self.end_page(&mut pass, page, is_full, links, ctx);
                        self.running = Some(pass);
                        return None;
                    }
                }
                ctx.wake_at(Timer::Trim, page.next_at);
                pass.stage = PassStage::Checking(page);
            }
        }
        self.running = Some(pass);
        sent
    }

    /// Makes all registers due if it is time, and schedules the next such time.
    fn mark_due(&mut self, age: Duration, ctx: &mut Context) {
        if ctx.now.time >= self.next_due_at {
            self.next_due_at = ctx.now.time + (age / PASSES_PER_AGE).clamp(RUN_INTERVAL, STEADY_AFTER);
            let held = ctx.registers.iter().filter(|(_, register)| register.has_transactions);
            self.due.extend(held.map(|(id, _)| *id));
            self.failures.retain(|id, _| ctx.registers.get(id).is_some());
            self.completed.retain(|id, _| ctx.registers.get(id).is_some());
        }
        ctx.wake_at(Timer::Trim, self.next_due_at);
    }

    /// The next pass. A register without a linked full member is skipped until it is due again.
    fn begin_pass(&mut self, links: &Links, ctx: &mut Context) -> Option<Pass> {
        if let Some((_, pass)) = self.requested.pop_first() {
            return Some(pass);
        }
        while let Some(id) = self.due.pop_first() {
            if let Some(age) = find_trimming_age(id, ctx)
                && let Some(session) =
                    choose_link(|session, ctx| is_full_member(session, id, ctx), links, ctx)
            {
                return Some(Pass::new(id, session.link, subtract(ctx.now.wall, age)));
            }
        }
        None
    }

    fn end_pass(&mut self, pass: Pass) {
        if pass.missing.as_ref().is_some_and(Vec::is_empty) {
            self.failures.remove(&pass.register);
        } else {
            let failures = self.failures.entry(pass.register).or_default();
            *failures = failures.wrapping_add(1);
        }
        if pass.is_requested {
            self.completed.insert(pass.register, pass);
        }
    }

    fn list_page(&mut self, pass: &mut Pass, lower: SyncBound, ids_max: usize, ctx: &mut Context) {
        let upper = SyncBound { register: pass.register, published: pass.before, ..SyncBound::MIN };
        // `parts: 0` lists the first `ids_max` ids instead of splitting the range.
        let queries = vec![RangeQuery { lower, upper, ids_max: ids_max as u32, parts: 0, unless: None }];
        let selection = Selection { is_open: false, registers: vec![(pass.register, WallTime::default())] };
        let op = self.operations.begin(None, ctx);
        ctx.output(Output::SummarizeRanges { op, queries, selection: Some(selection) });
        pass.stage = PassStage::AwaitingStore(op);
    }

    /// Handles the store's listing of a page. If the store has failed, the pass is abandoned.
    pub(crate) fn listed(&mut self, op: OpId, mut views: Vec<RangeView>, ctx: &mut Context) {
        self.operations.end(op);
        ctx.wake_at(Timer::Trim, ctx.now.time);
        let Some(mut pass) = self.running.take_if(|pass| pass.awaits(op)) else { return };
        let (ids, next) = match views.pop().map(|view| view.detail) {
            Some(RangeDetail::First { ids, until }) => (ids, Some(until)),
            Some(RangeDetail::Ids(ids)) => (ids, None),
            Some(RangeDetail::Parts(_)) | None => return,
        };
        let failures = self.failures.get(&pass.register).copied().unwrap_or(0);
        let may_send = failures.is_power_of_two() || failures.is_multiple_of(RESEND_PASSES_MAX);
        pass.next = next;
        pass.stage = PassStage::Checking(Page::new(ids, may_send));
        self.running = Some(pass);
    }

    /// Handles a peer's answer about which transactions it holds.
    pub(super) fn receive_holds(&mut self, peer: &PeerId, ids: &[TxId], links: &Links, ctx: &mut Context) {
        if let Some(Pass { link, stage: PassStage::Checking(page), .. }) = &mut self.running
            && links.active_link_to(peer).is_some_and(|session| session.link == *link)
        {
            page.receive_holds(ids, ctx.now.time);
            ctx.wake_at(Timer::Trim, ctx.now.time);
        }
    }

    /// Notes the page's unconfirmed transactions in the pass. Deletes the confirmed ones, if the remote peer
    /// is a full member (`is_full`) and the clock is trusted.
    fn end_page(&mut self, pass: &mut Pass, page: Page, is_full: bool, links: &mut Links, ctx: &mut Context) {
        let Page { unconfirmed, confirmed, .. } = page;
        if let Some(missing) = &mut pass.missing {
            missing.extend(unconfirmed);
        }
        pass.missing.take_if(|missing| missing.len() > MISSING_MAX);
        let age = find_trimming_age(pass.register, ctx).filter(|_| is_full && !confirmed.is_empty());
        let cutoff = age.and_then(|age| may_trim_before(age, ctx.time_bounds()));
        let Some(cutoff) = cutoff else { return ctx.wake_at(Timer::Trim, ctx.now.time) };
        // The store scans all transactions up to `before`, so stop at the page's end to keep that scan short.
        let page_end = pass.next.map_or(u64::MAX, |next| next.published.as_unix_ms().saturating_add(1));
        let before = cutoff.min(WallTime::from_unix_ms(page_end));
        send_pending_acks(links, ctx);
        ctx.store.floor.note_deletion(before);
        let op = self.operations.begin(Some(before), ctx);
        ctx.output(Output::Trim { op, register: pass.register, before, ids: confirmed });
        pass.stage = PassStage::AwaitingStore(op);
    }

    /// Handles the store's answer to [`Output::Trim`]. After a failure (`None`), the next pass tries again.
    pub(crate) fn trimmed(&mut self, op: OpId, result: Option<RetentionStep>, ctx: &mut Context) {
        let floor = self.operations.end(op).flatten().unwrap_or_default();
        let removed = result.map_or(0, |step| step.removed);
        ctx.store.held = ctx.store.held.saturating_sub(removed);
        if removed > 0 {
            ctx.event(Event::Expired { removed, floor });
        }
        if let Some(pass) = self.running.as_mut().filter(|pass| pass.awaits(op)) {
            pass.stage = PassStage::BetweenPages;
        }
        ctx.wake_at(Timer::Trim, ctx.now.time);
    }
}

/// The age at which this peer trims a register; `None` if it does not.
fn find_trimming_age(id: RegisterId, ctx: &Context) -> Option<Duration> {
    ctx.config.keeping().shortened_age(ctx.registers.get(&id)?.retention.age)
}

/// Whether the remote peer takes part in a register, and its copies count as a delivery.
fn can_confirm(session: &Session, id: RegisterId, ctx: &Context) -> bool {
    is_destination(session, Some(id), ctx)
        && !session.registers.refused.contains_key(&id)
        && !ctx.erasures.confirmation_of(&id, &session.peer.id).has_left()
}

/// Whether this peer may delete what the remote peer confirms. Such a peer trims nothing of the register
/// itself, so two peers never rely on each other's copies.
fn is_full_member(session: &Session, id: RegisterId, ctx: &Context) -> bool {
    let declared = ctx.registers.get(&id).and_then(|register| register.retention.age);
    session.holder.keeping.is_some_and(|keeping| keeping.shortened_age(declared).is_none())
        && can_confirm(session, id, ctx)
}
