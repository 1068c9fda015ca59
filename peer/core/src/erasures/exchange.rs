//! Synchronises erasures between two linked members of a private register, together with the members'
//! confirmations that they have carried them out.
//!
//! Peer A sends a summary of each register: it splits the range of all marks into equal *parts*, and gives a
//! checksum for each part. Where B's checksums differ, B replies with its marks. A then sends the erasures
//! that B lacks, and requests those that it lacks itself.
//!
//! The steps are `send_summaries`, `answer_summaries` and `answer_list`. Each is stateless and limited in
//! size. A peer that has accepted a new erasure sends its checksums again, so a large difference is resolved
//! over several such exchanges.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use rand::RngExt;
use rand::seq::SliceRandom;

use crate::context::Context;
use crate::context::erasure_table::RegisterErasures;
use crate::context::register_table::Register;
use crate::data::erasure::{
    Confirmation, Confirmations, ERASURE_SUMS_MAX, ErasureMessage, ErasureSummary, MARKS_PER_FRAME_MAX,
    SignedErasure, erased_ids,
};
use crate::data::register::RegisterId;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::Message;
use crate::message::digests::{count_parts, find_differing, split_into_frames, sum_parts};
use crate::types::{LinkId, PeerId, TxId};

/// The marks are split so that each checksum of a summary covers about this many erasures, as far as
/// `ERASURE_SUMS_MAX` allows. Listing that many takes 1 KB.
const ERASURES_PER_SUM: usize = 128;
/// Most erasures that are sent or requested in answer to one frame.
const ANSWER_ERASURES_MAX: usize = 256;
/// Most frames of erasures in answer to one frame, well within a link's queue.
const ANSWER_FRAMES_MAX: usize = 4;
/// Most registers that are answered for one frame of summaries.
const ANSWER_LISTS_MAX: usize = 16;

/// Whether the remote peer of a link may learn about this register.
pub(super) fn may_exchange(link: LinkId, register: RegisterId, links: &Links, ctx: &Context) -> bool {
    links.get(link).is_some_and(|session| session.may_know(Some(register), ctx))
}

pub(super) fn member_links(register: RegisterId, links: &Links, ctx: &Context) -> Vec<LinkId> {
    let members = ctx.registers.get(&register).into_iter().flat_map(|register| register.members.iter());
    let linked = members.filter_map(|peer| links.active_link_to(peer)).map(|session| session.link);
    linked.filter(|link| may_exchange(*link, register, links, ctx)).collect()
}

pub(super) fn send(link: LinkId, message: ErasureMessage, links: &mut Links, ctx: &mut Context) {
    // Use the same queue as declarations, so that an erasure arrives after the declaration that makes its
    // signer an owner.
    links.send(link, SendPriority::Push, Message::Erasures(message), ctx);
}

/// Splits the marks into `parts` by their first byte, and returns the checksum of each part.
fn sum_marks(known: Option<&RegisterErasures>, parts: usize) -> Vec<u64> {
    let marks = known.into_iter().flat_map(|known| known.by_mark.keys());
    sum_parts(marks.map(|mark| (mark.to_be_bytes()[0], *mark)), parts)
}

/// The confirmations of the present members of a register.
pub(super) fn confirmations_of(register: RegisterId, ctx: &Context) -> Vec<(PeerId, Confirmation)> {
    let (Some(declared), Some(known)) = (ctx.registers.get(&register), ctx.erasures.get(&register)) else {
        return Vec::new();
    };
    declared.members.iter().filter_map(|peer| Some((*peer, *known.confirmations.get(peer)?))).collect()
}

fn digest_confirmations(entries: &[(PeerId, Confirmation)]) -> u64 {
    entries.iter().fold(0, |sum, (peer, confirmation)| confirmation.digest(peer).wrapping_add(sum))
}

/// Asks the remote peer of a link to compare the erasures of the shared registers that have any.
pub(crate) fn send_summaries(link: LinkId, links: &mut Links, ctx: &mut Context) {
    let summarize = |(register, known): (&RegisterId, &RegisterErasures)| {
        let parts = count_parts(known.by_mark.len(), ERASURES_PER_SUM, ERASURE_SUMS_MAX);
        let confirmations = digest_confirmations(&confirmations_of(*register, ctx));
        ErasureSummary { register: *register, sums: sum_marks(Some(known), parts), confirmations }
    };
    let shared = ctx.erasures.iter().filter(|(register, _)| may_exchange(link, **register, links, ctx));
    for summaries in split_into_frames(shared.map(summarize), |summary| 8 * summary.sums.len()) {
        send(link, ErasureMessage::Summaries(summaries), links, ctx);
    }
}

/// Lists the marks, and sends the confirmations, of the registers whose summaries differ.
pub(super) fn answer_summaries(
    link: LinkId,
    mut summaries: Vec<ErasureSummary>,
    links: &mut Links,
    ctx: &mut Context,
) {
    summaries.retain(|summary| may_exchange(link, summary.register, links, ctx));
    // Only `ANSWER_LISTS_MAX` registers are answered. A random order keeps permanent differences from hiding
    // the others.
    summaries.shuffle(&mut ctx.rng);
    let mut answered = 0;
    for theirs in summaries {
        let list = list_differing(&theirs, ctx);
        let entries = confirmations_of(theirs.register, ctx);
        let differs = !entries.is_empty() && digest_confirmations(&entries) != theirs.confirmations;
        let confirmations = differs
            .then_some(ErasureMessage::Confirmations(Confirmations { register: theirs.register, entries }));
        answered += usize::from(list.is_some() || differs);
        for message in list.into_iter().chain(confirmations) {
            send(link, message, links, ctx);
        }
        if answered == ANSWER_LISTS_MAX {
            break;
        }
    }
}

