//! A machine of a network without an operator, on a host of a [`lab`](crate::lab), and the commands that
//! people type there.

use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;

use crate::lab::Host;
use crate::peer_program::PeerProgram;
use crate::process::{Log, Process};
use crate::programs::{self, ProgramOutput};
use crate::wait;

/// Nothing here takes longer on a machine that is not broken.
pub const SOON: Duration = Duration::from_secs(120);

/// A machine with a peer.
pub struct Office {
    pub name: String,
    /// Where it runs.
    pub host: Host,
    /// Holds `peer.yaml`, `state`, and the output in `out` and `err`.
    pub directory: tempfile::TempDir,
    /// The program of the peer and of typed commands. Both run on [`Self::host`].
    pub program: PeerProgram,
    pub environment: Vec<(&'static str, String)>,
    /// The peer, while it runs.
    pub peer: Option<Process>,
}

impl Office {
    /// Types a command that starts a peer, which then runs.
    pub fn start(name: &str, host: Host, arguments: &[&str]) -> anyhow::Result<Self> {
        Self::start_program(&PeerProgram::current(), name, host, arguments)
    }

    /// As [`Self::start`], with another program.
    pub fn start_program(
        program: &PeerProgram,
        name: &str,
        host: Host,
        arguments: &[&str],
    ) -> anyhow::Result<Self> {
        let mut office = Self::prepare(program, name, host)?;
        office.install(arguments)?;
        Ok(office)
    }

    /// A machine with an empty disk, for [`Self::install`].
    pub fn prepare(program: &PeerProgram, name: &str, host: Host) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-office-").tempdir()?;
        let name = name.to_owned();
        let program = program.clone();
        Ok(Self { name, host, directory, program, environment: Vec::new(), peer: None })
    }

    /// Stops the peer, empties the disk, and types `init` or `join`.
    pub fn install(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        self.stop()?;
        let config = self.path("peer.yaml");
        let state = self.path("state");
        programs::run(Command::new("rm").args(["-rf", &config, &state]))?.ok()?;
        self.run(&[arguments, &["--config", &config, "--state", &state]].concat())
    }

