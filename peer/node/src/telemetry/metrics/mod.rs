//! Metrics for Prometheus, from events of the core and copies of the state of driver and store.
//!
//! Names follow Prometheus' conventions: base units, and `_total` for counters. Labels have few values: fixed ones, applications or their
//! cursors, but never another peer, a register or a transaction.

mod applications;
mod gauges;

use std::collections::BTreeSet;
use std::sync::Arc;

use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge};
use sorcha_metrics::{MetricInfo, MetricRegistry, ProcessMetrics};
use sorcha_peer_core::ban::BannedBy;
use sorcha_peer_core::event::{Event, EvidenceKind, SendPriority, SubmitRefused};
use sorcha_peer_core::payload::Payload;
use sorcha_peer_net::transport::Transport;
use sorcha_peer_system::clock::wall_now;

use self::applications::ApplicationMetrics;
pub use self::applications::{OpenConnection, RefusalReason, RequestResult};
use self::gauges::Gauges;
pub use self::gauges::Snapshot;

/// Buckets in seconds. 90 % of the peers are to have a transaction within 0.1 to 1 s; the rest is for repair and days offline.
const AGE_SECONDS: [f64; 14] =
    [0.01, 0.025, 0.05, 0.1, 0.2, 0.3, 0.5, 1.0, 2.0, 5.0, 15.0, 60.0, 3600.0, 86400.0];
/// Buckets in hops: 0 for a transaction that was fetched or reconciled, 1 or 2 for one that was pushed through the grid of peers.
const HOPS: [f64; 6] = [0.0, 1.0, 2.0, 3.0, 5.0, 8.0];

/// Label values in the order of [`SendPriority`].
const CLASSES: [&str; 4] = ["control", "announce", "push", "bulk"];
/// Label values for the bytes of a body.
const FORMS: [&str; 2] = ["plain", "carried"];

/// How much an event adds to a counter.
type CountEvent = fn(&Event) -> u64;

/// Counters without labels that follow from events: name, help and count.
#[rustfmt::skip]
const EVENT_COUNTERS: &[(&str, &str, CountEvent)] = &[
    ("links_opened_total", "Links to other peers that were established.",
        |event| matches!(event, Event::LinkReady { .. }).into()),
    ("links_ended_total", "Links to other peers that ended, for any reason.",
        |event| matches!(event, Event::LinkEnded { .. }).into()),
    ("dials_failed_total", "Attempts to dial other peers that failed.",
        |event| matches!(event, Event::DialFailed { .. }).into()),
    ("peers_joined_total", "Other peers that became known.",
        |event| matches!(event, Event::PeerJoined { .. }).into()),
    ("peers_left_total", "Other peers that were forgotten, because they left or no peer could reach them.",
        |event| matches!(event, Event::PeerLeft { .. }).into()),
    ("transactions_accepted_total", "Transactions submitted here and stored durably.",
        |event| matches!(event, Event::Accepted { .. }).into()),
    ("transactions_accepted_bytes_total", "Body bytes of transactions submitted here and stored durably.",
        |event| if let Event::Accepted { body_bytes, .. } = event { *body_bytes } else { 0 }),
    ("transactions_received_total", "Transactions of other peers that were stored durably.",
        |event| matches!(event, Event::Received { .. }).into()),
    ("transactions_received_bytes_total", "Body bytes of transactions of other peers that were stored durably.",
        |event| if let Event::Received { body_bytes, .. } = event { *body_bytes } else { 0 }),
    ("transactions_duplicate_total", "Transactions that were received again.",
        |event| matches!(event, Event::Duplicate { .. }).into()),
    ("transactions_too_old_total", "Transactions of other peers that were refused because retention would remove them.",
        |event| matches!(event, Event::TooOld { .. }).into()),
    ("transactions_published_again_total", "Transactions of this peer that were published again because other peers refused them as too old.",
        |event| matches!(event, Event::PublishedAgain { .. }).into()),
    ("transactions_unresolved_total", "Transactions that referred to an unknown certificate, and were requested in full.",
        |event| matches!(event, Event::Unresolved { .. }).into()),
    ("transactions_expired_total", "Transactions that retention removed.",
        |event| if let Event::Expired { removed, .. } = event { *removed } else { 0 }),
    ("transactions_quarantined_total", "Transactions put into quarantine because their signers are not trusted here.",
        |event| matches!(event, Event::Quarantined { .. }).into()),
    ("store_faults_total", "Times that the store began to refuse transactions.",
        |event| matches!(event, Event::StoreFault { fault: Some(_) }).into()),
    ("sync_rounds_total", "Reconciliations with another peer that ended.",
        |event| matches!(event, Event::SyncEnded { .. }).into()),
    ("sync_transactions_received_total", "Missing transactions that this peer received by reconciliation.",
        |event| if let Event::SyncEnded { received, .. } = event { *received } else { 0 }),
    ("sync_transactions_sent_total", "Missing transactions that this peer sent by reconciliation.",
        |event| if let Event::SyncEnded { sent, .. } = event { *sent } else { 0 }),
    ("state_changes_total", "Changes of the peer's state (online, degraded, ...).",
        |event| matches!(event, Event::StateChanged { .. }).into()),
    ("equivocations_total", "Times that an origin used one sequence number for two transactions.",
        |event| matches!(event, Event::Equivocation { .. }).into()),
    ("duplicate_identities_total", "Times that two processes were found with one identity, that of this peer or of another one.",
        |event| matches!(event, Event::DuplicateIdentity { .. }).into()),
    ("declarations_admitted_total", "Declarations of private registers that were admitted.",
        |event| matches!(event, Event::RegisterChanged { .. }).into()),
    ("declarations_refused_total", "Declarations of private registers that other peers sent, and that were refused.",
        |event| matches!(event, Event::DeclarationRefused { .. }).into()),
];

