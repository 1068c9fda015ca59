//! Boundaries of certificates, bundles, revocations and tokens: what is still accepted, and what is refused
//! or left out.

use jiff::SignedDuration;
use rcgen::CustomExtension;
use sha2::{Digest as _, Sha256};
use sorcha_pki::applications::{ApplicationRoot, is_issued_by};
use sorcha_pki::authority::{ROOT_VALIDITY, certificate_to_pem};
use sorcha_pki::enrolment::{JoinToken, NetworkRef};
use sorcha_pki::trust::leaf_identity_of;
use sorcha_pki::{
    Authority, CheckError, Denied, IssueRequest, PublicKey, SigningKey, SpiffeId, TrustBundle,
    certificates_from_pem, describe,
};

use crate::checking::{bundle, intermediate, leaf, now, root_with};

fn alice() -> SpiffeId {
    SpiffeId::new("example.org", "net", "alice").unwrap()
}

fn authority() -> Authority {
    Authority::generate("example.org", now(), ROOT_VALIDITY).unwrap()
}

fn der(pem: &str) -> Vec<u8> {
    certificates_from_pem(pem.as_bytes()).unwrap().remove(0)
}

#[test]
fn a_dns_name_has_at_most_253_bytes() {
    let authority = authority();
    let root = ApplicationRoot::generate("ledger", now()).unwrap();
    for (last, is_valid) in [("a", true), ("ab", false), ("abc", false)] {
        let dns_names = vec![format!("{}{last}", "a.".repeat(126))];
        assert_eq!(root.issue(&dns_names, now()).is_ok(), is_valid);
        assert_eq!(
            authority.issue(&IssueRequest { dns_names, ..IssueRequest::new(alice(), now()) }).is_ok(),
            is_valid
        );
    }
}

#[test]
fn certificates_last_as_long_as_the_manual_says_and_have_positive_serial_numbers() {
    let authority = authority();
    let root = ApplicationRoot::generate("ledger", now()).unwrap();
    let later = now() + SignedDuration::from_hours(1);
    let request = IssueRequest { dns_names: vec!["a".to_owned(); 64], ..IssueRequest::new(alice(), later) };
    let peer = authority.issue(&request).unwrap();
    let server = root.issue(&request.dns_names, later).unwrap();
    for (pem, issued, days) in [
        (authority.certificate_pem(), now(), 3650),
        (root.certificate_pem(), now(), 3650),
        (peer.cert_pem.as_str(), later, 30),
        (server.certificate_pem.as_str(), later, 365),
    ] {
        let fields = describe(&der(pem)).unwrap();
        assert_eq!(fields.not_before, issued - SignedDuration::from_mins(5));
        assert_eq!(fields.not_after, issued + SignedDuration::from_hours(24 * days));
        assert!(fields.serial.starts_with(['4', '5', '6', '7']), "{}", fields.serial);
    }
}

#[test]
fn a_certificate_may_end_when_its_root_begins() {
    let not_before = now() - SignedDuration::from_hours(1);
    let not_after = now() - SignedDuration::from_mins(5);
    let issued =
        authority().issue(&IssueRequest { not_before, not_after, ..IssueRequest::new(alice(), now()) });
    assert_eq!(describe(&der(&issued.unwrap().cert_pem)).unwrap().not_before, not_before);
}

#[test]
fn a_bundle_has_at_most_64_roots() {
    let root = root_with(|_| {}).der;
    for (count, is_valid) in [(64, true), (65, false)] {
        assert_eq!(
            certificates_from_pem(certificate_to_pem(&root).repeat(count).as_bytes()).is_ok(),
            is_valid
        );
        assert_eq!(TrustBundle::from_der(&vec![root.clone(); count]).is_ok(), is_valid);
    }
}

#[test]
fn a_certificate_has_at_most_16_kibibytes() {
    let is_too_long =
        |bytes: usize| describe(&vec![0; bytes]).unwrap_err().to_string().contains("are accepted");
    assert_eq!([16_384, 16_385].map(is_too_long), [false, true]);
}

#[test]
fn a_signing_request_has_at_most_4_kibibytes() {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    for (names, is_valid) in [(60, true), (80, false)] {
        let params = rcgen::CertificateParams::new(vec!["a".repeat(50); names]).unwrap();
        assert_eq!(PublicKey::of_request(params.serialize_request(&key).unwrap().der()).is_ok(), is_valid);
    }
}

#[test]
fn a_public_key_is_an_uncompressed_point() {
    assert_eq!(PublicKey::from_point(&[4; 65]).unwrap().point(), [4_u8; 65]);
    assert_eq!(PublicKey::from_point(&[4; 64]), None);
    assert_eq!(PublicKey::from_point(&[2; 65]), None);
}

