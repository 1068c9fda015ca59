//! Reconciles one network at a time: validate, observe, plan, check, execute, report (`execute.rs`). This
//! module keeps what is needed from one reconcile to the next, and decides when the next one is.

mod error;
mod execute;
mod registers;
mod run;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sorcha_crds::{PartnerStatus, ProblemStatus};
use sorcha_operator_kube::{ErrorClass, Objects};
use sorcha_operator_plan::ClaimHistory;
use sorcha_operator_plan::names::PORT_PEER;
use sorcha_operator_plan::observed::FailureReason;
use sorcha_operator_plan::reconcile::Memory;
use sorcha_pki::enrolment::NetworkRef;

use crate::applications::{ApplicationCache, Applications};
use crate::backoff::Backoff;
use crate::backup::{BackupCache, Backups};
use crate::ca::Authorities;
use crate::observe::{Diagnostics, VolumeCache, Watches};
use crate::options::Options;
use crate::peers::Peers;
use crate::queue::Next;
use crate::report::{Reporter, WrittenStatus};

pub(crate) use error::ReconcileError;
use run::Reconcile;

/// Errors that may pass by themselves appear in the status once every reconcile has failed for this long (a
/// guess: the restart of an API server or a webhook takes less).
const FAILURE_REPORTED_AFTER: Duration = Duration::from_secs(60);

/// What is kept of a network from one reconcile to the next.
#[derive(Debug, Default)]
struct NetworkState {
    backoff: Backoff,
    /// Since when every reconcile has failed.
    failing_since: Option<Instant>,
    claims: ClaimHistory,
    /// The last written status, until the watch shows it.
    written_status: Option<WrittenStatus>,
    applications: ApplicationCache,
    backup: BackupCache,
    volumes: VolumeCache,
}

/// What all reconciles share.
struct Context {
    objects: Objects,
    watches: Watches,
    diagnostics: Diagnostics,
    authorities: Arc<Authorities>,
    applications: Applications,
    backups: Backups,
    peers: Peers,
    reporter: Reporter,
    options: Arc<Options>,
    /// Whether the cluster assigns user and group ids to pods.
    assigns_ids: bool,
}

/// Reconciles networks. The queue calls it at most once at a time for each of them.
pub(crate) struct Reconciler {
    context: Context,
    states: Mutex<HashMap<NetworkRef, (NetworkState, Memory)>>,
}

#[derive(Debug)]
pub(crate) struct Outcome {
    /// When to reconcile again; none if the network is gone.
    pub(crate) next: Option<Next>,
    /// Values for metrics; none if an error came first.
    pub(crate) metrics: Option<NetworkMetrics>,
    /// What ended the reconcile early.
    pub(crate) error: Option<ReconcileError>,
}

/// Values of one network for metrics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NetworkMetrics {
    pub(crate) wanted: u32,
    pub(crate) ready: u32,
    /// Earliest expiry of a certificate, in milliseconds since the Unix epoch.
    pub(crate) certificate_end_unix_ms: Option<i64>,
    /// Expiry of the signing root, in milliseconds since the Unix epoch.
    pub(crate) authority_end_unix_ms: Option<i64>,
    pub(crate) is_authority_changing: bool,
    /// Conditions by type, and whether they are true.
    pub(crate) conditions: Vec<(String, bool)>,
    pub(crate) partners: Vec<PartnerStatus>,
    pub(crate) problems: Vec<ProblemStatus>,
    /// When the last complete backup began, in milliseconds since the Unix epoch.
    pub(crate) backup_completed_unix_ms: Option<i64>,
}

impl NetworkMetrics {
    /// Takes certificate times that this reconcile could not read from the previous metrics.
    #[must_use]
    pub(crate) fn or_previous(mut self, previous: Option<&Self>) -> Self {
        let Some(previous) = previous else { return self };
        self.certificate_end_unix_ms = self.certificate_end_unix_ms.or(previous.certificate_end_unix_ms);
        self.authority_end_unix_ms = self.authority_end_unix_ms.or(previous.authority_end_unix_ms);
        self
    }
}

