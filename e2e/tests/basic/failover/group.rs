//! Peers that serve one application, set up with `sorcha-peer application init`, and a consumer that follows
//! their redirects.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::Value;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::rest::{Answer, Rest};
use sorcha_e2e::{peers, ports, programs, wait};

/// The deadline of each step, for a busy machine.
pub(crate) const STEP_MAX: Duration = Duration::from_secs(90);

/// The files of the peers `p-0`, `p-1` and `p-2`.
pub(crate) struct Group {
    pub(crate) peers: [Solo; 3],
    ports: [u16; 3],
}

impl Group {
    pub(crate) fn prepare() -> anyhow::Result<Self> {
        Self::prepare_serving(3)
    }

    /// Only the first `count` peers are serving peers.
    pub(crate) fn prepare_serving(count: usize) -> anyhow::Result<Self> {
        let peers = peers::network(["p-0", "p-1", "p-2"])?;
        let ports = ports::free_ports()?;
        let mut init = programs::command("sorcha-peer");
        init.args(["application", "init", "--read=*", "--write=*"]).arg(peers[0].path().join("applications"));
        for (index, port) in ports.iter().enumerate().take(count) {
            init.args(["--serving-peer", &format!("p-{index}=127.0.0.1:{port}")]);
        }
        programs::run(&mut init)?.ok()?;
        let group = Self { peers, ports };
        group.configure(true)?;
        Ok(group)
    }

    /// Lets `p-0` run another version.
    pub(crate) fn with_first_peer_by(self, program: &Path) -> Self {
        let [first, second, third] = self.peers;
        Self { peers: [first.by(program), second, third], ports: self.ports }
    }

    /// The peer that a response with status 421 names.
    pub(crate) fn redirect_target(&self, problem: &Value) -> Option<usize> {
        self.ports.iter().position(|port| problem["peer"] == format!("127.0.0.1:{port}"))
    }

    /// Writes the configurations, with or without the addresses of the other peers.
    pub(crate) fn configure(&self, finds_others: bool) -> anyhow::Result<()> {
        let directory = self.peers[0].path().join("applications");
        peers::configure_serving(&self.peers, &self.ports, &directory, finds_others)
    }

    /// Starts all peers, and waits for their links.
    pub(crate) fn start(&self) -> anyhow::Result<Vec<Option<Process>>> {
        Ok(peers::start_all(&self.peers)?.into_iter().map(Some).collect())
    }

    pub(crate) fn await_status(&self, what: &str, holds: impl Fn(&Value) -> bool) -> anyhow::Result<()> {
        wait::until(what, STEP_MAX, || {
            self.peers.iter().all(|peer| peer.status().is_ok_and(|it| holds(&it))).then_some(())
        })
    }

    /// The application's client for a peer.
    pub(crate) fn client(&self, peer: usize) -> anyhow::Result<Rest> {
        let read = |name: &str| {
            std::fs::read_to_string(self.peers[0].path().join("applications-secrets").join(name))
        };
        Rest::new(
            &format!("https://127.0.0.1:{}", self.ports[peer]),
            read("ca.crt")?.as_bytes(),
            read("app.token")?.trim(),
        )
    }

    pub(crate) fn post(&self, peer: usize, path: &str) -> anyhow::Result<Answer> {
        self.client(peer)?.send(&Method::POST, path, "text/plain", None)
    }

    /// The cursor `app/c` as the administrator of a peer sees it.
    pub(crate) fn cursor(&self, peer: usize) -> Option<Value> {
        self.peers[peer].cli(&["cursors", "show", "app/c", "-o", "json"]).ok()?.json().ok()
    }

    /// Waits until every peer says this of the cursor.
    pub(crate) fn await_cursor(&self, field: &str, value: u64) -> anyhow::Result<()> {
        let holds = |peer| self.cursor(peer).is_some_and(|cursor| cursor[field] == value);
        wait::until(&format!("{field} is {value} everywhere"), STEP_MAX, || (0..3).all(holds).then_some(()))
            .with_context(|| format!("{:?}", [0, 1, 2].map(|peer| self.cursor(peer))))
    }
}

/// A consumer of the cursor `c`.
pub(crate) struct Consumer<'a> {
    pub(crate) group: &'a Group,
    /// The peer that it asks.
    pub(crate) peer: usize,
}

impl Consumer<'_> {
    /// Takes a batch at whichever peer serves the cursor.
    pub(crate) fn take(&mut self, query: &str) -> anyhow::Result<Value> {
        wait::until("a peer serves the cursor", STEP_MAX, || {
            match self.group.post(self.peer, &format!("/v1/cursors/c/take?{query}")) {
                Ok(Answer { code: 421, body }) => self.peer = self.group.redirect_target(&body)?,
                Ok(Answer { code: 503, .. }) | Err(_) => self.peer = (self.peer + 1) % 3,
                Ok(answer) => return Some(answer),
            }
            None
        })
        .and_then(|answer| {
            (answer.code == 200).then(|| answer.body.clone()).with_context(|| format!("{answer:?}"))
        })
    }

    /// Acknowledges a batch, with further parameters.
    pub(crate) fn finish(&self, batch: &Value, more: &str) -> anyhow::Result<()> {
        let name = batch["batch"].as_str().context("a batch")?;
        let answer = self.group.post(self.peer, &format!("/v1/cursors/c/take?max=0&done={name}&{more}"))?;
        ensure!(answer.body["acknowledged"] == true, "{answer:?}");
        Ok(())
    }

    /// Processes batches until `count` transactions have come and no further one does. Returns their ids, and
    /// fails if one comes twice.
    pub(crate) fn process(&mut self, count: usize, query: &str) -> anyhow::Result<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        loop {
            let wait = if all.len() < count { "30s" } else { "500ms" };
            let batch = self.take(&format!("wait={wait}&{query}"))?;
            if batch["batch"] == "" {
                ensure!(all.len() == count, "{} instead of {count} transactions", all.len());
                return Ok(all);
            }
            for id in ids(&batch) {
                ensure!(all.insert(id), "a transaction has come twice");
            }
            self.finish(&batch, "")?;
        }
    }
}

/// The ids in a batch; the name of any other event.
pub(crate) fn ids(batch: &Value) -> Vec<String> {
    let name = |event: &Value| event["id"].as_str().map_or_else(|| event.to_string(), str::to_owned);
    batch["events"].as_array().into_iter().flatten().map(name).collect()
}
