//! The checks of `/readyz`: the store accepts transactions, the peer is not draining, the local API serves,
//! and the certificate is valid. `Readiness` holds the state for the last two.
//!
//! Links to other peers are not checked: otherwise a network partition would stop the applications beside the
//! peer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sorcha_cli::text::second;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::view::State;
use sorcha_peer_identity::tls::{CertificateStatus, Credentials, TlsState};

use crate::handle::{ConfigWarning, NodeHandle};

/// Without an answer in this time the driver counts as stuck. Guess: inputs take microseconds.
pub const DRIVER_TIMEOUT: Duration = Duration::from_secs(5);

const NO_CERTIFICATE: &str = "the peer has no certificate yet: issue one for it";

/// The validity of this peer's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Certificate {
    pub not_before: WallTime,
    pub not_after: WallTime,
}

/// Why the other peers of a network without an operator take this one for no member.
#[derive(Debug, Clone)]
pub struct Exclusion {
    /// What has happened, without advice.
    pub cause: String,
    /// Whether it is known that `readmit` cannot bring this peer back.
    pub needs_invitation: bool,
}

#[derive(Debug)]
struct Inner {
    is_serving: bool,
    /// The validity period, or why other peers refuse the certificate regardless of the time.
    certificate: Result<Certificate, String>,
    renewal_fault: Option<String>,
    /// By the roster.
    exclusion: Option<Exclusion>,
    /// Knows whether this peer is revoked.
    tls: Option<Arc<TlsState>>,
    /// About the configuration and the files that belong to it.
    config_warnings: Vec<ConfigWarning>,
    /// The faulty lines of the file `denied`.
    denied_warning: Option<String>,
    started: Instant,
}

/// Clones share one state.
#[derive(Debug, Clone)]
pub struct Readiness(Arc<Mutex<Inner>>);

/// One check of `/readyz`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// `store`, `submissions`, `api`, `certificate`.
    pub name: String,
    pub ok: bool,
    /// Why it holds or fails, for people.
    pub reason: String,
}

impl Default for Readiness {
    /// Not ready yet. The uptime counts from here.
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Inner {
            is_serving: false,
            certificate: Err(NO_CERTIFICATE.to_owned()),
            renewal_fault: None,
            exclusion: None,
            tls: None,
            config_warnings: Vec::new(),
            denied_warning: None,
            started: Instant::now(),
        })))
    }
}

impl Readiness {
    /// The state of a peer that starts with these certificates.
    pub(crate) fn new(tls: Arc<TlsState>) -> Self {
        let readiness = Self::default();
        readiness.set_credentials(&tls.current());
        readiness.0.lock().tls = Some(tls);
        readiness
    }

    /// Called when a certificate was loaded.
    pub fn set_certificate(&self, certificate: Certificate) {
        self.0.lock().certificate = Ok(certificate);
    }

    /// Records the validity of newly loaded credentials, or why other peers refuse them.
    pub fn set_credentials(&self, credentials: &Credentials) {
        self.0.lock().denied_warning =
            credentials.deny_list.error.as_ref().map(|error| format!("the file `denied`: {error}"));
        let wall =
            |at: jiff::Timestamp| WallTime::from_unix_ms(u64::try_from(at.as_millisecond()).unwrap_or(0));
        self.0.lock().certificate = match &credentials.certificate_status {
            CertificateStatus::Trusted => Ok(Certificate {
                not_before: wall(credentials.not_before),
                not_after: wall(credentials.not_after),
            }),
            CertificateStatus::Refused(why) => Err(why.clone()),
            CertificateStatus::SelfSigned => Err(NO_CERTIFICATE.to_owned()),
        };
    }

    /// Replaces the warnings about the configuration and the files that belong to it.
    pub fn set_config_warnings(&self, warnings: Vec<ConfigWarning>) {
        self.0.lock().config_warnings = warnings;
    }

    /// The warnings of the configuration and of the file `denied`. They do not affect readiness.
    pub fn config_warnings(&self) -> Vec<ConfigWarning> {
        let inner = self.0.lock();
        let denied = inner.denied_warning.clone().map(ConfigWarning::public);
        inner.config_warnings.iter().cloned().chain(denied).collect()
    }

    /// The validity of the last loaded certificate; `None` if there is none, or other peers refuse it
    /// regardless of the time.
    pub fn certificate(&self) -> Option<Certificate> {
        self.0.lock().certificate.clone().ok()
    }

