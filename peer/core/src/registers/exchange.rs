//! Synchronises the declarations of the private registers that two linked peers share, and tells a removed
//! member that it was removed.
//!
//! Peers A and B compare their declarations in three steps:
//!
//! 1. A sends a digest (`send_digest`). It splits the register ids into equal *parts* by their first byte,
//!    and gives one *sum* for the declarations of the shared registers in each part.
//! 2. B lists its registers in the parts whose sums differ, each with its own digest (`answer_digest`).
//! 3. A sends the declarations that B lacks, and requests those that A lacks (`answer_list`). B answers that
//!    request (`answer_requests`).
//!
//! The steps are stateless and limited in size. A peer that has accepted a new declaration sends a digest
//! again, until both peers agree.
//!
//! A former member that has missed its removal still offers the register. It gets the declarations that
//! removed it (`notify_if_removed`), or others if those may not convince it (`correct_membership`). If this
//! peer has no declaration that it may send, it refuses the register (`refuse_without_notice`).

use std::ops::RangeInclusive;

use rand::seq::IndexedRandom;
use sorcha_registers::{KeptDeclaration, correction, notice_of_removal};

use crate::context::Context;
use crate::context::register_table::Register;
use crate::data::register::{Basis, Declaration, RegisterId};
use crate::event::SendPriority;
use crate::links::session::RemovalNotice;
use crate::links::{Links, Session};
use crate::message::Message;
use crate::message::digests::{OVERHEAD_BYTES, count_parts, find_differing, split_into_frames, sum_parts};
use crate::types::bounds::{REGISTER_SUMS_MAX, REGISTERS_PER_FRAME_MAX};
use crate::types::{LinkId, PeerId};

/// The id space is split so that each sum of a digest covers about this many registers, as far as
/// `REGISTER_SUMS_MAX` allows. Listing that many takes 1.5 KB.
const REGISTERS_PER_SUM: usize = 64;
/// Most registers whose declarations are sent or requested in answer to one frame.
const ANSWER_REGISTERS_MAX: usize = 512;
/// Bytes of declarations sent in answer to one frame, well within a link's queue.
const ANSWER_BYTES_MAX: usize = 512 * 1024;

/// The declarations, requests and refusals to send to one peer, in as many frames as it takes.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    pub(super) declarations: Vec<KeptDeclaration>,
    /// Registers whose declarations this peer requests.
    pub(super) wanted: Vec<RegisterId>,
    /// Registers whose declarations this peer has refused.
    pub(super) refused: Vec<RegisterId>,
}

/// The register, if its declarations may be sent now. They may not while this peer's own declaration is being
/// written, or after this peer has left or suspended the register.
fn sendable<'a>(id: &RegisterId, ctx: &'a Context) -> Option<&'a Register> {
    ctx.registers
        .get(id)
        .filter(|register| !register.is_held_back && !ctx.registers.participation(id).is_withdrawn())
}

fn bytes_of(KeptDeclaration { signed, .. }: &KeptDeclaration) -> usize {
    signed.signed.len() + signed.signature.len() + signed.certificate.len()
}

impl Outgoing {
    /// The declarations of the registers in `ids` that are shared with the remote peer, up to the limits of
    /// one answer.
    pub(super) fn with_declarations_of(
        ids: impl Iterator<Item = RegisterId>,
        session: &Session,
        ctx: &Context,
    ) -> Self {
        let shared = ids
            .filter_map(|id| sendable(&id, ctx))
            .filter(|register| register.is_shared_with(&session.peer.id));
        let mut declarations = Vec::new();
        let mut bytes = 0;
        for register in shared.take(ANSWER_REGISTERS_MAX) {
            let current = register.declarations().current();
            bytes += current.iter().map(|kept| bytes_of(kept) + OVERHEAD_BYTES).sum::<usize>();
            declarations.extend(current);
            if bytes >= ANSWER_BYTES_MAX {
                break;
            }
        }
        Self { declarations, ..Self::default() }
    }

    pub(super) fn send(self, link: LinkId, links: &mut Links, ctx: &mut Context) {
        let Self { declarations, wanted, refused } = self;
        if !wanted.is_empty() || !refused.is_empty() {
            let message = Message::RegisterDeclarations { declarations: Vec::new(), wanted, refused };
            links.send(link, SendPriority::Control, message, ctx);
        }
        // The receiver must know which declarations have a witness, so those get their own frames.
        let is_witnessed = |kept: &KeptDeclaration| kept.basis == Basis::Witnessed;
        let runs = declarations.chunk_by(|kept, next| is_witnessed(kept) == is_witnessed(next));
        for frame in runs.flat_map(|run| split_into_frames(run, |kept| bytes_of(kept))) {
            let declarations = frame.iter().map(|kept| kept.signed.clone()).collect();
            let message = if is_witnessed(frame[0]) {
                Message::WitnessedDeclarations { declarations }
            } else {
                Message::RegisterDeclarations { declarations, wanted: Vec::new(), refused: Vec::new() }
            };
            // Use the queue of pushes, so that a declaration arrives before the transactions that need it.
            links.send(link, SendPriority::Push, message, ctx);
        }
    }
}

