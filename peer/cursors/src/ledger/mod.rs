//! The ledger that tells which transactions this peer has missed for good, because retention removed them
//! everywhere before they arrived here.
//!
//! A number has *arrived* if this peer holds its transaction, or if its own retention has removed it. A
//! number is *missed* if it has not arrived, is old enough to have expired, and is known to exist. There are
//! two kinds of evidence that it exists:
//!
//! - A later number has arrived, and the *gap* stays open while the core's `SyncState` says that nothing is
//!   left to fetch. The origin has signed this evidence, so subscribers are told.
//! - A linked peer *reports* that its retention has removed the number. Reports reveal the last transactions
//!   of an origin, which leave no gap. They are not signed, so they are only counted for a warning.
//!
//! The ledger does no I/O. When [`SequenceLedger::poll_deadline`] is due, the caller passes in an
//! [`Observation`] of the core, which begins a *check*. A check asks linked peers for reports (`ask_peers`),
//! searches the new part of the log for gaps (`follow_log`), compares the reports (`compare_reports`), and
//! publishes the result (`finish_check`). After each input, the caller carries out every [`LedgerOutput`].

mod comparison;
mod event;
mod expected;
mod gaps;
mod missed;
mod observation;
mod report;
mod schedule;
mod storage;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use sorcha_peer_core::sequence::Stream;
use sorcha_peer_core::types::{Now, PeerId, Time, WallTime};

use self::comparison::ReportedRanges;
pub use self::event::{LedgerInput, LedgerOutput};
use self::expected::Expectations;
pub use self::expected::ExpectedTimes;
use self::gaps::{Gaps, STREAMS_MAX};
pub use self::missed::MissedNumbers;
pub use self::observation::Observation;
pub use self::report::{ExpiredRange, REPORTED_RANGES_MAX, keep_shared, select_latest};
use self::schedule::RequestSchedule;
pub use self::storage::{DatedNumber, LedgerData, LedgerRead, LedgerStore};
use crate::delivery::Run;

/// The shortest time between two checks. It applies while transactions arrive, or a gap is undecided.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks that may ask other peers. Retention runs equally often.
const REQUEST_INTERVAL: Duration = Duration::from_secs(5);
/// Transactions that are read from the log at a time.
const PAGE_TRANSACTIONS: usize = 1_024;

/// Finds the transactions that this peer has missed. It lasts for one run of the peer.
#[derive(Debug)]
pub struct SequenceLedger {
    own: PeerId,
    state: State,
    search: GapSearch,
    reported: ReportedRanges,
    expectations: Expectations,
    schedule: RequestSchedule,
    /// The first check from this time on updates the expectations, and asks the peers that are due.
    next_requests: Time,
    missed: MissedNumbers,
    outputs: VecDeque<LedgerOutput>,
}

#[derive(Debug)]
enum State {
    /// The next check is due at this time.
    Waiting(Time),
    /// A check waits for the result of a read.
    Reading(Check, ReadPurpose),
}

#[derive(Debug)]
struct Check {
    observation: Observation,
    /// The store's last position when the check began.
    head: u64,
    /// When the next check is wanted.
    next: Time,
}

impl Check {
    fn repeat_soon(&mut self) {
        self.next = Time::ZERO;
    }
}

/// The reads of a check, in their order. A check skips those that it does not need.
#[derive(Debug)]
enum ReadPurpose {
    /// The search for gaps begins after this position, and needs to know what has arrived up to there.
    StartSearch(u64),
    /// The next page of the transactions that have arrived since the last check.
    FollowLog,
    /// The highest numbers that have arrived, to compare the reports with.
    CompareReports,
    /// Whether the store holds any of these reported numbers after all.
    ExcludeHeld(BTreeMap<Stream, Vec<Run>>),
}

/// The search for gaps runs only while some register has a retention.
#[derive(Debug)]
enum GapSearch {
    /// The search will begin after this position.
    Paused(u64),
    Running(Gaps),
}

