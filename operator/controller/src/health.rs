//! The state behind the operator's liveness and readiness probes: whether its main loop runs, whether this
//! replica is the leader, and whether the leader's watches have listed their objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kube::runtime::watcher;
use parking_lot::Mutex;
use sorcha_operator_kube::Kind;
use sorcha_operator_plan::exposure::RouteSupport;
use sorcha_operator_plan::observed::FailureReason;
use sorcha_operator_services::error_chain;
use sorcha_pki::enrolment::NetworkRef;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::queue::Queue;

/// How long a watch counts as forbidden after the API server refused it. It is retried within 30 s, and its
/// success may bring no event.
const FORBIDDEN_FOR: Duration = Duration::from_secs(45);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WatchId {
    pub kind: Kind,
    /// The namespace; none for the whole cluster.
    pub scope: Option<String>,
}

/// The states of the leader's watches. The leader is ready once every watch has listed its objects.
#[derive(Debug, Default)]
pub(crate) struct WatchStates {
    states: watch::Sender<BTreeMap<WatchId, State>>,
    has_pod_monitors: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    has_listed: bool,
    fault: Option<String>,
    /// When the API server last answered 403, and its message.
    forbidden: Option<(Instant, String)>,
    /// Only of a watch of TLSRoutes.
    route_support: RouteSupport,
}

impl WatchStates {
    /// Starts with every watch marked as not yet listed.
    pub(crate) fn new(sources: impl IntoIterator<Item = WatchId>) -> Self {
        let states = sources.into_iter().map(|source| (source, State::default())).collect();
        Self { states: watch::Sender::new(states), has_pod_monitors: AtomicBool::new(false) }
    }

    pub(crate) fn ids(&self) -> Vec<WatchId> {
        self.states.borrow().keys().cloned().collect()
    }

    pub(crate) fn set_listed(&self, source: &WatchId) {
        self.states.send_modify(|states| {
            let state = states.entry(source.clone()).or_default();
            state.has_listed = true;
            state.forbidden = None;
            if state.fault.take().is_some() {
                info!(kind = source.kind.name(), "the watch works again");
            }
        });
    }

    /// Records an error of a watch, which is retried.
    pub(crate) fn set_failed(&self, source: &WatchId, error: &watcher::Error) {
        let fault = describe_error(source, error);
        self.states.send_modify(|states| {
            let state = states.entry(source.clone()).or_default();
            if let Some(status) = status_of(error).filter(|status| status.code == 403) {
                state.forbidden = Some((Instant::now(), status.message.clone()));
            }
            // Watches regularly end and are resumed.
            if state.has_listed && !matches!(error, watcher::Error::InitialListFailed(_)) {
                tracing::debug!("{fault}");
            } else if state.fault.as_ref() != Some(&fault) {
                warn!("{fault}");
                state.fault = Some(fault);
            }
        });
    }

    /// Records whether the cluster knows PodMonitor. Returns whether that has changed.
    pub(crate) fn set_pod_monitors(&self, known: bool) -> bool {
        self.has_pod_monitors.swap(known, Ordering::Relaxed) != known
    }

    pub(crate) fn has_pod_monitors(&self) -> bool {
        self.has_pod_monitors.load(Ordering::Relaxed)
    }

    /// Records whether a watch of TLSRoutes can run. Returns whether that has changed.
    pub(crate) fn set_route_support(&self, source: &WatchId, support: RouteSupport) -> bool {
        self.states.send_if_modified(|states| {
            let state = states.entry(source.clone()).or_default();
            std::mem::replace(&mut state.route_support, support) != support
        })
    }

    /// Whether the operator can use TLSRoutes in a namespace.
    pub(crate) fn route_support(&self, namespace: &str) -> RouteSupport {
        let states = self.states.borrow();
        let of = |scope| states.get(&WatchId { kind: Kind::TlsRoute, scope });
        of(None).or_else(|| of(Some(namespace.to_owned()))).map_or_default(|it| it.route_support)
    }

    /// Whether the API server has forbidden a watch since its last list.
    pub(crate) fn was_forbidden(&self, source: &WatchId) -> bool {
        self.states.borrow().get(source).is_some_and(|state| state.forbidden.is_some())
    }

    /// Why some watch has not listed its objects; none if all have.
    pub(crate) fn unlisted(&self) -> Option<String> {
        let states = self.states.borrow();
        let missing: Vec<_> = states.iter().filter(|(_, state)| !state.has_listed).collect();
        let fault = missing.iter().find_map(|(_, state)| state.fault.clone());
        let (source, _) = missing.first()?;
        Some(fault.unwrap_or_else(|| format!("the first list of {} is under way", source.kind.plural())))
    }

    /// Why the API server forbids a list or a watch now; `None` if it allows all.
    pub(crate) fn forbidden(&self) -> Option<FailureReason> {
        let states = self.states.borrow();
        // Only networks with a gateway need routes, and they report the missing right themselves.
        let needed = states.iter().filter(|(source, _)| source.kind != Kind::TlsRoute);
        let mut forbidden = needed.filter_map(|(_, state)| state.forbidden.as_ref());
        let (_, message) = forbidden.find(|(at, _)| at.elapsed() < FORBIDDEN_FOR)?;
        Some(FailureReason { reason: "Forbidden".to_owned(), message: message.clone() })
    }

    /// Waits until all watches have listed their objects.
    pub(crate) async fn ready(&self) {
        let mut states = self.states.subscribe();
        // It cannot fail, because the sender is borrowed.
        let _ = states.wait_for(|states| states.values().all(|state| state.has_listed)).await;
    }
}

