//! Fills in the problems of a report for another peer, and sanitizes the reports that other peers send.
//!
//! A `v1::Report` describes problems in two forms. The field `problem` is a single message about the
//! reporting peer. The *list* is the field `problems`, together with `mutes` and `health`. An empty `health`
//! means that the list is unknown, and not that the peer has no problems.
//!
//! A peer of the same trust domain gets both forms. A partner's peer gets only the single message.

use prost::Message as _;
use sorcha_peer_net::transport::printable;
use sorcha_problems::{Code, Problem, accept_reported, health, public_forms};
use sorcha_proto::v1;

/// The most problems in one report, and their greatest encoded size, which is a quarter of a frame. The least
/// urgent problems are left out. `PROBLEMS_MAX` also limits the mutes of a received report.
const PROBLEMS_MAX: usize = 32;
const PROBLEM_BYTES_MAX: usize = 16 * 1024;

/// The problems whose message a partner may see, because they explain why the reporting peer does not
/// exchange transactions.
const SHOWN_TO_PARTNERS: [Code; 5] = [
    Code::StoreRefuses,
    Code::DuplicateIdentity,
    Code::ClockWrong,
    Code::CertificateInvalid,
    Code::CertificateEnds,
];

/// Builds a report of this peer's `problems` for a peer of the same trust domain. `name` is this peer's name.
/// Only `problem`, `problems` and `health` are set; the caller fills in the other fields.
pub(super) fn report_problems(problems: &[Problem], name: &str) -> v1::Report {
    // Hides the details of private problems, and sorts the most urgent problem first.
    let public = public_forms(problems, name);
    // The list also has problems with other subjects, such as a peer that is away. The single message is that
    // of the most urgent unmuted problem whose subject is this peer.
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

/// Removes the list from a report, and keeps the single message. The receiver treats the list as unknown.
pub(super) fn remove_list(report: v1::Report) -> v1::Report {
    v1::Report { problems: Vec::new(), mutes: Vec::new(), health: String::new(), ..report }
}

/// Reduces a report to what a partner's peer may see: neither the list nor the spare paths. The report may be
/// this peer's own, or one that it forwards.
///
/// The single message becomes that of the first problem in the list that is about the reporting peer and has
/// a code in `SHOWN_TO_PARTNERS`. If there is no such problem, the message becomes empty. A report without a
/// list keeps its message.
pub(super) fn restrict_to_partner(mut report: v1::Report) -> v1::Report {
    if !report.health.is_empty() {
        let is_shown = |problem: &&v1::Problem| {
            // `seen_by` names the reporting peer.
            let is_about_reporter = problem.seen_by.contains(&problem.subject);
            is_about_reporter && SHOWN_TO_PARTNERS.iter().any(|code| problem.code == code.as_str())
        };
        report.problem = report.problems.iter().find(is_shown).map_or_default(|it| it.message.clone());
    }
    report.spare_paths = None;
    remove_list(report)
}

/// Makes a report from the remote peer `name` safe to show to an administrator. Limits the length of the list
/// and of each text, and replaces control characters.
pub(super) fn sanitize(report: &mut v1::Report, name: &str) {
    report.problem = printable(&report.problem);
    report.admin_address = printable(&report.admin_address);
    report.problems.truncate(PROBLEMS_MAX);
    report.mutes.truncate(PROBLEMS_MAX);
    for problem in &mut report.problems {
        for text in [&mut problem.code, &mut problem.subject, &mut problem.message, &mut problem.next_step] {
            *text = printable(text);
        }
        // The administrator may run the command that a problem suggests. So a command that is not known to be
        // harmless is replaced by `sorcha-peer status`.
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
