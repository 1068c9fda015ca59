//! Compares the hello of a new link with what this peer knows about the remote peer. The hello usually
//! carries the remote peer's record.

use super::directory::Directory;
use super::failure::Contacts;
use super::missing::unrefuted_report;
use crate::context::Context;
use crate::data::envelope::Record;
use crate::failure_domain::FailureDomains;
use crate::links::Session;
use crate::message::{Hello, Message};
use crate::types::PeerId;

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

/// The messages that make the remote peer sign a newer record, if its present one would not be believed.
pub(super) fn list_notices(
    peer: &PeerId,
    hello: &Hello,
    directory: &Directory,
    contacts: &Contacts,
    ctx: &Context,
) -> Vec<Message> {
    let mut notices = Vec::new();
    if let Some(report) = unrefuted_report(peer, directory, contacts, ctx) {
        notices.push(Message::Missed { peers: vec![report] });
    }
    // The incarnation falls if a peer loses its disk and its clock is set back. Once the peer sees the record
    // in its tombstone, it advertises a still higher one. Otherwise the tombstones of peers that have no link
    // to it would reject its records for ever.
    let incarnation = hello.record.as_ref().map_or(hello.incarnation, |signed| signed.record.incarnation);
    if let Some(last) = directory.members.tombstones.find_later_start(peer, incarnation) {
        notices.push(Message::Records { records: vec![last.clone()], news: false, routed: false });
    }
    notices
}
