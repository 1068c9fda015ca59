//! Spreads the periodic renewal of a peer's record, which shows that the peer is still alive.
//!
//! The renewing peer sends the record to its own row and to a head in every other row, which relays it within
//! that row. So each peer gets one copy, where gossip brings four or more.
//!
//! Nothing is resent. A peer that is missed gets the renewal in its next exchange of records, before the
//! earlier one expires.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::seq::IndexedRandom;

use super::directory::Directory;
use crate::context::Context;
use crate::data::envelope::SignedRecord;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::Message;
use crate::types::LinkId;

/// Sends this peer's renewal to its row and to one peer of every other row. Sends nothing and returns `false`
/// if a link for that is missing, or the network has several sites. The caller then gossips the renewal.
pub(super) fn send_own(
    record: &Arc<SignedRecord>,
    directory: &Directory,
    links: &mut Links,
    ctx: &mut Context,
) -> bool {
    if ctx.sites.is_split() {
        return false;
    }
    let grid = &directory.routing_grid;
    let now = ctx.now.time;
    let interval = ctx.config.discovery.heartbeat_interval;
    let own_row = grid.row(&ctx.me);
    let mut targets = Vec::new();
    let mut heads: BTreeMap<u32, Vec<LinkId>> = BTreeMap::new();
    for peer in directory.peers() {
        let session = links.active_link_to(peer).filter(|session| !session.is_suspect(now, interval));
        if grid.row(peer) == own_row {
            let Some(session) = session else { return false };
            targets.push(session.link);
        } else {
            // Only a peer that can be dialled is linked to its whole row.
            let head = session.filter(|session| session.reachable);
            heads.entry(grid.row(peer)).or_default().extend(head.map(|session| session.link));
        }
    }
    for candidates in heads.values() {
        let Some(head) = candidates.choose(&mut ctx.rng) else { return false };
        targets.push(*head);
    }
    send(record, targets, links, ctx);
    true
}

/// Relays a renewal, received directly from the peer that it describes, to this peer's row. Does nothing if
/// both are in the same row.
pub(super) fn relay(record: &Arc<SignedRecord>, directory: &Directory, links: &mut Links, ctx: &mut Context) {
    let grid = &directory.routing_grid;
    let own_row = grid.row(&ctx.me);
    if grid.row(&record.peer) != own_row {
        let row = links.active().filter(|session| grid.row(&session.peer.id) == own_row);
        let targets = row.map(|session| session.link).collect();
        send(record, targets, links, ctx);
    }
}

fn send(record: &Arc<SignedRecord>, targets: Vec<LinkId>, links: &mut Links, ctx: &mut Context) {
    for link in targets {
        let message = Message::Records { records: vec![record.clone()], news: true, routed: true };
        links.send(link, SendPriority::Control, message, ctx);
    }
}
