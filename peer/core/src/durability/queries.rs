//! Asks linked peers whether they hold transactions, if no acknowledgement has said so: those that callers
//! wait for, and those in the outbox. Once a peer that is no destination has confirmed an outbox transaction,
//! only destinations are asked about it. The answers arrive in `Durability::receive_holds`.
//!
//! A peer that is asked about a transaction and does not report it *denies* it. The outbox counts denials to
//! find undeliverable transactions.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use rand::seq::SliceRandom;

use super::copies::{is_destination, is_worth_asking};
use super::partners::{choose_link, holds_all_open};
use super::{Durability, answer_holders, destinations, own_cutoff};
use crate::clock_trust::DateVerdict;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::register::StoredAs;
use crate::event::SendPriority;
use crate::failure_domain::FailureDomains;
use crate::links::{LIST_IDS_MIN, Links, Session};
use crate::message::Message;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, PeerId, TxId};

/// If at least this many small transactions are accepted together, and at least as many as there are linked
/// peers, each link is asked only about the last one pushed to it. Guess: with fewer, nothing is saved.
const LARGE_GROUP_MIN: usize = 8;

/// A linked peer that may be asked about one transaction.
struct PeerToAsk {
    link: LinkId,
    /// This peer has pushed the transaction on the link.
    was_sent: bool,
    /// The kinds of failure domain in which the remote peer differs from this peer.
    apart: FailureDomains,
}

/// The transactions that are in flight on slow links, each with its link.
fn list_queued(links: &Links) -> BTreeSet<(LinkId, TxId)> {
    let slow = links.active().filter(|session| session.line.is_slow());
    slow.flat_map(|session| session.ids_in_flight().map(|id| (session.link, id))).collect()
}

/// Only idle links are asked about the outbox. On a busy link a transaction may merely be queued, and its
/// acknowledgement will take it out of the outbox.
fn is_idle(session: &Session, ctx: &Context) -> bool {
    !session.is_sending_backlog(ctx.now.time) && !session.is_queueing(ctx.now.time)
}

impl Durability {
    /// Queries peers about the transactions that callers wait for, and answers the callers that have timed
    /// out.
    pub(crate) fn ask_for_holders(&mut self, links: &mut Links, ctx: &mut Context) {
        answer_holders(self.holders.expired(ctx.now.time), ctx);
        let mut questions: BTreeMap<LinkId, Vec<TxId>> = BTreeMap::new();
        let round_trip = links.mean_delay() * 2;
        if self.holders.rely_on_acknowledgements(
            LARGE_GROUP_MIN.max(links.linked()),
            round_trip,
            ctx.now.time,
        ) {
            // Ask each link only about its last push. The answer comes when the remote peer has stored the
            // whole group, and its frame acknowledges the earlier pushes.
            let is_open = |id: &TxId| self.holders.presence(id) == Some(StoredAs::Open);
            for session in links.active().filter(|session| session.capabilities.keeps) {
                questions.extend(session.last_unacknowledged_own(is_open).map(|id| (session.link, vec![id])));
            }
        }
        // The set is built at most once, because thousands of transactions may be due and in flight during an
        // overload.
        let queued = LazyCell::new(|| list_queued(links));
        for (id, missing) in self.holders.due(round_trip, ctx.now.time) {
            let is_repeat = self.holders.is_asked_again(&id);
            let private = match self.holders.presence(&id) {
                Some(StoredAs::Open) => None,
                Some(StoredAs::Private(register)) => Some(register),
                Some(StoredAs::Absent) | None => continue,
            };
            let can_be_asked = |session: &&Session| {
                let is_still_in_flight = || is_repeat && queued.contains(&(session.link, id));
                is_worth_asking(session, private, ctx)
                    && !self.holders.is_held_by(&id, &session.peer.id)
                    && !is_still_in_flight()
            };
            let candidates = links.active().filter(can_be_asked);
            let mut candidates: Vec<PeerToAsk> = candidates
                .map(|session| PeerToAsk {
                    link: session.link,
                    was_sent: session.was_sent(&id),
                    apart: session.apart,
                })
                .collect();
            candidates.shuffle(&mut ctx.rng);
            // Prefer peers that this peer pushed it to: they have it first. Among those, prefer peers that
            // are asked about other transactions anyway.
            candidates.sort_by_key(|&PeerToAsk { link, was_sent, .. }| {
                (!was_sent, was_sent && !questions.contains_key(&link))
            });
            // Ask one peer more than needed, in case one lacks the transaction. For the same reason, ask two
            // peers outside each failure domain where a caller wants a copy.
            let outside =
                self.holders.awaited_outside(&id).iter().flat_map(|domain| {
                    candidates.iter().filter(move |peer| peer.apart.contains(domain)).take(2)
                });
            for &PeerToAsk { link, .. } in candidates.iter().take(missing + 1).chain(outside) {
                let ids = questions.entry(link).or_default();
                if ids.len() < IDS_PER_FRAME_MAX && ids.last() != Some(&id) {
                    ids.push(id);
                }
            }
        }
        drop(queued);
        for (link, ids) in questions {
            links.send(link, SendPriority::Push, Message::HoldsRequest { ids }, ctx);
        }
        ctx.wake_at(Timer::Holders, self.holders.next());
    }

