//! Keeps transactions from being lost with this peer: the outbox, how many peers hold a transaction, drains, retention.

mod drain;
mod holders;
mod outbox;
mod retention;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rand::seq::{IndexedRandom, SliceRandom};

use self::drain::Drain;
use self::holders::{Holders, HoldersAnswer};
use self::outbox::{DELIVERED_MANY, FOLLOWED_MAX, Outbox};
use self::retention::Retention;
use crate::context::{Context, Operations, Phase, Signal};
use crate::envelope::{Envelope, SyncKey};
use crate::event::{Event, LoadWhat, Loaded, OutboxList, Output, SendPriority};
use crate::links::{Links, Session};
use crate::message::Message;
use crate::payload::Payload;
use crate::timers::Timer;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, Now, OpId, PeerId, Time, TxId, WallTime};
use crate::view::DrainView;

/// Longest delay before removals from the outbox are written to the store. A removal lost in a crash only costs another query. Guess: long
/// enough to batch many.
const TELL_AFTER: Duration = Duration::from_secs(1);
/// How often a drain checks its progress; a caller is waiting for it. Guess: a few round trips.
const DRAIN_EVERY: Duration = Duration::from_millis(100);
/// Interval between two reconciliation rounds of a drain, long enough for sent transactions to become durable there. Guess.
const DRAIN_ROUND_EVERY: Duration = Duration::from_secs(1);

/// The purpose of a pending effect.
#[derive(Debug)]
pub(crate) enum Operation {
    /// Loads a transaction of the outbox to push it again.
    Retry,
    /// Lists the outbox in the store.
    List,
    /// Republishes a transaction: it is read, signed and written.
    Read(TxId),
    Sign(TxId, Option<Payload>),
    Write(Arc<Envelope>, Option<Payload>),
}

/// What a complete reconciliation round has shown another peer to hold.
#[derive(Debug)]
pub(crate) struct Coverage<'a> {
    pub(crate) peer: PeerId,
    /// Start of the round. The peer holds what was stored here at that time, with the two exceptions below.
    pub(crate) began: Time,
    /// Transactions published before this were not compared.
    pub(crate) floor: WallTime,
    /// Transactions that the peer is not known to hold.
    pub(crate) uncovered: &'a [TxId],
}

/// What a drain asks of a staying peer.
#[derive(Debug)]
pub(crate) struct HandOver {
    pub(crate) link: LinkId,
    pub(crate) peer: PeerId,
    /// A reconciliation round with this peer is due.
    pub(crate) wants_round: bool,
    /// Ids to ask the peer about.
    pub(crate) questions: Vec<TxId>,
}

/// State of the durability subsystem.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    pub(crate) outbox: Outbox,
    /// Transactions in the outbox that were published before this are republished.
    renew_before: WallTime,
    pub(crate) holders: Holders,
    drain: Option<Drain>,
    pub(crate) retention: Retention,
    pub(crate) operations: Operations<Operation>,
}

/// Whether `peer` stores transactions durably, according to its own report.
fn is_keeper(peer: &PeerId, links: &Links) -> bool {
    links.of(peer).is_none_or(|session| session.keeps)
}

/// Picks a random established link for which `counts` is true, preferring responsive ones.
fn choose_link(counts: impl Fn(&Session) -> bool, links: &Links, ctx: &mut Context) -> Option<LinkId> {
    let (now, interval) = (ctx.now.time, ctx.config.heartbeat_interval);
    let standing = links.standing().filter(|session| counts(session));
    let (answers, silent): (Vec<_>, Vec<_>) =
        standing.partition(|session| !session.is_suspect(now, interval));
    let from = if answers.is_empty() { silent } else { answers };
    from.choose(&mut ctx.rng).map(|session| session.link)
}

fn answer_holders(answers: impl IntoIterator<Item = HoldersAnswer>, ctx: &mut Context) {
    for (token, holders) in answers {
        ctx.output(Output::HoldersReply { token, holders: holders as u32 });
    }
}

impl Durability {
    /// `outbox`: transactions in the store that no other peer is known to hold.
    pub(crate) fn new(outbox: u64, now: Now) -> Self {
        Self { outbox: Outbox::new(outbox), retention: Retention::new(now), ..Self::default() }
    }

    pub(crate) fn start(&mut self, ctx: &mut Context) {
        retention::start(ctx);
        self.tell_delivered(ctx);
    }

