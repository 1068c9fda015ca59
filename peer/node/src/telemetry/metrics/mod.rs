//! Metrics for Prometheus, from events of the core and copies of the state of driver and store.
//!
//! Names follow Prometheus' conventions: base units, and `_total` for counters. Labels have few values: fixed
//! ones, applications, their cursors or the members of a roster, but never a register or a transaction.

mod applications;
mod gauges;
mod members;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use prometheus::core::Metric as _;
use prometheus::{Histogram, IntCounter, IntCounterVec, IntGauge};
use sorcha_metrics::{MetricInfo, MetricRegistry, ProcessMetrics};
use sorcha_peer_core::ban::BannedBy;
use sorcha_peer_core::event::{Event, EvidenceKind, SendPriority, SubmitRefused};
use sorcha_peer_net::transport::{ByteCounts, Transport};
use sorcha_peer_system::clock::wall_now;
use sorcha_peer_wire::BodyBytes;

use self::applications::ApplicationMetrics;
pub use self::applications::{OpenConnection, RefusalReason, RequestResult};
use self::gauges::Gauges;
pub use self::gauges::Snapshot;
use self::members::MemberMetrics;
use crate::telemetry::activity::ActivityTotals;

/// Buckets in seconds. 90 % of the peers are to have a transaction within 0.1 to 1 s; the rest is for repair
/// and days offline.
const AGE_SECONDS: [f64; 17] = [
    0.01, 0.025, 0.05, 0.1, 0.2, 0.3, 0.5, 1.0, 2.0, 5.0, 15.0, 60.0, 180.0, 900.0, 3600.0, 14400.0, 86400.0,
];
/// Buckets in hops: 0 for a transaction that was fetched or reconciled, 1 or 2 for one that was pushed
/// through the grid of peers.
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
    ("links_opened_total", "Connections established with other peers.",
        |event| matches!(event, Event::LinkReady { .. }).into()),
    ("links_ended_total", "Connections with other peers that closed, for any reason.",
        |event| matches!(event, Event::LinkEnded { .. }).into()),
    ("dials_failed_total", "Failed attempts to connect to other peers.",
        |event| matches!(event, Event::DialFailed { .. }).into()),
    ("hole_punches_total", "Finished attempts to connect directly to another peer while both peers are behind NATs.",
        |event| matches!(event, Event::PunchEnded { .. }).into()),
    ("hole_punches_failed_total", "Failed attempts to connect directly to another peer while both peers are behind NATs.",
        |event| matches!(event, Event::PunchEnded { is_linked: false, .. }).into()),
    ("peers_joined_total", "Peers that this peer has discovered.",
        |event| matches!(event, Event::PeerJoined { .. }).into()),
    ("peers_left_total", "Peers dropped from the list of known peers because they left or became unreachable.",
        |event| matches!(event, Event::PeerLeft { .. }).into()),
    ("transactions_accepted_bytes_total", "Total body size of the transactions submitted to this peer and stored on disk.",
        |event| if let Event::Accepted { body_bytes, .. } = event { *body_bytes } else { 0 }),
    ("transactions_received_bytes_total", "Total body size of the transactions received from other peers and stored on disk.",
        |event| if let Event::Received { body_bytes, .. } = event { *body_bytes } else { 0 }),
    ("transactions_duplicate_total", "Received transactions that this peer already had.",
        |event| matches!(event, Event::Duplicate { .. }).into()),
    ("transactions_too_old_total", "Transactions from other peers that were refused because they are older than the retention cutoff.",
        |event| matches!(event, Event::TooOld { .. }).into()),
    ("transactions_published_again_total", "Transactions that this peer republished with a new timestamp because they were too old for other peers to accept.",
        |event| matches!(event, Event::PublishedAgain { .. }).into()),
    ("transactions_unresolved_total", "Transactions that this peer had to request again because it did not have the signer's certificate.",
        |event| matches!(event, Event::Unresolved { .. }).into()),
    ("transactions_expired_total", "Transactions deleted by retention.",
        |event| if let Event::Expired { removed, .. } = event { *removed } else { 0 }),
    ("transactions_quarantined_total", "Transactions put into quarantine because this peer does not trust their signers.",
        |event| matches!(event, Event::Quarantined { .. }).into()),
    ("store_faults_total", "Number of times that the store stopped accepting transactions.",
        |event| matches!(event, Event::StoreFault { fault: Some(_) }).into()),
    ("sync_rounds_total", "Completed reconciliations. In a reconciliation, two peers compare their transactions and exchange the missing ones.",
        |event| matches!(event, Event::SyncEnded { .. }).into()),
    ("sync_transactions_received_total", "Transactions received from other peers during reconciliation.",
        |event| if let Event::SyncEnded { received, .. } = event { *received } else { 0 }),
    ("sync_transactions_sent_total", "Transactions sent to other peers during reconciliation.",
        |event| if let Event::SyncEnded { sent, .. } = event { *sent } else { 0 }),
    ("state_changes_total", "Changes of the peer's state, for example from `online` to `degraded`.",
        |event| matches!(event, Event::StateChanged { .. }).into()),
    ("equivocations_total", "Number of times that a peer was found to have signed two different transactions with the same sequence number. Each peer numbers its transactions, and must not reuse a number.",
        |event| matches!(event, Event::Equivocation { .. }).into()),
    ("duplicate_identities_total", "Number of times that two processes were found using the same peer identity. The identity can be that of any peer in the network.",
        |event| matches!(event, Event::DuplicateIdentity { .. }).into()),
    ("declarations_admitted_total", "Accepted updates to the members or settings of private registers.",
        |event| matches!(event, Event::RegisterChanged { .. }).into()),
    ("declarations_refused_total", "Updates to the members or settings of private registers that this peer received and refused.",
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
    accepted: IntCounter,
    received: IntCounter,
    age: Histogram,
    /// The greatest age since [`Metrics::activity`] was last called.
    recent_age_max_ms: AtomicU64,
    hops: Histogram,
    evidence: IntCounterVec,
    bans: IntCounterVec,
    refused: IntCounterVec,
    ingest_refusals: IntCounter,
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
    members: MemberMetrics,
    process: ProcessMetrics,
    /// Locked during a scrape, which removes series before it sets them again.
    rendering: Mutex<()>,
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
            accepted: registry
                .counter("transactions_accepted_total", "Transactions submitted to this peer and stored on disk."),
            received: registry
                .counter("transactions_received_total", "Transactions received from other peers and stored on disk."),
            recent_age_max_ms: AtomicU64::default(),
            age: registry.histogram(
                "transaction_age_seconds",
                "Time from the publication of a transaction until this peer has stored it on disk. Clock differences between the \
                 origin and this peer affect the value.",
                &AGE_SECONDS,
            ),
            hops: registry.histogram(
                "transaction_hops",
                "Number of hops that a transaction took to reach this peer. Recorded as 0 if this peer had to request the \
                 transaction, or received it during reconciliation.",
                &HOPS,
            ),
            evidence: registry.counters(
                "evidence_total",
                "Protocol violations by other peers, which can lead to an automatic ban (docs/operating/remove-access.md).",
                &["kind"],
            ),
            bans: registry.counters(
                "bans_total",
                "Bans imposed on peers and IP ranges. `by` is `evidence` (automatic, after protocol violations), `person` \
                 (manual) or `configuration`.",
                &["by"],
            ),
            refused: registry.counters(
                "transactions_refused_total",
                "Refused submissions, by reason. `busy`: too many operations are in progress. `store`: the store cannot accept \
                 the transaction. `unsigned`: the peer could not sign it. `draining`: the peer is draining or stopping. \
                 `invalid`: the request is invalid. `undeclared`: the private register is unknown. `not_a_writer`: this peer \
                 lacks the writer role. `too_few_holders`: the register has too few members for the `ack` level. `not_held`: \
                 the register is not in `registers.hold`.",
                &["reason"],
            ),
            ingest_refusals: registry.counter(
                "ingest_refusals_total",
                "Requests to `/v1/ingest` that were refused for good, so that their sender has probably dropped the messages.",
            ),
            spans: registry.counters(
                "trace_spans_total",
                "Spans of traced transactions, by outcome: `sent` to the collector, or `dropped`.",
                &["outcome"],
            ),
            frames_sent: series(&registry.counters(
                "frames_sent_total",
                "Protocol messages sent to other peers, by priority class: `control`, `announce`, `push` or `bulk`.",
                &["class"],
            ), CLASSES),
            frames_sent_bytes: series(&registry.counters(
                "frames_sent_bytes_total",
                "Total size of the protocol messages sent to other peers. `class` is the priority of the message: `control`, \
                 `announce`, `push` or `bulk`.",
                &["class"],
            ), CLASSES),
            frames_received: registry.counter("frames_received_total", "Protocol messages received from other peers."),
            frames_received_bytes: registry
                .counter("frames_received_bytes_total", "Total size of the protocol messages received from other peers."),
            bodies_sent: series(&registry.counters(
                "frames_sent_body_bytes_total",
                "Total size of the transaction bodies sent to other peers. `form` is `plain` for the uncompressed size, or \
                 `carried` for the size on the wire.",
                &["form"],
            ), FORMS),
            bodies_received: series(&registry.counters(
                "frames_received_body_bytes_total",
                "Total size of the transaction bodies received from other peers. `form` is `plain` for the uncompressed size, \
                 or `carried` for the size on the wire.",
                &["form"],
            ), FORMS),
            relay_connections: registry.gauge(
                "relay_connections",
                "Connections that this peer relays for members of private registers that cannot reach each other directly.",
            ),
            relay_bytes: registry.counter("relay_bytes_total", "Bytes that this peer has forwarded for other peers."),
            cursor_takeovers: registry.counter(
                "cursor_takeovers_total",
                "Number of times that this peer took over a cursor from another peer (docs/guides/failover.md).",
            ),
            cursor_redeliveries: registry.counter(
                "cursor_redeliveries_total",
                "Transactions delivered again because a consumer failed to process them or did not acknowledge them in time.",
            ),
            applications: ApplicationMetrics::new(&mut registry),
            gauges: Gauges::new(&mut registry),
            members: MemberMetrics::new(&mut registry),
            rendering: Mutex::default(),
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

    pub(crate) fn count_event(&self, event: &Event) {
        let counts = self.inner.event_counters.iter().map(|(counter, count)| (counter, count(event)));
        counts.filter(|(_, count)| *count > 0).for_each(|(counter, count)| counter.inc_by(count));
        match event {
            Event::Accepted { .. } => self.inner.accepted.inc(),
            Event::Received { hops, age_ms, .. } => {
                self.inner.received.inc();
                self.inner.hops.observe(f64::from(*hops));
                // 0: the clocks of both peers disagree.
                if *age_ms > 0 {
                    self.inner.recent_age_max_ms.fetch_max(*age_ms, Ordering::Relaxed);
                    self.inner.age.observe(*age_ms as f64 / 1e3);
                }
            }
            Event::Evidence { kind, .. } => self.inner.evidence.with_label_values(&[kind.as_str()]).inc(),
            Event::Banned(ban) => self.inner.bans.with_label_values(&[ban.by.as_str()]).inc(),
            _ => {}
        }
    }

    /// Counts a request of a standard sender that a retry would not get accepted.
    pub fn count_ingest_refusal(&self) {
        self.inner.ingest_refusals.inc();
    }

    /// The submissions that were refused because the peer was busy.
    pub fn busy_refusals(&self) -> u64 {
        self.inner.refused.with_label_values(&["busy"]).get()
    }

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
            | SubmitRefused::Ambiguous { .. }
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

    pub(crate) fn count_sent_frame(&self, class: SendPriority, frames: u64, bytes: u64) {
        self.inner.frames_sent[class as usize].inc_by(frames);
        self.inner.frames_sent_bytes[class as usize].inc_by(bytes);
    }

    pub(crate) fn count_received_frame(&self, bytes: u64) {
        self.inner.frames_received.inc();
        self.inner.frames_received_bytes.inc_by(bytes);
    }

    /// Adds the bytes that the transport has counted since the last call.
    fn collect_transport_bytes(&self) {
        if let Some(transport) = &self.transport {
            self.count_bytes(transport.take_byte_counts());
        }
    }

    fn count_bytes(&self, counts: ByteCounts) {
        for (counter, bytes) in self.inner.frames_sent_bytes.iter().zip(counts.packed_sent) {
            counter.inc_by(bytes as u64);
        }
        count_bodies(&self.inner.bodies_sent, counts.bodies_sent);
        count_bodies(&self.inner.bodies_received, counts.bodies_received);
    }

    /// Sets the applications of the port for applications. Each has its series from now on, and removed ones
    /// lose theirs.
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

    /// Reads the counters behind the dashboard's charts.
    pub fn activity(&self) -> ActivityTotals {
        self.collect_transport_bytes();
        let age = self.inner.age.metric();
        let age = age.get_histogram();
        let buckets = age.get_bucket().iter().map(|bucket| (bucket.upper_bound(), bucket.cumulative_count()));
        ActivityTotals {
            submitted: self.inner.accepted.get(),
            received: self.inner.received.get(),
            sent_bytes: self.inner.frames_sent_bytes.iter().map(IntCounter::get).sum(),
            received_bytes: self.inner.frames_received_bytes.get(),
            latency_buckets: buckets.chain([(f64::INFINITY, age.get_sample_count())]).collect(),
            recent_latency_max: self.inner.recent_age_max_ms.swap(0, Ordering::Relaxed) as f64 / 1e3,
        }
    }

    /// All metrics in Prometheus' text format 0.0.4.
    pub fn render(&self, snapshot: &Snapshot<'_>) -> String {
        let _one_at_a_time = self.inner.rendering.lock();
        self.collect_transport_bytes();
        self.inner.gauges.update(snapshot);
        self.inner.members.update(&snapshot.members.members);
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

fn count_bodies([plain, carried]: &[IntCounter; 2], bytes: BodyBytes) {
    plain.inc_by(bytes.plain as u64);
    carried.inc_by(bytes.carried as u64);
}

#[cfg(test)]
mod tests;
