//! Removals that outlive their signer, what a thief can do with them, and the ways back.

use sorcha_registers::{
    Admission, Basis, Declaration, Declarations, Edit, EditError, Provenance, Role, Sender, SignerCheck,
    TransactionNumber, decode, encode, notice_of_removal,
};

use crate::support::{OWNER, READER, WRITER, changed, edit, founded, member, names, signed, uri};

const LATE: TransactionNumber = TransactionNumber { incarnation: 7, sequence: 1000 };

fn witness(member: &mut Declarations, declaration: &Declaration) {
    assert_eq!(member.admit(signed(declaration), Provenance::Witness), Admission::Kept);
}

/// The owner changes what the member knows, and the member admits that.
fn change(member: &mut Declarations, owner: &str, peer: &str, roles: sorcha_registers::Roles) {
    let next = changed(member.merged(), owner, &[(peer, Some(roles))]);
    assert_eq!(member.admit(signed(&next), Provenance::Peer), Admission::Kept);
}

/// Alice removes Will, while Bob removes Alice.
fn race() -> [Declaration; 2] {
    [
        changed(&founded(), "alice", &[("will", None), ("mallory", Some(READER))]),
        changed(&founded(), "bob", &[("alice", None)]),
    ]
}

#[test]
fn a_removal_that_was_stored_in_time_holds_and_voids_nothing() {
    let [late, without_alice] = race();
    let stored_in_time = member(&[&founded(), &late, &without_alice]);
    assert_eq!(names(stored_in_time.merged(), Role::Member), ["bob"]);
    assert!(stored_in_time.merged().last_valid(&uri("will")) > Some(LATE));

    let mut other = member(&[&founded(), &without_alice]);
    assert!(matches!(other.admit(signed(&late), Provenance::Peer), Admission::Refused(_)));
    witness(&mut other, &late);
    assert_eq!(other.merged(), stored_in_time.merged());
    assert_eq!(
        notice_of_removal(&other, &uri("will")).last().map(sorcha_registers::KeptDeclaration::declaration),
        Some(&late)
    );
}

#[test]
fn an_owner_learns_of_its_removal_by_an_owner_that_it_has_removed_itself() {
    let first = changed(&founded(), "alice", &[("carol", Some(OWNER))]);
    let by_bob = changed(&first, "bob", &[("alice", None)]);
    let by_carol = changed(&by_bob, "carol", &[("bob", None)]);
    let will = member(&[&first, &by_carol, &by_bob]);
    let mut alice = Declarations::new(signed(&changed(&first, "alice", &[("bob", None)])), Provenance::Own);
    for one in notice_of_removal(&will, &uri("alice")) {
        assert_ne!(one.declaration(), &by_carol);
        let sender = Sender { uri: &uri("will"), is_witness: one.basis == Basis::Witnessed };
        let provenance = sender.provenance(one.declaration(), Some(alice.merged()), &uri("alice"));
        alice.admit(one.signed, provenance);
    }
    assert!(!alice.merged().has(&uri("alice"), Role::Member));
}

#[test]
fn one_change_undoes_a_late_removal() {
    let [late, without_alice] = race();
    let mut member = member(&[&founded(), &late, &without_alice]);
    change(&mut member, "bob", "will", WRITER);
    assert_eq!(names(member.merged(), Role::Writer), ["bob", "will"]);
}

#[test]
fn only_another_member_is_a_witness() {
    let [late, known] = race();
    let provenance = |sender: &str| {
        Sender { uri: &uri(sender), is_witness: true }.provenance(&late, Some(&known), &uri("bob"))
    };
    assert_eq!(
        ["will", "alice", "stranger"].map(provenance),
        [Provenance::Witness, Provenance::Peer, Provenance::Peer]
    );
    let demoted = changed(&founded(), "bob", &[("alice", Some(READER))]);
    assert_eq!(
        Sender { uri: &uri("alice"), is_witness: true }.provenance(&late, Some(&demoted), &uri("bob")),
        Provenance::Peer
    );
}

