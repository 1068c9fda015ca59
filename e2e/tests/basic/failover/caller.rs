//! An application that uses the cursor `c` on either API, so that one test covers local cursors and cursors
//! that fail over.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use http::Method;
use serde_json::Value;
use sorcha_e2e::client::{id_of, items, text};
use sorcha_e2e::process::Process;
use sorcha_e2e::programs::ProgramOutput;
use sorcha_e2e::rest::Answer;
use sorcha_e2e::{plain, wait};

use crate::failover::group::{Group, STEP_MAX, ids};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Api {
    /// The local API of a single peer, with the application's token.
    Local,
    /// The ports for applications of three peers.
    Port,
}

/// The application with its running peers.
pub(crate) struct Caller {
    /// Before `group`, so that the processes end before their directories are deleted.
    pub(crate) running: Vec<Option<Process>>,
    pub(crate) group: Group,
    pub(crate) api: Api,
    /// The peer that has answered last.
    pub(crate) peer: usize,
    token: String,
}

impl Caller {
    pub(crate) fn start(api: Api) -> anyhow::Result<Self> {
        Self::start_in(Group::prepare()?, api)
    }

    pub(crate) fn start_in(group: Group, api: Api) -> anyhow::Result<Self> {
        let first = &group.peers[0];
        let token =
            std::fs::read_to_string(first.path().join("applications-secrets/app.token"))?.trim().to_owned();
        let running = if api == Api::Local {
            let path = first.path().display();
            std::fs::write(first.path().join("admin.token"), "admin")?;
            first.configure("")?;
            first.set_token_file(Some(&first.path().join("admin.token")))?;
            first.add_to_listen(&format!("applicationsFile: {path}/applications/applications.yaml"))?;
            vec![Some(first.start()?)]
        } else {
            group.start()?
        };
        Ok(Self { running, group, api, peer: 0, token })
    }

    pub(crate) fn stop_peer(&mut self, peer: usize) -> anyhow::Result<()> {
        self.running[peer].take().context("it runs")?.stop().map(drop)
    }

    /// Starts the peers that are stopped, and waits for their links.
    pub(crate) fn start_stopped_peers(&mut self) -> anyhow::Result<()> {
        for (process, peer) in self.running.iter_mut().zip(&self.group.peers) {
            if process.is_none() {
                *process = Some(peer.start()?);
            }
        }
        if self.api == Api::Local { Ok(()) } else { sorcha_e2e::peers::await_linked(&self.group.peers) }
    }

    /// One request to one peer.
    pub(crate) fn send(&self, peer: usize, method: &Method, path: &str) -> anyhow::Result<Answer> {
        if self.api == Api::Port {
            return self.group.client(peer)?.send(method, path, "text/plain", None);
        }
        let mut connection = plain::Connection::open(&self.group.peers[peer].api(), STEP_MAX)?;
        let answer = connection.send(
            method.as_str(),
            path,
            &format!("authorization: Bearer {}\r\n", self.token),
            &[],
        )?;
        Ok(Answer { code: answer.code, body: answer.json() })
    }

    /// Runs `sorcha-peer cursors VERB CURSOR ARGS` as the administrator of the peer that has answered last.
    pub(crate) fn administer(&self, verb: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        let peer = &self.group.peers[self.peer];
        let token_file = peer.path().join("admin.token").display().to_string();
        let mut words = match self.api {
            Api::Local => vec!["cursors", verb, "app:c", "--token-file", token_file.as_str()],
            Api::Port => vec!["cursors", verb, "app/c"],
        };
        words.extend_from_slice(args);
        peer.cli(&words)
    }

    /// Publishes one transaction to each of these registers at `p-0`, in order. Returns their ids once all
    /// running peers hold the last one.
    pub(crate) fn publish(&self, registers: &[&str]) -> anyhow::Result<Vec<String>> {
        let header = if self.api == Api::Local { "authorization: Bearer admin\r\n" } else { "" };
        let holders = self.running.iter().flatten().count() - 1;
        let mut connection = plain::Connection::open(&self.group.peers[0].api(), STEP_MAX)?;
        let mut published = Vec::new();
        for register in registers {
            let waits = holders > 0 && published.len() + 1 == registers.len();
            let ack = if waits { format!("&ack={holders}&wait=60s") } else { String::new() };
            let path = format!("/v1/transactions?register={register}{ack}");
            let answer = connection.send("POST", &path, header, b"an order")?;
            ensure!(answer.code == 201, "{answer:?}");
            published.push(id_of(&answer.json())?);
        }
        Ok(published)
    }

