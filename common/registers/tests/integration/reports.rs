//! The two steps of a writer's removal: the members report what they hold, and an owner signs the result.

use std::collections::BTreeMap;

use sorcha_registers::{
    AwaitedPeers, Cutoff, Declaration, Edit, Finality, PendingRemovals, ReportsOutcome, Role,
    TransactionNumber,
};

use crate::support::{READER, WRITER, changed, edit, founded, uri};

fn number(sequence: u64) -> TransactionNumber {
    TransactionNumber { incarnation: 1, sequence }
}

fn without_will() -> Declaration {
    changed(&founded(), "alice", &[("will", None)])
}

fn pending(declaration: &Declaration) -> PendingRemovals {
    PendingRemovals::default().carried_over(declaration)
}

fn cutoffs(peer: &str, sequence: u64, is_final: bool) -> BTreeMap<String, Cutoff> {
    [(uri(peer), Cutoff { last_valid: Some(number(sequence)), is_final })].into()
}

#[test]
fn a_removal_becomes_final_with_the_highest_report_once_all_members_have_reported() {
    let register = without_will();
    let [alice, bob, will] = ["alice", "bob", "will"].map(uri);
    let mut removals = pending(&register);
    assert_eq!(removals.writers().collect::<Vec<_>>(), [will.as_str()]);
    removals.report(&will, |_| Some(number(99)));
    assert!(removals.cutoffs_to_sign(&register).is_empty());

    removals.report(&alice, |_| Some(number(7)));
    assert_eq!([&alice, &bob, &will].map(|peer| removals.needs_report(&will, peer)), [false, true, false]);
    assert_eq!(removals.last_kept(&register, &will, &alice), Some(number(7)));
    assert_eq!(removals.last_kept(&register, &will, &bob), Some(TransactionNumber::UNLIMITED));
    assert_eq!(removals.cutoffs_to_sign(&register), cutoffs("will", 7, false));
    assert_eq!(removals.forced_cutoff(&will), Cutoff { last_valid: Some(number(7)), is_final: true });

    removals.report(&bob, |_| Some(number(5)));
    assert_eq!(removals.cutoffs_to_sign(&register), cutoffs("will", 7, true));
}

#[test]
fn a_backup_keeps_transactions_valid_but_gives_no_right_to_publish() {
    let register = without_will();
    let will = uri("will");
    let mut removals = pending(&register);
    removals.keep_restored(&will, number(9));
    removals.keep_restored(&will, number(3));
    assert_eq!(removals.last_valid(&register, &will), Some(number(9)));
    removals.keep_restored(&will, TransactionNumber::MAX);
    assert!(removals.last_valid(&register, &will) < Some(TransactionNumber::UNLIMITED));
}

#[test]
fn a_removal_waits_for_the_peers_that_were_members_when_it_was_made() {
    let all = changed(&founded(), "alice", &["early", "late", "same"].map(|name| (name, Some(READER))));
    let before = changed(&all, "alice", &[("early", None)]);
    let removal = changed(&before, "alice", &[("will", None), ("same", None)]);
    let after = changed(&removal, "alice", &[("late", None)]);
    let AwaitedPeers { members, former_members } = pending(&after).awaited(&after, &uri("will"));
    assert_eq!(members, ["alice", "bob"].map(uri));
    assert_eq!(former_members, ["late", "same"].map(uri));
}

#[test]
fn the_report_of_each_member_of_a_large_register_survives_a_restart() {
    let add = |register: Declaration, index: u32| {
        changed(&register, "alice", &[(&format!("peer-{index}"), Some(READER))])
    };
    let register = (0..17).fold(without_will(), add);
    for member in register.with_role(Role::Member) {
        for last in [None, Some(number(1))] {
            let mut removals = pending(&register);
            removals.report(member, |_| last);
            assert_eq!(PendingRemovals::decode(&register, &removals.encode(&register)), removals);
        }
    }
    assert!(pending(&founded()).encode(&founded()).is_empty());
}

#[test]
fn reports_are_stored_when_every_peer_is_a_removed_writer() {
    let empty = Declaration::founded("net", "example.org/orders", &uri("operator"), [0; 16]);
    let first = changed(&empty, "operator", &[("bob", Some(WRITER)), ("will", Some(WRITER))]);
    let register = changed(&first, "operator", &[("bob", Some(READER)), ("will", Some(READER))]);
    let mut removals = pending(&register);
    removals.report(&uri("bob"), |_| Some(number(4)));
    assert_eq!(PendingRemovals::decode(&register, &removals.encode(&register)), removals);
}

