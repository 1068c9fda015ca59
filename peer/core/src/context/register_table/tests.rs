//! Name conflicts, limits and shared memory of the table of private registers.

use sorcha_registers::{Edit, Roles};

use super::participation::FOREIGN_REGISTERS_MAX;
use super::*;

const ME: &str = "spiffe://example.org/net/me";
const ALICE: &str = "spiffe://example.org/net/alice";
const BOB: &str = "spiffe://example.org/net/bob";

fn founded(name: &str, founder: &str) -> Declaration {
    Declaration::founded("net", &format!("example.org/{name}"), founder, [7; 16])
}

/// The founder's next declaration, with itself and these peers as members.
fn next(before: &Declaration, members: &[&str]) -> Arc<SignedDeclaration> {
    let mut edit = Edit::default();
    edit.members.insert(before.founder.to_string(), Roles { is_writer: true, is_owner: true });
    edit.members.extend(members.iter().map(|uri| ((*uri).to_owned(), Roles::default())));
    sign(before, &edit)
}

fn sign(before: &Declaration, edit: &Edit) -> Arc<SignedDeclaration> {
    let declaration = before.edited(edit, &before.founder, before.issued_unix_ms + 1000).unwrap();
    Arc::new(SignedDeclaration {
        signed: sorcha_registers::encode(&declaration),
        declaration: Arc::new(declaration),
        signature: Bytes::from_static(b"signature"),
        certificate: Bytes::copy_from_slice(b"certificate"),
    })
}

fn has_conflict(table: &RegisterTable) -> bool {
    table.named("example.org/orders").unwrap().1.conflict.is_some()
}

/// A table with Alice's register, and the declaration of Bob's that it has refused.
fn with_conflict() -> (RegisterTable, Arc<SignedDeclaration>) {
    let mut table = RegisterTable::default();
    let rival = next(&founded("orders", BOB), &[ME]);
    table.admit(next(&founded("orders", ALICE), &[ME]), Provenance::Peer, ME).unwrap();
    table.admit(rival.clone(), Provenance::Peer, ME).unwrap_err();
    assert!(has_conflict(&table));
    (table, rival)
}

#[test]
fn loaded_registers_of_one_signer_share_its_certificate() {
    let stored = ["orders", "invoices"].map(|name| StoredRegister {
        reports: Bytes::new(),
        declarations: vec![next(&founded(name, ALICE), &[ME])],
        bases: Vec::new(),
        has_transactions: false,
        participation: Participation::Declared,
        has_invalid: false,
        ignored_expiry: WallTime::default(),
    });
    let table = RegisterTable::load(stored.to_vec(), ME);
    let copies: Vec<_> = table.iter().map(|(_, register)| register.encoded[0].certificate.as_ptr()).collect();
    assert_eq!(copies[0], copies[1]);
}

#[test]
fn a_name_conflict_ends_when_the_other_register_removes_this_peer() {
    let (mut table, rival) = with_conflict();
    let third = next(&founded("orders", "spiffe://example.org/net/carol"), &[ME]);
    for unrelated in [next(&third.declaration, &[]), next(&founded("orders", BOB), &[])] {
        table.admit(unrelated, Provenance::Peer, ME).unwrap_err();
        assert!(has_conflict(&table));
    }
    let error = table.admit(next(&rival.declaration, &[]), Provenance::Peer, ME).unwrap_err();
    assert_eq!(error, AdmitError::NotListed);
    assert!(!has_conflict(&table));
}

#[test]
fn another_register_takes_the_name_from_a_removed_member_only_if_it_holds_nothing() {
    for has_transactions in [false, true] {
        let mut table = RegisterTable::default();
        let first = next(&founded("orders", ALICE), &[ME]);
        table.admit(first.clone(), Provenance::Peer, ME).unwrap();
        table.note_stored(has_transactions.then(|| first.declaration.id()), false);
        table.admit(next(&first.declaration, &[]), Provenance::Peer, ME).unwrap();
        let admitted = table.admit(next(&founded("orders", BOB), &[ME]), Provenance::Peer, ME);
        assert_eq!(admitted.is_err(), has_transactions);
    }
}

