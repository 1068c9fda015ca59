//! Which certificates the TLS connections of a peer accept.

use std::sync::Arc;

use rustls::{ClientConfig, Error};
use sorcha_pki::trust::leaf_identity_of;
use sorcha_pki::{CheckError, SpiffeId, TrustBundle};
use sorcha_tls::{CertificateVerifier, HTTP2, Identity};

use super::chain_cache::ChainCache;

/// A handshake has failed because none of the trusted roots signed the remote certificate.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub struct UnknownCaError {
    /// The identity that the certificate states. Nothing proves it.
    pub uri: SpiffeId,
    reason: String,
}

/// Accepts the peers of this network.
pub(super) fn network_verifier(chains: Arc<ChainCache>, network: &str) -> CertificateVerifier {
    let network = network.to_owned();
    CertificateVerifier::new(Arc::new(move |leaf, intermediates, now| {
        let chain = match chains.check_now(leaf, intermediates, now) {
            Ok(chain) => chain,
            Err(CheckError::UnknownCa(reason)) => {
                return Err(UnknownCaError { uri: leaf_identity_of(leaf)?, reason }.into());
            }
            // The dialler recognises a web server by this type.
            Err(error @ CheckError::NoIdentity(_)) => return Err(error.into()),
            Err(error) => return Err(error.to_string().into()),
        };
        match chain.uri.network() {
            of if of == network => Ok(()),
            of => {
                Err(format!("{} belongs to the network '{of}', and this peer to '{network}'", chain.uri)
                    .into())
            }
        }
    }))
}

/// For calls to a server of this network whose certificate these roots sign. The caller checks its identity.
pub fn client_trusting(
    bundle: TrustBundle,
    network: &str,
    identity: Option<Identity>,
) -> Result<ClientConfig, Error> {
    let chains = ChainCache::new(Arc::new(bundle), TrustBundle::default(), None);
    sorcha_tls::client_config(network_verifier(Arc::new(chains), network), identity, &[HTTP2])
}
