//! Fake signatures of realistic size that cost no CPU time: the simulator checks behaviour, not cryptography.
//!
//! Header and record bytes come from `sorcha-peer-wire`, so that sizes and ids are the real ones.

use std::sync::Arc;

use bytes::Bytes;
use rand::Rng;
use sorcha_peer_core::envelope::{Envelope, Header, Record, SignedRecord, signed_message};
use sorcha_peer_core::erasure::{Erasure, SignedErasure};
use sorcha_peer_core::event::{Verdict, Verifiable};
use sorcha_peer_core::register::{Declaration, SignedDeclaration};
use sorcha_peer_core::types::{PeerId, WallTime};

use crate::random;

/// An ECDSA P-256 signature in ASN.1 DER has 70 to 72 bytes.
const SIGNATURE_BYTES: usize = 72;
/// A leaf certificate with a SPIFFE name, P-256, by one intermediate issuer: about this long (measured with
/// rcgen).
const CERTIFICATE_BYTES: usize = 550;
/// Number of certificate bytes repeated in each signature, so that it is invalid with any other certificate.
const KEY_BYTES: usize = 8;
/// First byte of an honest signature (DER SEQUENCE); an attacker's begins with another.
const HONEST_FIRST_BYTE: u8 = 0x30;

/// A fake certificate: the peer's URI, padded with incompressible random bytes.
pub fn certificate(seed: u64, number: usize, uri: &str) -> Bytes {
    let mut bytes = vec![0; CERTIFICATE_BYTES];
    random::child(seed, "certificate", number as u64).fill_bytes(&mut bytes);
    let named = uri.len().min(CERTIFICATE_BYTES);
    bytes[..named].copy_from_slice(&uri.as_bytes()[..named]);
    Bytes::from(bytes)
}

/// Signs a header.
pub fn envelope(header: Header, certificate: &Bytes) -> Arc<Envelope> {
    let signed = sorcha_peer_wire::encode_header(&header);
    let signature = signature(&signed, certificate);
    Arc::new(Envelope::new(header, signed, signature, certificate.clone()))
}

/// Signs a header again for republication.
pub fn again(envelope: &Envelope, at: WallTime, certificate: &Bytes) -> Arc<Envelope> {
    let header = envelope.header().clone();
    let signed = envelope.signed().clone();
    let signature = signature(&signed_message(&signed, Some(at)), certificate);
    Arc::new(Envelope::published_again(header, signed, Some(at), signature, certificate.clone()))
}

/// Signs a record.
pub fn record(record: Record, certificate: &Bytes) -> Arc<SignedRecord> {
    let signed = sorcha_peer_wire::encode_record(&record);
    let signature = signature(&signed, certificate);
    let peer = PeerId::of_uri(&record.uri);
    Arc::new(SignedRecord { peer, record, signed, signature, certificate: certificate.clone() })
}

/// Signs a declaration.
pub fn declaration(declaration: Declaration, certificate: &Bytes) -> Arc<SignedDeclaration> {
    let signed = sorcha_proto::declaration::encode(&declaration);
    let declaration = Arc::new(declaration);
    let signature = signature(&signed, certificate);
    Arc::new(SignedDeclaration { declaration, signed, signature, certificate: certificate.clone() })
}

/// Signs an erasure.
pub fn erasure(erasure: Erasure, certificate: &Bytes) -> Arc<SignedErasure> {
    let signed = erasure.encode();
    let signature = signature(&signed, certificate);
    Arc::new(SignedErasure { erasure, signed, signature, certificate: certificate.clone() })
}

/// Verifies a fake signature.
pub fn verdict(item: &Verifiable) -> Verdict {
    let (signature, certificate) = match item {
        Verifiable::Envelope(envelope) | Verifiable::VouchedEnvelope(envelope) => {
            (envelope.signature(), envelope.certificate())
        }
        Verifiable::Record(record) => (&record.signature, &record.certificate),
        Verifiable::Declaration(signed, _) | Verifiable::RestoredDeclaration(signed, _) => {
            (&signed.signature, &signed.certificate)
        }
        Verifiable::Erasure(signed, _) => (&signed.signature, &signed.certificate),
    };
    if holds(signature) && signature.ends_with(key(certificate)) {
        Verdict::Valid
    } else {
        Verdict::Forged("the signature does not match the certificate's key".into())
    }
}

/// The random bytes at the end of a certificate, which serve as its key.
fn key(certificate: &[u8]) -> &[u8] {
    &certificate[certificate.len().saturating_sub(KEY_BYTES)..]
}

/// Whether a signature is an honest one, whatever the certificate.
pub fn holds(signature: &Bytes) -> bool {
    signature.first() == Some(&HONEST_FIRST_BYTE)
}

fn signature(signed: &[u8], certificate: &[u8]) -> Bytes {
    let mut bytes = vec![HONEST_FIRST_BYTE; SIGNATURE_BYTES];
    // Include some of the signed bytes, so that signatures differ.
    for (byte, from) in bytes[1..].iter_mut().zip(signed.iter().rev()) {
        *byte = *from;
    }
    let key = key(certificate);
    bytes[SIGNATURE_BYTES - key.len()..].copy_from_slice(key);
    Bytes::from(bytes)
}
