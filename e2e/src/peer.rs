//! A standalone peer process, with certificates made by `sorcha-peer cert` as a user would make them.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;

use crate::lab::Host;
use crate::network;
use crate::ports::free_ports;
use crate::programs::{self, ProgramOutput};
use crate::wait;

/// A directory with a CA, a certificate and a configuration file for one peer.
pub struct Solo {
    directory: tempfile::TempDir,
    trust_domain: String,
    name: String,
    ports: [u16; 3],
    /// The lab host that it runs on, if any.
    machine: Option<Host>,
    /// The binary to run: the one under test, or an earlier version.
    program: PathBuf,
    /// Environment variables of its process.
    environment: Vec<(String, String)>,
}

impl Solo {
    /// Creates the files for peer `name` of the network `solo`, in the trust domain `solo.test`.
    pub fn prepare(name: &str) -> anyhow::Result<Self> {
        Self::prepare_in("solo.test", name)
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
            directory: tempfile::Builder::new().prefix("sorcha-solo-").tempdir()?,
            trust_domain: trust_domain.to_owned(),
            name: name.to_owned(),
            ports: free_ports()?,
            machine: None,
            program: programs::directory().join("sorcha-peer"),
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
        self.machine = Some(machine);
        self.configure("")?;
        Ok(self)
    }

    /// Runs the peer with another binary.
    #[must_use]
    pub fn by(mut self, program: &Path) -> Self {
        program.clone_into(&mut self.program);
        self
    }

    /// Sets the environment variables for later starts.
    pub fn set_environment(&mut self, variables: Vec<(String, String)>) {
        self.environment = variables;
    }

    /// The lab host that the peer runs on.
    pub fn machine(&self) -> anyhow::Result<&Host> {
        self.machine.as_ref().context("this peer runs on no machine of a lab")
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
        if self.machine.is_some() {
            return "[::]:7450".to_owned();
        }
        format!("127.0.0.1:{}", self.ports[0])
    }

    /// `listen.api`.
    pub fn api(&self) -> String {
        if self.machine.is_some() {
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
                .args(["cert", "issue", "--uri", &uri, "--ca"])
                .arg(self.path().join(ca))
                .arg("--out")
                .arg(self.path().join("tls"))
                .args(more),
        )?
        .ok()?;
        Ok(())
    }

    /// Writes the configuration file; `more` is appended verbatim.
    pub fn configure(&self, more: &str) -> anyhow::Result<()> {
        let path = self.path().display();
        let domain = &self.trust_domain;
        let name = &self.name;
        let [peer, api, admin] = [self.peer_address(), self.api(), self.admin()];
        let text = format!(
            "configVersion: 1\nnetworkId: solo\ntrustDomain: {domain}\nname: {name}\n\
             listen: {{peer: '{peer}', api: '{api}', admin: '{admin}'}}\n\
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

    /// Makes the peer read the files `admin.token` and `applications.yaml` in its directory, until the next
    /// [`Self::configure`].
    pub fn require_tokens(&self) -> anyhow::Result<()> {
        let path = self.path().display();
        self.add_to_listen(&format!(
            "tokenFile: {path}/admin.token, applicationsFile: {path}/applications.yaml"
        ))
    }

    /// Starts the peer; its log goes to `peer.log`.
    pub fn spawn(&self) -> anyhow::Result<Running> {
        let log = std::fs::File::options().create(true).append(true).open(self.log_file())?;
        let mut command = programs::command_of(&self.program);
        command.arg("run").arg("--config").arg(self.config_file());
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        if let Some(machine) = &self.machine {
            command = machine.run(&command);
        }
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Running { log: self.log_file(), child })
    }

    /// Starts the peer and waits until it answers.
    pub fn start(&self) -> anyhow::Result<Running> {
        let mut running = self.spawn()?;
        wait::until("the peer answers", Duration::from_secs(60), || {
            if let Ok(Some(status)) = running.child.try_wait() {
                return Some(Err(anyhow::anyhow!("it ended with {status}: {}", self.log())));
            }
            // This is much cheaper than the command, which starts a program.
            if self.machine.is_none() {
                TcpStream::connect(self.api()).ok()?;
            }
            self.cli(&["status", "-o", "json"]).ok().filter(|output| output.code == Some(0)).map(|_| Ok(()))
        })??;
        Ok(running)
    }

    /// Starts a peer that is expected to fail at startup, and returns its exit code and log.
    pub fn refused(&self) -> anyhow::Result<(Option<i32>, String)> {
        let mut running = self.spawn()?;
        let status = running.await_end()?;
        Ok((status.code(), self.log()))
    }

    fn log_file(&self) -> PathBuf {
        self.directory.path().join("peer.log")
    }

    /// The peer's whole log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Runs `sorcha-peer --api ... ARGS`.
    pub fn cli(&self, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(programs::command("sorcha-peer").args(["--api", &self.api()]).args(args))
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

/// A peer process; dropping it kills it.
pub struct Running {
    log: PathBuf,
    child: Child,
}

impl Running {
    /// Process id.
    pub fn pid(&self) -> i32 {
        self.child.id().cast_signed()
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(mut self) -> anyhow::Result<ExitStatus> {
        network::kill(self.pid(), Signal::TERM);
        self.await_end()
    }

    /// Waits for the process to exit.
    pub fn await_end(&mut self) -> anyhow::Result<ExitStatus> {
        wait::until("the peer ends", Duration::from_secs(20), || self.child.try_wait().ok().flatten())
            .with_context(|| std::fs::read_to_string(&self.log).unwrap_or_default())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