/// All metrics of a peer. Clones share them.
#[derive(Debug, Clone)]
pub struct Metrics {
    inner: Arc<Inner>,
    /// Says what this peer forwards for other peers.
    transport: Option<Transport>,
}

#[derive(Debug)]
struct Inner {
    registry: MetricRegistry,
    event_counters: Vec<(IntCounter, CountEvent)>,
    age: Histogram,
    hops: Histogram,
    evidence: IntCounterVec,
    bans: IntCounterVec,
    refused: IntCounterVec,
    spans: IntCounterVec,
    /// By [`CLASSES`].
    frames_sent: [IntCounter; 4],
    frames_sent_bytes: [IntCounter; 4],
    frames_received: IntCounter,
    frames_received_bytes: IntCounter,
    /// By [`FORMS`].
    bodies_sent: [IntCounter; 2],
    bodies_received: [IntCounter; 2],
    relay_connections: IntGauge,
    relay_bytes: IntCounter,
    cursor_takeovers: IntCounter,
    cursor_redeliveries: IntCounter,
    applications: ApplicationMetrics,
    gauges: Gauges,
    process: ProcessMetrics,
}

impl Default for Metrics {
    /// Registers all metrics. The process start time is now.
    fn default() -> Self {
        let mut registry = MetricRegistry::new("sorcha_peer_");
        let inner = Inner {
            event_counters: EVENT_COUNTERS
                .iter()
                .map(|(name, help, count)| (registry.counter(name, help), *count))
                .collect(),
            age: registry.histogram(
                "transaction_age_seconds",
                "Time from the publication of a transaction at its origin until it is durable here, by both peers' wall clocks.",
                &AGE_SECONDS,
            ),
            hops: registry.histogram(
                "transaction_hops",
                "Hops of a transaction from its origin; 0 where it was fetched or reconciled.",
                &HOPS,
            ),
            evidence: registry.counters(
                "evidence_total",
                "Evidence against other peers (docs/operating/access.md).",
                &["kind"],
            ),
            bans: registry.counters(
                "bans_total",
                "Bans of peers and networks, by cause: `evidence`, `person` or `configuration`.",
                &["by"],
            ),
            refused: registry.counters(
                "transactions_refused_total",
                "Submissions that were refused, by reason: too many operations in progress (`busy`), the store (`store`), no signature \
                 (`unsigned`), the peer stops (`draining`), an error in the submission (`invalid`), a private register without a \
                 declaration (`undeclared`), in which this peer may not publish (`not_a_writer`) or with too few members \
                 (`too_few_holders`), or an open register that this peer does not hold (`not_held`).",
                &["reason"],
            ),
            spans: registry.counters(
                "trace_spans_total",
                "Spans of traced transactions, by outcome: `sent` to the collector, or `dropped`.",
                &["outcome"],
            ),
            frames_sent: series(&registry.counters(
                "frames_sent_total",
                "Frames sent on links, by urgency: `control`, `announce`, `push`, `bulk`.",
                &["class"],
            ), CLASSES),
            frames_sent_bytes: series(&registry.counters(
                "frames_sent_bytes_total",
                "Bytes of frames sent on links, by urgency.",
                &["class"],
            ), CLASSES),
            frames_received: registry.counter("frames_received_total", "Frames received on links."),
            frames_received_bytes: registry
                .counter("frames_received_bytes_total", "Bytes of frames received on links."),
            bodies_sent: series(&registry.counters(
                "frames_sent_body_bytes_total",
                "Bytes of bodies in sent frames: uncompressed (`plain`), and as they were sent (`carried`).",
                &["form"],
            ), FORMS),
            bodies_received: series(&registry.counters(
                "frames_received_body_bytes_total",
                "Bytes of bodies in received frames: uncompressed (`plain`), and as they were received (`carried`).",
                &["form"],
            ), FORMS),
            relay_connections: registry.gauge(
                "relay_connections",
                "Connections that this peer forwards between members of private registers that cannot dial each other.",
            ),
            relay_bytes: registry.counter("relay_bytes_total", "Bytes that this peer has forwarded for other peers."),
            cursor_takeovers: registry.counter(
                "cursor_takeovers_total",
                "Times that this peer began to serve a cursor that another peer had served (docs/guides/failover.md).",
            ),
            cursor_redeliveries: registry.counter(
                "cursor_redeliveries_total",
                "Transactions that were given to a consumer again, because an attempt failed or its lease ended.",
            ),
            applications: ApplicationMetrics::new(&mut registry),
            gauges: Gauges::new(&mut registry),
            process: ProcessMetrics::new(&mut registry, wall_now().as_unix_ms() as f64 / 1e3),
            registry,
        };
        let metrics = Self { inner: Arc::new(inner), transport: None };
        metrics.create_series();
        metrics
    }
}

