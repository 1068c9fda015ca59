//! What peers and the operator share for enrolment: renewal times, the server's name, the file `enrolment`,
//! and join tokens.
//!
//! Enrolment is one way for a peer to get its certificate: it makes a key, and asks a server of the operator
//! to certify it. A pod proves its identity with its service-account token, a peer outside the cluster with a
//! join token.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hex::FromHex as _;
use jiff::{SignedDuration, Timestamp};
use sorcha_text::environment::clean_value;
use sorcha_text::plain_letters;

use crate::spiffe::{SpiffeError, SpiffeId, check_network, check_peer};

/// The audience of a pod's service-account token. Tokens for other audiences are refused.
pub const AUDIENCE: &str = "sorcha-enrol";
/// How long an expired certificate can still be used to renew itself, and for nothing else
/// (docs/operating/certificates.md).
pub const RENEWAL_GRACE: SignedDuration = SignedDuration::from_hours(30 * 24);
/// The operator's name in its SPIFFE URI; no peer gets it.
pub const OPERATOR: &str = "operator";
/// The name of the backup that the operator runs, as in `sorcha_registers::backup_uri`; no peer gets it.
pub const BACKUP: &str = "backup.operator";
/// Suffix of the server names. The domain `internal` is reserved for private use.
const SUFFIX: &str = ".enrol.sorcha.internal";
/// Start of a join token, with the version of its format.
const PREFIX: &str = "sorcha-join-1.";
/// Maximum length of a join token in bytes; with the longest names a token has about 1,000.
const TOKEN_BYTES_MAX: usize = 2048;

/// When a certificate is renewed: after a third of its validity, so after 10 of 30 days.
pub fn renew_at(not_before: Timestamp, not_after: Timestamp) -> Timestamp {
    let life = not_after.duration_since(not_before);
    not_before + life / 3
}

/// Identifies a network by the namespace and name of its manifest, since one server enrols peers of several
/// networks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NetworkRef {
    /// `metadata.namespace`.
    pub namespace: String,
    /// `metadata.name`.
    pub network: String,
}

/// Not a valid reference to a network.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is not a network in a cluster: write NAMESPACE/NAME")]
pub struct NetworkRefError(String);

impl NetworkRef {
    /// From the namespace and the name of the manifest.
    pub fn new(namespace: &str, network: &str) -> Result<Self, NetworkRefError> {
        let given = || NetworkRefError(format!("{namespace}/{network}").chars().take(300).collect());
        check_network(namespace).and_then(|()| check_peer(network)).map_err(|_| given())?;
        Ok(Self { namespace: namespace.to_owned(), network: network.to_owned() })
    }

    /// The server name that clients send in the TLS handshake.
    pub fn server_name(&self) -> String {
        format!("{}.{}{SUFFIX}", self.network, self.namespace)
    }

    /// Parses a server name; `None` if it has another form.
    pub fn from_server_name(name: &str) -> Option<Self> {
        // Names of manifests may contain dots, namespaces may not.
        let (network, namespace) = name.strip_suffix(SUFFIX)?.rsplit_once('.')?;
        Self::new(namespace, network).ok()
    }
}

impl fmt::Display for NetworkRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.network)
    }
}

impl FromStr for NetworkRef {
    type Err = NetworkRefError;

    fn from_str(text: &str) -> Result<Self, NetworkRefError> {
        let none = || NetworkRefError(text.chars().take(300).collect());
        let (namespace, network) = text.split_once('/').ok_or_else(none)?;
        Self::new(namespace, network)
    }
}

/// The file that names the servers that issue a peer's certificates. It is next to the certificates, or in
/// the directory `tls.enrolment`.
pub const SOURCE_FILE: &str = "enrolment";
/// An optional file in the same directory: the token that identifies the pod.
pub const TOKEN_FILE: &str = "token";
/// The most servers that are tried.
const SERVERS_MAX: usize = 8;

/// The content of [`SOURCE_FILE`]. Lines with other keywords are ignored, for later versions:
///
/// ```text
/// server enrol.example.org:7460
/// network team-a/ledger
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnrolmentSource {
    /// Each `host:port`.
    pub servers: Vec<String>,
    /// The network to enrol in.
    pub place: NetworkRef,
}

/// Why the file is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    #[error("the {0} is missing: the file needs the lines `server HOST:PORT` and `network NAMESPACE/NAME`")]
    Missing(&'static str),
    /// The `network` line is invalid.
    #[error(transparent)]
    NetworkRef(#[from] NetworkRefError),
}

impl FromStr for EnrolmentSource {
    type Err = SourceError;

    fn from_str(text: &str) -> Result<Self, SourceError> {
        let text = text.trim_start_matches('\u{feff}');
        let values = |word: &'static str| {
            let lines = text.lines().filter_map(|line| line.trim().split_once(' '));
            lines.filter(move |(first, _)| *first == word).map(|(_, value)| value.trim())
        };
        let servers: Vec<String> = values("server").take(SERVERS_MAX).map(str::to_owned).collect();
        if servers.is_empty() {
            return Err(SourceError::Missing("server"));
        }
        let place = values("network").next().ok_or(SourceError::Missing("network"))?;
        Ok(Self { servers, place: place.parse()? })
    }
}

