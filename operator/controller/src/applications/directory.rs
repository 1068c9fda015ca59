//! The Secret that the peers of a pool mount as `listen.applicationsDirectory`. All files are in one Secret,
//! so that the kubelet replaces them together.

use k8s_openapi::api::core::v1::Secret;
use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::applications::{
    DirectoryWrite, FILE_CERTIFICATE, FILE_CLUSTER_KEYS, FILE_FAILOVER_KEY, FILE_KEY, FILE_LIST,
    ObservedDirectory, ObservedServerCertificate,
};
use sorcha_operator_plan::names;
use sorcha_pki::applications::{ServerCertificate, is_issued_by};
use sorcha_pki::{SigningKey, certificates_from_pem, describe};

use super::root::CachedRoot;
use crate::ca::CaScope;
use crate::ca::secret::{StoredSecret, is_marked, next_version, text};

/// Bytes of the digest in a pod's annotation: enough to tell two versions apart.
const DIGEST_BYTES: usize = 8;
const FAILOVER_KEY_BYTES: usize = 32;

/// The Secret without its keys.
#[derive(Debug)]
pub(super) struct CachedDirectory {
    pub(super) version: String,
    /// Without the certificate, whose verdict depends on the root.
    files: ObservedDirectory,
    /// DER; `None` unless the Secret has its key too.
    certificate: Option<Vec<u8>>,
}

impl CachedDirectory {
    pub(super) fn read(stored: &StoredSecret, scope: &CaScope, pool: &str) -> Self {
        let file = |name: &str| String::from_utf8_lossy(stored.value(name).unwrap_or_default()).into_owned();
        let certificate = || {
            let certificate =
                certificates_from_pem(stored.value(FILE_CERTIFICATE)?).ok()?.into_iter().next()?;
            let key = SigningKey::from_pem(stored.value(FILE_KEY)?).ok()?;
            key.is_of(&certificate).ok()?.then_some(certificate)
        };
        let digest = stored.data.values().fold(Sha256::new(), |digest, value| digest.chain_update(&value.0));
        let files = ObservedDirectory {
            digest: hex::encode(&digest.finalize()[..DIGEST_BYTES]),
            list: file(FILE_LIST),
            cluster_keys: file(FILE_CLUSTER_KEYS),
            certificate: None,
            is_complete: stored.value(FILE_FAILOVER_KEY).is_some()
                && is_marked(stored, scope, &names::pool_labels(&scope.network, pool)),
        };
        Self { version: stored.version().to_owned(), files, certificate: certificate() }
    }

    pub(super) fn observed(&self, root: Option<&CachedRoot>) -> ObservedDirectory {
        let root = root.and_then(CachedRoot::certificate);
        let certificate = self.certificate.as_ref().and_then(|certificate| {
            let fields = describe(certificate).ok()?;
            let addresses = fields.ip_addresses.iter().map(ToString::to_string);
            Some(ObservedServerCertificate {
                names: addresses.chain(fields.dns_names).collect(),
                not_after_unix_ms: fields.not_after.as_millisecond(),
                is_of_root: root.is_some_and(|root| is_issued_by(certificate, &root)),
            })
        });
        ObservedDirectory { certificate, ..self.files.clone() }
    }
}

/// The Secret as planned. The API server refuses it if `stored` is no longer the current version.
pub(super) fn update(
    scope: &CaScope,
    mut stored: StoredSecret,
    write: &DirectoryWrite,
    certificate: Option<&ServerCertificate>,
) -> Secret {
    let has_failover_key = stored.value(FILE_FAILOVER_KEY).is_some();
    let mut data = std::mem::take(&mut stored.data);
    let mut set = |file: &str, content: &str| data.insert(file.to_owned(), text(content));
    set(FILE_LIST, &write.list);
    set(FILE_CLUSTER_KEYS, &write.cluster_keys);
    if let Some(ServerCertificate { certificate_pem, key_pem, .. }) = certificate {
        set(FILE_CERTIFICATE, certificate_pem);
        set(FILE_KEY, key_pem);
    }
    if !has_failover_key {
        set(FILE_FAILOVER_KEY, &hex::encode(rand::random::<[u8; FAILOVER_KEY_BYTES]>()));
    }
    let name = names::application_service(&scope.network, &write.pool);
    next_version(&stored, scope, name, names::pool_labels(&scope.network, &write.pool), data)
}
