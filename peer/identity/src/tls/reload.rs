//! Loads the peer's certificate, key and roots again when their files change.
//!
//! It compares the content, not names or times, so that it works with files that are written in place,
//! renamed, or swapped behind symbolic links, as Kubernetes does.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;

use super::{CertificateStatus, FilesDigest, TlsError, TlsState};

/// Checks the files at this interval, and never ends. [`TlsState::loads`] notifies of new credentials. If the
/// files are invalid, the current credentials stay in use. This is logged at the second check, since the
/// files of one renewal may be written one after the other. Each check tries again: a certificate may only be
/// too early for this clock.
pub async fn reload_on_change(tls: Arc<TlsState>, interval: Duration) {
    // The last failure, and whether it was logged.
    let mut failed: Option<(Option<FilesDigest>, bool)> = None;
    loop {
        tokio::time::sleep(interval).await;
        let state = Arc::clone(&tls);
        let Ok(check) = tokio::task::spawn_blocking(move || check_files(&state)).await else { continue };
        failed = match check {
            Ok(false) => None,
            Ok(true) => {
                let credentials = tls.current();
                let not_before = credentials.not_before;
                let not_after = credentials.not_after;
                tracing::info!(%not_before, %not_after, "loaded new certificate files");
                credentials.log_denied_error();
                None
            }
            Err((digest, error)) => {
                let before = failed.filter(|(before, _)| *before == digest);
                if let Some((_, false)) = before {
                    tracing::warn!(
                        "cannot load the new certificate files, and the old ones stay in use: {error}"
                    );
                }
                Some((digest, before.is_some()))
            }
        };
    }
}

/// Returns whether new files were loaded. An error comes with the digest of the invalid files, if they can be
/// read.
fn check_files(tls: &TlsState) -> Result<bool, (Option<FilesDigest>, TlsError)> {
    match tls.files_digest() {
        Ok(digest) if digest == tls.current().files_digest => {
            tls.forget_failed_load();
            Ok(false)
        }
        Ok(digest) => tls.reload(Timestamp::now()).map(|()| true).map_err(|error| (Some(digest), error)),
        // The first certificate is not issued yet, which is reported elsewhere.
        Err(_) if tls.current().certificate_status == CertificateStatus::SelfSigned => Ok(false),
        Err(error) => {
            let error = error.into();
            tls.set_load_error(Some(&error));
            Err((None, error))
        }
    }
}