#[test]
fn a_chain_names_its_root_and_a_root_of_the_same_name_has_not_issued_it() {
    let root = root_with(|_| {});
    let namesake = root_with(|_| {});
    let between = intermediate("between", &root, |_| {});
    assert_eq!([&root, &namesake].map(|ca| is_issued_by(&between.der, &ca.der)), [true, false]);
    let bundle = bundle(&[&root]);
    let leaf = leaf(&between, |_| {});
    let digest: [u8; 32] = Sha256::digest(&root.der).into();
    assert_eq!(bundle.roots().next().unwrap().sha256(), &digest);
    assert_eq!(bundle.check_chain(&leaf, &[between.der], now()).unwrap().root_sha256, digest);
    assert_eq!(leaf_identity_of(&leaf), Ok(alice()));
}

#[test]
fn a_leaf_has_no_extension_twice_and_no_name_constraints() {
    let root = root_with(|_| {});
    let unknown = CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 99999, 1], vec![5, 0]);
    let constraints = crate::constraints::written(&[(crate::constraints::DNS, "example.org")], &[], &[]);
    for (extensions, expected) in [(vec![unknown; 2], "twice"), (vec![constraints], "only an authority")] {
        let leaf = leaf(&root, |params| params.custom_extensions = extensions);
        let error = bundle(&[&root]).check_leaf(&leaf, &[] as &[Vec<u8>], now()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_revocation_applies_to_the_certificates_that_began_before_its_time() {
    let root = root_with(|_| {});
    let leaf = leaf(&root, |_| {});
    let began = describe(&leaf).unwrap().not_before;
    for (before, is_revoked) in
        [(None, true), (Some(began + SignedDuration::from_secs(1)), true), (Some(began), false)]
    {
        let bundle = bundle(&[&root]).with_revocations([(alice(), before)].into());
        let result = bundle.check_leaf(&leaf, &[] as &[Vec<u8>], now());
        assert_eq!(matches!(result, Err(CheckError::Revoked(_))), is_revoked, "{before:?}");
    }
}

#[test]
fn a_full_list_of_revocations_takes_stricter_entries_but_no_further_peers() {
    let peer = |index: u32| SpiffeId::new("example.org", "net", &format!("peer-{index}")).unwrap();
    let mut denied =
        Denied { bans: Vec::new(), revoked: (0..4096).map(|index| (peer(index), Some(now()))).collect() };
    denied.add_all(&Denied::parse(b"revoke alice\nrevoke peer-0", &alice()).unwrap());
    assert_eq!((denied.revoked.len(), denied.revoked[&peer(0)]), (4096, None));
}

#[test]
fn an_error_counts_the_faulty_lines_beyond_five() {
    let error = |lines: usize| Denied::parse(&b"bann a\n".repeat(lines), &alice()).unwrap_err().to_string();
    assert_eq!([5, 6].map(|lines| error(lines).contains("more lines")), [false, true]);
}

fn token(id: &str) -> JoinToken {
    let place = NetworkRef::new("team-a", "net").unwrap();
    JoinToken { uri: alice(), place, root_sha256: [7; 32], id: id.to_owned(), secret: [9; 32] }
}

#[test]
fn the_id_of_a_join_token_has_1_to_32_letters_and_digits() {
    for (id, is_valid) in
        [("a".repeat(32), true), ("a".repeat(33), false), (String::new(), false), ("a/b".to_owned(), false)]
    {
        assert_eq!(token(&id).to_text().parse::<JoinToken>().is_ok(), is_valid, "{id}");
    }
}

#[test]
fn debug_output_names_the_type_and_omits_its_secret() {
    let authority = authority();
    let root = ApplicationRoot::generate("ledger", now()).unwrap();
    let issued = authority.issue(&IssueRequest::new(alice(), now())).unwrap();
    for (output, name) in [
        (format!("{authority:?}"), "Authority"),
        (format!("{root:?}"), "ApplicationRoot"),
        (format!("{issued:?}"), "IssuedCertificate"),
        (format!("{:?}", root.issue(&["a".to_owned()], now()).unwrap()), "ServerCertificate"),
        (format!("{:?}", SigningKey::from_pem(issued.key_pem.as_bytes()).unwrap()), "SigningKey"),
        (format!("{:?}", token("a")), "JoinToken"),
    ] {
        assert!(
            output.starts_with(name) && !output.contains("PRIVATE KEY") && !output.contains("secret:"),
            "{name}"
        );
    }
}
