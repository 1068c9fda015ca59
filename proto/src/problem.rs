//! Converts problems to protobuf and back.

use sorcha_problems::{Command, OwnerView, Problem, Severity};

use crate::v1;

impl From<Problem> for v1::Problem {
    fn from(problem: Problem) -> Self {
        Self {
            code: problem.code,
            severity: problem.severity.as_str().to_owned(),
            subject: problem.subject,
            since_unix_ms: problem.since_unix_ms,
            message: problem.message,
            next_step: problem.next_step,
            command: problem.command.as_ref().map_or_default(Command::to_string),
            seen_by: problem.seen_by,
            muted_until_unix_ms: problem.muted_until_unix_ms,
            private: problem.private,
        }
    }
}

/// A severity of a later version counts as a warning. The texts are not checked.
impl From<v1::Problem> for Problem {
    fn from(problem: v1::Problem) -> Self {
        Self {
            code: problem.code,
            severity: Severity::parse(&problem.severity).unwrap_or(Severity::Warning),
            subject: problem.subject,
            since_unix_ms: problem.since_unix_ms,
            message: problem.message,
            next_step: problem.next_step,
            command: Command::parse(&problem.command),
            seen_by: problem.seen_by,
            muted_until_unix_ms: problem.muted_until_unix_ms,
            private: problem.private,
            owner_view: OwnerView::Nothing,
        }
    }
}
