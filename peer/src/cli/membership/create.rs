//! The commands `init`, which creates a network without an operator, and `join`, which enters one with an
//! invitation. Both write the peer's key, certificate, roster and configuration, and then start the peer,
//! unless `--no-start` is given.

use std::path::{Path, PathBuf};

use clap::Args;
use jiff::Timestamp;
use sorcha_cli::confirm::{ConfirmArgs, Decision, Effect};
use sorcha_cli::{Console, Failure};
use sorcha_config::ConfigFile;
use sorcha_config::proxy::Proxy;
use sorcha_peer_node::members::{self, MemberFiles};
use sorcha_pki::SpiffeId;
use sorcha_roster::{Invitation, RecoveryCode, Roster};

use super::replacement::{NewIdentity, Replacement, Rollback};
use super::service::{STATE_DEFAULT, Service};
use super::{addresses, admin_log, environment, occupied_state, owner, public_files};
use crate::cli::config_file::{self, FILE_DEFAULT, host_name, proxy_of_environment};

/// Shorter than the default, so that a disconnected member shows as away within 5 s. Networks without an
/// operator have few links to ping.
const HEARTBEAT_INTERVAL: &str = "2s";

/// What a new peer consists of.
#[derive(Debug, Clone, Args)]
pub(super) struct NewPeerArgs {
    /// Address that other machines use to reach this peer; can be repeated [default: detected automatically]
    #[arg(long, value_name = "HOST:PORT", value_parser = addresses::parse)]
    pub(super) advertise: Vec<String>,
    /// Configuration file to write
    #[arg(long, value_name = "FILE", default_value = FILE_DEFAULT)]
    config: PathBuf,
    /// Directory for transactions, keys and certificates
    #[arg(long, value_name = "DIR", default_value = STATE_DEFAULT)]
    state: PathBuf,
    /// Write the files, but do not start the peer
    #[arg(long)]
    pub(super) no_start: bool,
    /// Replace the peer of this machine. If its name and its network stay the same, it keeps its transactions
    /// and settings. Otherwise, its files are moved aside
    #[arg(long)]
    replace: bool,
}

impl NewPeerArgs {
    /// The files of the membership in the state directory. They may not exist yet.
    pub(super) fn member_files(&self, uri: &SpiffeId) -> Result<MemberFiles, Failure> {
        let state = self.find_state()?;
        Ok(MemberFiles::new(&state, &state.join("tls"), uri.clone()))
    }

    /// The absolute path of the state directory. Without `--state`, a replacement uses that of the present
    /// peer.
    fn find_state(&self) -> Result<PathBuf, Failure> {
        let inherits = self.replace && self.state == Path::new(STATE_DEFAULT);
        let present = if inherits { config_file::peek(&self.config) } else { None };
        Ok(std::path::absolute(present.as_ref().map_or(&self.state, |config| &config.state.directory))?)
    }

    /// Fails if the machine has a peer that is not to be replaced. Changes nothing.
    fn plan_replacement(&self, new: NewIdentity<'_>) -> Result<Option<Replacement>, Failure> {
        let state = self.find_state()?;
        if self.replace {
            return Replacement::plan(&self.config, &state, &self.advertise, new).map(Some);
        }
        if self.config.exists() {
            return Err(Failure::Refused(format!(
                "{} exists: this machine has a peer already. To replace it, add --replace",
                self.config.display()
            )));
        }
        occupied_state::check_vacant(&state, new.uri).map(|()| None)
    }

    /// The warning about another peer that `--replace` displaces.
    pub(super) fn describe_loss(&self, new: NewIdentity<'_>) -> Result<Option<String>, Failure> {
        let replacement = if self.replace { self.plan_replacement(new)? } else { None };
        Ok(replacement.as_ref().and_then(Replacement::describe_loss))
    }

