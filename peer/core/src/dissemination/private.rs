//! Spreads the transactions of private registers, which only a register's members may get. They do not use the grid (the two-hop relay
//! among all peers): the origin pushes to every linked member, and members announce the ids to one another, so that a member that missed
//! the push can fetch the transaction.

use super::Dissemination;
use super::announce::{self, BATCH, BATCH_DIRECT};
use super::intake::Incoming;
use super::push::Target;
use crate::context::Context;
use crate::envelope::Header;
use crate::links::{Links, Session};
use crate::membership::Network;
use crate::register::RegisterId;
use crate::register_table::Register;
use crate::types::LinkId;
use crate::types::bounds::GRID_PEERS_MIN;

/// The links to the other members of a transaction's register.
fn member_links<'a>(header: &Header, links: &'a Links, ctx: &Context) -> Vec<&'a Session> {
    let register = header.private.and_then(|id| ctx.registers.get(&id));
    let sessions =
        register.iter().flat_map(|register| register.members.iter()).filter_map(|peer| links.of(peer));
    sessions.filter(|session| session.takes(header, ctx)).collect()
}

/// Where the origin pushes a transaction.
pub(super) fn targets(header: &Header, net: &Network<'_>) -> Vec<Target> {
    let sessions = member_links(header, net.links, net.ctx);
    sessions.iter().map(|session| Target { link: session.link, head: false, rows: 1 }).collect()
}

impl Dissemination {
    /// Announces a stored transaction to other members. In a register with few members the origin is linked to each, and two announcements
    /// cover for a link that it lacks. With many members few pairs are linked, so the transaction spreads by announcements on all links.
    pub(super) fn announce_private(
        &mut self,
        incoming: &Incoming,
        (salt, short): (u64, [u8; 8]),
        net: &mut Network<'_>,
    ) {
        let (header, now) = (incoming.push.envelope.header(), net.ctx.now.time);
        let register = header.private.and_then(|id| net.ctx.registers.get(&id));
        let is_small = register.is_some_and(|register| register.members.len() < GRID_PEERS_MIN);
        let sessions = member_links(header, net.links, net.ctx);
        let pool = sessions.iter().map(|session| (&session.peer.id, session.link));
        let pool = pool.filter(|(peer, _)| !incoming.holders.contains(peer));
        let (links, delay): (Vec<LinkId>, _) = if is_small && incoming.pushed {
            (announce::direct(&net.ctx.me, pool), BATCH_DIRECT)
        } else {
            (pool.map(|(_, link)| link).collect(), BATCH)
        };
        for link in links {
            self.announcements.add(link, salt, short, now + delay);
        }
    }

    /// Drops the queued announcements for peers that may just have been removed from register `id`. That also drops their announcements of
    /// other registers; reconciliation brings those transactions.
    pub(crate) fn register_changed(&mut self, id: RegisterId, links: &Links, ctx: &Context) {
        let declaration = ctx.registers.get(&id).map(Register::declaration);
        let is_removed = |session: &Session| {
            let was_member =
                declaration.as_ref().is_none_or(|it| it.peers().any(|peer| peer == session.peer.uri));
            was_member && !session.may_know(Some(id), ctx)
        };
        self.announcements.drop_where(|link| links.get(link).is_some_and(is_removed));
    }
}
