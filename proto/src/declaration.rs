//! Converts the signed declarations of private registers to protobuf, and checks those from elsewhere. Peers
//! and the operator use it.

use std::sync::Arc;

use prost::bytes::Bytes;
pub use sorcha_registers::encode;
use sorcha_registers::{DECLARATION_BYTES_MAX, SignedDeclaration, decode};

use crate::v1;

/// Bytes of a signature; ECDSA P-256 in DER takes 72.
const SIGNATURE_BYTES_MAX: usize = 128;
/// Bytes of a certificate in DER, as for transactions.
const CERTIFICATE_BYTES_MAX: usize = 8 * 1024;

/// A signed declaration as it travels and is stored.
pub fn to_proto(signed: &SignedDeclaration) -> v1::SignedDeclaration {
    v1::SignedDeclaration {
        declaration: signed.signed.clone(),
        signature: signed.signature.clone(),
        certificate: signed.certificate.clone(),
    }
}

/// Decodes a signed declaration and checks everything but its signature. The error is a sentence.
pub fn from_proto(signed: &v1::SignedDeclaration) -> Result<SignedDeclaration, String> {
    if signed.declaration.len() > DECLARATION_BYTES_MAX {
        return Err(format!(
            "a declaration has {} bytes, more than {DECLARATION_BYTES_MAX}",
            signed.declaration.len()
        ));
    }
    let (signature, certificate) = copy_proof("a declaration", &signed.signature, &signed.certificate)?;
    let declaration = decode(&signed.declaration)?;
    declaration.check()?;
    let signed = Bytes::copy_from_slice(&signed.declaration);
    Ok(SignedDeclaration { declaration: Arc::new(declaration), signed, signature, certificate })
}

/// Checks the lengths of a signature and a certificate, and copies them: they share the buffer of their whole
/// frame, and are kept for long.
pub(crate) fn copy_proof(
    owner: &str,
    signature: &[u8],
    certificate: &[u8],
) -> Result<(Bytes, Bytes), String> {
    let parts =
        [("signature", signature, SIGNATURE_BYTES_MAX), ("certificate", certificate, CERTIFICATE_BYTES_MAX)];
    match parts.iter().find(|(_, bytes, max)| bytes.len() > *max) {
        Some((what, bytes, max)) => {
            Err(format!("{owner}'s {what} has {} bytes, more than {max}", bytes.len()))
        }
        None => Ok((Bytes::copy_from_slice(signature), Bytes::copy_from_slice(certificate))),
    }
}
