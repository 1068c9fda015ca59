//! A real Prometheus with the repository's alerts, and the queries of the repository's dashboards.
//!
//! This module starts Prometheus and reads the dashboards; the tests define the expected results.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use http::Request;
use http_body_util::Full;
use serde_json::Value;

use crate::ports::free_ports;
use crate::process::{Log, Process};
use crate::{helm, http_client, wait};

/// Start of the configuration file: scrape and rule evaluation intervals.
const CONFIGURATION: &str = "global: { scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s }\nrule_files: [alerts.yaml]\nscrape_configs:\n";

/// Replaces Grafana's `$__rate_interval`. Long enough for a test's few samples.
const RATE_OVER: &str = "1m";

/// Fails unless `prometheus` and `promtool` are installed. One Debian package contains both.
pub fn check_installed() -> Result<(), &'static str> {
    let runs =
        |program| Command::new(program).arg("--version").output().is_ok_and(|output| output.status.success());
    (runs("prometheus") && runs("promtool"))
        .then_some(())
        .ok_or("no prometheus and promtool here (Debian: prometheus)")
}

/// The chart's alert rules file.
pub fn alerts_file() -> PathBuf {
    helm::chart().join("files/alerts.yaml")
}

/// A Prometheus process; dropping it kills it.
pub struct Prometheus {
    _process: Process,
    port: u16,
    directory: tempfile::TempDir,
}

impl Prometheus {
    /// Starts scraping these (job, address) targets. The minutes and hours in the alerts' `for` durations
    /// become seconds.
    pub fn start(targets: &[(&str, String)]) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-prometheus-").tempdir()?;
        let mut configuration = CONFIGURATION.to_owned();
        let mut jobs: Vec<&str> = targets.iter().map(|(job, _)| *job).collect();
        jobs.dedup();
        for job in jobs {
            let addresses: Vec<String> =
                targets.iter().filter(|(of, _)| *of == job).map(|(_, at)| format!("'{at}'")).collect();
            let addresses = addresses.join(", ");
            writeln!(configuration, "- job_name: {job}\n  static_configs: [{{ targets: [{addresses}] }}]")?;
        }
        let file = directory.path().join("prometheus.yml");
        std::fs::write(&file, configuration)?;
        std::fs::write(
            directory.path().join("alerts.yaml"),
            impatient(&std::fs::read_to_string(alerts_file())?),
        )?;
        let [port, ..] = free_ports()?;
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", directory.path().join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let process = Process::spawn(&mut command, &Log::Combined(directory.path().join("log")))?;
        Ok(Self { _process: process, port, directory })
    }

    /// The samples that an instant query returns.
    pub fn query(&self, query: &str) -> anyhow::Result<Vec<Value>> {
        let address = format!("127.0.0.1:{}", self.port);
        let mut target = "/api/v1/query?query=".to_owned();
        for byte in query.bytes() {
            write!(target, "%{byte:02X}")?;
        }
        let request = Request::get(target).header("host", address.as_str()).body(Full::default())?;
        let response = http_client::send(&address, request, |_| false)?;
        anyhow::ensure!(response.status == 200, "{}", String::from_utf8_lossy(&response.body));
        let answer: Value = serde_json::from_slice(&response.body)?;
        answer["data"]["result"].as_array().cloned().with_context(|| format!("no samples in {answer}"))
    }

    /// Waits until a query's samples satisfy `is_right`. The error includes the end of Prometheus's log.
    pub fn awaits(
        &self,
        query: &str,
        limit: Duration,
        is_right: impl Fn(&[Value]) -> bool,
    ) -> anyhow::Result<Vec<Value>> {
        let mut last = None;
        wait::until("Prometheus finds it", limit, || {
            let found = self.query(query);
            let right = found.as_ref().ok().filter(|samples| is_right(samples)).cloned();
            last = Some(found);
            right
        })
        .with_context(|| {
            let log = std::fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
            let end = log.len().saturating_sub(4000);
            format!("{query} finds {last:?}; {}", log.get(end..).unwrap_or_default())
        })
    }

    /// Waits until a query returns samples that all have this value.
    pub fn finds(&self, query: &str, value: &str) -> anyhow::Result<()> {
        let is_it = |samples: &[Value]| {
            !samples.is_empty() && samples.iter().all(|sample| sample["value"][1] == value)
        };
        self.awaits(query, Duration::from_secs(60), is_it).map(drop)
    }

    /// Waits until a query returns any value other than NaN.
    pub fn has_data(&self, query: &str) -> anyhow::Result<()> {
        let is_number = |samples: &[Value]| samples.iter().any(|sample| sample["value"][1] != "NaN");
        self.awaits(query, Duration::from_secs(60), is_number).map(drop)
    }

    /// Waits until an alert fires with this label value.
    pub fn fires(&self, alert: &str, label: &str, value: &str, limit: Duration) -> anyhow::Result<()> {
        let query = format!("ALERTS{{alertname=\"{alert}\",alertstate=\"firing\",{label}=\"{value}\"}}");
        self.awaits(&query, limit, |samples| !samples.is_empty()).map(drop)
    }

    /// Names of the alerts that fire.
    pub fn firing(&self) -> anyhow::Result<Vec<String>> {
        let found = self.query("ALERTS{alertstate=\"firing\"}")?;
        Ok(found.iter().filter_map(|it| it["metric"]["alertname"].as_str().map(str::to_owned)).collect())
    }
}

/// Replaces minutes and hours with seconds in the rules' `for` durations.
fn impatient(rules: &str) -> String {
    let lines = rules.lines().map(|line| match line.trim_start().strip_prefix("for: ") {
        Some(time) => line.replace(time, &time.replace(['m', 'h'], "s")),
        None => line.to_owned(),
    });
    lines.flat_map(|line| [line, "\n".to_owned()]).collect()
}

/// A dashboard of the chart.
pub fn dashboard(name: &str) -> anyhow::Result<Value> {
    let file = helm::chart().join("files/dashboards").join(name).with_extension("json");
    let text =
        std::fs::read_to_string(&file).with_context(|| format!("{} cannot be read", file.display()))?;
    Ok(serde_json::from_str(&text)?)
}

/// Title and query of each panel, with the dashboard variables replaced by the `chosen` values.
pub fn queries(dashboard: &Value, chosen: &[(&str, &str)]) -> Vec<(String, String)> {
    let panels = dashboard["panels"].as_array().into_iter().flatten();
    let targets = panels.flat_map(|panel| {
        let title = panel["title"].as_str().unwrap_or_default();
        let targets = panel["targets"].as_array().into_iter().flatten();
        targets.map(move |target| (title.to_owned(), target["expr"].as_str().unwrap_or_default().to_owned()))
    });
    let filled = targets.map(|(title, query)| {
        let query = query.replace("$__rate_interval", RATE_OVER);
        let query =
            chosen.iter().fold(query, |query, (name, value)| query.replace(&format!("${name}"), value));
        (title, query)
    });
    filled.collect()
}
