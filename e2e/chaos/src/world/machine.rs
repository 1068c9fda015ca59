//! The machine of one peer: its program, settings and clock, and what an administrator can do there.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;
use sorcha_e2e::client::SOON;
use sorcha_e2e::clock::Clock;
use sorcha_e2e::lab::Host;
use sorcha_e2e::plain::{Answer, Connection};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::wait;

use super::commands::{self, peer_program};
use super::disk::{Disk, TOKEN_FILE};
use super::events::read_log_tail;
use super::layout::Layout;
use super::line::Line;
use super::supervised::SupervisedPeer;
use crate::cast::{Firm, IDEMPOTENCY_KEYS, Peer, RETENTION, Register};
use crate::journal::{Event, Impairment, Journal};

/// How long a request, or the start of a peer, may hold up the harness. It is the default timeout of the
/// product's commands.
const ANSWER_DEADLINE: Duration = Duration::from_secs(10);
/// Advised commands have `sudo` because they use the machine's configuration. This stand-in adds the peer's
/// file if they name none.
const SUDO: &str = r#"PATH="$PWD:$PATH"; sudo() { case "$*" in *" --config "*) "$@";; *) "$@" --config "$PWD/peer.yaml";; esac; }"#;
const READ_ERRORS_FILE: &str = "read-errors";
/// The copy of the peer's token that applications and commands use (docs/operating/upgrade.md).
const TOKEN_COPY: &str = "client.token";

/// A peer's machine, whether or not the peer has joined.
pub(crate) struct Machine {
    peer: Peer,
    layout: Layout,
    journal: Journal,
    /// How many mishaps and actions keep the peer down.
    stops: Mutex<usize>,
    pub(super) process: SupervisedPeer,
    pub(super) line: Line,
    pub(super) disk: Disk,
    pub(super) clock: Clock,
}

impl Machine {
    /// Creates a machine with an empty disk and the program under test. An archive gets no retention.
    pub(super) fn create(
        peer: Peer,
        host: Host,
        is_archive: bool,
        layout: &Layout,
        journal: &Journal,
    ) -> Result<Self> {
        let machine = Self {
            peer,
            layout: layout.clone(),
            journal: journal.clone(),
            stops: Mutex::new(0),
            process: SupervisedPeer { peer, layout: layout.clone() },
            line: Line::connect(peer, host)?,
            disk: Disk::mount(layout.machine(peer).join("state"))?,
            clock: Clock::with_library(&layout.library(), &layout.machine(peer))?,
        };
        machine.install(&peer_program())?;
        machine.write_environment(is_archive)?;
        Ok(machine)
    }

    /// Writes the variables of the launcher and the peer.
    fn write_environment(&self, is_archive: bool) -> Result<()> {
        let peer = self.peer;
        let firm = self.peer.firm();
        let mut variables = Vec::from(self.clock.variables());
        variables.extend([
            ("READ_ERRORS_FILE", self.file(READ_ERRORS_FILE).display().to_string()),
            ("EVENTS_FILE", self.layout.events().display().to_string()),
            ("GROUP_ID", self.line.group_id().to_string()),
        ]);
        if firm == Firm::Acme {
            let site = if Peer::SHOPS.contains(&peer) { peer.name() } else { "town" };
            variables.extend([
                ("SORCHA_SITE", site.to_owned()),
                ("SORCHA_ZONE", site.to_owned()),
                ("SORCHA_REGISTERS_OPEN", Register::Prices.full_name()),
                ("SORCHA_NAT_PORT_MAPPING", "false".to_owned()),
                ("SORCHA_RETENTION_IDEMPOTENCY_KEYS", format!("{}s", IDEMPOTENCY_KEYS.as_secs())),
            ]);
            if is_archive {
                self.journal.record(Event::Archive { peer: peer.to_string() });
            } else {
                variables.push(("SORCHA_RETENTION_AGE", format!("{}s", RETENTION.as_secs())));
            }
        }
        if firm.serving_peers().contains(&peer) {
            variables.extend([
                ("SORCHA_LISTEN_APPLICATIONS", format!("0.0.0.0:{}", self.line.applications_port())),
                (
                    "SORCHA_LISTEN_APPLICATIONS_DIRECTORY",
                    self.layout.applications(firm).display().to_string(),
                ),
            ]);
        }
        let lines: Vec<String> =
            variables.iter().map(|(name, value)| format!("export {name}='{value}'\n")).collect();
        Ok(fs::write(self.file("environment"), lines.concat())?)
    }