    /// Asks about the due transactions of the outbox, on one random idle link for each private register and
    /// one for all open registers. A peer without durable storage is not asked: its answer would not count.
    /// `members` is the checksum of the member list, in case a ping is sent.
    pub(crate) fn ask_about_outbox(&mut self, members: u64, links: &mut Links, ctx: &mut Context) {
        destinations::find_linked(&mut self.outbox, links, ctx);
        let is_due = self.outbox.next().is_some_and(|next| next <= ctx.now.time);
        if is_due && ctx.registers.is_empty() && !links.active().any(|session| session.capabilities.keeps) {
            // No linked peer can be asked. Return early, because offline every submission gets here. The
            // timer is set when the next link is established.
            return;
        }
        let due = self.outbox.due(ctx.now.time);
        let mut questions: BTreeMap<PeerId, Vec<TxId>> = BTreeMap::new();
        let mut is_any_link_busy = false;
        // A peer that holds only some open registers would deny the transactions of the others. So it is
        // asked about open registers only if no linked peer holds all of this peer's.
        let has_full_holder =
            links.active().any(|session| is_worth_asking(session, None, ctx) && holds_all_open(session, ctx));
        for (private, ids) in due.iter().filter(|(_, ids)| !ids.is_empty()) {
            let can_confirm =
                if self.outbox.with_destination.contains(private) { is_destination } else { is_worth_asking };
            let may_hold = |session: &Session, ctx: &Context| {
                can_confirm(session, *private, ctx)
                    && (private.is_some() || !has_full_holder || holds_all_open(session, ctx))
            };
            is_any_link_busy |=
                links.active().any(|session| may_hold(session, ctx) && !is_idle(session, ctx));
            if let Some(session) =
                choose_link(|session, ctx| may_hold(session, ctx) && is_idle(session, ctx), links, ctx)
            {
                let asked = questions.entry(session.peer.id).or_default();
                asked.extend(ids.iter().take(self.choose_list_length(session) - asked.len()));
            }
        }
        for (peer, ids) in &questions {
            if let Some(link) = links.active_link_to(peer).map(|session| session.link) {
                links.send_list(link, Message::HoldsRequest { ids: ids.clone() }, ids.len(), ctx);
            }
        }
        self.hasten_republishing(&questions, members, links, ctx);
        if is_any_link_busy {
            // Other peers cannot yet hold what is still queued for sending, so their answers must not count
            // as denials.
            self.outbox.asked(BTreeMap::new(), ctx.now.time);
        } else if !questions.is_empty() || due.iter().any(|(private, _)| private.is_some()) {
            // A private register may have no linked member to ask. The attempt still starts the pause.
            self.outbox.asked(questions, ctx.now.time);
        } else if !due.is_empty() {
            // The timer is set when the next link is established.
            return;
        }
        self.wake_for_outbox(ctx);
    }

    /// How many ids of the outbox to ask a peer about: few if the last answer denied all of them. A peer with
    /// a full disk denies everything for hours, and the connection may be metered.
    fn choose_list_length(&self, session: &Session) -> usize {
        let are_bytes_costly = session.line.is_worth_packing();
        let is_in_vain = self.outbox.was_all_denied && are_bytes_costly;
        session.line.list_ids(if is_in_vain { LIST_IDS_MIN } else { IDS_PER_FRAME_MAX })
    }

    /// Starts a round or sends a ping if a transaction in `questions` has fallen below its floor, so that its
    /// submitter need not wait for the periodic ones. Republishing happens after a round, and only once
    /// another peer's pong has confirmed this peer's clock.
    fn hasten_republishing(
        &mut self,
        questions: &BTreeMap<PeerId, Vec<TxId>>,
        members: u64,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let now = ctx.now.time;
        let floors = |private| own_cutoff(private, ctx).filter(|cutoff| *cutoff <= ctx.clock.own_date());
        let is_too_old = |id: &TxId| self.outbox.is_below(id, floors);
        let Some((peer, _)) = questions.iter().find(|(_, ids)| ids.iter().any(is_too_old)) else { return };
        if links.clocks(ctx.now).judge_own_date() == DateVerdict::Plausible {
            self.compare_soon(ctx);
        } else if let Some(session) = links.active_link_to_mut(peer) {
            let link = session.link;
            let ping = session.ping(members, now);
            links.send(link, SendPriority::Control, ping, ctx);
        }
    }
}