/// Notes the registers that the remote peer of a link has refused, and sends the declarations that it asks
/// for.
pub(crate) fn answer_requests(
    link: LinkId,
    wanted: &[RegisterId],
    refused: &[RegisterId],
    links: &mut Links,
    ctx: &mut Context,
) {
    let Some(session) = links.get_mut(link) else { return };
    let peer = session.peer.id;
    for id in refused.iter().filter(|id| ctx.registers.may_disclose(Some(**id), &peer)) {
        session.registers.note_refusal(*id, ctx.now.time);
    }
    Outgoing::with_declarations_of(wanted.iter().copied(), session, ctx).send(link, links, ctx);
}

/// Tells the remote peer of a link about removals from these registers. There are two cases:
///
/// - The remote peer was removed. It gets the declarations that removed it.
/// - This peer was removed, and the remote peer is still a member. It gets all declarations, because this
///   peer may be the only one that knows of the removal.
pub(super) fn notify_if_removed(
    link: LinkId,
    ids: impl IntoIterator<Item = RegisterId>,
    links: &mut Links,
    ctx: &mut Context,
) {
    let Some(session) = links.get_mut(link) else {
        return;
    };
    let mut declarations = Vec::new();
    for id in ids {
        let notice = sendable(&id, ctx).map(|register| {
            let all = register.declarations();
            if register.members.binary_search(&session.peer.id).is_err() {
                notice_of_removal(&all, &session.peer.uri)
            } else if register.is_member {
                Vec::new()
            } else {
                all.current()
            }
        });
        if let Some(notice) = notice.filter(|notice| !notice.is_empty())
            && declarations.len() < ANSWER_REGISTERS_MAX
            && session.registers.may_notify_of_removal(id, RemovalNotice::Usual, ctx.now.time)
        {
            declarations.extend(notice);
        }
    }
    Outgoing { declarations, ..Outgoing::default() }.send(link, links, ctx);
}

/// The registers that are shared with the remote peer of a link, with their digests.
fn list_digests(link: LinkId, links: &Links, ctx: &Context) -> Vec<(RegisterId, u64)> {
    let shared = links.get(link).map_or_default(|session| session.shared_registers(ctx));
    shared.into_iter().filter_map(|id| Some((id, ctx.registers.get(&id)?.digest))).collect()
}

fn sums(entries: &[(RegisterId, u64)], parts: usize) -> Vec<u64> {
    sum_parts(entries.iter().map(|(id, digest)| (id.0[0], *digest)), parts)
}

/// Asks a linked peer to compare declarations, if the two share a register.
pub(crate) fn send_digest(peer: &PeerId, links: &mut Links, ctx: &mut Context) {
    let Some(link) = links.active_link_to(peer).map(|session| session.link) else { return };
    let entries = list_digests(link, links, ctx);
    if !entries.is_empty() {
        let parts = count_parts(entries.len(), REGISTERS_PER_SUM, REGISTER_SUMS_MAX);
        links.send(link, SendPriority::Control, Message::RegisterDigest { sums: sums(&entries, parts) }, ctx);
    }
}

/// Asks the remote peer of a new link to compare declarations. Also requests the declarations of registers in
/// which this peer trusts an owner without proof of its appointment.
pub(crate) fn link_ready(link: LinkId, peer: &PeerId, links: &mut Links, ctx: &mut Context) {
    send_digest(peer, links, ctx);
    let shared = links.get(link).map_or_default(|session| session.shared_registers(ctx));
    request_proofs(link, shared, links, ctx);
}

/// Requests the declarations of those registers in `ids` in which this peer lacks the declaration that
/// appointed an owner.
///
/// That happens to a new member: it refuses older declarations if they arrive before the one that adds it.
/// The digests are equal afterwards, so a comparison would not bring the older declarations again.
pub(super) fn request_proofs(
    link: LinkId,
    ids: impl IntoIterator<Item = RegisterId>,
    links: &mut Links,
    ctx: &mut Context,
) {
    let Some(peer) = links.get(link).map(|session| session.peer.id) else { return };
    let is_wanted = |id: &RegisterId| {
        ctx.registers.get(id).is_some_and(|register| register.lacks_proof && register.is_shared_with(&peer))
    };
    let wanted = ids.into_iter().filter(is_wanted).take(ANSWER_REGISTERS_MAX).collect();
    Outgoing { wanted, ..Outgoing::default() }.send(link, links, ctx);
}