    /// Starts the peer again, after it has stopped it if it runs.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.run(&["run", "--config", &self.path("peer.yaml")])
    }

    /// Stops the peer, and replaces one folder of its directory with a copy of another: makes a backup, or
    /// restores one.
    pub fn copy(&mut self, from: &str, to: &str) -> anyhow::Result<()> {
        self.stop()?;
        programs::run(Command::new("rm").args(["-rf", &self.path(to)]))?.ok()?;
        programs::run(Command::new("cp").args(["-a", &self.path(from), &self.path(to)]))?.ok().map(drop)
    }

    /// Waits until this peer lists a member with this state.
    pub fn await_state(&self, name: &str, state: &str) -> anyhow::Result<()> {
        let has_state = || (self.state_of(name)? == state).then_some(());
        wait::until(&format!("{} lists {name} as {state}", self.name), SOON, has_state)
            .with_context(|| format!("{:?}\n{}", self.json("members"), self.output("err")))
    }

    /// Submits a transaction, with these further arguments. Returns its id.
    pub fn submit(&self, arguments: &[&str]) -> anyhow::Result<String> {
        Ok(self.cli(&[&["submit", "--text", "sale"], arguments].concat())?.ok()?.text().trim().to_owned())
    }

    /// Whether the peer serves a transaction.
    pub fn holds(&self, id: &str) -> bool {
        self.cli(&["get", id]).is_ok_and(|output| output.code == Some(0))
    }

    /// Waits until the peer serves a transaction.
    pub fn await_held(&self, id: &str) -> anyhow::Result<()> {
        wait::until(&format!("{} holds {id}", self.name), SOON, || self.holds(id).then_some(()))
            .with_context(|| self.output("err"))
    }

    /// The line that `invite` prints.
    pub fn invite(&self, name: &str) -> anyhow::Result<String> {
        Ok(self.confirm(&["invite", name])?.ok()?.text().trim().to_owned())
    }

    /// A file in its directory.
    pub fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// Stops the peer if it runs, starts it with these arguments, and waits until it answers.
    pub fn run(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        self.stop()?;
        let mut command = self.command(arguments);
        command.envs(self.environment.iter().cloned());
        let log = Log::Split { output: self.path("out").into(), errors: self.path("err").into() };
        let peer = Process::spawn(&mut command, &log)?;
        peer.await_ready(&format!("{} answers", self.name), SOON, || self.status())?;
        self.peer = Some(peer);
        Ok(())
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.program.clone().on(&self.host).command();
        command.args(arguments);
        // Commands find the token themselves only through /etc/sorcha/peer.yaml.
        command.envs(self.token_file().map(|file| ("SORCHA_TOKEN_FILE", file)));
        command
    }

    /// The admin token's file, once the peer has created it.
    pub(crate) fn token_file(&self) -> Option<String> {
        Some(self.path("state/admin.token")).filter(|file| std::path::Path::new(file).exists())
    }

    /// What the peer has written to `out` or `err`.
    pub fn output(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Stops the peer in order.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        if let Some(peer) = self.peer.take() {
            peer.stop_within(SOON)?;
        }
        Ok(())
    }

    /// A command that asks the running peer.
    pub fn cli(&self, arguments: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.command(arguments))
    }

    /// A command that reads the configuration.
    pub fn manage(&self, arguments: &[&str]) -> anyhow::Result<ProgramOutput> {
        self.cli(&[arguments, &["--config", &self.path("peer.yaml")]].concat())
    }

    /// As [`Self::manage`], for an administrator who confirms a command that looks like a mistake.
    pub fn confirm(&self, arguments: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run_confirmed(self.command(arguments).args(["--config", &self.path("peer.yaml")]))
    }

    /// The answer of a command without arguments.
    pub fn json(&self, command: &str) -> Option<Value> {
        self.cli(&[command, "-o", "json"]).ok()?.ok().ok()?.json().ok()
    }

    /// The answer of `status`.
    pub fn status(&self) -> Option<Value> {
        self.json("status")
    }

    /// How many peers it is linked to.
    pub fn links(&self) -> u64 {
        self.status().and_then(|status| status["peersLinked"].as_u64()).unwrap_or(0)
    }

    /// A member, as this peer lists it.
    pub fn member(&self, name: &str) -> Option<Value> {
        self.json("members")?["members"].as_array()?.iter().find(|member| member["name"] == name).cloned()
    }

    /// The state of a member, as this peer lists it.
    pub fn state_of(&self, name: &str) -> Option<String> {
        Some(self.member(name)?["state"].as_str()?.to_owned())
    }

    /// Invites a machine, which joins.
    pub fn admit(&self, name: &str, host: Host) -> anyhow::Result<Self> {
        Self::start_program(&self.program, name, host, &["join", &self.invite(name)?])
    }

    /// The recovery code that `init` has printed, in a file.
    pub fn recovery_code(&self) -> anyhow::Result<String> {
        let out = self.output("out");
        let code = out.lines().find_map(|line| line.strip_prefix("Recovery code: ")).context("a code")?;
        let path = self.path("code");
        std::fs::write(&path, code)?;
        Ok(path)
    }
}

impl Drop for Office {
    fn drop(&mut self) {
        let _ended = self.stop();
    }
}

/// Waits until each is linked to all others. Only then can the office that admitted them stop: a new member
/// learns its address from that office, some seconds after it has joined, and `members` shows it as connected
/// before.
pub fn await_mesh(offices: &[&Office]) -> anyhow::Result<()> {
    let is_linked = |office: &&Office| office.links() == offices.len() as u64 - 1;
    wait::until("all are linked", SOON, || offices.iter().all(is_linked).then_some(()))
        .with_context(|| offices.iter().map(|office| office.output("err")).collect::<String>())
}

/// Each submits a transaction, and all must get all of them.
pub fn await_everywhere(offices: &[&Office], text: &str) -> anyhow::Result<()> {
    let mut ids: Vec<String> = Vec::new();
    for from in offices {
        let submitted = from.cli(&["submit", "--text", &format!("{text} from {}", from.name)])?.ok()?;
        ids.push(submitted.text().trim().to_owned());
    }
    offices.iter().try_for_each(|office| ids.iter().try_for_each(|id| office.await_held(id)))
}
