//! Runs `sorcha-operator run` as a child process of a test, with the permissions that it has in a cluster.
//!
//! This module starts, observes and stops the process; the tests choose the permissions.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::chart::Start;
use crate::files::last_lines;
use crate::plain;
use crate::ports::{self, free_ports};
use crate::process::{Log, Process, memory_bytes};
use crate::programs;

/// Timeout for the operator to exit after SIGTERM.
const END: Duration = Duration::from_secs(20);

/// An operator's API server connection and settings.
#[derive(Debug, Clone)]
pub struct Setup {
    /// `https://...` of the server, or `http://...` of a proxy.
    pub url: String,
    /// The server's root certificate; unused with a proxy.
    pub root: PathBuf,
    /// Token of its service account.
    pub token: String,
    /// The operator's own namespace, which holds its Lease.
    pub namespace: String,
    pub pod: String,
    /// How the chart starts it.
    pub start: Start,
    pub log_level: String,
    /// The enrolment port on 127.0.0.1 that peers connect to. If another operator, such as the leader,
    /// already listens there, this one listens on a free port.
    pub enrolment: u16,
    /// Arguments appended to those of the chart.
    pub args: Vec<String>,
}

/// A running operator; dropping it kills it.
pub struct Operator {
    process: Process,
    /// Holds the kubeconfig and the log.
    _directory: tempfile::TempDir,
    port: u16,
    enrolment: u16,
}

impl Operator {
    /// Starts an operator without checking that it stays up.
    pub fn start(setup: &Setup) -> anyhow::Result<Self> {
        Self::start_command(programs::command("sorcha-operator"), setup)
    }

    /// Like [`Self::start`], with another program, such as a released operator.
    pub fn start_command(mut command: Command, setup: &Setup) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-operator-").tempdir()?;
        let kubeconfig = directory.path().join("kubeconfig");
        std::fs::write(&kubeconfig, setup.kubeconfig())?;
        let [port, free, _] = free_ports()?;
        let is_free = ports::is_free(Ipv4Addr::LOCALHOST, setup.enrolment);
        let enrolment = if is_free { setup.enrolment } else { free };
        let at = |port: u16| format!("127.0.0.1:{port}");
        command
            .args(&setup.start.args)
            .args(["--metrics-address", &format!("127.0.0.1:{port}"), "--log-format", "text"])
            .args(["--enrolment-address", &at(enrolment), "--enrolment-server", &at(setup.enrolment)])
            .args(["--log-level", &setup.log_level])
            .args(&setup.args)
            .envs(setup.start.environment.iter().map(|(name, value)| (name, value)))
            .envs(setup.start.pod_name.iter().map(|name| (name, &setup.pod)))
            .env("KUBECONFIG", &kubeconfig);
        let process = Process::spawn(&mut command, &Log::Combined(directory.path().join("operator.log")))?;
        Ok(Self { process, _directory: directory, port, enrolment })
    }

    /// Process id.
    pub fn pid(&self) -> i32 {
        self.process.pid()
    }

    /// The operator's whole log.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// The last 30 lines of the log.
    pub fn log_tail(&self) -> String {
        last_lines(&self.log(), 30)
    }

    /// Address of its metrics and health.
    pub fn admin(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The port of 127.0.0.1 at which peers get certificates.
    pub fn enrolment(&self) -> u16 {
        self.enrolment
    }

    /// Sends a GET to the admin port and returns status and body; `None` if there is no response.
    pub fn ask(&self, path: &str) -> Option<(u16, String)> {
        plain::ask(&self.admin(), path)
    }

    /// The exit status, if the process has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.process.exit_status()
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Sends SIGTERM, as a kubelet does, and waits for the exit.
    pub fn stop(self) -> anyhow::Result<ExitStatus> {
        self.process.stop_within(END)
    }

    /// Current and peak resident memory, in bytes.
    pub fn resident_bytes(&self) -> Option<(u64, u64)> {
        memory_bytes(self.pid(), "VmRSS").ok().zip(memory_bytes(self.pid(), "VmHWM").ok())
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        if std::thread::panicking() || std::env::var_os("SORCHA_E2E_LOGS").is_some() {
            use std::io::Write as _;
            drop(writeln!(std::io::stderr(), "operator {}:\n{}", self.pid(), self.log_tail()));
        }
    }
}

impl Setup {
    fn kubeconfig(&self) -> String {
        let mut cluster = json!({ "server": self.url });
        if self.url.starts_with("https:") {
            cluster["certificate-authority"] = json!(self.root);
        }
        json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "operator",
            "contexts": [{"name": "operator", "context": {
                "cluster": "server", "user": "operator", "namespace": self.namespace,
            }}],
            "clusters": [{"name": "server", "cluster": cluster}],
            "users": [{"name": "operator", "user": {"token": self.token}}],
        })
        .to_string()
    }
}