    pub(super) fn begin_read_errors(&self) -> Result<()> {
        Ok(fs::write(self.file(READ_ERRORS_FILE), "")?)
    }

    pub(super) fn end_read_errors(&self) -> Result<()> {
        Ok(fs::remove_file(self.file(READ_ERRORS_FILE))?)
    }

    /// Replaces the machine's `sorcha-peer`. A running peer keeps its program.
    pub(super) fn install(&self, program: &Path) -> Result<()> {
        let link = self.file("new-program");
        std::os::unix::fs::symlink(program, &link)?;
        Ok(fs::rename(link, self.layout.program(self.peer))?)
    }

    /// Creates the token by hand, as the upgrade from a release needs it.
    pub(super) fn create_token(&self) -> Result<()> {
        Ok(fs::write(self.state_directory().join(TOKEN_FILE), format!("token-of-{}\n", self.peer))?)
    }

    /// Waits until the peer has created its token, and gives the machine's programs a copy.
    pub(super) fn share_token(&self) -> Result<()> {
        let read = || fs::read(self.state_directory().join(TOKEN_FILE)).ok();
        let token = wait::until(&format!("{} has a token", self.peer), SOON, read)
            .with_context(|| read_log_tail(&self.layout, self.peer))?;
        let draft = self.file("new-token");
        fs::write(&draft, token)?;
        Ok(fs::rename(draft, self.file(TOKEN_COPY))?)
    }

    /// The peers of the bank have no token, because they run in local mode.
    fn find_token_file(&self) -> Option<PathBuf> {
        Some(self.file(TOKEN_COPY)).filter(|file| file.exists())
    }

    /// Ends the peer, and keeps it down until the matching call of [`Self::start`].
    pub(super) fn stop(&self, signal: Signal) -> Result<()> {
        let mut stops = self.stops.lock().unwrap_or_else(PoisonError::into_inner);
        *stops += 1;
        if *stops == 1 {
            self.record_impaired(Impairment::Down);
            self.process.stop(signal)?;
        }
        Ok(())
    }

    /// Does `work` while mishaps wait to stop the peer. Does nothing if the peer is stopped already.
    pub(crate) fn while_not_restarted(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let stops = self.stops.lock().unwrap_or_else(PoisonError::into_inner);
        if *stops == 0 { work() } else { Ok(()) }
    }

    /// Undoes one call of [`Self::stop`].
    pub(super) fn start(&self) -> Result<()> {
        let mut stops = self.stops.lock().unwrap_or_else(PoisonError::into_inner);
        *stops -= 1;
        if *stops == 0 {
            self.process.allow_start()?;
            // Another mishap may delay the start. The model judges a peer that stays away.
            let _late = wait::until("the peer answers", ANSWER_DEADLINE, || self.get("/v1/status").ok());
            self.record_recovered(Impairment::Down);
        }
        Ok(())
    }

    /// Waits until the peer answers, and has at least this many links.
    pub(super) fn await_links(&self, links: u64) -> Result<()> {
        let is_linked = |status: &Value| status["peersLinked"].as_u64().unwrap_or(0) >= links;
        wait::for_answer(&format!("the status of {}", self.peer), SOON, || self.get("/v1/status"), is_linked)
            .with_context(|| read_log_tail(&self.layout, self.peer))
            .map(drop)
    }

    pub(super) fn record_impaired(&self, impairment: Impairment) {
        self.journal.record(Event::Impaired { peer: self.peer.to_string(), impairment });
    }

    pub(super) fn record_recovered(&self, impairment: Impairment) {
        self.journal.record(Event::Recovered { peer: self.peer.to_string(), impairment });
    }

    pub(super) fn record_disk_replaced(&self, copied_ms: Option<u64>) {
        self.journal.record(Event::DiskReplaced { peer: self.peer.to_string(), copied_ms });
    }

    /// Shuts the peer down and starts it again, unless a mishap keeps it down.
    pub(crate) fn restart(&self) -> Result<()> {
        self.stop(Signal::TERM)?;
        self.start()
    }

