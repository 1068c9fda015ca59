//! The TLS configuration of a client, for peers and for the web service of `--post`.

use rustls::ClientConfig;
use sorcha_cli::Failure;

/// Trusts only `roots`, in DER. Without any, trusts the roots of this machine or of `SSL_CERT_FILE`.
pub(crate) fn client_config(roots: Vec<Vec<u8>>) -> Result<ClientConfig, Failure> {
    let roots = if roots.is_empty() {
        rustls_native_certs::load_native_certs().certs
    } else {
        roots.into_iter().map(Into::into).collect()
    };
    sorcha_tls::web::client_config(roots).map_err(Failure::failed)
}
