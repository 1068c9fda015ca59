//! Converts the signed erasures of private registers to protobuf, and checks those from elsewhere.

use prost::bytes::Bytes;
use sorcha_registers::{Erasure, SignedErasure};

use crate::declaration::copy_proof;
use crate::v1;

/// A signed erasure as it travels and is stored.
pub fn to_proto(signed: &SignedErasure) -> v1::SignedErasure {
    v1::SignedErasure {
        erasure: signed.signed.clone(),
        signature: signed.signature.clone(),
        certificate: signed.certificate.clone(),
    }
}

/// Decodes a signed erasure and checks everything but its signature. The error is a sentence.
pub fn from_proto(signed: &v1::SignedErasure) -> Result<SignedErasure, String> {
    let (signature, certificate) = copy_proof("an erasure", &signed.signature, &signed.certificate)?;
    let erasure = Erasure::decode(&signed.erasure)?;
    Ok(SignedErasure { erasure, signed: Bytes::copy_from_slice(&signed.erasure), signature, certificate })
}
