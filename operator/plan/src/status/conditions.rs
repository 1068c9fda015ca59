//! Conditions by the conventions of Kubernetes: the last transition time changes only with the status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use crate::model::finding::Finding;

/// Longest message of a condition, in bytes. Kubernetes allows 32,768, which is too long to read.
const MESSAGE_BYTES_MAX: usize = 4096;

pub(super) struct Verdict {
    status: &'static str,
    reason: String,
    message: String,
    /// The cause, for a condition whose findings do not go to `Degraded`.
    pub(super) finding: Option<Finding>,
}

impl Verdict {
    pub(super) fn with_finding(self, finding: Finding) -> Self {
        Self { finding: Some(finding), ..self }
    }

    pub(super) fn is_true(&self) -> bool {
        self.status == "True"
    }
}

pub(super) fn yes(reason: &str, message: impl Into<String>) -> Verdict {
    Verdict { status: "True", reason: reason.to_owned(), message: message.into(), finding: None }
}

pub(super) fn no(reason: &str, message: impl Into<String>) -> Verdict {
    Verdict { status: "False", ..yes(reason, message) }
}

pub(super) fn unknown(reason: &str, message: impl Into<String>) -> Verdict {
    Verdict { status: "Unknown", ..yes(reason, message) }
}

pub(super) fn no_because(finding: Finding) -> Verdict {
    no(finding.reason.as_str(), finding.message()).with_finding(finding)
}

pub(super) fn unknown_because(finding: Finding) -> Verdict {
    Verdict { status: "Unknown", ..no_because(finding) }
}

/// Builds a condition from each type and verdict. A condition whose status is the same in `before` keeps its
/// transition time.
pub(super) fn build(
    verdicts: Vec<(&str, Verdict)>,
    before: &[Condition],
    generation: Option<i64>,
    now_unix_ms: i64,
) -> Vec<Condition> {
    // Conditions have whole seconds.
    let now = Timestamp::from_second(now_unix_ms.div_euclid(1000)).unwrap_or(Timestamp::UNIX_EPOCH);
    let conditions = verdicts.into_iter().map(|(type_, Verdict { status, reason, mut message, .. })| {
        let same = before.iter().find(|old| old.type_ == type_ && old.status == status);
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Condition {
            type_: type_.to_owned(),
            status: status.to_owned(),
            reason,
            message,
            observed_generation: generation,
            last_transition_time: same.map_or(Time(now), |condition| condition.last_transition_time.clone()),
        }
    });
    conditions.collect()
}
