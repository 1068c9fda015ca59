//! The codes and their runbooks agree.

use sorcha_problems::Code;
use sorcha_problems::wording::count;

const RUNBOOKS: &str = include_str!("../../../../docs/runbooks.md");

#[test]
fn every_code_has_a_runbook_that_says_when_it_appears() {
    let tags = RUNBOOKS.split("<a id=\"").skip(1).filter_map(|rest| rest.split_once('"'));
    // The anchors of alerts start with "sorcha".
    let mut anchors: Vec<&str> = tags.map(|(id, _)| id).filter(|id| !id.starts_with("sorcha")).collect();
    for code in Code::ALL {
        let anchor = code.as_str().to_lowercase();
        let mark = format!("<a id=\"{anchor}\"></a>`{code}`");
        assert_eq!(RUNBOOKS.matches(mark.as_str()).count(), 1, "{code} needs exactly one runbook");
        let mut sections = RUNBOOKS.split("\n### ").skip(1);
        let runbook = sections.find(|section| section.contains(mark.as_str())).unwrap_or_default();
        let appears = match code.appears_after().as_secs() {
            0 => format!("{mark} appears at once"),
            seconds @ 1..60 => format!("{mark} appears after {}", count(seconds, "second")),
            seconds => format!("{mark} appears after {}", count(seconds / 60, "minute")),
        };
        assert!(runbook.contains(appears.as_str()), "the runbook of {code} lacks '{appears}'");
        let (meaning, fix) = runbook.split_once("**Fix**").unwrap_or_default();
        assert!(!fix.trim().is_empty(), "the runbook of {code} lacks '**Fix**'");
        assert!(meaning.trim().contains('\n'), "the runbook of {code} explains nothing before its fix");
        anchors.retain(|id| *id != anchor);
    }
    assert!(anchors.is_empty(), "runbooks without a code: {anchors:?}");
}
