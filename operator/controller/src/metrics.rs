//! Prometheus metrics of the operator and its networks.
//!
//! Per-network metrics are rendered as text at each scrape, so that a thousand networks need no stored series
//! between scrapes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use prometheus::{Histogram, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec};
use sorcha_crds::{PartnerStatus, ProblemStatus};
use sorcha_metrics::{MetricInfo, MetricRegistry, ProcessMetrics};
use sorcha_operator_kube::client::SentRequest;
use sorcha_pki::enrolment::NetworkRef;

use crate::reconcile::{NetworkMetrics, Outcome};

/// Prefix of all metric names, except the process metrics.
const PREFIX: &str = "sorcha_operator_";
/// Maximum number of networks with their own metrics, up to nine series each, three for a partner and one for
/// a problem. The totals count all networks.
const NETWORKS_MAX: usize = 1000;
/// Conditions of networks that are counted.
const CONDITIONS: [&str; 5] = ["Ready", "Progressing", "Degraded", "CertificatesReady", "Linked"];
/// Histogram buckets in seconds: a reconcile without requests takes microseconds, one with a drain takes
/// seconds.
const SECONDS: [f64; 10] = [0.001, 0.005, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0];

/// A metric of each network: its name, its help text, and its value.
type NetworkMetric = (&'static str, &'static str, fn(&Known) -> Option<i64>);

const NETWORK_METRICS: [NetworkMetric; 9] = [
    ("network_peers_wanted", "Number of peers that the manifest specifies.", |it| {
        Some(it.metrics.as_ref()?.wanted.into())
    }),
    ("network_peers_ready", "Peers that are ready.", |it| Some(it.metrics.as_ref()?.ready.into())),
    (
        "network_degraded",
        "1 if the network needs manual intervention. The network's `Degraded` condition gives the reason.",
        |it| {
            let conditions = &it.metrics.as_ref()?.conditions;
            Some(conditions.iter().any(|(name, holds)| name == "Degraded" && *holds).into())
        },
    ),
    (
        "network_failed_looks",
        "Number of consecutive failed reconciles of the network. A successful reconcile resets it to 0.",
        |it| Some(it.failures.into()),
    ),
    (
        "network_certificate_expiry_timestamp_seconds",
        "Earliest expiry time of any peer's certificate, as Unix time.",
        |it| Some(it.metrics.as_ref()?.certificate_end_unix_ms? / 1000),
    ),
    (
        "network_authority_expiry_timestamp_seconds",
        "Unix time at which the root certificate of the network's CA expires.",
        |it| Some(it.metrics.as_ref()?.authority_end_unix_ms? / 1000),
    ),
    (
        "network_authority_changing",
        "1 while the network's certificate authority (CA) is being replaced.",
        |it| Some(it.metrics.as_ref()?.is_authority_changing.into()),
    ),
    (
        "network_backed_up",
        "1 if the network's `BackedUp` condition is true. Absent if the manifest asks for no backup.",
        |it| {
            let conditions = &it.metrics.as_ref()?.conditions;
            conditions.iter().find(|(name, _)| name == "BackedUp").map(|(_, holds)| (*holds).into())
        },
    ),
    (
        "network_backup_completed_timestamp_seconds",
        "The backup contains everything that the backed-up peer had at this Unix time. Absent until the first backup is reported.",
        |it| Some(it.metrics.as_ref()?.backup_completed_unix_ms? / 1000),
    ),
];

/// A metric of each partner of a network: its name, its help text, and its value.
type PartnerMetric = (&'static str, &'static str, fn(&PartnerStatus) -> Option<i64>);

const PARTNER_METRICS: [PartnerMetric; 3] = [
    (
        "network_partner_linked",
        "1 if transactions can pass between the network and this partner. Absent for a retired partner.",
        |it| it.known_link().map(i64::from),
    ),
    (
        "network_partner_behind_transactions",
        "Number of transactions that the partner's most up-to-date peer is still missing. Only open registers are counted.",
        |it| it.behind,
    ),
    (
        "network_partner_last_contact_timestamp_seconds",
        "Unix time at which the partner was last linked. Absent while the partner is linked.",
        |it| Some(it.last_contact.as_ref()?.parse::<jiff::Timestamp>().ok()?.as_second()),
    ),
];

const PROBLEMS_NAME: &str = "network_problems";
const PROBLEMS_HELP: &str = "Number of problems in the network's `status.problems`. A series exists only while there is such a problem.";

/// The last values of a network.
#[derive(Debug, Default)]
struct Known {
    metrics: Option<NetworkMetrics>,
    failures: u32,
}

/// All metrics.
pub struct Metrics {
    registry: MetricRegistry,
    process: ProcessMetrics,
    leader: IntGauge,
    waiting: IntGauge,
    reconciles: IntCounterVec,
    reconcile_seconds: Histogram,
    errors: IntCounterVec,
    requests: IntCounterVec,
    request_seconds: HistogramVec,
    conditions: IntGaugeVec,
    networks: IntGauge,
    enrolments: IntCounterVec,
    known: Mutex<BTreeMap<NetworkRef, Known>>,
}

