//! Creates invitations, and checks the requests of the new peers that use them.
//!
//! The inviting peer stores an `IssuedInvitation`, and a person copies the `Invitation`, one line of text, to
//! the new machine. The new peer sends its public key with an HMAC under the invitation's secret, which
//! proves that it was invited.
//!
//! An invitation ends with every removal or admission of its name that the inviting peer did not know when it
//! created the invitation.

use std::collections::BTreeSet;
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

use crate::change::RemovalId;
use crate::error::JoinError;
use crate::roster::Roster;

/// Identifies an invitation; not secret.
pub type InvitationId = [u8; 8];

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
    pub id: InvitationId,
    /// The HMAC key that proves the invitation. The join request does not contain it.
    secret: [u8; 16],
    /// Addresses of peers, `host:port`, the best first.
    pub addresses: Vec<String>,
    /// The inviting peer may know the new member's address and call it there, so the new member waits for
    /// that if no address answers.
    pub issuer_calls: bool,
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
    /// Identifies the invitation; not secret.
    pub id: InvitationId,
    /// The new member.
    pub uri: SpiffeId,
    pub expires: Timestamp,
    secret: [u8; 16],
    used_by: Option<PublicKey>,
    basis: Basis,
}

/// What the inviting peer knew of the name when it created an invitation.
#[derive(Clone, PartialEq, Eq)]
enum Basis {
    /// The member's key, if there was a member, and all removals.
    Known { key: Option<PublicKey>, removals: BTreeSet<RemovalId> },
    /// A file of format 1 does not say it, so the time of the file stands in.
    Until(Timestamp),
}

/// A text is no invitation. The message does not repeat it, since it may contain a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "it is not a complete invitation: copy the whole line from '{PREFIX}' on, as `sorcha-peer invite` prints it"
)]
pub struct InvitationError;

impl Invitation {
    /// Creates an invitation, and the record that the inviting peer stores. `None` if the system has no
    /// entropy.
    pub fn create(
        uri: SpiffeId,
        roster: &Roster,
        addresses: Vec<String>,
        expires: Timestamp,
    ) -> Option<(Self, IssuedInvitation)> {
        let mut id = [0; 8];
        let mut secret = [0; 16];
        let random = SystemRandom::new();
        random.fill(&mut id).and_then(|()| random.fill(&mut secret)).ok()?;
        let basis = Basis::Known {
            key: roster.key_of(uri.peer()).cloned(),
            removals: roster.history(uri.peer()).removals.iter().map(|removal| removal.id).collect(),
        };
        let issued = IssuedInvitation { id, uri: uri.clone(), expires, secret, used_by: None, basis };
        let network_key = *roster.network_key();
        let issuer_calls = roster.member(uri.peer()).is_some();
        Some((Self { uri, network_key, id, secret, addresses, issuer_calls }, issued))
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
        let Self { uri, network_key, id, secret, addresses, issuer_calls } = self;
        let content = v1::Invitation {
            uri: uri.to_string(),
            network_key: network_key.to_vec().into(),
            id: id.to_vec().into(),
            secret: secret.to_vec().into(),
            addresses: addresses.clone(),
            issuer_calls: *issuer_calls,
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
        let v1::Invitation { uri, network_key, id, secret, addresses, issuer_calls } = content;
        let invitation = Self {
            uri: uri.parse().map_err(|_| InvitationError)?,
            network_key: network_key[..].try_into().map_err(|_| InvitationError)?,
            id: id[..].try_into().map_err(|_| InvitationError)?,
            secret: secret[..].try_into().map_err(|_| InvitationError)?,
            addresses,
            issuer_calls,
        };
        if invitation.addresses.is_empty() { Err(InvitationError) } else { Ok(invitation) }
    }
}

impl IssuedInvitation {
    /// Fails with the reason if it admits no machine any more.
    pub fn check_unused(&self, roster: &Roster, now: Timestamp) -> Result<(), JoinError> {
        let name = self.uri.peer();
        let history = roster.history(name);
        let current = history.current();
        let (knew_removals, knew_member) = match &self.basis {
            Basis::Known { key, removals } => (
                history.lasting_removals().all(|removal| removal.is_among(removals)),
                current.is_none_or(|current| Some(&current.terms.key) == key.as_ref()),
            ),
            Basis::Until(written) => (
                history.lasting_removals().all(|it| it.is_from_list() && it.since <= *written),
                current.is_none_or(|current| current.since <= *written),
            ),
        };
        // The roster remembers a use that a restored backup has forgotten.
        if self.used_by.is_some() || history.admissions.iter().any(|it| it.terms.invitation == Some(self.id))
        {
            Err(JoinError::Used)
        } else if history.cancelled_invitations.contains(&self.id) {
            Err(JoinError::Cancelled)
        } else if now >= self.expires {
            Err(JoinError::Expired(self.expires))
        } else if !knew_removals {
            Err(JoinError::Removed(name.to_owned()))
        } else if !knew_member {
            Err(JoinError::NameTaken(name.to_owned()))
        } else {
            Ok(())
        }
    }

