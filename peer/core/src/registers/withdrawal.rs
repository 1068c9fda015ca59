//! Tells the other members of a private register that this peer has withdrawn from it: the peer has left the
//! register, or has suspended it. The message is an ordinary refusal of the register, so the members treat
//! this peer like any peer that refuses it.

use super::exchange::Outgoing;
use crate::context::Context;
use crate::data::erasure::{Confirmations, ErasureMessage};
use crate::data::register::RegisterId;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::Message;
use crate::types::LinkId;

/// Sends the refusal to all linked members of the register.
pub(crate) fn notify_members(id: RegisterId, links: &mut Links, ctx: &mut Context) {
    let members = ctx.registers.get(&id).into_iter().flat_map(|register| register.members.iter());
    let sessions = members.filter_map(|peer| links.active_link_to(peer));
    let linked: Vec<LinkId> = sessions.map(|session| session.link).collect();
    for link in linked {
        send_refusal(link, id, links, ctx);
    }
}

/// Refuses a register on one link. If this peer has left the register and its transaction bodies are gone
/// from the disk, a member also gets a confirmation of that. Erasures then do not wait for this peer.
pub(super) fn send_refusal(link: LinkId, id: RegisterId, links: &mut Links, ctx: &mut Context) {
    Outgoing { refused: vec![id], ..Outgoing::default() }.send(link, links, ctx);
    let confirmation = ctx.erasures.confirmation_of(&id, &ctx.me);
    let may_learn = links
        .get(link)
        .zip(ctx.registers.get(&id))
        .is_some_and(|(session, register)| register.members.contains(&session.peer.id));
    if may_learn && confirmation.has_left() {
        let message = ErasureMessage::Confirmations(Confirmations {
            register: id,
            entries: vec![(ctx.me, confirmation)],
        });
        links.send(link, SendPriority::Push, Message::Erasures(message), ctx);
    }
}
