//! Metrics of applications and of their port. The label `application` has only names that the configuration
//! lists.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec};
use sorcha_metrics::MetricRegistry;
use sorcha_peer_store::CursorLag;

/// How the port for applications has answered a request with a valid token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestResult {
    /// With anything but the two below.
    Ok,
    /// The application lacks a right.
    Denied,
    /// The application or the peer is at a limit.
    Limited,
}

/// Label values in the order of [`RequestResult`].
const RESULTS: [&str; 3] = ["ok", "denied", "limited"];

/// Why the port for applications refuses a request or a connection before it knows an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalReason {
    /// The request has no token.
    NoToken,
    /// No application has the token.
    UnknownToken,
    /// The token is meant for another recipient.
    WrongAudience,
    /// The token has expired, or is not valid yet.
    Expired,
    /// No key of the cluster has signed the token.
    NotSigned,
    /// No application has the token's service account.
    UnknownAccount,
    /// A file of the port is missing or not valid.
    NotConfigured,
    /// The TLS handshake failed.
    Handshake,
    /// The connection has shown no valid token in time.
    Timeout,
    /// The connection had to make room for newer ones before it showed a valid token.
    Evicted,
}

/// Label values in the order of [`RefusalReason`].
const REASONS: [&str; 10] = [
    "no_token",
    "unknown_token",
    "wrong_audience",
    "expired",
    "not_signed",
    "unknown_account",
    "not_configured",
    "handshake",
    "timeout",
    "evicted",
];

/// Counts in `application_connections` until it is dropped.
#[derive(Debug)]
pub struct OpenConnection(IntGauge);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[derive(Debug)]
pub(super) struct ApplicationMetrics {
    /// The applications of the port.
    listed: Mutex<BTreeSet<String>>,
    requests: IntCounterVec,
    refusals: IntCounterVec,
    submissions: IntCounterVec,
    duplicates: IntCounterVec,
    deliveries: IntCounterVec,
    behind: IntGaugeVec,
    connections: IntGauge,
    /// Has no labels, and no series until there is a certificate: 0 would look like one that has expired.
    certificate_not_after: IntGaugeVec,
}

impl ApplicationMetrics {
    pub(super) fn new(registry: &mut MetricRegistry) -> Self {
        let metrics = Self {
            listed: Mutex::default(),
            requests: registry.counters(
                "application_requests_total",
                "Authenticated requests to the port for applications. `result` is `denied` (missing permission), `limited` (the \
                 application or the peer reached a limit) or `ok` (any other response).",
                &["application", "result"],
            ),
            refusals: registry.counters(
                "application_refusals_total",
                "Authentication failures on the port for applications. The reasons `no_token`, `unknown_token`, \
                 `wrong_audience`, `expired`, `not_signed` and `unknown_account` indicate a missing or bad token. \
                 `not_configured` means that one of the port's configuration files is invalid. `handshake`, `timeout` and \
                 `evicted` count connections that closed before authenticating.",
                &["reason"],
            ),
            submissions: registry.counters(
                "application_submissions_total",
                "Submissions by an application that created new transactions.",
                &["application"],
            ),
            duplicates: registry.counters(
                "application_duplicates_total",
                "Submissions by an application that repeated an earlier idempotency key.",
                &["application"],
            ),
            deliveries: registry.counters(
                "application_deliveries_total",
                "Transactions that were delivered to an application.",
                &["application"],
            ),
            behind: registry.gauges(
                "application_behind_transactions",
                "Transactions that an application has yet to acknowledge, summed over its cursors. A cursor that is stored on \
                 several peers is reported by each of them.",
                &["application"],
            ),
            connections: registry.gauge(
                "application_connections",
                "Open, authenticated connections to the port for applications.",
            ),
            certificate_not_after: registry.gauges(
                "applications_certificate_not_after_timestamp_seconds",
                "Expiry of the certificate on the port for applications, as Unix time. Absent if the port has no certificate.",
                &[],
            ),
        };
        for reason in REASONS {
            metrics.refusals.with_label_values(&[reason]).inc_by(0);
        }
        metrics
    }

    pub(super) fn set_listed(&self, names: BTreeSet<String>) {
        let mut listed = self.listed.lock();
        let totals = [&self.submissions, &self.duplicates, &self.deliveries];
        for removed in listed.difference(&names).map(String::as_str) {
            for total in totals {
                drop(total.remove_label_values(&[removed]));
            }
            for result in RESULTS {
                drop(self.requests.remove_label_values(&[removed, result]));
            }
        }
        // With series from the start, `rate` sees the first occurrence.
        for added in names.difference(&listed).map(String::as_str) {
            for total in totals {
                total.with_label_values(&[added]).inc_by(0);
            }
            for result in RESULTS {
                self.requests.with_label_values(&[added, result]).inc_by(0);
            }
        }
        *listed = names;
    }

    pub(super) fn set_certificate(&self, not_after_unix_seconds: i64) {
        self.certificate_not_after.with_label_values::<&str>(&[]).set(not_after_unix_seconds);
    }

    pub(super) fn count_connection(&self) -> OpenConnection {
        self.connections.inc();
        OpenConnection(self.connections.clone())
    }

    pub(super) fn count_request(&self, application: &str, result: RequestResult) {
        self.requests.with_label_values(&[application, RESULTS[result as usize]]).inc();
    }

    pub(super) fn count_refusal(&self, reason: RefusalReason) {
        self.refusals.with_label_values(&[REASONS[reason as usize]]).inc();
    }

    pub(super) fn count_submission(&self, application: &str, is_duplicate: bool) {
        let counters = if is_duplicate { &self.duplicates } else { &self.submissions };
        counters.with_label_values(&[application]).inc();
    }

    pub(super) fn count_deliveries(&self, application: &str, count: u64) {
        self.deliveries.with_label_values(&[application]).inc_by(count);
    }

    /// A cursor is stored as `application/cursor` if it belongs to the port, and as `application:cursor` if
    /// to the local API.
    pub(super) fn update_lags(&self, cursors: &[CursorLag]) {
        // The lock also keeps two scrapes from adding to the same sums.
        let listed = self.listed.lock();
        self.behind.reset();
        for cursor in cursors {
            let of_port =
                cursor.name.split_once('/').filter(|(application, _)| listed.contains(*application));
            if let Some((application, _)) = of_port.or_else(|| cursor.name.split_once(':')) {
                self.behind.with_label_values(&[application]).add(i64::try_from(cursor.behind).unwrap_or(0));
            }
        }
    }
}
