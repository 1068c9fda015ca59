//! Converts problems to and from the entries of `status.problems`.

use k8s_openapi::jiff::Timestamp;
use sorcha_crds::ProblemStatus;
use sorcha_problems::{Command, Problem, Severity};

/// `reportedBy` of the operator's own problems. No peer may have this name.
pub(super) const OPERATOR: &str = "operator";
/// The limits of the CRD for the number of entries and for each text.
const ENTRIES_MAX: usize = 32;
const TEXT_CHARACTERS_MAX: usize = 1024;

/// An entry of `before` keeps its time. It stays as it is if only a number in a peer's sentence has changed,
/// because every change costs a write to the API server.
pub(super) fn to_entries(
    problems: &[Problem],
    before: &[ProblemStatus],
    now_unix_ms: i64,
) -> Vec<ProblemStatus> {
    let entries = problems.iter().take(ENTRIES_MAX).map(|problem| {
        let mut entry = to_entry(problem, now_unix_ms);
        if let Some(old) = before.iter().find(|old| old.code == entry.code && old.subject == entry.subject) {
            entry.since.clone_from(&old.since);
            if entry.reported_by != OPERATOR && without_numbers(old) == without_numbers(&entry) {
                entry.clone_from(old);
            }
        }
        entry
    });
    entries.collect()
}

fn without_numbers(entry: &ProblemStatus) -> ProblemStatus {
    let letters = |text: &str| text.chars().filter(|letter| letter.is_alphabetic()).collect::<String>();
    ProblemStatus { message: letters(&entry.message), next_step: letters(&entry.next_step), ..entry.clone() }
}

fn to_entry(problem: &Problem, now_unix_ms: i64) -> ProblemStatus {
    let text = |text: &str| text.chars().take(TEXT_CHARACTERS_MAX).collect::<String>();
    let time = |unix_ms: u64| {
        let second = Timestamp::from_second((unix_ms / 1000) as i64).ok()?;
        (unix_ms > 0).then(|| second.to_string())
    };
    ProblemStatus {
        code: text(&problem.code),
        severity: problem.severity.as_str().to_owned(),
        subject: text(&problem.subject),
        since: time(problem.since_unix_ms).or_else(|| time(now_unix_ms as u64)),
        message: text(&problem.message),
        next_step: text(&problem.next_step),
        command: text(&problem.command_line()),
        reported_by: text(problem.seen_by.first().map_or(OPERATOR, String::as_str)),
        muted_until: time(problem.muted_until_unix_ms),
    }
}

pub(super) fn from_entry(entry: &ProblemStatus) -> Problem {
    let ProblemStatus {
        code,
        severity,
        subject,
        since,
        message,
        next_step,
        command,
        reported_by,
        muted_until,
    } = entry.clone();
    let unix_ms = |time: Option<String>| {
        time.and_then(|time| time.parse::<Timestamp>().ok()).map_or(0, |time| time.as_millisecond() as u64)
    };
    Problem {
        code,
        severity: Severity::parse(&severity).unwrap_or_default(),
        subject,
        since_unix_ms: unix_ms(since),
        message,
        next_step,
        command: Command::parse(&command),
        seen_by: vec![reported_by],
        muted_until_unix_ms: unix_ms(muted_until),
        ..Problem::default()
    }
}
