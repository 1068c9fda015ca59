//! Converts transactions to and from the batch format of backups. A batch stores each signer's certificate
//! only once.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, certificate_digest};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::{CERTIFICATE_BYTES_MAX, SIGNATURE_BYTES_MAX};
use sorcha_proto::v1;

use crate::decode::{again, decode_header};
use crate::error::FrameError;
use crate::fields::at_most;

/// Transactions in one batch.
pub const BATCH_TRANSACTIONS_MAX: usize = 4096;

/// Appends a transaction to a batch. `body` is `None` if it is erased.
pub fn add_to_batch(
    batch: &mut v1::TransactionBatch,
    position: u64,
    envelope: &Envelope,
    body: Option<Bytes>,
) {
    let known = batch.certificates.iter().rposition(|certificate| certificate == envelope.certificate());
    let certificate = known.unwrap_or_else(|| {
        batch.certificates.push(envelope.certificate().clone());
        batch.certificates.len() - 1
    });
    batch.transactions.push(v1::BatchedTransaction {
        position,
        header: envelope.signed().clone(),
        signature: envelope.signature().clone(),
        again_unix_ms: envelope.again().map_or(0, WallTime::as_unix_ms),
        certificate: certificate as u32,
        body,
    });
}

/// The envelope of each transaction of a batch. Checks the bounds, and neither signatures nor bodies.
pub fn batch_envelopes(batch: &v1::TransactionBatch) -> Result<Vec<Arc<Envelope>>, FrameError> {
    at_most("batch.transactions", batch.transactions.len(), BATCH_TRANSACTIONS_MAX)?;
    at_most("batch.certificates", batch.certificates.len(), BATCH_TRANSACTIONS_MAX)?;
    // Copies, so that an envelope that is kept does not keep the whole batch in memory.
    let certificate = |der: &Bytes| {
        at_most("batch.certificates", der.len(), CERTIFICATE_BYTES_MAX)?;
        Ok((Bytes::copy_from_slice(der), certificate_digest(der)))
    };
    let certificates = batch.certificates.iter().map(certificate).collect::<Result<Vec<_>, FrameError>>()?;
    let envelope = |one: &v1::BatchedTransaction| {
        at_most("transaction.signature", one.signature.len(), SIGNATURE_BYTES_MAX)?;
        let signed = Bytes::copy_from_slice(&one.header);
        let signature = Bytes::copy_from_slice(&one.signature);
        let header = decode_header(signed.clone())?;
        let again = again("transaction.again_unix_ms", &header, one.again_unix_ms)?;
        let (certificate, digest) = certificates
            .get(one.certificate as usize)
            .ok_or_else(|| FrameError::missing("transaction.certificate"))?;
        let envelope = Envelope::published_again(header, signed, again, signature, certificate.clone());
        Ok(Arc::new(envelope.with_certificate_digest(*digest)))
    };
    batch.transactions.iter().map(envelope).collect()
}
