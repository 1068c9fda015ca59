//! Signatures over messages: ECDSA P-256 with SHA-256, ASN.1 DER (RFC 3279 § 2.2.3).

use rcgen::{PKCS_ECDSA_P256_SHA256, PublicKeyData};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::certificate::X509Certificate;
use zeroize::Zeroizing;

use crate::certificate::{CheckError, parse, public_key};
use crate::pem::sections;

/// A private key that signs messages.
pub struct SigningKey {
    pair: EcdsaKeyPair,
}

/// Why a key cannot be read or cannot sign.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// No PEM section with a private key.
    #[error("it holds no private key: expected a PEM text with '-----BEGIN PRIVATE KEY-----'")]
    None,
    /// RSA, P-384, Ed25519, an encrypted or a damaged key.
    #[error("its key is not usable: expected an unencrypted ECDSA key on the curve P-256")]
    Unusable,
    /// Signing needs a random nonce; the key itself is usable.
    #[error(
        "the operating system gave no random numbers for a signature: check that getrandom(2) is allowed"
    )]
    NoEntropy,
}

impl std::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SigningKey").finish_non_exhaustive()
    }
}

impl SigningKey {
    /// From PEM, in either of the two usual forms (`PRIVATE KEY`, `EC PRIVATE KEY`).
    pub fn from_pem(pem: &[u8]) -> Result<Self, KeyError> {
        let der = pkcs8_from_pem(pem)?;
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &der, &SystemRandom::new());
        Ok(Self { pair: pair.map_err(|_| KeyError::Unusable)? })
    }

    /// Signs the message. Fails only if the system provides no entropy.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, KeyError> {
        let signature = self.pair.sign(&SystemRandom::new(), message).map_err(|_| KeyError::NoEntropy)?;
        Ok(signature.as_ref().to_vec())
    }

    /// The public key as an uncompressed point (SEC 1 § 2.3.3), 65 bytes.
    pub fn public_key(&self) -> &[u8] {
        self.pair.public_key().as_ref()
    }

    /// Whether this is the key of that certificate.
    pub fn is_of(&self, certificate: &[u8]) -> Result<bool, CheckError> {
        Ok(public_key(&parse(certificate)?)? == self.public_key())
    }
}

/// The key of a certificate. Does not mean that the certificate is trusted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublicKey {
    /// Uncompressed (SEC 1 § 2.3.3).
    point: Vec<u8>,
}

impl PublicKey {
    /// The public key of a certificate in DER.
    pub fn of_certificate(certificate: &[u8]) -> Result<Self, CheckError> {
        Self::of(&parse(certificate)?)
    }

    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Result<Self, CheckError> {
        Ok(Self { point: public_key(certificate)?.to_vec() })
    }

    /// From an uncompressed point (SEC 1 § 2.3.3). `None` if it has another form.
    pub fn from_point(point: &[u8]) -> Option<Self> {
        let is_uncompressed = point.len() == 65 && point[0] == 4;
        is_uncompressed.then(|| Self { point: point.to_vec() })
    }

    /// The uncompressed point, 65 bytes.
    pub fn point(&self) -> &[u8] {
        &self.point
    }

    /// Checks a signature over the message.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), CheckError> {
        ring::signature::UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &self.point)
            .verify(message, signature)
            .map_err(|_| CheckError::Invalid("the signature does not match".into()))
    }
}

/// Lets an authority issue a certificate for this key.
impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.point
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// Reads the first private key of a PEM text, for TLS.
pub fn private_key_from_pem(pem: &[u8]) -> Result<PrivateKeyDer<'static>, KeyError> {
    Ok(PrivateKeyDer::Pkcs8(pkcs8_from_pem(pem)?.to_vec().into()))
}

/// Reads a key in either form, and returns it as PKCS #8.
pub(crate) fn pkcs8_from_pem(pem: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    // Try the text as it is first: a well-formed key is then copied only once.
    let read = PrivateKeyDer::from_pem_slice(pem);
    match read.or_else(|_| PrivateKeyDer::from_pem_slice(sections(pem, &[]).text.as_bytes())) {
        Ok(PrivateKeyDer::Pkcs8(key)) => Ok(Zeroizing::new(key.secret_pkcs8_der().to_vec())),
        Ok(PrivateKeyDer::Sec1(key)) => pkcs8_from_sec1(key.secret_sec1_der()),
        Ok(_) => Err(KeyError::Unusable),
        Err(_) => Err(KeyError::None),
    }
}

/// Wraps an `ECPrivateKey` (RFC 5915 § 3) as PKCS #8 (RFC 5958 § 2) for the curve P-256.
fn pkcs8_from_sec1(sec1: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    // INTEGER 0, then SEQUENCE { OID ecPublicKey, OID prime256v1 }.
    const HEAD: [u8; 24] = [
        0x02, 0x01, 0x00, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a,
        0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07,
    ];
    let key = der_element(0x04, sec1)?;
    der_element(0x30, &Zeroizing::new([&HEAD[..], &key].concat()))
}

/// Tag, length (X.690 § 8.1.3, at most 255 bytes: a P-256 key has about 120), content.
fn der_element(tag: u8, content: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyError> {
    let length = u8::try_from(content.len()).map_err(|_| KeyError::Unusable)?;
    let head = if length < 0x80 { vec![tag, length] } else { vec![tag, 0x81, length] };
    Ok(Zeroizing::new([&head, content].concat()))
}
