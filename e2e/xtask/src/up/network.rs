//! Starts, observes and stops a network for `cargo xtask up --check`. `sorcha-operator local` runs the peers
//! as processes of this machine; this module sees them only through the operator's files and the peers' REST
//! APIs.

use std::cell::RefCell;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::Signal;
use serde_json::Value;
use ureq::Agent;
use ureq::http::Request;

use super::{OPERATOR, PEER, operator_command};
use crate::processes;
use crate::shell::{output, retry};

/// Timeout for all peers to link after the start, and for every other wait for the network.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The operator's deadline for stopping its peers is 10 s each, all at once.
const STOP_MAX: Duration = Duration::from_secs(30);

/// Timeout for a request to a peer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// The polling interval, and so the precision of all measured times.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// One peer, as the operator lists it in `endpoints.json`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) pid: Option<i32>,
    /// `host:port` of its local API.
    pub(super) api: String,
}

impl Peer {
    pub(super) fn status(&self) -> Result<Value> {
        self.call("GET", "/v1/status", "")
    }

    pub(super) fn holds(&self, id: &str) -> bool {
        self.call("GET", &format!("/v1/transactions/{id}"), "").is_ok()
    }

    /// The JSON that the peer's REST API answers, or an error with its status code.
    pub(super) fn call(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let request = Request::builder().method(method).uri(format!("http://{}{path}", self.api));
        let request = request.header("content-type", "application/octet-stream").body(body)?;
        let settings = Agent::config_builder().proxy(None).http_status_as_error(false);
        let mut response = settings.timeout_global(Some(ANSWER_MAX)).build().new_agent().run(request)?;
        let text = response.body_mut().read_to_string()?;
        ensure!(response.status().is_success(), "HTTP {}: {}", response.status().as_u16(), text.trim());
        serde_json::from_str(&text).context("the answer is no JSON")
    }
}

/// A running operator; dropping it ends it and all its peers.
#[derive(Debug)]
pub(super) struct Network {
    operator: RefCell<Child>,
    started: Instant,
    programs: PathBuf,
    state: PathBuf,
    /// What the operator writes to standard error.
    errors: PathBuf,
}

impl Network {
    pub(super) fn start(programs: &Path, manifest: &Path, state: &Path, errors: &Path) -> Result<Self> {
        let started = Instant::now();
        let mut command = operator_command(programs, manifest, state);
        // As JSON, events go to standard output, and only problems to standard error.
        command.args(["--output", "json"]).stdin(Stdio::null()).stdout(Stdio::null());
        let operator = command.stderr(File::create(errors)?).spawn();
        let operator = RefCell::new(operator.with_context(|| format!("{OPERATOR} does not start"))?);
        let programs = programs.to_owned();
        let state = state.to_owned();
        let errors = errors.to_owned();
        Ok(Self { operator, started, programs, state, errors })
    }

    /// Polls `look` until it returns a value, for at most `WAIT_MAX`. Fails at once if the operator has ended
    /// or a peer cannot be started.
    pub(super) fn wait_for<T>(&self, description: &str, mut look: impl FnMut() -> Option<T>) -> Result<T> {
        let began = Instant::now();
        loop {
            if let Some(seen) = look() {
                return Ok(seen);
            }
            let errors = std::fs::read_to_string(&self.errors).unwrap_or_default();
            let has_ended = self.operator.borrow_mut().try_wait()?.is_some();
            if has_ended || errors.contains("keeps ending") || began.elapsed() > WAIT_MAX {
                bail!("not within {:.0?}: {description}. The operator wrote:\n{errors}", began.elapsed());
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    fn endpoints_file(&self) -> Result<PathBuf> {
        let networks = std::fs::read_dir(&self.state)?.flatten();
        let found = networks.map(|entry| entry.path().join("endpoints.json")).find(|file| file.is_file());
        found.with_context(|| format!("no endpoints.json below {}", self.state.display()))
    }

    /// All peers, by the operator's file.
    pub(super) fn peers(&self) -> Result<Vec<Peer>> {
        let file: Value = serde_json::from_slice(&std::fs::read(self.endpoints_file()?)?)?;
        let peers = file["peers"].as_array().context("endpoints.json lists no peers")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let peer = |peer: &Value| Peer {
            name: text(&peer["name"]),
            pid: peer["pid"].as_i64().and_then(|pid| pid.try_into().ok()),
            api: text(&peer["api"]),
        };
        Ok(peers.iter().map(peer).collect())
    }

    /// Waits until every peer says that it is linked to all others. Returns the time since the operator's
    /// start.
    pub(super) fn wait_until_linked(&self) -> Result<Duration> {
        self.wait_for("all peers are linked to one another", || {
            let peers = self.peers().ok()?;
            let is_linked = |peer: &Peer| {
                peer.status().is_ok_and(|status| status["peersLinked"] == peers.len() as u64 - 1)
            };
            peers.iter().all(is_linked).then(|| self.started.elapsed())
        })
    }

    /// Submits a text through the command line, as the README describes. Returns the transaction's id.
    pub(super) fn submit_by_cli(&self, peer: &Peer, text: &str) -> Result<String> {
        let mut submit = Command::new(self.programs.join(PEER));
        submit.arg("--endpoints").arg(self.endpoints_file()?);
        submit.args(["--peer", &peer.name, "submit", "--text", text, "--output", "json"]);
        let answer: Value = serde_json::from_str(&output(&mut submit)?).context("`submit` prints no JSON")?;
        Ok(answer["id"].as_str().context("`submit` prints no id")?.to_owned())
    }

    /// Stops the operator as Ctrl-C does; fails where a process is left.
    pub(super) fn stop(mut self) -> Result<()> {
        let operator = self.operator.get_mut();
        let family = processes::descendants(operator.id());
        processes::signal(operator.id().cast_signed(), Signal::INT);
        let status = retry(STOP_MAX, Duration::from_millis(10), || {
            operator.try_wait()?.context("the operator does not stop within 30 s")
        })?;
        let errors = std::fs::read_to_string(&self.errors).unwrap_or_default();
        ensure!(status.success(), "the operator ended with {status}. It wrote:\n{errors}");
        processes::wait_until_ended(&family, Duration::ZERO).context("the operator has ended")
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let operator = self.operator.get_mut();
        if !matches!(operator.try_wait(), Ok(Some(_))) {
            processes::kill_tree(operator);
        }
    }
}
