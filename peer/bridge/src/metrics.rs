//! The Prometheus metrics of a bridge. The gauges are set from the status of each Sorcha register whenever
//! the metrics are scraped.

use prometheus::{IntCounter, IntCounterVec, IntGaugeVec};
use sorcha_metrics::{MetricInfo, MetricRegistry, ProcessMetrics};

use crate::network::messages::Stage;
use crate::registers::status::{RegisterStatus, State};

pub(crate) struct Metrics {
    registry: MetricRegistry,
    /// Held while the gauges are set and read.
    encoding: parking_lot::Mutex<()>,
    process: ProcessMetrics,
    dockets: IntGaugeVec,
    behind: IntGaugeVec,
    failed: IntGaugeVec,
    unheard: IntGaugeVec,
    copy_behind: IntGaugeVec,
    submissions: IntGaugeVec,
    problems: IntGaugeVec,
    /// Counts the validator's requests for the list of peers; they show that Sorcha's validator is configured
    /// to use this bridge.
    pub(crate) validator_calls: IntCounter,
    pub(crate) refused_dockets: IntCounterVec,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = MetricRegistry::new("sorcha_bridge_");
        let now = sorcha_cli::text::now_unix_ms() as f64 / 1e3;
        Self {
            process: ProcessMetrics::new(&mut registry, now),
            dockets: registry.gauges(
                "register_dockets",
                "Number of the register's dockets that this installation holds. `role` is `home`, or `replica` for a copy.",
                &["register", "role"],
            ),
            behind: registry.gauges(
                "register_behind_dockets",
                "For a copy, the number of dockets still to be copied. At the register's home, the number still to be \
                 published.",
                &["register"],
            ),
            failed: registry.gauges(
                "register_failed",
                "1 while an error stops the register from being published or copied, otherwise 0.",
                &["register"],
            ),
            unheard: registry.gauges("register_unheard", "1 while this copy receives no heartbeats from the register's home, otherwise 0.", &["register"]),
            copy_behind: registry.gauges(
                "copy_behind_dockets",
                "Number of dockets (ledger blocks) that a copy of the register was missing at its last report. Only the \
                 register's home (the installation that writes the register) exports this metric.",
                &["register", "copy"],
            ),
            submissions: registry.gauges(
                "submissions",
                "Transactions that were submitted to the local copy and are not sealed in a docket. `state` is `sent`, `arrived` \
                 (at the home), `accepted` (by the home's validator) or `refused`.",
                &["register", "state"],
            ),
            problems: registry.gauges(
                "problems",
                "Number of the register's problems that `sorcha-bridge status` lists. A series exists only while there is such a problem.",
                &["register", "code", "severity"],
            ),
            refused_dockets: registry.counters(
                "refused_dockets_total",
                "Dockets that were refused because their sender is not the register's home.",
                &["register"],
            ),
            validator_calls: registry.counter("validator_calls_total", "Requests from Sorcha's validator for the list of peers. An increase shows that the validator uses this bridge."),
            registry,
            encoding: parking_lot::Mutex::default(),
        }
    }
}

/// The name of a variant in lower case.
fn to_label(variant: impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

impl Metrics {
    /// Names, types and meanings.
    pub(crate) fn list(&self) -> Vec<MetricInfo> {
        self.registry.list()
    }

    /// All metrics in Prometheus' text format.
    pub(crate) fn encode(&self, registers: &[RegisterStatus]) -> String {
        let _encoding = self.encoding.lock();
        self.process.update();
        // Registers and copies come and go.
        for gauges in [
            &self.dockets,
            &self.behind,
            &self.failed,
            &self.unheard,
            &self.copy_behind,
            &self.submissions,
            &self.problems,
        ] {
            gauges.reset();
        }
        for register in registers {
            let id = register.id.as_str();
            self.dockets
                .with_label_values(&[id, &to_label(register.role)])
                .set(register.dockets.cast_signed());
            self.behind.with_label_values(&[id]).set(register.behind.cast_signed());
            self.failed.with_label_values(&[id]).set(i64::from(register.state == State::Failed));
            self.unheard.with_label_values(&[id]).set(i64::from(register.state == State::Unheard));
            for problem in &register.problems {
                self.problems
                    .with_label_values(&[id, problem.code.as_str(), problem.severity.as_str()])
                    .inc();
            }
            for copy in &register.copies {
                self.copy_behind.with_label_values(&[id, &copy.peer]).set(copy.behind.cast_signed());
            }
            for state in [Stage::Sent, Stage::Arrived, Stage::Accepted, Stage::Refused] {
                let count =
                    register.submissions.iter().filter(|submission| submission.state == state).count();
                self.submissions.with_label_values(&[id, &to_label(state)]).set(count as i64);
            }
        }
        self.registry.encode()
    }
}
