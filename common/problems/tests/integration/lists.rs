//! Merging, hiding and summarising lists of problems.

use sorcha_problems::{Code, Problem, SEEN_BY_MAX, merge, public_forms, summary};

fn seen(code: Code, subject: &str, by: &str) -> Problem {
    Problem { seen_by: vec![by.to_owned()], ..Problem::new(code, subject, format!("{by} says so.")) }
}

fn muted(problem: Problem) -> Problem {
    Problem { muted_until_unix_ms: 9, ..problem }
}

#[test]
fn peers_that_see_the_same_cause_give_one_problem() {
    let away = |by| seen(Code::PeerAway, "paris", by);
    let merged = merge([[away("berlin").since(7)], [muted(away("rome"))], [away("oslo").since(5)]]);
    let seen_by = ["berlin", "rome", "oslo"].map(str::to_owned).to_vec();
    assert_eq!(merged, [Problem { seen_by, ..muted(away("berlin").since(5)) }]);
    let many = merge((0..100).map(|number| [seen(Code::PeerAway, "paris", &format!("peer-{number}"))]));
    assert_eq!(many[0].seen_by.len(), SEEN_BY_MAX);
}

#[test]
fn the_most_severe_report_gives_the_sentences() {
    let clock = |by| seen(Code::ClockWrong, "paris", by);
    let merged = merge([[clock("berlin")], [clock("paris").error_if(true)]]);
    assert_eq!((merged[0].message.as_str(), merged[0].command_peer()), ("paris says so.", Some("paris")));
}

#[test]
fn a_cause_hides_its_effects_on_the_same_subject_only() {
    let other = seen(Code::PeerAway, "rome", "berlin");
    let mut reported = vec![other.clone()];
    for code in [Code::PeerAway, Code::NoLinks, Code::CertificateInvalid, Code::PeerRemoved] {
        let cause = seen(code, "paris", "paris");
        reported.push(cause.clone());
        assert_eq!(merge([reported.clone()]), [cause, other.clone()]);
    }
}

#[test]
fn a_code_of_a_later_version_is_kept() {
    let unknown = Problem { code: "Later".to_owned(), ..Problem::default() };
    assert_eq!(merge([[unknown.clone()]]), [unknown]);
}

#[test]
fn other_peers_learn_only_that_there_is_a_private_problem() {
    let private = |code, register| seen(code, register, "paris").private_if(true);
    let one = public_forms(&[private(Code::RegisterSingleHolder, "acme/wages").since(5)], "paris");
    let others = [private(Code::RegisterConflict, "acme/a"), muted(private(Code::CursorParked, "b"))];
    assert_eq!(public_forms(&others, "paris"), one);
    assert!(one.len() == 1 && one[0].is(Code::LocalProblem));
    assert!(public_forms(&[], "paris").is_empty());
}

#[test]
fn only_an_error_that_is_not_muted_means_failing() {
    let warning = seen(Code::PeerAway, "a", "b");
    let error = seen(Code::StoreRefuses, "b", "b");
    assert_eq!(summary(&[]), "working");
    assert_eq!(summary(&[warning.clone(), error.clone()]), "failing, 2 problems");
    assert_eq!(summary(&[warning, muted(error)]), "working, 1 problem, 1 muted");
}