/// This peer's marks from the first to the last part that differs, or a random stretch of them that fits into
/// a frame.
fn list_differing(theirs: &ErasureSummary, ctx: &mut Context) -> Option<ErasureMessage> {
    let known = ctx.erasures.get(&theirs.register);
    let differing = find_differing(&sum_marks(known, theirs.sums.len()), &theirs.sums);
    // The parts are ranges of a mark's first byte: the part 0x40..=0x7f has the marks 0x4000… to 0x7fff….
    let mut lowest = u64::from(*differing.first()?.start()) << 56;
    let mut highest = u64::from(*differing.last()?.end()) << 56 | u64::MAX >> 8;
    let all: Vec<u64> = known
        .into_iter()
        .flat_map(|erasures| erasures.by_mark.range(lowest..=highest))
        .map(|(mark, _)| *mark)
        .collect();
    let stretches = all.len().div_ceil(MARKS_PER_FRAME_MAX).max(1);
    let start = ctx.rng.random_range(0..stretches) * MARKS_PER_FRAME_MAX;
    let end = all.len().min(start + MARKS_PER_FRAME_MAX);
    if start > 0 {
        lowest = all[start];
    }
    if let Some(next) = all.get(end) {
        highest = next - 1;
    }
    Some(ErasureMessage::List {
        register: theirs.register,
        range: lowest..=highest,
        marks: all[start..end].to_vec(),
    })
}

/// Sends the erasures that are missing from `theirs`, the remote peer's marks within `range`, and asks for
/// those that this peer lacks.
pub(super) fn answer_list(
    link: LinkId,
    register: RegisterId,
    range: RangeInclusive<u64>,
    mut theirs: Vec<u64>,
    links: &mut Links,
    ctx: &mut Context,
) {
    if !may_exchange(link, register, links, ctx) || range.is_empty() {
        return;
    }
    theirs.sort_unstable();
    let ours = ctx.erasures.get(&register).into_iter().flat_map(|known| known.by_mark.range(range.clone()));
    let lacked: Vec<u64> =
        ours.map(|(mark, _)| *mark).filter(|mark| theirs.binary_search(mark).is_err()).collect();
    let entries = confirmations_of(register, ctx);
    if !lacked.is_empty() && !entries.is_empty() {
        // A remote peer with a new disk may refuse all these erasures. Send it the confirmations anyway, so
        // that it withdraws the one that it made with its old disk.
        send(link, ErasureMessage::Confirmations(Confirmations { register, entries }), links, ctx);
    }
    send_erasures(link, register, lacked, links, ctx);
    theirs.retain(|mark| !ctx.erasures.has(&register, *mark));
    if !theirs.is_empty() {
        theirs.shuffle(&mut ctx.rng);
        theirs.truncate(ANSWER_ERASURES_MAX);
        send(link, ErasureMessage::Request { register, marks: theirs }, links, ctx);
    }
}

/// Sends the erasures with these marks, or a random part that fits into one answer.
pub(super) fn send_erasures(
    link: LinkId,
    register: RegisterId,
    mut marks: Vec<u64>,
    links: &mut Links,
    ctx: &mut Context,
) {
    marks.shuffle(&mut ctx.rng);
    let Some(known) = ctx.erasures.get(&register).filter(|_| may_exchange(link, register, links, ctx)) else {
        return;
    };
    if let Some(session) = links.get_mut(link) {
        // Remember which erased transactions the remote peer cannot store, so that the comparison of the
        // stores does not keep offering them.
        session.registers.set_refused_headers(
            register,
            find_refused_headers(register, known, &marks, ctx),
            ctx.now.time,
        );
    }
    let found = marks.iter().filter_map(|mark| known.by_mark.get(mark)).take(ANSWER_ERASURES_MAX);
    let bytes_of =
        |signed: &Arc<SignedErasure>| signed.signed.len() + signed.signature.len() + signed.certificate.len();
    for records in split_into_frames(found.cloned(), bytes_of).into_iter().take(ANSWER_FRAMES_MAX) {
        send(link, ErasureMessage::Records(records), links, ctx);
    }
}

/// The erased transactions whose headers the remote peer cannot store, given the erasures that it has
/// `lacked`.
///
/// Suppose that this peer signed an erasure and then lost the role of owner. The remote peer refuses that
/// erasure from this peer, and so also refuses the transactions that it names, which have no body. A
/// transaction that another erasure names too is not affected.
fn find_refused_headers(
    register: RegisterId,
    known: &RegisterErasures,
    lacked: &[u64],
    ctx: &Context,
) -> BTreeSet<TxId> {
    let Some(declaration) = ctx.registers.get(&register).map(Register::declaration) else {
        return BTreeSet::new();
    };
    let is_refused = |signed: &SignedErasure| {
        signed.erasure.signer == ctx.uri && !signed.erasure.is_of_owner(&declaration)
    };
    let refused: BTreeSet<&u64> = lacked
        .iter()
        .filter(|mark| known.by_mark.get(mark).is_some_and(|signed| is_refused(signed)))
        .collect();
    let mut ids: BTreeSet<TxId> = refused.iter().flat_map(|mark| erased_ids(&known.by_mark[mark])).collect();
    if !ids.is_empty() {
        let others = known.by_mark.iter().filter(|(mark, _)| !refused.contains(mark));
        for id in others.flat_map(|(_, signed)| erased_ids(signed)) {
            ids.remove(&id);
        }
    }
    ids
}
