//! The certificate, key and roots of a peer, checked, with the TLS configurations made of them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use jiff::Timestamp;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use sorcha_peer_core::sharing::OpenSharing;
use sorcha_peer_core::types::PeerId;
use sorcha_pki::files::{FileError, IdentityContent, ROSTER_FILE, read_identity};
use sorcha_pki::{
    BanTarget, Denied, PemError, SigningKey, SpiffeId, TrustBundle, TrustError, certificates_from_pem,
    describe, private_key_from_pem,
};
use sorcha_roster::Roster;
use sorcha_tls::{CertificateVerifier, HTTP1, HTTP2, client_config, server_config};

use super::certificate_status::{CertificateStatus, Tolerance, accept_untrusted};
use super::chain_cache::ChainCache;
use super::config::network_verifier;
use super::member_keys::MemberKeys;

/// SHA-256 of all files that a load reads.
pub type FilesDigest = [u8; 32];

/// The result of one load.
#[derive(Debug)]
pub struct Credentials {
    /// Digest of the files that were loaded, to detect a change.
    pub files_digest: FilesDigest,
    /// Bans and revocations.
    pub deny_list: DenyList,
    pub uri: SpiffeId,
    /// Whether a roster lists the members of the network.
    pub has_roster: bool,
    /// The roots to check remote peers by.
    pub bundle: Arc<TrustBundle>,
    /// The current and the retired roots, without revocations. They tell who signed a declaration that other
    /// members have stored.
    pub all_roots: TrustBundle,
    /// Remembers certificates that were checked by these roots and earlier ones.
    pub chains: Arc<ChainCache>,
    /// As `chains`, but without the revocations. Only for restored transactions for which the administrator
    /// vouches.
    pub(crate) vouched_chains: ChainCache,
    /// SHA-256 of the file with the roots.
    pub bundle_sha256: [u8; 32],
    /// SHA-256 of the root (DER) of this peer's certificate; zeros if it is unknown.
    pub issuer_sha256: [u8; 32],
    /// Whether remote peers accept this peer's certificate, apart from its validity period.
    pub certificate_status: CertificateStatus,
    /// Signs transactions and records.
    pub key: SigningKey,
    /// This peer's certificate (DER), which travels with its signatures.
    pub certificate: Vec<u8>,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    pub certificate_sha256: [u8; 32],
    /// For the peer port.
    pub server: Arc<ServerConfig>,
    /// For dialling peers.
    pub client: Arc<ClientConfig>,
    /// For the HTTP/1.1 calls that tunnel a link through a proxy. Accepts any certificate, since TLS within
    /// the tunnel checks the remote peer.
    pub tunnel_client: Arc<ClientConfig>,
}

impl Credentials {
    /// Reads the files of a peer with this name, which have to belong together and be valid at this time.
    pub fn check(directory: &Path, name: &str, now: Timestamp) -> Result<Self, TlsError> {
        credentials_from(&read_identity(directory, name)?, DenyList::default(), now, Tolerance::None)
    }

    /// Why remote peers refuse this peer's certificate now.
    pub fn certificate_fault(&self, now: Timestamp) -> Option<String> {
        match &self.certificate_status {
            CertificateStatus::SelfSigned => {
                Some("no certificate has been issued to this peer yet".to_owned())
            }
            _ if now < self.not_before => {
                Some(format!("the certificate is not valid before {:.0}: check the clock", self.not_before))
            }
            _ if now > self.not_after => Some(format!("the certificate expired at {:.0}", self.not_after)),
            CertificateStatus::Refused(why) => Some(why.clone()),
            CertificateStatus::Trusted => None,
        }
    }

    /// The trust domains of the current and the retired roots.
    pub fn trust_domains(&self) -> Vec<String> {
        self.chains.trust_domains().map(str::to_owned).collect()
    }

    /// The trust domains that share the open registers with this peer: its own, and each without a restricted
    /// root.
    pub fn open_sharing(&self) -> OpenSharing {
        let mut domains = BTreeMap::new();
        for root in self.bundle.roots() {
            *domains.entry(root.trust_domain().to_owned()).or_insert(true) &= !root.is_restricted();
        }
        domains.insert(self.uri.trust_domain().to_owned(), true);
        OpenSharing::with_domains(domains)
    }

