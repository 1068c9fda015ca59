//! Authorities with name constraints, which companies put on the authorities that they sign.

use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, CustomExtension, DistinguishedName, DnType,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, PKCS_ECDSA_P256_SHA256, SanType,
};
use sorcha_pki::{
    Authority, AuthorityError, CheckError, IssueRequest, SpiffeId, TrustBundle, certificates_from_pem,
    describe,
};

use crate::checking::{bundle, intermediate, leaf, root_with};

const OID: [u64; 4] = [2, 5, 29, 30];
/// Context tags of `GeneralName` (RFC 5280 § 4.2.1.6).
const OTHER_NAME: u8 = 0xa0;
pub(crate) const DNS: u8 = 0x82;
pub(crate) const URI: u8 = 0x86;
const REGISTERED_ID: u8 = 0x88;

fn now() -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap()
}

fn tlv(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, u8::try_from(content.len()).unwrap()], content].concat()
}

/// Encodes name constraints that rcgen cannot: permitted and excluded subtrees as (tag, content), each
/// followed by the bytes `behind`.
pub(crate) fn written(permitted: &[(u8, &str)], excluded: &[(u8, &str)], behind: &[u8]) -> CustomExtension {
    let list = |tag: u8, names: &[(u8, &str)]| {
        let subtrees = names
            .iter()
            .map(|(tag, text)| tlv(0x30, &[tlv(*tag, text.as_bytes()), behind.to_vec()].concat()));
        let subtrees: Vec<u8> = subtrees.flatten().collect();
        if names.is_empty() { Vec::new() } else { tlv(tag, &subtrees) }
    };
    CustomExtension::from_oid_content(
        &OID,
        tlv(0x30, &[list(0xa0, permitted), list(0xa1, excluded)].concat()),
    )
}

/// The certificate parameters of an authority for `example.org`.
fn of_authority() -> CertificateParams {
    let mut params = CertificateParams::default();
    let day = |year| rcgen::date_time_ymd(year, 1, 1);
    params.not_before = day(2020);
    params.not_after = day(2040);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Example");
    params.distinguished_name.push(DnType::CommonName, "constrained");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.subject_alt_names = vec![SanType::URI("spiffe://example.org".try_into().unwrap())];
    params
}

/// An authority for `example.org` whose certificate parameters are modified by `change`.
fn authority(change: impl FnOnce(&mut CertificateParams)) -> Result<Authority, AuthorityError> {
    let mut params = of_authority();
    change(&mut params);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let root = params.self_signed(&key).unwrap();
    Authority::from_pem(root.pem().as_bytes(), key.serialize_pem().as_bytes())
}

fn permits(subtree: GeneralSubtree) -> impl FnOnce(&mut CertificateParams) {
    |params| {
        params.name_constraints =
            Some(NameConstraints { permitted_subtrees: vec![subtree], excluded_subtrees: Vec::new() });
    }
}

fn request() -> IssueRequest {
    let alice: SpiffeId = "spiffe://example.org/net/alice".parse().unwrap();
    IssueRequest { not_after: now() + SignedDuration::from_hours(1), ..IssueRequest::new(alice, now()) }
}

/// Issues a leaf and checks it against the authority.
fn alice(authority: &Authority, request: &IssueRequest) -> Result<SpiffeId, String> {
    let issued = authority.issue(request).map_err(|error| error.to_string())?;
    let leaf = certificates_from_pem(issued.cert_pem.as_bytes()).unwrap().remove(0);
    let bundle = TrustBundle::from_der(&[authority.certificate().to_vec()]).unwrap();
    let none: &[Vec<u8>] = &[];
    bundle.check_leaf(&leaf, none, now()).map_err(|error| error.to_string())
}

#[test]
fn a_constrained_authority_certifies_permitted_names() {
    let organisation = || {
        let mut name = DistinguishedName::new();
        name.push(DnType::OrganizationName, "EXAMPLE ");
        GeneralSubtree::DirectoryName(name)
    };
    for constrained in [
        authority(|params| params.custom_extensions = vec![written(&[(URI, "example.org")], &[], &[])]),
        authority(|params| {
            params.custom_extensions = vec![written(&[(URI, "x.org"), (URI, "EXAMPLE.ORG")], &[], &[])];
        }),
        authority(|params| params.custom_extensions = vec![written(&[], &[(URI, ".example.org")], &[])]),
        authority(permits(GeneralSubtree::DnsName("servers.example".into()))),
        authority(permits(organisation())),
    ] {
        let id = alice(&constrained.unwrap(), &request()).unwrap();
        assert_eq!(id.as_str(), "spiffe://example.org/net/alice");
    }
}