impl Metrics {
    /// Reads the metrics of forwarded connections from this transport.
    #[must_use]
    pub fn with_transport(self, transport: Transport) -> Self {
        Self { transport: Some(transport), ..self }
    }

    /// The names, types and help texts of all metrics, by name.
    pub fn list(&self) -> Vec<MetricInfo> {
        self.inner.registry.list()
    }

    /// Creates the series of all label values, so that `rate` sees the first occurrence of each.
    fn create_series(&self) {
        use EvidenceKind::{
            BadBody, BadSignature, ClockAhead, OtherNetwork, Protocol, Unanswered, UntrustedSigner,
        };
        for kind in [Protocol, BadSignature, BadBody, OtherNetwork, ClockAhead, UntrustedSigner, Unanswered] {
            self.inner.evidence.with_label_values(&[kind.as_str()]).inc_by(0);
        }
        for by in BannedBy::ALL {
            self.inner.bans.with_label_values(&[by.as_str()]).inc_by(0);
        }
        let of_registers = ["undeclared", "not_a_writer", "too_few_holders", "not_held"];
        for reason in ["busy", "store", "unsigned", "draining", "invalid"].into_iter().chain(of_registers) {
            self.inner.refused.with_label_values(&[reason]).inc_by(0);
        }
        for is_sent in [true, false] {
            self.count_spans(is_sent, 0);
        }
    }

    /// Counts an event of the core.
    pub(crate) fn count_event(&self, event: &Event) {
        let counts = self.inner.event_counters.iter().map(|(counter, count)| (counter, count(event)));
        counts.filter(|(_, count)| *count > 0).for_each(|(counter, count)| counter.inc_by(count));
        match event {
            Event::Received { hops, age_ms, .. } => {
                self.inner.hops.observe(f64::from(*hops));
                // 0: the clocks of both peers disagree.
                if *age_ms > 0 {
                    self.inner.age.observe(*age_ms as f64 / 1e3);
                }
            }
            Event::Evidence { kind, .. } => self.inner.evidence.with_label_values(&[kind.as_str()]).inc(),
            Event::Banned(ban) => self.inner.bans.with_label_values(&[ban.by.as_str()]).inc(),
            _ => {}
        }
    }

    /// Counts a refused submission.
    pub(crate) fn count_refusal(&self, refused: &SubmitRefused) {
        let reason = match refused {
            SubmitRefused::Busy { .. } => "busy",
            SubmitRefused::Store(_) => "store",
            SubmitRefused::Unsigned(_) => "unsigned",
            SubmitRefused::Draining => "draining",
            SubmitRefused::BodyTooLarge { .. }
            | SubmitRefused::BadRegister { .. }
            | SubmitRefused::BadKey { .. } => "invalid",
            SubmitRefused::Undeclared { .. }
            | SubmitRefused::NotPrivate { .. }
            | SubmitRefused::NearPrivate { .. }
            | SubmitRefused::MayBePrivate { .. }
            | SubmitRefused::NotListed { .. } => "undeclared",
            SubmitRefused::NotAWriter { .. } | SubmitRefused::Withdrawn(_) => "not_a_writer",
            SubmitRefused::TooFewHolders { .. } => "too_few_holders",
            SubmitRefused::NotHeld { .. } => "not_held",
        };
        self.inner.refused.with_label_values(&[reason]).inc();
    }

