//! Compares the hello of a new link with what this peer knows about the remote peer. `locate_peer` notes
//! where that peer is. `list_notices` finds what that peer has to be told, as after a time away.

use super::directory::Directory;
use super::failure::Contacts;
use super::gossip::pack;
use super::member_table::LEASE_REFRESHES;
use super::missing::unrefuted_report;
use crate::context::Context;
use crate::data::envelope::Record;
use crate::failure_domain::FailureDomains;
use crate::links::Session;
use crate::message::{Hello, Message};
use crate::types::PeerId;

/// The most departures that a returning peer is told of on one link, at 1 KB each. Guess: more than a network
/// is scaled down by at once.
const DEPARTURES_MAX: usize = 64;

/// Notes in a link's session where the remote peer is, and whether it can be dialled.
pub(super) fn locate_peer(session: &mut Session, hello: &Hello, directory: &Directory, ctx: &Context) {
    let member = directory.members.get(&session.peer.id);
    session.reachable = member.is_none_or(|member| member.is_reachable);
    // The record in the hello is not verified yet, but a verified one would also be only the remote peer's
    // own claim.
    let record = member.map(|member| &member.record).or(hello.record.as_ref()).map(|signed| &signed.record);
    let location = member.map(|member| member.location).or_else(|| record.map(Record::location));
    session.location = location.unwrap_or(ctx.sites.location);
    session.apart = record.map_or_default(|record| FailureDomains::between(&ctx.config, record));
}

/// The last records of the peers that have left the network while this peer could not reach the remote peer.
/// Without them, the remote peer would assume that those peers have failed, and report them as away.
fn list_missed_departures(
    peer: &PeerId,
    directory: &Directory,
    contacts: &Contacts,
    ctx: &Context,
) -> Vec<Message> {
    let tombstones = &directory.members.tombstones;
    let discovery = &ctx.config.discovery;
    // Each margin is how long the remote peer may have been absent before this peer noted it.
    let departures = if let Some(forgotten_at) = tombstones.forgotten_at(peer) {
        tombstones.list_departures(forgotten_at, discovery.refresh_interval * LEASE_REFRESHES)
    } else if let Some(since) = contacts.get(peer).and_then(|contact| contact.unreachable) {
        tombstones.list_departures(since, discovery.forget_after)
    } else {
        return Vec::new();
    };
    let frames = pack(departures.into_iter().take(DEPARTURES_MAX).cloned());
    frames.into_iter().map(Message::records_answer).collect()
}

/// The messages to send to the remote peer of a new link: the departures that it has missed, a report that it
/// is missing, and its own last record from a start with a higher incarnation. Either of the last two makes
/// it sign a newer record, because other peers would not believe its present one.
pub(super) fn list_notices(
    peer: &PeerId,
    hello: &Hello,
    directory: &Directory,
    contacts: &Contacts,
    ctx: &Context,
) -> Vec<Message> {
    let mut notices = list_missed_departures(peer, directory, contacts, ctx);
    if let Some(report) = unrefuted_report(peer, directory, contacts, ctx) {
        notices.push(Message::Missed { peers: vec![report] });
    }
    // The incarnation falls if a peer loses its disk and its clock is set back. Once the peer sees the record
    // in its tombstone, it advertises a still higher one. Otherwise the tombstones of peers that have no link
    // to it would reject its records for ever.
    let incarnation = hello.record.as_ref().map_or(hello.incarnation, |signed| signed.record.incarnation);
    if let Some(last) = directory.members.tombstones.find_later_start(peer, incarnation) {
        notices.push(Message::records_answer(vec![last.clone()]));
    }
    notices
}