impl SequenceLedger {
    /// Creates the ledger of the peer `own`. `head` is the store's last position before this run, and `saved`
    /// is the last [`LedgerOutput::Save`] of an earlier run.
    pub fn new(own: PeerId, head: u64, saved: Option<ExpectedTimes>) -> Self {
        Self {
            own,
            state: State::Waiting(Time::ZERO),
            search: GapSearch::Paused(head),
            reported: ReportedRanges::default(),
            expectations: Expectations::new(saved, head),
            schedule: RequestSchedule::default(),
            next_requests: Time::ZERO,
            missed: MissedNumbers::default(),
            outputs: VecDeque::new(),
        }
    }

    /// When the ledger wants the next [`LedgerInput::Observation`]; `None` while it waits for a read.
    pub fn poll_deadline(&self) -> Option<Time> {
        match self.state {
            State::Waiting(next) => Some(next),
            State::Reading(..) => None,
        }
    }

    /// The next thing that the caller has to do.
    pub fn poll_output(&mut self) -> Option<LedgerOutput> {
        self.outputs.pop_front()
    }

    /// Handles one input. Panics if the input is an observation or a result that the ledger has not asked
    /// for.
    pub fn handle(&mut self, now: Now, store: &dyn LedgerStore, input: LedgerInput) {
        match input {
            LedgerInput::Observation(observation) => {
                assert!(matches!(self.state, State::Waiting(_)), "a check is in progress");
                self.begin_check(observation, now, store);
            }
            LedgerInput::Read(result) => {
                let state = std::mem::replace(&mut self.state, State::Waiting(now.time));
                let State::Reading(check, purpose) = state else { panic!("no read was requested") };
                self.continue_check(check, purpose, result.ok(), now, store);
            }
            LedgerInput::Report(ranges) => {
                self.reported.receive(ranges);
                if let State::Waiting(next) = &mut self.state {
                    *next = (*next).min(now.time + CHECK_INTERVAL);
                }
            }
            LedgerInput::SaveFailed => self.expectations.note_failed_save(),
        }
    }

    fn begin_check(&mut self, observation: Observation, now: Now, store: &dyn LedgerStore) {
        if now.time >= self.next_requests {
            self.next_requests = now.time + REQUEST_INTERVAL;
            self.ask_peers(&observation, now, store);
        }
        let mut check = Check { observation, head: store.head(), next: self.next_requests };
        if !check.observation.retentions.keys().copied().any(gaps::can_show_gaps) {
            self.search = GapSearch::Paused(check.head);
            return self.compare_reports(check, now, store);
        }
        match self.search {
            // A new peer has missed nothing, so its search begins after the history that it fetches first.
            GapSearch::Paused(0) if !check.observation.sync.is_caught_up => {
                check.repeat_soon();
                self.compare_reports(check, now, store);
            }
            GapSearch::Paused(position) => {
                let position = if position == 0 { check.head } else { position };
                let read = LedgerRead::Summary { position, limit: STREAMS_MAX };
                self.start_read(check, ReadPurpose::StartSearch(position), read);
            }
            GapSearch::Running(_) => self.follow_log(check, now, store),
        }
    }

    /// Updates since when the transactions of each register are expected, and asks the peers that are due.
    fn ask_peers(&mut self, observation: &Observation, now: Now, store: &dyn LedgerStore) {
        // With an unset clock, the peer would expect everything that was ever published.
        if now.wall < WallTime::CLOCK_SET_MIN {
            return;
        }
        self.expectations.update(observation, now.wall, store);
        self.outputs.extend(self.expectations.take_unsaved().map(LedgerOutput::Save));
        let due = self.schedule.take_due(observation, now.time);
        self.outputs.extend(due.into_iter().map(|peer| LedgerOutput::Ask { link: peer.link, peer: peer.id }));
    }

    fn start_read(&mut self, check: Check, purpose: ReadPurpose, read: LedgerRead) {
        self.state = State::Reading(check, purpose);
        self.outputs.push_back(LedgerOutput::Read(read));
    }

