//! Recovers Acme's network on a spare machine, as after the loss of all machines (docs/operating/restore.md).
//! Unlike the peer of a drill, the spare peer can be asked what it holds.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;
use sorcha_e2e::client::SOON;
use sorcha_e2e::process::Process;
use sorcha_e2e::programs::ProgramOutput;

use super::terminal::Terminal;
use crate::world::TOKEN_FILE;

const API: &str = "127.0.0.1:7451";

/// The spare machine, with its files in a folder. Dropping it ends its peer.
pub(super) struct SpareMachine<'a> {
    terminal: Terminal<'a>,
    folder: &'a Path,
    peer: Option<Process>,
}

impl<'a> SpareMachine<'a> {
    pub(super) fn new(terminal: Terminal<'a>, folder: &'a Path) -> Self {
        Self { terminal, folder, peer: None }
    }

    /// Runs `recover` and `backup restore`, and returns the output of the last command that has run. It
    /// trusts only the further roots that the warnings of a drill name.
    pub(super) fn recover(&mut self, location: &str, drill_warnings: &str) -> Result<ProgramOutput> {
        let config = format!("--config={}", self.folder.join("peer.yaml").display());
        let state = format!("--state={}", self.state_directory().display());
        let code = format!("--code-file={}", self.terminal.world.recovery_code_file().display());
        let mut arguments = vec!["recover", location, &config, &state, &code];
        arguments.extend(["--advertise=127.0.0.1", "--no-start", "--force", "--yes"]);
        let roots = drill_warnings.split("--trust-root ").skip(1).filter_map(|rest| rest.lines().next());
        arguments.extend(roots.flat_map(|root| ["--trust-root", root]));
        let output = self.run(&arguments)?;
        if output.code != Some(0) {
            return Ok(output);
        }
        let peer = self.terminal.world.start_on_spare(&["run", &config])?;
        peer.await_ready("the spare peer answers", SOON, || {
            self.get("/v1/status").is_object().then_some(())
        })?;
        self.peer = Some(peer);
        let token = format!("--token-file={}", self.token_file().display());
        self.run(&["backup", "restore", location, "--api", API, &token, "-o", "json"])
    }

    /// The answer of the peer's API, or null if there is none.
    pub(super) fn get(&self, path: &str) -> Value {
        let Ok(token) = std::fs::read_to_string(self.token_file()) else { return Value::Null };
        self.terminal.world.get_on_spare(API, &token, path).unwrap_or_default()
    }

    fn token_file(&self) -> PathBuf {
        self.state_directory().join(TOKEN_FILE)
    }

    pub(super) fn state_directory(&self) -> PathBuf {
        self.folder.join("state")
    }

    fn run(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        let output = self.terminal.world.run_on_spare(arguments)?;
        self.terminal.record_command("spare", &format!("sorcha-peer {}", arguments.join(" ")), &output);
        Ok(output)
    }
}
