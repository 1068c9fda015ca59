//! Decides, for each member, whether its advertised addresses work from this peer.
//!
//! A PC in the head office advertises its LAN address, because the office's server has dialled it there. A
//! shop cannot dial that address, and must not conclude that the PC has failed. The PC is then *out of reach*
//! from the shop. The shop treats it as a member without an address: it leaves failure detection to the peers
//! that have a link, and tries hole punching. The same holds for an IPv6 address and a shop without IPv6.
//!
//! Only a member whose record says that it is *partly reachable* can be out of reach: it has detected its
//! addresses itself, and none is a public IPv4 address. Its addresses are probed again with each of its
//! records, and when this machine's addresses change.

use rand::seq::IndexedRandom;

use super::dial_scheduler::DialScheduler;
use super::directory::Directory;
use super::failure::Contacts;
use super::known_records::Member;
use crate::context::Context;
use crate::event::DialError;
use crate::links::{Links, Session};
use crate::network::address::AddressScope;
use crate::types::PeerId;

/// Whether a failed dial to `peer` is probably caused by where the two peers are, and not by a failure. That
/// needs a network which spans the internet, and a member that this peer has not reached before.
pub(super) fn explains_failure(
    peer: &PeerId,
    error: &DialError,
    contacts: &Contacts,
    directory: &Directory,
    links: &Links,
) -> bool {
    matches!(error, DialError::Unreachable(_) | DialError::OtherPeer { .. })
        && directory.record_of(peer).is_some_and(|signed| signed.record.is_partly_reachable)
        && contacts.get(peer).is_none_or(|contact| !contact.was_in_reach)
        && links.active().any(|session| session.is_ordinary() && is_from_internet(session))
}

fn is_from_internet(session: &Session) -> bool {
    let remote = session.ends.map(|ends| ends.remote.ip()).or_else(|| session.address.ip());
    remote.and_then(AddressScope::of) == Some(AddressScope::Global)
}

/// Handles a failed dial for which [`explains_failure`] holds. Once all addresses of the member have failed,
/// the member is out of reach.
pub(super) fn note_failure(
    peer: &PeerId,
    scheduler: &mut DialScheduler,
    directory: &mut Directory,
    links: &mut Links,
    ctx: &mut Context,
) {
    let Some(member) = directory.members.get(peer) else { return };
    let contacts = &mut scheduler.contacts;
    let failures = contacts.all.entry(*peer).or_default().retry.failures as usize + 1;
    contacts.unanswered(peer, ctx.now.time, &mut ctx.rng);
    if failures >= member.record.record.addresses.len() {
        contacts.note_out_of_reach(peer, member.received_at);
        directory.members.set_out_of_reach(peer, true);
        directory.update_rows(ctx);
        if let Some(session) = links.active_link_to_mut(peer) {
            session.reachable = false;
        }
    }
    scheduler.invalidate_candidates(ctx);
}

/// Handles a new active link, which may show that the addresses of its peer work from here.
pub(super) fn link_ready(
    session: &Session,
    scheduler: &mut DialScheduler,
    directory: &mut Directory,
    ctx: &mut Context,
) {
    // A peer that connects from the internet may still be impossible to dial from here.
    let shows_reach = session.is_ordinary() && (session.dialled || !is_from_internet(session));
    if !shows_reach {
        return;
    }
    let peer = session.peer.id;
    scheduler.contacts.all.entry(peer).or_default().was_in_reach = true;
    if directory.members.get(&peer).is_some_and(Member::is_out_of_reach) {
        directory.members.set_out_of_reach(&peer, false);
        directory.update_rows(ctx);
        scheduler.invalidate_candidates(ctx);
    }
}

/// Dials one address of the member, if it is out of reach. A failure has no consequences.
pub(super) fn probe(member: &Member, scheduler: &mut DialScheduler, ctx: &mut Context) {
    if member.is_out_of_reach()
        && let Some(address) = member.record.record.addresses.choose(&mut ctx.rng)
    {
        scheduler.recheck(member.record.peer, address.clone(), ctx);
    }
}
