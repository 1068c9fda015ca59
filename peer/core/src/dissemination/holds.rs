//! Answers other peers' questions about which transactions this peer stores (`HoldsRequest`). Owns
//! `Timer::ConfirmStored`.
//!
//! A transaction that is still arriving is reported once it is durable. Transactions of a private register
//! are revealed only to its members.

use std::collections::BTreeMap;

use super::tables::intake::Incoming;
use super::tables::{DisseminationOperation, Tables};
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::register::{RegisterId, StoredAs};
use crate::event::{Output, SendPriority};
use crate::links::Links;
use crate::membership::Network;
use crate::message::Message;
use crate::types::bounds::IDS_PER_FRAME_MAX;
use crate::types::{LinkId, TxId};

/// Delayed answers. If a remote peer asks about a transaction that is still arriving, it is answered once
/// that transaction is durable.
#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    /// Transactions that have just become durable, each with its private register, by the link that asked
    /// about them before.
    by_link: BTreeMap<LinkId, Vec<(TxId, Option<RegisterId>)>>,
}

impl Confirmations {
    /// Queues the answers about a transaction that has become durable. They are sent in a batch, on a timer
    /// that is due at once.
    pub(crate) fn add(&mut self, stored: &Incoming, ctx: &mut Context) {
        let envelope = &stored.push.envelope;
        for link in &stored.asked {
            self.by_link.entry(*link).or_default().push((envelope.id(), envelope.header().private));
            ctx.wake_at(Timer::ConfirmStored, ctx.now.time);
        }
    }

    /// Sends the queued answers.
    pub(crate) fn send(&mut self, links: &mut Links, ctx: &mut Context) {
        for (link, stored) in std::mem::take(&mut self.by_link) {
            let Some(session) = links.get(link) else { continue };
            let known = stored.into_iter().filter(|(_, private)| session.may_know(*private, ctx));
            let ids: Vec<TxId> = known.map(|(id, _)| id).collect();
            for ids in ids.chunks(IDS_PER_FRAME_MAX) {
                links.send(link, SendPriority::Push, Message::Holds { ids: ids.to_vec() }, ctx);
            }
        }
    }
}

/// Tells the remote peer which of these transactions are stored here. Answers from memory if possible, and
/// otherwise starts a lookup in the store.
pub(crate) fn answer(link: LinkId, ids: Vec<TxId>, tables: &mut Tables<'_>, net: &mut Network<'_>) {
    let Some(session) = net.links.get_mut(link) else { return };
    // Transactions that are still being written are reported once they are durable. If that covers all ids,
    // no answer is sent now.
    let pending = ids.iter().filter(|id| tables.intake.note_question(id, link)).count();
    if pending > 0 && pending == ids.len() {
        return;
    }
    // Recent transactions of open registers are answered from memory. Under load most questions are about
    // these, and a read of the store would wake another thread.
    let shares_open = session.may_know(None, net.ctx);
    let is_stored =
        |id: &TxId| shares_open && tables.seen.is_surely_stored(id, net.ctx.now.wall, net.ctx.open_floor());
    let stored: Vec<TxId> = ids.iter().copied().filter(is_stored).collect();
    if pending + stored.len() == ids.len() {
        return net.links.send(link, SendPriority::Push, Message::Holds { ids: stored }, net.ctx);
    }
    // A link has one lookup at a time. If one is pending, the session queues the ids.
    let Some(ids) = session.transactions.begin_lookup(ids) else { return };
    let op = tables.operations.begin(DisseminationOperation::AnswerHolds { link, ids: ids.clone() }, net.ctx);
    net.ctx.output(Output::Lookup { op, ids });
}

/// Answers a `HoldsRequest` with the result of the store lookup: `held` has one entry for each of `ids`. Then
/// handles the ids that the remote peer has asked about during the lookup.
pub(crate) fn answer_from_store(
    link: LinkId,
    ids: Vec<TxId>,
    held: &[StoredAs],
    tables: &mut Tables<'_>,
    net: &mut Network<'_>,
) {
    let Some(session) = net.links.get_mut(link) else { return };
    let queued_ids = session.transactions.end_lookup();
    let may_reveal = |held: &StoredAs| match held {
        StoredAs::Absent => false,
        StoredAs::Open => session.may_know(None, net.ctx),
        StoredAs::Private(id) => session.may_know(Some(*id), net.ctx),
    };
    let ids = ids.into_iter().zip(held).filter(|(_, held)| may_reveal(held)).map(|(id, _)| id).collect();
    net.links.send(link, SendPriority::Push, Message::Holds { ids }, net.ctx);
    if !queued_ids.is_empty() {
        answer(link, queued_ids, tables, net);
    }
}