impl Reconciler {
    pub(crate) fn new(watches: &Watches, options: Arc<Options>, identity: &str, assigns_ids: bool) -> Self {
        let client = || watches.client.clone();
        let authorities = Arc::new(Authorities::new(client()));
        let context = Context {
            objects: Objects::new(client()),
            watches: watches.clone(),
            diagnostics: Diagnostics::new(client()),
            peers: Peers::new(Arc::clone(&authorities), PORT_PEER),
            backups: Backups::new(client(), Arc::clone(&authorities)),
            authorities,
            applications: Applications::new(client(), Arc::clone(&watches.queue)),
            reporter: Reporter::new(client(), identity),
            options,
            assigns_ids,
        };
        Self { context, states: Mutex::default() }
    }

    pub(crate) async fn reconcile(&self, key: &NetworkRef) -> Outcome {
        let network = self.context.watches.cache.network(key);
        let manifest = network.as_ref().and_then(|network| network.manifest().cloned());
        let (Some(network), Some(manifest)) = (network, manifest) else {
            self.states.lock().remove(key);
            self.context.watches.started.forget(key);
            self.context.watches.declared.set_verdicts(key, &[]);
            self.context.authorities.forget(&key.namespace, &key.network);
            return Outcome { next: None, metrics: None, error: None };
        };
        let resync = self.context.options.resync;
        // Kubernetes deletes the objects of a deleted manifest, which owns them.
        if manifest.object.metadata.deletion_timestamp.is_some() {
            return Outcome { next: Some(Next::After(resync)), metrics: None, error: None };
        }
        let (mut state, mut memory) = self.states.lock().remove(key).unwrap_or_default();
        let mut reconcile = Reconcile {
            context: &self.context,
            key,
            manifest: &manifest,
            state: &mut state,
            writes: 0,
            metrics: None,
        };
        let result = error::catch_panic(Box::pin(execute::run(&mut reconcile, &mut memory, &network))).await;
        let writes = reconcile.writes;
        if let Err(error) = &result {
            Box::pin(reconcile.report_early_failure(error)).await;
        }
        let metrics = reconcile.metrics.take();
        let (next, error) = match result {
            Ok(requeue_after) => {
                state.failing_since = None;
                // Keep backing off while objects are refused.
                if !memory.has_refused() {
                    state.backoff.reset();
                }
                let requeue_after = requeue_after.unwrap_or(resync).min(resync);
                (Next::After(crate::backoff::jittered(requeue_after)), None)
            }
            Err(error) => {
                // The reconcile made progress, so a longer backoff would not help.
                if writes > 0 {
                    state.backoff.reset();
                }
                (state.retry_after(&error), Some(error))
            }
        };
        self.states.lock().insert(key.clone(), (state, memory));
        Outcome { next: Some(next), metrics, error }
    }
}

impl NetworkState {
    /// Records an error, and returns it if it belongs in the status: a refusal at once, and other errors when
    /// they last.
    fn record_failure(&mut self, error: &ReconcileError) -> Option<FailureReason> {
        let since = self.failing_since.get_or_insert_with(Instant::now);
        let is_lasting = error.class() == ErrorClass::Refused || since.elapsed() >= FAILURE_REPORTED_AFTER;
        is_lasting.then(|| error.to_failure())
    }

    /// Backs off after an error. After a peer error a change ends the wait early, because the peer may answer
    /// once its pod changes.
    fn retry_after(&mut self, error: &ReconcileError) -> Next {
        match (self.back_off(error.class()), error) {
            (Next::NotBefore(wait), ReconcileError::Peer(_)) => Next::After(wait),
            (next, _) => next,
        }
    }

    /// After a refusal any change ends the wait early, because it may be the fix. After other failures the
    /// full backoff applies.
    fn back_off(&mut self, class: ErrorClass) -> Next {
        let wait = self.backoff.after(class);
        if class == ErrorClass::Refused { Next::After(wait) } else { Next::NotBefore(wait) }
    }
}