#[test]
fn a_constrained_authority_certifies_no_other_names() {
    for (constraint, wrong) in [
        (written(&[(URI, "other.org")], &[], &[]), "other domain"),
        (written(&[(URI, ".example.org")], &[], &[]), "hosts below it alone"),
        (written(&[], &[(URI, "example.org")], &[]), "excluded"),
    ] {
        let refused = authority(|params| params.custom_extensions = vec![constraint]).unwrap_err();
        assert!(matches!(refused, AuthorityError::Forbidden(_)), "{wrong}: {refused}");
        assert!(refused.to_string().contains("spiffe://example.org"), "{refused}");
    }
    let servers = authority(permits(GeneralSubtree::DnsName("servers.example".into()))).unwrap();
    let named = |name: &str| IssueRequest { dns_names: vec![name.to_owned()], ..request() };
    for good in ["servers.example", "a.servers.example", "*.servers.example"] {
        assert!(alice(&servers, &named(good)).is_ok(), "{good}");
    }
    for bad in ["example", "aservers.example", "bank.example"] {
        assert!(alice(&servers, &named(bad)).unwrap_err().contains(bad), "{bad}");
    }
    let subnet =
        authority(permits(GeneralSubtree::IpAddress(CidrSubnet::V4([10, 0, 0, 0], [255, 0, 0, 0])))).unwrap();
    let at = |address: &str| IssueRequest { ip_addresses: vec![address.parse().unwrap()], ..request() };
    assert!(alice(&subnet, &at("10.1.2.3")).is_ok());
    assert!(alice(&subnet, &at("192.0.2.1")).unwrap_err().contains("192.0.2.1"));
    assert!(alice(&subnet, &at("2001:db8::1")).is_err());
}

#[test]
fn constraints_that_are_not_understood_are_refused() {
    for constraint in [
        written(&[(REGISTERED_ID, "\u{2a}\u{3}")], &[], &[]),
        written(&[], &[(OTHER_NAME, "\u{6}\u{1}\u{2a}\u{0}")], &[]),
        // minimum 1
        written(&[(URI, "example.org")], &[], &[0x80, 1, 1]),
        CustomExtension::from_oid_content(&OID, vec![0x30, 3, 1]),
    ] {
        let refused =
            authority(|params| params.custom_extensions = vec![constraint]).unwrap_err().to_string();
        assert!(refused.contains("not supported here"), "{refused}");
    }
}

#[test]
fn constraints_hold_for_every_certificate_below() {
    let key = || KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let day = |year| rcgen::date_time_ymd(year, 1, 1);
    let params = |name: &str, uris: &[&str]| {
        let mut params = CertificateParams::default();
        params.not_before = day(2020);
        params.not_after = day(2040);
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.subject_alt_names = uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())).collect();
        params
    };
    // A chain of root, intermediate and leaf, in which the intermediate or the leaf may have a name that the
    // root's constraints forbid.
    let check = |between_uris: &[&str], dns: Option<&str>| {
        let mut root = params("root", &["spiffe://example.org"]);
        root.custom_extensions = vec![written(&[(URI, "example.org"), (0x82, "example.org")], &[], &[])];
        let root_key = key();
        let root_der = root.self_signed(&root_key).unwrap().der().to_vec();
        let root = Issuer::new(root, root_key);
        let between = params("between", between_uris);
        let between_key = key();
        let between_der = between.signed_by(&between_key, &root).unwrap().der().to_vec();
        let mut leaf = params("alice", &["spiffe://example.org/net/alice"]);
        leaf.is_ca = IsCa::ExplicitNoCa;
        leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        leaf.extended_key_usages =
            vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth, rcgen::ExtendedKeyUsagePurpose::ClientAuth];
        leaf.subject_alt_names.extend(dns.map(|name| SanType::DnsName(name.try_into().unwrap())));
        let leaf = leaf.signed_by(&key(), &Issuer::new(between, between_key)).unwrap().der().to_vec();
        TrustBundle::from_der(&[root_der]).unwrap().check_leaf(&leaf, &[between_der], now())
    };
    check(&[], None).unwrap();
    check(&["spiffe://example.org"], Some("a.example.org")).unwrap();
    for refused in [check(&["spiffe://other.org"], None), check(&[], Some("bank.example"))] {
        let refused = refused.unwrap_err();
        assert!(
            matches!(refused, CheckError::NameConstraint { .. }) && refused.depends_on_verifier(),
            "{refused}"
        );
    }
}

