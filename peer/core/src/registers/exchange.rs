//! Brings two linked peers to the same declarations (signed histories of members and roles) of the private registers that both belong to.
//! One peer sends digests, the other lists its registers in the part of the id space that differs, and the first then sends and requests
//! declarations. This file also tells a removed member of its removal.
//!
//! No step keeps state, and each is bounded. A peer that has admitted a declaration sends a digest again, until both know the same.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rand::seq::IndexedRandom;

use crate::context::Context;
use crate::event::SendPriority;
use crate::links::Links;
use crate::links::session::RemovalNotice;
use crate::message::Message;
use crate::register::{Declaration, RegisterId, SignedDeclaration};
use crate::types::bounds::{FRAME_BYTES_MAX, REGISTER_SUMS_MAX, REGISTERS_PER_FRAME_MAX};
use crate::types::{LinkId, PeerId};

/// Registers in one part of a digest, as long as `REGISTER_SUMS_MAX` allows: their list takes 1.5 KB.
const REGISTERS_PER_SUM: usize = 64;
/// Registers whose declarations are sent or asked for in answer to one frame.
const ANSWER_REGISTERS_MAX: usize = 512;
/// Bytes of declarations sent in answer to one frame, well within a link's queue.
const ANSWER_BYTES_MAX: usize = 512 * 1024;
/// Bytes of a frame or declaration besides its content.
const OVERHEAD_BYTES: usize = 64;

/// What to send to one peer, in as many frames as it takes.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    pub(super) declarations: Vec<Arc<SignedDeclaration>>,
    pub(super) wanted: Vec<RegisterId>,
    pub(super) refused: Vec<RegisterId>,
}

fn bytes_of(signed: &SignedDeclaration) -> usize {
    signed.signed.len() + signed.signature.len() + signed.certificate.len() + OVERHEAD_BYTES
}