/// After the trusted root certificates have changed, requests the declarations that were refused because of
/// an untrusted signer. Their senders would otherwise wait a minute before offering them again.
pub(crate) fn request_untrusted(links: &mut Links, ctx: &mut Context) {
    for link in links.ids() {
        let wanted = links.get_mut(link).map_or_default(|session| session.registers.take_untrusted());
        Outgoing { wanted, ..Outgoing::default() }.send(link, links, ctx);
    }
}

/// Answers a digest by listing the shared registers from the first to the last part that differs. If the
/// shared registers do not fit into one frame, the list begins at a random differing part, so that a
/// permanent difference does not hide the others.
pub(crate) fn answer_digest(link: LinkId, theirs: &[u64], links: &mut Links, ctx: &mut Context) {
    let mut entries = list_digests(link, links, ctx);
    let differing = find_differing(&sums(&entries, theirs.len()), theirs);
    let (Some(first), Some(last)) = (differing.first(), differing.last()) else { return };
    let from = if entries.len() > REGISTERS_PER_FRAME_MAX { differing.choose(&mut ctx.rng) } else { None };
    let mut lowest = RegisterId::MIN;
    let mut highest = RegisterId::MAX;
    // A part is a range of values of the first byte.
    lowest.0[0] = *from.unwrap_or(first).start();
    highest.0[0] = *last.end();
    entries.retain(|(id, _)| (lowest..=highest).contains(id));
    if entries.len() > REGISTERS_PER_FRAME_MAX {
        entries.truncate(REGISTERS_PER_FRAME_MAX);
        highest = entries[REGISTERS_PER_FRAME_MAX - 1].0;
    }
    links.send(link, SendPriority::Control, Message::RegisterList { ids: lowest..=highest, entries }, ctx);
}

/// Answers the remote peer's list of its registers within `ids`. Sends the declarations that the remote peer
/// lacks, and requests those that this peer lacks.
pub(crate) fn answer_list(
    link: LinkId,
    ids: &RangeInclusive<RegisterId>,
    mut theirs: Vec<(RegisterId, u64)>,
    links: &mut Links,
    ctx: &mut Context,
) {
    let Some(session) = links.get_mut(link) else { return };
    for (id, _) in &theirs {
        session.registers.refused.remove(id);
    }
    theirs.sort_unstable();
    let ours = list_digests(link, links, ctx);
    let lacked_there =
        ours.iter().filter(|entry| ids.contains(&entry.0) && theirs.binary_search(entry).is_err());
    let Some(session) = links.get(link) else { return };
    let mut answer = Outgoing::with_declarations_of(lacked_there.map(|(id, _)| *id), session, ctx);
    let lacked_here: Vec<RegisterId> =
        theirs.iter().filter(|entry| ours.binary_search(entry).is_err()).map(|(id, _)| *id).collect();
    answer.wanted = lacked_here.iter().copied().take(ANSWER_REGISTERS_MAX).collect();
    answer.send(link, links, ctx);
    notify_if_removed(link, lacked_here, links, ctx);
}

/// Tells the remote peer of a link that it is not a member, in the cases where the usual notice of
/// `notify_if_removed` may not convince it. `sent` is the declaration by which that peer takes itself for a
/// member. For example, that declaration may be void because its signer was removed as an owner.
pub(super) fn correct_membership(link: LinkId, sent: &Declaration, links: &mut Links, ctx: &mut Context) {
    let id = sent.id();
    let (Some(session), Some(register)) = (links.get_mut(link), sendable(&id, ctx)) else { return };
    let declarations = correction(&register.declarations(), sent, &session.peer.uri);
    if let Some(notice) =
        declarations.last().map(|last| RemovalNotice::Correction(last.declaration().digest()))
        && session.registers.may_notify_of_removal(id, notice, ctx.now.time)
    {
        Outgoing { declarations, ..Outgoing::default() }.send(link, links, ctx);
    }
}

/// Refuses a register to a former member that has `sent` a declaration of it, if this peer keeps no
/// declaration that it may send as a notice of the removal. Without any answer, the former member would try
/// to catch up for ever.
pub(super) fn refuse_without_notice(link: LinkId, sent: &Declaration, links: &mut Links, ctx: &mut Context) {
    let id = sent.id();
    let (Some(session), Some(register)) = (links.get(link), sendable(&id, ctx)) else { return };
    if register.members.binary_search(&session.peer.id).is_ok() {
        return;
    }
    let all = register.declarations();
    let uri = &session.peer.uri;
    if notice_of_removal(&all, uri).is_empty() && correction(&all, sent, uri).is_empty() {
        Outgoing { refused: vec![id], ..Outgoing::default() }.send(link, links, ctx);
    }
}
