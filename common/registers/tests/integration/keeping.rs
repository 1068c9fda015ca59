//! Which declarations a member keeps, on which basis, and what it concludes from them.

use sorcha_registers::Basis::{Link, Own, Witnessed};
use sorcha_registers::{
    Admission, Basis, Declaration, Declarations, Edit, EditError, Provenance, Role, Sender, SignerCheck,
    correction, notice_of_removal,
};

use crate::support::{OWNER, READER, WRITER, changed, edit, founded, member, names, signed, uri};

/// The bases that `alice` gives to the declarations in a store of version 0.1.0.
fn upgraded(stored: &[&Declaration]) -> Vec<Basis> {
    let stored = stored.iter().copied().map(signed).collect();
    Declarations::load(stored, &[], &uri("alice")).unwrap().to_stored().1
}

fn refusal(member: &mut Declarations, declaration: &Declaration) -> String {
    match member.admit(signed(declaration), Provenance::Peer) {
        Admission::Refused(reason) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_upgrade_counts_the_declarations_that_a_chain_of_owners_leads_to() {
    let first = founded();
    let appointment = changed(&first, "bob", &[("carol", Some(OWNER))]);
    let by_carol = changed(&appointment, "carol", &[]);
    assert_eq!(upgraded(&[&by_carol, &appointment, &first]), [Own, Witnessed, Witnessed]);
    assert_eq!(upgraded(&[&by_carol, &first]), [Own, Link]);

    let [unaware, aware] = [&first, &appointment].map(|known| changed(known, "alice", &[("bob", None)]));
    assert_eq!(upgraded(&[&unaware, &appointment, &by_carol]), [Own, Link, Link]);
    let by_dave = changed(&changed(&first, "alice", &[("dave", Some(OWNER))]), "dave", &[]);
    assert_eq!(upgraded(&[&aware, &appointment, &by_carol, &by_dave]), [Own, Link, Witnessed, Link]);
    let takeover = changed(&appointment, "carol", &[("bob", None)]);
    assert_eq!(upgraded(&[&first, &appointment, &takeover]), [Own, Link, Witnessed]);
}

#[test]
fn an_upgrade_follows_resignations_and_mutual_removals() {
    let first = founded();
    let without_bob = changed(&first, "alice", &[("bob", None)]);
    let without_alice = changed(&first, "bob", &[("alice", None)]);
    assert_eq!(upgraded(&[&without_bob, &without_alice]), [Own, Witnessed]);

    let resignation = changed(&first, "bob", &[("bob", None)]);
    assert_eq!(upgraded(&[&first, &changed(&first, "bob", &[]), &resignation]), [Own, Link, Witnessed]);
    assert_eq!(upgraded(&[&changed(&resignation, "alice", &[]), &resignation]), [Own, Link]);
}

#[test]
fn stored_bases_are_loaded_as_they_are() {
    let loaded = Declarations::load(vec![signed(&founded())], &[Witnessed], &uri("alice"));
    assert_eq!(loaded, Some(member(&[&founded()])));
    assert_eq!(Declarations::load(Vec::new(), &[Own], &uri("alice")), None);
}

#[test]
fn a_member_lacks_proof_until_it_has_the_appointment_of_every_owner() {
    let by_bob = changed(&founded(), "bob", &[("carol", Some(OWNER))]);
    let by_carol = changed(&by_bob, "carol", &[]);
    assert!(member(&[&by_carol]).lacks_proof());
    assert!(member(&[&by_carol, &by_bob]).lacks_proof());
    assert!(!member(&[&by_carol, &by_bob, &founded()]).lacks_proof());

    let without_alice = changed(&by_carol, "carol", &[("alice", None)]);
    assert!(member(&[&without_alice, &founded()]).lacks_proof());
    assert!(!member(&[&without_alice, &founded(), &by_bob]).lacks_proof());
}

#[test]
fn a_refusal_says_what_became_of_the_signer() {
    let harmless = changed(&founded(), "bob", &[("rita", Some(READER))]);
    let hostile = changed(&founded(), "bob", &[("alice", None)]);
    let forged =
        Declaration { signer: uri("will").into(), ..changed(&hostile, "bob", &[("will", Some(OWNER))]) };
    for (roles_of_bob, offered, expected) in [
        (None, &hostile, "alice have removed each other"),
        (None, &harmless, "bob is not an owner"),
        (Some(READER), &harmless, "bob is no longer an owner"),
        (Some(READER), &forged, "will is not an owner"),
    ] {
        let reason =
            refusal(&mut member(&[&changed(&founded(), "alice", &[("bob", roles_of_bob)])]), offered);
        assert!(reason.contains(expected), "{reason}");
    }
}

#[test]
fn a_member_keeps_the_concurrent_declarations_of_32_owners() {
    let owners: Vec<String> = (0..32).map(|index| format!("owner-{index}")).collect();
    let grants: Vec<_> = owners.iter().map(|owner| (owner.as_str(), Some(OWNER))).collect();
    let first = changed(&founded(), "alice", &grants);
    let mut stored = vec![signed(&first)];
    stored.extend(owners[..30].iter().map(|owner| signed(&changed(&first, owner, &[]))));
    let mut member = Declarations::restore(stored, &[Witnessed; 31]).unwrap();
    assert_eq!(member.admit(signed(&changed(&first, &owners[30], &[])), Provenance::Peer), Admission::Kept);
    assert!(refusal(&mut member, &changed(&first, &owners[31], &[])).contains("changes by its owners"));
    assert_eq!(member.admit(signed(&changed(&first, "alice", &[])), Provenance::Peer), Admission::Kept);
}

#[test]
fn a_replaced_declaration_stays_only_if_it_removed_a_member_or_changed_an_owner() {
    for (change, kept) in [
        (("will", None), 2),
        (("will", Some(OWNER)), 2),
        (("bob", Some(WRITER)), 2),
        (("will", Some(READER)), 1),
        (("rita", Some(WRITER)), 1),
    ] {
        let replaced = changed(&founded(), "alice", &[change]);
        assert_eq!(member(&[&replaced, &changed(&replaced, "alice", &[])]).kept().len(), kept, "{change:?}");
    }
}

#[test]
fn consent_to_a_new_claim_leaves_the_own_witnessed_declarations_as_links() {
    let by_bob = changed(&founded(), "bob", &[]);
    let claim = by_bob.recovered(&uri("will"), 9000).unwrap();
    let mut alice = member(&[&founded(), &by_bob]);
    assert_eq!(alice.consent(signed(&by_bob), &uri("alice")), Admission::Known);
    assert_eq!(alice.to_stored().1, [Witnessed; 2]);
    assert_eq!(alice.consent(signed(&claim), &uri("alice")), Admission::Kept);
    assert_eq!(alice.to_stored().1, [Witnessed, Link, Witnessed]);
}

#[test]
fn a_revoked_key_claims_no_register() {
    let claim = founded().recovered(&uri("will"), 9000).unwrap();
    assert_eq!(SignerCheck::of_stored(&claim, Some(&founded())), SignerCheck::Superseded);
    assert_eq!(SignerCheck::of_stored(&founded(), Some(&claim)), SignerCheck::Revoked);
}

#[test]
fn a_declaration_that_returns_without_a_witness_is_the_signers_own() {
    let sender = Sender { uri: &uri("will"), is_witness: false };
    assert_eq!(
        ["alice", "bob"].map(|me| sender.provenance(&founded(), None, &uri(me))),
        [Provenance::Own, Provenance::Peer]
    );
}

#[test]
fn only_the_founder_signs_the_first_declaration_and_becomes_an_owner_by_it() {
    let empty = Declaration::founded("net", "example.org/orders", &uri("alice"), [7; 16]);
    let for_bob = edit(&empty, &[("bob", Some(OWNER))]);
    assert!(matches!(empty.edited(&for_bob, &uri("alice"), 1), Err(EditError::NoOwner { .. })));
    assert!(matches!(empty.edited(&for_bob, &uri("bob"), 1), Err(EditError::Ownerless { .. })));
}

#[test]
fn an_edit_keeps_the_retention_unless_it_sets_another() {
    let short = Edit { retention_age_ms: Some(60_000), ..Edit::of(&founded()) };
    let short = founded().edited(&short, &uri("alice"), 2000).unwrap();
    assert_eq!(changed(&short, "bob", &[]).retention, short.retention);

    let long = short.edited(&Edit::of(&founded()), &uri("alice"), 100_000).unwrap();
    let unaware = changed(&changed(&short, "bob", &[]), "bob", &[]);
    let merged = unaware.merged(&long);
    assert_eq!((merged.retention.age_ms, merged.expired_before_unix_ms), (None, 40_000));
}

#[test]
fn owners_that_remove_each_other_let_no_more_transactions_expire() {
    let theft =
        Declaration { expired_before_unix_ms: 5000, ..changed(&founded(), "bob", &[("alice", None)]) };
    let mut member = member(&[&changed(&founded(), "alice", &[("bob", None)])]);
    assert_eq!(member.admit(signed(&theft), Provenance::Witness), Admission::Kept);
    assert_eq!(member.merged().expired_before_unix_ms, 0);
}

#[test]
fn a_removed_owner_adds_at_most_64_grants_to_the_history_and_its_removals_hold() {
    let removal = changed(&founded(), "alice", &[("bob", None)]);
    for (count, listed) in [(64, 64), (65, 0)] {
        let mut grants = Edit::of(&founded());
        grants.members.extend((0..count).map(|index| (uri(&format!("peer-{index}")), READER)));
        let added = founded().edited(&grants, &uri("bob"), 2000).unwrap();
        let late = added.edited(&edit(&founded(), &[("will", None)]), &uri("bob"), 3000).unwrap();
        let member = member(&[&founded(), &late, &removal]);
        assert_eq!(member.merged().peers().filter(|peer| peer.contains("/peer-")).count(), listed);
        assert_eq!(names(member.merged(), Role::Member), ["alice"]);
    }
}

#[test]
fn a_signer_with_a_full_list_of_concurrent_removals_knew_the_earlier_ones() {
    let by_alice = founded().edited(&edit(&founded(), &[("will", None)]), &uri("alice"), 9000).unwrap();
    let back = changed(&changed(&founded(), "bob", &[("will", None)]), "bob", &[("will", Some(READER))]);
    for (ids, is_member) in
        [(u64::MAX - 32..u64::MAX, true), (u64::MAX - 31..u64::MAX, false), (0..32, false)]
    {
        let back = Declaration { concurrent_removals: Some(ids.collect()), ..back.clone() };
        assert_eq!(member(&[&by_alice, &back]).merged().has(&uri("will"), Role::Member), is_member);
    }
}

#[test]
fn the_proof_of_a_removal_reveals_nothing_that_happened_later() {
    let removal = changed(&founded(), "bob", &[("will", None)]);
    let later = changed(&removal, "alice", &[]);
    let member = member(&[&later, &removal]);
    assert_eq!(notice_of_removal(&member, &uri("will")).len(), 1);
    assert!(correction(&member, &removal, &uri("will")).is_empty());
}
