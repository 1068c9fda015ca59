//! The root by which applications trust the peers that serve them, and the server certificates that it
//! issues.
//!
//! It is not a root of the network: it names no trust domain, so no peer accepts it, and replacing the
//! network's CA does not concern applications. Its certificates follow RFC 5280 as strictly as OpenSSL's
//! `X509_V_FLAG_X509_STRICT` asks, which Python 3.13 sets.

use std::net::IpAddr;

use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls_pki_types::PrivatePkcs8KeyDer;
use zeroize::Zeroizing;

use crate::authority::{
    AuthorityError, BACKDATED, ROOT_VALIDITY, certificate_to_pem, check_validity, cut, issuer_of, name,
    new_params,
};
use crate::sign::{KeyError, pkcs8_from_pem};
use crate::{certificate, certificates_from_pem, names};

/// Validity of a server certificate. A guess: outside Kubernetes a person renews it, and Apple's systems
/// refuse more than 825 days.
pub const SERVER_VALIDITY: SignedDuration = SignedDuration::from_hours(365 * 24);
/// The most names of a server certificate. With names of 100 characters it stays below the size that this
/// crate reads.
pub const SERVER_NAMES_MAX: usize = 128;

/// A root for applications, with its key.
pub struct ApplicationRoot {
    certificate: Vec<u8>,
    certificate_pem: String,
    key_pem: Zeroizing<String>,
    not_before: Timestamp,
    not_after: Timestamp,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate of the port for applications, with its key.
#[derive(Clone)]
pub struct ServerCertificate {
    /// One certificate, without the root.
    pub certificate_pem: String,
    /// PKCS #8; wiped from memory when dropped.
    pub key_pem: Zeroizing<String>,
    pub not_after: Timestamp,
}

impl std::fmt::Debug for ApplicationRoot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApplicationRoot").field("not_after", &self.not_after).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for ServerCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerCertificate").field("not_after", &self.not_after).finish_non_exhaustive()
    }
}

impl ApplicationRoot {
    /// A new root, valid for ten years. `label`, such as the network's name, appears in its subject.
    pub fn generate(label: &str, now: Timestamp) -> Result<Self, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = new_params(now - BACKDATED, now + ROOT_VALIDITY)?;
        // The suffix distinguishes the roots of one network while one replaces the other.
        let suffix = hex::encode(&params.key_identifier(&key)[..4]);
        params.distinguished_name =
            name(&format!("{} {suffix}", cut(&format!("Sorcha applications {label}"), 55)));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Self::from_pem(params.self_signed(&key)?.pem(), key.serialize_pem())
    }

    /// Loads a root and its key, and checks that they belong together.
    pub fn from_pem(certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Result<Self, AuthorityError> {
        let roots = certificates_from_pem(certificate.as_ref())?;
        let [root] = roots.as_slice() else { return Err(AuthorityError::SeveralRoots(roots.len())) };
        let parsed = certificate::parse(root)?;
        if !parsed.is_ca() {
            return Err(AuthorityError::Unsuitable(format!(
                "the certificate of {} is not that of a CA: give the root, not a server's certificate",
                parsed.subject()
            )));
        }
        let der = pkcs8_from_pem(key.as_ref())?;
        let der = PrivatePkcs8KeyDer::from(der.as_slice());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ECDSA_P256_SHA256);
        let key = key.map_err(|_| KeyError::Unusable)?;
        if certificate::public_key(&parsed)? != key.public_key_raw() {
            return Err(AuthorityError::Unsuitable(
                "the key does not belong to the root's certificate: restore both from one backup".into(),
            ));
        }
        let (not_before, not_after) = certificate::validity(&parsed)?;
        Ok(Self {
            certificate_pem: certificate_to_pem(root),
            key_pem: Zeroizing::new(key.serialize_pem()),
            not_before,
            not_after,
            issuer: issuer_of(&parsed, key),
            certificate: root.clone(),
        })
    }

    /// The root as PEM: what applications put into `SORCHA_CA`.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The key, PKCS #8 PEM. Keep it with mode 0600.
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// When the root expires.
    pub fn not_after(&self) -> Timestamp {
        self.not_after
    }

    /// Issues a server certificate with a new key. A name is an IP address or a DNS name, whose first label
    /// may be `*`.
    pub fn issue(
        &self,
        server_names: &[String],
        now: Timestamp,
    ) -> Result<ServerCertificate, AuthorityError> {
        let count = server_names.len();
        if !(1..=SERVER_NAMES_MAX).contains(&count) {
            return Err(AuthorityError::Unsuitable(format!(
                "a server certificate cannot have {count} names: give 1 to {SERVER_NAMES_MAX}"
            )));
        }
        let not_before = (now - BACKDATED).max(self.not_before);
        let not_after = (now + SERVER_VALIDITY).min(self.not_after);
        check_validity(not_before, not_after, self.not_after)?;
        let mut params = new_params(not_before, not_after)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.subject_alt_names =
            server_names.iter().map(|name| alternative_name(name)).collect::<Result<_, _>>()?;

        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let unnamed = params.signed_by(&key, &self.issuer)?;
        let root = certificate::parse(&self.certificate)?;
        let subject = names::with_common_name(None, "Sorcha peers")?;
        let issued = names::replace(unnamed.der(), root.subject().as_raw(), &subject, self.issuer.key())?;
        let (_, not_after) = certificate::validity(&certificate::parse(&issued)?)?;
        Ok(ServerCertificate {
            certificate_pem: certificate_to_pem(&issued),
            key_pem: Zeroizing::new(key.serialize_pem()),
            not_after,
        })
    }
}

