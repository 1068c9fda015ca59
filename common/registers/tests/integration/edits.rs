//! What owners may change in a register, how concurrent changes merge, and which declarations are malformed.

use sorcha_registers::{
    Declaration, Edit, EditError, Finality, PendingRemovals, Role, TransactionNumber, operator_uri,
};

use crate::support::{OWNER, READER, WRITER, changed, edit, founded, names, uri};

fn number(sequence: u64) -> TransactionNumber {
    TransactionNumber { incarnation: 1, sequence }
}

/// Makes the writer `will` a reader, by a signer that knows its transactions up to `last`.
fn demoted(of: &Declaration, signer: &str, last: u64) -> Declaration {
    let last_numbers = [(uri("will"), number(last))].into();
    of.edited(&Edit { last_numbers, ..edit(of, &[("will", Some(READER))]) }, &uri(signer), 5000).unwrap()
}

#[test]
fn the_history_gives_the_readers_at_any_time() {
    let removed = changed(&founded(), "alice", &[("will", None)]);
    let back = changed(&removed, "bob", &[("will", Some(READER))]);
    let changes = back.changes(&uri("will"), Role::Member);
    let changes: Vec<_> = changes.iter().map(|change| (change.at_unix_ms, change.is_grant)).collect();
    assert_eq!(changes, [(1000, true), (2000, false), (3000, true)]);
    assert_eq!(names(&back, Role::Writer), ["alice", "bob"]);
}

#[test]
fn a_removed_writer_keeps_its_last_valid_number_until_it_writes_again() {
    let reader = demoted(&founded(), "alice", 5);
    let will = uri("will");
    assert_eq!(reader.last_valid(&will), Some(number(5)));
    let removal =
        Edit { last_numbers: [(will.clone(), number(9))].into(), ..edit(&reader, &[("will", None)]) };
    let gone = reader.edited(&removal, &uri("alice"), 6000).unwrap();
    assert_eq!(gone.last_valid(&will), Some(number(5)));
    let back = changed(&gone, "alice", &[("will", Some(WRITER))]);
    assert_eq!(back.last_valid(&will), Some(TransactionNumber::MAX));
    assert_eq!(back.last_valid(&uri("stranger")), None);
}

#[test]
fn of_two_removals_of_a_writer_the_one_that_keeps_more_counts() {
    let merged = demoted(&founded(), "alice", 7).merged(&demoted(&founded(), "bob", 5));
    assert_eq!(merged.last_valid(&uri("will")), Some(number(7)));
}

#[test]
fn a_removal_wins_over_a_concurrent_grant_of_another_role() {
    let removed = changed(&founded(), "alice", &[("will", None)]);
    let promoted = changed(&founded(), "bob", &[("will", Some(OWNER)), ("rita", Some(READER))]);
    let merged = removed.merged(&changed(&promoted, "bob", &[]));
    assert_eq!(names(&merged, Role::Member), ["alice", "bob", "rita"]);
    assert_eq!(names(&merged, Role::Owner), ["alice", "bob"]);
}

#[test]
fn of_two_concurrent_retentions_the_longer_counts() {
    let set = |of: &Declaration, signer, age_ms| {
        of.edited(&Edit { retention_age_ms: Some(age_ms), ..Edit::of(of) }, &uri(signer), 2000).unwrap()
    };
    let merged = set(&founded(), "alice", 90_000).merged(&set(&founded(), "bob", 60_000));
    assert_eq!(merged.retention.age_ms, Some(90_000));
    assert_eq!(merged.merged(&set(&merged, "bob", 60_000)).retention.age_ms, Some(60_000));
}

#[test]
fn expired_transactions_stay_expired_when_the_retention_grows() {
    let set = |of: &Declaration, retention_age_ms, now| {
        of.edited(&Edit { retention_age_ms, ..Edit::of(of) }, &uri("alice"), now).unwrap()
    };
    let short = set(&founded(), Some(60_000), 500_000);
    assert_eq!(short.expired_before_unix_ms, 0);
    assert_eq!(set(&short, None, 900_000).expired_before_unix_ms, 840_000);
    assert_eq!(set(&set(&short, Some(90_000), 900_000), None, 901_000).expired_before_unix_ms, 840_000);
}

#[test]
fn a_retention_that_is_lengthened_under_a_clock_that_is_ahead_expires_nothing_early() {
    let tomorrow_ms = 86_400_000;
    let set = |of: &Declaration, retention_age_ms, true_ms| {
        let edit = Edit { retention_age_ms, earliest_unix_ms: Some(true_ms), ..Edit::of(of) };
        of.edited(&edit, &uri("alice"), tomorrow_ms).unwrap()
    };
    let longer = set(&set(&founded(), Some(60_000), 0), Some(120_000), 900_000);
    assert_eq!(longer.expired_before_unix_ms, 840_000);
    assert_eq!(set(&longer, None, 0).expired_before_unix_ms, 840_000, "it never falls");
}

