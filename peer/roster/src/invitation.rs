//! Single-use invitations, by which a new peer joins a network without an operator.
//!
//! The inviting peer stores an `IssuedInvitation`, and a person copies the `Invitation`, one line of text, to the new machine. The new peer
//! sends its public key with an HMAC under the invitation's secret, which proves that it was invited.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use prost::Message as _;
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use sorcha_pki::{PublicKey, SpiffeId};
use sorcha_proto::v1;
use sorcha_text::environment::clean_value;
use sorcha_text::plain_letters;

/// Start of an invitation, with the version of its format.
const PREFIX: &str = "sorcha-invite-1.";
/// Longest invitation in bytes. Usual ones have 200.
const BYTES_MAX: usize = 4 * 1024;

/// What the new member gets.
#[derive(Clone, PartialEq, Eq)]
pub struct Invitation {
    /// The new member.
    pub uri: SpiffeId,
    /// The network's public key, by which the new member recognises the network.
    pub network_key: [u8; 32],
    /// Identifies the invitation; not secret.
    pub id: [u8; 8],
    /// The HMAC key that proves the invitation. The join request does not contain it.
    secret: [u8; 16],
    /// Addresses of peers, `host:port`, the best first.
    pub addresses: Vec<String>,
}

/// Omits the secret.
impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invitation").field("uri", &self.uri).field("id", &self.id).finish_non_exhaustive()
    }
}

/// What the peer that created an invitation stores of it.
#[derive(Clone, PartialEq, Eq)]
pub struct IssuedInvitation {
    /// The new member.
    pub uri: SpiffeId,
    /// When it expires.
    pub expires: Timestamp,
    secret: [u8; 16],
    used_by: Option<PublicKey>,
}

/// A text is no invitation. The message does not repeat it, since it may contain a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "it is not a complete invitation: copy the whole line from '{PREFIX}' on, as `sorcha-peer invite` prints it"
)]
pub struct InvitationError;

/// Why a new member is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The secret or the stored text is wrong.
    #[error("the invitation is not valid: create a new one with `sorcha-peer invite`")]
    Invalid,
    /// Too late.
    #[error("the invitation expired at {0:.0}: create a new one with `sorcha-peer invite`")]
    Expired(Timestamp),
    /// The invitation was already redeemed with another key.
    #[error(
        "the invitation was used by another machine, and is valid once: create a new one with `sorcha-peer invite`"
    )]
    Used,
}

impl Invitation {
    /// Creates an invitation, and the record that the inviting peer stores. `None` if the system has no entropy.
    pub fn create(
        uri: SpiffeId,
        network_key: [u8; 32],
        addresses: Vec<String>,
        expires: Timestamp,
    ) -> Option<(Self, IssuedInvitation)> {
        let (mut id, mut secret) = ([0; 8], [0; 16]);
        let random = SystemRandom::new();
        random.fill(&mut id).and_then(|()| random.fill(&mut secret)).ok()?;
        let issued = IssuedInvitation { uri: uri.clone(), expires, secret, used_by: None };
        Some((Self { uri, network_key, id, secret, addresses }, issued))
    }

    /// The request of a new member with this key.
    pub fn join_request(&self, key: &PublicKey) -> v1::JoinRequest {
        let proof = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.secret), key.point());
        v1::JoinRequest {
            invitation: self.id.to_vec().into(),
            public_key: key.point().to_vec().into(),
            proof: proof.as_ref().to_vec().into(),
        }
    }

    /// The line that a person copies. `Display` would let it into logs.
    pub fn to_text(&self) -> String {
        let Self { uri, network_key, id, secret, addresses } = self;
        let content = v1::Invitation {
            uri: uri.to_string(),
            network_key: network_key.to_vec().into(),
            id: id.to_vec().into(),
            secret: secret.to_vec().into(),
            addresses: addresses.clone(),
        };
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(content.encode_to_vec()))
    }
}

/// Accepts wrapped lines and quotes.
impl FromStr for Invitation {
    type Err = InvitationError;

    fn from_str(text: &str) -> Result<Self, InvitationError> {
        let text: String = plain_letters(text).split_whitespace().collect();
        let body = clean_value(&text).strip_prefix(PREFIX).filter(|body| body.len() <= BYTES_MAX);
        let body = body.and_then(|body| URL_SAFE_NO_PAD.decode(body).ok()).ok_or(InvitationError)?;
        let content = v1::Invitation::decode(body.as_slice()).map_err(|_| InvitationError)?;
        let v1::Invitation { uri, network_key, id, secret, addresses } = content;
        let invitation = Self {
            uri: uri.parse().map_err(|_| InvitationError)?,
            network_key: network_key[..].try_into().map_err(|_| InvitationError)?,
            id: id[..].try_into().map_err(|_| InvitationError)?,
            secret: secret[..].try_into().map_err(|_| InvitationError)?,
            addresses,
        };
        if invitation.addresses.is_empty() { Err(InvitationError) } else { Ok(invitation) }
    }
}

