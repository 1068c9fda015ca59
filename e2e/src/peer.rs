//! The files of a standalone peer, with certificates made by `sorcha-peer cert` as a user would make them.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;

use crate::clock::Clock;
use crate::lab::Host;
use crate::peer_program::PeerProgram;
use crate::ports::free_ports;
use crate::process::{Log, Process};
use crate::programs::{self, ProgramOutput};

/// A directory with a CA, a certificate and a configuration file for one peer.
pub struct Solo {
    /// The process of [`Self::launch`]. It comes first, so that it ends before its directory is removed.
    process: Option<Process>,
    directory: tempfile::TempDir,
    trust_domain: String,
    name: String,
    ports: [u16; 3],
    program: PeerProgram,
    /// The program of its commands.
    commands: PathBuf,
    environment: Vec<(String, String)>,
}

impl Solo {
    /// Creates the files for peer `name` of the network `solo`, in the trust domain `solo.test`.
    pub fn prepare(name: &str) -> anyhow::Result<Self> {
        Self::prepare_in("solo.test", name)
    }

    /// As [`Self::prepare`], and starts the peer, which runs until this value is dropped.
    pub fn launch(name: &str) -> anyhow::Result<Self> {
        let mut solo = Self::prepare(name)?;
        solo.process = Some(solo.start()?);
        Ok(solo)
    }

    /// Creates the files for the first peer of an organisation in the network `solo`, with a new CA.
    pub fn prepare_in(trust_domain: &str, name: &str) -> anyhow::Result<Self> {
        let solo = Self::without_certificate(trust_domain, name)?;
        solo.create_ca("ca")?;
        solo.issue("ca", &["--days", "30"])?;
        Ok(solo)
    }

    /// Another peer of the same network, in a directory of its own, with a certificate of the same CA.
    pub fn beside(&self, name: &str) -> anyhow::Result<Self> {
        let other = Self::without_certificate(&self.trust_domain, name)?;
        // Joining an absolute path replaces the base, so this uses the first peer's CA.
        other.issue(self.path().join("ca").to_str().context("a UTF-8 path")?, &["--days", "30"])?;
        Ok(other)
    }

    fn without_certificate(trust_domain: &str, name: &str) -> anyhow::Result<Self> {
        let solo = Self {
            process: None,
            directory: tempfile::Builder::new().prefix("sorcha-solo-").tempdir()?,
            trust_domain: trust_domain.to_owned(),
            name: name.to_owned(),
            ports: free_ports()?,
            program: PeerProgram::current(),
            commands: PeerProgram::current().path,
            environment: Vec::new(),
        };
        solo.configure("")?;
        Ok(solo)
    }

    /// Adds the root of another organisation to this peer's `ca.crt`. `partner` is the peer that was prepared
    /// with that CA.
    pub fn trust(&self, partner: &Self) -> anyhow::Result<()> {
        let file = self.path().join("tls/ca.crt");
        let roots = [std::fs::read(&file)?, std::fs::read(partner.path().join("ca/ca.crt"))?];
        std::fs::write(file, roots.concat()).context("ca.crt cannot be written")
    }

    /// Moves the peer to a lab host, where it listens on all addresses. Its API uses a Unix socket, which the
    /// test can reach from outside the namespace.
    pub fn on(mut self, machine: Host) -> anyhow::Result<Self> {
        self.program.host = Some(machine);
        self.configure("")?;
        Ok(self)
    }

    /// Runs the peer with another binary, and its commands with today's.
    #[must_use]
    pub fn by(mut self, program: &Path) -> Self {
        program.clone_into(&mut self.program.path);
        self.commands = PeerProgram::current().path;
        self
    }

    /// Runs both the peer and its commands with another binary. Today's commands refuse a peer that is older
    /// than the latest release.
    #[must_use]
    pub fn wholly_by(self, program: &Path) -> Self {
        Self { commands: program.to_owned(), ..self.by(program) }
    }

    /// Runs the peer by another wall clock.
    #[must_use]
    pub fn with_clock(mut self, clock: &Clock) -> Self {
        self.program.clock = Some(clock.clone());
        self
    }

    /// The peer's wall clock, unless it has the true time.
    pub fn clock(&self) -> Option<&Clock> {
        self.program.clock.as_ref()
    }

    /// Sets the environment variables for later starts.
    pub fn set_environment(&mut self, variables: Vec<(String, String)>) {
        self.environment = variables;
    }

    /// The lab host that the peer runs on.
    pub fn machine(&self) -> anyhow::Result<&Host> {
        self.program.host.as_ref().context("this peer runs on no machine of a lab")
    }

    /// The test's directory.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// The identity in its certificate.
    pub fn uri(&self) -> String {
        format!("spiffe://{}/solo/{}", self.trust_domain, self.name)
    }

    /// `listen.peer`.
    pub fn peer_address(&self) -> String {
        if self.program.host.is_some() {
            return "[::]:7450".to_owned();
        }
        format!("127.0.0.1:{}", self.ports[0])
    }

    /// `listen.api`.
    pub fn api(&self) -> String {
        if self.program.host.is_some() {
            return format!("unix:{}/api.sock", self.path().display());
        }
        format!("127.0.0.1:{}", self.ports[1])
    }

