//! Reads certificates from binary files: DER, also with OpenSSL's trust settings, and PKCS #7 (RFC 2315), in
//! which Windows saves chains.

use x509_parser::asn1_rs::{Any, Class, DerParser, FromDer as _, SequenceIterator, Tag};

use crate::PemError;

/// The first byte of an integer, with which keys and PKCS #12 files begin.
const INTEGER: u8 = 0x02;
/// 1.2.840.113549.1.7.2 as a whole element.
const SIGNED_DATA: [u8; 11] = [0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x07, 0x02];
const PKCS7_UNREADABLE: &str =
    "its PKCS #7 content cannot be read: convert it with `openssl pkcs7 -print_certs -in FILE -out ca.crt`";

/// Whether the bytes begin like a DER or BER structure, not like text.
pub(crate) fn is_der(bytes: &[u8]) -> bool {
    matches!(bytes, [0x30, 0x80..=0x84, ..])
}

/// Adds each certificate of a DER structure to `found`, unparsed, and returns the bytes after the structure.
pub(crate) fn certificates<'a>(der: &'a [u8], found: &mut Vec<Vec<u8>>) -> Result<&'a [u8], PemError> {
    let pkcs7_unreadable = || PemError::Invalid(PKCS7_UNREADABLE.into());
    let Some((rest, outer)) = Any::from_der(der).ok().filter(|(_, outer)| outer.tag() == Tag::Sequence)
    else {
        if der.get(2..).is_some_and(|content| content.starts_with(&SIGNED_DATA)) {
            return Err(pkcs7_unreadable());
        }
        found.push(der.to_vec());
        return Ok(&[]);
    };
    if outer.data.first() == Some(&INTEGER) {
        return Err(PemError::Invalid(
            "it is a key or a PKCS #12 file, not a PEM text with certificates: take these out of a PKCS #12 file with \
             `openssl pkcs12 -nokeys -in FILE -out ca.crt`"
                .into(),
        ));
    }
    let Some(signed) = outer.data.strip_prefix(SIGNED_DATA.as_slice()) else {
        // OpenSSL appends the trust settings of a certificate.
        found.push(der[..der.len() - rest.len()].to_vec());
        return Ok(rest);
    };
    let mut set = signed_certificates(signed).ok_or_else(pkcs7_unreadable)?;
    while let Ok((next, _)) = Any::from_der(set) {
        found.push(set[..set.len() - next.len()].to_vec());
        set = next;
    }
    Ok(rest)
}

/// `certificates` of `SignedData` (RFC 2315 § 9.1), which has the tag `[0]`.
fn signed_certificates(signed: &[u8]) -> Option<&[u8]> {
    let (_, data) = Any::from_der(Any::from_der(signed).ok()?.1.data).ok()?;
    let mut elements = SequenceIterator::<Any<'_>, DerParser>::new(data.data).map_while(Result::ok);
    elements
        .find(|element| element.class() == Class::ContextSpecific && element.tag() == Tag(0))
        .map(|it| it.data)
}
