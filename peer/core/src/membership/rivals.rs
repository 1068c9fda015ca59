//! Handles two processes under one identity: the later one stays, the earlier one backs off, and the conflict is reported. `duplicates.rs`
//! holds the state and the rules of detection.
//!
//! Each start of a process has a number, its *incarnation*, which it puts in its *record*, its signed self-description. A link is
//! *superseded* when a peer closes it in favour of a link to a later process of the same identity.

use std::sync::Arc;
use std::time::Duration;

use super::Membership;
use super::duplicates::{self, SupersededLink};
use crate::context::Context;
use crate::envelope::SignedRecord;
use crate::event::{Event, SendPriority};
use crate::links::{Links, Session};
use crate::message::Message;
use crate::timers::Timer;
use crate::types::LinkId;

/// A duplicate is certain once one member has superseded this many links in a row. The backoffs between them add up to at least 15
/// s, by when the link of a dead process has timed out.
const SUPERSEDED_FOR_CERTAIN: u8 = 5;
/// Interval for checking whether a later start has ended. Guess.
const LOOKED_AT: Duration = Duration::from_secs(5);
/// If no member has superseded a link to this process for this long, the later start and its links have ended. The backoffs between
/// the first `SUPERSEDED_FOR_CERTAIN` attempts add up to the same time.
const NOT_SUPERSEDED_FOR: Duration = Duration::from_secs(60);

impl Membership {
    /// Handles a verified record with this peer's identity that another process signed.
    pub(super) fn meet_rival(&mut self, record: Arc<SignedRecord>, ctx: &mut Context) {
        if self.duplicates.note_rival(record, ctx.incarnation, ctx.now.time) {
            self.report_rival(ctx);
        }
        ctx.wake_at(Timer::Exchange, self.duplicates.rival_ends_at(ctx.incarnation));
    }

    /// Chooses the incarnation for this peer's record. Other peers reject records older than the one they know, so it must exceed
    /// that of a later start that has ended. A leaving peer assumes that no other process runs.
    pub(super) fn choose_incarnation(&mut self, leaving: bool, ctx: &Context) -> u64 {
        let now = ctx.now.time;
        let until = self.duplicates.rival_ends_at(ctx.incarnation);
        let last = self.dialer.contacts.last_superseded;
        let is_superseded = last.is_some_and(|at| now.since(at) < NOT_SUPERSEDED_FOR);
        if until.is_some_and(|until| leaving || until <= now && !is_superseded) {
            self.duplicates.overtake_rival();
        }
        self.duplicates.advertised_incarnation(ctx.incarnation)
    }

    /// Signs this peer's record again once a later start with its identity is known to have ended.
    pub(super) fn outlive_later_start(&mut self, ctx: &mut Context) {
        let advertised = self.duplicates.advertised_incarnation(ctx.incarnation);
        if self.choose_incarnation(false, ctx) != advertised {
            self.sign_record(false, ctx);
        }
        let again = self.duplicates.rival_ends_at(ctx.incarnation);
        ctx.wake_at(Timer::Exchange, again.map(|until| until.max(ctx.now.time + LOOKED_AT)));
    }

    fn report_rival(&mut self, ctx: &mut Context) {
        if self.duplicates.should_report(&ctx.me, ctx.now.time)
            && let Some(detail) = self.duplicate(ctx)
        {
            ctx.event(Event::DuplicateIdentity { peer: ctx.me, uri: ctx.uri.clone(), detail });
        }
    }

    /// A member has closed a link to this process in favour of another process, `times` in a row.
    pub(super) fn superseded(&mut self, times: u8, ctx: &mut Context) {
        if times >= SUPERSEDED_FOR_CERTAIN && self.duplicates.note_superseded() {
            self.report_rival(ctx);
        }
        // One record signed after the other process started is enough for it to detect the duplicate.
        let signed = self.directory.own().map_or(u64::MAX, |own| own.record.sequence);
        if self.duplicates.needs_new_record(signed, ctx.now.wall) {
            self.sign_record(false, ctx);
        }
    }

    /// Handles `link` being superseded by one to a later process. Pings both, because either may have ended unnoticed, and sends
    /// the later record to the earlier process.
    pub(crate) fn give_up_earlier(
        &mut self,
        link: LinkId,
        later: LinkId,
        record: Option<Arc<SignedRecord>>,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(peer) = links.get(link).map(|session| session.peer.id) else { return };
        if let Some(known) = self.directory.roster.get(&peer).map(|member| member.record.clone()) {
            let record = Message::Records { records: vec![known], news: false, routed: false };
            links.send(link, SendPriority::Control, record, ctx);
        }
        let members = self.directory.checksum();
        for link in [link, later] {
            if let Some(ping) = links.get_mut(link).map(|session| session.ping(members, ctx.now.time)) {
                links.send(link, SendPriority::Control, ping, ctx);
            }
        }
        let record = record.filter(|record| record.peer == peer);
        self.duplicates.track_superseded(link, SupersededLink::new(later, record, ctx.now.time));
    }

    /// Handles the end of a link. If it was superseded and both processes answered the ping, reports a duplicate identity.
    pub(crate) fn check_given_up(&mut self, session: &Session, links: &mut Links, ctx: &mut Context) {
        self.exchange.asked.remove(&session.link);
        let Some(given_up) = self.duplicates.given_up.remove(&session.link).filter(SupersededLink::both_run)
        else {
            return;
        };
        let (record, peer) = (given_up.record, session.peer.id);
        let Some(link) = links.of(&peer).map(|later| later.link) else { return };
        if let Some(record) = record.clone() {
            let record = Message::Records { records: vec![record], news: true, routed: false };
            links.send(link, SendPriority::Control, record, ctx);
        }
        if self.duplicates.should_report(&peer, ctx.now.time) {
            let earlier = record
                .map_or_else(|| vec![session.address.clone()], |record| record.record.addresses.clone());
            let known = self.directory.roster.get(&peer);
            let later = known.map(|member| member.record.record.addresses.clone()).unwrap_or_default();
            let detail = duplicates::sentence(&session.peer.uri, &earlier, &later);
            ctx.event(Event::DuplicateIdentity { peer, uri: session.peer.uri.clone(), detail });
        }
    }
}
