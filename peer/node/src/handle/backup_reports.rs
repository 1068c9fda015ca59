//! Remembers what the backup writers have last reported, for the status and the metrics. Each location has
//! its own report, so that a writer that works cannot hide one that fails.
//!
//! The reports survive a restart, because the reboot that restarts the peer may also have ended a writer. A
//! location stays until an administrator retires it.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::{BackupReport, RememberedBackup, RememberedBackups};
use sorcha_state_file::{FileError, Format, OnDamage, OnFailedWrite, Policy, StateFile};

use super::backup_schedule::ObservedSchedule;

/// An encoded [`RememberedBackups`], in the state directory.
const LOCATIONS_FILE: &str = "backup-locations";
const POLICY: Policy<RememberedBackups> = Policy {
    format: Format::PROTOBUF,
    mode: 0o600,
    on_damage: OnDamage::Log(|damage| {
        let path = damage.path.display();
        tracing::warn!("the backup locations are forgotten, because {path} cannot be read: {}", damage.cause);
    }),
    on_failed_write: OnFailedWrite::ReturnError,
};
/// Beyond so many locations, the oldest single copy is forgotten, or else the location that has been silent
/// longest. Guess: few peers have more than two.
const LOCATIONS_MAX: usize = 16;
/// A writer may be late by so many intervals and by this time, as in the alert `SorchaPeerBackupTooOld`.
const LATE_INTERVALS_MAX: u64 = 3;
const LATE_MS_MAX: u64 = 60_000;
/// A report that changes only in its times and counts is saved so often.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);
/// A clock that has lost more than this since a report was set back. Guess: more than NTP corrects.
const SET_BACK_MS_MIN: u64 = 10_000;
/// How long a location that never worked, and was probably mistyped, is shown beside the others. Guess:
/// longer than a failing run retries.
const MISTYPED_AFTER_MS: u64 = 600_000;

/// Who runs a backup writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupOwner {
    Administrator,
    /// The peer itself, because of the setting `backup.to`.
    Peer,
    /// The operator runs a single writer, so a report for a new location replaces that for the old one. The
    /// operator also remembers it.
    Operator,
}

#[derive(Debug)]
struct Entry {
    report: Arc<BackupReport>,
    owner: BackupOwner,
    received: WallTime,
    received_instant: Instant,
    schedule: ObservedSchedule,
    /// When a report for this location last caused a save.
    saved_instant: Instant,
}

impl Entry {
    fn from_saved(saved: RememberedBackup) -> Option<Self> {
        Some(Self {
            report: Arc::new(saved.report?),
            owner: BackupOwner::Administrator,
            received: WallTime::from_unix_ms(saved.received_unix_ms),
            received_instant: Instant::now(),
            schedule: ObservedSchedule { runs_unix_ms: saved.runs_unix_ms },
            saved_instant: Instant::now(),
        })
    }

    fn to_saved(&self) -> RememberedBackup {
        RememberedBackup {
            report: Some(BackupReport { registers: Vec::new(), ..BackupReport::clone(&self.report) }),
            received_unix_ms: self.received.as_unix_ms(),
            runs_unix_ms: self.schedule.runs_unix_ms.clone(),
        }
    }

    fn is_of_operator(&self) -> bool {
        self.owner == BackupOwner::Operator
    }

    /// A slash at the end makes no difference.
    fn is_at(&self, location: &str) -> bool {
        Path::new(&self.report.location) == Path::new(location)
    }

    /// A configured location that never worked is not saved, so that it is gone once the administrator has
    /// corrected the setting.
    fn outlasts_restart(&self) -> bool {
        let has_worked = self.report.completed_unix_ms > 0;
        match self.owner {
            BackupOwner::Administrator => has_worked || self.report.every_ms > 0,
            BackupOwner::Peer => has_worked,
            BackupOwner::Operator => false,
        }
    }

