//! Decides what a report tells a remote peer about this peer's problems, and makes received reports safe to
//! show.
//!
//! A `v1::Report` carries problems twice:
//!
//! | part | fields | content | sent to |
//! |---|---|---|---|
//! | headline | `problem` | the message of one problem of the reporting peer itself | all peers |
//! | problem list | `problems`, `mutes`, `health` | all problems that the reporting peer sees | peers of the same trust domain |
//!
//! For example, if berlin's clock is wrong and berlin sees that paris is away, berlin's list has both
//! problems, and its headline is about the clock.

use prost::Message as _;
use sorcha_peer_net::transport::printable;
use sorcha_problems::{Code, Problem, accept_reported, health};
use sorcha_proto::v1;

/// The most problems in a report; the least urgent are left out. Also limits the mutes of a received report.
const PROBLEMS_MAX: usize = 32;
/// The greatest encoded size of all problems in a report: a quarter of a frame.
const PROBLEM_BYTES_MAX: usize = 16 * 1024;

/// The only problems that can be the headline for a partner. They explain why the reporting peer exchanges no
/// transactions.
const SHOWN_TO_PARTNERS: [Code; 5] = [
    Code::StoreRefuses,
    Code::DuplicateIdentity,
    Code::ClockWrong,
    Code::CertificateInvalid,
    Code::CertificateEnds,
];

/// The problems that a peer also reports about other peers, or about the whole network.
const SEEN_AT_OTHERS: [Code; 7] = [
    Code::PeerAway,
    Code::PeerTooOld,
    Code::PeerBanned,
    Code::ClockWrong,
    Code::AuthorityEnds,
    Code::TooFewIssuers,
    Code::RemovalUnfinished,
];

/// Whether the cause of a problem is at the peer `reporter`. Otherwise many peers report the same problem.
pub fn is_of_reporter(problem: &v1::Problem, reporter: &str) -> bool {
    problem.subject == reporter || SEEN_AT_OTHERS.iter().all(|code| problem.code != code.as_str())
}

/// A report with the headline, `problems` and `health` of this peer. The caller fills in the other fields.
/// `shown`: the problems as the reader of the report may see them, the most urgent first.
pub(super) fn report_problems(shown: Vec<Problem>, own_name: &str) -> v1::Report {
    let headline = shown.iter().find(|problem| problem.subject == own_name && !problem.is_muted());
    v1::Report {
        problem: headline.map_or_default(|problem| printable(&problem.message)),
        health: health(&shown).to_owned(),
        problems: take_fitting(shown),
        ..v1::Report::default()
    }
}

/// Reduces this peer's report to `ReportForm::Brief`. Its size then does not grow with the number of peers
/// that are away.
pub(super) fn abridge(report: v1::Report, own_name: &str) -> v1::Report {
    let own = report.problems.into_iter().filter(|problem| is_of_reporter(problem, own_name));
    let problems = own.map(|v1::Problem { code, severity, subject, muted_until_unix_ms, .. }| v1::Problem {
        code,
        severity,
        subject,
        muted_until_unix_ms,
        ..v1::Problem::default()
    });
    v1::Report {
        problems: problems.collect(),
        problem: String::new(),
        mutes: Vec::new(),
        admin_address: String::new(),
        root_digests: Vec::new(),
        spare_paths: None,
        ..report
    }
}

/// The first problems, as many as fit into a report.
fn take_fitting(problems: Vec<Problem>) -> Vec<v1::Problem> {
    let mut bytes = 0;
    let fits = |problem: &v1::Problem| {
        bytes += problem.encoded_len();
        bytes <= PROBLEM_BYTES_MAX
    };
    problems.into_iter().take(PROBLEMS_MAX).map(v1::Problem::from).take_while(fits).collect()
}

/// Tells a report without a list from a report whose list is empty: only the second has a `health`.
pub(super) fn has_problem_list(report: &v1::Report) -> bool {
    !report.health.is_empty()
}

/// Keeps the headline.
pub(super) fn remove_problem_list(report: v1::Report) -> v1::Report {
    v1::Report { problems: Vec::new(), mutes: Vec::new(), health: String::new(), ..report }
}

/// Reduces a report, this peer's own or a forwarded one, to what a partner's peer may see.
pub(super) fn restrict_to_partner(mut report: v1::Report) -> v1::Report {
    // Without a list there is no other headline to choose from.
    if has_problem_list(&report) {
        let headline = report.problems.iter().find(|problem| is_shown_to_partners(problem));
        report.problem = headline.map_or_default(|problem| problem.message.clone());
    }
    remove_problem_list(v1::Report {
        spare_paths: None,
        undelivered: None,
        disk_size_bytes: 0,
        disk_free_bytes: 0,
        registers: Vec::new(),
        ..report
    })
}

fn is_shown_to_partners(problem: &v1::Problem) -> bool {
    // In a report, `seen_by` has the name of the reporting peer.
    let is_about_reporter = problem.seen_by.contains(&problem.subject);
    is_about_reporter && SHOWN_TO_PARTNERS.iter().any(|code| problem.code == code.as_str())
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
    use sorcha_problems::{Command, Program, public_forms};

    use super::*;

    #[test]
    fn a_report_names_no_private_register_and_a_partner_gets_no_list() {
        let mut problems = vec![
            Problem::new(Code::PeerAway, "paris", "paris is away."),
            Problem::new(Code::RegisterSingleHolder, "acme/salaries", "acme/salaries has one copy.")
                .private_if(true),
        ];
        let report = report_problems(public_forms(&problems, "berlin"), "berlin");
        let report = v1::Report { undelivered: Some(1), disk_size_bytes: 9, disk_free_bytes: 5, ..report };
        assert_eq!(report.problems.len(), 2);
        assert!(!format!("{report:?}").contains("salaries"), "{report:?}");
        assert_eq!(restrict_to_partner(report), v1::Report::default());

        for (subject, message) in [("athens", "Another clock is wrong."), ("berlin", "The clock is wrong.")] {
            problems.push(Problem {
                seen_by: vec!["berlin".to_owned()],
                ..Problem::new(Code::ClockWrong, subject, message)
            });
        }
        assert_eq!(restrict_to_partner(report_problems(problems, "berlin")).problem, "The clock is wrong.");
    }

    #[test]
    fn a_brief_report_stays_small_however_many_peers_are_away() {
        let mut problems = vec![Problem::new(Code::CursorStuck, "prices", "prices cannot advance.")];
        problems.extend((0..64).map(|shop| Problem::peer_away(format!("shop-{shop}"), "It is away.")));
        let brief = abridge(report_problems(problems, "berlin"), "berlin");
        assert!(brief.problems.len() == 1 && brief.encoded_len() < 50, "{brief:?}");
    }

    #[test]
    fn long_problems_do_not_overfill_a_frame() {
        let problems = vec![Problem::new(Code::CursorParked, "billing", "a".repeat(5_000)); 100];
        assert_eq!(report_problems(problems, "berlin").problems.len(), 3);
    }

    #[test]
    fn reported_texts_lose_control_characters_and_harmful_commands() {
        let problem = Problem::new(Code::ClockWrong, "paris", "a\u{1b}b")
            .with_command("Run:", Command::new(Program::Other, ["sudo", "sorcha-peer", "remove", "office"]));
        let mut report = report_problems(vec![problem], "paris");
        sanitize(&mut report, "paris");
        let shown = &report.problems[0];
        assert_eq!((shown.message.as_str(), shown.command.as_str()), ("a b", "sorcha-peer status"));
        assert_eq!(shown.seen_by, ["paris"]);
    }
}
