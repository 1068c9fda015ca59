//! Detects that another peer runs twice, and reports it.
//!
//! If two links lead to different starts of one peer, the link to the earlier start is *superseded*: this
//! peer closes it. That also happens after a mere restart, because a link can outlive its process. So both
//! links get a ping, and only two answers prove that two processes run.
//!
//! Each of the two processes is sent the other's record, so that it can report the duplicate too.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::warning::{REPORT_INTERVAL, format_addresses};
use crate::context::Context;
use crate::data::envelope::SignedRecord;
use crate::event::{Event, SendPriority};
use crate::links::{Links, Session};
use crate::membership::directory::Directory;
use crate::message::Message;
use crate::types::{Address, LinkId, PeerId, Time};
use crate::view::Size;

/// Maximum number of identities remembered as reported. Further ones are not reported until entries expire.
const REPORTED_MAX: usize = 64;
/// Maximum number of superseded links tracked. Further ones are not reported.
const SUPERSEDED_LINKS_MAX: usize = 64;

/// A link that is being closed in favour of one to a later process of the same identity.
#[derive(Debug)]
struct SupersededLink {
    /// When both processes were sent a ping.
    at: Time,
    /// The link to the later process.
    later: LinkId,
    /// The earlier process's record, if it sent one.
    record: Option<Arc<SignedRecord>>,
    earlier_answered: bool,
    later_answered: bool,
}

impl SupersededLink {
    /// Tracks a link superseded by `later`. The caller pings both at `at`.
    fn new(later: LinkId, record: Option<Arc<SignedRecord>>, at: Time) -> Self {
        Self { at, later, record, earlier_answered: false, later_answered: false }
    }

    fn have_both_answered(&self) -> bool {
        self.earlier_answered && self.later_answered
    }
}

/// The superseded links that are being closed, and the duplicates that were reported.
#[derive(Debug, Default)]
pub(crate) struct SupersededLinks {
    /// When each identity was last reported as a duplicate.
    reported: BTreeMap<PeerId, Time>,
    /// The links to earlier processes of other peers that are being closed.
    superseded: BTreeMap<LinkId, SupersededLink>,
}

impl SupersededLinks {
    /// Handles `link` being superseded by one to a later process. Pings both, because either may have ended
    /// unnoticed, and sends the later record to the earlier process.
    pub(crate) fn supersede_link(
        &mut self,
        link: LinkId,
        later: LinkId,
        record: Option<Arc<SignedRecord>>,
        directory: &Directory,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(peer) = links.get(link).map(|session| session.peer.id) else { return };
        if let Some(known) = directory.members.get(&peer).map(|member| member.record.clone()) {
            let record = Message::records_answer(vec![known]);
            links.send(link, SendPriority::Control, record, ctx);
        }
        // With a long measured round trip, the link would outlive a dead process for so long that the
        // restarted process takes it for a duplicate.
        if let Some(session) = links.get_mut(later) {
            session.forget_rtt();
        }
        let members = directory.checksum();
        for link in [link, later] {
            if let Some(ping) = links.get_mut(link).map(|session| session.ping(members, ctx.now.time)) {
                links.send(link, SendPriority::Control, ping, ctx);
            }
        }
        let record = record.filter(|record| record.peer == peer);
        if self.superseded.len() < SUPERSEDED_LINKS_MAX {
            self.superseded.insert(link, SupersededLink::new(later, record, ctx.now.time));
        }
    }

    /// Handles the end of a link. If it was superseded and both processes answered the ping, reports a
    /// duplicate identity.
    pub(crate) fn link_ended(
        &mut self,
        session: &Session,
        directory: &Directory,
        links: &mut Links,
        ctx: &mut Context,
    ) {
        let Some(superseded) =
            self.superseded.remove(&session.link).filter(SupersededLink::have_both_answered)
        else {
            return;
        };
        let record = superseded.record;
        let peer = session.peer.id;
        let Some(link) = links.active_link_to(&peer).map(|later| later.link) else { return };
        if let Some(record) = record.clone() {
            // The earlier process's record lets the later process detect the duplicate too.
            let record = Message::Records { records: vec![record], news: true, routed: false };
            links.send(link, SendPriority::Control, record, ctx);
        }
        if self.should_report(&peer, ctx.now.time) {
            let earlier = record
                .map_or_else(|| vec![session.address.clone()], |record| record.record.addresses.clone());
            let known = directory.members.get(&peer);
            let later = known.map_or_default(|member| member.record.record.addresses.clone());
            let detail = duplicate_warning(&session.peer.uri, &earlier, &later);
            ctx.event(Event::DuplicateIdentity { peer, uri: session.peer.uri.clone(), detail });
        }
    }

    /// Records a pong on `link` for the ping sent at `sent`.
    pub(crate) fn note_pong(&mut self, link: LinkId, sent: Time) {
        for (earlier, superseded) in
            self.superseded.iter_mut().filter(|(_, superseded)| sent >= superseded.at)
        {
            superseded.earlier_answered |= *earlier == link;
            superseded.later_answered |= superseded.later == link;
        }
    }

    /// Whether to report this identity now. Rate-limited by `REPORT_INTERVAL`.
    fn should_report(&mut self, peer: &PeerId, now: Time) -> bool {
        self.reported.retain(|_, at| now.since(*at) < REPORT_INTERVAL);
        let is_new = !self.reported.contains_key(peer) && self.reported.len() < REPORTED_MAX;
        if is_new {
            self.reported.insert(*peer, now);
        }
        is_new
    }

    pub(crate) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "identities reported as duplicate", len: self.reported.len(), max: REPORTED_MAX },
            Size { name: "superseded links", len: self.superseded.len(), max: SUPERSEDED_LINKS_MAX },
        ]
    }
}

/// The warning for users about another peer's duplicate identity.
fn duplicate_warning(uri: &str, earlier: &[Address], later: &[Address]) -> String {
    let earlier = format_addresses(earlier);
    let later = format_addresses(later);
    format!(
        "two processes run as {uri}: one at {earlier}, and one at {later} that started later. This peer keeps to the later one. Stop one of \
         them, or give it a certificate of its own"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_rate_limited_per_identity_and_bounded_in_total() {
        let mut duplicates = SupersededLinks::default();
        let at = |minute: u64| Time::from_micros(minute * 60_000_000);
        let peer = PeerId::of_uri("a");
        let reported = [0, 1, 14, 15, 16].map(|minute| duplicates.should_report(&peer, at(minute)));
        assert_eq!(reported, [true, false, false, true, false]);
        let others = (0..2 * REPORTED_MAX).map(|number| PeerId::of_uri(&number.to_string()));
        assert_eq!(others.filter(|other| duplicates.should_report(other, at(16))).count(), REPORTED_MAX - 1);
    }
}