    /// Records that a transaction of this peer is durable.
    pub(crate) fn accepted(&mut self, key: SyncKey, ctx: &mut Context) {
        self.outbox.accepted(key, ctx.now.time);
        self.holders.accepted(key.id, ctx.now.time);
        self.wake_for_outbox(ctx);
    }

    /// Sets when to ask about the outbox next.
    pub(crate) fn wake_for_outbox(&self, ctx: &mut Context) {
        ctx.wake_at(Timer::Outbox, self.outbox.next());
    }

    /// Records that `peer` holds these transactions.
    pub(crate) fn confirmed(&mut self, peer: &PeerId, ids: &[TxId], links: &Links, ctx: &mut Context) {
        if ids.is_empty() || !is_keeper(peer, links) {
            return;
        }
        for id in ids {
            answer_holders(self.holders.confirmed(peer, id), ctx);
            self.outbox.confirmed(id, ctx.store.floor);
            if let Some(drain) = &mut self.drain {
                drain.confirmed(peer, id);
            }
        }
        self.look_after_outbox(ctx);
    }

    /// Handles a peer's answer about which transactions it holds.
    pub(crate) fn hear_holds(&mut self, peer: &PeerId, ids: &[TxId], links: &Links, ctx: &mut Context) {
        self.confirmed(peer, ids, links, ctx);
        self.outbox.denied(peer, ids);
        if !ids.is_empty() && is_keeper(peer, links) {
            // There may be more to ask about. If the peer held none, the usual delay applies instead.
            self.outbox.answered();
            self.wake_for_outbox(ctx);
        }
        if self.drain.is_some() {
            ctx.wake_at(Timer::Drain, ctx.now.time);
        }
    }

    /// Applies what a reconciliation round has shown another peer to hold.
    pub(crate) fn covered(&mut self, coverage: &Coverage<'_>, links: &Links, ctx: &mut Context) {
        let Coverage { peer, began, uncovered, .. } = coverage;
        if !is_keeper(peer, links) {
            return;
        }
        // Neither side compares what lies below its floor.
        let floor = coverage.floor.max(ctx.store.floor);
        self.outbox.covered(*began, floor, uncovered);
        self.look_after_outbox(ctx);
        // A round with a floor proves nothing about older transactions.
        if coverage.floor == WallTime::default() {
            answer_holders(self.holders.covered(peer, *began, uncovered), ctx);
        }
        if let Some(drain) = &mut self.drain {
            // Transactions accepted here that were not compared may exist nowhere else.
            let uncovered: Vec<TxId> = uncovered.iter().chain(self.outbox.below(floor)).copied().collect();
            drain.covered(peer, *began, &uncovered);
            ctx.wake_at(Timer::Drain, ctx.now.time);
        }
        self.publish_again(floor, ctx);
    }

    /// Registers a caller that waits until enough other peers hold a transaction.
    pub(crate) fn await_holders(
        &mut self,
        token: u64,
        id: TxId,
        wanted: u32,
        wait: Duration,
        ctx: &mut Context,
    ) {
        answer_holders(self.holders.wait(token, id, wanted, wait, ctx.now.time), ctx);
        ctx.wake_at(Timer::Holders, self.holders.next());
    }

    /// Queries peers about the transactions that callers wait for, and answers the callers that have timed out.
    pub(crate) fn ask_for_holders(&mut self, links: &mut Links, ctx: &mut Context) {
        answer_holders(self.holders.expired(ctx.now.time), ctx);
        let mut questions: BTreeMap<LinkId, Vec<TxId>> = BTreeMap::new();
        let round_trip = links.mean_delay() * 2;
        for (id, more) in self.holders.due(round_trip, ctx.now.time) {
            let open = |session: &&Session| session.keeps && !self.holders.is_held_by(&id, &session.peer.id);
            let open = links.standing().filter(open);
            let mut open: Vec<(bool, LinkId)> =
                open.map(|session| (session.was_sent(&id), session.link)).collect();
            open.shuffle(&mut ctx.rng);
            // Prefer peers that this peer pushed it to: they have it first.
            open.sort_by_key(|(was_sent, _)| !was_sent);
            // One more than needed: one may not have it.
            for (_, link) in open.into_iter().take(more + 1) {
                let ids = questions.entry(link).or_default();
                if ids.len() < IDS_PER_FRAME_MAX {
                    ids.push(id);
                }
            }
        }
        for (link, ids) in questions {
            links.send(link, SendPriority::Push, Message::HoldsRequest { ids }, ctx);
        }
        ctx.wake_at(Timer::Holders, self.holders.next());
    }

