//! Decides which problems go into a report for another peer, and cleans those that other peers report.

use prost::Message as _;
use sorcha_peer_net::transport::printable;
use sorcha_problems::{Code, Problem, accept_reported, health, public_forms};
use sorcha_proto::v1;

/// Problems in one report, and their bytes: a quarter of a frame. The least urgent ones are left out.
const PROBLEMS_MAX: usize = 32;
const PROBLEM_BYTES_MAX: usize = 16 * 1024;

/// The problems that explain to a partner why this peer does not exchange transactions.
const SHOWN_TO_PARTNERS: [Code; 5] = [
    Code::StoreRefuses,
    Code::DuplicateIdentity,
    Code::ClockWrong,
    Code::CertificateInvalid,
    Code::CertificateEnds,
];

/// A report that has only the problems of the peer `name`, for a peer of its own trust domain.
pub(super) fn report_problems(problems: &[Problem], name: &str) -> v1::Report {
    let public = public_forms(problems, name);
    let own = public.iter().find(|problem| problem.subject == name && !problem.is_muted());
    let problem = own.map_or_default(|problem| printable(&problem.message));
    let mut bytes = 0;
    let fitting = public.into_iter().take(PROBLEMS_MAX).map(v1::Problem::from).take_while(|problem| {
        bytes += problem.encoded_len();
        bytes <= PROBLEM_BYTES_MAX
    });
    v1::Report {
        problem,
        problems: fitting.collect(),
        health: health(problems).to_owned(),
        ..v1::Report::default()
    }
}

/// Removes the list of problems, which the receiver then treats as unknown.
pub(super) fn remove_list(report: v1::Report) -> v1::Report {
    v1::Report { problems: Vec::new(), mutes: Vec::new(), health: String::new(), ..report }
}

/// Reduces a report to what a peer of another trust domain may see.
pub(super) fn restrict_to_partner(mut report: v1::Report) -> v1::Report {
    if !report.health.is_empty() {
        let is_shown = |problem: &&v1::Problem| {
            let is_about_reporter = problem.seen_by.contains(&problem.subject);
            is_about_reporter && SHOWN_TO_PARTNERS.iter().any(|code| problem.code == code.as_str())
        };
        report.problem = report.problems.iter().find(is_shown).map_or_default(|it| it.message.clone());
    }
    report.spare_paths = None;
    remove_list(report)
}

/// Makes the texts in the report of the peer `name` safe to show.
pub(super) fn sanitize(report: &mut v1::Report, name: &str) {
    report.problem = printable(&report.problem);
    report.admin_address = printable(&report.admin_address);
    report.problems.truncate(PROBLEMS_MAX);
    report.mutes.truncate(PROBLEMS_MAX);
    for problem in &mut report.problems {
        for text in [&mut problem.code, &mut problem.subject, &mut problem.message, &mut problem.next_step] {
            *text = printable(text);
        }
        *problem = accept_reported(std::mem::take(problem).into(), name).into();
    }
}

#[cfg(test)]
mod tests {
    use sorcha_problems::{Command, Program};

    use super::*;

    #[test]
    fn a_report_names_no_private_register_and_a_partner_gets_no_list() {
        let mut problems = vec![
            Problem::new(Code::PeerAway, "paris", "paris is away."),
            Problem::new(Code::RegisterSingleHolder, "acme/salaries", "acme/salaries has one copy.")
                .private_if(true),
        ];
        let report = report_problems(&problems, "berlin");
        assert_eq!(report.problems.len(), 2);
        assert!(!format!("{report:?}").contains("salaries"), "{report:?}");
        assert_eq!(restrict_to_partner(report), v1::Report::default());

        for (subject, message) in [("athens", "Another clock is wrong."), ("berlin", "The clock is wrong.")] {
            problems.push(Problem {
                seen_by: vec!["berlin".to_owned()],
                ..Problem::new(Code::ClockWrong, subject, message)
            });
        }
        assert_eq!(restrict_to_partner(report_problems(&problems, "berlin")).problem, "The clock is wrong.");
    }

    #[test]
    fn long_problems_do_not_overfill_a_frame() {
        let problems = vec![Problem::new(Code::CursorParked, "billing", "a".repeat(5_000)); 100];
        assert_eq!(report_problems(&problems, "berlin").problems.len(), 3);
    }

    #[test]
    fn reported_texts_lose_control_characters_and_harmful_commands() {
        let problem = Problem::new(Code::ClockWrong, "paris", "a\u{1b}b")
            .with_command("Run:", Command::new(Program::Other, ["sudo", "sorcha-peer", "remove", "office"]));
        let mut report = report_problems(&[problem], "paris");
        sanitize(&mut report, "paris");
        let shown = &report.problems[0];
        assert_eq!((shown.message.as_str(), shown.command.as_str()), ("a b", "sorcha-peer status"));
        assert_eq!(shown.seen_by, ["paris"]);
    }
}
