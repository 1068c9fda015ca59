//! Fuzzes certificates, signing requests, trust bundles, and the `denied` file.

use std::sync::LazyLock;

use jiff::Timestamp;
use sorcha_pki::{
    Authority, Denied, IssueRequest, PublicKey, SigningKey, SpiffeId, TrustBundle, certificates_from_pem,
    describe, trust,
};

use crate::script::Script;
use crate::vectors;

/// The trusted root from the test vectors, and a time at which its certificates are valid.
struct Fixture {
    trusted: TrustBundle,
    authority: Authority,
    at: Timestamp,
}

static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
    let of = &vectors::SIGNATURES["authority"];
    let pem = |name: &str| of[name].as_str().expect("a PEM text").as_bytes();
    Fixture {
        trusted: TrustBundle::from_pem(pem("certificate_pem")).expect("a root"),
        authority: Authority::from_pem(pem("certificate_pem"), pem("key_pem")).expect("a root with its key"),
        at: Timestamp::from_millisecond(1_700_000_000_123).expect("a time"),
    }
});

/// A certificate chain from a handshake, leaf first. If it is accepted, the identity must be the one in its
/// leaf.
pub(crate) fn certificates(input: &[u8]) {
    let mut script = Script::new(input);
    let leaf = script.part();
    let mut intermediates = Vec::new();
    while !script.is_over() && intermediates.len() < 8 {
        intermediates.push(script.part());
    }
    let claimed = trust::leaf_identity_of(leaf);
    let _described = describe(leaf);
    let _verified = PublicKey::of_certificate(leaf).and_then(|key| key.verify(b"a message", leaf));
    if let Ok(chain) = FIXTURE.trusted.check_chain(leaf, &intermediates, FIXTURE.at) {
        assert_eq!(claimed.as_ref(), Ok(&chain.uri));
        assert_eq!(chain.uri.trust_domain(), "acme.example");
    }
}

/// PEM files: bundles, certificates and keys. An accepted bundle must round-trip.
pub(crate) fn pem(input: &[u8]) {
    let _found = certificates_from_pem(input);
    let _key = SigningKey::from_pem(input);
    if let Ok(bundle) = TrustBundle::from_pem(input) {
        let roots: Vec<Vec<u8>> = bundle.roots().map(|root| root.der().to_vec()).collect();
        let again = TrustBundle::from_der(&roots).expect("what was taken is taken again");
        assert!(again.roots().map(trust::Root::der).eq(bundle.roots().map(trust::Root::der)));
    }
}

/// A signing request. Whatever it asks for, the issued certificate must carry the identity that the issuer
/// chose.
pub(crate) fn requests(input: &[u8]) {
    let Ok(asked) = PublicKey::of_request(input) else { return };
    let Fixture { authority, trusted, at } = &*FIXTURE;
    let uri: SpiffeId = "spiffe://acme.example/payments/newcomer".parse().expect("a URI");
    if let Ok(issued) = authority.issue_for_request(&IssueRequest::new(uri.clone(), *at), &asked) {
        let der = certificates_from_pem(issued.as_bytes()).expect("a certificate");
        assert_eq!(trusted.check_leaf(&der[0], &[] as &[&[u8]], *at), Ok(uri));
    }
}

/// The file `denied`. Its parsed entries must round-trip.
pub(crate) fn denied(input: &[u8]) {
    static OWN: LazyLock<SpiffeId> =
        LazyLock::new(|| "spiffe://acme.example/payments/peers-0".parse().expect("a URI"));
    let Ok(denied) = Denied::parse(input, &OWN) else { return };
    let bans = denied.bans.iter().map(|target| format!("ban {target}\n"));
    let revoked = denied.revoked.iter().map(|(peer, before)| {
        let before = before.map_or_default(|before| format!(" {before}"));
        format!("revoke {peer}{before}\n")
    });
    let text: String = bans.chain(revoked).collect();
    let again = Denied::parse(text.as_bytes(), &OWN).expect("it was read before");
    assert_eq!((again.bans, again.revoked), (denied.bans, denied.revoked), "{text}");
}