    /// Asks a peer about the transactions in the outbox. A peer without durable storage is not asked: its answer would not count.
    pub(crate) fn ask_about_outbox(&mut self, links: &mut Links, ctx: &mut Context) {
        let ids = self.outbox.due(ctx.now.time);
        if !ids.is_empty() {
            // If there is no such link, the timer is set when the next link is established.
            let Some(link) = choose_link(|session| session.keeps, links, ctx) else { return };
            let peer = links.get(link).map(|session| session.peer.id);
            self.outbox.asked(peer, &ids, ctx.now.time);
            links.send(link, SendPriority::Bulk, Message::HoldsRequest { ids }, ctx);
        }
        self.wake_for_outbox(ctx);
    }

    /// Schedules the store update for transactions that have left the outbox, or runs it at once if there are many.
    fn look_after_outbox(&mut self, ctx: &mut Context) {
        match self.outbox.delivered.len() {
            0 => {}
            DELIVERED_MANY.. => self.tell_delivered(ctx),
            _ => ctx.wake_in(Timer::Delivered, TELL_AFTER),
        }
    }

    /// Removes delivered transactions from the store's outbox, and requests the next page of it if needed.
    pub(crate) fn tell_delivered(&mut self, ctx: &mut Context) {
        let delivered = self.outbox.take_delivered();
        if !delivered.is_empty() {
            ctx.output(Output::RemoveFromOutbox(delivered));
        }
        if self.outbox.wants_list() {
            let op = self.operations.begin(Operation::List, ctx);
            ctx.output(Output::ListOutbox { op, limit: FOLLOWED_MAX });
        }
    }

    pub(crate) fn outbox_listed(&mut self, op: OpId, list: Option<OutboxList>, ctx: &mut Context) {
        self.operations.end(op);
        if list.is_none() {
            ctx.wake_in(Timer::Delivered, TELL_AFTER);
        }
        self.outbox.listed(list, ctx.now.time);
        self.wake_for_outbox(ctx);
        self.compare_soon(ctx);
    }

    fn compare_soon(&mut self, ctx: &mut Context) {
        if self.outbox.len() > 0 {
            ctx.signal(Signal::CompareOutbox);
        }
    }