pub(crate) fn status_of(error: &watcher::Error) -> Option<&kube::core::Status> {
    match error {
        watcher::Error::InitialListFailed(kube::Error::Api(status))
        | watcher::Error::WatchStartFailed(kube::Error::Api(status))
        | watcher::Error::WatchFailed(kube::Error::Api(status))
        | watcher::Error::WatchError(status) => Some(&**status),
        _ => None,
    }
}

/// The error of a watch, and what to do.
fn describe_error(source: &WatchId, error: &watcher::Error) -> String {
    let kind = source.kind.plural();
    let group = source.kind.api_version();
    let status = status_of(error);
    match status.map(|status| status.code) {
        Some(404) if source.kind == Kind::SorchaPeerNetwork => {
            "the cluster does not know SorchaPeerNetwork: install the definition with \
             `sorcha-operator crd | kubectl apply --server-side -f -`, or with the chart."
                .to_owned()
        }
        Some(401) => format!(
            "{kind} of {group} cannot be listed: the API server does not accept the operator's credentials. Check \
             its ServiceAccount token or kubeconfig."
        ),
        Some(403) => {
            let message = status.map_or_default(|status| status.message.as_str());
            let place =
                source.scope.as_ref().map_or("the cluster".to_owned(), |it| format!("namespace {it}"));
            format!(
                "{kind} of {group} cannot be listed: the operator lacks the permission ({message}). Grant list and watch \
                 on {kind} in {place}, as the chart does."
            )
        }
        _ => format!("{kind} of {group} cannot be watched: {}", error_chain(error)),
    }
}

/// The role of the process.
#[derive(Debug, Default)]
enum Mode {
    /// The API server has not answered yet.
    #[default]
    Starting,
    /// Another replica is the leader, as the API server answered at this time.
    Standby(Instant),
    /// The API server does not answer, or refuses the Lease.
    Disconnected(String),
    Leading(Arc<WatchStates>, Arc<Queue<NetworkRef>>),
}

/// A standby is not ready if the API server has not answered for this long. It polls every two seconds.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Answers the probes.
#[derive(Debug)]
pub(crate) struct Health {
    mode: Mutex<Mode>,
    last_beat: Mutex<Instant>,
    /// The longest time that one iteration of the main loop may take before the liveness probe fails.
    round_max: Duration,
}

impl Health {
    pub(crate) fn new(round_max: Duration) -> Self {
        Self { mode: Mutex::default(), last_beat: Mutex::new(Instant::now()), round_max }
    }

    pub(crate) fn beat(&self) {
        *self.last_beat.lock() = Instant::now();
    }

    fn set(&self, mode: Mode) {
        self.beat();
        *self.mode.lock() = mode;
    }

    /// Records that another replica is the leader, or why that is unknown.
    pub(crate) fn set_standby(&self, fault: Option<String>) {
        self.set(fault.map_or_else(|| Mode::Standby(Instant::now()), Mode::Disconnected));
    }

    /// Records that this replica is the leader.
    pub(crate) fn set_leading(&self, sources: Arc<WatchStates>, queue: Arc<Queue<NetworkRef>>) {
        self.set(Mode::Leading(sources, queue));
    }

    /// Number of networks that wait for a reconcile.
    pub(crate) fn waiting(&self) -> usize {
        match &*self.mode.lock() {
            Mode::Leading(_, queue) => queue.waiting(),
            _ => 0,
        }
    }

    /// Why the process must be restarted; `None` if it is alive.
    pub(crate) fn hang(&self) -> Option<String> {
        (self.last_beat.lock().elapsed() > self.round_max)
            .then(|| format!("the main loop has not run for {} s", self.round_max.as_secs()))
    }

    /// Why it is not ready; none if it is.
    pub(crate) fn not_ready(&self) -> Option<String> {
        match &*self.mode.lock() {
            Mode::Starting => Some("the API server has not answered yet".to_owned()),
            Mode::Standby(since) if since.elapsed() > SILENCE_MAX => {
                Some(format!("the API server has not answered for {} s", since.elapsed().as_secs()))
            }
            Mode::Standby(_) => None,
            Mode::Disconnected(fault) => Some(fault.clone()),
            Mode::Leading(sources, _) => sources.unlisted(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_ready_when_every_list_is_read_and_a_standby_at_once() {
        let health = Health::new(Duration::from_secs(60));
        assert!(health.not_ready().is_some());
        health.set_standby(None);
        assert_eq!(health.not_ready(), None);
        health.set_standby(Some("no way".to_owned()));
        assert_eq!(health.not_ready().as_deref(), Some("no way"));
        let source = |kind| WatchId { kind, scope: None };
        let sources = Arc::new(WatchStates::new([source(Kind::Pod), source(Kind::SorchaPeerNetwork)]));
        health.set_leading(Arc::clone(&sources), Arc::default());
        assert_eq!(health.not_ready().as_deref(), Some("the first list of pods is under way"));
        sources.set_listed(&source(Kind::Pod));
        let status = kube::core::Status::failure("not found", "NotFound").with_code(404);
        let error = watcher::Error::InitialListFailed(kube::Error::Api(status.boxed()));
        sources.set_failed(&source(Kind::SorchaPeerNetwork), &error);
        assert!(health.not_ready().is_some_and(|it| it.contains("install the definition")));
        sources.set_listed(&source(Kind::SorchaPeerNetwork));
        assert_eq!((health.not_ready(), health.hang()), (None, None));
    }
}
