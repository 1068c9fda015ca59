//! Reads PEM texts (RFC 7468) as people make them: joined without a line end between them, with byte-order
//! marks, indented, on one line, or copied from JSON (with `\\n`) or from a Secret (in base64).
//! [`crate::container`] reads the content of their sections.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use sorcha_text::file::decode_text_leniently;
use sorcha_text::letters::is_invisible;
use sorcha_text::{RESTRICTED_ROOT_LABEL, plain_letters};
use zeroize::Zeroizing;

use crate::{CERTIFICATES_PER_FILE_MAX, container};

const DASHES: &str = "-----";
const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
/// Labels of sections with certificates. Old programs write `X509`, which means the same (RFC 7468 § 5.1);
/// `openssl x509 -trustout` writes `TRUSTED`. The last two hold several certificates (RFC 7468 §§ 8 and 9),
/// as in Windows `.p7b` files.
const LABELS: [&str; 5] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE", "PKCS7", "CMS"];
const MIXED_FORMATS_ERROR: &str = "it mixes DER with other data: convert each certificate to PEM with `openssl x509 -inform DER`, and concatenate the results";
/// How the base64 of a PEM text begins: `-----BEGIN`.
const BASE64_PEM_PREFIX: &str = "LS0tLS1CRUdJTi";

/// Why a text holds no certificates.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// No section with the label CERTIFICATE.
    #[error("it holds no certificate: expected a PEM text with '-----BEGIN CERTIFICATE-----'")]
    None,
    /// Part of the text cannot be read, or it holds too many certificates. Holds the complete message.
    #[error("{0}")]
    Invalid(String),
}

/// Reads all certificates of a PEM text, in order, as DER. Other sections, such as keys, are ignored. Reads
/// files in DER too.
pub fn certificates_from_pem(pem: &[u8]) -> Result<Vec<Vec<u8>>, PemError> {
    let found = bundle_from_pem(pem)?;
    if found.len() > CERTIFICATES_PER_FILE_MAX {
        return Err(PemError::Invalid(format!(
            "it holds more than {CERTIFICATES_PER_FILE_MAX} certificates"
        )));
    }
    Ok(found)
}

/// As [`certificates_from_pem`], without a limit on their number: for a bundle of public roots, such as that
/// of an operating system.
pub fn bundle_from_pem(pem: &[u8]) -> Result<Vec<Vec<u8>>, PemError> {
    read_labelled(pem, &LABELS)
}

/// Reads the sections with [`RESTRICTED_ROOT_LABEL`], which the other functions ignore.
pub(crate) fn restricted_roots_from_pem(pem: &[u8]) -> Result<Vec<Vec<u8>>, PemError> {
    let mut roots = read_labelled(pem, &[LABELS.as_slice(), &[RESTRICTED_ROOT_LABEL]].concat())?;
    for plain in read_labelled(pem, &LABELS).unwrap_or_default() {
        if let Some(index) = roots.iter().position(|root| *root == plain) {
            roots.remove(index);
        }
    }
    Ok(roots)
}

fn read_labelled(pem: &[u8], labels: &[&str]) -> Result<Vec<Vec<u8>>, PemError> {
    let invalid = |why: String| Err(PemError::Invalid(why));
    let mut found = Vec::new();
    if container::is_der(pem) {
        let mut rest = pem;
        while container::is_der(rest) {
            rest = container::certificates(rest, &mut found)?;
        }
        if !rest.trim_ascii().is_empty() {
            return invalid(MIXED_FORMATS_ERROR.to_owned());
        }
    } else {
        let Sections { text, begun } = sections(pem, labels);
        let mut read = 0;
        for section in CertificateDer::pem_slice_iter(text.as_bytes()) {
            let section = section
                .map_err(|error| PemError::Invalid(format!("it is not a PEM text: {}", explain(&error))))?;
            let _trust_settings = container::certificates(&section, &mut found)?;
            read += 1;
        }
        if read != begun {
            return invalid(format!(
                "it contains {begun} certificates, but only {read} can be read: check that each has complete '-----BEGIN \
                 CERTIFICATE-----' and '-----END CERTIFICATE-----' lines"
            ));
        }
    }
    if found.is_empty() { Err(PemError::None) } else { Ok(found) }
}

/// Writes one section of a PEM text.
pub(crate) fn encode_section(label: &str, content: &[u8]) -> String {
    let lines = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(label, content), lines)
}

/// Describes the error in plain words, because the library's messages show bytes as numbers.
fn explain(error: &rustls_pki_types::pem::Error) -> String {
    use rustls_pki_types::pem::Error;
    match error {
        Error::MissingSectionEnd { .. } => "it breaks off before '-----END CERTIFICATE-----'".to_owned(),
        Error::IllegalSectionStart { line } => {
            format!("'{}' does not end in five dashes", sorcha_text::excerpt(&String::from_utf8_lossy(line)))
        }
        Error::Base64Decode(_) => {
            "a certificate is damaged: the text between its BEGIN and END lines is not base64".to_owned()
        }
        other => other.to_string(),
    }
}

/// A PEM text without anything around its sections.
pub(crate) struct Sections {
    /// Every boundary on a line of its own.
    pub(crate) text: Zeroizing<String>,
    /// Number of certificate sections that begin in the text, including incomplete ones.
    begun: usize,
}