#[test]
fn an_optional_dns_name_is_left_out_where_the_authority_may_not_vouch_for_it() {
    let host = "peer-0.peers.default.svc";
    let request = IssueRequest { optional_dns_names: vec![host.to_owned()], ..request() };
    let names = |authority: &Authority| {
        alice(authority, &request).unwrap();
        let issued = authority.issue(&request).unwrap();
        describe(&certificates_from_pem(issued.cert_pem.as_bytes()).unwrap()[0]).unwrap().dns_names
    };
    assert_eq!(names(&authority(|_| {}).unwrap()), [host]);
    let servers = authority(permits(GeneralSubtree::DnsName("servers.example".into()))).unwrap();
    assert!(names(&servers).is_empty());
    // An empty name matches all names.
    let without = written(&[], &[(DNS, "")], &[]);
    let no_hosts = authority(|params| params.custom_extensions = vec![without]).unwrap();
    assert!(names(&no_hosts).is_empty());

    let keys = [(); 2].map(|()| KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap());
    let [key, of_company] = keys;
    let mut company = of_authority();
    company.distinguished_name.push(DnType::OrganizationalUnitName, "of the company");
    let signed = of_authority().signed_by(&key, &Issuer::new(company, of_company)).unwrap();
    let below = Authority::from_pem(signed.pem().as_bytes(), key.serialize_pem().as_bytes()).unwrap();
    assert!(names(&below).is_empty(), "the company's own constraints are not known");
}

#[test]
fn a_cross_signed_root_keeps_its_whole_name() {
    let old = Authority::generate("example.org", now(), SignedDuration::from_hours(2));
    let next = authority(|_| ());
    let old = old.unwrap();
    let next = next.unwrap();
    let cross = certificates_from_pem(old.cross_sign(&next).unwrap().as_bytes()).unwrap();
    let leaf = certificates_from_pem(next.issue(&request()).unwrap().cert_pem.as_bytes()).unwrap().remove(0);
    let bundle = TrustBundle::from_der(&[old.certificate().to_vec()]).unwrap();
    assert_eq!(bundle.check_leaf(&leaf, &cross, now()).unwrap().as_str(), "spiffe://example.org/net/alice");
}

/// Checks a chain whose root has constraints, and whose intermediate has the name in question. Returns the
/// refusal.
fn refusal_below(
    constrain: impl FnOnce(&mut CertificateParams),
    name: impl FnOnce(&mut CertificateParams),
) -> Option<String> {
    let root = root_with(constrain);
    let between = intermediate("between", &root, name);
    let leaf = leaf(&between, |_| {});
    bundle(&[&root]).check_leaf(&leaf, &[between.der], now()).err().map(|error| error.to_string())
}

#[test]
fn an_exclusion_covers_its_names_and_those_in_doubt() {
    const EMAIL: u8 = 0x81;
    for (kind, excluded, name, is_refused) in [
        (DNS, "a.bank.example", "*.bank.example", true),
        (DNS, "example", "*.bank.example", true),
        (DNS, "shop.example", "*.bank.example", false),
        (DNS, ".bank.example", "bank.example", false),
        (DNS, ".bank.example", "www.BANK.example", true),
        (EMAIL, "ann@bank.example", "Ann@bank.example", true),
        (EMAIL, "ann@bank.example", "bob@bank.example", false),
        (EMAIL, "bank.example", "bob@bank.example", true),
        (EMAIL, "bank.example", "bob", true),
        (URI, "bank.example", "https://ann@bank.example:443/", true),
        (URI, "bank.example", "https://www.bank.example/", false),
        (URI, "bank.example", "https://192.0.2.1/", true),
        (URI, "bank.example", "https://[2001:db8::1]/", true),
        (URI, "bank.example", "file:///a", true),
    ] {
        let alternative = match kind {
            DNS => SanType::DnsName(name.try_into().unwrap()),
            EMAIL => SanType::Rfc822Name(name.try_into().unwrap()),
            _ => SanType::URI(name.try_into().unwrap()),
        };
        let refusal = refusal_below(
            |root| root.custom_extensions = vec![written(&[], &[(kind, excluded)], &[])],
            |between| between.subject_alt_names = vec![alternative],
        );
        assert_eq!(
            refusal.map(|refusal| refusal.contains(name)),
            is_refused.then_some(true),
            "{excluded} {name}"
        );
    }
}

#[test]
fn a_permitted_host_does_not_permit_the_wildcard_that_matches_it() {
    let host = authority(permits(GeneralSubtree::DnsName("a.servers.example".into()))).unwrap();
    assert!(
        alice(&host, &IssueRequest { dns_names: vec!["*.servers.example".to_owned()], ..request() }).is_err()
    );
}

#[test]
fn a_directory_name_matches_by_the_type_and_the_value_of_its_parts() {
    for (kind, value, is_refused) in [
        (DnType::CommonName, "BETWEEN", true),
        (DnType::CommonName, "other", false),
        (DnType::OrganizationName, "between", false),
    ] {
        let mut name = DistinguishedName::new();
        name.push(kind, value);
        let constraints = NameConstraints {
            permitted_subtrees: Vec::new(),
            excluded_subtrees: vec![GeneralSubtree::DirectoryName(name)],
        };
        let refusal = refusal_below(|root| root.name_constraints = Some(constraints), |_| {});
        assert_eq!(
            refusal.map(|refusal| refusal.contains("the name CN=between")),
            is_refused.then_some(true),
            "{value}"
        );
    }
}
