//! Directories, certificates and processes of peers.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use sorcha_e2e::ports::free_port;
use sorcha_e2e::process::{Log, Process};
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};

use crate::client::{self, Client};

pub(crate) const DOMAIN: &str = "bench.example";
/// `networkId` of all peers.
const NETWORK: &str = "bench";
/// Directory of their certificate authority.
const AUTHORITY: &str = "ca";
/// The default bootstrap peers: the first ones.
const BOOTSTRAP: std::ops::Range<usize> = 0..3;
/// Timeout for a peer to start serving, even as one of a thousand on a busy machine.
const SERVES_WITHIN: Duration = Duration::from_secs(180);

/// The paths and the address that a benchmark uses.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub(crate) program: PathBuf,
    pub(crate) directory: PathBuf,
    /// Where peers listen.
    pub(crate) host: Ipv4Addr,
}

/// A network's peers on disk; none runs yet.
#[derive(Debug)]
pub(crate) struct Crowd {
    program: PathBuf,
    host: Ipv4Addr,
    directories: Vec<PathBuf>,
    ports: Vec<u16>,
    /// Admin port of the last peer.
    admin: u16,
}

impl Crowd {
    /// Writes certificates and configurations for this many peers.
    pub(crate) fn prepare(place: &Place, peers: usize) -> Result<Self> {
        Self::prepare_with(place, peers, |_| BOOTSTRAP.collect(), &json!({}))
    }

    /// Like `prepare`, with each peer's bootstrap peers from `bootstrap`, and with additional configuration
    /// sections.
    pub(crate) fn prepare_with(
        place: &Place,
        peers: usize,
        bootstrap: impl Fn(usize) -> Vec<usize>,
        sections: &Value,
    ) -> Result<Self> {
        let now = Timestamp::now();
        let authority = Authority::generate(DOMAIN, now, SignedDuration::from_hours(24))?;
        files::write_authority(&place.directory.join(AUTHORITY), &authority)?;
        let ports = (0..peers).map(|_| free_port(place.host)).collect::<Result<Vec<u16>>>()?;
        let admin = free_port(Ipv4Addr::LOCALHOST)?;
        let address = |peer: usize| format!("{}:{}", place.host, ports[peer]);
        let mut directories = Vec::new();
        for peer in 0..peers {
            // The last peer gets a known admin port, so that its dashboard can be opened.
            let admin = if peer == peers - 1 { admin } else { 0 };
            let name = format!("peer-{peer}");
            let directory = place.directory.join(&name);
            let uri = SpiffeId::new(DOMAIN, NETWORK, &name)?;
            let issued = authority.issue(&IssueRequest::new(uri, now))?;
            files::write_identity(&directory.join("tls"), &issued, authority.certificate_pem())?;
            let bootstrap: Vec<String> =
                bootstrap(peer).into_iter().filter(|peer| *peer < peers).map(address).collect();
            let mut config = json!({
                "configVersion": 1, "networkId": NETWORK, "trustDomain": DOMAIN, "name": name,
                "listen": {
                    "peer": address(peer), "api": format!("unix:{}", socket(&directory).display()),
                    "admin": format!("127.0.0.1:{admin}"), "tokenFile": "none",
                },
                "tls": { "directory": directory.join("tls") },
                "state": { "directory": state_of(&directory) },
                "log": { "level": "warn" },
                "bootstrap": { "addresses": bootstrap },
            });
            for (name, section) in sections.as_object().into_iter().flatten() {
                config[name] = section.clone();
            }
            std::fs::write(config_of(&directory), config.to_string())?;
            directories.push(directory);
        }
        Ok(Self { program: place.program.clone(), host: place.host, directories, ports, admin })
    }

    /// Rewrites the configurations so that the peers advertise and bootstrap from these addresses.
    pub(crate) fn move_to(&self, addresses: &[String]) -> Result<()> {
        self.reconfigure(0..self.directories.len(), |peer, config| {
            config["advertise"] = json!([addresses[peer]]);
            let others = addresses.iter().enumerate().filter(|(other, _)| *other != peer);
            config["bootstrap"]["addresses"] = others.map(|(_, address)| json!(address)).collect();
        })
    }

