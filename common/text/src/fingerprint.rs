//! Fingerprints of certificates, as `openssl` and browsers show them.

use crate::ValueError;

/// A certificate's SHA-256 as 64 lower-case digits, from a fingerprint as people copy it: also with
/// `sha256:`, colons, blanks or capitals.
pub fn parse_fingerprint(text: &str) -> Result<String, ValueError> {
    let lower = text.trim().to_ascii_lowercase();
    let digits =
        lower.rsplit('=').next().unwrap_or_default().trim_start_matches("sha256:").replace([':', ' '], "");
    if digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(digits);
    }
    Err(ValueError::new(
        text,
        "a fingerprint",
        "write the 64 hexadecimal digits of the certificate's SHA-256",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_openssl_and_browsers_are_one_fingerprint() {
        let plain = "ab".repeat(32);
        let pairs = ["AB"; 32];
        for text in
            [format!("sha256 Fingerprint={}\n", pairs.join(":")), format!("sha256:{plain}"), pairs.join(" ")]
        {
            assert_eq!(parse_fingerprint(&text), Ok(plain.clone()), "{text}");
        }
        assert!(parse_fingerprint(&plain[2..]).is_err());
    }
}
