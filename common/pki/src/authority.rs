//! The certificate authority of a trust domain: creates its root and issues leaf certificates.

use std::net::IpAddr;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use ring::rand::SystemRandom;
use rustls_pki_types::PrivatePkcs8KeyDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use zeroize::Zeroizing;

use crate::sign::{KeyError, pkcs8_from_pem};
use crate::spiffe::{SpiffeError, SpiffeId, check_trust_domain, root_uri};
use crate::trust::{CheckError, TrustBundle, TrustError};
use crate::{PemError, certificate, certificates_from_pem, constraints, names};

/// Validity of a leaf certificate (docs/operating/certificates.md).
pub const LEAF_VALIDITY: SignedDuration = SignedDuration::from_hours(30 * 24);
/// Default validity of a root: ten years (a guess; roots are replaced in stages, see
/// docs/operating/certificates.md).
pub const ROOT_VALIDITY: SignedDuration = SignedDuration::from_hours(10 * 365 * 24);
/// The validity of a certificate begins this long before it is issued, for clocks that are behind.
pub const BACKDATED: SignedDuration = SignedDuration::from_mins(5);
/// The most DNS names, and the most IP addresses, of a leaf.
pub const NAMES_MAX: usize = 64;

/// A root with its key.
pub struct Authority {
    trust_domain: String,
    certificate: Vec<u8>,
    certificate_pem: String,
    key_pem: Zeroizing<String>,
    not_before: Timestamp,
    not_after: Timestamp,
    issuer: Issuer<'static, KeyPair>,
}

/// The content of a new leaf certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssueRequest {
    /// Its only URI.
    pub uri: SpiffeId,
    /// At most [`NAMES_MAX`]; for clients that check names, such as browsers. Peers check only the URI.
    pub dns_names: Vec<String>,
    /// Additional DNS names. A name is left out if the root's name constraints forbid it. All are left out if
    /// another authority signed the root, because that authority's constraints are unknown here.
    pub optional_dns_names: Vec<String>,
    /// At most [`NAMES_MAX`].
    pub ip_addresses: Vec<IpAddr>,
    /// Start of validity in whole seconds, at the earliest that of the root.
    pub not_before: Timestamp,
    /// End of validity, at the latest that of the root.
    pub not_after: Timestamp,
}

impl IssueRequest {
    /// A request with the default validity: from five minutes before `now` until 30 days after it.
    pub fn new(uri: SpiffeId, now: Timestamp) -> Self {
        Self {
            uri,
            dns_names: Vec::new(),
            optional_dns_names: Vec::new(),
            ip_addresses: Vec::new(),
            not_before: now - BACKDATED,
            not_after: now + LEAF_VALIDITY,
        }
    }
}

/// A leaf certificate with its key, both PEM.
#[derive(Clone)]
pub struct IssuedCertificate {
    /// One certificate.
    pub cert_pem: String,
    /// PKCS #8; wiped from memory when dropped.
    pub key_pem: Zeroizing<String>,
}

impl std::fmt::Debug for IssuedCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IssuedCertificate").field("cert_pem", &self.cert_pem).finish_non_exhaustive()
    }
}