    /// Sets why the certificate cannot be renewed. The peer stays ready while the certificate is valid.
    pub(crate) fn set_renewal_fault(&self, fault: Option<String>) {
        self.0.lock().renewal_fault = fault;
    }

    pub(crate) fn set_exclusion(&self, exclusion: Option<Exclusion>) {
        self.0.lock().exclusion = exclusion;
    }

    /// Why this peer is no member any more. Only a network that `init` created has members.
    pub fn exclusion(&self) -> Option<Exclusion> {
        self.0.lock().exclusion.clone()
    }

    /// Whether this peer knows that its network has removed or revoked it, or that another machine has its
    /// name.
    pub fn is_excluded(&self) -> bool {
        let inner = self.0.lock();
        inner.exclusion.is_some() || inner.tls.as_ref().is_some_and(|tls| tls.is_revoked_for_good())
    }

    /// What is wrong with the certificate, if other peers refuse it or it is not renewed in time.
    pub fn certificate_fault(&self, now: WallTime) -> Option<String> {
        let renewal = self.0.lock().renewal_fault.clone();
        let Err(reason) = self.check_certificate(now) else { return renewal };
        let reason = renewal.unwrap_or(reason);
        Some(format!("{reason}; until then the peer accepts transactions and links to no other peer"))
    }

    /// Whether other peers accept the certificate now.
    pub fn has_valid_certificate(&self, now: WallTime) -> bool {
        self.check_certificate(now).is_ok()
    }

    fn check_certificate(&self, now: WallTime) -> Result<String, String> {
        let Certificate { not_before, not_after } = self.0.lock().certificate.clone()?;
        let begin = second(not_before.as_unix_ms());
        let end = second(not_after.as_unix_ms());
        if now < not_before {
            Err(format!("the certificate is not valid before {begin}: check the clock"))
        } else if now > not_after {
            Err(format!("the certificate expired at {end}: renew it"))
        } else {
            Ok(format!("the certificate is valid until {end}"))
        }
    }

    /// Called by the local API.
    pub fn set_serving(&self, serving: bool) {
        self.0.lock().is_serving = serving;
    }

    /// Whether the local API serves.
    pub fn is_serving(&self) -> bool {
        self.0.lock().is_serving
    }

    /// Milliseconds since [`Readiness::default`].
    pub fn uptime_ms(&self) -> u64 {
        self.0.lock().started.elapsed().as_millis() as u64
    }

    /// All checks, in a fixed order.
    pub async fn checks(&self, node: &NodeHandle, now: WallTime) -> Vec<Check> {
        let status = match tokio::time::timeout(DRIVER_TIMEOUT, node.status()).await {
            Err(_) => Err("the peer's main loop does not respond".to_owned()),
            Ok(Err(stopped)) => Err(stopped.to_string()),
            Ok(Ok(status)) => Ok(status),
        };
        let draining = match &status {
            Ok(status) if status.state == State::Draining => {
                Err("the peer is shutting down or being drained: it accepts nothing".to_owned())
            }
            Ok(_) => Ok("submissions are accepted".to_owned()),
            Err(why) => Err(why.clone()),
        };
        let store = status.and_then(|status| {
            status.store_fault.map_or(Ok("the store accepts transactions".to_owned()), Err)
        });
        let api = if self.is_serving() {
            Ok("the local API serves".to_owned())
        } else {
            Err("the local API does not serve".to_owned())
        };
        [
            ("store", store),
            ("submissions", draining),
            ("api", api),
            ("certificate", self.check_certificate(now)),
        ]
        .into_iter()
        .map(|(name, found)| Check {
            name: name.to_owned(),
            ok: found.is_ok(),
            reason: found.unwrap_or_else(|reason| reason),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_counts_only_within_its_validity() {
        let at = WallTime::from_unix_ms;
        let readiness = Readiness::default();
        let check = |now, expected: &str| {
            let found = readiness.check_certificate(at(now)).unwrap_or_else(|reason| reason);
            assert!(found.contains(expected), "{found}");
        };
        check(0, "no certificate yet");
        readiness.set_certificate(Certificate { not_before: at(1_000), not_after: at(2_000) });
        check(999, "not valid before 1970-01-01T00:00:01Z");
        check(1_000, "is valid until 1970-01-01T00:00:02Z");
        check(2_001, "expired at");
    }
}