    /// If the clock was set back since the report, its time moves back too. Otherwise a stopped backup would
    /// look fresh for that long.
    fn report_at(&self, now: WallTime) -> Arc<BackupReport> {
        let expected_unix_ms =
            self.received.as_unix_ms().saturating_add(self.received_instant.elapsed().as_millis() as u64);
        let set_back_ms = expected_unix_ms.saturating_sub(now.as_unix_ms());
        let mut report = Arc::clone(&self.report);
        if (SET_BACK_MS_MIN..report.completed_unix_ms).contains(&set_back_ms) {
            Arc::make_mut(&mut report).completed_unix_ms -= set_back_ms;
        }
        if report.every_ms > 0 && !self.is_of_operator() && self.is_silent_for(0, now) {
            let report = Arc::make_mut(&mut report);
            // An old warning that the peer is behind must not excuse the age of the backup.
            report.warnings.clear();
            if report.completed_unix_ms == 0 && report.fault.is_empty() {
                "its writer stopped before the first backup was complete".clone_into(&mut report.fault);
            }
        }
        report
    }

    /// Whether the writer's next report is overdue by this time.
    fn is_silent_for(&self, overdue_ms: u64, now: WallTime) -> bool {
        let silent_ms = now.as_unix_ms().saturating_sub(self.received.as_unix_ms());
        silent_ms > overdue_ms.saturating_add(allowed_delay_ms(&self.report))
    }

    fn is_abandoned_typo(&self, now: WallTime) -> bool {
        has_never_worked(&self.report) && self.is_silent_for(MISTYPED_AFTER_MS, now)
    }

    /// Such a command has printed its error, and must not hide a backup that works.
    fn is_mistyped_command(&self) -> bool {
        self.owner == BackupOwner::Administrator
            && self.report.every_ms == 0
            && has_never_worked(&self.report)
    }

    /// Whether saving this entry can wait, because `previous` was saved lately and differs only in its times
    /// and counts.
    fn is_saved_as(&self, previous: &Self) -> bool {
        let new = &self.report;
        let old = &previous.report;
        previous.saved_instant.elapsed() < SAVE_INTERVAL
            && (new.every_ms, &new.fault, &new.problems) == (old.every_ms, &old.fault, &old.problems)
            && (new.completed_unix_ms == 0) == (old.completed_unix_ms == 0)
            && self.schedule == previous.schedule
    }
}

#[derive(Debug, Default)]
struct Locations {
    /// The latest first.
    entries: Vec<Entry>,
    /// The location of the peer's own writer.
    configured: Option<String>,
    needs_saving: bool,
}

/// The last report for each location. Clones share one state.
#[derive(Debug, Clone, Default)]
pub struct BackupReports {
    locations: Arc<Mutex<Locations>>,
    file: Option<StateFile<RememberedBackups>>,
}

impl BackupReports {
    /// Reads the locations of earlier runs. A file that cannot be read counts as empty, and a writer that
    /// still runs reports again.
    pub(super) fn load(state_directory: &Path) -> Self {
        let file = StateFile::new(state_directory.join(LOCATIONS_FILE), POLICY);
        let saved = file.load().unwrap_or_default();
        let entries = saved.locations.into_iter().filter_map(Entry::from_saved).take(LOCATIONS_MAX).collect();
        let locations = Locations { entries, ..Locations::default() };
        Self { locations: Arc::new(Mutex::new(locations)), file: Some(file) }
    }

    /// Whether a report since the last [`Self::save`] is worth a write.
    pub fn needs_saving(&self) -> bool {
        self.locations.lock().needs_saving
    }

    /// Blocks until the locations are on disk.
    pub fn save(&self) -> Result<(), FileError> {
        let take_latest = || {
            let mut locations = self.locations.lock();
            locations.needs_saving = false;
            let lasting = locations.entries.iter().filter(|entry| entry.outlasts_restart());
            RememberedBackups { locations: lasting.map(Entry::to_saved).collect() }
        };
        let Some(file) = &self.file else {
            self.locations.lock().needs_saving = false;
            return Ok(());
        };
        file.save_latest(take_latest)
    }