#[test]
fn an_edit_that_breaks_a_rule_is_refused() {
    let register = changed(&founded(), "alice", &[("bob", Some(WRITER))]);
    let refusal = |edit: Edit, signer| register.edited(&edit, &uri(signer), 9000).unwrap_err();
    assert!(matches!(refusal(Edit::of(&register), "bob"), EditError::NotAnOwner { .. }));
    assert!(matches!(refusal(edit(&register, &[("alice", None)]), "alice"), EditError::NoOwner { .. }));
    let short = Edit { retention_age_ms: Some(59_999), ..Edit::of(&register) };
    assert!(matches!(refusal(short, "alice"), EditError::ShortRetention { .. }));
    let mut foreign = Edit::of(&register);
    foreign.members.insert("spiffe://partner.example/net/paris".to_owned(), OWNER);
    assert!(matches!(refusal(foreign, "alice"), EditError::ForeignOwner { .. }));
}

#[test]
fn only_the_operator_signs_for_its_register() {
    let operator = operator_uri("example.org", "net");
    let found = |nonce| Declaration::founded("net", "example.org/orders", &operator, nonce);
    assert_eq!(found([1; 16]).id(), found([2; 16]).id());
    let register = changed(&found([1; 16]), "operator", &[("will", Some(WRITER))]);
    for (roles, signer) in [(WRITER, "will"), (OWNER, "operator")] {
        let refusal = register.edited(&edit(&register, &[("will", Some(roles))]), &uri(signer), 9000);
        assert!(matches!(refusal, Err(EditError::OfOperator { .. })), "{refusal:?}");
    }
    let forged = Declaration { signer: uri("will").into(), ..register };
    assert!(forged.check().unwrap_err().contains("only the operator signs"));
}

#[test]
fn a_malformed_declaration_is_refused() {
    let refuses = |spoil: fn(&mut Declaration), expected: &str| {
        let mut declaration = founded();
        spoil(&mut declaration);
        let refusal = declaration.check().expect_err(expected);
        assert!(refusal.contains(expected), "{refusal}");
    };
    refuses(|one| one.name = "orders".into(), "not the name");
    refuses(|one| one.name = "example.org/Orders".into(), "lower case");
    refuses(|one| one.name = "partner.example/orders".into(), "not of the register's trust domain");
    refuses(|one| one.network = "a\nb".into(), "network id is not valid");
    refuses(|one| one.network = "a".repeat(64), "network id is not valid");
    refuses(|one| one.history[0].by = "alice".into(), "SPIFFE URI");
    refuses(|one| one.history[0].by = uri("a b").into(), "SPIFFE URI");
    refuses(|one| one.history[0].by = uri(&"a".repeat(640)).into(), "SPIFFE URI");
    refuses(|one| one.history.swap(0, 1), "not sorted");
    refuses(|one| one.history[0].is_grant = false, "do not alternate");
    refuses(|one| one.signer = uri("will").into(), "is not an owner");
    refuses(|one| one.retention.age_ms = Some(1), "shorter than a minute");
}

#[test]
fn an_owner_that_does_not_know_pending_removals_cannot_end_the_wait() {
    let pending = changed(&founded(), "alice", &[("will", None)]);
    let as_version_0_2 = |mut declaration: Declaration| {
        declaration.history.iter_mut().for_each(|change| change.finality = Finality::Unstated);
        declaration
    };
    let signed_again = as_version_0_2(changed(&pending, "bob", &[("new", Some(READER))]));
    let concurrent = as_version_0_2(changed(&founded(), "bob", &[("will", None)]));
    for old in [signed_again, concurrent] {
        assert!(old.pending_removal(&uri("will")).is_none());
        for merged in [old.merged(&pending), pending.merged(&old)] {
            assert!(merged.pending_removal(&uri("will")).is_some());
            assert_eq!(merged.digest(), old.merged(&as_version_0_2(pending.clone())).digest());
        }
    }
}

#[test]
fn neither_a_demoted_writer_nor_a_stranger_can_report_for_the_members() {
    let will = uri("will");
    let alice = uri("alice");
    let demoted = changed(&founded(), "alice", &[("will", Some(READER))]);
    let mut claimed = PendingRemovals::default().carried_over(&demoted);
    claimed.report(&uri("bob"), |_| Some(number(9)));
    for (sender, expected) in [("will", None), ("stranger", None), ("bob", Some(number(9)))] {
        let mut known = PendingRemovals::default().carried_over(&demoted);
        known.merge(&demoted, &claimed.encode(&demoted), &uri(sender), &alice);
        assert_eq!(known.last_valid(&demoted, &will), expected, "from {sender}");
    }
}