    /// Uses the result of a read. `data` is `None` if the read has failed.
    fn continue_check(
        &mut self,
        check: Check,
        purpose: ReadPurpose,
        data: Option<LedgerData>,
        now: Now,
        store: &dyn LedgerStore,
    ) {
        match purpose {
            ReadPurpose::StartSearch(position) => {
                // Without the summary, the stored transactions would look like gaps, so a later check
                // retries.
                let Some(data) = data else { return self.compare_reports(check, now, store) };
                let (highest, last_received) = data.into_summary();
                let gaps = Gaps::new(self.own, position, highest, last_received, now.wall, store);
                self.search = GapSearch::Running(gaps);
                self.follow_log(check, now, store);
            }
            ReadPurpose::FollowLog => {
                if let (GapSearch::Running(gaps), Some(data)) = (&mut self.search, data) {
                    gaps.add_page(data.into_arrivals(), check.head, &check.observation.retentions);
                    self.follow_log(check, now, store);
                } else {
                    // The unread transactions would look like gaps, so this check takes no sample.
                    self.compare_reports(check, now, store);
                }
            }
            ReadPurpose::CompareReports => {
                let highest = data.map(|data| data.into_summary().0);
                // A list that has reached the limit may lack streams.
                let highest = highest.filter(|highest| highest.len() < STREAMS_MAX);
                let absent = self.reported.find_absent(self.expectations.periods(), highest.as_ref(), store);
                if absent.is_empty() {
                    self.finish_check(check, Some(absent), now, store);
                } else {
                    let read = LedgerRead::Held(comparison::list_last_numbers(&absent));
                    self.start_read(check, ReadPurpose::ExcludeHeld(absent), read);
                }
            }
            ReadPurpose::ExcludeHeld(mut absent) => {
                // After a failed read the store may hold all of them, so they wait for the next report.
                let absent = data.map(|data| {
                    comparison::remove_held(&mut absent, &data.into_held());
                    absent
                });
                self.finish_check(check, absent, now, store);
            }
        }
    }

    /// Reads the next page of the log. Once the search has reached the head, it samples the gaps.
    fn follow_log(&mut self, mut check: Check, now: Now, store: &dyn LedgerStore) {
        if let GapSearch::Running(gaps) = &mut self.search {
            if gaps.position() < check.head {
                let positions = (gaps.position() + 1, check.head);
                let read = LedgerRead::Arrivals { positions, limit: PAGE_TRANSACTIONS };
                check.repeat_soon();
                return self.start_read(check, ReadPurpose::FollowLog, read);
            }
            gaps.finish_pages(&check.observation.retentions, store);
            gaps.sample(&check.observation, now.wall);
            if !gaps.is_settled() {
                check.repeat_soon();
            }
        }
        self.compare_reports(check, now, store);
    }

    /// Compares all reports with this peer's own numbers again, if a new report has come.
    fn compare_reports(&mut self, check: Check, now: Now, store: &dyn LedgerStore) {
        if !self.reported.admit_received(self.own, &check.observation.quarantined, now.wall) {
            return self.finish_check(check, None, now, store);
        }
        let periods = self.expectations.periods();
        self.reported.drop_matched(periods, store);
        if self.reported.has_due(periods) {
            let read = LedgerRead::Summary { position: store.head(), limit: STREAMS_MAX };
            self.start_read(check, ReadPurpose::CompareReports, read);
        } else {
            self.finish_check(check, Some(BTreeMap::new()), now, store);
        }
    }

    /// Publishes the result of a check. `reported` is `None` if the check has not compared the reports.
    fn finish_check(
        &mut self,
        mut check: Check,
        reported: Option<BTreeMap<Stream, Vec<Run>>>,
        now: Now,
        store: &dyn LedgerStore,
    ) {
        let gaps = match &self.search {
            GapSearch::Paused(_) => BTreeMap::new(),
            GapSearch::Running(gaps) => gaps.list_missed(),
        };
        let missed = self.missed.updated(gaps, reported);
        if missed.count() > self.missed.count() && now.wall >= WallTime::CLOCK_SET_MIN {
            // The save comes before the warning, so that a restart after the warning always ends it.
            self.expectations.update(&check.observation, now.wall, store);
            self.expectations.note_warning();
            self.outputs.extend(self.expectations.take_unsaved().map(LedgerOutput::Save));
        }
        if missed != self.missed {
            self.missed = missed.clone();
            self.outputs.push_back(LedgerOutput::Missed(missed));
        }
        if self.reported.has_received() {
            check.repeat_soon();
        }
        self.state = State::Waiting(check.next.max(now.time + CHECK_INTERVAL));
    }
}