    /// Changes the configurations of these peers, for their next start.
    pub(crate) fn reconfigure(
        &self,
        peers: std::ops::Range<usize>,
        change: impl Fn(usize, &mut Value),
    ) -> Result<()> {
        for peer in peers {
            let file = config_of(&self.directories[peer]);
            let mut config: Value = serde_json::from_slice(&std::fs::read(&file)?)?;
            change(peer, &mut config);
            std::fs::write(file, config.to_string())?;
        }
        Ok(())
    }

    pub(crate) fn address(&self, peer: usize) -> String {
        format!("{}:{}", self.host, self.ports[peer])
    }

    /// The peers' names and ports, in the form that the network dashboard needs
    /// (`operator/local/examples/page_of_crowd.rs`).
    pub(crate) fn whereabouts(&self, place: &Place) -> Value {
        let name =
            |directory: &PathBuf| directory.file_name().map(|name| name.to_string_lossy().into_owned());
        let peers: Vec<Value> = self
            .directories
            .iter()
            .zip(&self.ports)
            .map(|(directory, port)| json!({ "name": name(directory), "port": port }))
            .collect();
        json!({
            "trustDomain": DOMAIN, "networkId": NETWORK, "authority": place.directory.join(AUTHORITY), "peers": peers,
            "admin": format!("127.0.0.1:{}", self.admin),
        })
    }

    pub(crate) fn directory(&self, peer: usize) -> PathBuf {
        self.directories[peer].clone()
    }

    /// Listens on a peer's port and never answers.
    pub(crate) fn mute(&self, peer: usize) -> Result<std::net::TcpListener> {
        Ok(std::net::TcpListener::bind((self.host, self.ports[peer]))?)
    }

    /// Runs one peer as the real program.
    pub(crate) fn start(&self, peer: usize) -> Result<Running> {
        ensure!(
            self.program.exists(),
            "{} is not there: build it with `cargo build --release`, or name it with --program",
            self.program.display()
        );
        let directory = &self.directories[peer];
        let mut command = Command::new(&self.program);
        command.arg("run").arg("--config").arg(config_of(directory));
        Ok(Running {
            process: Process::spawn_tied(&mut command, &Log::Inherited)?,
            socket: socket(directory),
        })
    }

    /// Runs some peers in one process.
    pub(crate) fn host(&self, peers: std::ops::Range<usize>) -> Result<Host> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("host").args(&self.directories[peers]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().context("a host of peers does not start")?;
        let stdin = child.stdin.take().context("piped")?;
        let stdout = child.stdout.take().context("piped")?;
        Ok(Host { child, stdin, stdout: BufReader::new(stdout) })
    }

    /// A client of a peer, once it serves.
    pub(crate) async fn client(&self, peer: usize) -> Result<Client> {
        client::connect(&socket(&self.directories[peer]), SERVES_WITHIN).await
    }
}

/// A peer of the real program; killed when dropped.
#[derive(Debug)]
pub(crate) struct Running {
    process: Process,
    socket: PathBuf,
}

impl Running {
    /// A client of it, once it serves.
    pub(crate) async fn client(&self) -> Result<Client> {
        client::connect(&self.socket, SERVES_WITHIN).await
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid().cast_unsigned()
    }

    /// Ends the peer with SIGKILL, and waits until it is gone.
    pub(crate) fn kill(&self) {
        self.process.kill();
    }

    /// Stops the peer gracefully.
    pub(crate) fn stop(self) -> Result<()> {
        self.process.close_input();
        ensure!(self.process.await_end_within(SERVES_WITHIN)?.success(), "the peer does not end well");
        Ok(())
    }
}

/// A process with many peers; killed when dropped.
#[derive(Debug)]
pub(crate) struct Host {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl Host {
    /// Sends the command `status` or `log` and returns the answer; see `host.rs`.
    pub(crate) fn ask(&mut self, request: &str) -> Result<Value> {
        writeln!(self.stdin, "{request}")?;
        let mut line = String::new();
        self.stdout.read_line(&mut line)?;
        serde_json::from_str(&line).with_context(|| format!("a host has ended: it answers '{}'", line.trim()))
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _gone = self.child.kill();
        let _status = self.child.wait();
    }
}

/// The configuration in a peer's directory.
pub(crate) fn config_of(directory: &Path) -> PathBuf {
    directory.join("peer.yaml")
}

/// The store in a peer's directory.
pub(crate) fn state_of(directory: &Path) -> PathBuf {
    directory.join("state")
}

/// The API's socket in a peer's directory.
pub(crate) fn socket(directory: &Path) -> PathBuf {
    directory.join("api")
}
