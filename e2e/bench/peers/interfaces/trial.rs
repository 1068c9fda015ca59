//! What a case works with: the running peer, and the bodies.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use serde_json::json;
use sorcha_e2e::ports::free_port;
use sorcha_e2e::{plain, programs, wait};
use tokio::runtime::{Builder, Runtime};

use crate::client;
use crate::crowd::{Crowd, Place, Running};

/// The open register to which cases submit.
pub(super) const OPEN: &str = "orders";
pub(super) const PRIVATE: &str = "bench.example/wages";
/// No body has this text.
pub(super) const ABSENT: &str = "no-such-order";
/// The longest wait for the peer or for a program.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// The peer that is measured, with a link to a second one.
pub(super) struct Target {
    /// The address of its local API.
    pub(super) api: String,
    /// One thread, so that a client's calls wake no other thread.
    pub(super) runtime: Runtime,
    program: PathBuf,
    peers: [Running; 2],
}

impl Target {
    pub(super) fn start(place: &Place, crowd: &Crowd) -> Result<Self> {
        let api = format!("127.0.0.1:{}", free_port(Ipv4Addr::LOCALHOST)?);
        crowd.reconfigure(0..1, |_, config| config["listen"]["api"] = json!(api))?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let peers = [crowd.start(0)?, crowd.start(1)?];
        let target = Self { api, runtime, program: place.program.clone(), peers };
        target.await_idle()?;
        programs::run(&mut target.command(&["register", "create", PRIVATE, "--members", "peer-1"]))?.ok()?;
        target.create_open(OPEN)?;
        Ok(target)
    }

    pub(super) fn pid(&self) -> u32 {
        self.peers[0].pid()
    }

    /// A command of `sorcha-peer` that calls this peer.
    pub(super) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = programs::command_of(&self.program);
        command.args(["--api", &self.api]).args(arguments);
        command
    }

    /// A refusal shows at the first submission to the register.
    pub(super) fn create_open(&self, name: &str) -> Result<()> {
        let body = json!({ "name": name }).to_string();
        plain::request(&self.api, "POST", "/v1/open-registers", None, body.as_bytes(), PATIENCE).map(drop)
    }

    /// Waits until the second peer has all that earlier cases have submitted.
    pub(super) fn await_idle(&self) -> Result<()> {
        wait::until("the peer is linked, and its outbox is empty", PATIENCE, || {
            let status = plain::request(&self.api, "GET", "/v1/status", None, &[], PATIENCE).ok()?.json();
            (status["peersLinked"] == 1 && status["outbox"] == 0).then_some(())
        })
    }
}

/// Bodies of one size, each a line of JSON.
pub(super) struct Input {
    pub(super) bodies: Vec<Bytes>,
    /// Has a body in each line.
    pub(super) file: PathBuf,
    /// Holds these bodies and no others, once they are stored.
    pub(super) register: String,
    /// Of the transactions in `register`.
    pub(super) ids: Vec<Bytes>,
}

impl Input {
    pub(super) fn generate(
        directory: &Path,
        name: &str,
        seed: u64,
        bytes: usize,
        count: usize,
    ) -> Result<Self> {
        let digits = bytes - r#"{"order":""}"#.len();
        let generate = |number: u64| {
            let noise = hex::encode(client::body(seed.rotate_left(32) ^ number, digits / 2));
            Bytes::from(format!(r#"{{"order":"{noise}"}}"#))
        };
        let bodies: Vec<Bytes> = (0..count as u64).map(generate).collect();
        let register = format!("{name}-{bytes}");
        let file = directory.join(&register);
        std::fs::write(&file, bodies.join(&b'\n'))?;
        Ok(Self { bodies, file, register, ids: Vec::new() })
    }
}

/// One run of a case.
pub(super) struct Trial<'a> {
    pub(super) target: &'a Target,
    pub(super) input: &'a Input,
    /// Differs in each trial: the name of its cursor, its idempotency key or its file.
    pub(super) name: String,
}

impl Trial<'_> {
    /// Fails unless this is the number of the input's bodies.
    pub(super) fn check_count(&self, count: usize) -> Result<()> {
        ensure!(count == self.input.bodies.len(), "{count} of {} transactions", self.input.bodies.len());
        Ok(())
    }
}
