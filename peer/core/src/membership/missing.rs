//! Handles reports that a member is missing. A peer that receives a report dials the member to confirm it.
//!
//! This is like SWIM's suspicion messages (Das, Gupta, Motivala, DSN 2002), but a report is not trusted. It
//! only makes the receiver dial a member that it has no link to, and the receiver forwards it only if that
//! dial fails. So a false report reaches only the sender's linked peers and costs each one dial.
//!
//! A member that cannot be dialled, such as a peer behind a NAT, is reported by the peers whose links to it
//! were lost and not restored. A receiver that cannot dial the member forwards the report unchecked. If the
//! member is alive, it receives the report too and *refutes* it by signing a newer record, as in SWIM.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;

use super::dial_scheduler::DIAL_PAUSE;
use super::directory::Directory;
use super::failure::{Contacts, REPORTED_MISSING_DIVISOR};
use super::gossip::Gossip;
use super::known_records::Member;
use super::own_record::sequence_max;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::SendPriority;
use crate::links::Links;
use crate::message::{Message, Missing};
use crate::types::{PeerId, Time};
use crate::view::Size;

/// Jitter for the dials of peers that receive the same report at the same time. Guess.
const DIAL_JITTER_MAX: Duration = Duration::from_millis(500);
/// Maximum number of remembered reports about unknown peers. Further ones are ignored.
const UNKNOWN_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct MissingReports {
    /// Reports about peers that are not known here. Their records may still arrive from a peer that has not
    /// seen the report.
    unknown: BTreeMap<PeerId, (Missing, Time)>,
}

impl MissingReports {
    pub(super) fn size(&self) -> Size {
        Size { name: "unknown peers reported missing", len: self.unknown.len(), max: UNKNOWN_MAX }
    }

    /// Applies a report about another peer. Returns whether that peer is unknown here and was not reported
    /// before.
    pub(super) fn apply(
        &mut self,
        missing: &Missing,
        directory: &Directory,
        contacts: &mut Contacts,
        gossip: &mut Gossip,
        links: &mut Links,
        ctx: &mut Context,
    ) -> bool {
        let Some(member) = directory.members.get(&missing.peer) else {
            return self.note_unknown(*missing, ctx.now.time, ctx.config.discovery.forget_after);
        };
        suspect_member(missing, member, contacts, gossip, links, ctx);
        false
    }

    /// Remembers, for the duration `lifetime`, a report about a missing peer that is not known here. Returns
    /// whether the report is new.
    fn note_unknown(&mut self, missing: Missing, now: Time, lifetime: Duration) -> bool {
        let is_current = |(_, at): &(Missing, Time)| now.since(*at) < lifetime;
        if self.unknown.get(&missing.peer).is_some_and(is_current) {
            return false;
        }
        if self.unknown.len() >= UNKNOWN_MAX {
            self.unknown.retain(|_, noted| is_current(noted));
        }
        let has_room = self.unknown.len() < UNKNOWN_MAX;
        if has_room {
            self.unknown.insert(missing.peer, (missing, now));
        }
        has_room
    }

    /// Takes the report received about a peer before it became known, unless it is older than `lifetime`.
    pub(super) fn take_unknown(&mut self, peer: &PeerId, now: Time, lifetime: Duration) -> Option<Missing> {
        let (missing, at) = self.unknown.remove(peer)?;
        (now.since(at) < lifetime).then_some(missing)
    }
}

/// Returns the report that a newly linked peer has to refute with a newer record. There is one if that peer
/// was reported missing or forgotten, and some members cannot dial it to find out that it is alive.
pub(super) fn unrefuted_report(
    peer: &PeerId,
    directory: &Directory,
    contacts: &Contacts,
    ctx: &Context,
) -> Option<Missing> {
    let signed = match directory.members.get(peer) {
        Some(member) => contacts.get(peer)?.is_reported_since(member.received_at).then_some(&member.record),
        None => directory.members.tombstones.forgotten(peer),
    }?;
    let can_all_dial = ctx.sites.can_all_dial(signed.record.location(), !signed.record.addresses.is_empty());
    (!can_all_dial || signed.record.is_partly_reachable).then(|| Missing::from(&**signed))
}

/// Dials a member that is reported missing, or forwards the report if the member cannot be dialled.
fn suspect_member(
    missing: &Missing,
    member: &Member,
    contacts: &mut Contacts,
    gossip: &mut Gossip,
    links: &mut Links,
    ctx: &mut Context,
) {
    let now = ctx.now.time;
    let forget_after = ctx.config.discovery.forget_after;
    let known = &member.record.record;
    let can_be_dialled = member.is_dialable(&ctx.sites);
    // If the member can be dialled, a dial decides, so the report counts even if the same process has signed
    // a newer record. If it cannot be dialled, any newer record refutes the report.
    let is_applicable = if can_be_dialled {
        known.incarnation <= missing.incarnation
    } else {
        known.incarnation == missing.incarnation
            && (known.sequence..=sequence_max(ctx.now)).contains(&missing.sequence)
    };
    if !is_applicable || !contacts.missed(missing.peer, now, forget_after) {
        return;
    }
    // This peer has a link to the member. If some peers cannot dial the member, pass the report to the
    // member, so that it refutes it.
    if let Some(link) = links.active_link_to(&missing.peer).map(|session| session.link) {
        if known.is_partly_reachable || !ctx.sites.can_all_dial(member.location, member.is_reachable) {
            links.send(link, SendPriority::Control, Message::Missed { peers: vec![*missing] }, ctx);
        }
        return;
    }
    // This peer has only links over a LAN or through NATs, and none to the wider network. It could not pass
    // the report on for the member to refute.
    if links.linked() > 0 && links.is_cut_off() {
        return;
    }
    let jitter = Duration::from_micros(ctx.rng.random_range(0..=DIAL_JITTER_MAX.as_micros() as u64));
    if contacts.suspect(missing.peer, now, now + jitter, can_be_dialled) {
        if can_be_dialled {
            ctx.wake_in(Timer::Dial, DIAL_PAUSE + jitter);
        } else {
            gossip.forward_missing(*missing, links, ctx);
        }
        ctx.wake_in(Timer::Forget, forget_after / REPORTED_MISSING_DIVISOR);
    }
}
