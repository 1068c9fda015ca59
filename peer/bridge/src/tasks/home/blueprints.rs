//! Supplies the home's validator with the blueprints (workflow definitions) that are stored in a register.
//! Without them, the validator would silently drop the actions of workflows that were started at a replica.
//!
//! A failure here is only a warning. It does not hold up dockets, or transactions that need no such
//! blueprint.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::value::RawValue;

use crate::installation::blueprints::{Blueprint, BlueprintCache};
use crate::installation::docket::Docket;
use crate::installation::http_client::ServiceError;
use crate::installation::redis_client::RedisError;
use crate::registers::shared::Gate;
use crate::tasks::context::RegisterContext;

/// How soon an emptied Redis is noticed without a submission.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
enum BlueprintError {
    #[error(transparent)]
    Redis(#[from] RedisError),
    #[error("blueprints cannot be read: {0}")]
    Service(#[from] ServiceError),
}

pub(super) struct BlueprintKeeper {
    context: RegisterContext,
    /// The dockets below this height have been searched, unless Redis was emptied since.
    searched_height: AtomicU64,
}

impl BlueprintKeeper {
    pub(super) fn new(context: RegisterContext) -> Self {
        Self { context, searched_height: AtomicU64::new(0) }
    }

    /// Adds the blueprints of a docket that is about to be published.
    pub(super) async fn add_new(&self, docket: &Docket) {
        let Some(cache) = &self.context.bridge.blueprints else { return };
        if self.add_all(cache, &docket.transactions).await.is_ok() {
            self.note_searched(docket.number);
        }
    }

    /// Adds the blueprint of a transaction that is about to be submitted, if Redis lacks it. Returns `false`
    /// if the register has the blueprint, and Redis may not.
    pub(super) async fn ensure(&self, blueprint: &str) -> bool {
        let RegisterContext { bridge, register, .. } = &self.context;
        let id = self.context.id();
        let Some(cache) = &bridge.blueprints else { return true };
        let is_known = register.warn_of("blueprints", cache.contains(blueprint).await);
        if is_known == Some(true) {
            return true;
        }
        match bridge.services.transaction(id, &Blueprint::transaction_id(id, blueprint)).await {
            Ok(Some(sealed)) => {
                is_known.is_some()
                    && register.warn_of("blueprints", self.add_all(cache, &[sealed]).await).is_some()
            }
            sealed => sealed.is_ok(),
        }
    }

    /// Searches earlier dockets, and again whenever Redis was emptied.
    pub(super) async fn run(self: Arc<Self>) {
        let Some(cache) = &self.context.bridge.blueprints else { return };
        let mut gates = self.context.register.gate.subscribe();
        let mut stored_height = None;
        drop(gates.wait_for(|gate| matches!(gate, Gate::Open(head, _) if head.height > 0)).await);
        loop {
            let searched = self.search(cache, &mut stored_height).await;
            self.context.register.warn_of("blueprints", searched);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// `stored_height`: what Redis had after the last call.
    async fn search(
        &self,
        cache: &BlueprintCache,
        stored_height: &mut Option<u64>,
    ) -> Result<(), BlueprintError> {
        let RegisterContext { bridge, register, .. } = &self.context;
        let id = self.context.id();
        let stored = cache.searched_height(id).await?;
        if stored_height.replace(stored) != Some(stored) {
            self.searched_height.store(stored, Ordering::Relaxed);
        }
        let height = register.observed.lock().next;
        for number in self.searched_height.load(Ordering::Relaxed)..height {
            self.add_all(cache, &bridge.services.docket_transactions(id, number).await?).await?;
            self.note_searched(number);
        }
        let searched = self.searched_height.load(Ordering::Relaxed);
        if searched > stored {
            if cache.raise_searched_height(id, searched - stored).await? != searched {
                cache.forget_searched_height(id).await?;
            }
            *stored_height = Some(searched);
        }
        Ok(())
    }

    fn note_searched(&self, number: u64) {
        let is_next = |height| (height == number).then_some(number + 1);
        self.searched_height.try_update(Ordering::Relaxed, Ordering::Relaxed, is_next).unwrap_or_default();
    }

    async fn add_all(
        &self,
        cache: &BlueprintCache,
        transactions: &[Box<RawValue>],
    ) -> Result<(), RedisError> {
        for transaction in transactions {
            if let Some(blueprint) = Blueprint::of(self.context.id(), transaction) {
                cache.add(&blueprint).await?;
            }
        }
        Ok(())
    }
}