impl IssuedInvitation {
    /// Checks the request of a new member, and returns its key. The same key may ask again, since an answer can get lost.
    pub fn redeem(&mut self, request: &v1::JoinRequest, now: Timestamp) -> Result<PublicKey, JoinError> {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, &self.secret);
        hmac::verify(&secret, &request.public_key, &request.proof).map_err(|_| JoinError::Invalid)?;
        let key = PublicKey::from_point(&request.public_key).ok_or(JoinError::Invalid)?;
        match &self.used_by {
            Some(known) if *known == key => return Ok(key),
            Some(_) => return Err(JoinError::Used),
            None if now >= self.expires => return Err(JoinError::Expired(self.expires)),
            None => {}
        }
        self.used_by = Some(key.clone());
        Ok(key)
    }

    /// The text of its file.
    pub fn to_text(&self) -> String {
        let used_by = self.used_by.as_ref().map(|key| hex::encode(key.point())).unwrap_or_default();
        format!("{}\n{}\n{}\n{used_by}\n", self.uri, self.expires, hex::encode(self.secret))
    }

    /// Reads the text of its file.
    pub fn from_text(text: &str) -> Result<Self, JoinError> {
        let mut lines = text.lines();
        let mut next = || lines.next().ok_or(JoinError::Invalid);
        let uri = next()?.parse().map_err(|_| JoinError::Invalid)?;
        let expires = next()?.parse().map_err(|_| JoinError::Invalid)?;
        let secret = hex::decode(next()?).ok().and_then(|secret| secret.try_into().ok());
        let read_key = |text: &str| PublicKey::from_point(&hex::decode(text).ok()?);
        let used_by = match next()? {
            "" => None,
            key => Some(read_key(key).ok_or(JoinError::Invalid)?),
        };
        Ok(Self { uri, expires, secret: secret.ok_or(JoinError::Invalid)?, used_by })
    }
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;
    use sorcha_pki::{KeyWithRequest, SigningKey};

    use super::*;

    fn key() -> PublicKey {
        let pem = KeyWithRequest::generate().unwrap().key_pem;
        PublicKey::from_point(SigningKey::from_pem(pem.as_bytes()).unwrap().public_key()).unwrap()
    }

    #[test]
    fn an_invitation_admits_one_key_until_it_expires() {
        let now: Timestamp = "2026-12-01T00:00:00Z".parse().unwrap();
        let uri: SpiffeId = "spiffe://acme/acme/berlin".parse().unwrap();
        let expires = now + SignedDuration::from_hours(24);
        let create =
            || Invitation::create(uri.clone(), [7; 32], vec!["192.0.2.1:7450".into()], expires).unwrap();
        let (invitation, mut issued) = create();
        let (berlin, thief) = (key(), key());
        let mut redeem = |key: &PublicKey, at| {
            let redeemed = issued.redeem(&invitation.join_request(key), at);
            issued = IssuedInvitation::from_text(&issued.to_text()).unwrap();
            redeemed
        };
        assert_eq!(redeem(&berlin, now), Ok(berlin.clone()));
        assert_eq!(redeem(&thief, now), Err(JoinError::Used));
        assert_eq!(redeem(&berlin, expires), Ok(berlin.clone()), "the first answer was lost");

        let (late, mut issued) = create();
        assert_eq!(issued.redeem(&late.join_request(&berlin), expires), Err(JoinError::Expired(expires)));
        assert_eq!(issued.redeem(&invitation.join_request(&berlin), now), Err(JoinError::Invalid));
    }

    #[test]
    fn an_invitation_survives_mail_and_hides_its_secret() {
        let uri: SpiffeId = "spiffe://acme/acme/berlin".parse().unwrap();
        let addresses = vec!["office.example.org:7450".to_owned(), "192.168.1.5:7450".to_owned()];
        let (invitation, _) = Invitation::create(uri, [7; 32], addresses, Timestamp::UNIX_EPOCH).unwrap();
        let text = invitation.to_text();
        let (begin, end) = text.split_at(76);
        for copied in [
            text.clone(),
            format!("\u{feff}{text}\r\n"),
            format!("{begin}\r\n{end}"),
            format!("\u{201c}{text}\u{201d}"),
        ] {
            assert_eq!(copied.parse(), Ok(invitation.clone()), "{copied}");
        }
        assert!(!format!("{invitation:?}").contains("secret"));
        for wrong in ["", PREFIX, &text[..60], &text[3..]] {
            assert_eq!(wrong.parse::<Invitation>(), Err(InvitationError), "{wrong}");
        }
    }
}
