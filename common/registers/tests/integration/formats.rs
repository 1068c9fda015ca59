//! What peers of all versions must agree on: ids, digests, encodings and their limits.

use bytes::Bytes;
use sorcha_registers::wildcard::matches_any;
use sorcha_registers::{
    DECLARATION_BYTES_MAX, Declaration, ERASURE_BYTES_MAX, Edit, EditError, Erasure, Finality,
    NAME_BYTES_MAX, PeerPattern, RegisterId, Role, SignedErasure, TransactionNumber, backup_uri, decode,
    encode,
};

use crate::support::{OWNER, READER, WRITER, changed, edit, founded, member, uri};

fn of_operator() -> Declaration {
    let empty = Declaration::founded("net", "example.org/orders", &uri("operator"), [0; 16]);
    changed(&empty, "operator", &[("will", Some(WRITER))])
}

fn erasure(signer: &str) -> Erasure {
    Erasure {
        network: "net".to_owned(),
        register: founded().id(),
        name: founded().name,
        signer: uri(signer),
        issued_unix_ms: 1,
        reason: "request 7".to_owned(),
        ids: vec![[1; 32]],
    }
}

#[test]
fn the_ids_and_digests_that_peers_exchange_do_not_change() {
    assert_eq!(founded().id().to_string(), "a7ff70bb72ed56253b95cb52d6f22509");
    assert_eq!(format!("{:?}", RegisterId::of_open("news")), "RegisterId(2d6dca67)");
    assert_eq!(founded().digest(), 0x4ae3_3fb3_86cf_86b5);

    let by_alice = founded().edited(&edit(&founded(), &[("will", None)]), &uri("alice"), 9000).unwrap();
    let both = member(&[&founded(), &by_alice, &changed(&founded(), "bob", &[("will", None)])]);
    assert_eq!(both.merged().concurrent_removals, Some(vec![0x0000_0284_d677_bddf, 0x0000_02f4_9ff0_bddf]));

    let signed = Bytes::from_static(b"signed");
    let signature = Bytes::new();
    let certificate = Bytes::new();
    assert_eq!(
        SignedErasure { erasure: erasure("alice"), signed, signature, certificate }.mark(),
        0x1e5e_2af9_1e67_8919
    );
}

#[test]
fn roles_and_peers_are_shown_as_people_write_them() {
    assert_eq!(Role::ALL.map(Role::as_str), ["member", "writer", "owner"]);
    assert_eq!(backup_uri("example.org", "net"), uri("backup.operator"));
    assert_eq!(PeerPattern::parse("Berlin-*", "example.org", "net").unwrap().to_string(), uri("berlin-*"));
}

#[test]
fn one_matching_pattern_of_a_list_is_enough() {
    let patterns = ["orders", "news-*"].map(String::from);
    assert_eq!(["orders", "news-1", "other"].map(|name| matches_any(&patterns, name)), [true, true, false]);
}

#[test]
fn a_declaration_is_decoded_with_its_retention_and_its_removals() {
    for finality in [Finality::Unstated, Finality::Pending, Finality::Final] {
        let mut register = changed(&founded(), "alice", &[("will", None)]);
        register.retention.age_ms = Some(60_000);
        let removal = register.history.last_mut().unwrap();
        removal.finality = finality;
        removal.last_valid = Some(Box::new(TransactionNumber { incarnation: 3, sequence: 1 }));
        assert_eq!(decode(&encode(&register)), Ok(register));
    }
}

#[test]
fn only_the_second_term_of_an_owner_is_hidden_from_version_0_1() {
    #[derive(prost::Message)]
    struct LaterTerms {
        #[prost(bytes = "vec", repeated, tag = "12")]
        changes: Vec<Vec<u8>>,
    }
    let again = changed(&changed(&founded(), "alice", &[("bob", None)]), "alice", &[("bob", Some(OWNER))]);
    assert_eq!(<LaterTerms as prost::Message>::decode(encode(&again)).unwrap().changes.len(), 1);
}

#[test]
fn a_declaration_is_valid_up_to_each_limit() {
    let mut largest =
        Declaration { network: "n".repeat(63), concurrent_removals: Some((0..32).collect()), ..founded() };
    largest.history[0].by = uri(&"a".repeat(640 - uri("").len())).into();
    largest.retention.age_ms = Some(60_000);
    assert_eq!(largest.check(), Ok(()));
    for ids in [(0..33).collect(), vec![2, 1]] {
        assert!(Declaration { concurrent_removals: Some(ids), ..founded() }.check().is_err());
    }
}

#[test]
fn the_operator_alone_owns_its_register_and_no_peer_can_claim_it() {
    let register = of_operator();
    assert_eq!(["operator", "will"].map(|peer| register.has(&uri(peer), Role::Owner)), [true, false]);
    assert!(register.has(&uri("will"), Role::Writer));
    assert!(matches!(register.recovered(&uri("will"), 9000), Err(EditError::OfOperator { .. })));
    assert!(Declaration { nonce: [1; 16], ..of_operator() }.check().is_err());
    assert!(Declaration { recoveries: 1, ..of_operator() }.check().is_err());
    let next = changed(&register, "operator", &[("will", None)]);
    assert_eq!(**member(&[&register, &next]).merged(), next);
}

#[test]
fn a_full_register_refuses_grants_and_has_room_for_every_removal() {
    let with_readers = |count: usize, padding: usize| {
        let mut edit = edit(&founded(), &[(&"x".repeat(padding), Some(READER))]);
        edit.members.extend((0..count).map(|index| (uri(&format!("peer-{index:03}")), READER)));
        founded().edited(&edit, &uri("alice"), 1_800_000_000_000)
    };
    // The last byte that fits.
    let full = with_readers(504, 94).unwrap();
    assert!(matches!(with_readers(504, 95), Err(EditError::Full { .. })));

    // Concurrent grants can exceed the limit.
    let overfull = full.merged(&changed(&founded(), "bob", &[("rita", Some(READER))]));
    let alone = Edit { members: [(uri("alice"), OWNER)].into(), ..Edit::default() };
    let emptied = overfull.edited(&alone, &uri("alice"), 1_800_000_001_000).unwrap();
    assert!(encode(&emptied).len() <= DECLARATION_BYTES_MAX);
}

#[test]
fn an_erasure_tells_present_owners_from_former_ones() {
    let of_peers = changed(&founded(), "alice", &[("bob", None)]);
    let of_operator = of_operator();
    for (register, signer, expected) in [
        (&of_peers, "alice", (true, true)),
        (&of_peers, "bob", (false, true)),
        (&of_peers, "will", (false, false)),
        (&of_operator, "operator", (true, true)),
        (&of_operator, "will", (false, false)),
    ] {
        let erasure = erasure(signer);
        assert_eq!(
            (erasure.is_of_owner(register), erasure.is_of_present_or_former_owner(register)),
            expected,
            "{signer}"
        );
    }
}

#[test]
fn an_erasure_is_read_up_to_its_last_allowed_byte() {
    let padded = |bytes: usize| erasure(&"a".repeat(bytes)).encode();
    let most = 20_000 + ERASURE_BYTES_MAX - padded(20_000).len();
    assert_eq!([most, most + 1].map(|bytes| Erasure::decode(&padded(bytes)).is_ok()), [true, false]);
    assert!(Erasure { name: "n".repeat(NAME_BYTES_MAX + 1), ..erasure("alice") }.check().is_err());
}
