//! The commands `init`, which creates a network without an operator, and `join`, which enters one with an invitation. Both write the peer's
//! key, certificate, roster (the signed list of members) and configuration, and then start the peer, unless `--no-start` is given.

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use jiff::Timestamp;
use sorcha_cli::{Console, Failure};
use sorcha_config::ConfigFile;
use sorcha_pki::SpiffeId;
use sorcha_roster::{Invitation, RecoveryCode, Roster};

use super::{addresses, owner, write_config};
use crate::cli::config_file::{FILE_DEFAULT, host_name, proxy_of_environment};
use crate::members::{self, MemberFiles};

/// The service that the packages install.
const SERVICE: &str = "sorcha-peer.service";
/// Where packages and people put services.
const SERVICE_DIRECTORIES: [&str; 3] =
    ["/usr/lib/systemd/system", "/lib/systemd/system", "/etc/systemd/system"];

/// Shorter than the default, so that a disconnected member shows as away within 5 s. Networks without an operator have few links to ping.
const HEARTBEAT_INTERVAL: &str = "2s";

/// What a new peer consists of.
#[derive(Debug, Clone, Args)]
struct NewPeerArgs {
    /// Address at which other machines reach this one; can be repeated [default: found out]
    #[arg(long, value_name = "HOST:PORT", value_parser = addresses::parse)]
    advertise: Vec<String>,
    /// Configuration file to write
    #[arg(long, value_name = "FILE", default_value = FILE_DEFAULT)]
    config: PathBuf,
    /// Directory for transactions, keys and certificates
    #[arg(long, value_name = "DIR", default_value = "/var/lib/sorcha")]
    state: PathBuf,
    /// Write the files, but do not start the peer
    #[arg(long)]
    no_start: bool,
}

/// `init`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct InitArgs {
    /// Name of the network: lower-case letters, digits and hyphens
    network: String,
    /// Name of this peer [default: the host's name]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    peer: NewPeerArgs,
}

/// `join`.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct JoinArgs {
    /// The line that `sorcha-peer invite` printed on another peer, or - to read it from standard input
    invitation: String,
    #[command(flatten)]
    peer: NewPeerArgs,
}

impl NewPeerArgs {
    fn tls(&self) -> PathBuf {
        self.state.join("tls")
    }

    fn files(&self, uri: &SpiffeId) -> Result<MemberFiles, Failure> {
        if self.config.exists() {
            let config = self.config.display();
            return Err(Failure::Refused(format!(
                "{config} exists: this machine has a peer already. To replace it, stop it and move that file and {} away",
                self.state.display()
            )));
        }
        let state = std::path::absolute(&self.state)?;
        Ok(MemberFiles::new(&state, &state.join("tls"), uri.clone()))
    }

    /// Writes the configuration, and gives all files to the user that the peer runs as.
    fn write(&self, uri: &SpiffeId, bootstrap: &[String]) -> Result<(), Failure> {
        let path = |path: &Path| std::path::absolute(path).map(|path| path.display().to_string());
        let mut file = ConfigFile::default()
            .with("networkId", uri.network())
            .with("trustDomain", uri.trust_domain())
            .with("name", uri.peer())
            .with("nat.portMapping", true)
            .with("discovery.heartbeatInterval", HEARTBEAT_INTERVAL)
            .with("tls.directory", path(&self.tls())?)
            .with("state.directory", path(&self.state)?);
        if !self.advertise.is_empty() {
            file = file.with("advertise", self.advertise.clone());
        }
        if !bootstrap.is_empty() {
            file = file.with("bootstrap.addresses", bootstrap.to_vec());
        }
        owner::give_to_owner(&self.state)?;
        write_config(&self.config, &file)
    }

