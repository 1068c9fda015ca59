//! SPIFFE ids as this project uses them: `spiffe://<trust domain>/<network id>/<peer>`.
//!
//! Stricter than the SPIFFE standard (SPIFFE-ID § 2), so that two ids are equal if and only if their texts
//! are: lower case only, exactly two path segments, no percent-encoding, no query, no port.

use std::fmt;
use std::str::FromStr;

use sorcha_text::address::is_lower_case_name;

/// Longest trust domain (SPIFFE-ID § 2.1).
const TRUST_DOMAIN_BYTES_MAX: usize = 255;
/// Longest network id: a DNS label (RFC 1035 § 2.3.4).
const NETWORK_BYTES_MAX: usize = 63;
/// Longest peer name: a DNS name (RFC 1035 § 2.3.4), which every Kubernetes pod name is.
const PEER_BYTES_MAX: usize = 253;

const SCHEME: &str = "spiffe://";
const ALPHANUMERIC_ENDS: &str = "beginning and ending with a letter or digit";

/// The identity of one peer (or of the operator, whose last part is `operator`).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpiffeId(String);

/// Why a text is not a valid SPIFFE id for this project, as a sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SpiffeError(String);

impl SpiffeId {
    /// From its three parts.
    pub fn new(trust_domain: &str, network: &str, peer: &str) -> Result<Self, SpiffeError> {
        check_trust_domain(trust_domain)?;
        check_network(network)?;
        check_peer(peer)?;
        Ok(Self(format!("{SCHEME}{trust_domain}/{network}/{peer}")))
    }

    /// The whole URI.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    fn part(&self, index: usize) -> &str {
        self.0[SCHEME.len()..].split('/').nth(index).expect("it has three parts")
    }

    /// The trust domain, whose roots are used to check the peer's certificate.
    pub fn trust_domain(&self) -> &str {
        self.part(0)
    }

    /// The network it takes part in.
    pub fn network(&self) -> &str {
        self.part(1)
    }

    /// Its name within the network.
    pub fn peer(&self) -> &str {
        self.part(2)
    }
}

impl FromStr for SpiffeId {
    type Err = SpiffeError;

    fn from_str(text: &str) -> Result<Self, SpiffeError> {
        let parts: Vec<&str> = text.split('/').collect();
        match parts[..] {
            ["spiffe:", "", domain, network, peer] => Self::new(domain, network, peer),
            _ => Err(SpiffeError(format!(
                "'{}' is not a peer's URI: write spiffe://<trust domain>/<network id>/<peer>",
                cut(text)
            ))),
        }
    }
}

impl fmt::Display for SpiffeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Whether this may be a trust domain (SPIFFE-ID § 2.1).
pub(crate) fn check_trust_domain(given: &str) -> Result<(), SpiffeError> {
    let is_allowed = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '-' | '.' | '_');
    let is_valid = (1..=TRUST_DOMAIN_BYTES_MAX).contains(&given.len()) && given.chars().all(is_allowed);
    let rule = format_args!("1-{TRUST_DOMAIN_BYTES_MAX} characters of a-z 0-9 - . _, such as example.org");
    check(is_valid, "trust domain", given, rule)
}

/// Whether this may be a network id: a DNS label in lower case (RFC 1123 § 2.1).
pub(crate) fn check_network(given: &str) -> Result<(), SpiffeError> {
    let is_valid = given.len() <= NETWORK_BYTES_MAX && is_lower_case_name(given, "-");
    let rule =
        format_args!("a DNS label, 1-{NETWORK_BYTES_MAX} characters of a-z 0-9 -, {ALPHANUMERIC_ENDS}");
    check(is_valid, "network id", given, rule)
}

/// Whether this may be a peer's name.
pub(crate) fn check_peer(given: &str) -> Result<(), SpiffeError> {
    let is_valid = given.len() <= PEER_BYTES_MAX && is_lower_case_name(given, "-.");
    let rule = format_args!("1-{PEER_BYTES_MAX} characters of a-z 0-9 - ., {ALPHANUMERIC_ENDS}");
    check(is_valid, "peer name", given, rule)
}

fn check(is_valid: bool, part: &str, given: &str, rule: fmt::Arguments<'_>) -> Result<(), SpiffeError> {
    if is_valid {
        return Ok(());
    }
    Err(SpiffeError(format!("{part} '{}' is not valid: use {rule}", cut(given))))
}

/// The URI of a root certificate: its trust domain alone.
pub(crate) fn root_uri(trust_domain: &str) -> String {
    format!("{SCHEME}{trust_domain}")
}

/// The trust domain in a root's URI; `None` if the URI is not a bare trust domain.
pub(crate) fn trust_domain_of_root(uri: &str) -> Option<&str> {
    uri.strip_prefix(SCHEME).filter(|domain| check_trust_domain(domain).is_ok())
}

fn cut(text: &str) -> String {
    text.chars().take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_and_written_unchanged() {
        let text = "spiffe://example.org/quickstart/quickstart-peers-0";
        let id: SpiffeId = text.parse().unwrap();
        assert_eq!(
            (id.trust_domain(), id.network(), id.peer()),
            ("example.org", "quickstart", "quickstart-peers-0")
        );
        assert_eq!(id.to_string(), text);
        assert_eq!(SpiffeId::new("example.org", "quickstart", "quickstart-peers-0").unwrap(), id);
    }

    #[test]
    fn the_error_for_an_invalid_id_names_the_invalid_part() {
        #[track_caller]
        fn check(uri: &str, part: &str) {
            let error = uri.parse::<SpiffeId>().unwrap_err().to_string();
            assert!(error.starts_with(part), "{uri}: {error}");
        }
        let shape = "'";
        check("", shape);
        check("https://example.org/net/peer", shape);
        check("spiffe://example.org", shape);
        check("spiffe://example.org/net", shape);
        check("spiffe://example.org/net/peer/more", shape);
        check("SPIFFE://example.org/net/peer", shape);
        check("spiffe:///net/peer", "trust domain ''");
        check("spiffe://Example.org/net/peer", "trust domain 'Example.org'");
        check("spiffe://example.org:80/net/peer", "trust domain 'example.org:80'");
        check(&format!("spiffe://{}/net/peer", "a".repeat(256)), "trust domain");
        check("spiffe://example.org//peer", "network id ''");
        check("spiffe://example.org/Net/peer", "network id 'Net'");
        check("spiffe://example.org/-net/peer", "network id '-net'");
        check("spiffe://example.org/n.t/peer", "network id 'n.t'");
        check(&format!("spiffe://example.org/{}/peer", "a".repeat(64)), "network id");
        check("spiffe://example.org/net/", "peer name ''");
        check("spiffe://example.org/net/peer?x", "peer name 'peer?x'");
        check("spiffe://example.org/net/peer%2e", "peer name");
        check("spiffe://example.org/net/..", "peer name '..'");
        check("spiffe://example.org/net/pëer", "peer name");
        check(&format!("spiffe://example.org/net/{}", "a".repeat(254)), "peer name");
    }
}
