//! Registers Prometheus metrics under one prefix, lists them, and encodes them.
//!
//! docs/reference/metrics.md is generated from the list.

mod process;

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricType;
use prometheus::{
    Counter, Gauge, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
    Opts, Registry, TextEncoder,
};
use serde::Serialize;

pub use process::{ProcessMetrics, open_files_percent};

/// The description of a metric.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MetricInfo {
    /// As in queries.
    pub name: String,
    /// `counter`, `gauge` or `histogram`.
    pub kind: &'static str,
    pub labels: Vec<String>,
    pub help: String,
}

/// All metrics of a program.
#[derive(Debug)]
pub struct MetricRegistry {
    registry: Registry,
    prefix: &'static str,
    list: Vec<MetricInfo>,
}

const VALID_NAME: &str = "names and labels are valid constants, each registered once";

impl MetricRegistry {
    /// `prefix`: how all names begin.
    pub fn new(prefix: &'static str) -> Self {
        Self { registry: Registry::new(), prefix, list: Vec::new() }
    }

    fn options(&self, name: &str, help: &str) -> Opts {
        Opts::new(format!("{}{name}", self.prefix), help)
    }

    /// Registers a collector without the prefix.
    ///
    /// # Panics
    /// If its name is invalid or already registered.
    pub fn add<C: Collector + Clone + 'static>(&mut self, collector: prometheus::Result<C>) -> C {
        let collector = collector.expect(VALID_NAME);
        for (desc, family) in collector.desc().into_iter().zip(&collector.collect()) {
            self.list.push(info(desc, family.get_field_type()));
        }
        self.registry.register(Box::new(collector.clone())).expect(VALID_NAME);
        collector
    }

    /// Only describes a gauge in the list, without registering it: the program encodes that gauge itself.
    pub fn list_gauge(&mut self, name: &str, help: &str, labels: &[&str]) {
        self.list.push(MetricInfo {
            name: format!("{}{name}", self.prefix),
            kind: "gauge",
            labels: labels.iter().map(|label| (*label).to_owned()).collect(),
            help: help.to_owned(),
        });
    }

    /// Registers a counter of whole numbers.
    pub fn counter(&mut self, name: &str, help: &str) -> IntCounter {
        self.add(IntCounter::with_opts(self.options(name, help)))
    }

    /// Registers a counter of whole numbers with labels.
    pub fn counters(&mut self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        self.add(IntCounterVec::new(self.options(name, help), labels))
    }

    /// Registers a counter of fractions, such as seconds.
    pub fn float_counter(&mut self, name: &str, help: &str) -> Counter {
        self.add(Counter::with_opts(self.options(name, help)))
    }

    /// Registers a gauge of whole numbers.
    pub fn gauge(&mut self, name: &str, help: &str) -> IntGauge {
        self.add(IntGauge::with_opts(self.options(name, help)))
    }

    /// Registers a gauge of whole numbers with labels.
    pub fn gauges(&mut self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        self.add(IntGaugeVec::new(self.options(name, help), labels))
    }

    /// Registers a gauge of fractions.
    pub fn float_gauge(&mut self, name: &str, help: &str) -> Gauge {
        self.add(Gauge::with_opts(self.options(name, help)))
    }

    /// Registers a histogram.
    pub fn histogram(&mut self, name: &str, help: &str, buckets: &[f64]) -> Histogram {
        let options = HistogramOpts::from(self.options(name, help)).buckets(buckets.to_vec());
        self.add(Histogram::with_opts(options))
    }

    /// Registers a histogram with labels.
    pub fn histograms(&mut self, name: &str, help: &str, labels: &[&str], buckets: &[f64]) -> HistogramVec {
        let options = HistogramOpts::from(self.options(name, help)).buckets(buckets.to_vec());
        self.add(HistogramVec::new(options, labels))
    }

    /// The descriptions of all metrics, sorted by name.
    pub fn list(&self) -> Vec<MetricInfo> {
        let mut list = self.list.clone();
        list.sort_by(|a, b| a.name.cmp(&b.name));
        list
    }

    /// Encodes all metrics in Prometheus' text format 0.0.4.
    ///
    /// # Panics
    /// Never: a registry returns complete families.
    pub fn encode(&self) -> String {
        TextEncoder::new().encode_to_string(&self.registry.gather()).expect("families are complete")
    }
}

fn info(desc: &Desc, kind: MetricType) -> MetricInfo {
    let kind = match kind {
        MetricType::COUNTER => "counter",
        MetricType::HISTOGRAM => "histogram",
        _ => "gauge",
    };
    let name = desc.fq_name.clone();
    let labels = desc.variable_labels.clone();
    let help = desc.help.clone();
    MetricInfo { name, kind, labels, help }
}

/// Formats a list as aligned columns.
pub fn format_columns(list: &[MetricInfo]) -> String {
    let series = |metric: &MetricInfo| match metric.labels.as_slice() {
        [] => metric.name.clone(),
        labels => format!("{}{{{}}}", metric.name, labels.join(",")),
    };
    let widest = list.iter().map(|metric| series(metric).len()).max().unwrap_or_default();
    let line =
        |metric: &MetricInfo| format!("{:widest$}  {:<9}  {}\n", series(metric), metric.kind, metric.help);
    list.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registered_metrics_are_listed_before_they_have_series() {
        let mut metrics = MetricRegistry::new("a_");
        metrics.counters("bans_total", "Bans.", &["by"]);
        metrics.histogram("age_seconds", "Age.", &[1.0]);
        metrics.list_gauge("written", "By hand.", &["network"]);
        let list = metrics.list();
        let shown: Vec<(&str, &str, usize)> =
            list.iter().map(|it| (it.name.as_str(), it.kind, it.labels.len())).collect();
        assert_eq!(
            shown,
            [("a_age_seconds", "histogram", 0), ("a_bans_total", "counter", 1), ("a_written", "gauge", 1)]
        );
        assert!(!metrics.encode().contains("bans"), "nothing has been counted");
        let columns = format_columns(&list);
        assert!(columns.contains("a_bans_total{by}    counter    Bans.\n"), "{columns}");
    }

    #[test]
    fn a_process_reports_its_resources() {
        let mut metrics = MetricRegistry::new("a_");
        let process = ProcessMetrics::new(&mut metrics, 1_767_225_600.5);
        process.update();
        let text = metrics.encode();
        let value = |name: &str| -> f64 {
            let line = text.lines().find_map(|line| line.strip_prefix(name)).expect("it is there");
            line.trim().parse().expect("a number")
        };
        assert!(value("process_resident_memory_bytes ") > 100_000.0, "{text}");
        assert!(value("process_open_fds ") >= 3.0 && value("process_max_fds ") > 3.0, "{text}");
        assert!(value("process_cpu_seconds_total ") >= 0.0);
        assert!((value("process_start_time_seconds ") - 1_767_225_600.5).abs() < 0.01);
    }
}
