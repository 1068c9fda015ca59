//! Creates and checks join tokens. With a join token, a peer that the operator does not run gets its
//! certificate, once. The Kubernetes operator and local mode share this code, and each stores the tokens'
//! records in its own way.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use rand::RngExt as _;
use sha2::{Digest as _, Sha256};
use sorcha_cli::Failure;
use sorcha_cli::confirm::Effect;
use sorcha_operator_plan::Validated;
use sorcha_pki::SpiffeId;
use sorcha_pki::enrolment::{BACKUP, JoinToken, NetworkRef, OPERATOR};

use super::Refusal;

/// Longest validity, to limit the harm of a leaked token.
pub const VALIDITY_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Creates a token for a peer that the operator does not run. `root` (DER) is the network's root, by which
/// the peer recognises the enrolment server.
pub fn new_join_token(
    network: &Validated,
    peer: &str,
    place: &NetworkRef,
    root: &[u8],
) -> Result<JoinToken, Failure> {
    if [OPERATOR, BACKUP].contains(&peer) || network.find_pool_of(peer).is_some() {
        return Err(Failure::Usage(format!(
            "{peer} is reserved for the network's own peers or its operator: choose another, such as laptop-1"
        )));
    }
    Ok(JoinToken {
        uri: SpiffeId::new(&network.spec.tls.trust_domain, &network.network_id, peer)
            .map_err(Failure::usage)?,
        place: place.clone(),
        root_sha256: Sha256::digest(root).into(),
        id: format!("{:016x}", rand::rng().random::<u64>()),
        secret: rand::rng().random(),
    })
}

/// What it means to store this token and hand it out.
pub fn describe_token(token: &JoinToken, expires: Timestamp) -> Effect {
    Effect::new(format!(
        "let one machine join as {} until {expires:.0}, with all open registers and the roles of that name in private ones",
        token.uri
    ))
}

/// When a token expires that is created now.
pub fn expiry(validity: Duration, now: Timestamp) -> Timestamp {
    now + SignedDuration::try_from(validity.min(VALIDITY_MAX)).unwrap_or_default()
}

/// The stored record of a token: the peer's URI, a digest of the secret, and the expiry. The token cannot be
/// rebuilt from it.
pub fn token_record(token: &JoinToken, expires: Timestamp) -> [String; 3] {
    [token.uri.to_string(), hex::encode(Sha256::digest(token.secret)), format!("{expires:.0}")]
}

/// Refuses a token that does not match its record, has expired, or was `used` before.
pub fn check_token(
    token: &JoinToken,
    record: &[String],
    used: Option<Timestamp>,
    now: Timestamp,
) -> Result<(), Refusal> {
    let expires: Timestamp = record.get(2).and_then(|text| text.parse().ok()).ok_or(Refusal::JoinUnknown)?;
    if record != token_record(token, expires) {
        return Err(Refusal::JoinUnknown);
    }
    match used {
        Some(used) => Err(Refusal::JoinUsed(used)),
        None if now >= expires => Err(Refusal::JoinExpired(expires)),
        None => Ok(()),
    }
}

/// Parses the validity of a token, such as `15m`.
pub fn parse_validity(text: &str) -> Result<Duration, String> {
    let validity = sorcha_cli::text::long_duration(text).ok().filter(|it| *it <= VALIDITY_MAX);
    validity.ok_or_else(|| "write a time above zero, such as 15m or 2h, of at most 7 days (7d)".to_owned())
}

/// A hint for the user on how to enrol with a token.
pub fn enrol_hint(token: &JoinToken, expires: Timestamp, server: Option<&str>) -> String {
    let uri = &token.uri;
    let server = server.unwrap_or("HOST:7460");
    format!(
        "It admits {uri} once, until {expires:.0}. On that machine: sorcha-peer enrol --server {server} --token-file FILE"
    )
}
