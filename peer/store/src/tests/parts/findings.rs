//! What the reports say about faults and lost transactions.

use super::*;
use crate::recovery::findings::Findings;
use crate::report::LISTED_MAX;
use crate::verify::add_findings;
use crate::{CheckReport, FaultKind, RepairReport};

#[test]
fn faults_and_losses_beyond_the_list_are_counted() {
    let mut findings = Findings::default();
    let mut later = Findings::default();
    let listed = LISTED_MAX as u64;
    assert!(!findings.has_damage());
    findings.add_unknown_loss(FaultKind::Journal, "first".to_owned());
    assert!(findings.has_damage() && findings.lost_count() == 1);
    later.add_lost(&set_of(1..=listed + 5), &set_of([2]));
    assert!(later.has_damage() && later.needs_snapshot);
    later.add_unreadable(2, Some(id(2)));
    for number in 0..listed + 3 {
        later.add_unknown_loss(FaultKind::Index, number.to_string());
    }
    findings.extend(later);
    assert_eq!((findings.faults_unlisted, findings.lost_count()), (4, listed + 5));
    assert!(findings.more_may_be_lost && findings.needs_snapshot);
    assert!(findings.lost_ids().eq([(id(2), 2)]));
    let only_copies = findings.list_lost().into_iter().filter(|lost| lost.message.contains("no other peer"));
    assert!(only_copies.map(|lost| lost.position).eq([2]));

    let mut report = CheckReport::default();
    add_findings(&mut report, findings);
    assert_eq!((report.faults.len(), report.faults_unlisted), (LISTED_MAX, listed + 9));
}

#[test]
fn a_repair_says_how_many_transactions_are_lost() {
    let (directory, _) = store_without_threads(2);
    assert_eq!(check(directory.path()).expect("checked").body_bytes, 12);
    std::fs::remove_file(&files_with_extension(directory.path(), "log")[0]).expect("removed");
    let repaired = crate::repair(directory.path()).expect("repaired");
    assert_eq!((repaired.lost.len(), repaired.lost_unlisted), (2, 0));
    for (listed, lost_unlisted, more_may_be_lost, text) in [
        (0, 0, false, "0 transactions"),
        (1, 0, false, "1 transaction"),
        (2, 3, false, "5 transactions"),
        (0, 0, true, "an unknown number of transactions"),
        (1, 0, true, "at least 1 transaction"),
        (2, 0, true, "at least 2 transactions"),
    ] {
        let lost = repaired.lost[..listed].to_vec();
        let report = RepairReport { lost, lost_unlisted, more_may_be_lost, ..repaired.clone() };
        assert_eq!(report.lost_text(), text);
        assert_eq!(report.has_loss(), text != "0 transactions");
    }
}

#[test]
fn a_check_finds_a_body_that_does_not_match_its_root() {
    let directory = temporary_directory();
    let (store, _) = open(directory.path());
    persist_all(&store, &[(small(1).0, small(2).1), transaction(3, 3, "")]);
    store.close();
    let faults = check(directory.path()).expect("checked").faults;
    assert!(faults.iter().map(|fault| fault.kind).eq([FaultKind::Body]), "{faults:?}");
}