#[test]
fn reports_count_only_for_the_same_declaration_and_the_same_removal() {
    let register = without_will();
    let [alice, bob] = ["alice", "bob"].map(uri);
    let later = changed(&register, "alice", &[("rita", Some(READER))]);
    let mut at_bob = pending(&register);
    at_bob.report(&bob, |_| Some(number(4)));
    let sent = at_bob.encode(&register);
    let mut at_alice = pending(&register);
    assert_eq!(pending(&later).merge(&later, &sent, &bob, &alice), ReportsOutcome::Ignored);
    assert_eq!(
        PendingRemovals::default().merge(&register, &sent, &bob, &alice),
        ReportsOutcome::DeclarationsDiffer
    );
    assert_eq!(at_alice.merge(&register, &sent, &bob, &alice), ReportsOutcome::Merged);
    assert_eq!(at_alice.carried_over(&later), at_bob);

    let again = changed(&changed(&later, "alice", &[("will", Some(WRITER))]), "alice", &[("will", None)]);
    assert_eq!(at_bob.carried_over(&again), pending(&again));
}

#[test]
fn the_second_step_of_a_removal_keeps_the_number_unless_it_changes_more() {
    let register = without_will();
    let [alice, will] = ["alice", "will"].map(uri);
    for is_final in [false, true] {
        let step = Edit { cutoffs: cutoffs("will", 7, is_final), ..Edit::of(&register) };
        let next = register.edited(&step, &alice, 1).unwrap();
        assert_eq!((next.number, next.issued_unix_ms), (2, 2001));
        assert_eq!(next.last_valid(&will), Some(number(7)));
        assert_eq!((step.changes(&register), step.changes(&next)), (true, !is_final));
        let more = Edit { retention_age_ms: Some(60_000), ..step };
        assert!(more.changes(&next));
        assert_eq!(register.edited(&more, &alice, 1).unwrap().number, 3);
    }
    assert_eq!(changed(&register, "alice", &[]).number, 3);
}

#[test]
fn a_forced_removal_touches_neither_earlier_changes_nor_other_peers() {
    let register = changed(&without_will(), "alice", &[("will", Some(WRITER))]);
    for peer in ["bob", "will"] {
        let forced =
            Edit { cutoffs: cutoffs(peer, 7, true), ..edit(&register, &[("bob", None), ("will", None)]) };
        let next = register.edited(&forced, &uri("alice"), 9000).unwrap();
        for change in &next.history {
            let is_forced = change.number == next.number && *change.peer == uri(peer);
            assert_eq!(change.finality == Finality::Final, is_forced, "{change:?}");
            assert_eq!(change.last_valid.is_some(), is_forced && change.role != Role::Owner, "{change:?}");
        }
    }
}

#[test]
fn a_grant_states_neither_a_last_transaction_nor_a_finality() {
    let grant = Edit {
        last_numbers: [(uri("rita"), number(3))].into(),
        ..edit(&founded(), &[("rita", Some(WRITER))])
    };
    for change in founded().edited(&grant, &uri("alice"), 9000).unwrap().history {
        assert_eq!((change.last_valid, change.finality), (None, Finality::Unstated));
    }
}

#[test]
fn a_removal_that_was_final_stays_final_when_the_peer_loses_its_other_roles() {
    let alice = uri("alice");
    let will = uri("will");
    let reader = changed(&founded(), "alice", &[("rita", Some(READER))]);
    let forced = Edit { cutoffs: cutoffs("rita", 7, true), ..edit(&reader, &[("rita", None)]) };
    let promoted = changed(&reader, "bob", &[("rita", Some(WRITER))]);
    let merged = reader.edited(&forced, &alice, 9000).unwrap().merged(&promoted);
    assert_eq!(changed(&merged, "alice", &[]).pending_removal(&uri("rita")), None);

    // The end of a membership is pending all the same: another owner may just have made the reader a writer
    // again.
    let forced = Edit { cutoffs: cutoffs("will", 7, true), ..edit(&reader, &[("will", Some(READER))]) };
    let gone = changed(&reader.edited(&forced, &alice, 9000).unwrap(), "alice", &[("will", None)]);
    assert_eq!(gone.pending_removal(&will), None);
    assert_eq!(gone.changes(&will, Role::Member)[1].finality, Finality::Pending);
}