    /// The peers that the network has shut out: revoked for good, banned in the file `denied`, or removed
    /// from the roster. A peer whose earlier certificates are revoked goes on with a new one, and is not
    /// excluded.
    pub fn excluded_peers(&self) -> BTreeSet<PeerId> {
        let Denied { bans, revoked } = &self.deny_list.denied;
        let revoked = revoked.iter().filter(|(_, issued_before)| issued_before.is_none());
        let mut peers: BTreeSet<PeerId> = revoked.map(|(uri, _)| PeerId::of_uri(uri.as_str())).collect();
        peers.extend(self.chains.removed_members().iter().map(|uri| PeerId::of_uri(uri.as_str())));
        for target in bans {
            if let BanTarget::Peer(uri) = target {
                peers.insert(PeerId::of_uri(uri.as_str()));
            }
        }
        peers
    }

    /// Logs errors in the file `denied`.
    pub fn log_denied_error(&self) {
        if let Some(error) = &self.deny_list.error {
            tracing::warn!(
                "the file `denied` has errors; all peers and networks that it denied before stay denied until it is corrected: {error}"
            );
        }
    }
}

/// Why the files were not loaded. The credentials in use stay in use.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{}: {reason}", path.display())]
    Invalid {
        path: PathBuf,
        /// What is wrong, and what to do.
        reason: String,
    },
    #[error("cannot create a self-signed certificate: {0}")]
    SelfSigned(String),
    /// The TLS library refuses a certificate that passed all checks.
    #[error("the certificate cannot be used for TLS: {0}")]
    Tls(#[from] rustls::Error),
}

impl TlsError {
    pub(super) fn invalid<E: Display>(path: &Path) -> impl FnOnce(E) -> Self {
        move |error| Self::Invalid { path: path.to_owned(), reason: error.to_string() }
    }
}

/// The bans and revocations of one text.
#[derive(Debug, Clone, Default)]
pub struct DenyList {
    pub denied: Denied,
    /// SHA-256 of the text.
    pub sha256: [u8; 32],
    /// Why some of the text is invalid. What was denied before then stays denied.
    pub error: Option<String>,
}

impl DenyList {
    /// An invalid line may have been meant for any peer that was denied `before`, so all of those stay
    /// denied.
    pub(super) fn parse(text: &[u8], own: &SpiffeId, before: &Denied) -> Self {
        let (mut denied, error) = Denied::parse_valid_lines(text, own);
        if error.is_some() {
            denied.add_all(before);
        }
        Self { denied, sha256: Sha256::digest(text).into(), error: error.map(|error| error.to_string()) }
    }

    pub(super) fn revokes_for_good(&self, peer: &SpiffeId) -> bool {
        self.denied.revoked.get(peer) == Some(&None)
    }
}

pub(super) fn digest_of(files: &IdentityContent, denied_sha256: [u8; 32]) -> FilesDigest {
    let mut digest = Sha256::new_with_prefix(denied_sha256);
    for file in [&files.certificate, &*files.key, &files.trust, &files.retired, &files.roster] {
        digest.update((file.len() as u64).to_be_bytes());
        digest.update(file);
    }
    digest.finalize().into()
}

fn all_roots(current: &TrustBundle, retired: &[u8]) -> Result<TrustBundle, TrustError> {
    let retired = match TrustBundle::from_pem(retired) {
        Err(TrustError::Unreadable(PemError::None)) => TrustBundle::default(),
        retired => retired?,
    };
    let roots: Vec<Vec<u8>> =
        current.roots().chain(retired.roots()).map(|root| root.der().to_vec()).collect();
    TrustBundle::from_der(&roots)
}

