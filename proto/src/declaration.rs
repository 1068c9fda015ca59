//! Converts the signed declarations of private registers to protobuf, and checks those from elsewhere. Peers and the operator use it.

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
    let parts = [
        ("declaration", &signed.declaration, DECLARATION_BYTES_MAX),
        ("declaration's signature", &signed.signature, SIGNATURE_BYTES_MAX),
        ("declaration's certificate", &signed.certificate, CERTIFICATE_BYTES_MAX),
    ];
    if let Some((what, bytes, max)) = parts.iter().find(|(_, bytes, max)| bytes.len() > *max) {
        return Err(format!("a {what} has {} bytes, more than {max}", bytes.len()));
    }
    let declaration = decode(&signed.declaration)?;
    declaration.check()?;
    // Copied, because the fields share the buffer of their whole frame, and a declaration is kept for long.
    let [signed, signature, certificate] = parts.map(|(_, bytes, _)| Bytes::copy_from_slice(bytes));
    Ok(SignedDeclaration { declaration: Arc::new(declaration), signed, signature, certificate })
}