impl fmt::Display for EnrolmentSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for server in &self.servers {
            writeln!(f, "server {server}")?;
        }
        writeln!(f, "network {}", self.place)
    }
}

/// Allows one peer to enrol once. A person copies it to the peer's machine.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    pub uri: SpiffeId,
    /// The network to enrol in.
    pub place: NetworkRef,
    /// SHA-256 of the root (DER) that authenticates the server.
    pub root_sha256: [u8; 32],
    /// Identifies the token; not secret.
    pub id: String,
    /// Proves the right to enrol.
    pub secret: [u8; 32],
}

/// Omits the secret.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("uri", &self.uri).field("id", &self.id).finish_non_exhaustive()
    }
}

/// Why a text is not a join token. Messages never repeat the text, which may contain a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// Not a join token, or an incomplete one.
    #[error(
        "it is not a complete join token: copy the whole text from '{PREFIX}' on, as `sorcha-operator join-token` prints it"
    )]
    Form,
    /// The SPIFFE URI in it is invalid.
    #[error("the join token has no valid peer: {0}")]
    Name(#[from] SpiffeError),
}

impl JoinToken {
    /// Encodes the token as text.
    pub fn to_text(&self) -> String {
        let Self { uri, place, root_sha256, id, secret } = self;
        let lines =
            [uri.to_string(), place.to_string(), hex::encode(root_sha256), id.clone(), hex::encode(secret)];
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(lines.join("\n")))
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        // E-mail programs and terminals wrap long lines.
        let text: String = plain_letters(text).split_whitespace().collect();
        let body = clean_value(&text).strip_prefix(PREFIX).filter(|body| body.len() <= TOKEN_BYTES_MAX);
        let body = body.and_then(|body| URL_SAFE_NO_PAD.decode(body).ok()).ok_or(TokenError::Form)?;
        let body = String::from_utf8(body).map_err(|_| TokenError::Form)?;
        let lines: Vec<&str> = body.split('\n').collect();
        let [uri, place, root, id, secret] = lines.as_slice() else { return Err(TokenError::Form) };
        let digest = |text: &str| <[u8; 32]>::from_hex(text).map_err(|_| TokenError::Form);
        let is_id = (1..=32).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_id {
            return Err(TokenError::Form);
        }
        Ok(Self {
            uri: uri.parse()?,
            place: place.parse().map_err(|_| TokenError::Form)?,
            root_sha256: digest(root)?,
            id: (*id).to_owned(),
            secret: digest(secret)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_asked_for_by_the_name_of_a_manifest() {
        let place = NetworkRef::new("team-a", "ledger.v2").unwrap();
        assert_eq!(place.server_name(), "ledger.v2.team-a.enrol.sorcha.internal");
        assert_eq!(NetworkRef::from_server_name(&place.server_name()), Some(place.clone()));
        assert_eq!("team-a/ledger.v2".parse(), Ok(place));
        for other in ["team-a.enrol.sorcha.internal", "example.org", "..enrol.sorcha.internal", ""] {
            assert_eq!(NetworkRef::from_server_name(other), None, "{other}");
        }
        assert!("ledger".parse::<NetworkRef>().is_err());
    }

    #[test]
    fn a_source_is_read_as_it_is_written() {
        let text = "server a.example:7460\nserver 192.0.2.1:7460\nnetwork team-a/ledger\n";
        let source: EnrolmentSource = text.parse().unwrap();
        assert_eq!((source.servers.len(), source.to_string().as_str()), (2, text));
        assert_eq!("later word\nnetwork a/b".parse::<EnrolmentSource>(), Err(SourceError::Missing("server")));
        assert!("server a:1\nnetwork a".parse::<EnrolmentSource>().is_err());
    }

    #[test]
    fn a_join_token_survives_its_text_and_hides_its_secret() {
        let token = JoinToken {
            uri: "spiffe://example.org/ledger/laptop-1".parse().unwrap(),
            place: NetworkRef::new("team-a", "ledger").unwrap(),
            root_sha256: [7; 32],
            id: "k3x9".into(),
            secret: [0xab; 32],
        };
        let text = token.to_text();
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()), "as it is pasted");
        assert_eq!(format!("\u{feff}{text}\r\n").parse(), Ok(token.clone()), "as an editor saves it");
        let (begin, end) = text.split_at(76);
        assert_eq!(format!("{begin}\r\n{end}").parse(), Ok(token.clone()), "as mail wraps it");
        assert_eq!(format!("\u{201c}{text}\u{201d}").parse(), Ok(token.clone()), "in quotes");
        assert!(!format!("{token:?}").contains("ab"));
        for wrong in ["", "sorcha-join-1.", &text[..text.len() - 9], &text[3..]] {
            assert_eq!(wrong.parse::<JoinToken>(), Err(TokenError::Form));
        }
    }

    #[test]
    fn certificates_are_renewed_when_a_third_of_their_life_is_over() {
        let begin: Timestamp = "2026-12-01T00:00:00Z".parse().unwrap();
        let day = SignedDuration::from_hours(24);
        assert_eq!(renew_at(begin, begin + 30 * day), begin + 10 * day);
    }
}
