//! The TLS configuration of a client, for peers and for the web service of `--post`.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use sorcha_cli::Failure;

/// Trusts only `roots`, in DER. Without any, trusts the roots of this machine or of `SSL_CERT_FILE`.
pub(crate) fn client_config(roots: Vec<Vec<u8>>) -> Result<ClientConfig, Failure> {
    let mut store = RootCertStore::empty();
    if roots.is_empty() {
        store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    store.add_parsable_certificates(roots.into_iter().map(Into::into));
    let builder = ClientConfig::builder_with_provider(Arc::new(sorcha_tls::crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(Failure::failed)?;
    Ok(builder.with_root_certificates(store).with_no_client_auth())
}
