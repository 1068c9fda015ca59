//! Watches the `SorchaApplication` objects of a namespace or of the cluster. Unlike the watches of a
//! network's own objects, this one may fail without stopping the operator: the cluster may lack the
//! definition, or the operator the right.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use kube::core::DynamicObject;
use kube::runtime::watcher::{Config, Error, Event, watcher};
use kube::{Api, Client};
use sorcha_operator_kube::{ErrorClass, Kind};
use sorcha_operator_plan::declared::{DeclaredApplication, ListFault, has_grant};
use sorcha_pki::enrolment::NetworkRef;
use tokio::sync::SetOnce;
use tokio::time::Instant;
use tracing::{info, warn};

use super::cache::Cache;
use super::declared::{ApplicationRef, CachedApplication, DeclaredCache, network_of};
use crate::backoff::{Backoff, WATCH_SUCCESS_AFTER};
use crate::health::status_of;
use crate::queue::Queue;

pub(super) struct DeclaredWatch {
    /// `None` for the whole cluster.
    pub(super) scope: Option<String>,
    pub(super) declared: Arc<DeclaredCache>,
    /// Has the networks' manifests.
    pub(super) cache: Arc<Cache>,
    /// Receives the networks whose applications have changed.
    pub(super) networks: Arc<Queue<NetworkRef>>,
    /// Set once the first list has succeeded or failed.
    pub(super) first_list_ended: SetOnce<()>,
}

impl DeclaredWatch {
    /// Keeps the cache up to date. Never returns.
    pub(super) async fn run(self: Arc<Self>, client: Client, config: Config) {
        let api: Api<DynamicObject> = Kind::SorchaApplication.api(client, self.scope.as_deref());
        let start = || watcher(api.clone(), config.clone()).boxed();
        let mut events = start();
        let mut listed = BTreeSet::new();
        let mut backoff = Backoff::default();
        let mut begun = Instant::now();
        loop {
            match events.try_next().await {
                Ok(None) => return,
                Ok(Some(Event::Init)) => listed.clear(),
                Ok(Some(Event::InitApply(object))) => listed.extend([self.apply(object)]),
                Ok(Some(Event::InitDone)) => self.end_list(&std::mem::take(&mut listed), None),
                Ok(Some(Event::Apply(object))) => drop(self.apply(object)),
                Ok(Some(Event::Delete(object))) => {
                    self.remove(&ApplicationRef::of(&CachedApplication::read(object).declared));
                }
                Err(error) => {
                    if self.record_error(&error) {
                        events = start();
                    } else if begun.elapsed() >= WATCH_SUCCESS_AFTER {
                        backoff.reset();
                    }
                    tokio::time::sleep(backoff.after(ErrorClass::Unavailable)).await;
                    begun = Instant::now();
                }
            }
        }
    }

    /// An object that is being deleted counts as gone, so that no finalizer keeps its rights alive.
    fn apply(&self, object: DynamicObject) -> ApplicationRef {
        let is_terminating = object.metadata.deletion_timestamp.is_some();
        let seen = CachedApplication::read(object);
        let key = ApplicationRef::of(&seen.declared);
        if is_terminating {
            self.remove(&key);
        } else {
            self.declared.update(seen).iter().for_each(|declared| self.queue_network(declared));
        }
        key
    }

    fn remove(&self, key: &ApplicationRef) {
        if let Some(declared) = self.declared.remove(key) {
            self.queue_network(&declared);
        }
    }

    /// A namespace without a grant cannot make the operator reconcile a network.
    fn queue_network(&self, declared: &DeclaredApplication) {
        let key = network_of(declared);
        let manifest = self.cache.manifest(&key);
        if manifest.is_some_and(|manifest| has_grant(&manifest.object.spec, &declared.namespace)) {
            self.networks.add(key);
        }
    }

    fn end_list(&self, listed: &BTreeSet<ApplicationRef>, fault: Option<&ListFault>) {
        let cached = self.declared.keys(self.scope.as_deref());
        cached.iter().filter(|key| !listed.contains(key)).for_each(|key| self.remove(key));
        self.set_fault(fault);
    }

    /// Returns whether the watch must begin again with a list, whose success clears the fault.
    fn record_error(&self, error: &Error) -> bool {
        match status_of(error) {
            Some(status) if status.code == 404 => {
                self.end_list(&BTreeSet::new(), Some(&ListFault::NotInstalled));
            }
            Some(status) if status.code == 403 => {
                self.set_fault(Some(&ListFault::Failed(status.message.clone())));
            }
            _ if !self.first_list_ended.initialized() => {
                self.set_fault(Some(&ListFault::Failed(error.to_string())));
            }
            // The cache stays as it is during an outage of the API server.
            _ => return false,
        }
        true
    }

    fn set_fault(&self, fault: Option<&ListFault>) {
        let namespace = self.scope.as_deref();
        if self.declared.set_fault(namespace, fault) {
            match fault {
                None => info!(namespace, "declared applications are watched again"),
                Some(ListFault::NotInstalled) => info!("the cluster does not know SorchaApplication"),
                Some(ListFault::Failed(error)) => {
                    warn!(namespace, "declared applications cannot be listed: {error}");
                }
            }
            let has_grants = |key: &NetworkRef| {
                self.cache
                    .manifest(key)
                    .is_some_and(|manifest| !manifest.object.spec.application_grants.is_empty())
            };
            self.cache.keys().into_iter().filter(has_grants).for_each(|key| self.networks.add(key));
        }
        _ = self.first_list_ended.set(());
    }
}