/// Puts every boundary on its own line and drops the text outside sections, so a commented-out section
/// (`# -----BEGIN ...`) is ignored. Sections with one of `labels` become `CERTIFICATE`.
pub(crate) fn sections(pem: &[u8], labels: &[&str]) -> Sections {
    let decoded = unwrapped(Zeroizing::new(decode_text_leniently(pem)));
    let mut text = Zeroizing::new(String::with_capacity(decoded.len() + 64));
    let mut begun = 0;
    let mut is_inside = false;
    // Quotes are left over from the JSON or the variable that the text was copied from.
    let is_blank = |letter: char| letter.is_whitespace() || is_invisible(letter) || "\"'".contains(letter);
    for line in decoded.lines() {
        let mut rest = line.trim_matches(is_blank);
        while !rest.is_empty() {
            if let Some((boundary, after)) = boundary(rest) {
                is_inside = boundary.starts_with(BEGIN);
                let label = boundary.trim_matches('-').split_once(' ').map_or("", |(_, label)| label);
                if labels.contains(&label) {
                    begun += usize::from(is_inside);
                    text.push_str(if is_inside { BEGIN } else { END });
                    text.push_str("CERTIFICATE-----");
                } else {
                    text.push_str(boundary);
                }
                text.push('\n');
                rest = after.trim_start_matches(is_blank);
            } else if is_inside {
                let end = rest.find(END).filter(|end| *end > 0).unwrap_or(rest.len());
                for word in rest[..end].split(is_blank).filter(|word| !word.is_empty()) {
                    text.push_str(word);
                    text.push('\n');
                }
                rest = &rest[end..];
            } else {
                // Count a boundary with too few dashes, or with typographic dashes, so that its certificate
                // is not silently skipped.
                let begins = plain_letters(rest).starts_with('-') && rest.contains("BEGIN CERTIFICATE");
                begun += usize::from(begins);
                break;
            }
        }
    }
    Sections { text, begun }
}

/// Extracts the PEM text from a pasted value: a Secret's value in base64, or a JSON string with `\\n` for
/// line ends.
fn unwrapped(text: Zeroizing<String>) -> Zeroizing<String> {
    if text.trim_start().starts_with(BASE64_PEM_PREFIX) {
        let coded: Zeroizing<String> = Zeroizing::new(text.split_whitespace().collect());
        let decoded = STANDARD.decode(coded.as_bytes()).map(Zeroizing::new);
        return decoded.map_or(text, |decoded| Zeroizing::new(decode_text_leniently(&decoded)));
    }
    if text.contains("-----\\n") || text.contains("-----\\r\\n") {
        return Zeroizing::new(text.replace("\\r", "").replace("\\n", "\n"));
    }
    text
}

/// Splits a complete boundary off the start of `text`; returns it and the rest.
fn boundary(text: &str) -> Option<(&str, &str)> {
    let label = text.strip_prefix(BEGIN).or_else(|| text.strip_prefix(END))?;
    let end = text.len() - label.len() + label.find(DASHES)? + DASHES.len();
    Some(text.split_at(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A PEM section. These tests do not parse its content.
    fn section(content: &str) -> String {
        format!("-----BEGIN CERTIFICATE-----\n{content}\n-----END CERTIFICATE-----")
    }

    #[test]
    fn certificates_are_read_however_their_files_were_joined() {
        let one = section("AAEC\nAwQF");
        let other = section("BgcI");
        let wanted = vec![vec![0, 1, 2, 3, 4, 5], vec![6, 7, 8]];
        let marked = format!("\u{feff}{one}");
        for text in [
            format!("{one}\n{other}\n"),
            format!("{one}{other}"),
            format!("\u{feff}{one}\r\n\u{feff}{other}\r\n"),
            format!("{marked}{other}"),
            format!("subject=CN = a\n  {}\n\tremark\n{other}", one.replace('\n', "\n  ")),
            format!("{one} {other}").replace('\n', " "),
            format!("{one}\n{other}").replace("CERTIFICATE", "X509 CERTIFICATE"),
            format!("\"{one}\n{other}\n\"").replace('\n', "\\n"),
            format!("'{one}\r\n{other}'").replace('\r', "\\r").replace('\n', "\\n"),
            STANDARD.encode(format!("{one}\n{other}\n")),
            format!("{one}\n# {}\n{other}", section("CQoL").replace('\n', "\n# ")),
            format!("{one}\n-----BEGIN EC PRIVATE KEY-----\nCQoL\n-----END EC PRIVATE KEY-----\n{other}"),
        ] {
            assert_eq!(certificates_from_pem(text.as_bytes()), Ok(wanted.clone()), "{text}");
        }
        let utf16: Vec<u8> =
            format!("\u{feff}{one}\r\n{other}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(certificates_from_pem(&utf16), Ok(wanted));
    }

    #[test]
    fn a_certificate_that_cannot_be_read_is_not_passed_over() {
        let one = section("AAEC");
        let other = section("BgcI");
        for (text, expected) in [
            (format!("{one}\n{}", &other[1..]), "it contains 2 certificates, but only 1 can be read"),
            (
                format!("{one}\n{}", other.replace("CERTIFICATE-----\n", "CERTIFICATE----\n")),
                "it contains 2 certificates",
            ),
            (format!("{one}\n{}", &other[..40]), "breaks off before '-----END CERTIFICATE-----'"),
            (format!("{one}\n{}", other.replace("BgcI", "Bg*I")), "not base64"),
            (
                format!("{one}\n{}", other.replace("-----", "\u{2014}\u{2013}")),
                "it contains 2 certificates, but only 1 can be read",
            ),
            ("nothing".to_owned(), "it holds no certificate"),
        ] {
            let error = certificates_from_pem(text.as_bytes()).expect_err(&text).to_string();
            assert!(error.contains(expected), "{text}\n{error}");
        }
    }
}