impl Default for Metrics {
    /// Creates all metrics at zero, with the current time as the process start time.
    fn default() -> Self {
        let mut make = MetricRegistry::new(PREFIX);
        let build = make.gauges(
            "build_info",
            "Always 1. The `version` label gives the operator's version.",
            &["version"],
        );
        build.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
        for (name, help, _) in NETWORK_METRICS {
            make.list_gauge(name, help, &["namespace", "network"]);
        }
        for (name, help, _) in PARTNER_METRICS {
            make.list_gauge(name, help, &["namespace", "network", "partner"]);
        }
        make.list_gauge(PROBLEMS_NAME, PROBLEMS_HELP, &["namespace", "network", "code", "severity", "muted"]);
        let start = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self {
            process: ProcessMetrics::new(&mut make, start.as_secs_f64()),
            leader: make.gauge("leader", "1 for the leader, 0 for other replicas."),
            waiting: make.gauge("queue_length", "Number of networks that are waiting to be reconciled."),
            reconciles: make.counters("reconciles_total", "Reconciles of networks, by result: `ok` or `error`.", &["result"]),
            reconcile_seconds: make.histogram("reconcile_duration_seconds", "Duration of a reconcile of one network.", &SECONDS),
            errors: make.counters(
                "reconcile_errors_total",
                "Failed reconciles. `stage` is the failed step. `class` is `conflict`, `busy` (throttled), `unavailable` or `refused`.",
                &["stage", "class"],
            ),
            requests: make.counters(
                "api_requests_total",
                "Requests to the Kubernetes API server. The verb `check` means a dry run, and the code `none` means that no response arrived.",
                &["verb", "resource", "code"],
            ),
            request_seconds: make.histograms(
                "api_request_duration_seconds",
                "Time from sending a request until the Kubernetes API server starts to respond.",
                &["verb"],
                &SECONDS,
            ),
            networks: make.gauge("networks", "Networks that this replica manages."),
            conditions: make.gauges(
                "networks_by_condition",
                "Number of networks, by condition type and condition status.",
                &["condition", "status"],
            ),
            enrolments: make.counters(
                "enrolments_total",
                "Certificate requests from peers. The `result` label is `issued`, or the reason why the request was refused.",
                &["result"],
            ),
            known: Mutex::default(),
            registry: make,
        }
    }
}

impl Metrics {
    /// Names, types and help texts.
    pub fn list(&self) -> Vec<MetricInfo> {
        self.registry.list()
    }

    /// Records whether this replica is the leader. A standby exports no per-network metrics.
    pub(crate) fn set_leader(&self, leads: bool) {
        self.leader.set(leads.into());
        if !leads {
            self.known.lock().clear();
        }
    }

    pub(crate) fn record_reconcile(&self, key: &NetworkRef, outcome: &Outcome, took: Duration) {
        self.reconcile_seconds.observe(took.as_secs_f64());
        let result = if outcome.error.is_some() { "error" } else { "ok" };
        self.reconciles.with_label_values(&[result]).inc();
        if let Some(error) = &outcome.error {
            self.errors.with_label_values(&[error.stage(), error.class().word()]).inc();
        }
        let mut all = self.known.lock();
        if outcome.next.is_none() {
            all.remove(key);
            return;
        }
        let known = all.entry(key.clone()).or_default();
        known.failures = if outcome.error.is_some() { known.failures.saturating_add(1) } else { 0 };
        if let Some(metrics) = &outcome.metrics {
            known.metrics = Some(metrics.clone().or_previous(known.metrics.as_ref()));
        }
    }

    /// Records a request to the API server.
    pub fn record_request(&self, &SentRequest { verb, resource, code, took }: &SentRequest) {
        let code = code.map_or_else(|| "none".to_owned(), |code| code.to_string());
        self.requests.with_label_values(&[verb, resource, &code]).inc();
        self.request_seconds.with_label_values(&[verb]).observe(took.as_secs_f64());
    }

    /// Records a peer's request for a certificate.
    pub fn record_enrolment(&self, result: &'static str) {
        self.enrolments.with_label_values(&[result]).inc();
    }

    /// Renders the Prometheus text format. `waiting` is the length of the queue.
    pub fn text(&self, waiting: usize) -> String {
        self.waiting.set(waiting as i64);
        self.process.update();
        let known = self.known.lock();
        self.networks.set(known.len() as i64);
        for (condition, status) in CONDITIONS.into_iter().flat_map(|it| [(it, true), (it, false)]) {
            let found = known.values().filter_map(|known| known.metrics.as_ref());
            let holds = |metrics: &&NetworkMetrics| {
                metrics.conditions.iter().any(|it| *it.0 == *condition && it.1 == status)
            };
            let count = found.filter(holds).count();
            let status = if status { "true" } else { "false" };
            self.conditions.with_label_values(&[condition, status]).set(count as i64);
        }
        let mut text = self.registry.encode();
        let networks = || known.iter().take(NETWORKS_MAX);
        for (name, help, value) in NETWORK_METRICS {
            let series = networks().filter_map(|(key, known)| Some((key, String::new(), value(known)?)));
            write(&mut text, name, help, series);
        }
        for (name, help, value) in PARTNER_METRICS {
            let series = networks().flat_map(|(key, known)| {
                let partners = known.metrics.iter().flat_map(|metrics| &metrics.partners);
                partners.filter_map(move |it| {
                    Some((key, format!(",partner=\"{}\"", it.trust_domain), value(it)?))
                })
            });
            write(&mut text, name, help, series);
        }
        let series = networks().flat_map(|(key, known)| {
            let counts = known.metrics.iter().flat_map(|metrics| count_problems(&metrics.problems));
            counts.map(move |(labels, count)| (key, labels, count))
        });
        write(&mut text, PROBLEMS_NAME, PROBLEMS_HELP, series);
        text
    }
}