/// Why an authority could not be loaded, or a certificate not issued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityError {
    /// A part of a SPIFFE URI is invalid.
    #[error(transparent)]
    Name(#[from] SpiffeError),
    /// The CA's certificate file cannot be parsed.
    #[error("the CA certificate is not readable: {0}")]
    Certificate(#[from] PemError),
    /// The CA's certificate is not a root of this project's kind.
    #[error(transparent)]
    Root(#[from] TrustError),
    /// The CA's key file cannot be parsed.
    #[error("the CA key is not readable: {0}")]
    Key(#[from] KeyError),
    /// The key does not belong to the certificate.
    #[error("the CA key does not belong to the CA certificate: both must come from the same create-ca")]
    KeyMismatch,
    /// The file has to contain exactly the root.
    #[error("the CA certificate file holds {0} certificates; expected exactly one")]
    SeveralRoots(usize),
    /// This CA cannot issue the requested certificate. Holds the complete message.
    #[error("{0}")]
    Unsuitable(String),
    /// The root's name constraints forbid the certificate.
    #[error("{0}: have the CA signed with constraints that permit it")]
    Forbidden(CheckError),
    /// The system gave no entropy, or the library failed.
    #[error("the certificate could not be made: {0}")]
    Failed(String),
}

impl From<rcgen::Error> for AuthorityError {
    fn from(error: rcgen::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<CheckError> for AuthorityError {
    fn from(error: CheckError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").field("trust_domain", &self.trust_domain).finish_non_exhaustive()
    }
}

impl Authority {
    /// A new root for a trust domain, valid from five minutes before `now`, signed by its own key.
    pub fn generate(
        trust_domain: &str,
        now: Timestamp,
        validity: SignedDuration,
    ) -> Result<Self, AuthorityError> {
        check_trust_domain(trust_domain)?;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let not_before = now - BACKDATED;
        let not_after = now + validity;
        check_validity(not_before, not_after, not_after)?;
        let params = root_params(new_params(not_before, not_after)?, trust_domain, &key)?;
        let certificate = params.self_signed(&key)?;
        Self::from_pem(certificate.pem().as_bytes(), key.serialize_pem().as_bytes())
    }

    /// Loads a root and its key from PEM, and checks that they belong together.
    pub fn from_pem(certificate_pem: &[u8], key: &[u8]) -> Result<Self, AuthorityError> {
        let roots = certificates_from_pem(certificate_pem)?;
        let [root] = roots.as_slice() else { return Err(AuthorityError::SeveralRoots(roots.len())) };
        let bundle = TrustBundle::from_der(std::slice::from_ref(root))?;
        let trust_domain =
            bundle.trust_domains().next().expect("a bundle of one root has one domain").to_owned();

        let der = pkcs8_from_pem(key)?;
        let der = PrivatePkcs8KeyDer::from(der.as_slice());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ECDSA_P256_SHA256);
        let key = key.map_err(|_| KeyError::Unusable)?;
        let parsed = certificate::parse(root)?;
        let (not_before, not_after) = certificate::validity(&parsed)?;
        if certificate::public_key(&parsed)? != key.public_key_raw() {
            return Err(AuthorityError::KeyMismatch);
        }
        let uri = root_uri(&trust_domain);
        constraints::check_name(&parsed, &uri, &GeneralName::URI(&uri)).map_err(AuthorityError::Forbidden)?;
        Ok(Self {
            trust_domain,
            certificate_pem: certificate_to_pem(root),
            key_pem: Zeroizing::new(key.serialize_pem()),
            not_before,
            not_after,
            issuer: issuer_of(&parsed, key),
            certificate: root.clone(),
        })
    }

    /// The trust domain that it issues certificates for.
    pub fn trust_domain(&self) -> &str {
        &self.trust_domain
    }

    /// The root, PEM: what peers put into `ca.crt`.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The root, DER.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// The key, PKCS #8 PEM. Keep it with mode 0600.
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// When the root expires.
    pub fn not_after(&self) -> Timestamp {
        self.not_after
    }

    /// Issues a leaf with a new key.
    pub fn issue(&self, request: &IssueRequest) -> Result<IssuedCertificate, AuthorityError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let cert_pem = self.issue_for_request(request, &key)?;
        Ok(IssuedCertificate { cert_pem, key_pem: Zeroizing::new(key.serialize_pem()) })
    }

    /// Signs the root of the next authority with this one, and returns that certificate as PEM. With it in
    /// the chain, peers that trust only this root accept what the next authority signs (RFC 4210 § 4.4, "new
    /// with old").
    pub fn cross_sign(&self, next: &Self) -> Result<String, AuthorityError> {
        if next.trust_domain != self.trust_domain {
            return Err(self.other_domain(&root_uri(&next.trust_domain)));
        }
        let root = certificate::parse(&next.certificate)?;
        let params = new_params(next.not_before, next.not_after.min(self.not_after))?;
        let mut params = root_params(params, &next.trust_domain, next.issuer.key())?;
        params.key_identifier_method = key_identifier(&root);
        // A root created by another tool may have any name, so copy it.
        Ok(certificate_to_pem(&self.sign(params, root.subject().as_raw(), next.issuer.key())?))
    }

    /// Signs a certificate for a subject and its key. The subject and the result are DER.
    fn sign(
        &self,
        mut params: CertificateParams,
        subject: &[u8],
        key: &impl PublicKeyData,
    ) -> Result<Vec<u8>, AuthorityError> {
        params.use_authority_key_identifier_extension = true;
        let unnamed = params.signed_by(key, &self.issuer)?;
        let root = certificate::parse(&self.certificate)?;
        Ok(names::replace(unnamed.der(), root.subject().as_raw(), subject, self.issuer.key())?)
    }

    fn other_domain(&self, uri: &str) -> AuthorityError {
        let own = &self.trust_domain;
        AuthorityError::Unsuitable(format!(
            "{uri} is not of this CA's trust domain: it issues for spiffe://{own}/ only"
        ))
    }

    /// Issues a leaf (PEM) for a key, such as that of a signing request. Everything else in the certificate
    /// comes from `request`.
    pub fn issue_for_request(
        &self,
        request: &IssueRequest,
        key: &impl PublicKeyData,
    ) -> Result<String, AuthorityError> {
        if request.uri.trust_domain() != self.trust_domain {
            return Err(self.other_domain(request.uri.as_str()));
        }
        let root = certificate::parse(&self.certificate)?;
        let is_first = root.issuer() == root.subject();
        let optional = request.optional_dns_names.iter();
        let permits = |name: &str| constraints::check_name(&root, name, &GeneralName::DNSName(name)).is_ok();
        let optional = optional.filter(|name| is_first && permits(name));
        let dns_names: Vec<&String> = request.dns_names.iter().chain(optional).collect();
        let most = dns_names.len().max(request.ip_addresses.len());
        if most > NAMES_MAX {
            return Err(AuthorityError::Unsuitable(format!(
                "{most} names are too many for one certificate: at most {NAMES_MAX} DNS names and {NAMES_MAX} addresses"
            )));
        }
        let not_after = request.not_after.min(self.not_after);
        // A validity that ends before that of the root begins is kept: such a certificate is only useful for
        // tests.
        let earliest = if not_after > self.not_before { self.not_before } else { request.not_before };
        let not_before = request.not_before.max(earliest);
        check_validity(not_before, not_after, self.not_after)?;
        let mut params = new_params(not_before, not_after)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.subject_alt_names = vec![uri_name(request.uri.as_str())?];
        for dns in dns_names {
            let valid = !dns.is_empty()
                && dns.len() <= 253
                && dns.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._*".contains(&byte));
            let text = dns.as_str().try_into().ok().filter(|_| valid);
            let unsuitable = || {
                let dns = cut(dns, 300);
                AuthorityError::Unsuitable(format!("'{dns}' is not a DNS name that a certificate can carry"))
            };
            params.subject_alt_names.push(SanType::DnsName(text.ok_or_else(unsuitable)?));
        }
        params.subject_alt_names.extend(request.ip_addresses.iter().copied().map(SanType::IpAddress));
        let subject =
            names::with_common_name(constraints::subject_prefix(&root), cut(request.uri.peer(), 64))?;
        let issued = self.sign(params, &subject, key)?;
        constraints::check(&root, &certificate::parse(&issued)?).map_err(AuthorityError::Forbidden)?;
        Ok(certificate_to_pem(&issued))
    }
}

/// A root's key with its key identifier, but without its name, which rcgen cannot always read.
pub(crate) fn issuer_of(root: &X509Certificate<'_>, key: KeyPair) -> Issuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.key_identifier_method = key_identifier(root);
    Issuer::new(params, key)
}

/// The identifier by which certificates name the key of this root (RFC 5280 § 4.2.1.2).
fn key_identifier(root: &X509Certificate<'_>) -> KeyIdMethod {
    let given = root.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(identifier) => Some(identifier.0.to_vec()),
        _ => None,
    });
    given.map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified)
}