    /// Replaces the report for a location. Returns the report with what was carried over from the previous
    /// one.
    pub fn record(&self, mut report: BackupReport, owner: BackupOwner, now: WallTime) -> BackupReport {
        let mut locations = self.locations.lock();
        let Locations { entries, configured, needs_saving } = &mut *locations;
        if owner == BackupOwner::Peer {
            *configured = Some(report.location.clone());
        }
        let is_of_operator = owner == BackupOwner::Operator;
        let is_same =
            |entry: &Entry, location: &str| entry.is_of_operator() == is_of_operator && entry.is_at(location);
        let previous = entries.iter().find(|entry| is_same(entry, &report.location));
        let mut schedule = ObservedSchedule::default();
        if report.every_ms == 0 && !is_of_operator {
            if let Some(previous) = previous {
                schedule.clone_from(&previous.schedule);
                // One run by hand does not end the wait for a writer that used to follow.
                report.every_ms = previous.report.every_ms;
            }
            if report.fault.is_empty() && report.restore_phase.is_empty() {
                schedule.add_run(now.as_unix_ms());
            }
            report.every_ms = schedule.estimate_interval_ms().unwrap_or(report.every_ms);
        }
        if let Some(previous) = previous {
            carry_over(&previous.report_at(now), &mut report);
        }
        let mut new = Entry {
            report: Arc::new(report.clone()),
            owner,
            received: now,
            received_instant: Instant::now(),
            schedule,
            saved_instant: Instant::now(),
        };
        if new.is_mistyped_command() && entries.iter().any(|entry| entry.report.completed_unix_ms > 0) {
            return report;
        }
        match previous.filter(|previous| new.is_saved_as(previous)) {
            Some(previous) => new.saved_instant = previous.saved_instant,
            None => *needs_saving |= new.outlasts_restart(),
        }
        entries.retain(|entry| {
            let is_replaced = is_same(entry, &report.location) || entry.is_of_operator() && is_of_operator;
            !(is_replaced || entry.is_mistyped_command() || entry.is_abandoned_typo(now))
        });
        if entries.len() >= LOCATIONS_MAX {
            let single_copy = entries.iter().rposition(|entry| entry.report.every_ms == 0);
            entries.remove(single_copy.unwrap_or(LOCATIONS_MAX - 1));
        }
        entries.insert(0, new);
        report
    }

    /// The latest report for a location.
    pub fn find(&self, location: &str) -> Option<Arc<BackupReport>> {
        let locations = self.locations.lock();
        locations.entries.iter().find(|entry| entry.is_at(location)).map(|entry| entry.report_at(wall_now()))
    }

    /// Forgets a location, and returns its last report. The operator's location cannot be retired.
    pub fn retire(&self, location: &str) -> Option<Arc<BackupReport>> {
        let mut locations = self.locations.lock();
        let index =
            locations.entries.iter().position(|entry| !entry.is_of_operator() && entry.is_at(location))?;
        Some(locations.entries.remove(index).report)
    }

    /// The location that the peer writes itself, because of the setting `backup.to`.
    pub fn configured_location(&self) -> Option<String> {
        self.locations.lock().configured.clone()
    }

    /// All reports, beginning with the one that most needs attention. Among equals, the latest comes first.
    pub fn worst_first(&self, now: WallTime) -> Vec<Arc<BackupReport>> {
        let mut reports: Vec<_> =
            self.locations.lock().entries.iter().map(|entry| entry.report_at(now)).collect();
        reports.sort_by_key(|report| {
            Reverse([
                !report.fault.is_empty(),
                !report.problems.is_empty(),
                backup_overdue_at(report).is_some_and(|at| at < now),
                !report.locked_objects.is_empty(),
                report.every_ms > 0,
            ])
        });
        reports
    }

    /// The last report of the operator's writer.
    pub fn of_operator(&self) -> Option<BackupReport> {
        let locations = self.locations.lock();
        let entry = locations.entries.iter().find(|entry| entry.is_of_operator())?;
        Some(Arc::unwrap_or_clone(entry.report_at(wall_now())))
    }
}

/// The continuous backup that is overdue first, or else the first report.
pub(crate) fn find_most_overdue(reports: &[Arc<BackupReport>]) -> Option<&BackupReport> {
    let continuous = reports.iter().filter(|report| report.every_ms > 0);
    continuous.min_by_key(|report| backup_overdue_at(report)).or(reports.first()).map(|report| &**report)
}

/// When a backup counts as too old; `None` for a single copy.
pub fn backup_overdue_at(report: &BackupReport) -> Option<WallTime> {
    let unix_ms = report.completed_unix_ms.saturating_add(allowed_delay_ms(report));
    (report.every_ms > 0).then(|| WallTime::from_unix_ms(unix_ms))
}

fn allowed_delay_ms(report: &BackupReport) -> u64 {
    report.every_ms.saturating_mul(LATE_INTERVALS_MAX).saturating_add(LATE_MS_MAX)
}

fn has_never_worked(report: &BackupReport) -> bool {
    report.completed_unix_ms == 0 && !report.fault.is_empty()
}

