//! A `sorcha-bridge` process between a peer and a stand-in installation, and its command line.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::plain::{self, Answer, Connection};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::wait;

use crate::bridge::SOON;
use crate::bridge::installation::tenant::CLIENT_SECRET;
use crate::bridge::installation::{Installation, server};
use crate::bridge::process::Service;

/// 60 s by default.
const SEALED_WITHIN: Duration = Duration::from_secs(3);

/// As [`plain::ask`], with the bridge's client secret.
pub(crate) fn ask_with_secret(address: &str, path: &str) -> Option<(u16, String)> {
    let password = BASE64_STANDARD.encode(format!(":{CLIENT_SECRET}"));
    let headers = format!("connection: close\r\nauthorization: Basic {password}\r\n");
    let answer = Connection::open(address, SOON).ok()?.send("GET", path, &headers, &[]).ok()?;
    Some((answer.code, answer.body))
}

/// A bridge with its settings; dropping it kills the process.
pub(crate) struct Bridge {
    pub(crate) process: Service,
    pub(crate) program: PathBuf,
    /// The variables of the next start, without their prefix `SORCHA_BRIDGE_`.
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) http: String,
    /// The working directory, below which the bridge keeps its state by default.
    pub(crate) directory: PathBuf,
}

impl Bridge {
    /// A bridge that is not started, with shorter times than the defaults.
    pub(crate) fn prepare(log: &Path, peer_api: &str, installation: &Installation) -> Self {
        installation.validator.expect_repetitions_after(SEALED_WITHIN);
        let settings = [
            ("PEER_API", peer_api.to_owned()),
            ("LISTEN_HTTP", installation.bridge_http.clone()),
            ("LISTEN_GRPC", installation.bridge_grpc.clone()),
            ("SERVICES_REGISTER", installation.registers.server.url()),
            ("SERVICES_TENANT", installation.tenant.server.url()),
            ("SERVICES_VALIDATOR", installation.validator.server.url()),
            ("SERVICES_CLIENT_SECRET", CLIENT_SECRET.to_owned()),
            ("SERVICES_REDIS", installation.redis.client().address),
            ("SERVICES_SEALED_WITHIN", format!("{}ms", SEALED_WITHIN.as_millis())),
            ("HEARTBEAT", "1s".to_owned()),
        ];
        Self {
            process: Service::new(log),
            program: programs::directory().join("sorcha-bridge"),
            settings: settings.map(|(name, value)| (name.to_owned(), value)).into(),
            http: installation.bridge_http.clone(),
            directory: log.with_file_name("."),
        }
    }

    /// Sets a variable for the next start.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<String>) {
        self.settings.insert(name.to_owned(), value.into());
    }

    /// Kills the process if there is one, starts another, and waits until it answers.
    pub(crate) fn start(&mut self) -> anyhow::Result<()> {
        let mut command = programs::command_of(&std::path::absolute(&self.program)?);
        command
            .current_dir(&self.directory)
            .arg("run")
            .envs(self.settings.iter().map(|(name, value)| (format!("SORCHA_BRIDGE_{name}"), value)));
        self.process.spawn(&mut command)?;
        self.process.await_ready("the bridge answers", || plain::ask(&self.http, "/health")).map(drop)
    }

    /// A command for this bridge, without credentials.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = programs::command_of(&self.program);
        command.args(args).env("SORCHA_BRIDGE_ADDRESS", &self.http);
        command
    }

    /// A command with the bridge's own secret, as in its container.
    pub(crate) fn command_with_secret(&self, args: &[&str]) -> Command {
        let mut command = self.command(args);
        command.env("SORCHA_BRIDGE_SERVICES_CLIENT_SECRET", CLIENT_SECRET);
        command.env("SORCHA_BRIDGE_SERVICES_TENANT", &self.settings["SERVICES_TENANT"]);
        command
    }

    /// Runs a command with that secret, whatever the exit code.
    pub(crate) fn try_cli(&self, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.command_with_secret(args))
    }

    /// Runs a command that must succeed, confirms it if it looks like a mistake, and returns its standard
    /// output.
    pub(crate) fn cli(&self, args: &[&str]) -> anyhow::Result<String> {
        let output = programs::run_confirmed(&mut self.command_with_secret(args))?;
        Ok(output.ok().with_context(|| format!("sorcha-bridge {}", args.join(" ")))?.text())
    }

    /// Sends JSON, or no body for null, with a bearer token if there is one.
    pub(crate) fn send(
        &self,
        method: &str,
        path: &str,
        token: Option<&str>,
        body: &Value,
    ) -> anyhow::Result<Answer> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        server::send(&self.http, method, path, token, &body)
    }

    /// The JSON at a path; null unless the answer is 200.
    pub(crate) fn get(&self, path: &str) -> Value {
        let answer = ask_with_secret(&self.http, path).filter(|(code, _)| *code == 200);
        answer.and_then(|(_, body)| serde_json::from_str(&body).ok()).unwrap_or_default()
    }

    /// Waits until the JSON at a path is as wanted, and returns it. The error shows the last answer.
    pub(crate) fn await_answer(
        &self,
        path: &str,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<Value> {
        wait::until(&format!("{path} is as wanted"), SOON, || {
            Some(self.get(path)).filter(|it| !it.is_null() && is_wanted(it))
        })
        .with_context(|| format!("{}", self.get(path)))
    }

    /// A register as `status` lists it; null if it does not.
    pub(crate) fn register(&self, id: &str) -> Value {
        items(&self.get("/bridge/registers"))
            .iter()
            .find(|register| register["id"] == id)
            .cloned()
            .unwrap_or_default()
    }

    /// Waits until `status` lists a register as wanted, and returns it. The error shows its last state.
    pub(crate) fn await_register(
        &self,
        id: &str,
        wanted: &str,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<Value> {
        wait::until(wanted, SOON, || Some(self.register(id)).filter(&is_wanted))
            .with_context(|| format!("{}", self.register(id)))
    }

    pub(crate) fn await_state(&self, id: &str, state: &str) -> anyhow::Result<Value> {
        self.await_register(id, &format!("the state is {state}"), |register| register["state"] == state)
    }

    /// Waits for an error that contains these words.
    pub(crate) fn await_error(&self, id: &str, expected: &str) -> anyhow::Result<Value> {
        self.await_register(id, &format!("the error says '{expected}'"), |register| {
            text(&register["error"]).contains(expected)
        })
    }

    /// A submission as `status` lists it; null if it does not.
    pub(crate) fn submission(&self, id: &str, transaction: &str) -> Value {
        let register = self.register(id);
        items(&register["submissions"])
            .iter()
            .find(|it| it["transactionId"] == transaction)
            .cloned()
            .unwrap_or_default()
    }

    /// Waits until a submission has this state, and returns the reason for it.
    pub(crate) fn await_submission(
        &self,
        id: &str,
        transaction: &str,
        state: &str,
    ) -> anyhow::Result<String> {
        let found = wait::until(&format!("{transaction} is {state}"), SOON, || {
            Some(self.submission(id, transaction)).filter(|submission| submission["state"] == state)
        });
        Ok(text(&found.with_context(|| format!("{}", self.register(id)))?["reason"]).to_owned())
    }
}