#[test]
fn a_full_trust_domain_takes_no_room_from_others_and_may_replace_a_register() {
    const FOREIGNER: &str = "spiffe://other.org/net/me";
    let mut table = RegisterTable::default();
    let first = next(&founded("orders", ALICE), &[FOREIGNER]);
    table.admit(first.clone(), Provenance::Peer, FOREIGNER).unwrap();
    table.admit(next(&first.declaration, &[]), Provenance::Peer, FOREIGNER).unwrap();
    for number in 1..FOREIGN_REGISTERS_MAX {
        table
            .admit(next(&founded(&format!("r{number}"), ALICE), &[FOREIGNER]), Provenance::Peer, FOREIGNER)
            .unwrap();
    }
    table.admit(next(&founded("invoices", BOB), &[FOREIGNER]), Provenance::Peer, FOREIGNER).unwrap_err();
    let admitted =
        table.admit(next(&founded("orders", BOB), &[FOREIGNER]), Provenance::Peer, FOREIGNER).unwrap();
    assert_eq!(admitted.unwrap().replaced, Some(first.declaration.id()));

    for domain in ["other.org", "example.org.uk", "example.or"] {
        let other = Declaration::founded(
            "net",
            &format!("{domain}/orders"),
            &format!("spiffe://{domain}/net/carol"),
            [7; 16],
        );
        table.admit(next(&other, &[FOREIGNER]), Provenance::Peer, FOREIGNER).unwrap();
    }
    table.set_participation(founded("r1", ALICE).id(), Participation::Left, FOREIGNER);
    table.admit(next(&founded("r1", BOB), &[FOREIGNER]), Provenance::Peer, FOREIGNER).unwrap_err();
    table.admit(next(&founded("invoices", BOB), &[FOREIGNER]), Provenance::Peer, FOREIGNER).unwrap();
}

#[test]
fn a_name_conflict_ends_when_the_other_register_is_no_longer_offered() {
    let (mut table, rival) = with_conflict();
    let later = Time::ZERO + CONFLICT_ENDS_AFTER;
    table.expire_conflicts(Time::ZERO);
    table.admit(rival, Provenance::Peer, ME).unwrap_err();
    table.expire_conflicts(later);
    assert!(has_conflict(&table));
    table.expire_conflicts(later + CONFLICT_ENDS_AFTER);
    assert!(!has_conflict(&table));
}

#[test]
fn a_member_that_the_network_has_removed_is_sent_nothing_until_it_is_granted_again() {
    let mut table = RegisterTable::default();
    let first = next(&founded("orders", ALICE), &[ME, BOB]);
    let id = first.declaration.id();
    let bob = PeerId::of_uri(BOB);
    table.admit(first.clone(), Provenance::Peer, ME).unwrap();
    assert_eq!(table.set_removals([(BOB.to_owned(), 1500)].into(), ME), [id]);
    assert!(!table.may_disclose(Some(id), &bob) && !table.shares_any_with(&bob));
    assert!(table.may_disclose(Some(id), &PeerId::of_uri(ALICE)));
    let without = next(&first.declaration, &[ME]);
    table.admit(next(&without.declaration, &[ME, BOB]), Provenance::Peer, ME).unwrap();
    assert!(table.may_disclose(Some(id), &bob));
}

#[test]
fn a_member_that_is_added_after_a_wrong_retention_accepts_the_restored_history() {
    let retain = |before: &SignedDeclaration, retention_age_ms| {
        sign(&before.declaration, &Edit { retention_age_ms, ..Edit::of(&before.declaration) })
    };
    let first = next(&Declaration { issued_unix_ms: 900_000, ..founded("orders", ALICE) }, &[BOB]);
    let corrected = retain(&retain(&first, Some(60_000)), None);
    let added = next(&corrected.declaration, &[BOB, ME]);
    let id = first.declaration.id();
    let now = WallTime::from_unix_ms(2_000_000);
    let floor_after = |table: &mut RegisterTable, signed: &Arc<SignedDeclaration>, me: &str| {
        table.admit(Arc::clone(signed), Provenance::Peer, me).unwrap();
        table.get(&id).unwrap().retention.window().floor(now).as_unix_ms()
    };
    assert_eq!(floor_after(&mut RegisterTable::default(), &added, BOB), 843_000);

    let mut table = RegisterTable::default();
    assert_eq!(floor_after(&mut table, &added, ME), 0);
    let long = retain(&added, Some(9_000_000));
    assert_eq!(floor_after(&mut table, &long, ME), 0);
    assert_eq!(table.update(id, ME).ignored_expiry.as_unix_ms(), 843_000);
    let expired_again = retain(&retain(&long, Some(60_000)), None);
    assert_eq!(floor_after(&mut table, &expired_again, ME), 847_000);
}
