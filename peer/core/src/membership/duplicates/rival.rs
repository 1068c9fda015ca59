//! Watches for a *rival*: another process that runs under this peer's own identity.
//!
//! The incarnation in a record is about the wall time at which its process started. The record's `sequence`
//! is the wall time of its signature. Other peers prefer the higher incarnation, and *supersede* (close)
//! their links to the process with the lower one (`superseded_links.rs`).
//!
//! A record with this peer's identity and another incarnation may be left from this peer's previous start.
//! There are three cases:
//!
//! - The record has a lower incarnation, and was signed after this process started. A rival runs.
//! - The record has a higher incarnation, and other peers keep superseding this peer's links. A rival runs,
//!   and has displaced this process until it restarts.
//! - The record has a higher incarnation, and no link is superseded. It is from a past start, whose clock was
//!   ahead. This peer *overtakes* it, by advertising a still higher incarnation.

use std::sync::Arc;
use std::time::Duration;

use super::warning::{REPORT_INTERVAL, format_addresses};
use crate::config::INCARNATION_SPREAD_MS;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::data::envelope::{Record, SignedRecord};
use crate::event::Event;
use crate::membership::directory::Directory;
use crate::types::{Address, Time, WallTime};
use crate::view::DuplicateView;

/// Assumed maximum clock skew between two machines. Guess: without time servers, clocks drift by seconds a
/// week.
const CLOCK_SKEW_MAX_MS: u64 = 10_000;
/// A later process without a sign of life for this long counts as ended: its links have timed out by then.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(20);
/// A duplicate is certain once one member has superseded this many links in a row. The backoffs between them
/// add up to at least 15 s, by when the link of a dead process has timed out.
const SUPERSEDED_TIMES_MIN: u8 = 5;
/// Interval for checking whether a later start has ended. Guess.
const RIVAL_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// If no member has superseded a link to this process for this long, the later start and its links have
/// ended. The random backoffs between the first `SUPERSEDED_TIMES_MIN` attempts add up to less, at most 45 s.
const SUPERSEDED_TIMEOUT: Duration = Duration::from_secs(60);

/// What this peer knows about other processes with its identity.
#[derive(Debug, Default)]
pub(crate) struct RivalWatch {
    rival: Option<Rival>,
    /// When this process began, ms since the Unix epoch.
    began: u64,
    /// The incarnation in this peer's record, if it was raised above that of this start.
    raised_incarnation: u64,
    /// When a member last preferred another process with this peer's identity.
    last_superseded: Option<Time>,
    reported_at: Option<Time>,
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

impl RivalWatch {
    pub(crate) fn new(wall: WallTime) -> Self {
        Self { began: wall.as_unix_ms(), ..Self::default() }
    }

    /// Handles a verified record with this peer's identity that another process signed.
    pub(crate) fn receive_rival_record(&mut self, record: Arc<SignedRecord>, ctx: &mut Context) {
        if self.note_rival(record, ctx.incarnation, ctx.now.time) {
            self.report_rival(ctx);
        }
        ctx.wake_at(Timer::Exchange, self.rival_ends_at(ctx.incarnation));
    }

    /// Chooses the incarnation for this peer's record. Other peers reject records older than the one they
    /// know, so it must exceed that of a later start that has ended. A leaving peer assumes that no other
    /// process runs.
    pub(crate) fn choose_incarnation(&mut self, leaving: bool, ctx: &Context) -> u64 {
        let now = ctx.now.time;
        let is_superseded = self.last_superseded.is_some_and(|at| now.since(at) < SUPERSEDED_TIMEOUT);
        let has_ended = |ends_at: Time| ends_at <= now && !is_superseded;
        if self.rival_ends_at(ctx.incarnation).is_some_and(|ends_at| leaving || has_ended(ends_at)) {
            self.overtake_rival();
        }
        self.advertised_incarnation(ctx.incarnation)
    }

