//! Takes this peer's certificate and roots from the roster of a network without an operator.
//!
//! `members` keeps the roster up to date, and reports why it has no valid certificate for this peer.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use sorcha_peer_identity::tls::TlsState;
use sorcha_roster::Roster;
use tokio::time::{sleep, timeout};

use super::interface::{CertificateSource, CertificateSourceError, ReportFault, SourceFuture};
use crate::members::{MembersError, SharedRoster, WRITE_RETRY_DELAY};

/// How often the wall clock is compared with [`LOAD_INTERVAL`].
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Other peers get a roster before this one applies it, if applying it may end the links to them.
const APPLY_DELAY: Duration = Duration::from_millis(500);
/// Between two loads of the same roster, by the wall clock: a certificate may become valid as time passes, or
/// when the clock is set.
const LOAD_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

#[derive(Debug)]
pub(super) struct RosterSource(pub(super) SharedRoster);

impl From<MembersError> for CertificateSourceError {
    fn from(error: MembersError) -> Self {
        Self(format!("the membership of this peer cannot be read: {error}"))
    }
}

impl CertificateSource for RosterSource {
    fn prepare_directory(&self) -> Result<(), CertificateSourceError> {
        match self.0.files().write_tls(&self.0.current(), Timestamp::now()) {
            // The peer must start to free up space. It uses the earlier files, while `apply_changes` warns
            // and retries.
            Err(error)
                if matches!(error.io_kind(), Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded)) =>
            {
                Ok(())
            }
            written => Ok(written?),
        }
    }

    fn obtains_certificates(&self) -> bool {
        true
    }

    fn keep_current<'a>(&'a self, tls: Arc<TlsState>, _: ReportFault<'a>) -> SourceFuture<'a> {
        Box::pin(apply_changes(&self.0, tls))
    }
}

/// Writes the certificate and the roots for `tls`, at each change and whenever another certificate has become
/// valid.
async fn apply_changes(shared: &SharedRoster, tls: Arc<TlsState>) {
    let mut changes = shared.subscribe();
    let mut has_failed = false;
    loop {
        let roster = Arc::clone(&changes.borrow_and_update());
        let tls = Arc::clone(&tls);
        let written = Arc::clone(&roster);
        let applied = shared.with_files(move |files| {
            let now = Timestamp::now();
            files.write_tls(&written, now)?;
            if let Err(error) = tls.reload(now) {
                tracing::warn!("cannot load the new certificates: {error}");
            }
            Ok(())
        });
        if let Err(error) = applied.await {
            if !std::mem::replace(&mut has_failed, true) {
                tracing::warn!("cannot write the certificates of this peer: {error}");
            }
            sleep(WRITE_RETRY_DELAY).await;
            continue;
        }
        has_failed = false;
        let loaded = Timestamp::now();
        while Timestamp::now().duration_since(loaded).abs() < LOAD_INTERVAL {
            if timeout(CHECK_INTERVAL, changes.changed()).await.is_ok() {
                // Other changes apply at once, so that a removed machine gets no further link.
                if may_end_links(&roster, &shared.current(), shared.files().uri.peer()) {
                    sleep(APPLY_DELAY).await;
                }
                break;
            }
        }
    }
}

/// Whether the `new` roster has other roots than the `old` one, or another certificate for this peer.
fn may_end_links(old: &Roster, new: &Roster, own_name: &str) -> bool {
    let find_certificate = |roster: &Roster| {
        roster.member(own_name)?.certificate.as_ref().map(|certificate| certificate.to_pem())
    };
    old.trusted_roots() != new.trusted_roots() || find_certificate(old) != find_certificate(new)
}