/// Alice removes Will while Bob makes her a reader. The only witness returns her declaration to her, and then
/// loses its disk.
fn removal_without_a_witness() -> (Declarations, Declarations, Declaration) {
    let late = changed(&founded(), "alice", &[("will", None)]);
    let demoted = changed(&founded(), "bob", &[("alice", Some(READER))]);
    let mut alice = Declarations::new(signed(&late), Provenance::Own);
    witness(&mut alice, &demoted);
    witness(&mut alice, &late);
    let bob = member(&[&founded(), &demoted]);
    assert!(bob.merged().has(&uri("will"), Role::Member) && !alice.merged().has(&uri("will"), Role::Member));
    (alice, bob, late)
}

#[test]
fn a_recovery_ends_a_removal_that_only_its_signer_applies() {
    let (mut alice, mut bob, late) = removal_without_a_witness();
    let refusal = bob.admit(signed(&late), Provenance::Peer);
    assert!(matches!(&refusal, Admission::Refused(why) if why.contains("register recover")), "{refusal:?}");
    let claim = bob.for_claim().recovered(&uri("bob"), 9000).unwrap();
    assert_eq!(alice.consent(signed(&claim), &uri("alice")), Admission::Kept);
    assert_eq!(**alice.merged(), claim);
}

#[test]
fn a_recovery_ends_the_removals_by_an_owner_that_only_a_removed_owner_knows() {
    let appointment = changed(&founded(), "alice", &[("carol", Some(OWNER))]);
    let demoted = changed(&founded(), "bob", &[("alice", Some(READER))]);
    let mut alice = Declarations::new(signed(&appointment), Provenance::Own);
    witness(&mut alice, &changed(&appointment, "carol", &[("will", None)]));
    witness(&mut alice, &demoted);
    assert!(!alice.merged().has(&uri("will"), Role::Member));
    let claim = demoted.recovered(&uri("bob"), 9000).unwrap();
    assert_eq!(alice.consent(signed(&claim), &uri("alice")), Admission::Kept);
    assert_eq!(**alice.merged(), claim);
}

#[test]
fn an_owner_whose_removal_is_repeated_drops_the_change_that_members_refuse() {
    let resignation = changed(&founded(), "bob", &[("bob", Some(WRITER))]);
    let again = changed(&changed(&founded(), "alice", &[("bob", None)]), "alice", &[("bob", Some(OWNER))]);
    let unseen = changed(&again, "bob", &[("rita", Some(READER))]);
    let mut will = member(&[&founded(), &resignation, &again]);
    assert!(matches!(will.admit(signed(&unseen), Provenance::Peer), Admission::Refused(_)));
    let mut bob = member(&[&founded(), &again]);
    assert_eq!(bob.admit(signed(&unseen), Provenance::Own), Admission::Kept);
    witness(&mut bob, &resignation);
    assert_eq!(bob.merged(), will.merged());
}

#[test]
fn a_signer_that_is_an_owner_again_passes_on_its_witnessed_removal() {
    let (_, mut bob, late) = removal_without_a_witness();
    change(&mut bob, "bob", "alice", OWNER);
    let alice = Sender { uri: &uri("alice"), is_witness: true };
    let provenance = alice.provenance(&late, Some(bob.merged()), &uri("bob"));
    assert_eq!(bob.admit(signed(&late), provenance), Admission::Kept);
    assert_eq!(names(bob.merged(), Role::Member), ["alice", "bob"]);
}

#[test]
fn a_removed_owner_keeps_its_declaration_as_its_witnesses_do() {
    let own = changed(&founded(), "alice", &[("will", None)]);
    let mut alice = Declarations::new(signed(&own), Provenance::Own);
    assert!(alice.knows(&signed(&own), Provenance::Witness));
    witness(&mut alice, &changed(&own, "bob", &[("alice", Some(READER))]));
    witness(&mut alice, &own);
}

#[test]
fn a_member_that_never_was_an_owner_removes_no_peer_even_with_a_witness() {
    let forged = Declaration {
        signer: uri("will").into(),
        ..changed(&founded(), "alice", &[("will", Some(OWNER)), ("bob", None)])
    };
    assert!(matches!(
        member(&[&founded()]).admit(signed(&forged), Provenance::Witness),
        Admission::Refused(_)
    ));
    assert_eq!(**member(&[&forged, &founded()]).merged(), founded());
}

