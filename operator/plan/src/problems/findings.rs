//! When the operator's own findings appear in the list of problems.

use std::time::Duration;

use sorcha_problems::{Code, Problem};

use crate::model::registers::RegistersState;

/// A change that usually finishes by itself becomes a problem after this time (a guess: a load balancer takes
/// a few minutes).
pub const SLOW_CHANGE: Duration = Duration::from_secs(15 * 60);

/// The problem of the registers in the manifest, and how long it must last before it is shown.
pub fn describe_registers(state: &RegistersState) -> Option<(Problem, Duration)> {
    let (gravest, facts) = state.problems.iter().min()?;
    let problem = gravest.to_finding(facts, state.is_local).to_problem()?;
    Some((problem, if gravest.is_passing() { SLOW_CHANGE } else { Duration::ZERO }))
}

/// Whether a problem of the operator only repeats one that a peer has reported. The peer knows its subject
/// and next step better.
pub(super) fn repeats(own: &Problem, reported: &Problem) -> bool {
    match Code::parse(&own.code) {
        Some(Code::StoreRefuses) => reported.code == own.code && reported.subject == own.subject,
        Some(Code::DuplicateIdentity | Code::CertificateEnds) => reported.code == own.code,
        Some(Code::RegisterSingleHolder) => reported.code == own.code || reported.is(Code::LocalProblem),
        _ => false,
    }
}
