//! The peers of one mishap, and the checks that all places agree on its problem.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::browser::Browser;
use sorcha_e2e::client::{SOON, await_log, get, items, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::{peers, plain, wait};

use super::shell::{ensure_says, run, try_run};

/// Timeout for a problem to appear or to end: its delay or a backoff, and as long again for a busy machine.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(150);
/// Each request makes the peer check itself, and dozens of mishaps wait at once.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The last lines of each log that a failure prints.
const LOG_LINES: usize = 30;

/// A problem that a peer has reported.
pub(super) struct Problem {
    code: &'static str,
    pub(super) step: String,
    pub(super) command: String,
}

/// Keeps the peers running after a failure, so that the report has their status.
pub(super) struct Scenario<'a> {
    browser: &'a Mutex<Browser>,
    /// By the address of the API. Dropped before the peers' directories.
    processes: BTreeMap<String, Process>,
    peers: Vec<Rc<Solo>>,
}

impl<'a> Scenario<'a> {
    pub(super) fn new(browser: &'a Mutex<Browser>) -> Self {
        Self { browser, processes: BTreeMap::new(), peers: Vec::new() }
    }

    pub(super) fn start(&mut self, peer: Solo) -> anyhow::Result<Rc<Solo>> {
        let peer = Rc::new(peer);
        self.peers.push(Rc::clone(&peer));
        self.restart(&peer)?;
        Ok(peer)
    }

    /// Starts new peers, and waits until each is linked to all others.
    pub(super) fn start_linked<const N: usize>(&mut self, new: [Solo; N]) -> anyhow::Result<[Rc<Solo>; N]> {
        let started = new.into_iter().map(|peer| self.start(peer)).collect::<anyhow::Result<Vec<_>>>()?;
        peers::await_linked(started.iter().map(|peer| &**peer))?;
        started.try_into().ok().context("each peer runs")
    }

    pub(super) fn stop(&mut self, peer: &Solo) -> anyhow::Result<()> {
        self.processes.remove(&peer.api()).map(Process::stop).transpose().map(drop)
    }

    /// Starts a peer, after stopping it if it runs.
    pub(super) fn restart(&mut self, peer: &Solo) -> anyhow::Result<()> {
        self.stop(peer)?;
        self.processes.insert(peer.api(), peer.start()?);
        Ok(())
    }

    /// Waits for a problem, and checks that `status --check`, the metric and the dashboard show it too.
    pub(super) fn await_problem(
        &self,
        peer: &Solo,
        code: &'static str,
        subject: &str,
    ) -> anyhow::Result<Problem> {
        let is_wanted = |problem: &Value| problem["code"] == code && problem["subject"] == subject;
        let list = await_list(peer, |problems| problems.iter().any(is_wanted))
            .with_context(|| format!("{code} of {subject} does not appear"))?;
        let found = list.into_iter().find(is_wanted).context("it is in the list")?;
        let [severity, step, command] = ["severity", "nextStep", "command"].map(|field| text(&found[field]));

        let check = try_run(peer, "sorcha-peer status --check")?;
        ensure!(check.code == Some(1), "the check exits with {:?}: {}", check.code, check.err);
        ensure_says(&check.text(), &format!("{severity:<7}  {code}"))?;
        ensure_says(&check.text(), format!("{step} {command}").trim())?;
        ensure_says(
            &read_metric(peer)?,
            &format!(r#"{{code="{code}",muted="false",severity="{severity}"}} 1"#),
        )?;
        let selector =
            format!("#problems [data-code={code}][data-severity={severity}][data-subject='{subject}']");
        let item = format!("document.querySelector({})", json!(selector));
        // The page selects its peer in the commands that are meant for that peer, and shows the text between
        // backticks as code.
        let program = format!("sorcha-peer --api {}", peer.api());
        let shown_command = match command.strip_prefix("sorcha-peer ") {
            Some(arguments) if code != "PeerAway" => format!("{program} {arguments}"),
            _ => command.to_owned(),
        };
        let shown_step = ["cursors", "members", "register"].iter().fold(step.to_owned(), |step, verb| {
            step.replace(&format!("`sorcha-peer {verb}"), &format!("`{program} {verb}"))
        });
        self.await_page(
            peer,
            &format!(
                "{}.every((part) => {item}?.textContent.includes(part))",
                json!([shown_step.replace('`', ""), shown_command])
            ),
        )?;
        // The test of a healthy network relies on these words.
        await_log(peer, "a problem has appeared")?;
        Ok(Problem { code, step: step.to_owned(), command: command.to_owned() })
    }

    /// Waits until the peer has no problem at all. The dashboard, which shows the whole network, must no
    /// longer have this one.
    pub(super) fn await_cure(&self, peer: &Solo, problem: &Problem) -> anyhow::Result<()> {
        let Problem { code, step, command } = problem;
        await_list(peer, <[Value]>::is_empty).with_context(|| format!("not cured by: {step} {command}"))?;
        run(peer, "sorcha-peer status --check")?;
        let series = read_metric(peer)?;
        ensure!(series.is_empty(), "the metric still has {series}");
        let has_list =
            "!/^$|Checking|at the moment/.test(document.getElementById('problems').textContent.trim())";
        self.await_page(
            peer,
            &format!("{has_list} && !document.querySelector('#problems [data-code={code}]')"),
        )
    }

    fn await_page(&self, peer: &Solo, expression: &str) -> anyhow::Result<()> {
        let browser = self.browser.lock().unwrap_or_else(PoisonError::into_inner);
        browser.open(&format!("http://{}/dashboard/", peer.admin()))?;
        browser.until(expression, SOON, expression)
    }

    /// The status of each peer, and the end of its log.
    pub(super) fn describe_peers(&self) -> String {
        let mut lines = Vec::new();
        for peer in &self.peers {
            let status = run(peer, "sorcha-peer status").unwrap_or_else(|error| format!("{error:#}"));
            lines.push(format!("---- {}\n{status}", peer.uri()));
            let log = peer.log();
            lines.extend(log.lines().skip(log.lines().count().saturating_sub(LOG_LINES)).map(str::to_owned));
        }
        lines.join("\n")
    }
}

/// Waits until the peer knows its problems, and they are as wanted.
fn await_list(peer: &Solo, is_wanted: impl Fn(&[Value]) -> bool) -> anyhow::Result<Vec<Value>> {
    let ask = || {
        std::thread::sleep(POLL_INTERVAL);
        get(peer, "/v1/problems")
    };
    let list = wait::for_answer("the list of problems", CHANGE_TIMEOUT, ask, |list| {
        !text(&list["health"]).is_empty() && is_wanted(items(&list["problems"]))
    })?;
    Ok(items(&list["problems"]).to_vec())
}

/// All series of the metric of problems.
fn read_metric(peer: &Solo) -> anyhow::Result<String> {
    let (code, metrics) = plain::ask(&peer.admin(), "/metrics").context("the admin port answers")?;
    ensure!(code == 200, "{metrics}");
    Ok(metrics.split_inclusive('\n').filter(|line| line.starts_with("sorcha_peer_problems{")).collect())
}