fn count_problems(problems: &[ProblemStatus]) -> BTreeMap<String, i64> {
    let mut counts = BTreeMap::new();
    for ProblemStatus { code, severity, muted_until, .. } in problems {
        // A code comes from a peer.
        let code: String = code.chars().filter(char::is_ascii_alphanumeric).collect();
        let labels = format!(",code=\"{code}\",severity=\"{severity}\",muted=\"{}\"", muted_until.is_some());
        *counts.entry(labels).or_default() += 1;
    }
    counts
}

/// Writes the series of one metric: network, further labels and value. Names in Kubernetes and trust domains
/// need no escaping.
fn write<'a>(
    text: &mut String,
    name: &str,
    help: &str,
    series: impl Iterator<Item = (&'a NetworkRef, String, i64)>,
) {
    let mut series = series.peekable();
    if series.peek().is_none() {
        return;
    }
    // Writing to a String cannot fail.
    let _ = write!(text, "# HELP {PREFIX}{name} {help}\n# TYPE {PREFIX}{name} gauge\n");
    for (NetworkRef { namespace, network }, labels, value) in series {
        let _ = writeln!(
            text,
            "{PREFIX}{name}{{namespace=\"{namespace}\",network=\"{network}\"{labels}}} {value}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::Next;
    use crate::reconcile::ReconcileError;

    fn outcome(metrics: Option<NetworkMetrics>, error: Option<ReconcileError>) -> Outcome {
        Outcome { next: Some(Next::After(Duration::from_secs(1))), metrics, error }
    }

    #[test]
    fn figures_of_networks_come_and_go() {
        let metrics = Metrics::default();
        let key = NetworkRef { namespace: "a".into(), network: "ledger".into() };
        let found = NetworkMetrics {
            wanted: 3,
            ready: 2,
            certificate_end_unix_ms: Some(1_767_225_600_000),
            authority_end_unix_ms: Some(1_967_225_600_000),
            is_authority_changing: true,
            problems: vec![
                ProblemStatus {
                    code: "Peer\"Away".into(),
                    severity: "warning".into(),
                    ..ProblemStatus::default()
                };
                2
            ],
            conditions: vec![("Ready".to_owned(), false), ("Degraded".to_owned(), true)],
            ..NetworkMetrics::default()
        };
        metrics.record_reconcile(&key, &outcome(Some(found), None), Duration::from_millis(3));
        let broken = || Some(ReconcileError::Inconsistent("it is a test".to_owned()));
        metrics.record_reconcile(&key, &outcome(None, broken()), Duration::from_millis(3));
        metrics.record_reconcile(&key, &outcome(None, broken()), Duration::from_millis(3));
        let text = metrics.text(4);
        let of_ledger =
            |name: &str| format!("sorcha_operator_network_{name}{{namespace=\"a\",network=\"ledger\"}}");
        for line in [
            of_ledger("peers_ready") + " 2",
            of_ledger("problems").replace('}', ",code=\"PeerAway\",severity=\"warning\",muted=\"false\"} 2"),
            of_ledger("degraded") + " 1",
            of_ledger("failed_looks") + " 2",
            of_ledger("certificate_expiry_timestamp_seconds") + " 1767225600",
            of_ledger("authority_changing") + " 1",
            "sorcha_operator_networks_by_condition{condition=\"Ready\",status=\"false\"} 1".to_owned(),
            "sorcha_operator_queue_length 4".to_owned(),
            "sorcha_operator_reconciles_total{result=\"ok\"} 1".to_owned(),
            "# TYPE sorcha_operator_network_peers_ready gauge".to_owned(),
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        let gone = Outcome { next: None, ..outcome(None, None) };
        metrics.record_reconcile(&key, &gone, Duration::from_millis(1));
        assert!(!metrics.text(0).contains("ledger"));
    }

    #[test]
    fn a_manifest_that_became_wrong_hides_no_certificate_that_ends() {
        let before = NetworkMetrics { certificate_end_unix_ms: Some(5), ..NetworkMetrics::default() };
        assert_eq!(NetworkMetrics::default().or_previous(Some(&before)).certificate_end_unix_ms, Some(5));
        assert_eq!(NetworkMetrics::default().or_previous(None), NetworkMetrics::default());
    }
}