#[test]
fn a_replaced_key_counts_only_from_a_member_and_a_revoked_one_changes_no_known_register() {
    let known = founded();
    let by_alice = changed(&founded(), "alice", &[]);
    let check =
        |sender: &str, known| Sender { uri: &uri(sender), is_witness: true }.signer_check(&by_alice, known);
    assert_eq!([check("stranger", Some(&known)), check("stranger", None)], [SignerCheck::Current; 2]);
    assert_eq!(check("will", Some(&known)), SignerCheck::Superseded);
    let [_, without_alice] = race();
    assert_eq!([check("will", None), check("will", Some(&without_alice))], [SignerCheck::Revoked; 2]);
}

#[test]
fn an_admission_undoes_only_the_removals_that_it_knew() {
    let by_alice = founded().edited(&edit(&founded(), &[("will", None)]), &uri("alice"), 9000).unwrap();
    let back = changed(&changed(&founded(), "bob", &[("will", None)]), "bob", &[("will", Some(READER))]);
    for order in [[&by_alice, &back], [&back, &by_alice]] {
        let mut member = member(&[&founded(), order[0], order[1]]);
        assert_eq!(names(member.merged(), Role::Member), ["alice", "bob"]);
        change(&mut member, "bob", "will", READER);
        assert_eq!(names(member.merged(), Role::Member), ["alice", "bob", "will"]);
    }
    let mut knew_both = member(&[&founded(), &by_alice, &changed(&founded(), "bob", &[("will", None)])]);
    change(&mut knew_both, "bob", "will", READER);
    assert_eq!(names(knew_both.merged(), Role::Member), ["alice", "bob", "will"]);
}

#[test]
fn an_admission_must_know_a_concurrent_removal_that_is_not_the_last_one() {
    let by_alice = founded().edited(&edit(&founded(), &[("will", None)]), &uri("alice"), 1).unwrap();
    let mut by_bob = founded();
    for roles in [None, Some(READER), None] {
        by_bob = changed(&by_bob, "bob", &[("will", roles)]);
    }
    // Alice's removal is the earlier one, so the history that she signs lists it instead of Bob's first.
    let joined = changed(member(&[&founded(), &by_alice, &by_bob]).merged(), "alice", &[]);
    let back = changed(&by_bob, "bob", &[("will", Some(READER))]);
    assert_eq!(names(member(&[&founded(), &joined, &back]).merged(), Role::Member), ["alice", "bob"]);
}

#[test]
fn a_removed_founder_applies_no_removal_that_only_it_has_stored() {
    let without_bob = changed(&founded(), "alice", &[("bob", None)]);
    let without_alice = changed(&founded(), "bob", &[("alice", Some(READER))]);
    let unseen = changed(&without_bob, "alice", &[("will", None)]);
    let mut alice = Declarations::new(signed(&unseen), Provenance::Own);
    witness(&mut alice, &without_alice);
    witness(&mut alice, &without_bob);
    assert_eq!(names(alice.merged(), Role::Member), ["alice", "will"]);
}

#[test]
fn an_owner_that_had_resigned_before_a_restore_drops_the_change_that_members_refuse() {
    let resignation = changed(&founded(), "bob", &[("bob", Some(READER))]);
    let after_restore = changed(&founded(), "bob", &[("will", None)]);
    let mut will = member(&[&founded(), &resignation]);
    assert!(matches!(will.admit(signed(&after_restore), Provenance::Peer), Admission::Refused(_)));
    let mut bob = member(&[&founded()]);
    assert_eq!(bob.admit(signed(&after_restore), Provenance::Own), Admission::Kept);
    witness(&mut bob, &resignation);
    assert_eq!(bob.merged(), will.merged());
}

/// Alice removes Bob. A thief with Bob's key removes Alice, adds a reader and shortens the retention.
fn dispute(first: &Declaration) -> Declarations {
    let added = changed(first, "alice", &[("new", Some(WRITER))]);
    let theft =
        Edit { retention_age_ms: Some(60_000), ..edit(first, &[("alice", None), ("mallory", Some(READER))]) };
    let mut member = member(&[first, &changed(&added, "alice", &[("bob", None)])]);
    witness(&mut member, &first.edited(&theft, &uri("bob"), 9000).unwrap());
    member
}

#[test]
fn owners_that_remove_each_other_leave_only_the_members_that_both_knew() {
    let member = dispute(&founded());
    let merged = member.merged();
    assert_eq!((names(merged, Role::Member), merged.retention.age_ms), (vec!["will"], None));
    assert!(["alice", "bob", "new"].iter().all(|writer| merged.last_valid(&uri(writer)) > Some(LATE)));
    assert!(matches!(merged.edited(&Edit::of(merged), &uri("alice"), 1), Err(EditError::Ownerless { .. })));
}

