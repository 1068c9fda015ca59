//! The peer's certificate, key and roots, and the TLS configurations made of them.
//!
//! A reload creates everything anew and swaps it at once, so that no handshake combines the key of one load
//! with the roots of another.
//!
//! The credentials include the bans and revocations of the file `denied`. The Kubernetes operator can also
//! push that text directly.

mod certificate_status;
mod chain_cache;
mod config;
mod credentials;
mod member_keys;
mod reload;
mod self_signed;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use jiff::Timestamp;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use sorcha_pki::files::{FileError, read_identity, read_optional};
use sorcha_pki::{BanTarget, Denied, SpiffeId, TrustBundle};
use tokio::sync::watch;

pub use certificate_status::CertificateStatus;
use certificate_status::Tolerance;
pub use chain_cache::ChainCache;
pub use config::{UnknownCaError, client_trusting};
pub use credentials::{Credentials, DenyList, FilesDigest, TlsError};
use credentials::{digest_of, load_credentials};
pub use reload::reload_on_change;
use self_signed::self_signed_credentials;

/// The current credentials, replaced as a whole by a reload.
#[derive(Debug)]
pub struct TlsState {
    directory: PathBuf,
    identity: SpiffeId,
    /// The file `denied`, which may not exist.
    denied_file: Option<PathBuf>,
    /// The text of `denied` that the operator has pushed, for the time until the mounted file is updated.
    pushed: Mutex<Option<PushedDenied>>,
    current: ArcSwap<Credentials>,
    /// Notified of each load.
    loads: watch::Sender<()>,
    /// Why the current files were not loaded.
    load_error: Mutex<Option<String>>,
    renewal_error: Mutex<Option<String>>,
    /// Kept apart from `current`, which a revoked peer cannot replace.
    is_revoked_for_good: AtomicBool,
    kept_roots: Mutex<Vec<KeptRoot>>,
}

/// A root that the peer no longer trusts, and of which it has a copy on its disk. Nothing is verified with
/// it.
#[derive(Debug, Clone)]
pub struct KeptRoot {
    pub der: Vec<u8>,
    pub file: PathBuf,
    /// The store's last position when the root vanished with its CA; `None` if the root was withdrawn on
    /// purpose.
    pub lost_at_position: Option<u64>,
}

/// Text that is used in place of the file `denied` until the file no longer has the digest `file_sha256`.
#[derive(Debug)]
struct PushedDenied {
    file_sha256: [u8; 32],
    text: Vec<u8>,
}

impl TlsState {
    /// Loads `tls.crt` and `tls.key`, or if they do not exist `<peer>.crt` and `<peer>.key`, with `ca.crt`.
    /// They have to be valid for this peer at this time.
    pub fn load(directory: &Path, identity: SpiffeId, now: Timestamp) -> Result<Self, TlsError> {
        Self::load_with(directory, None, identity, |identity, denied| {
            load_credentials(directory, identity, denied, now, Tolerance::None)
        })
    }

    /// Loads the credentials of a peer that starts, and the bans and revocations of `denied_file`. The
    /// certificate may be expired or revoked, or the clock may be wrong: see
    /// [`Credentials::certificate_fault`]. A peer whose source `obtains_certificates` may have none yet, and
    /// then uses a self-signed one. Invalid lines of `denied_file` become a fault that the peer reports.
    pub fn load_to_start(
        directory: &Path,
        denied_file: Option<PathBuf>,
        identity: SpiffeId,
        now: Timestamp,
        obtains_certificates: bool,
    ) -> Result<Self, TlsError> {
        Self::load_with(directory, denied_file, identity, |identity, denied| {
            if !obtains_certificates {
                return load_credentials(directory, identity, denied, now, Tolerance::Lapsed);
            }
            let loaded = load_credentials(directory, identity, denied.clone(), now, Tolerance::Untrusted);
            loaded.or_else(|error| {
                tracing::debug!("using a self-signed certificate: {error}");
                self_signed_credentials(identity, denied, now)
            })
        })
    }

    fn load_with(
        directory: &Path,
        denied_file: Option<PathBuf>,
        identity: SpiffeId,
        load: impl FnOnce(&SpiffeId, DenyList) -> Result<Credentials, TlsError>,
    ) -> Result<Self, TlsError> {
        let text = read_denied(denied_file.as_deref())?;
        let denied = DenyList::parse(&text, &identity, &Denied::default());
        let is_revoked_for_good = AtomicBool::new(denied.revokes_for_good(&identity));
        let credentials = load(&identity, denied)?;
        Ok(Self {
            directory: directory.to_owned(),
            identity,
            denied_file,
            pushed: Mutex::default(),
            current: ArcSwap::from_pointee(credentials),
            loads: watch::Sender::new(()),
            load_error: Mutex::default(),
            renewal_error: Mutex::default(),
            is_revoked_for_good,
            kept_roots: Mutex::default(),
        })
    }

