//! Reads and writes the Secret with which a backup's writer calls its peer: a certificate, its key, and the
//! network's roots.

use jiff::Timestamp;
use sorcha_operator_kube::{ApiError, Kind};
use sorcha_operator_plan::backup::{CertificateOrder, WriterCertificate};
use sorcha_operator_plan::names;
use sorcha_operator_services::{Signer, check_certificate, request_certificate};
use sorcha_pki::SpiffeId;
use sorcha_pki::enrolment::BACKUP;
use sorcha_pki::files::{CERTIFICATE_FILE, KEY_FILE, TRUST_FILE};

use super::error::BackupError;
use crate::ca::secret::{Secrets, StoredSecret, is_marked, next_version, text};
use crate::ca::{CaError, CaScope};

/// The Secret without its key.
#[derive(Debug)]
pub(super) struct CachedCertificate {
    pub(super) version: String,
    /// None unless certificate, key, roots, labels and owner fit.
    pub(super) content: Option<WriterCertificate>,
}

impl CachedCertificate {
    fn of(stored: &StoredSecret, scope: &CaScope) -> Self {
        let content = || {
            let bundle = stored.value(TRUST_FILE)?;

            let certificate = stored.value(CERTIFICATE_FILE)?;
            let key = stored.value(KEY_FILE)?;
            let checked = check_certificate(certificate, key, &scope.peer_uri(BACKUP), bundle);
            let is_complete =
                checked.is_usable && is_marked(stored, scope, &names::backup_labels(&scope.network));
            is_complete.then(|| WriterCertificate {
                certificate: checked,
                bundle: String::from_utf8_lossy(bundle).into_owned(),
            })
        };
        Self { version: stored.version().to_owned(), content: content() }
    }
}

/// The Secret; none if it does not exist.
pub(super) async fn read(secrets: &Secrets, scope: &CaScope) -> Result<Option<CachedCertificate>, ApiError> {
    let stored = secrets.get(&scope.namespace, &names::backup_secret(&scope.network)).await?;
    Ok(stored.map(|stored| CachedCertificate::of(&stored, scope)))
}

/// Writes the Secret with a new certificate and key.
pub(super) async fn issue(
    secrets: &Secrets,
    scope: &CaScope,
    signer: &Signer,
    order: &CertificateOrder,
    now: Timestamp,
) -> Result<CachedCertificate, BackupError> {
    let name = names::backup_secret(&scope.network);
    let stored = secrets.get_to_write(scope, &name).await.map_err(|error| match error {
        CaError::Foreign { secret: name, owner } => {
            BackupError::Foreign { kind: Kind::Secret.name(), name, owner }
        }
        error => error.into(),
    })?;
    let failed = |error: &dyn std::fmt::Display| {
        CaError::NotIssued(format!("its certificate was not issued: {error}"))
    };
    let uri = order.uri.parse::<SpiffeId>().map_err(|error| failed(&error))?;
    let request = request_certificate(uri, order.valid_from, now);
    let issued = signer.authority.issue(&request).map_err(|error| failed(&error))?;
    let files = [
        (CERTIFICATE_FILE, text(&issued.cert_pem)),
        (KEY_FILE, text(&issued.key_pem)),
        (TRUST_FILE, text(&signer.seen.bundle)),
    ];
    let data = files.map(|(file, value)| (file.to_owned(), value)).into();
    let secret = next_version(&stored, scope, name, names::backup_labels(&scope.network), data);
    Ok(CachedCertificate::of(&secrets.apply(scope, secret).await?, scope))
}
