//! Detects two processes that run under one identity, distinguishes that from a restart, and reports it. The
//! later process stays, and the earlier one backs off. Each start of a process has a number, its
//! *incarnation*, which it puts in its *record*, its signed self-description.
//!
//! Of two starts of one identity the later one wins: on every peer its record and links replace those of the
//! earlier one. But a restarted peer also leaves records and links behind, and after a clock was set back
//! they may even look later. So only the following proves that two processes run:
//! - for other peers: both processes answer a ping while the earlier one's new link is being closed. A hello
//!   alone may have outlived the process that sent it;
//! - for the earlier process: other peers keep closing its links for longer than the link of a dead process
//!   survives;
//! - for the later process: a record of the earlier one was signed after the later one started (a record's
//!   sequence number and its incarnation are both wall times).
//!
//! A link is *superseded* when a peer closes it in favour of a link to a later process of the same identity.
//! The *rival* is another process with this peer's own identity.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::directory::Directory;
use crate::config::INCARNATION_SPREAD_MS;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::envelope::{Record, SignedRecord};
use crate::event::{Event, SendPriority};
use crate::links::{Links, Session};
use crate::message::Message;
use crate::types::{Address, LinkId, PeerId, Time, WallTime};
use crate::view::{DuplicateView, Size};

/// Assumed maximum clock skew between two machines. Guess: without time servers, clocks drift by seconds a
/// week.
const CLOCK_SKEW_MAX_MS: u64 = 10_000;
/// The same identity is reported again after this time, while both processes run. Guess: seldom enough for a
/// log.
const REPORT_INTERVAL: Duration = Duration::from_secs(15 * 60);
/// Maximum number of identities remembered as reported. Further ones are not reported until entries expire.
const REPORTED_MAX: usize = 64;
/// Maximum number of superseded links tracked. Further ones are not reported.
const SUPERSEDED_LINKS_MAX: usize = 64;

/// A later process without a sign of life for this long counts as ended: its links have timed out by then.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(20);
/// A duplicate is certain once one member has superseded this many links in a row. The backoffs between them
/// add up to at least 15 s, by when the link of a dead process has timed out.
const SUPERSEDED_TIMES_MIN: u8 = 5;
/// Interval for checking whether a later start has ended. Guess.
const RIVAL_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// If no member has superseded a link to this process for this long, the later start and its links have
/// ended. The backoffs between the first `SUPERSEDED_TIMES_MIN` attempts add up to the same time.
const SUPERSEDED_TIMEOUT: Duration = Duration::from_secs(60);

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

    /// Whether both processes answered the ping.
    fn both_run(&self) -> bool {
        self.earlier_answered && self.later_answered
    }
}

/// State of duplicate detection.
#[derive(Debug, Default)]
pub(crate) struct Duplicates {
    /// When each identity was last reported as a duplicate.
    reported: BTreeMap<PeerId, Time>,
    /// The links to earlier processes of other peers that are being closed.
    superseded: BTreeMap<LinkId, SupersededLink>,
    rival: Option<Rival>,
    /// When this process began, ms since the Unix epoch.
    began: u64,
    /// The incarnation in this peer's record, if it was raised above that of this start.
    raised_incarnation: u64,
    /// When a member (a known peer) last preferred another process with this peer's identity.
    last_superseded: Option<Time>,
}

/// Another process under this peer's identity, or a record that one left behind.
#[derive(Debug)]
struct Rival {
    record: Arc<SignedRecord>,
    /// When `record` was verified here.
    at: Time,
    /// Whether the process is proven to run. Otherwise `record` may have been left behind by a process that
    /// has ended.
    runs: bool,
}

impl Duplicates {
    /// Creates the state for a process that starts at `wall`.
    pub(crate) fn new(wall: WallTime) -> Self {
        Self { began: wall.as_unix_ms(), ..Self::default() }
    }