    /// Checks the request of a new member, and returns its key. The member may ask again, since an answer can
    /// get lost.
    pub(crate) fn check_request(
        &self,
        request: &v1::JoinRequest,
        roster: &Roster,
        now: Timestamp,
    ) -> Result<PublicKey, JoinError> {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, &self.secret);
        hmac::verify(&secret, &request.public_key, &request.proof).map_err(|_| JoinError::Invalid)?;
        let key = PublicKey::from_point(&request.public_key).ok_or(JoinError::Invalid)?;
        let name = self.uri.peer();
        match (self.check_unused(roster, now), roster.key_of(name)) {
            (Err(JoinError::Used), Some(member)) if *member == key => Ok(key),
            (Err(JoinError::Used), None) => Err(JoinError::Removed(name.to_owned())),
            (result, _) => result.map(|()| key),
        }
    }

    pub(crate) fn set_used(&mut self, key: PublicKey) {
        self.used_by = Some(key);
    }

    /// The text of its file. Format 1 has the first four lines.
    pub fn to_text(&self) -> String {
        let encode = |key: &Option<PublicKey>| key.as_ref().map_or_default(|it| hex::encode(it.point()));
        let first = format!(
            "{}\n{}\n{}\n{}\n",
            self.uri,
            self.expires,
            hex::encode(self.secret),
            encode(&self.used_by)
        );
        let Basis::Known { key, removals } = &self.basis else { return first };
        let removals: Vec<String> = removals.iter().map(RemovalId::to_string).collect();
        format!("{first}{}\n{}\n", encode(key), removals.join(" "))
    }

    /// Reads the text of its file, which was `written` at that time.
    pub fn from_text(id: InvitationId, text: &str, written: Timestamp) -> Result<Self, JoinError> {
        let mut lines = text.lines();
        let mut next = || lines.next().ok_or(JoinError::Invalid);
        let uri = next()?.parse().map_err(|_| JoinError::Invalid)?;
        let expires = next()?.parse().map_err(|_| JoinError::Invalid)?;
        let secret = hex::decode(next()?).ok().and_then(|secret| secret.try_into().ok());
        let read_key = |text: &str| {
            let key = hex::decode(text).ok().and_then(|point| PublicKey::from_point(&point));
            if key.is_none() && !text.is_empty() { Err(JoinError::Invalid) } else { Ok(key) }
        };
        let used_by = read_key(next()?)?;
        let basis = match next() {
            Ok(key) => {
                let removals: Result<BTreeSet<RemovalId>, _> =
                    next()?.split_whitespace().map(str::parse).collect();
                Basis::Known { key: read_key(key)?, removals: removals.map_err(|_| JoinError::Invalid)? }
            }
            Err(_) => Basis::Until(written),
        };
        Ok(Self { id, uri, expires, secret: secret.ok_or(JoinError::Invalid)?, used_by, basis })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invitation_survives_mail_and_hides_its_secret() {
        let uri: SpiffeId = "spiffe://acme/acme/berlin".parse().unwrap();
        let addresses = vec!["office.example.org:7450".to_owned(), "192.168.1.5:7450".to_owned()];
        let (invitation, _) =
            Invitation::create(uri, &Roster::new([7; 32]), addresses, Timestamp::UNIX_EPOCH).unwrap();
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