    /// Reads the files again, for new handshakes and signatures.
    pub fn reload(&self, now: Timestamp) -> Result<(), TlsError> {
        let loaded = self.denied_text().map_err(TlsError::from).and_then(|text| {
            let before = self.current();
            let denied = DenyList::parse(&text, &self.identity, &before.deny_list.denied);
            self.is_revoked_for_good.store(denied.revokes_for_good(&self.identity), Ordering::Relaxed);
            let load =
                |denied, tolerance| load_credentials(&self.directory, &self.identity, denied, now, tolerance);
            load(denied.clone(), Tolerance::None).or_else(|error| {
                // If the certificate in use has expired, new roots and revocations count all the same.
                let lapsed = load(denied, Tolerance::Lapsed).ok().filter(|it| {
                    it.certificate_sha256 == before.certificate_sha256
                        && it.certificate_status == CertificateStatus::Trusted
                });
                lapsed.ok_or(error)
            })
        });
        self.set_load_error(loaded.as_ref().err());
        self.current.store(Arc::new(loaded?));
        self.loads.send_replace(());
        Ok(())
    }

    /// Uses this text in place of the file `denied`, until the file changes. [`TlsState::reload`] applies it.
    pub fn push_denied(&self, text: Vec<u8>) -> Result<(), TlsError> {
        let file_sha256 = Sha256::digest(read_denied(self.denied_file.as_deref())?).into();
        *self.pushed.lock() = Some(PushedDenied { file_sha256, text });
        Ok(())
    }

    fn denied_text(&self) -> Result<Vec<u8>, FileError> {
        let text = read_denied(self.denied_file.as_deref())?;
        let mut pushed = self.pushed.lock();
        if pushed.as_ref().is_some_and(|pushed| pushed.file_sha256 != *Sha256::digest(&text)) {
            *pushed = None;
        }
        Ok(pushed.as_ref().map_or(text, |pushed| pushed.text.clone()))
    }

    /// The peers that the file `denied` bans or revokes by a plain name, and not by a URI.
    pub fn list_plain_denied_names(&self) -> Vec<String> {
        // A plain name gets the trust domain of the reader, and no URI has this one (RFC 6761).
        let reader = SpiffeId::new("plain.invalid", "network", "peer").expect("these names are valid");
        let (denied, _) = Denied::parse_valid_lines(&self.denied_text().unwrap_or_default(), &reader);
        let banned = denied.bans.iter().filter_map(|target| match target {
            BanTarget::Peer(peer) => Some(peer),
            BanTarget::Network(_) => None,
        });
        let plain =
            denied.revoked.keys().chain(banned).filter(|peer| peer.trust_domain() == reader.trust_domain());
        plain.map(|peer| peer.peer().to_owned()).collect()
    }

    /// Notified of each load from now on.
    pub fn loads(&self) -> watch::Receiver<()> {
        self.loads.subscribe()
    }

    /// Whether the network has revoked this peer's certificate. Then nothing is loaded until there is a new
    /// one.
    pub fn is_revoked(&self) -> bool {
        let current = self.current();
        let denied = match self.denied_text() {
            Ok(text) => DenyList::parse(&text, &self.identity, &current.deny_list.denied).denied,
            Err(_) => current.deny_list.denied.clone(),
        };
        TrustBundle::default().with_revocations(denied.revoked).is_revoked(&self.identity, current.not_before)
    }

    /// Whether the file `denied`, when it was last read, revoked all certificates of this peer, also future
    /// ones.
    pub fn is_revoked_for_good(&self) -> bool {
        self.is_revoked_for_good.load(Ordering::Relaxed)
    }

    /// The roots that the peer has kept but does not trust.
    pub fn kept_roots(&self) -> Vec<KeptRoot> {
        self.kept_roots.lock().clone()
    }

    /// Replaces what [`Self::kept_roots`] returns.
    pub fn set_kept_roots(&self, roots: Vec<KeptRoot>) {
        *self.kept_roots.lock() = roots;
    }

    /// Why the files could not be loaded at the last attempt.
    pub fn load_error(&self) -> Option<String> {
        self.load_error.lock().clone()
    }

    /// Sets or clears the reason why this peer cannot renew its certificate.
    pub fn set_renewal_error(&self, error: Option<String>) {
        *self.renewal_error.lock() = error;
    }

    /// What is wrong with the current files or with the renewal.
    pub fn fault(&self) -> Option<String> {
        let error = self.load_error.lock().clone().or_else(|| self.renewal_error.lock().clone());
        error.or_else(|| self.current().deny_list.error.clone())
    }

    /// Whether [`Self::fault`] is about the renewal.
    pub fn is_renewal_failing(&self) -> bool {
        self.load_error().is_none() && self.renewal_error.lock().is_some()
    }

    fn set_load_error(&self, error: Option<&TlsError>) {
        *self.load_error.lock() = error.map(ToString::to_string);
    }

    /// Undoes what a failed load has recorded, once the files are again those of the current credentials.
    fn forget_failed_load(&self) {
        self.set_load_error(None);
        let is_revoked = self.current().deny_list.revokes_for_good(&self.identity);
        self.is_revoked_for_good.store(is_revoked, Ordering::Relaxed);
    }

    /// The digest of the files as they are now.
    fn files_digest(&self) -> Result<FilesDigest, FileError> {
        let denied_sha256 = Sha256::digest(self.denied_text()?).into();
        Ok(digest_of(&read_identity(&self.directory, self.identity.peer())?, denied_sha256))
    }

    /// The credentials for the next handshake, signature or check.
    pub fn current(&self) -> Arc<Credentials> {
        self.current.load_full()
    }
}

/// Empty if there is no file.
fn read_denied(file: Option<&Path>) -> Result<Vec<u8>, FileError> {
    file.map_or(Ok(Vec::new()), read_optional)
}