    /// Shows what `action` does to this machine, and asks before it displaces another peer.
    fn confirm(
        &self,
        flags: ConfirmArgs,
        new: NewIdentity<'_>,
        action: &str,
        console: &mut Console<'_>,
    ) -> Result<Decision, Failure> {
        match self.plan_replacement(new)? {
            Some(replacement) => flags.confirm(console, &replacement.describe(action)),
            None if flags.dry_run => flags.confirm(console, &Effect::new(action)),
            None => Ok(Decision::Proceed),
        }
    }
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct InitArgs {
    /// Name of the network: lower-case letters, digits and hyphens
    network: String,
    /// Name of this peer [default: the host name]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    peer: NewPeerArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct JoinArgs {
    /// Invitation that `sorcha-peer invite` printed on another peer, or - to read it from standard input
    invitation: String,
    #[command(flatten)]
    peer: NewPeerArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

/// A peer that `init`, `join` or `recover` is creating.
pub(super) struct NewPeer<'a> {
    args: &'a NewPeerArgs,
    /// Absolute.
    state: PathBuf,
    advertise: Vec<String>,
    proxy: Option<Proxy>,
    /// The service that can run it.
    service: Option<Service>,
    /// The configuration of the peer that this one replaces stays as it is.
    keeps_config: bool,
    rollback: Rollback,
    pub(super) files: MemberFiles,
}

impl<'a> NewPeer<'a> {
    /// Checks the machine and prepares the directories, before a network is created or an invitation is used
    /// up.
    fn prepare(
        args: &'a NewPeerArgs,
        new: NewIdentity<'_>,
        proxy: Option<Proxy>,
        console: &mut Console<'_>,
    ) -> Result<Self, Failure> {
        let state = args.find_state()?;
        let replacement = args.plan_replacement(new)?;
        let rollback = replacement.as_ref().map(Replacement::make_way).transpose()?.unwrap_or_default();
        public_files::create_parents(&args.config)?;
        public_files::create_parents(&state)?;
        let service = Service::of_config(&args.config);
        let obstacle = service.as_ref().map(|service| service.claim_state(&state)).transpose()?.flatten();
        match obstacle {
            Some(obstacle) if Service::can_start() && !args.no_start => {
                return Err(Failure::Failed(obstacle));
            }
            Some(obstacle) if Service::can_start() => writeln!(console.err, "Warning: {obstacle}.")?,
            _ => {}
        }
        let advertise = addresses::without_undialable(&args.advertise, console)?;
        let kept = replacement.and_then(|replacement| replacement.kept_config);
        let keeps_config = kept.is_some();
        let (tls, proxy) = match kept {
            Some(config) => (config.tls.directory, config.proxy),
            None => (state.join("tls"), proxy),
        };
        let files = MemberFiles::new(&state, &tls, new.uri.clone());
        Ok(Self { args, state, advertise, proxy, service, keeps_config, rollback, files })
    }

    /// Prepares the first machine of a network. The command dials no peer, so an invalid proxy does not stop
    /// it.
    pub(super) fn prepare_first(
        args: &'a NewPeerArgs,
        new: NewIdentity<'_>,
        console: &mut Console<'_>,
    ) -> Result<Self, Failure> {
        let proxy = proxy_of_environment(new.uri)
            .or_else(|failure| writeln!(console.err, "The proxy is ignored: {failure}").map(|()| None))?;
        Self::prepare(args, new, proxy, console)
    }

    /// Says whether other machines can reach this one.
    pub(super) async fn report_reach(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        addresses::report_reach(&self.advertise, addresses::default_port(), console).await
    }

    /// Gives all files to the user that the peer runs as, and writes the configuration. That comes last,
    /// because it marks the peer as complete.
    pub(super) fn write(
        &self,
        uri: &SpiffeId,
        bootstrap: &[String],
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        if self.keeps_config {
            for address in bootstrap.iter().rev() {
                self.files.add_address(address)?;
            }
            owner::give_to_owner(&self.state)?;
            return self.rollback.cancel(console);
        }
        let config: &Path = &self.args.config;
        let mut file = ConfigFile::default()
            .with("networkId", uri.network())
            .with("trustDomain", uri.trust_domain())
            .with("name", uri.peer())
            .with("nat.portMapping", true)
            .with("discovery.heartbeatInterval", HEARTBEAT_INTERVAL)
            .with("tls.directory", self.state.join("tls").display().to_string())
            .with("state.directory", self.state.display().to_string());
        if !self.advertise.is_empty() {
            file = file.with("advertise", self.advertise.clone());
        }
        if !bootstrap.is_empty() {
            file = file.with("bootstrap.addresses", bootstrap.to_vec());
        }
        if let Some(proxy) = &self.proxy {
            file = environment::save_proxy(proxy, file, &self.state)?;
            environment::report_proxy(proxy, config, console)?;
        }
        owner::give_to_owner(&self.state)?;
        if self.service.is_some() && rustix::process::geteuid().is_root() {
            Service::allow_state(&self.state)?;
        }
        let text = format!("# `sorcha-peer config reference` explains all settings.\n{}", file.to_yaml());
        public_files::write(config, &text)?;
        self.rollback.cancel(console)
    }

