//! The files of a peer that gets its certificate from the operator (enrolment): certificate, key, root
//! certificates, and the source file that lists the operator's servers. Decides from them whether a renewal
//! is due, and checks and writes what the operator issues.

use std::path::PathBuf;

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};
use sorcha_pki::enrolment::{EnrolmentSource, SOURCE_FILE, TOKEN_FILE, renew_at};
use sorcha_pki::files::{
    CERTIFICATE_FILE, IdentityContent, KEY_FILE, RETIRED_FILE, TRUST_FILE, link_files, read, read_identity,
    read_optional, swap_identity,
};
use sorcha_pki::{
    SigningKey, SpiffeId, TrustBundle, VerifiedChain, certificates_from_pem, describe, private_key_from_pem,
};

use super::{EnrolmentError, answer_error, file_error};

/// Peers that were created together renew their certificates within this time.
const RENEWAL_SPREAD: SignedDuration = SignedDuration::from_hours(24);

/// Whether the peer needs a new certificate; the text is the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CertificateState {
    Valid,
    /// The certificate is still usable.
    RenewalDue(&'static str),
    Unusable(&'static str),
}

/// Root certificates in PEM: the trusted ones (`ca.crt`) and the retired ones (`retired.crt`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Roots {
    trust: Vec<u8>,
    retired: Vec<u8>,
}

impl Roots {
    pub(super) fn new(trust: String, retired: String) -> Self {
        Self { trust: trust.into_bytes(), retired: retired.into_bytes() }
    }
}

#[derive(Debug)]
pub(super) struct CertificateFiles {
    /// The directory that `tls` reads.
    pub(super) tls: PathBuf,
    /// The directory with the list of servers and, in a cluster, the pod's token and the roots. May be the
    /// same as `tls`.
    source: PathBuf,
    pub(super) uri: SpiffeId,
    /// SHA-256 of the trusted roots when the last certificate was issued. While they are unchanged, a root
    /// mismatch causes no further request: the operator would issue the same again.
    issued_for: Mutex<Option<[u8; 32]>>,
    /// The roots that the operator sent, if no other program writes them to the source directory.
    received_roots: Mutex<Option<Roots>>,
}

impl CertificateFiles {
    pub(super) fn new(tls: PathBuf, source: PathBuf, uri: SpiffeId) -> Self {
        Self { tls, source, uri, issued_for: Mutex::default(), received_roots: Mutex::default() }
    }

    pub(super) fn state(&self, is_revoked: bool) -> CertificateState {
        self.state_at(Timestamp::now(), is_revoked)
    }

    pub(super) fn state_at(&self, now: Timestamp, is_revoked: bool) -> CertificateState {
        // Completes a write that a crash has interrupted.
        let _ = link_files(&self.tls);
        let Ok(own) = self.identity() else {
            return CertificateState::Unusable("none was issued yet");
        };
        let Some(certificate) =
            certificates_from_pem(&own.certificate).ok().and_then(|it| describe(&it[0]).ok())
        else {
            return CertificateState::Unusable("the last one cannot be read");
        };
        if now > certificate.not_after {
            return CertificateState::Unusable("the last one has expired");
        }
        let roots = match self.roots() {
            Ok(Some(roots)) => roots,
            Ok(None) | Err(_) => Roots { trust: own.trust.clone(), retired: own.retired.clone() },
        };
        let is_up_to_date = *self.issued_for.lock() == Some(Sha256::digest(&roots.trust).into());
        let identity = (&*own.certificate, &**own.key);
        let Ok(chain) = self.check(identity, &roots.trust, now) else {
            return match (self.check(identity, &own.trust, now).is_ok(), is_up_to_date) {
                (true, true) => CertificateState::Valid,
                (true, false) => CertificateState::RenewalDue("its root is no longer trusted"),
                (false, _) => CertificateState::Unusable("the last one is not trusted, or not for this peer"),
            };
        };
        if is_revoked {
            return CertificateState::RenewalDue("it was revoked");
        }
        let bundle = TrustBundle::from_pem(&roots.trust).unwrap_or_default();
        let issuer = bundle.roots().find(|root| root.trust_domain() == self.uri.trust_domain());
        if !is_up_to_date && issuer.is_some_and(|root| *root.sha256() != chain.root_sha256) {
            return CertificateState::RenewalDue("there is a new root");
        }
        // Each peer delays its renewal by a fraction derived from its URI, so that all its checks give the
        // same time.
        let share = f64::from(Sha256::digest(self.uri.as_str())[0]) / 256.0;
        let lifetime = certificate.not_after.duration_since(certificate.not_before);
        let delay = RENEWAL_SPREAD.mul_f64(share).min(lifetime / 6);
        if now >= renew_at(certificate.not_before, certificate.not_after) + delay {
            return CertificateState::RenewalDue("a third of its lifetime is over");
        }
        CertificateState::Valid
    }

    fn identity(&self) -> Result<IdentityContent, EnrolmentError> {
        read_identity(&self.tls, self.uri.peer()).map_err(file_error)
    }

