//! One term of this replica as the elected leader: watches fill the cache and the queue, and workers
//! reconcile the networks that are due.

use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use sorcha_operator_kube::Objects;
use sorcha_operator_plan::status::status_blocked;
use sorcha_operator_services::error_chain;
use sorcha_pki::enrolment::NetworkRef;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::declared::DeclaredReconciler;
use crate::health::Health;
use crate::metrics::Metrics;
use crate::observe::{self, Watches};
use crate::options::Options;
use crate::reconcile::{Outcome, Reconciler};
use crate::report::write_status;

/// Time for running reconciles to finish at shutdown. Together with releasing the Lease it stays below the
/// default grace period of a pod, 30 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// This replica of the operator.
pub(crate) struct Replica {
    pub options: Arc<Options>,
    pub identity: String,
    pub client: Client,
    /// Answers the probes.
    pub health: Arc<Health>,
    pub metrics: Arc<Metrics>,
}

impl Replica {
    /// Reconciles networks as the leader until `stop`, and then finishes those that are under way. Dropping
    /// the future stops every write.
    pub(crate) async fn lead(&self, stop: &CancellationToken) {
        let watches = Watches::new(self.client.clone(), &self.options.namespaces());
        self.health.set_leading(Arc::clone(&watches.sources), Arc::clone(&watches.queue));
        self.metrics.set_leader(true);
        let shutdown_timeout = async {
            stop.cancelled().await;
            tokio::time::sleep(SHUTDOWN_TIMEOUT).await;
        };
        tokio::select! {
            () = watches.run() => {}
            () = self.work(&watches, stop) => {}
            () = shutdown_timeout => warn!("reconciles under way are cancelled after {} s", SHUTDOWN_TIMEOUT.as_secs()),
        }
    }

    async fn work(&self, watches: &Watches, stop: &CancellationToken) {
        let beat = async {
            loop {
                self.health.beat();
                tokio::time::sleep(Duration::from_secs(5)).await;
                self.report_forbidden_list(watches).await;
            }
        };
        let known = async {
            watches.sources.ready().await;
            watches.nodes.await_first_list().await;
            watches.await_declared().await;
            observe::assigns_ids(&self.client).await
        };
        let assigns_ids = tokio::select! {
            assigns_ids = known => assigns_ids,
            () = beat => return,
            () = stop.cancelled() => return,
        };
        info!(networks = watches.cache.keys().len(), "all networks are listed");
        let applications = DeclaredReconciler::new(watches, Arc::clone(&self.options));
        tokio::join!(self.reconcile_networks(watches, assigns_ids, stop), applications.run(stop));
    }

    async fn reconcile_networks(&self, watches: &Watches, assigns_ids: bool, stop: &CancellationToken) {
        let reconciler =
            Arc::new(Reconciler::new(watches, Arc::clone(&self.options), &self.identity, assigns_ids));
        let mut running = JoinSet::new();
        loop {
            self.health.beat();
            let has_room = running.len() < usize::from(self.options.concurrency);
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(_) = running.join_next(), if !running.is_empty() => {}
                key = watches.queue.next(), if has_room => {
                    let reconciler = Arc::clone(&reconciler);
                    let queue = Arc::clone(&watches.queue);
                    let metrics = Arc::clone(&self.metrics);
                    running.spawn(async move {
                        let begin = Instant::now();
                        // Boxed, because the future holds the manifest, which is large.
                        let outcome = Box::pin(reconciler.reconcile(&key)).await;
                        metrics.record_reconcile(&key, &outcome, begin.elapsed());
                        log_error(&key, &outcome);
                        queue.done(&key, outcome.next);
                    });
                }
                () = tokio::time::sleep(Duration::from_secs(5)) => {}
            }
        }
        while running.join_next().await.is_some() {}
    }

    /// No network is reconciled before all objects are listed. If the API server forbids a list, the status
    /// of each network says so.
    async fn report_forbidden_list(&self, watches: &Watches) {
        let Some(failure) = watches.sources.forbidden() else { return };
        let objects = Objects::new(self.client.clone());
        for key in watches.cache.keys() {
            self.health.beat();
            let Some(manifest) = watches.cache.manifest(&key) else { continue };
            let generation = manifest.object.metadata.generation;
            let before = manifest.object.status.as_ref();
            let status =
                status_blocked(&failure, generation, jiff::Timestamp::now().as_millisecond(), before);
            if let Err(error) = write_status(&objects, &key, before, &status).await {
                return tracing::debug!(network = %key, "{error}");
            }
        }
    }
}

fn log_error(key: &NetworkRef, outcome: &Outcome) {
    if let Some(error) = &outcome.error {
        let stage = error.stage();
        let class = error.class().word();
        warn!(network = %key, stage, class, "{}", error_chain(error));
    }
}