/// A new authority whose certificate an external authority has to sign. Peers need not trust the external
/// authority.
pub struct UnsignedAuthority {
    key_pem: Zeroizing<String>,
    request_pem: String,
}

impl UnsignedAuthority {
    /// Generates a key and a signing request for a trust domain.
    pub fn generate(trust_domain: &str) -> Result<Self, AuthorityError> {
        check_trust_domain(trust_domain)?;
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let request =
            root_params(CertificateParams::default(), trust_domain, &key)?.serialize_request(&key)?;
        Ok(Self { key_pem: Zeroizing::new(key.serialize_pem()), request_pem: request.pem()? })
    }

    /// The signing request (PKCS #10, RFC 2986, PEM).
    pub fn request_pem(&self) -> &str {
        &self.request_pem
    }

    /// Completes the authority with its signed certificate (PEM). Further certificates of the chain are
    /// ignored, since peers trust the first one directly.
    pub fn signed(&self, certificates: &[u8]) -> Result<Authority, AuthorityError> {
        let certificates = certificates_from_pem(certificates)?;
        let first = certificates.first().ok_or(AuthorityError::SeveralRoots(0))?;
        Authority::from_pem(certificate_to_pem(first).as_bytes(), self.key_pem.as_bytes())
    }
}

/// The parameters of a root, which do not depend on who signs it.
fn root_params(
    mut params: CertificateParams,
    trust_domain: &str,
    key: &KeyPair,
) -> Result<CertificateParams, AuthorityError> {
    // The suffix distinguishes roots of one domain, in messages and in chains (RFC 5280 § 4.1.2.4).
    let tail = hex::encode(&params.key_identifier(key)[..4]);
    params.distinguished_name = name(&format!("{} {tail}", cut(&format!("Sorcha CA {trust_domain}"), 55)));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.subject_alt_names = vec![uri_name(&root_uri(trust_domain))?];
    Ok(params)
}