    /// Handles a verified record with this peer's identity that another process signed.
    pub(super) fn receive_rival_record(&mut self, record: Arc<SignedRecord>, ctx: &mut Context) {
        if self.note_rival(record, ctx.incarnation, ctx.now.time) {
            self.report_rival(ctx);
        }
        ctx.wake_at(Timer::Exchange, self.rival_ends_at(ctx.incarnation));
    }

    /// Chooses the incarnation for this peer's record. Other peers reject records older than the one they
    /// know, so it must exceed that of a later start that has ended. A leaving peer assumes that no other
    /// process runs.
    pub(super) fn choose_incarnation(&mut self, leaving: bool, ctx: &Context) -> u64 {
        let now = ctx.now.time;
        let until = self.rival_ends_at(ctx.incarnation);
        let last = self.last_superseded;
        let is_superseded = last.is_some_and(|at| now.since(at) < SUPERSEDED_TIMEOUT);
        if until.is_some_and(|until| leaving || until <= now && !is_superseded) {
            self.overtake_rival();
        }
        self.advertised_incarnation(ctx.incarnation)
    }

    /// Forgets the rival once it has ended. Returns whether this peer must sign a new record, because it has
    /// raised its incarnation above the rival's.
    pub(super) fn check_rival_ended(&mut self, ctx: &mut Context) -> bool {
        self.expire(ctx.incarnation, ctx.now.time);
        let advertised = self.advertised_incarnation(ctx.incarnation);
        // `false`: this peer is not leaving.
        let is_raised = self.choose_incarnation(false, ctx) != advertised;
        let ends_at = self.rival_ends_at(ctx.incarnation);
        ctx.wake_at(Timer::Exchange, ends_at.map(|until| until.max(ctx.now.time + RIVAL_CHECK_INTERVAL)));
        is_raised
    }

    /// Handles a link to this process that a member has closed in favour of another process, for `times`
    /// links in a row. Returns whether this peer must sign a new record.
    pub(super) fn own_link_superseded(
        &mut self,
        times: u8,
        directory: &Directory,
        ctx: &mut Context,
    ) -> bool {
        self.last_superseded = Some(ctx.now.time);
        if times >= SUPERSEDED_TIMES_MIN && self.note_superseded() {
            self.report_rival(ctx);
        }
        // One record signed after the other process started is enough for it to detect the duplicate.
        let signed = directory.own().map_or(u64::MAX, |own| own.record.sequence);
        self.needs_new_record(signed, ctx.now.wall)
    }

