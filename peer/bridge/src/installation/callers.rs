//! Identifies the callers of the bridge's routes by their Sorcha tokens. The Tenant Service limits its rate,
//! so its answers are cached.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use sorcha_cli::text::now_unix_ms;

use super::http_client::ServiceError;
use super::services::SorchaServices;

/// A revoked token counts for at most this long, unless the Tenant Service does not answer.
const CACHED_FOR: Duration = Duration::from_secs(300);
const CACHED_MAX: usize = 10_000;
/// Leaves a third of the Tenant Service's limit to the requests for the bridge's own token.
const CHECKS_PER_MINUTE_MAX: usize = 64;
/// Sorcha's services give up on a request after 10 s.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// What a route demands. The first three are Sorcha's policies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Right {
    /// `RequireAuthenticated`.
    SignedIn,
    /// `CanManagePeers`.
    ManagePeers,
    /// `CanValidateChains`.
    Submit,
    /// Changes what the bridge shares.
    Administer,
}

/// The holder of a token, as the Tenant Service describes it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Caller {
    active: bool,
    /// When the token expires, in seconds since 1970.
    exp: Option<u64>,
    /// Of a service.
    client_id: Option<String>,
    /// Of a user.
    pub(crate) org_id: Option<String>,
    roles: Option<Vec<String>>,
}

impl Caller {
    /// `own_client_id`: that of the bridge.
    pub(crate) fn has(&self, right: Right, own_client_id: &str) -> bool {
        let has_role = |role: &str| self.roles.iter().flatten().any(|other| other == role);
        let client_id = self.client_id.as_deref().filter(|id| !id.is_empty());
        match right {
            Right::SignedIn => true,
            Right::ManagePeers => {
                client_id.is_some() || self.org_id.as_ref().is_some_and(|id| !id.is_empty())
            }
            Right::Submit => client_id.is_some() || has_role("Administrator"),
            Right::Administer => {
                client_id == Some(own_client_id) || has_role("Administrator") || has_role("SystemAdmin")
            }
        }
    }

    fn is_valid(&self) -> bool {
        self.active && self.exp.is_none_or(|seconds| now_unix_ms() / 1000 < seconds)
    }
}

/// Why a token could not be checked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TokenError {
    #[error("the token cannot be checked: {0}")]
    Service(#[from] ServiceError),
    #[error("the token cannot be checked, because the Tenant Service is busy: try again in a minute")]
    Busy,
}

/// The cached answers of the Tenant Service.
#[derive(Default)]
pub(crate) struct Callers {
    /// By the hash of the token.
    cache: Mutex<HashMap<[u8; 32], (Instant, Caller)>>,
    /// When the checks of the last minute began. It is held during a check, so that requests with one token
    /// share it.
    checks: tokio::sync::Mutex<VecDeque<Instant>>,
}

impl Callers {
    /// `None`: the token is not valid in this installation.
    pub(crate) async fn identify(
        &self,
        services: &SorchaServices,
        token: &str,
    ) -> Result<Option<Caller>, TokenError> {
        let key: [u8; 32] = Sha256::digest(token).into();
        let caller = if let Some(caller) = self.cached(&key, CACHED_FOR) {
            caller
        } else {
            let checked = tokio::time::timeout(CHECK_TIMEOUT, self.check(services, token, key)).await;
            // The validator checks tokens by itself, so an outage of the Tenant Service must not stop known
            // callers.
            checked
                .unwrap_or(Err(TokenError::Busy))
                .or_else(|error| self.cached(&key, Duration::MAX).ok_or(error))?
        };
        Ok(Some(caller).filter(Caller::is_valid))
    }

    fn cached(&self, key: &[u8; 32], age_max: Duration) -> Option<Caller> {
        self.cache.lock().get(key).filter(|(at, _)| at.elapsed() < age_max).map(|(_, caller)| caller.clone())
    }

    async fn check(
        &self,
        services: &SorchaServices,
        token: &str,
        key: [u8; 32],
    ) -> Result<Caller, TokenError> {
        let mut checks = self.checks.lock().await;
        if let Some(caller) = self.cached(&key, CACHED_FOR) {
            return Ok(caller);
        }
        checks.retain(|at| at.elapsed() < Duration::from_secs(60));
        // The Register Service limits no rate. It keeps a flood of invalid tokens from using up the checks
        // that valid ones need.
        if checks.len() >= CHECKS_PER_MINUTE_MAX / 4 && services.refuses_token(token).await {
            return Ok(Caller::default());
        }
        if checks.len() >= CHECKS_PER_MINUTE_MAX {
            return Err(TokenError::Busy);
        }
        checks.push_back(Instant::now());
        let caller: Caller = services.client.introspect(token).await?;
        let mut cache = self.cache.lock();
        if cache.len() >= CACHED_MAX {
            cache.retain(|_, (at, _)| at.elapsed() < CACHED_FOR);
        }
        cache.insert(key, (Instant::now(), caller.clone()));
        Ok(caller)
    }
}
