//! Which declarations a member admits, and that members agree whatever the order of arrival.

use proptest::prelude::*;
use sorcha_registers::{
    Admission, Declaration, Declarations, KeptDeclaration, Provenance, Role, Roles, TransactionNumber,
    correction, notice_of_removal,
};

use crate::support::{OWNER, READER, WRITER, changed, edit, founded, member, names, signed, uri};

fn decoded(kept: &[KeptDeclaration]) -> Vec<&Declaration> {
    kept.iter().map(KeptDeclaration::declaration).collect()
}

fn assert_refused(member: &mut Declarations, declaration: &Declaration) {
    let before = member.clone();
    let admission = member.admit(signed(declaration), Provenance::Peer);
    assert!(matches!(admission, Admission::Refused(_)), "{admission:?}");
    assert_eq!(*member, before);
}

/// It may be kept as a link in the chain of owners.
fn assert_without_effect(member: &mut Declarations, declaration: &Declaration) {
    let before = member.merged().clone();
    member.admit(signed(declaration), Provenance::Peer);
    assert_eq!(*member.merged(), before);
}

/// A declaration in which the writer `will` has made itself an owner.
fn forged() -> Declaration {
    Declaration { signer: uri("will").into(), ..changed(&founded(), "alice", &[("will", Some(OWNER))]) }
}

#[test]
fn a_replayed_declaration_brings_no_member_back() {
    let mut member = member(&[&founded(), &changed(&founded(), "alice", &[("will", None)])]);
    assert_eq!(member.admit(signed(&founded()), Provenance::Peer), Admission::Known);
    assert_eq!(names(member.merged(), Role::Member), ["alice", "bob"]);
}

#[test]
fn a_member_cannot_make_itself_an_owner() {
    assert_refused(&mut member(&[&founded()]), &forged());
}

#[test]
fn the_founder_overrules_a_forgery_that_arrived_first() {
    assert_eq!(**member(&[&forged(), &founded()]).merged(), founded());
}

#[test]
fn ownership_passes_along_a_chain() {
    let second = changed(&founded(), "bob", &[("carol", Some(OWNER))]);
    let third = changed(&second, "carol", &[("alice", None), ("bob", None)]);
    let mut old = member(&[&founded()]);
    assert_refused(&mut old, &third);
    assert_eq!(**member(&[&founded(), &second, &third]).merged(), third);
    // A new member begins with the latest one.
    assert_eq!(**member(&[&third, &second, &founded()]).merged(), third);
    // Without the link between them, the removed founder's would undo it.
    assert_without_effect(&mut member(&[&third]), &founded());
}

#[test]
fn a_removed_founder_does_not_take_over_a_later_member() {
    let without_alice = changed(&founded(), "bob", &[("alice", None), ("carol", Some(READER))]);
    let takeover = changed(&founded(), "alice", &[("bob", None), ("carol", Some(READER))]);
    assert_refused(&mut member(&[&without_alice]), &takeover);
}

#[test]
fn an_owner_hands_over_and_leaves_in_one_step() {
    let left = changed(&founded(), "alice", &[("alice", None), ("bob", None), ("carol", Some(OWNER))]);
    let mut member = member(&[&founded(), &left]);
    assert_eq!(names(member.merged(), Role::Owner), ["carol"]);
    assert_refused(&mut member, &changed(&founded(), "alice", &[("mallory", Some(READER))]));
}

#[test]
fn a_removed_owner_changes_nothing_with_an_old_number() {
    let mut member = member(&[&founded(), &changed(&founded(), "alice", &[("bob", None)])]);
    assert_refused(&mut member, &changed(&founded(), "bob", &[("mallory", Some(OWNER))]));
    assert_refused(&mut member, &changed(&founded(), "bob", &[("alice", None), ("mallory", Some(OWNER))]));
}

#[test]
fn a_removed_owner_cannot_void_the_declaration_that_removed_it() {
    let stale = changed(&founded(), "alice", &[("carol", Some(OWNER))]);
    let by_carol = changed(&stale, "carol", &[]);
    let left = changed(&by_carol, "alice", &[("alice", None), ("bob", None)]);
    let copy = Declaration { signer: uri("bob").into(), issued_unix_ms: 1, ..left.clone() };
    assert_without_effect(&mut member(&[&stale, &by_carol, &left]), &copy);
}

