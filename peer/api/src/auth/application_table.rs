//! Finds the application of a token, in one version of a file of applications.

use std::collections::HashMap;
use std::sync::Arc;

use ring::hmac;
use sha2::{Digest as _, Sha256};
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_cursors::failover::ServingPeers;

use crate::auth::applications::{Application, ApplicationList, Credential};
use crate::auth::quota::Quota;
use crate::auth::refusal::TokenRefusal;
use crate::auth::service_accounts::{AccountVerifier, VerifiedToken};

/// The applications that are in force. A change of the file makes a new table.
#[derive(Debug, Default)]
pub(crate) struct ApplicationTable {
    /// While the file is not valid all are refused, so that a mistake never leaves a withdrawn right in
    /// force.
    is_valid: bool,
    /// The file has entries or token files that could not be read, to which an unknown token may belong.
    is_incomplete: bool,
    by_name: HashMap<String, (Arc<Application>, Arc<Quota>)>,
    /// Tokens are found by their digests, whose comparison tells a guesser nothing.
    names: HashMap<Credential, String>,
    accounts: Option<Arc<AccountVerifier>>,
    failover_key: Option<hmac::Key>,
    serving_peers: Option<Arc<ServingPeers>>,
}

/// The application that a token belongs to.
#[derive(Debug, Clone)]
pub(crate) struct Authenticated {
    pub(crate) application: Arc<Application>,
    pub(super) quota: Arc<Quota>,
    /// `None` for a token that does not expire.
    verified: Option<Arc<VerifiedToken>>,
}

impl Authenticated {
    pub(super) fn has_expired(&self) -> bool {
        self.verified.as_ref().is_some_and(|token| token.check_time().is_err())
    }
}

impl ApplicationTable {
    /// The table that follows this one. Applications keep their quotas, and verified tokens stay cached
    /// unless the keys have changed.
    pub(crate) fn successor(&self, list: &ApplicationList) -> Self {
        let mut next = Self::default();
        for entry in &list.entries {
            let name = &entry.application.name;
            let quota = self.by_name.get(name).map_or_default(|(_, quota)| Arc::clone(quota));
            quota.set_rate(entry.submissions_per_second);
            next.by_name.insert(name.clone(), (Arc::clone(&entry.application), quota));
            next.names.extend(entry.credentials.iter().map(|credential| (credential.clone(), name.clone())));
        }
        next.accounts = list.accounts.as_ref().map(|settings| {
            let kept = self.accounts.clone().filter(|verifier| verifier.settings == *settings);
            kept.unwrap_or_else(|| Arc::new(AccountVerifier::new(settings.clone())))
        });
        next.failover_key =
            list.failover.as_ref().map(|it| hmac::Key::new(hmac::HMAC_SHA256, it.key.as_bytes()));
        Self { is_valid: true, is_incomplete: !list.faults.is_empty(), ..next }
    }

    /// Makes the idempotency keys of the applications count at all these peers.
    pub(crate) fn with_serving_peers(self, serving_peers: Option<Arc<ServingPeers>>) -> Self {
        Self { serving_peers, ..self }
    }

    /// `token` is cleaned. Callers with the same `turn` have one place in the queue for checks of signatures.
    pub(crate) async fn authenticate(
        &self,
        token: &str,
        turn: &tokio::sync::Mutex<()>,
    ) -> Result<Authenticated, TokenRefusal> {
        if !self.is_valid {
            return Err(TokenRefusal::NotConfigured);
        }
        self.identify(token, turn).await.map_err(|refusal| match refusal {
            // Clients retry this refusal, also at other peers, whose files may be complete.
            TokenRefusal::Unknown | TokenRefusal::UnknownAccount(_) if self.is_incomplete => {
                TokenRefusal::NotConfigured
            }
            refusal => refusal,
        })
    }

    async fn identify(
        &self,
        token: &str,
        turn: &tokio::sync::Mutex<()>,
    ) -> Result<Authenticated, TokenRefusal> {
        let digest = Sha256::digest(token).into();
        if let Some(found) = self.find(&Credential::Token(digest)) {
            return Ok(found);
        }
        let verified =
            self.accounts.as_ref().ok_or(TokenRefusal::Unknown)?.verify(token, digest, turn).await?;
        match self.find(&Credential::ServiceAccount(verified.account.clone())) {
            Some(found) => Ok(Authenticated { verified: Some(verified), ..found }),
            None => Err(TokenRefusal::UnknownAccount(verified.account.clone())),
        }
    }

    fn find(&self, credential: &Credential) -> Option<Authenticated> {
        let (application, quota) = self.by_name.get(self.names.get(credential)?)?.clone();
        Some(Authenticated { application, quota, verified: None })
    }

    pub(crate) fn application(&self, name: &str) -> Option<&Application> {
        self.by_name.get(name).map(|(application, _)| application.as_ref())
    }

    /// Equal at peers that recognise each other's idempotency keys; 0 without failover.
    pub(crate) fn settings_hash(&self) -> u64 {
        // No application has an empty name.
        let names = self.shared_key("", "").map(|key| key.peers);
        let key = names.and_then(|names| self.shared_key("", &names));
        key.map_or(0, |key| u128::from_le_bytes(key.hash) as u64)
    }

    /// What the other serving peers learn of an idempotency key; `None` without failover.
    pub(super) fn shared_key(&self, application: &str, key: &str) -> Option<SharedKey> {
        let peers = self.serving_peers.as_ref()?;
        let tag = hmac::sign(self.failover_key.as_ref()?, format!("{application}:{key}").as_bytes());
        Some(peers.shared_key(*tag.as_ref().first_chunk()?))
    }
}
