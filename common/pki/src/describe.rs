//! The fields of a certificate, for `cert show`.

use std::net::IpAddr;

use jiff::Timestamp;
use serde::Serialize;
use sha2::{Digest, Sha256};
use x509_parser::extensions::GeneralName;

use crate::certificate::{CheckError, alternative_names, parse, public_key, uris, validity};
use crate::constraints::ip_address;

/// The fields of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateInfo {
    /// Distinguished name.
    pub subject: String,
    /// Distinguished name of the signer.
    pub issuer: String,
    /// SPIFFE URIs; a good certificate has one.
    pub uris: Vec<String>,
    /// DNS names, for clients other than peers.
    pub dns_names: Vec<String>,
    /// IP addresses, for clients other than peers.
    pub ip_addresses: Vec<IpAddr>,
    /// Whether it may sign others.
    pub is_ca: bool,
    /// Serial number, hexadecimal with colons.
    pub serial: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// SHA-256 of the certificate, hexadecimal.
    pub sha256: String,
    /// SHA-256 of the public key (the point), hexadecimal; empty if the key is not ECDSA P-256.
    pub key_sha256: String,
}

/// Reads the fields of a certificate (DER) without checking them.
pub fn describe(certificate: &[u8]) -> Result<CertificateInfo, CheckError> {
    let parsed = parse(certificate)?;
    let mut dns_names = Vec::new();
    let mut ip_addresses = Vec::new();
    for name in alternative_names(&parsed)? {
        match name {
            GeneralName::DNSName(name) => dns_names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => ip_addresses.extend(ip_address(bytes)),
            _ => {}
        }
    }
    let (not_before, not_after) = validity(&parsed)?;
    Ok(CertificateInfo {
        subject: parsed.subject().to_string(),
        issuer: parsed.issuer().to_string(),
        uris: uris(&parsed)?,
        dns_names,
        ip_addresses,
        is_ca: parsed.is_ca(),
        serial: parsed.raw_serial_as_string(),
        not_before,
        not_after,
        sha256: hex::encode(Sha256::digest(certificate)),
        key_sha256: public_key(&parsed).map_or_default(|key| hex::encode(Sha256::digest(key))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_certificate_is_reported_in_plain_words() {
        for der in [&[0x30, 0x00][..], &[0x30, 0x82, 0x01], b"text"] {
            let error = describe(der).unwrap_err().to_string();
            assert!(error.ends_with("it is cut off or damaged, or is no X.509 certificate"), "{error}");
        }
    }
}