pub(super) fn load_credentials(
    directory: &Path,
    identity: &SpiffeId,
    denied: DenyList,
    now: Timestamp,
    tolerance: Tolerance,
) -> Result<Credentials, TlsError> {
    let content = read_identity(directory, identity.peer())?;
    let credentials = credentials_from(&content, denied, now, tolerance)?;
    if credentials.uri != *identity {
        return Err(TlsError::invalid(&content.files.certificate)(format!(
            "this certificate belongs to {}, but this peer is configured as {identity}: issue one for it, or change networkId, trustDomain or name",
            credentials.uri
        )));
    }
    Ok(credentials)
}

pub(super) fn credentials_from(
    content: &IdentityContent,
    deny_list: DenyList,
    now: Timestamp,
    tolerance: Tolerance,
) -> Result<Credentials, TlsError> {
    let files = &content.files;
    let chain = certificates_from_pem(&content.certificate).map_err(TlsError::invalid(&files.certificate))?;
    let key = SigningKey::from_pem(&content.key).map_err(TlsError::invalid(&files.key))?;
    let tls_key = private_key_from_pem(&content.key).map_err(TlsError::invalid(&files.key))?;
    let roots = TrustBundle::from_pem(&content.trust).map_err(TlsError::invalid(&files.trust))?;
    let bundle = Arc::new(roots.clone().with_revocations(deny_list.denied.revoked.clone()));
    let all_roots = all_roots(&roots, &content.retired).map_err(TlsError::invalid(&files.retired))?;
    let history = all_roots.clone().with_revocations(deny_list.denied.revoked.clone());

    let (leaf, intermediates) = chain.split_first().expect("a PEM text without certificates was refused");
    let uri = sorcha_pki::trust::leaf_identity_of(leaf).map_err(TlsError::invalid(&files.certificate))?;
    if !key.is_of(leaf).map_err(TlsError::invalid(&files.certificate))? {
        return Err(TlsError::invalid(&files.key)(format!(
            "this key does not belong to the certificate in {}: copy the key and the certificate together",
            files.certificate.display()
        )));
    }
    let roster = (!content.roster.is_empty()).then(|| Roster::from_bytes(&content.roster)).transpose();
    let roster = roster.map_err(TlsError::invalid(&files.trust.with_file_name(ROSTER_FILE)))?;
    // With a roster the peer gets a new certificate by itself, so new roots are loaded even if they do not
    // trust the present one.
    let tolerance = if roster.is_some() { Tolerance::Untrusted } else { tolerance };
    let description = describe(leaf).map_err(TlsError::invalid(&files.certificate))?;
    let (issuer_sha256, certificate_status) = match bundle.check_chain(leaf, intermediates, now) {
        Ok(chain) => (chain.root_sha256, CertificateStatus::Trusted),
        Err(error) => accept_untrusted(error, tolerance, &roots, (leaf, intermediates), (&description, now))
            .map_err(TlsError::invalid(&files.certificate))?,
    };

    let certificate = leaf.clone();
    let chain: Vec<CertificateDer<'static>> = chain.into_iter().map(CertificateDer::from).collect();
    let members = || roster.as_ref().map(|roster| MemberKeys::new(roster, uri.clone()));
    let chains = Arc::new(ChainCache::new(Arc::clone(&bundle), history, members()));
    let vouched_chains = ChainCache::new(Arc::clone(&bundle), all_roots.clone(), members());
    let verifier = network_verifier(Arc::clone(&chains), uri.network());
    let protocols = &[HTTP2, HTTP1];
    Ok(Credentials {
        files_digest: digest_of(content, deny_list.sha256),
        deny_list,
        has_roster: roster.is_some(),
        uri,
        bundle_sha256: Sha256::digest(&content.trust).into(),
        issuer_sha256,
        certificate_status,
        bundle,
        all_roots,
        chains,
        vouched_chains,
        key,
        certificate_sha256: Sha256::digest(&certificate).into(),
        certificate,
        not_before: description.not_before,
        not_after: description.not_after,
        server: Arc::new(server_config(verifier.clone(), (chain.clone(), tls_key.clone_key()), protocols)?),
        client: Arc::new(client_config(verifier, Some((chain, tls_key)), protocols)?),
        tunnel_client: Arc::new(client_config(CertificateVerifier::accept_any(), None, &[HTTP1])?),
    })
}