    /// Installs the program under test, and restarts the peer.
    pub(crate) fn upgrade(&self) -> Result<()> {
        self.install(&peer_program())?;
        self.restart()
    }

    /// Whether the machine has the program of an earlier release.
    pub(crate) fn is_released(&self) -> bool {
        fs::read_link(self.layout.program(self.peer)).is_ok_and(|program| program != peer_program())
    }

    /// The id of the peer's process, if it has one.
    pub(crate) fn pid(&self) -> Option<i32> {
        self.process.pid()
    }

    /// Whether the peer has a process that is not frozen.
    pub(crate) fn is_running(&self) -> bool {
        self.process.is_running()
    }

    /// A command for an application that uses the local API. It has the true clock.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = commands::on_host(&self.line.host, program);
        command.env("SORCHA_API", self.api()).env("XDG_STATE_HOME", self.layout.machine(self.peer));
        command.envs(self.find_token_file().map(|file| ("SORCHA_TOKEN_FILE", file)));
        command
    }

    /// Runs `sorcha-peer` with these arguments. A command that hangs is killed, and has no exit code.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        programs::run(self.typed_command(self.layout.program(self.peer)).args(arguments))
    }

    /// As [`Self::run`], for a command that needs the peer's configuration file.
    pub(crate) fn manage(&self, arguments: &[&str]) -> Result<ProgramOutput> {
        let config = self.config_file().display().to_string();
        self.run(&[arguments, &["--config", config.as_str()]].concat())
    }

    /// Types an advised `sorcha-peer` command into a shell, and answers a prompt with the recovery code.
    pub(crate) fn type_line(&self, line: &str) -> Result<ProgramOutput> {
        ensure!(line.trim_start_matches("sudo ").starts_with("sorcha-peer "), "`{line}` is not our program");
        let mut shell = self.typed_command("sh");
        shell.arg("-c").arg(format!("{SUDO}\n{line}")).stdin(File::open(self.layout.recovery_code())?);
        programs::run(&mut shell)
    }

    fn typed_command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = commands::with_deadline(&self.line.host, program);
        command.current_dir(self.layout.machine(self.peer));
        command.envs(self.clock.variables()).env("SORCHA_API", self.api());
        command.env("XDG_STATE_HOME", self.layout.machine(self.peer));
        command.envs(self.find_token_file().map(|file| ("SORCHA_TOKEN_FILE", file)));
        command
    }

    /// Sends a request to the local API, with the machine's token. Fails if the peer does not answer in time.
    pub(crate) fn request(&self, method: &str, path: &str, body: &[u8]) -> Result<Answer> {
        let token = self.find_token_file().map(fs::read_to_string).transpose()?;
        self.request_with(token.as_deref(), method, path, body)
    }

    /// As [`Self::request`], with another token or with none.
    pub(crate) fn request_with(
        &self,
        token: Option<&str>,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<Answer> {
        let api = self.api();
        self.line.host.enter(|| {
            let mut connection = Connection::open(&api, ANSWER_DEADLINE)?;
            if let Some(token) = token {
                connection = connection.with_token(token);
            }
            connection.send(method, path, "connection: close\r\n", body)
        })?
    }

    /// The JSON that the local API answers. Fails for any status but 200.
    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        let answer = self.request("GET", path, &[])?;
        ensure!(answer.code == 200, "{} answers {path} with {answer:?}", self.peer);
        Ok(serde_json::from_str(&answer.body)?)
    }

    /// The address of the local API, on this machine.
    pub(crate) fn api(&self) -> String {
        format!("127.0.0.1:{}", self.line.api_port())
    }

    /// Where the peer's disk is mounted.
    pub(crate) fn state_directory(&self) -> PathBuf {
        self.disk.directory.clone()
    }

    /// The peer's `peer.yaml`, which is not on its disk.
    pub(crate) fn config_file(&self) -> PathBuf {
        self.layout.config(self.peer)
    }

    /// The output of all of the peer's processes.
    pub(crate) fn log_file(&self) -> PathBuf {
        self.layout.log(self.peer)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.layout.machine(self.peer).join(name)
    }
}

/// The machines of all peers, in the order of [`Peer::ALL`].
pub(super) struct Machines(pub(super) Vec<Machine>);

impl Machines {
    pub(super) fn get(&self, peer: Peer) -> &Machine {
        &self.0[peer as usize]
    }
}
