//! Signs declarations with the operator's key, and verifies that a declaration which a peer reports was
//! signed by this network's operator.

use std::sync::Arc;

use jiff::Timestamp;
use sorcha_operator_plan::Validated;
use sorcha_operator_plan::registers::VerifiedDeclaration;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::{SigningKey, TrustBundle, certificates_from_pem};
use sorcha_proto::{declaration, v1};
use sorcha_registers::{DECLARATION_DOMAIN, Declaration};

use crate::peers::Identity;

/// The operator's certificates are issued by the root itself.
const NO_INTERMEDIATES: &[Vec<u8>] = &[];

pub(super) struct DeclarationKey {
    uri: String,
    key: SigningKey,
    /// DER.
    certificate: Vec<u8>,
    /// The network's own roots, retired ones too.
    roots: TrustBundle,
    signing_root: [u8; 32],
}

impl DeclarationKey {
    pub(super) fn of(
        identity: &Identity,
        network: &Validated,
        now: Timestamp,
    ) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let issued = &identity.issued;
        let certificate =
            certificates_from_pem(issued.cert_pem.as_bytes())?.into_iter().next().unwrap_or_default();
        let roots = identity.bundle_pem.clone() + &identity.retired_pem + &list_former_roots(network);
        let roots = TrustBundle::from_pem(roots.as_bytes())?;
        let signing_root = roots.check_chain(&certificate, NO_INTERMEDIATES, now)?.root_sha256;
        let key = SigningKey::from_pem(issued.key_pem.as_bytes())?;
        Ok(Self { uri: identity.uri.to_string(), key, certificate, roots, signing_root })
    }

    pub(super) fn sign(&self, unsigned: &Declaration) -> Result<v1::SignedDeclaration, sorcha_pki::KeyError> {
        let encoded = declaration::encode(unsigned);
        let signature = self.key.sign(&[DECLARATION_DOMAIN, &encoded[..]].concat())?;
        Ok(v1::SignedDeclaration {
            declaration: encoded,
            signature: signature.into(),
            certificate: self.certificate.clone().into(),
        })
    }

    /// `None` unless this network's operator has signed it, with a certificate that was valid then.
    pub(super) fn verify(&self, reported: &v1::SignedDeclaration) -> Option<VerifiedDeclaration> {
        let signed = declaration::from_proto(reported).ok()?;
        let content = &signed.declaration;
        let issued = Timestamp::from_millisecond(content.issued_unix_ms.try_into().ok()?).ok()?;
        let chain = self.roots.check_chain(&signed.certificate, NO_INTERMEDIATES, issued).ok()?;
        chain.key.verify(&[DECLARATION_DOMAIN, &signed.signed[..]].concat(), &signed.signature).ok()?;
        let is_own =
            chain.uri.as_str() == self.uri && *content.signer == *self.uri && content.is_of_operator();
        is_own.then(|| VerifiedDeclaration {
            signed: Arc::new(signed),
            is_of_signing_root: chain.root_sha256 == self.signing_root,
            not_before_unix_ms: chain.not_before.as_millisecond(),
        })
    }
}

/// The roots that the manifest lists for the network's own trust domain, as PEM. Those in
/// `spec.tls.federated` count too, because the peers accept declarations under them.
fn list_former_roots(network: &Validated) -> String {
    let tls = &network.spec.tls;
    let mut pem = network.own_retired_roots().concat();
    for bundle in tls.federated.iter().filter_map(|roots| TrustBundle::from_pem(roots.as_bytes()).ok()) {
        let own = bundle.roots().filter(|root| root.trust_domain() == tls.trust_domain);
        pem.extend(own.map(|root| certificate_to_pem(root.der())));
    }
    pem
}