    /// Forgets the rival once it has ended. Returns whether this peer must sign a new record, because it has
    /// raised its incarnation above the rival's.
    pub(crate) fn check_rival_ended(&mut self, ctx: &mut Context) -> bool {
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
    pub(crate) fn own_link_superseded(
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
        let now = ctx.now.time;
        if self.reported_at.is_none_or(|at| now.since(at) >= REPORT_INTERVAL)
            && let Some(warning) = self.own_warning(ctx.incarnation, &ctx.config.advertise)
        {
            self.reported_at = Some(now);
            ctx.event(Event::DuplicateIdentity {
                peer: ctx.me,
                uri: ctx.uri.clone(),
                detail: warning.to_string(),
            });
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
        let is_unproven_later = |rival: &&Rival| !rival.runs && rival.record.record.incarnation > advertised;
        self.rival.as_ref().filter(is_unproven_later).map(|rival| rival.at + RIVAL_TIMEOUT)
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
    fn is_signed_after_start(&self, earlier: &Record, mine: u64) -> bool {
        // An incarnation lies at most `INCARNATION_SPREAD_MS` after the start of its process, unless the
        // clock was set back since an earlier start. The incarnation then stands in for the start time.
        let was_clock_set_back = mine.saturating_sub(self.began) > INCARNATION_SPREAD_MS + 1;
        let began = if was_clock_set_back { mine } else { self.began };
        earlier.incarnation < mine
            && !earlier.leaving
            && earlier.sequence > began.saturating_add(CLOCK_SKEW_MAX_MS)
    }

    /// Whether a record with this peer's identity comes from another process and should be verified. `mine`:
    /// this start's incarnation. `is_news`: the record is being spread now, as opposed to a stored copy that
    /// this peer has asked for.
    pub(crate) fn should_verify(&self, record: &SignedRecord, mine: u64, is_news: bool) -> bool {
        let is_later = record.record.incarnation > self.advertised_incarnation(mine);
        let is_other = is_later || is_news && self.is_signed_after_start(&record.record, mine);
        is_other && self.rival.as_ref().is_none_or(|rival| record.record.is_newer_than(&rival.record.record))
    }

    /// Stores a verified record that another process signed under this peer's identity. Returns whether that
    /// process is certain to be running.
    fn note_rival(&mut self, record: Arc<SignedRecord>, mine: u64, now: Time) -> bool {
        // `should_verify` lets the record of an earlier start pass only if it proves that the process runs.
        let is_earlier = |record: &SignedRecord| record.record.incarnation < mine;
        // A displaced process stays displaced. But a running earlier rival proves nothing about a later one.
        let is_displaced = self.rival.as_ref().is_some_and(|rival| rival.runs && !is_earlier(&rival.record));
        let runs = is_displaced || is_earlier(&record);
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
        // A process signs its first record when it begins, so the lower value estimates its start.
        let Record { incarnation, sequence, .. } = rival.record.record;
        let proves_after = incarnation.min(sequence).saturating_add(CLOCK_SKEW_MAX_MS);
        signed <= proves_after && proves_after < wall.as_unix_ms()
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
        let when = if is_displaced { "later" } else { "earlier" };
        let fact = format!(
            "two processes run as {uri}: this one, at {mine}, and one at {there} that started {when}"
        );
        Some(DuplicateView { fact, is_displaced })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    const BEGAN: u64 = 1_000_000;

    #[test]
    fn a_record_from_before_a_restart_is_no_second_process() {
        let mut watch = RivalWatch::default();
        let mut runs = |incarnation, sequence, is_news| {
            let record = record("me", incarnation, sequence);
            watch.should_verify(&record, BEGAN, is_news) && watch.note_rival(record, BEGAN, Time::ZERO)
        };
        assert!(!runs(BEGAN - 9, BEGAN - 1, true), "signed before this start");
        assert!(!runs(BEGAN - 9, BEGAN + CLOCK_SKEW_MAX_MS, true), "clocks differ");
        assert!(!runs(BEGAN - 9, BEGAN + 60_000, false), "a stored copy");
        assert!(!runs(BEGAN + 9, BEGAN + 60_000, true), "the clock was set back since");
        assert!(watch.own_warning(BEGAN, &[]).is_none());
        assert!(watch.note_superseded() && watch.own_warning(BEGAN, &[]).is_some());
        let mut watch = RivalWatch::default();
        let earlier = record("me", BEGAN - 9, BEGAN + CLOCK_SKEW_MAX_MS + 1);
        assert!(
            watch.should_verify(&earlier, BEGAN, true)
                && watch.note_rival(earlier.clone(), BEGAN, Time::ZERO)
        );
        assert!(!watch.should_verify(&earlier, BEGAN, true), "it is known");
        watch.expire(BEGAN, Time::ZERO + 2 * REPORT_INTERVAL);
        assert!(watch.own_warning(BEGAN, &[]).is_none(), "it has not been heard of for long");
    }

    #[test]
    fn a_running_earlier_rival_does_not_prove_that_a_later_one_runs() {
        let mut watch = RivalWatch::default();
        assert!(watch.note_rival(record("me", BEGAN - 9, BEGAN + 60_000), BEGAN, Time::ZERO));
        assert!(!watch.note_rival(record("me", BEGAN + 9, BEGAN + 9), BEGAN, Time::ZERO));
        assert_eq!(watch.rival_ends_at(BEGAN), Some(Time::ZERO + RIVAL_TIMEOUT));
    }

    #[test]
    fn the_warning_names_both_addresses_and_the_fix() {
        let mut watch = RivalWatch::default();
        watch.note_rival(record("me", BEGAN + 1, BEGAN), BEGAN, Time::ZERO);
        watch.note_superseded();
        assert_eq!(
            watch.own_warning(BEGAN, &[]).map(|warning| warning.to_string()).as_deref(),
            Some(
                "two processes run as spiffe://test/test/me: this one, at an unknown address, and one at me:7450 that started later. \
                 Others keep to the later one. Stop one of them or give it a certificate of its own, then start this one again"
            )
        );
    }
}