/// A writer that has just started and fails knows neither its last success nor the last verdict.
fn carry_over(previous: &BackupReport, report: &mut BackupReport) {
    if has_never_worked(report) && report.problems.is_empty() {
        report.problems.clone_from(&previous.problems);
        report.awaited_leases.clone_from(&previous.awaited_leases);
    }
    if report.completed_unix_ms == 0 {
        report.completed_unix_ms = previous.completed_unix_ms;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    /// Records a successful run of a continuous writer, and returns the locations, the worst first.
    fn complete_run(
        reports: &BackupReports,
        location: &str,
        owner: BackupOwner,
        unix_ms: u64,
    ) -> Vec<String> {
        let location = location.to_owned();
        let now = WallTime::from_unix_ms(unix_ms);
        let report =
            BackupReport { location, completed_unix_ms: unix_ms, every_ms: 1_000, ..BackupReport::default() };
        reports.record(report, owner, now);
        reports.worst_first(now).iter().map(|report| report.location.clone()).collect()
    }

    #[test]
    fn a_location_whose_writer_has_stopped_is_the_worst_until_it_is_retired() {
        let reports = BackupReports::default();
        let owner = BackupOwner::Administrator;
        complete_run(&reports, "offsite", owner, 1);
        assert_eq!(complete_run(&reports, "local", owner, 2), ["local", "offsite"]);
        assert_eq!(complete_run(&reports, "local", owner, 100 * DAY_MS), ["offsite", "local"]);
        assert!(reports.retire("offsite/").is_some());
        assert_eq!(complete_run(&reports, "local", owner, 100 * DAY_MS), ["local"]);
    }

    #[test]
    fn a_nightly_backup_becomes_overdue_across_restarts_and_a_single_copy_never() {
        let directory = tempfile::tempdir().unwrap();
        let run_once = |location: &str, unix_ms: u64| {
            let reports = BackupReports::load(directory.path());
            let report = BackupReport {
                location: location.to_owned(),
                completed_unix_ms: unix_ms,
                ..BackupReport::default()
            };
            reports.record(report, BackupOwner::Administrator, WallTime::from_unix_ms(unix_ms));
            assert!(reports.needs_saving());
            reports.save().unwrap();
        };
        run_once("nightly", DAY_MS);
        run_once("nightly", 2 * DAY_MS);
        for copy in 0..LOCATIONS_MAX {
            run_once(&format!("usb-{copy}"), 40 * DAY_MS);
        }
        let reports = BackupReports::load(directory.path()).worst_first(WallTime::from_unix_ms(50 * DAY_MS));
        let overdue: Vec<_> = reports.iter().filter(|report| backup_overdue_at(report).is_some()).collect();
        assert!(
            matches!(overdue[..], [only] if only.location == "nightly" && only.every_ms == DAY_MS),
            "{reports:?}"
        );
    }

    #[test]
    fn a_writer_that_stops_during_its_first_run_is_a_fault() {
        let reports = BackupReports::default();
        let report = BackupReport { every_ms: 1_000, ..BackupReport::default() };
        reports.record(report, BackupOwner::Administrator, WallTime::from_unix_ms(1));
        let has_fault =
            |unix_ms: u64| !reports.worst_first(WallTime::from_unix_ms(unix_ms))[0].fault.is_empty();
        assert_eq!([LATE_MS_MAX, DAY_MS].map(has_fault), [false, true]);
    }

    #[test]
    fn a_backup_keeps_its_age_when_the_clock_is_set_back() {
        let reports = BackupReports::default();
        let now_unix_ms = 1_000_000_000;
        complete_run(&reports, "offsite", BackupOwner::Administrator, 2 * now_unix_ms);
        let completed_unix_ms = reports.worst_first(WallTime::from_unix_ms(now_unix_ms))[0].completed_unix_ms;
        assert!((now_unix_ms - LATE_MS_MAX..=now_unix_ms).contains(&completed_unix_ms));
    }

    #[test]
    fn the_operator_sees_only_the_latest_location_of_its_own_writer() {
        let reports = BackupReports::default();
        complete_run(&reports, "old", BackupOwner::Operator, 1);
        complete_run(&reports, "new", BackupOwner::Operator, 2);
        assert_eq!(complete_run(&reports, "copy", BackupOwner::Administrator, 3), ["copy", "new"]);
        assert_eq!(reports.of_operator().unwrap().location, "new");
    }
}
