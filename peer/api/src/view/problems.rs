//! Converts the list of problems for each kind of caller.

use sorcha_problems::{Code, Problem, health, public_forms};
use sorcha_proto::v1;

/// Problems in the report to the operator (`operate.proto`).
const OPERATOR_PROBLEMS_MAX: usize = 32;

/// All details, for an administrator of this peer.
pub(crate) fn for_administrator(problems: &[Problem]) -> v1::Problems {
    v1::Problems {
        health: health(problems).to_owned(),
        problems: problems.iter().cloned().map(v1::Problem::from).collect(),
        ..v1::Problems::default()
    }
}

/// The most urgent problems of the peer `name`, without the details of private ones.
pub(crate) fn for_operator(problems: &[Problem], name: &str) -> v1::Problems {
    let mut public = public_forms(problems, name);
    public.truncate(OPERATOR_PROBLEMS_MAX);
    for_administrator(&public)
}

/// Only the kinds of problems that the peer `name` has. Subjects and counts would tell one application about
/// the others.
pub(crate) fn for_restricted_caller(problems: &[Problem], name: &str) -> v1::Problems {
    let generalise = |problem: &Problem| {
        let code = Code::parse(&problem.code)?;
        let general = Problem::new(code, name, code.description())
            .with_step("To see the details, send the token of listen.tokenFile.");
        Some(Problem {
            severity: problem.severity,
            muted_until_unix_ms: problem.muted_until_unix_ms,
            ..general
        })
    };
    let mut kinds: Vec<Problem> = public_forms(problems, name).iter().filter_map(generalise).collect();
    kinds.dedup();
    for_administrator(&kinds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_administrator_sees_every_name() {
        let problems = [
            Problem::new(Code::CursorParked, "billing", "billing has parked one."),
            Problem::new(Code::CursorParked, "shop", "shop has parked one."),
            Problem::new(Code::RegisterSingleHolder, "salaries", "salaries has one copy.").private_if(true),
        ];
        let describe = |list: v1::Problems| {
            (list.problems.len(), ["billing", "salaries"].map(|name| format!("{list:?}").contains(name)))
        };
        assert_eq!(describe(for_administrator(&problems)), (3, [true, true]));
        assert_eq!(describe(for_operator(&problems, "berlin")), (3, [true, false]));
        assert_eq!(describe(for_restricted_caller(&problems, "berlin")), (2, [false, false]));
    }
}