    /// Posts `/v1/cursors/c/ACTION` to the peer that serves the cursor. Waits while the consumers of an
    /// earlier filter still count.
    pub(crate) fn post(&mut self, action: &str) -> anyhow::Result<Value> {
        let mut last = String::new();
        let answer = wait::until(action, STEP_MAX, || {
            let answer = self.send(self.peer, &Method::POST, &format!("/v1/cursors/c/{action}"));
            last = format!("{answer:?}");
            match answer {
                Ok(Answer { code: 421, body }) => self.peer = self.group.redirect_target(&body)?,
                Ok(Answer { code: 409, body }) if body["field"] == "cursor" => {}
                Ok(Answer { code: 503, .. }) | Err(_) => self.peer = (self.peer + 1) % self.running.len(),
                Ok(answer) => return Some(answer),
            }
            None
        });
        let answer = answer.context(last)?;
        ensure!(answer.code == 200, "{action}: {answer:?}");
        Ok(answer.body)
    }

    /// Ends a batch. Without further parameters, that acknowledges all its events.
    pub(crate) fn finish(&mut self, batch: &Value, more: &str) -> anyhow::Result<()> {
        let answer = self.post(&format!("take?max=0&done={}&{more}", text(&batch["batch"])))?;
        ensure!(answer["acknowledged"] == true, "{answer}");
        Ok(())
    }

    /// Takes a batch of exactly `count` events. A smaller batch is returned without an attempt.
    pub(crate) fn take_exactly(&mut self, count: usize, query: &str) -> anyhow::Result<Value> {
        let mut attempt = || -> anyhow::Result<Option<Value>> {
            let batch = self.post(&format!("take?max={count}&wait=1s&lease=10m&{query}"))?;
            let taken = items(&batch["events"]).len();
            if (1..count).contains(&taken) {
                self.finish(&batch, "processed=0&failed=0")?;
            }
            Ok((taken == count).then_some(batch))
        };
        wait::until(&format!("a batch of {count} events"), STEP_MAX, || attempt().transpose())?
    }

    /// Acknowledges batches until `is_complete` is true of all batches so far and no further event comes.
    /// Returns the batches.
    pub(crate) fn process_until(
        &mut self,
        query: &str,
        is_complete: impl Fn(&[Value]) -> bool,
    ) -> anyhow::Result<Vec<Value>> {
        let mut batches = Vec::new();
        let mut step = || -> anyhow::Result<Option<()>> {
            let batch = self.post(&format!("take?wait=300ms&{query}"))?;
            let is_empty = batch["batch"] == "";
            if !is_empty {
                self.finish(&batch, "")?;
            }
            batches.push(batch);
            Ok((is_empty && is_complete(&batches)).then_some(()))
        };
        let ended =
            wait::until(&format!("a consumer with '{query}' is done"), STEP_MAX, || step().transpose());
        ended.with_context(|| {
            format!("{} events came; last batch: {:?}", events_of(&batches).count(), batches.last())
        })??;
        Ok(batches)
    }

    /// Acknowledges these transactions, and fails if any other event comes. Returns the batches.
    pub(crate) fn expect(&mut self, query: &str, wanted: &[String]) -> anyhow::Result<Vec<Value>> {
        let batches = self.process_until(query, |batches| events_of(batches).count() >= wanted.len())?;
        let received: Vec<String> = batches.iter().flat_map(ids).collect();
        let is_same = received.iter().collect::<BTreeSet<_>>() == wanted.iter().collect::<BTreeSet<_>>();
        ensure!(
            is_same && received.len() == wanted.len(),
            "with '{query}': {received:?} instead of {wanted:?}"
        );
        Ok(batches)
    }
}

pub(crate) fn events_of(batches: &[Value]) -> impl Iterator<Item = &Value> {
    batches.iter().flat_map(|batch| items(&batch["events"]))
}

/// Runs a test with a local cursor, and with a cursor that fails over.
pub(crate) fn on_both_apis(test: impl Fn(&mut Caller) -> anyhow::Result<()>) -> anyhow::Result<()> {
    for api in [Api::Local, Api::Port] {
        test(&mut Caller::start(api)?).with_context(|| format!("{api:?}"))?;
    }
    Ok(())
}