    /// `listen.admin`.
    pub fn admin(&self) -> String {
        format!("127.0.0.1:{}", self.ports[2])
    }

    /// The state directory.
    pub fn state(&self) -> PathBuf {
        self.path().join("state")
    }

    /// The configuration file.
    pub fn config_file(&self) -> PathBuf {
        self.path().join("peer.yaml")
    }

    /// Makes a CA in a folder below the test's directory.
    pub fn create_ca(&self, folder: &str) -> anyhow::Result<()> {
        programs::run(
            programs::command("sorcha-peer")
                .args(["cert", "create-ca", "--trust-domain", &self.trust_domain, "--out"])
                .arg(self.path().join(folder)),
        )?
        .ok()?;
        Ok(())
    }

    /// Issues the peer's certificate from a CA folder, with more arguments.
    pub fn issue(&self, ca: &str, more: &[&str]) -> anyhow::Result<()> {
        let uri = self.uri();
        programs::run(
            programs::command("sorcha-peer")
                .args(["cert", "issue", "--yes", "--uri", &uri, "--ca"])
                .arg(self.path().join(ca))
                .arg("--out")
                .arg(self.path().join("tls"))
                .args(more),
        )?
        .ok()?;
        Ok(())
    }

    /// Writes the configuration file; `more` is appended verbatim. Callers need no token.
    pub fn configure(&self, more: &str) -> anyhow::Result<()> {
        let path = self.path().display();
        let domain = &self.trust_domain;
        let name = &self.name;
        let [peer, api, admin] = [self.peer_address(), self.api(), self.admin()];
        let text = format!(
            "configVersion: 1\nnetworkId: solo\ntrustDomain: {domain}\nname: {name}\n\
             listen: {{peer: '{peer}', api: '{api}', admin: '{admin}', tokenFile: none}}\n\
             tls: {{directory: {path}/tls}}\nstate: {{directory: {path}/state}}\n{more}"
        );
        std::fs::write(self.config_file(), text).context("the configuration file cannot be written")
    }

    /// Adds `KEY: VALUE, ...` to the section `listen` of the configuration file, until the next
    /// [`Self::configure`].
    pub fn add_to_listen(&self, keys: &str) -> anyhow::Result<()> {
        let text = std::fs::read_to_string(self.config_file())?;
        Ok(std::fs::write(self.config_file(), text.replace("listen: {", &format!("listen: {{{keys}, ")))?)
    }

    /// Sets `listen.tokenFile`, or leaves it at its default, until the next [`Self::configure`].
    pub fn set_token_file(&self, file: Option<&Path>) -> anyhow::Result<()> {
        let text = std::fs::read_to_string(self.config_file())?;
        let setting = file.map_or_default(|file| format!(", tokenFile: {}", file.display()));
        Ok(std::fs::write(self.config_file(), text.replace(", tokenFile: none", &setting))?)
    }

    /// Makes the peer read the files `admin.token` and `applications.yaml` in its directory, until the next
    /// [`Self::configure`].
    pub fn require_tokens(&self) -> anyhow::Result<()> {
        self.set_token_file(Some(&self.path().join("admin.token")))?;
        self.add_to_listen(&format!("applicationsFile: {}/applications.yaml", self.path().display()))
    }

    /// Starts the peer; its log goes to `peer.log`.
    pub fn spawn(&self) -> anyhow::Result<Process> {
        let mut command = self.program.command();
        command.arg("run").arg("--config").arg(self.config_file());
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        Process::spawn(&mut command, &Log::Combined(self.log_file()))
    }

    /// Starts the peer and waits until it answers.
    pub fn start(&self) -> anyhow::Result<Process> {
        let process = self.spawn()?;
        process.await_ready("the peer answers", Duration::from_secs(60), || {
            // This is much cheaper than the command, which starts a program.
            if self.program.host.is_none() {
                TcpStream::connect(self.api()).ok()?;
            }
            self.cli(&["status", "-o", "json"]).ok().filter(|output| output.code == Some(0))
        })?;
        Ok(process)
    }

    /// Starts a peer that is expected to fail at startup. Returns its exit code and the log of that start.
    pub fn refused(&self) -> anyhow::Result<(Option<i32>, String)> {
        let process = self.spawn()?;
        let status = process.await_end()?;
        Ok((status.code(), process.log()))
    }

    /// The file to which all of the peer's processes log.
    pub fn log_file(&self) -> PathBuf {
        self.directory.path().join("peer.log")
    }

    /// The peer's whole log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Runs `sorcha-peer --api ... ARGS`.
    pub fn cli(&self, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(programs::command_of(&self.commands).args(["--api", &self.api()]).args(args))
    }

    /// Its status, as its command line prints it in JSON.
    pub fn status(&self) -> anyhow::Result<serde_json::Value> {
        self.cli(&["status", "-o", "json"])?.ok()?.json()
    }

    /// Submits a text.
    pub fn submit(&self, text: &str) -> anyhow::Result<ProgramOutput> {
        self.cli(&["submit", "--text", text, "-o", "json"])
    }
}