    /// Emits the warning about the rival, at most once in `REPORT_INTERVAL`.
    fn report_rival(&mut self, ctx: &mut Context) {
        if self.should_report(&ctx.me, ctx.now.time)
            && let Some(warning) = self.own_warning(ctx.incarnation, &ctx.config.advertise)
        {
            ctx.event(Event::DuplicateIdentity {
                peer: ctx.me,
                uri: ctx.uri.clone(),
                detail: warning.to_string(),
            });
        }
    }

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
            let record = Message::Records { records: vec![known], news: false, routed: false };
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
        let Some(superseded) = self.superseded.remove(&session.link).filter(SupersededLink::both_run) else {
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
            let later = known.map(|member| member.record.record.addresses.clone()).unwrap_or_default();
            let detail = duplicate_warning(&session.peer.uri, &earlier, &later);
            ctx.event(Event::DuplicateIdentity { peer, uri: session.peer.uri.clone(), detail });
        }
    }

    /// The incarnation to put in this peer's record. `mine` is the incarnation of this start.
    pub(crate) fn advertised_incarnation(&self, mine: u64) -> u64 {
        mine.max(self.raised_incarnation)
    }

    /// When a rival with a higher incarnation can be considered ended; `None` if there is none, or it is
    /// proven to run.
    ///
    /// Such a rival may be a past start of this peer, if the store has lost its incarnation and the clock was
    /// set back since. Other peers keep the rival's record until they get one with a still higher
    /// incarnation.
    fn rival_ends_at(&self, mine: u64) -> Option<Time> {
        let advertised = self.advertised_incarnation(mine);
        let later = |rival: &&Rival| !rival.runs && rival.record.record.incarnation > advertised;
        self.rival.as_ref().filter(later).map(|rival| rival.at + RIVAL_TIMEOUT)
    }

    /// The start with the higher incarnation has ended: raises the incarnation in this peer's record above
    /// it.
    fn overtake_rival(&mut self) {
        let Some(rival) = self.rival.take() else { return };
        self.raised_incarnation =
            self.raised_incarnation.max(rival.record.record.incarnation.saturating_add(1));
    }

    /// Whether the record of an earlier start was signed after this start, with incarnation `mine`, had
    /// begun.
    fn both_run(&self, earlier: &Record, mine: u64) -> bool {
        // An incarnation is a wall time slightly after the start of its process. If the clock was set back,
        // it is much later, and then stands in for the start time.
        let in_step = mine.saturating_sub(self.began) <= INCARNATION_SPREAD_MS + 1;
        let began = if in_step { self.began } else { mine };
        earlier.incarnation < mine
            && !earlier.leaving
            && earlier.sequence > began.saturating_add(CLOCK_SKEW_MAX_MS)
    }

    /// Sizes of the bounded collections.
    pub(crate) fn sizes(&self) -> [Size; 2] {
        [
            Size { name: "identities reported as duplicate", len: self.reported.len(), max: REPORTED_MAX },
            Size { name: "superseded links", len: self.superseded.len(), max: SUPERSEDED_LINKS_MAX },
        ]
    }

    /// Whether a record with this peer's identity comes from another process and should be verified. `mine`:
    /// this start's incarnation. `is_news`: the record is being spread now, as opposed to a stored copy that
    /// this peer has asked for.
    pub(crate) fn should_verify(&self, record: &SignedRecord, mine: u64, is_news: bool) -> bool {
        let is_later = record.record.incarnation > self.advertised_incarnation(mine);
        let is_other = is_later || is_news && self.both_run(&record.record, mine);
        is_other && self.rival.as_ref().is_none_or(|rival| record.record.is_newer_than(&rival.record.record))
    }

    /// Stores a verified record that another process signed under this peer's identity. Returns whether that
    /// process is certain to be running.
    fn note_rival(&mut self, record: Arc<SignedRecord>, mine: u64, now: Time) -> bool {
        let knew = self.rival.as_ref().is_some_and(|rival| rival.runs);
        let runs = knew || record.record.incarnation < mine;
        self.rival = Some(Rival { record, at: now, runs });
        runs
    }

    /// Records that other peers keep closing links to this process. Returns whether the process that they
    /// prefer is known.
    fn note_superseded(&mut self) -> bool {
        let Some(rival) = &mut self.rival else { return false };
        rival.runs = true;
        true
    }

    /// Whether this peer should sign a new record to prove to a later process that both run. Only a record
    /// signed well after the start of that process proves it. `signed`: when the current record was signed.
    fn needs_new_record(&self, signed: u64, wall: WallTime) -> bool {
        let Some(rival) = &self.rival else { return false };
        // A process signs its first record when it begins.
        let Record { incarnation, sequence, .. } = rival.record.record;
        let from = incarnation.min(sequence).saturating_add(CLOCK_SKEW_MAX_MS);
        signed <= from && from < wall.as_unix_ms()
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

    /// Forgets an earlier process that has been silent for long. A later one is never forgotten this way:
    /// other peers exclude this process until it restarts.
    fn expire(&mut self, mine: u64, now: Time) {
        let has_ended = |rival: &mut Rival| {
            rival.record.record.incarnation < mine && now.since(rival.at) >= 2 * REPORT_INTERVAL
        };
        self.rival.take_if(has_ended);
    }

    /// The warning for users if another process runs under this peer's identity.
    pub(crate) fn own_warning(&self, incarnation: u64, addresses: &[Address]) -> Option<DuplicateView> {
        let Record { uri, incarnation: theirs, addresses: there, .. } =
            &self.rival.as_ref().filter(|rival| rival.runs)?.record.record;
        let mine = format_addresses(addresses);
        let there = format_addresses(there);
        let is_displaced = *theirs > incarnation;
        // Operators before 0.4.0 look for the words "that started later".
        let when = if is_displaced { "later" } else { "earlier" };
        let fact = format!(
            "two processes run as {uri}: this one, at {mine}, and one at {there} that started {when}"
        );
        Some(DuplicateView { fact, is_displaced })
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

/// Formats addresses for a warning.
fn format_addresses(addresses: &[Address]) -> String {
    if addresses.is_empty() {
        return "an unknown address".to_owned();
    }
    addresses.iter().map(Address::as_str).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    const BEGAN: u64 = 1_000_000;

    #[test]
    fn a_record_from_before_a_restart_is_no_second_process() {
        let mut duplicates = Duplicates::default();
        let mut runs = |incarnation, sequence, is_news| {
            let record = record("me", incarnation, sequence);
            duplicates.should_verify(&record, BEGAN, is_news)
                && duplicates.note_rival(record, BEGAN, Time::ZERO)
        };
        assert!(!runs(BEGAN - 9, BEGAN - 1, true), "signed before this start");
        assert!(!runs(BEGAN - 9, BEGAN + CLOCK_SKEW_MAX_MS, true), "clocks differ");
        assert!(!runs(BEGAN - 9, BEGAN + 60_000, false), "a stored copy");
        assert!(!runs(BEGAN + 9, BEGAN + 60_000, true), "the clock was set back since");
        assert!(duplicates.own_warning(BEGAN, &[]).is_none());
        assert!(duplicates.note_superseded() && duplicates.own_warning(BEGAN, &[]).is_some());
        let mut duplicates = Duplicates::default();
        let earlier = record("me", BEGAN - 9, BEGAN + CLOCK_SKEW_MAX_MS + 1);
        assert!(
            duplicates.should_verify(&earlier, BEGAN, true)
                && duplicates.note_rival(earlier.clone(), BEGAN, Time::ZERO)
        );
        assert!(!duplicates.should_verify(&earlier, BEGAN, true), "it is known");
        duplicates.expire(BEGAN, Time::ZERO + 2 * REPORT_INTERVAL);
        assert!(duplicates.own_warning(BEGAN, &[]).is_none(), "it has not been heard of for long");
    }

    #[test]
    fn reports_are_rate_limited_per_identity_and_bounded_in_total() {
        let mut duplicates = Duplicates::default();
        let at = |minute: u64| Time::from_micros(minute * 60_000_000);
        let peer = PeerId::of_uri("a");
        let reported = [0, 1, 14, 15, 16].map(|minute| duplicates.should_report(&peer, at(minute)));
        assert_eq!(reported, [true, false, false, true, false]);
        let others = (0..2 * REPORTED_MAX).map(|number| PeerId::of_uri(&number.to_string()));
        assert_eq!(others.filter(|other| duplicates.should_report(other, at(16))).count(), REPORTED_MAX - 1);
    }

    #[test]
    fn the_warning_names_both_addresses_and_the_fix() {
        let mut duplicates = Duplicates::default();
        duplicates.note_rival(record("me", BEGAN + 1, BEGAN), BEGAN, Time::ZERO);
        duplicates.note_superseded();
        assert_eq!(
            duplicates.own_warning(BEGAN, &[]).map(|warning| warning.to_string()).as_deref(),
            Some(
                "two processes run as spiffe://test/test/me: this one, at an unknown address, and one at me:7450 that started later. \
                 Others keep to the later one. Stop one of them or give it a certificate of its own, then start this one again"
            )
        );
    }
}