#[test]
fn a_grant_that_raced_with_the_removal_of_its_signer_is_void() {
    let removal = changed(&founded(), "alice", &[("bob", None)]);
    let grant = changed(&founded(), "bob", &[("mallory", Some(READER))]);
    assert_eq!(**member(&[&founded(), &grant, &removal]).merged(), removal);
}

#[test]
fn a_removed_member_is_sent_its_removal_and_nothing_later() {
    let removal = changed(&founded(), "alice", &[("will", None)]);
    let later = changed(&removal, "alice", &[("rita", Some(READER))]);
    let member = member(&[&founded(), &removal, &later]);
    assert_eq!(decoded(&notice_of_removal(&member, &uri("will"))), [&removal]);
    assert_eq!(notice_of_removal(&member, &uri("rita")), []);
    assert_eq!(decoded(&member.current()), [&later]);
}

#[test]
fn a_peer_with_a_void_grant_is_sent_the_removal_of_its_granter() {
    let removal = changed(&founded(), "alice", &[("bob", None)]);
    let grant = changed(&founded(), "bob", &[("rita", Some(READER))]);
    let later = changed(&removal, "alice", &[("carol", Some(READER))]);
    let member = member(&[&founded(), &removal, &later]);
    assert_eq!(decoded(&correction(&member, &grant, &uri("rita"))), [&removal]);
    assert_eq!(correction(&member, &grant, &uri("will")), [], "he is a member");
}

/// Whether `will` knows that it is no member, if it has only the first declaration and is then sent these.
fn convinces_will(notice: &[KeptDeclaration]) -> bool {
    let mut will = member(&[&founded()]);
    for one in notice {
        will.admit(one.signed.clone(), Provenance::Peer);
    }
    !will.merged().has(&uri("will"), Role::Member)
}

#[test]
fn a_concurrent_declaration_proves_the_signer_of_a_removal() {
    let grant = changed(&founded(), "alice", &[("carol", Some(OWNER))]);
    let removal = changed(&grant, "carol", &[("will", None)]);
    let concurrent = changed(&grant, "alice", &[("rita", Some(READER))]);
    let member = member(&[&founded(), &concurrent, &removal]);
    assert!(convinces_will(&notice_of_removal(&member, &uri("will"))));
}

#[test]
fn a_peer_that_was_removed_twice_is_sent_the_removal_whose_signer_it_knows() {
    let first = changed(&founded(), "alice", &[("will", None)]);
    let grant = changed(&first, "alice", &[("carol", Some(OWNER))]);
    let again = changed(&grant, "carol", &[("will", Some(READER))]);
    let second = changed(&again, "carol", &[("will", None)]);
    let later = changed(&second, "alice", &[("rita", Some(READER))]);
    let member = member(&[&founded(), &first, &later, &second]);
    assert!(!convinces_will(&notice_of_removal(&member, &uri("will"))));
    assert_eq!(decoded(&correction(&member, &founded(), &uri("will"))), [&first]);
    assert_eq!(correction(&member, &again, &uri("will")), [], "the usual notice does");
}

#[test]
fn a_peer_with_a_void_grant_is_sent_the_proof_of_an_owner_that_it_never_knew() {
    let void = changed(&founded(), "bob", &[("rita", Some(READER))]);
    let grant = changed(&founded(), "alice", &[("carol", Some(OWNER))]);
    let removal = changed(&grant, "carol", &[("bob", None)]);
    let member = member(&[&founded(), &grant, &removal]);
    assert_eq!(decoded(&correction(&member, &void, &uri("rita"))), [&grant, &removal]);
}

#[test]
fn a_concurrent_removal_proves_the_signer_of_the_one_that_counts() {
    for remover in ["aaron", "carol"] {
        let grant = changed(&founded(), "alice", &[(remover, Some(OWNER))]);
        let [by_alice, by_other] =
            ["alice", remover].map(|signer| changed(&grant, signer, &[("will", None)]));
        let member = member(&[&founded(), &by_alice, &by_other]);
        assert!(convinces_will(&notice_of_removal(&member, &uri("will"))), "{remover}");
    }
}

#[test]
fn a_long_history_keeps_few_declarations() {
    let mut member = member(&[&founded()]);
    for step in 0..100 {
        let next = changed(member.merged(), "alice", &[("will", (step % 2 == 1).then_some(READER))]);
        assert_eq!(member.admit(signed(&next), Provenance::Peer), Admission::Kept);
    }
    assert_eq!((member.current().len(), member.kept().len()), (1, 33));
}