/// Whether this root has signed the certificate. Both are DER.
pub fn is_issued_by(certificate: &[u8], root: &[u8]) -> bool {
    let (Ok(root), Ok(leaf)) = (certificate::parse(root), certificate::parse(certificate)) else {
        return false;
    };
    leaf.issuer() == root.subject() && leaf.verify_signature(Some(root.public_key())).is_ok()
}

fn alternative_name(name: &str) -> Result<SanType, AuthorityError> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if name.len() > 253 || !name.strip_prefix("*.").unwrap_or(name).split('.').all(is_label) {
        return Err(AuthorityError::Unsuitable(format!(
            "'{}' is neither a DNS name nor an IP address: give the host alone, without scheme or port",
            cut(name, 300)
        )));
    }
    Ok(SanType::DnsName(name.try_into()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{TrustBundle, describe};

    const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

    fn der(pem: &str) -> Vec<u8> {
        certificates_from_pem(pem.as_bytes()).expect("PEM").remove(0)
    }

    #[test]
    fn a_stored_root_issues_for_names_wildcards_and_addresses() {
        let first = ApplicationRoot::generate("ledger", NOW).expect("a root");
        let root = ApplicationRoot::from_pem(first.certificate_pem(), first.key_pem()).expect("it loads");
        let names = ["api.example.org", "*.peers.ledger.svc", "::1"].map(String::from);
        let server = root.issue(&names, NOW).expect("a certificate");
        let certificate = der(&server.certificate_pem);
        let fields = describe(&certificate).expect("readable");
        assert_eq!((fields.dns_names.as_slice(), fields.ip_addresses.len()), (&names[..2], 1));
        assert_eq!((fields.not_after, server.not_after), (NOW + SERVER_VALIDITY, fields.not_after));
        assert!(is_issued_by(&certificate, &der(first.certificate_pem())));
        let other = ApplicationRoot::generate("ledger", NOW).expect("a root");
        assert!(!is_issued_by(&certificate, &der(other.certificate_pem())));
    }

    #[test]
    fn a_certificate_ends_with_its_root_at_the_latest() {
        let root = ApplicationRoot::generate("ledger", NOW).expect("a root");
        let issue = |at| root.issue(&["localhost".to_owned()], at).map(|server| server.not_after);
        assert_eq!(issue(root.not_after() - SignedDuration::from_hours(1)), Ok(root.not_after()));
        assert!(issue(root.not_after() + SignedDuration::from_hours(1)).is_err());
    }

    #[test]
    fn wrong_names_and_wrong_files_are_refused() {
        let [root, other] = [(); 2].map(|()| ApplicationRoot::generate("ledger", NOW).expect("a root"));
        for name in ["", "*", "a.*.b", "host:7453", "https://host", "a..b"] {
            assert!(root.issue(&[name.to_owned()], NOW).is_err(), "{name}");
        }
        assert!(root.issue(&[], NOW).is_err());
        assert!(ApplicationRoot::from_pem(root.certificate_pem(), other.key_pem()).is_err());
        let server = root.issue(&["localhost".to_owned()], NOW).expect("a certificate");
        assert!(ApplicationRoot::from_pem(&server.certificate_pem, &*server.key_pem).is_err());
    }

    #[test]
    fn no_peer_accepts_the_root_as_one_of_a_network() {
        let root = ApplicationRoot::generate("ledger", NOW).expect("a root");
        assert!(TrustBundle::from_der(&[der(root.certificate_pem())]).is_err());
    }
}
