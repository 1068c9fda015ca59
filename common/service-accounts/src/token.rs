//! Reads a token, and checks its signature and its time.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::keys::KeySet;

/// How far this machine's clock may be behind that of the API server, which allows the same.
const CLOCK_LEEWAY_SECONDS: i64 = 60;

/// Why a token is refused. Each message continues a sentence about the token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It is no JWT.
    #[error("it is not a service account token")]
    Unreadable,
    /// The signature is wrong, or its key is not published.
    #[error("no key of the cluster has signed it")]
    Unsigned,
    /// Its time is over, or it has none.
    #[error("it has expired")]
    Expired,
    /// Its time has not begun.
    #[error("it is not valid yet: check the clocks")]
    Early,
}

/// The first part of a token (RFC 7515 § 4).
#[derive(Debug, Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    kid: String,
}

/// The claims of a token (RFC 7519 § 4) that are used.
#[derive(Debug, Clone, Deserialize)]
pub struct Claims {
    aud: Option<Audiences>,
    exp: Option<i64>,
    nbf: Option<i64>,
    /// What Kubernetes has bound the token to.
    #[serde(rename = "kubernetes.io")]
    pub kubernetes: Option<Bound>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
enum Audiences {
    One(String),
    Several(Vec<String>),
}

/// The objects that a token is bound to.
#[derive(Debug, Clone, Deserialize)]
pub struct Bound {
    /// Of the account and the pod.
    pub namespace: String,
    #[serde(rename = "serviceaccount")]
    pub account: Option<Named>,
    /// `None` for a token that `kubectl create token` has made.
    pub pod: Option<Named>,
}

/// An object of Kubernetes.
#[derive(Debug, Clone, Deserialize)]
pub struct Named {
    pub name: String,
    pub uid: String,
}

impl Claims {
    /// The recipients that the token is meant for.
    pub fn audiences(&self) -> &[String] {
        match &self.aud {
            None => &[],
            Some(Audiences::One(one)) => std::slice::from_ref(one),
            Some(Audiences::Several(several)) => several,
        }
    }

    /// Whether the token is meant for this recipient.
    pub fn is_for(&self, audience: &str) -> bool {
        self.audiences().iter().any(|one| one == audience)
    }

    /// Fails unless the token is valid at this Unix time.
    pub fn check_time(&self, now_seconds: i64) -> Result<(), TokenError> {
        if self.exp.is_none_or(|until| now_seconds >= until) {
            return Err(TokenError::Expired);
        }
        if self.nbf.is_some_and(|from| now_seconds < from.saturating_sub(CLOCK_LEEWAY_SECONDS)) {
            return Err(TokenError::Early);
        }
        Ok(())
    }
}

/// A token that is read and not verified.
#[derive(Debug)]
pub struct Token<'a> {
    header: Header,
    claims: Claims,
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Token<'a> {
    /// Reads the compact form (RFC 7515 § 7.1).
    pub fn parse(text: &'a str) -> Result<Self, TokenError> {
        let (signed, signature) = text.rsplit_once('.').ok_or(TokenError::Unreadable)?;
        let (header, claims) = signed.split_once('.').ok_or(TokenError::Unreadable)?;
        Ok(Self { header: decode_part(header)?, claims: decode_part(claims)?, signed, signature })
    }

    /// The claims as the caller has sent them, which suffice to refuse a token.
    pub fn unverified_claims(&self) -> &Claims {
        &self.claims
    }

    /// Whether the set has the key that the token names.
    pub fn has_key_in(&self, keys: &KeySet) -> bool {
        keys.with_id(&self.header.kid).next().is_some()
    }

    /// Verifies signature and time, but not the audience.
    pub fn verify(self, keys: &KeySet, now_seconds: i64) -> Result<Claims, TokenError> {
        let signature = URL_SAFE_NO_PAD.decode(self.signature).map_err(|_| TokenError::Unreadable)?;
        let Header { alg, kid } = &self.header;
        if !keys.with_id(kid).any(|key| key.has_signed(alg, self.signed.as_bytes(), &signature)) {
            return Err(TokenError::Unsigned);
        }
        self.claims.check_time(now_seconds).map(|()| self.claims)
    }
}

fn decode_part<T: DeserializeOwned>(text: &str) -> Result<T, TokenError> {
    let json = URL_SAFE_NO_PAD.decode(text).map_err(|_| TokenError::Unreadable)?;
    serde_json::from_slice(&json).map_err(|_| TokenError::Unreadable)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::TokenSigner;

    #[test]
    fn a_token_needs_a_published_key_and_the_right_time() {
        for curve in ["P-256", "P-384"] {
            let signer = TokenSigner::new("k", curve);
            let other = TokenSigner::new("k", curve);
            let keys = serde_json::from_value(json!({"keys": [signer.public_key()]})).expect("a key set");
            let verify = |token: &str, now| Token::parse(token)?.verify(&keys, now).map(drop);
            let claims = json!({"aud": "one", "nbf": 1000, "exp": 2000});
            let token = signer.sign(&claims);
            let at = [939, 940, 1999, 2000].map(|now| verify(&token, now));
            assert_eq!(at, [Err(TokenError::Early), Ok(()), Ok(()), Err(TokenError::Expired)]);
            assert_eq!(verify(&other.sign(&claims), 1500), Err(TokenError::Unsigned));
            assert_eq!(verify(&signer.sign(&json!({})), 1500), Err(TokenError::Expired));
            assert_eq!(verify("a.b.c", 1500), Err(TokenError::Unreadable));
        }
    }
}