    /// Loads transactions of the outbox to push them again.
    pub(crate) fn retry_outbox(&mut self, ids: &[TxId], ctx: &mut Context) {
        for id in ids.iter().take(IDS_PER_FRAME_MAX) {
            if self.outbox.retry(id) {
                let op = self.operations.begin(Operation::Retry, ctx);
                ctx.output(Output::Load { op, id: *id, what: LoadWhat::Envelope });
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
        self.look_after_outbox(ctx);
    }

    /// Republishes outbox transactions older than `floor`, which a linked peer with durable storage no longer accepts. After a long time
    /// offline no other peer may have them, and republishing resets their age. It also helps transactions signed after the certificate
    /// expired, which this peer could not renew while offline.
    fn publish_again(&mut self, floor: WallTime, ctx: &mut Context) {
        // A floor in the future means that a clock is wrong, and a transaction published now would be refused too.
        self.renew_before = if floor > ctx.now.wall { WallTime::default() } else { floor };
        for id in self.outbox.renew(self.renew_before, ctx.now.time) {
            let op = self.operations.begin(Operation::Read(id), ctx);
            ctx.output(Output::Load { op, id, what: LoadWhat::Envelope });
        }
    }

    /// Handles a loaded transaction of the outbox. Returns it if it is to be pushed again.
    pub(crate) fn loaded(
        &mut self,
        op: OpId,
        found: Option<Loaded>,
        ctx: &mut Context,
    ) -> Option<(Arc<Envelope>, Option<Payload>)> {
        match (self.operations.end(op)?, found) {
            (Operation::Retry, Some(Loaded::Envelope { envelope, body })) => {
                self.wake_for_outbox(ctx);
                return Some((envelope, body));
            }
            (Operation::Read(id), Some(Loaded::Envelope { envelope, body })) => {
                let op = self.operations.begin(Operation::Sign(id, body), ctx);
                let at = ctx.now.wall.max(ctx.store.floor).max(envelope.key().published);
                ctx.output(Output::SignAgain { op, envelope, at });
            }
            (Operation::Read(id), _) => self.renewed(id, None, ctx),
            _ => {}
        }
        None
    }

    /// Handles the result of signing a transaction again.
    pub(crate) fn signed_again(
        &mut self,
        op: OpId,
        result: Result<Arc<Envelope>, String>,
        ctx: &mut Context,
    ) {
        let Some(Operation::Sign(id, body)) = self.operations.end(op) else { return };
        let Ok(envelope) = result else { return self.renewed(id, None, ctx) };
        let op = self.operations.begin(Operation::Write(envelope.clone(), body), ctx);
        ctx.output(Output::Replace { op, envelope });
    }

    /// Handles the store's answer to writing a republished transaction; the caller must then call [`Durability::renewed`]. Returns the
    /// transaction and whether to push it: large batches are left to reconciliation, which sends at the receivers' pace.
    pub(crate) fn written_again(&mut self, op: OpId) -> Option<(Arc<Envelope>, Option<Payload>, bool)> {
        match self.operations.end(op)? {
            Operation::Write(envelope, body) => Some((envelope, body, self.outbox.renews_few)),
            _ => None,
        }
    }

    /// Records that a transaction was republished at `published`; `None` if that failed.
    pub(crate) fn renewed(&mut self, id: TxId, published: Option<WallTime>, ctx: &mut Context) {
        let was_last = self.outbox.renewed(&id, published);
        self.look_after_outbox(ctx);
        // After a failure, republishing resumes with the next reconciliation round.
        if was_last && published.is_some() {
            self.publish_again(self.renew_before, ctx);
            self.compare_soon(ctx);
        }
    }

    /// Begins to hand over what is held here to peers that stay. `leave`: the members forget this peer afterwards.
    pub(crate) fn drain(&mut self, leaving: Vec<PeerId>, leave: bool, ctx: &mut Context) {
        self.drain.get_or_insert_with(Drain::default).ask(leaving, leave);
        ctx.lifecycle.is_draining = true;
        ctx.wake_at(Timer::Drain, ctx.now.time);
    }

    /// Cancels a drain. Returns whether there was one.
    pub(crate) fn resume(&mut self, ctx: &mut Context) -> bool {
        ctx.lifecycle.is_draining = false;
        self.drain.take().is_some()
    }

    /// Advances a drain. Returns whether it is done and the members must now be told to forget this peer.
    pub(crate) fn go_on_draining(&mut self, submissions: usize, ctx: &mut Context) -> bool {
        let Some(drain) = &mut self.drain else { return false };
        if drain.is_done() {
            if !std::mem::replace(&mut drain.is_told, true) {
                ctx.event(Event::Drained);
            }
            return drain.leave && !ctx.lifecycle.has_left && ctx.lifecycle.phase == Phase::Running;
        }
        if submissions == 0 {
            drain.begin(ctx.now.time);
        }
        ctx.wake_in(Timer::Drain, DRAIN_EVERY);
        false
    }

    /// Returns what to ask a staying peer now, during a drain.
    pub(crate) fn hand_over(&mut self, links: &Links, ctx: &mut Context) -> Option<HandOver> {
        let drain = self.drain.as_mut().filter(|drain| drain.began.is_some() && !drain.is_done())?;
        if ctx.lifecycle.phase != Phase::Running {
            return None;
        }
        let link = choose_link(|session| drain.counts(&session.peer.id), links, ctx)?;
        let peer = links.get(link)?.peer.id;
        let questions = drain.questions();
        let now = ctx.now.time;
        let wants_round = drain.opened.is_none_or(|at| now.since(at) >= DRAIN_ROUND_EVERY);
        if wants_round {
            drain.opened = Some(now);
        }
        Some(HandOver { link, peer, wants_round, questions })
    }

    pub(crate) fn drain_view(&self, links: &Links, ctx: &Context) -> Option<DrainView> {
        let drain = self.drain.as_ref()?;
        let drained = drain.is_done() && (!drain.leave || ctx.lifecycle.phase == Phase::Disconnected);
        let staying = || links.standing().filter(|session| drain.counts(&session.peer.id));
        let reason = if drained {
            ""
        } else if drain.is_done() {
            "the others are being told that this peer leaves"
        } else if drain.began.is_none() {
            "submissions that were accepted before are still being made durable"
        } else if staying().next().is_none() {
            "no staying peer is linked"
        } else if !staying().any(|session| session.keeps) {
            "all staying peers that are linked have state.durable: false, so they do not count as holders"
        } else {
            ""
        };
        Some(DrainView {
            drained,
            remaining: drain.remaining().unwrap_or(ctx.store.held.max(self.outbox.len())),
            reason: reason.to_owned(),
        })
    }
}
