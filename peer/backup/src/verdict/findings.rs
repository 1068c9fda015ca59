//! The verdict on a backup, and the losses in it that an administrator can accept.

use std::fmt::Display;

use serde::Serialize;
use sorcha_proto::v1::{BackupFinding, BackupReport};

use crate::catalog::Stretch;
use crate::names::PackName;

/// Problems, and warnings, that a report holds (`backup.proto`).
const FINDINGS_REPORTED_MAX: usize = 20;
/// Objects with erased bodies that a report names (`backup.proto`).
const OBJECTS_REPORTED_MAX: usize = 100;
/// The kind of problem that an object with erased bodies has.
pub(super) const ERASURE_OVERDUE: &str = "erasure-overdue";

/// What the judge says about a backup. `backup verify` prints it.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Verdict {
    pub(crate) series: Vec<SeriesSummary>,
    /// Why the backup is not whole.
    pub(crate) problems: Vec<BackupFinding>,
    /// What deserves attention, although a restore would lack nothing.
    pub(crate) warnings: Vec<BackupFinding>,
    /// What needs no action.
    pub(crate) notes: Vec<BackupFinding>,
    /// The problems that `backup accept-loss` can end.
    #[serde(skip)]
    pub(crate) losses: Vec<Loss>,
    /// The number of erasures that wait for their delay, or whose bodies are overdue.
    #[serde(skip)]
    pub(super) pending_erasures: u64,
    /// The paths of the objects that keep erased bodies only because they are locked.
    #[serde(skip)]
    pub(super) locked_objects: Vec<String>,
    #[serde(skip)]
    pub(super) has_key: bool,
}

/// What one series can restore.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SeriesSummary {
    pub(crate) name: String,
    pub(crate) peer: String,
    pub(crate) transactions: u64,
    pub(crate) bytes: u64,
    pub(crate) registers: usize,
    pub(crate) erasures: usize,
    pub(crate) cursors: usize,
    /// 0: it has no checkpoint.
    pub(crate) changed_unix_ms: u64,
}

/// A problem that an administrator can accept.
#[derive(Debug)]
pub(crate) struct Loss {
    pub(crate) finding: BackupFinding,
    /// The index, in the evidence, of the series that records the acceptance.
    pub(crate) series: usize,
    pub(crate) part: LostPart,
}

/// What a loss concerns.
#[derive(Debug)]
pub(crate) enum LostPart {
    Positions(Stretch),
    DamagedPack(PackName),
    /// The ids of the entries.
    JournalEntries(Vec<u64>),
    /// The name of the series.
    Series(String),
    /// The paths of objects that were added to an encrypted backup without encryption.
    Encryption(Vec<String>),
    /// Words for the journal, and the `accepted_items` of `backup.proto`.
    Items(String, Vec<u64>),
    /// Words that identify the loss, such as "checkpoint 17". It counts as accepted once the journal has
    /// them.
    Described(String),
}

impl Verdict {
    /// Whether the backup has no problem.
    pub(crate) fn is_whole(&self) -> bool {
        self.problems.is_empty()
    }

    /// Sets the fields of a writer's report that the verdict decides.
    pub(crate) fn fill_report(&self, report: &mut BackupReport) {
        report.problems = self.problems.iter().take(FINDINGS_REPORTED_MAX).cloned().collect();
        report.warnings = self.warnings.iter().take(FINDINGS_REPORTED_MAX).cloned().collect();
        let overdue = self.problems.iter().filter(|problem| problem.kind == ERASURE_OVERDUE);
        let paths = overdue.map(|problem| &problem.path).chain(&self.locked_objects);
        report.locked_objects = paths.take(OBJECTS_REPORTED_MAX).cloned().collect();
        report.pending_erasures = self.pending_erasures;
        report.encrypted = self.has_key;
    }
}

/// `message` is the rest of a sentence about `path`.
pub(crate) fn finding(
    kind: &str,
    path: impl Display,
    message: impl Into<String>,
    advice: &str,
) -> BackupFinding {
    BackupFinding {
        kind: kind.to_owned(),
        path: path.to_string(),
        message: message.into(),
        advice: advice.to_owned(),
    }
}

/// A finding with its advice, as one line. The caller escapes it for a terminal.
pub(crate) fn describe_finding(finding: &BackupFinding) -> String {
    let BackupFinding { path, message, advice, .. } = finding;
    if advice.is_empty() { format!("{path} {message}") } else { format!("{path} {message}. {advice}") }
}