    /// Counts spans that were sent to the collector, or dropped.
    pub(crate) fn count_spans(&self, is_sent: bool, spans: u64) {
        let outcome = if is_sent { "sent" } else { "dropped" };
        self.inner.spans.with_label_values(&[outcome]).inc_by(spans);
    }

    /// Counts sent frames.
    pub(crate) fn count_sent_frame(&self, class: SendPriority, frames: u64, bytes: u64) {
        self.inner.frames_sent[class as usize].inc_by(frames);
        self.inner.frames_sent_bytes[class as usize].inc_by(bytes);
    }

    /// Counts a received frame.
    pub(crate) fn count_received_frame(&self, bytes: u64) {
        self.inner.frames_received.inc();
        self.inner.frames_received_bytes.inc_by(bytes);
    }

    /// Counts the body in a sent frame.
    pub(crate) fn count_sent_body(&self, body: Option<&Payload>) {
        count_body(&self.inner.bodies_sent, body);
    }

    /// Counts the body in a received frame.
    pub(crate) fn count_received_body(&self, body: Option<&Payload>) {
        count_body(&self.inner.bodies_received, body);
    }

    /// Sets the applications of the port for applications. Each has its series from now on, and removed ones lose theirs.
    pub fn set_applications(&self, names: BTreeSet<String>) {
        self.inner.applications.set_listed(names);
    }

    /// Sets when the certificate of the port for applications expires.
    pub fn set_applications_certificate(&self, not_after_unix_seconds: i64) {
        self.inner.applications.set_certificate(not_after_unix_seconds);
    }

    /// Counts a connection of an application until the result is dropped.
    pub fn count_connection(&self) -> OpenConnection {
        self.inner.applications.count_connection()
    }

    /// Counts a request to the port for applications that has a valid token.
    pub fn count_request(&self, application: &str, result: RequestResult) {
        self.inner.applications.count_request(application, result);
    }

    /// Counts a request or connection that the port for applications refuses before it knows an application.
    pub fn count_port_refusal(&self, reason: RefusalReason) {
        self.inner.applications.count_refusal(reason);
    }

    /// Counts an accepted submission of an application; `is_duplicate`: its idempotency key was known.
    pub fn count_submission(&self, application: &str, is_duplicate: bool) {
        self.inner.applications.count_submission(application, is_duplicate);
    }

    /// Counts transactions that are delivered to an application.
    pub fn count_deliveries(&self, application: &str, count: u64) {
        self.inner.applications.count_deliveries(application, count);
    }

    /// Counts transactions that a cursor gives to a consumer again.
    pub fn count_redeliveries(&self, count: u64) {
        self.inner.cursor_redeliveries.inc_by(count);
    }

    /// Counts that this peer takes over a cursor.
    pub fn count_takeover(&self) {
        self.inner.cursor_takeovers.inc();
    }

    /// All metrics in Prometheus' text format 0.0.4.
    pub fn render(&self, snapshot: &Snapshot<'_>) -> String {
        self.inner.gauges.update(snapshot);
        self.inner.applications.update_lags(snapshot.cursors);
        if let Some(relayed) = self.transport.as_ref().map(Transport::relay_stats) {
            self.inner.relay_connections.set(relayed.connections as i64);
            self.inner.relay_bytes.inc_by(relayed.bytes.saturating_sub(self.inner.relay_bytes.get()));
        }
        self.inner.process.update();
        self.inner.registry.encode()
    }
}

/// The series of each label value, for counters that change too often to look them up each time.
fn series<const N: usize>(counters: &IntCounterVec, values: [&str; N]) -> [IntCounter; N] {
    values.map(|value| counters.with_label_values(&[value]))
}

fn count_body([plain, carried]: &[IntCounter; 2], body: Option<&Payload>) {
    if let Some(body) = body {
        plain.inc_by(body.len() as u64);
        carried.inc_by(body.carried_len() as u64);
    }
}

#[cfg(test)]
mod tests;
