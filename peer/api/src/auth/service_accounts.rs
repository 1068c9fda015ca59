//! Verifies the tokens of service accounts, and caches the valid ones so that a request costs no check of a
//! signature.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use sorcha_peer_system::clock::wall_now;
use sorcha_service_accounts::{Claims, KeySet, Token, TokenError};

use crate::auth::applications::{AccountSettings, ServiceAccount};
use crate::auth::refusal::TokenRefusal;
use crate::auth::throttle::Throttle;

/// Tokens in the cache; each pod has one or two. At the bound the expired ones go, or else all. Guess: 4 MB.
const CACHED_MAX: usize = 8_192;

/// A token whose signature and audience are right.
#[derive(Debug)]
pub(super) struct VerifiedToken {
    pub(super) account: ServiceAccount,
    claims: Claims,
}

impl VerifiedToken {
    pub(super) fn check_time(&self) -> Result<(), TokenRefusal> {
        self.claims.check_time(now_seconds()).map_err(refusal_of)
    }
}

/// Belongs to one audience and one set of keys, so a change of either empties the cache.
#[derive(Debug)]
pub(super) struct AccountVerifier {
    pub(super) settings: AccountSettings,
    /// By the SHA-256 of the token.
    cache: RwLock<HashMap<[u8; 32], Arc<VerifiedToken>>>,
    signature_checks: Throttle,
}

impl AccountVerifier {
    pub(super) fn new(settings: AccountSettings) -> Self {
        Self { settings, cache: RwLock::default(), signature_checks: Throttle::default() }
    }

    /// Callers with the same `turn` have one place in the queue for checks of signatures.
    pub(super) async fn verify(
        &self,
        text: &str,
        digest: [u8; 32],
        turn: &tokio::sync::Mutex<()>,
    ) -> Result<Arc<VerifiedToken>, TokenRefusal> {
        if let Some(cached) = self.cached(&digest) {
            return cached;
        }
        let token = Token::parse(text).map_err(refusal_of)?;
        let keys = self.check_unverified(&token)?;
        let _turn = turn.lock().await;
        if let Some(cached) = self.cached(&digest) {
            return cached;
        }
        let claims = self.signature_checks.run(|| token.verify(keys, now_seconds())).await;
        let claims = claims.map_err(refusal_of)?;
        let account = account_of(&claims).ok_or(TokenRefusal::Unknown)?;
        let verified = Arc::new(VerifiedToken { account, claims });
        self.remember(digest, Arc::clone(&verified));
        Ok(verified)
    }

    fn cached(&self, digest: &[u8; 32]) -> Option<Result<Arc<VerifiedToken>, TokenRefusal>> {
        let verified = self.cache.read().get(digest).cloned()?;
        Some(verified.check_time().map(|()| verified))
    }

    /// Refuses what needs no check of the signature, and returns the keys for that check.
    fn check_unverified(&self, token: &Token<'_>) -> Result<&KeySet, TokenRefusal> {
        let claims = token.unverified_claims();
        let expected = &self.settings.audience;
        if !claims.is_for(expected) {
            let presented = claims.audiences().to_vec();
            let expected = expected.clone();
            return Err(TokenRefusal::WrongAudience { presented, expected });
        }
        claims.check_time(now_seconds()).map_err(refusal_of)?;
        let keys = self.settings.keys.as_ref().map_err(|_| TokenRefusal::NotConfigured)?;
        if token.has_key_in(keys) { Ok(keys) } else { Err(TokenRefusal::Unsigned) }
    }

    fn remember(&self, digest: [u8; 32], verified: Arc<VerifiedToken>) {
        let mut cache = self.cache.write();
        if cache.len() >= CACHED_MAX {
            cache.retain(|_, token| token.check_time().is_ok());
            // With little room left, every new token would search the whole cache again.
            if cache.len() > CACHED_MAX / 4 * 3 {
                cache.clear();
            }
        }
        cache.insert(digest, verified);
    }
}

fn account_of(claims: &Claims) -> Option<ServiceAccount> {
    let bound = claims.kubernetes.as_ref()?;
    Some(ServiceAccount { namespace: bound.namespace.clone(), name: bound.account.as_ref()?.name.clone() })
}

fn refusal_of(error: TokenError) -> TokenRefusal {
    match error {
        TokenError::Unreadable => TokenRefusal::Unknown,
        TokenError::Unsigned => TokenRefusal::Unsigned,
        TokenError::Expired => TokenRefusal::Expired,
        TokenError::Early => TokenRefusal::NotYetValid,
    }
}

fn now_seconds() -> i64 {
    (wall_now().as_unix_ms() / 1000) as i64
}