    /// Checks that a certificate is for this peer and this key, and valid by these roots.
    fn check(
        &self,
        (certificate, key): (&[u8], &[u8]),
        trust: &[u8],
        now: Timestamp,
    ) -> Result<VerifiedChain, EnrolmentError> {
        let certificates = certificates_from_pem(certificate).map_err(answer_error)?;
        let leaf = &certificates[0];
        let intermediates = &certificates[1..];
        let roots = TrustBundle::from_pem(trust).map_err(answer_error)?;
        let chain = roots.check_chain(leaf, intermediates, now).map_err(answer_error)?;
        let is_of_key = SigningKey::from_pem(key).ok().and_then(|key| key.is_of(leaf).ok());
        if chain.uri != self.uri || is_of_key != Some(true) {
            return Err(answer_error("the certificate is not for this peer's key"));
        }
        Ok(chain)
    }

    /// Outside of a cluster no other program writes the roots.
    pub(super) fn needs_roots_from_operator(&self) -> bool {
        self.source == self.tls
    }

    pub(super) fn set_received_roots(&self, roots: Roots) {
        *self.received_roots.lock() = Some(roots);
    }

    /// The newest roots, from the source directory or the operator.
    fn roots(&self) -> Result<Option<Roots>, EnrolmentError> {
        if self.needs_roots_from_operator() {
            return Ok(self.received_roots.lock().clone());
        }
        let file = |name: &str| read_optional(&self.source.join(name)).map_err(file_error);
        let roots = Roots { trust: file(TRUST_FILE)?, retired: file(RETIRED_FILE)? };
        Ok((!roots.trust.is_empty()).then_some(roots))
    }

    /// The roots to check the operator by.
    pub(super) fn trusted_roots(&self) -> Result<Vec<u8>, EnrolmentError> {
        match (self.roots()?, self.identity()) {
            (Some(roots), _) => Ok(roots.trust),
            (None, Ok(own)) => Ok(own.trust),
            (None, Err(_)) => read(&self.tls.join(TRUST_FILE)).map_err(file_error),
        }
    }

    /// Writes the newest roots beside the certificate, if it is valid by them. Otherwise a new certificate
    /// has to come first.
    pub(super) fn update_roots(&self) -> Result<(), EnrolmentError> {
        let Some(roots) = self.roots()? else { return Ok(()) };
        let own = self.identity()?;
        let is_same = (&own.trust, &own.retired) == (&roots.trust, &roots.retired);
        let identity = (&*own.certificate, &**own.key);
        if is_same || self.check(identity, &roots.trust, Timestamp::now()).is_err() {
            return Ok(());
        }
        let (_, source) = self.source()?;
        self.write(identity, &roots, &source)
    }

    fn write(
        &self,
        (certificate, key): (&[u8], &[u8]),
        roots: &Roots,
        source: &[u8],
    ) -> Result<(), EnrolmentError> {
        let mut files = vec![
            (CERTIFICATE_FILE, certificate, 0o644),
            (KEY_FILE, key, 0o600),
            (TRUST_FILE, &*roots.trust, 0o644),
            (RETIRED_FILE, &*roots.retired, 0o644),
        ];
        // All files of the directory are replaced together.
        if self.source == self.tls {
            files.push((SOURCE_FILE, source, 0o644));
        }
        swap_identity(&self.tls, &files).map_err(file_error)
    }

    /// The servers, and the text of their file.
    pub(super) fn source(&self) -> Result<(EnrolmentSource, Vec<u8>), EnrolmentError> {
        let file = self.source.join(SOURCE_FILE);
        let text = read(&file).map_err(file_error)?;
        let source: Result<EnrolmentSource, _> = sorcha_text::file::decode_text_leniently(&text).parse();
        Ok((source.map_err(|error| file_error(format!("{}: {error}", file.display())))?, text))
    }

    /// The service-account token of the peer's pod.
    pub(super) fn pod_token(&self) -> Result<Option<String>, EnrolmentError> {
        let token = read_optional(&self.source.join(TOKEN_FILE)).map_err(file_error)?;
        let token = String::from_utf8_lossy(&token).trim().to_owned();
        Ok((!token.is_empty()).then_some(token))
    }

    /// The current certificate and its key, which may have expired.
    pub(super) fn client_identity(&self) -> Result<Option<sorcha_tls::Identity>, EnrolmentError> {
        let Ok(own) = self.identity() else { return Ok(None) };
        let chain = certificates_from_pem(&own.certificate).map_err(file_error)?;
        let key = private_key_from_pem(&own.key).map_err(file_error)?;
        Ok(Some((chain.into_iter().map(CertificateDer::from).collect(), key)))
    }

    /// Checks and writes what the operator has issued; returns the end of the certificate's validity.
    pub(super) fn store(
        &self,
        certificate: &str,
        key: &str,
        received: &Roots,
        source: &[u8],
    ) -> Result<Timestamp, EnrolmentError> {
        let identity = (certificate.as_bytes(), key.as_bytes());
        let now = Timestamp::now();
        let chain = self.check(identity, &received.trust, now)?;
        if self.needs_roots_from_operator() {
            self.set_received_roots(received.clone());
        }
        // Roots in the source directory are newer than the answer, and preferred if the certificate is valid
        // by them.
        let newest = self.roots()?.unwrap_or_else(|| received.clone());
        let digest = Sha256::digest(&newest.trust).into();
        let is_valid = self.check(identity, &newest.trust, now).is_ok();
        self.write(identity, if is_valid { &newest } else { received }, source)?;
        *self.issued_for.lock() = Some(digest);
        Ok(chain.not_after)
    }
}