impl Outgoing {
    /// The declarations of the registers in `ids` that are shared with `peer`, up to the limits of one answer.
    pub(super) fn of(ids: impl Iterator<Item = RegisterId>, peer: &PeerId, ctx: &Context) -> Self {
        let shared =
            ids.filter_map(|id| ctx.registers.get(&id)).filter(|register| register.is_shared_with(peer));
        let (mut declarations, mut bytes) = (Vec::new(), 0);
        for register in shared.take(ANSWER_REGISTERS_MAX) {
            let current = register.declarations().current();
            bytes += current.iter().map(|signed| bytes_of(signed)).sum::<usize>();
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
        let mut rest = &declarations[..];
        while !rest.is_empty() {
            let mut room = FRAME_BYTES_MAX - OVERHEAD_BYTES;
            let fits = |signed: &&Arc<SignedDeclaration>| {
                room.checked_sub(bytes_of(signed)).map(|left| room = left).is_some()
            };
            let (now, later) = rest.split_at(rest.iter().take_while(fits).count().max(1));
            let (declarations, wanted, refused) = (now.to_vec(), Vec::new(), Vec::new());
            // In the queue of pushes, so that a declaration arrives before the transactions that need it.
            links.send(
                link,
                SendPriority::Push,
                Message::RegisterDeclarations { declarations, wanted, refused },
                ctx,
            );
            rest = later;
        }
    }
}

/// Sends the remote peer of a link the declarations that removed it from any of these registers. If the remote peer is still a member, it
/// is sent the declarations that removed this peer: if this peer has removed itself, no other peer may have them.
pub(super) fn tell_if_removed(
    link: LinkId,
    ids: impl IntoIterator<Item = RegisterId>,
    links: &mut Links,
    ctx: &mut Context,
) {
    let Some(session) = links.get_mut(link).filter(|session| session.knows_registers) else { return };
    let mut declarations = Vec::new();
    for id in ids {
        let notice = ctx.registers.get(&id).map(|register| {
            let is_member = register.members.binary_search(&session.peer.id).is_ok();
            register.declarations().notice_of_removal(if is_member { &ctx.uri } else { &session.peer.uri })
        });
        if let Some(notice) = notice.filter(|notice| !notice.is_empty())
            && declarations.len() < ANSWER_REGISTERS_MAX
            && session.may_tell_of_removal(id, RemovalNotice::Usual, ctx.now.time)
        {
            declarations.extend(notice);
        }
    }
    Outgoing { declarations, ..Outgoing::default() }.send(link, links, ctx);
}

/// The registers that are shared with the remote peer of a link, with their digests.
fn entries(link: LinkId, links: &Links, ctx: &Context) -> Vec<(RegisterId, u64)> {
    let shared = links.get(link).map(|session| session.shared_registers(ctx)).unwrap_or_default();
    shared.into_iter().filter_map(|id| Some((id, ctx.registers.get(&id)?.digest))).collect()
}

/// Sums the digests in each of `parts` equal parts of the id space; `parts` is a power of two up to 256.
fn sums(entries: &[(RegisterId, u64)], parts: usize) -> Vec<u64> {
    let mut sums = vec![0_u64; parts];
    for (id, digest) in entries {
        let sum = &mut sums[usize::from(id.0[0]) * parts / 256];
        *sum = sum.wrapping_add(*digest);
    }
    sums
}

/// Asks a linked peer to compare declarations, if the two share a register.
pub(crate) fn send_digest(peer: &PeerId, links: &mut Links, ctx: &mut Context) {
    let Some(link) = links.of(peer).map(|session| session.link) else { return };
    let entries = entries(link, links, ctx);
    if !entries.is_empty() {
        let parts = entries.len().div_ceil(REGISTERS_PER_SUM).next_power_of_two().min(REGISTER_SUMS_MAX);
        links.send(link, SendPriority::Control, Message::RegisterDigest { sums: sums(&entries, parts) }, ctx);
    }
}

/// Lists the shared registers from a random part that differs, so that a difference that remains does not hide others.
pub(crate) fn answer_digest(link: LinkId, theirs: &[u64], links: &mut Links, ctx: &mut Context) {
    let (mut entries, parts) = (entries(link, links, ctx), theirs.len());
    let ours = sums(&entries, parts);
    let differing: Vec<usize> = (0..parts).filter(|part| ours[*part] != theirs[*part]).collect();
    let (Some(first), Some(last)) = (differing.first(), differing.last()) else { return };
    let from = if entries.len() > REGISTERS_PER_FRAME_MAX { differing.choose(&mut ctx.rng) } else { None };
    let (mut lowest, mut highest) = (RegisterId::MIN, RegisterId::MAX);
    lowest.0[0] = (from.unwrap_or(first) * 256 / parts) as u8;
    highest.0[0] = ((last + 1) * 256 / parts - 1) as u8;
    entries.retain(|(id, _)| (lowest..=highest).contains(id));
    if entries.len() > REGISTERS_PER_FRAME_MAX {
        entries.truncate(REGISTERS_PER_FRAME_MAX);
        highest = entries[REGISTERS_PER_FRAME_MAX - 1].0;
    }
    links.send(link, SendPriority::Control, Message::RegisterList { ids: lowest..=highest, entries }, ctx);
}

/// Sends the declarations that the remote peer lacks by its list, and asks for those that this peer lacks.
pub(crate) fn answer_list(
    link: LinkId,
    ids: &RangeInclusive<RegisterId>,
    mut theirs: Vec<(RegisterId, u64)>,
    links: &mut Links,
    ctx: &mut Context,
) {
    let Some(session) = links.get_mut(link) else { return };
    let peer = session.peer.id;
    for (id, _) in &theirs {
        session.refused_registers.remove(id);
    }
    theirs.sort_unstable();
    let ours = entries(link, links, ctx);
    let lacked = ours.iter().filter(|entry| ids.contains(&entry.0) && theirs.binary_search(entry).is_err());
    let mut answer = Outgoing::of(lacked.map(|(id, _)| *id), &peer, ctx);
    let other: Vec<RegisterId> =
        theirs.iter().filter(|entry| ours.binary_search(entry).is_err()).map(|(id, _)| *id).collect();
    answer.wanted = other.iter().copied().take(ANSWER_REGISTERS_MAX).collect();
    answer.send(link, links, ctx);
    tell_if_removed(link, other, links, ctx);
}

/// Tells the remote peer of a link that it is not a member, if the declaration `sent` by it shows that `tell_if_removed` would not convince
/// it.
pub(super) fn tell_if_misled(link: LinkId, sent: &Declaration, links: &mut Links, ctx: &mut Context) {
    let id = sent.id();
    let (Some(session), Some(register)) = (links.get_mut(link), ctx.registers.get(&id)) else { return };
    let declarations = register.declarations().correction(sent, &session.peer.uri);
    if !declarations.is_empty() && session.may_tell_of_removal(id, RemovalNotice::Correction, ctx.now.time) {
        Outgoing { declarations, ..Outgoing::default() }.send(link, links, ctx);
    }
}