    /// Starts the systemd service that the packages install. Without that service, returns the configuration that this process has to run.
    fn start(&self, console: &mut Console<'_>) -> Result<Option<PathBuf>, Failure> {
        let has_service =
            SERVICE_DIRECTORIES.iter().any(|directory| Path::new(directory).join(SERVICE).exists());
        let config = self.config.display();
        if self.no_start {
            writeln!(console.out, "Start the peer: sorcha-peer run --config {config}")?;
            return Ok(None);
        }
        if !(has_service && sd_notify::booted().unwrap_or(false) && self.config == Path::new(FILE_DEFAULT)) {
            writeln!(
                console.out,
                "The peer runs until Ctrl-C. Start it again: sorcha-peer run --config {config}"
            )?;
            console.out.flush()?;
            owner::run_as_owner(&self.state, &self.config)?;
            return Ok(Some(self.config.clone()));
        }
        let started = Command::new("systemctl").args(["enable", "--now", "--quiet", SERVICE]).status();
        match started {
            Ok(status) if status.success() => {
                writeln!(console.out, "The peer runs, and starts with this machine.")?;
                Ok(None)
            }
            _ => Err(Failure::Failed(format!(
                "the service did not start: `systemctl status {SERVICE}` says why"
            ))),
        }
    }
}

/// A valid name made of the host's name, such as `berlin-pc` of `Berlin_PC.local`.
fn name_of_host() -> String {
    let host = host_name().unwrap_or_default().to_ascii_lowercase();
    let host = host.split('.').next().unwrap_or_default();
    let name: String =
        host.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '-' }).collect();
    name.trim_matches('-').to_owned()
}

/// Creates a network. Returns the configuration to run, if no service does.
pub(in crate::cli) async fn init(
    args: &InitArgs,
    console: &mut Console<'_>,
) -> Result<Option<PathBuf>, Failure> {
    let network = args.network.to_ascii_lowercase();
    let name = args.name.clone().unwrap_or_else(name_of_host).to_ascii_lowercase();
    let uri = SpiffeId::new(&network, &network, &name).map_err(Failure::usage)?;
    let files = args.peer.files(&uri)?;
    let now = Timestamp::now();
    let code =
        RecoveryCode::generate().ok_or_else(|| Failure::Failed("the system has no entropy".to_owned()))?;
    let network_key = code.network_key();
    let created = || {
        let issuer = files.create_issuer(now)?;
        let mut roster = Roster::new(network_key.public_key());
        roster.set_issuer(&network_key, (&name, issuer.root()), false, now)?;
        issuer.admit(&mut roster, &uri, &files.public_key()?, now)?;
        files.create_roster(&roster)?;
        files.write_tls(&roster, now)
    };
    created()?;
    args.peer.write(&uri, &[])?;

    let code = code.to_text();
    writeln!(console.out, "Created the network {network}, with this machine as {name}.\n")?;
    writeln!(console.out, "Recovery code: {}", *code)?;
    writeln!(
        console.out,
        "Write it down and keep it away from this machine. It is shown only now, and replaces a lost or stolen machine that issues certificates.\n"
    )?;
    addresses::report_reach(&args.peer.advertise, addresses::default_port(), console).await?;
    writeln!(console.out, "\nInvite another machine: sorcha-peer invite NAME")?;
    args.peer.start(console)
}

/// Joins a network. Returns the configuration to run, if no service does.
pub(in crate::cli) async fn join(
    args: &JoinArgs,
    console: &mut Console<'_>,
) -> Result<Option<PathBuf>, Failure> {
    let text = match args.invitation.as_str() {
        "-" => sorcha_text::read_text_input(Path::new("-")).map_err(Failure::usage)?,
        text => text.to_owned(),
    };
    let invitation: Invitation = text.parse().map_err(Failure::usage)?;
    let uri = &invitation.uri;
    let files = args.peer.files(uri)?;
    let proxy = proxy_of_environment(uri)?;
    let joining = members::join(&invitation, &files, proxy.as_ref());
    sorcha_cli::progress::shown("joining", joining).await.map_err(|error| match error {
        members::JoinNetworkError::Unreachable(_) => Failure::Unreachable(error.to_string()),
        members::JoinNetworkError::Refused(why) => Failure::Refused(why),
        members::JoinNetworkError::Members(error) => error.into(),
    })?;
    args.peer.write(uri, &invitation.addresses)?;
    writeln!(console.out, "This machine is {} in the network {}.", uri.peer(), uri.network())?;
    args.peer.start(console)
}