#[test]
fn the_claim_of_an_owner_that_a_thief_has_removed_has_none_of_the_thiefs_grants() {
    let mut alice =
        Declarations::new(signed(&changed(&founded(), "alice", &[("bob", None)])), Provenance::Own);
    witness(&mut alice, &changed(&founded(), "bob", &[("alice", None), ("mallory", Some(READER))]));
    let claim = alice.for_claim().recovered(&uri("alice"), 9000).unwrap();
    assert_eq!(names(&claim, Role::Member), ["alice", "will"]);
}

#[test]
fn a_third_owner_ends_a_dispute_with_one_change() {
    let mut member = dispute(&changed(&founded(), "alice", &[("carol", Some(OWNER))]));
    change(&mut member, "carol", "alice", OWNER);
    change(&mut member, "alice", "rita", READER);
    assert_eq!(names(member.merged(), Role::Owner), ["alice", "carol"]);
    assert_eq!(names(member.merged(), Role::Member), ["alice", "carol", "rita", "will"]);
}

#[test]
fn a_claim_counts_only_with_the_consent_of_the_administrator() {
    let mut member = dispute(&founded());
    let claim = member.merged().recovered(&uri("alice"), 10_000).unwrap();
    for provenance in [Provenance::Peer, Provenance::Witness] {
        assert_eq!(member.admit(signed(&claim), provenance), Admission::NeedsConsent);
    }
    assert_eq!(member.admit(signed(&claim), Provenance::Administrator), Admission::Kept);
    assert_eq!(names(member.merged(), Role::Owner), ["alice"]);
    // The thief strikes back through a member that has not consented yet.
    witness(
        &mut member,
        &changed(&changed(&founded(), "bob", &[("alice", Some(READER))]), "bob", &[("alice", None)]),
    );
    change(&mut member, "alice", "rita", READER);
    assert_eq!(names(member.merged(), Role::Member), ["alice", "rita", "will"]);
}

#[test]
fn an_owner_of_an_earlier_term_changes_nothing_and_old_peers_can_read_the_history() {
    let removed = changed(&founded(), "alice", &[("bob", None)]);
    let again = changed(&removed, "alice", &[("bob", Some(OWNER))]);
    assert_eq!(decode(&encode(&again)), Ok(again.clone()));
    let of_first_term = changed(&founded(), "bob", &[("mallory", Some(READER))]);
    let mut member = member(&[&founded(), &again]);
    assert!(matches!(member.admit(signed(&of_first_term), Provenance::Peer), Admission::Refused(_)));
    witness(&mut member, &of_first_term);
    assert_eq!(**member.merged(), again);
}

#[test]
fn a_thief_cannot_fill_the_history() {
    let mut junk = founded();
    for step in 0..400 {
        junk = changed(
            &junk,
            "bob",
            &[("will", (step % 2 == 1).then_some(READER)), ("rita", (step % 2 == 0).then_some(READER))],
        );
    }
    let removal = changed(&founded(), "alice", &[("bob", None)]);
    let member = member(&[&founded(), &junk, &removal]);
    assert!(member.merged().history.len() <= removal.history.len() + 1, "{}", member.merged().history.len());
}

#[test]
fn an_upgrade_changes_no_role() {
    let [late, without_alice] = race().map(|one| Declaration { concurrent_removals: None, ..one });
    let upgraded =
        Declarations::load(vec![signed(&late), signed(&without_alice)], &[], &uri("will")).unwrap();
    assert_eq!(**upgraded.merged(), without_alice);
    assert_eq!(upgraded.to_stored().1, [Basis::Link, Basis::Witnessed]);

    let old = |one: Declaration| signed(&Declaration { concurrent_removals: None, ..one });
    let by_alice = founded().edited(&edit(&founded(), &[("will", None)]), &uri("alice"), 9000).unwrap();
    let back = changed(&changed(&founded(), "bob", &[("will", None)]), "bob", &[("will", Some(READER))]);
    let upgraded = Declarations::load(vec![old(by_alice), old(back)], &[], &uri("will")).unwrap();
    assert_eq!(names(upgraded.merged(), Role::Member), ["alice", "bob", "will"]);
}