/// One certificate as PEM (RFC 7468 § 5).
pub fn certificate_to_pem(certificate: &[u8]) -> String {
    crate::pem::encode_section("CERTIFICATE", certificate)
}

pub(crate) fn name(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}

fn uri_name(uri: &str) -> Result<SanType, AuthorityError> {
    Ok(SanType::URI(uri.try_into()?))
}

/// The parameters of a certificate with this validity and a random serial number.
pub(crate) fn new_params(
    not_before: Timestamp,
    not_after: Timestamp,
) -> Result<CertificateParams, AuthorityError> {
    let mut params = CertificateParams::default();
    let calendar = |at: Timestamp| {
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(u64::try_from(at.as_second()).unwrap_or(0))
    };
    params.not_before = calendar(not_before);
    params.not_after = calendar(not_after);
    let random = ring::rand::generate::<[u8; 16]>(&SystemRandom::new());
    let random = random.map_err(|_| AuthorityError::Failed("the system gave no random numbers".into()))?;
    let mut serial = random.expose();
    // It has to be positive (RFC 5280 § 4.1.2.2).
    serial[0] = (serial[0] & 0x7f) | 0x40;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}

/// Checks that a certificate ends after it begins.
pub(crate) fn check_validity(
    not_before: Timestamp,
    not_after: Timestamp,
    ca: Timestamp,
) -> Result<(), AuthorityError> {
    if not_before < not_after {
        return Ok(());
    }
    Err(AuthorityError::Unsuitable(format!(
        "the certificate would end at {not_after:.0}, before it begins at {not_before:.0}: choose a longer validity, or renew the CA, which ends at {ca:.0}"
    )))
}

pub(crate) fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