#[test]
fn an_owner_that_signs_many_forks_fills_no_memory_and_can_be_removed() {
    let removal = changed(&founded(), "bob", &[("will", None), ("carol", Some(OWNER))]);
    let mut member = member(&[&founded(), &removal]);
    for fork in 0..50 {
        member.admit(
            signed(&changed(&removal, "bob", &[(&format!("peer-{fork}"), Some(READER))])),
            Provenance::Peer,
        );
    }
    assert_eq!(member.current().len(), 9);
    assert_eq!(
        member.admit(signed(&changed(member.merged(), "carol", &[("bob", None)])), Provenance::Peer),
        Admission::Kept
    );
}

/// One of three owners may first hear from another, and then gives one of four peers new roles.
type Step = (usize, Option<usize>, u8, Option<Roles>, u64);

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let roles = proptest::sample::select(vec![None, Some(READER), Some(WRITER)]);
    proptest::collection::vec((0..3_usize, proptest::option::of(0..3_usize), 0..4_u8, roles, 1..4_u64), 2..12)
}

/// All declarations that the owners sign, the founder's first. Their clocks disagree.
fn history(steps: &[Step]) -> Vec<Declaration> {
    let first = changed(&founded(), "alice", &[("carol", Some(OWNER))]);
    let mut owners = [(); 3].map(|()| member(&[&first]));
    let mut all = vec![first];
    for &(owner, merges_from, peer, roles, number) in steps {
        for declaration in merges_from.map_or_default(|other| owners[other].current()) {
            owners[owner].admit(declaration.signed, Provenance::Peer);
        }
        let view = owners[owner].merged();
        let peer = format!("peer-{peer}");
        let mut edit = edit(view, &[(&peer, roles)]);
        edit.last_numbers.insert(uri(&peer), TransactionNumber { incarnation: 1, sequence: number });
        edit.retention_age_ms = (number > 1).then_some(number * 60_000);
        let next = view.edited(&edit, &uri(["alice", "bob", "carol"][owner]), number).unwrap();
        assert_eq!(owners[owner].admit(signed(&next), Provenance::Peer), Admission::Kept);
        assert_eq!(**owners[owner].merged(), next, "an owner's own change applies");
        all.push(next);
    }
    all
}

fn shuffled_history() -> impl Strategy<Value = Vec<Declaration>> {
    steps().prop_map(|steps| history(&steps)).prop_shuffle()
}

proptest! {
    #[test]
    fn merging_is_commutative_associative_and_idempotent(all in shuffled_history()) {
        let one = &all[0];
        let two = &all[1];
        let three = &all[2];
        prop_assert_eq!(one.merged(two), two.merged(one));
        prop_assert_eq!(one.merged(two).merged(three), one.merged(&two.merged(three)));
        prop_assert_eq!(&one.merged(one), one);
        prop_assert_eq!(one.merged(two).check(), Ok(()));
        prop_assert_eq!(one.digest() == two.digest(), one == two);
    }

    #[test]
    fn members_agree_in_any_order_and_after_a_restart(all in shuffled_history()) {
        let mut member = member(&[&all[0]]);
        for declaration in &all {
            prop_assert!(!matches!(member.admit(signed(declaration), Provenance::Peer), Admission::Refused(_)));
            let (stored, bases) = member.to_stored();
            prop_assert_eq!(Declarations::restore(stored, &bases), Some(member.clone()));
        }
        let mut other = Declarations::new(signed(&all[all.len() - 1]), Provenance::Peer);
        for declaration in all.iter().rev() {
            other.admit(signed(declaration), Provenance::Peer);
        }
        prop_assert_eq!(member.merged(), other.merged());
        prop_assert!(all.iter().all(|one| member.merged().merged(one).history == member.merged().history));
        prop_assert!(member.current().len() <= 3);
    }

    #[test]
    fn a_removal_wins_over_all_that_did_not_know_of_it(all in shuffled_history()) {
        let removal = changed(&all[0], "alice", &[("will", None)]);
        let merged = all.iter().fold(removal, |merged, one| merged.merged(one));
        prop_assert!(!merged.has(&uri("will"), Role::Member));
    }
}