    /// Adds the command to the new peer's log of administrative actions.
    pub(super) fn record(&self, kind: &str, message: String, console: &mut Console<'_>) {
        admin_log::record(&self.state, kind, message, console);
    }

    /// Starts the systemd service that the packages install. Without that service, returns the configuration
    /// that this process has to run.
    pub(super) fn start(&self, console: &mut Console<'_>) -> Result<Option<PathBuf>, Failure> {
        let config = self.args.config.display();
        if self.args.no_start {
            writeln!(console.out, "Start the peer: sorcha-peer run --config {config}")?;
            return Ok(None);
        }
        if self.service.is_some() && Service::can_start() {
            environment::warn_of_variables(&self.args.config, console)?;
            return Service::start(console).map(|()| None);
        }
        writeln!(
            console.out,
            "The peer runs until Ctrl-C. Start it again: sorcha-peer run --config {config}"
        )?;
        console.out.flush()?;
        owner::run_as_owner(&self.state, &self.args.config)?;
        Ok(Some(self.args.config.clone()))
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
    let new = NewIdentity { uri: &uri, network_key: None };
    let action = format!("create the network {network}, with this machine as {name}");
    if args.peer.confirm(args.confirm, new, &action, console)?.is_dry_run() {
        return Ok(None);
    }
    let peer = NewPeer::prepare_first(&args.peer, new, console)?;
    let files = &peer.files;
    let now = Timestamp::now();
    let code =
        RecoveryCode::generate().ok_or_else(|| Failure::Failed("the system has no entropy".to_owned()))?;
    let network_key = code.network_key();
    if let Some(copy) = files.back_up_roster(now)? {
        writeln!(
            console.err,
            "Warning: {} belonged to a network already, whose members do not follow this new one. Their list is kept in {}.",
            peer.state.display(),
            copy.display()
        )?;
    }
    let created = || {
        let issuer = files.create_issuer(now)?;
        let mut roster = Roster::new(network_key.public_key());
        roster.set_issuer(&network_key, (&name, issuer.root()), false, now)?;
        issuer.admit(&mut roster, &uri, &files.public_key()?, now)?;
        files.create_roster(&roster)?;
        files.write_tls(&roster, now)
    };
    created()?;
    peer.write(&uri, &[], console)?;
    peer.record("network.created", format!("created the network {network} as {name}"), console);

    let code = code.to_text();
    writeln!(console.out, "Created the network {network}, with this machine as {name}.\n")?;
    writeln!(console.out, "Recovery code: {}", *code)?;
    writeln!(
        console.out,
        "Write it down and keep it away from this machine. It is shown only now, and replaces a lost or stolen machine that issues certificates.\n"
    )?;
    peer.report_reach(console).await?;
    writeln!(console.out, "\nInvite another machine: sorcha-peer invite NAME")?;
    peer.start(console)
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
    let proxy = proxy_of_environment(uri)?;
    let new = NewIdentity { uri, network_key: Some(&invitation.network_key) };
    let action = format!("join the network {} as {}", uri.network(), uri.peer());
    if args.peer.confirm(args.confirm, new, &action, console)?.is_dry_run() {
        return Ok(None);
    }
    let peer = NewPeer::prepare(&args.peer, new, proxy, console)?;
    let joining = members::join(&invitation, &peer.files, peer.proxy.as_ref(), addresses::default_listen());
    sorcha_cli::progress::shown("joining", joining).await.map_err(|error| match error {
        members::JoinNetworkError::Unreachable(_) => Failure::Unreachable(error.to_string()),
        members::JoinNetworkError::Refused(why) => Failure::Refused(why),
        members::JoinNetworkError::Members(error) => error.into(),
    })?;
    peer.write(uri, &invitation.addresses, console)?;
    peer.record("network.joined", format!("joined the network {} as {}", uri.network(), uri.peer()), console);
    writeln!(console.out, "This machine is {} in the network {}.", uri.peer(), uri.network())?;
    peer.start(console)
}
