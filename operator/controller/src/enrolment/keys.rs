//! Fetches and caches the keys with which the API server signs service-account tokens, and verifies the token
//! with which a peer's pod asks for a certificate. An operator that is limited to some namespaces uses this
//! instead of a TokenReview, which needs a permission for the whole cluster. The caller checks whether the
//! pod of a token still exists.

use std::time::Duration;

use jiff::Timestamp;
use kube::Client;
use parking_lot::Mutex;
use sorcha_operator_services::enrolment::Refusal;
use sorcha_service_accounts::{Claims, KeySet, Token, TokenError};
use tokio::time::Instant;

use crate::cluster_keys;

/// How long the keys are cached (guess). The API server publishes a key before it signs with it
/// (`--service-account-key-file`). A removed key is refused after this time.
const CACHED: Duration = Duration::from_secs(300);
/// Minimum interval between key fetches caused by an unknown key.
const REREAD_INTERVAL: Duration = Duration::from_secs(10);

pub(super) fn refuse(error: TokenError) -> Refusal {
    Refusal::Token(error.to_string())
}

/// The keys with which the API server signs tokens.
pub(crate) struct IssuerKeys {
    client: Client,
    known: Mutex<Option<Known>>,
}

struct Known {
    keys: KeySet,
    read: Instant,
}

impl IssuerKeys {
    pub(super) fn new(client: Client) -> Self {
        Self { client, known: Mutex::default() }
    }

    /// Verifies signature and time, and returns the claims.
    pub(super) async fn check(&self, token: &str, now: Timestamp) -> Result<Claims, Refusal> {
        let token = Token::parse(token).map_err(refuse)?;
        let is_stale = self.known.lock().as_ref().is_none_or(|Known { keys, read }| {
            read.elapsed() > CACHED || !token.has_key_in(keys) && read.elapsed() > REREAD_INTERVAL
        });
        if is_stale {
            let keys = cluster_keys::fetch(&self.client).await?;
            *self.known.lock() = Some(Known { keys, read: Instant::now() });
        }
        let known = self.known.lock();
        let known = known.as_ref().ok_or(TokenError::Unsigned).map_err(refuse)?;
        token.verify(&known.keys, now.as_second()).map_err(refuse)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kube::client::Body;
    use serde_json::json;
    use sorcha_service_accounts::testing::TokenSigner;

    use super::*;

    const NOW: i64 = 1_800_000_000;

    /// A token that is valid for `seconds` from [`NOW`].
    fn token(signer: &TokenSigner, issuer: &str, seconds: i64) -> String {
        signer.sign(&json!({"iss": issuer, "aud": ["sorcha-enrol"], "exp": NOW + seconds}))
    }

    #[tokio::test(start_paused = true)]
    async fn tokens_are_verified_by_key_whichever_issuer_they_name() {
        let old = TokenSigner::new("old", "P-256");
        let new = TokenSigner::new("new", "P-384");
        let published = Arc::new(Mutex::new((json!({"keys": [old.public_key()]}), 0)));
        let held = Arc::clone(&published);
        let server = tower::service_fn(move |request: http::Request<Body>| {
            assert_eq!(request.uri().path(), "/openid/v1/jwks");
            let mut held = held.lock();
            held.1 += 1;
            let body = Body::from(held.0.to_string().into_bytes());
            std::future::ready(Ok::<_, tower::BoxError>(http::Response::new(body)))
        });
        let keys = IssuerKeys::new(Client::new(server, "default"));
        let now = Timestamp::from_second(NOW).expect("a time");
        let check =
            async |token: &str| keys.check(token, now).await.map(drop).map_err(|refusal| refusal.to_string());
        let reads = || published.lock().1;

        assert_eq!(check(&token(&old, "https://first", 60)).await, Ok(()));
        assert_eq!(check(&token(&old, "https://second", 60)).await, Ok(()), "an API server accepts several");
        assert_eq!(reads(), 1);
        assert!(check(&token(&old, "https://first", 0)).await.unwrap_err().contains("expired"));

        // A new key signs from now on. The old key stays valid while it is published.
        published.lock().0 = json!({"keys": [new.public_key(), old.public_key()]});
        tokio::time::sleep(REREAD_INTERVAL + Duration::from_secs(1)).await;
        assert_eq!(check(&token(&new, "https://third", 60)).await, Ok(()));
        assert_eq!(check(&token(&old, "https://first", 60)).await, Ok(()));
        assert_eq!(reads(), 2);
        published.lock().0 = json!({"keys": [new.public_key()]});
        tokio::time::sleep(CACHED + Duration::from_secs(1)).await;
        assert!(
            check(&token(&old, "https://first", 60)).await.unwrap_err().contains("no key of the cluster")
        );
    }
}
