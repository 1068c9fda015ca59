//! Chooses which of the transactions listed by the remote peer to request, and sends `Sync` messages. Both
//! ordinary rounds and sweeps use these helpers.

use super::ranges::Step;
use super::scope;
use crate::context::Context;
use crate::dissemination::{Dissemination, TransactionStatus};

use crate::data::register::Scope;
use crate::links::Links;
use crate::message::{Message, Sync};
use crate::types::{LinkId, Time, TxId};

/// Whether a message is the first of its round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepKind {
    Opening,
    Reply,
}

/// Whether a listed transaction is neither stored, arriving nor refused. `is_absent`: the store has listed
/// the whole range in which the remote peer has the transaction, and the transaction was not among them.
pub(super) fn is_new(id: &TxId, is_absent: bool, transactions: &Dissemination, now: Time) -> bool {
    match transactions.seen.remembered(id, now) {
        TransactionStatus::New => true,
        // If the range lacks a transaction that has long been stored, the remote peer has it under another
        // publication time: it was republished, and the new version is wanted.
        TransactionStatus::Held => is_absent && transactions.seen.is_settled(id, now),
        _ => false,
    }
}

/// Requests transactions outside of a round's exchange, by an opening message without ranges.
pub(super) fn request(link: LinkId, scope: Scope, want: Vec<TxId>, links: &mut Links, ctx: &mut Context) {
    let step = Step { want, partial: true, ..Step::default() };
    // The round number is 0, because the message belongs to no round.
    send_step(link, (0, scope), step, StepKind::Opening, links, ctx);
}

pub(super) fn send_step(
    link: LinkId,
    (round, scope): (u64, Scope),
    step: Step,
    kind: StepKind,
    links: &mut Links,
    ctx: &mut Context,
) {
    let floor = scope::floor(scope, ctx);
    let opening = kind == StepKind::Opening;
    let partial = step.partial;
    let ids = step.count_listed() + step.want.len();
    let sync = Sync { round, scope, ranges: step.ranges, floor, want: step.want, opening, partial };
    links.send_list(link, Message::Sync(sync), ids, ctx);
}
