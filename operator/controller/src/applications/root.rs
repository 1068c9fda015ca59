//! The Secret with the root by which applications trust the peers. `kubectl sorcha application root` replaces
//! the root by changing this Secret; the operator only follows it.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use sorcha_operator_plan::applications::{
    ApplicationRootSecret, FILE_CERTIFICATE, FILE_KEY, FILE_NEXT_CERTIFICATE,
};
use sorcha_operator_plan::step::AuthorityPlan;
use sorcha_pki::applications::ApplicationRoot;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::certificates_from_pem;

use crate::ca::secret::{StoredSecret, root_metadata, text};
use crate::ca::{CaError, CaScope};

/// The Secret without its keys.
#[derive(Debug)]
pub(super) struct CachedRoot {
    pub(super) metadata: ObjectMeta,
    /// The error says why it cannot sign.
    public: Result<PublicRoot, String>,
}

#[derive(Debug)]
struct PublicRoot {
    /// The root that signs and the next one, as PEM.
    bundle: String,
    not_after: Timestamp,
}

impl CachedRoot {
    pub(super) fn read(stored: &StoredSecret) -> Self {
        let public = signer(stored).map(|root| {
            let next = stored.value(FILE_NEXT_CERTIFICATE).and_then(|pem| certificates_from_pem(pem).ok());
            let mut bundle = root.certificate_pem().to_owned();
            bundle.extend(next.iter().flatten().map(|der| certificate_to_pem(der)));
            PublicRoot { bundle, not_after: root.not_after() }
        });
        Self { metadata: ObjectMeta { managed_fields: None, ..stored.metadata.clone() }, public }
    }

    pub(super) fn version(&self) -> &str {
        self.metadata.resource_version.as_deref().unwrap_or_default()
    }

    /// The certificate of the root that signs (DER).
    pub(super) fn certificate(&self) -> Option<Vec<u8>> {
        certificates_from_pem(self.public.as_ref().ok()?.bundle.as_bytes()).ok()?.into_iter().next()
    }

    pub(super) fn observed(&self, now: Timestamp) -> ApplicationRootSecret {
        match &self.public {
            Err(why) => ApplicationRootSecret::Unusable(why.clone()),
            Ok(PublicRoot { not_after, .. }) if *not_after <= now => {
                ApplicationRootSecret::Unusable(format!("its root has expired at {not_after:.0}"))
            }
            Ok(PublicRoot { bundle, not_after }) => ApplicationRootSecret::Usable {
                bundle: bundle.clone(),
                not_after_unix_ms: not_after.as_millisecond(),
            },
        }
    }
}

/// The root with its key, or why the Secret has none.
pub(super) fn signer(stored: &StoredSecret) -> Result<ApplicationRoot, String> {
    let value = |key: &str| stored.value(key).ok_or_else(|| format!("it has no {key}"));
    ApplicationRoot::from_pem(value(FILE_CERTIFICATE)?, value(FILE_KEY)?).map_err(|error| error.to_string())
}

pub(super) fn new_secret(scope: &CaScope, plan: &AuthorityPlan, now: Timestamp) -> Result<Secret, CaError> {
    let root = ApplicationRoot::generate(&scope.network, now);
    let root = root.map_err(|error| CaError::NotIssued(error.to_string()))?;
    let data = [(FILE_CERTIFICATE, root.certificate_pem()), (FILE_KEY, root.key_pem())];
    Ok(Secret {
        metadata: root_metadata(scope, plan),
        data: Some(BTreeMap::from(data.map(|(key, value)| (key.to_owned(), text(value))))),
        ..Secret::default()
    })
}
