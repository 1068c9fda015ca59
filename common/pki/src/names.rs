//! Writes the issuer and the subject of a certificate byte for byte.
//!
//! rcgen keeps a name as a map from attribute type to value, so it turns `DC=com,DC=example` into
//! `DC=example`. Names of company CAs repeat types, and a certificate whose issuer differs from its CA's
//! subject belongs to no chain (RFC 5280 § 4.1.2.4).

use rcgen::SigningKey;
use yasna::models::ObjectIdentifier;

/// RFC 5280 appendix A.1, `id-at-commonName`.
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];
/// Positions in the `TBSCertificate` of version 3 (RFC 5280 § 4.1).
const ISSUER_FIELD: usize = 3;
const SUBJECT_FIELD: usize = 5;

/// The name (DER) that consists of the parts of `prefix`, if there is one, and a common name.
pub(crate) fn with_common_name(prefix: Option<&[u8]>, common_name: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut parts = prefix.map(split_sequence).transpose()?.unwrap_or_default();
    parts.push(yasna::construct_der(|part| {
        part.write_set(|attributes| {
            attributes.next().write_sequence(|attribute| {
                attribute.next().write_oid(&ObjectIdentifier::from_slice(&COMMON_NAME));
                attribute.next().write_utf8_string(common_name);
            });
        });
    }));
    Ok(join_sequence(&parts))
}

/// The certificate with other names, signed again by the key that has signed it. All are DER.
pub(crate) fn replace(
    certificate: &[u8],
    issuer: &[u8],
    subject: &[u8],
    key: &impl SigningKey,
) -> Result<Vec<u8>, rcgen::Error> {
    let [content, algorithm, _signature] = <[Vec<u8>; 3]>::try_from(split_sequence(certificate)?)
        .map_err(|_| rcgen::Error::CouldNotParseCertificate)?;
    let mut fields = split_sequence(&content)?;
    for (position, name) in [(ISSUER_FIELD, issuer), (SUBJECT_FIELD, subject)] {
        name.clone_into(fields.get_mut(position).ok_or(rcgen::Error::CouldNotParseCertificate)?);
    }
    let content = join_sequence(&fields);
    let signature = key.sign(&content)?;
    let signature = yasna::construct_der(|bits| bits.write_bitvec_bytes(&signature, signature.len() * 8));
    Ok(join_sequence(&[content, algorithm, signature]))
}

#[allow(
    clippy::redundant_closure_for_method_calls,
    reason = "the method is not general over the reader's lifetimes"
)]
fn split_sequence(der: &[u8]) -> Result<Vec<Vec<u8>>, rcgen::Error> {
    yasna::parse_der(der, |sequence| sequence.collect_sequence_of(|item| item.read_der()))
        .map_err(|_| rcgen::Error::CouldNotParseCertificate)
}

fn join_sequence(items: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|sequence| {
            for item in items {
                sequence.next().write_der(item);
            }
        });
    })
}
