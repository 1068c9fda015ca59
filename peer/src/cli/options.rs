//! The options that all commands accept, and how they select a peer.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, Args, Command};
use sorcha_cli::escape::shell_word;
use sorcha_cli::text::duration;
use sorcha_cli::{Failure, Format};
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_client::{Client, PeerConnector};
use sorcha_config::{API_DEFAULT, Config};
use sorcha_consume::ConsumeOptions;
use sorcha_text::api_address::ApiAddress;
use sorcha_text::environment::read_variable;

use super::config_file::readable_token_file;
use super::local_network::{self, LocalNetwork, LocalPeer};
use super::own_peer;

/// Heading of the options for commands that call a running peer.
const PEER_OPTIONS: &str = "Which running peer to call";

/// The options that all commands accept.
#[derive(Debug, Clone, Args)]
pub(super) struct GlobalOptions {
    /// Peer to connect to in local mode, where `sorcha-operator local` runs a network on this machine. Give
    /// the peer's full name or a suffix, such as peers-2 or 2
    #[arg(long, global = true, value_name = "NAME", help_heading = PEER_OPTIONS)]
    pub(super) peer: Option<String>,
    /// The endpoints.json file in which local mode lists the peers for --peer. You can also give the
    /// directory that contains the file [default: search ./target/sorcha and $XDG_STATE_HOME/sorcha, usually
    /// ~/.local/state/sorcha] [env: SORCHA_ENDPOINTS]
    #[arg(long, global = true, value_name = "FILE", help_heading = PEER_OPTIONS)]
    pub(super) endpoints: Option<PathBuf>,
    /// Address of the peer's local API, as HOST:PORT or unix:/path. Ignored with --peer [default:
    /// 127.0.0.1:7451] [env: SORCHA_API]
    #[arg(long, global = true, value_name = "ADDR", help_heading = PEER_OPTIONS)]
    pub(super) api: Option<String>,
    /// File that contains an application's token or the peer's admin token [default: that of this machine's
    /// own peer, which root and the group sorcha can read] [env: SORCHA_TOKEN_FILE]
    #[arg(long, global = true, value_name = "FILE", help_heading = PEER_OPTIONS)]
    token_file: Option<PathBuf>,
    /// How long to wait for a response, such as 10s or 500ms. For `tail` and `wait`, this limits the total
    /// running time. For `consume`, it limits one run of the command or one post [default: 10s, no limit for
    /// `tail` and `wait`, 1h for `consume`]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration, help_heading = PEER_OPTIONS)]
    pub(super) timeout: Option<Duration>,
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table)]
    pub(super) output: Format,
    /// The options that select and authorize the peer, as they were typed: without those from the
    /// environment.
    #[arg(skip)]
    typed: Vec<(&'static str, String)>,
}

/// Lets the parser leave the options that select a peer out of the help of some commands. These commands
/// still accept the options with a warning, because scripts pass the same options to every command.
pub(super) trait HidePeerOptions {
    /// Each path has the names of a command, such as `["backup", "key"]`.
    #[must_use]
    fn hide_peer_options_in(self, paths: &[&[&str]]) -> Self;
}

impl HidePeerOptions for Command {
    fn hide_peer_options_in(self, paths: &[&[&str]]) -> Self {
        let options = self.get_arguments().filter(|arg| arg.get_help_heading() == Some(PEER_OPTIONS));
        let hidden: Vec<Arg> = options.map(|arg| arg.clone().hide(true)).collect();
        paths.iter().fold(self, |program, path| add_options(program, path, &hidden))
    }
}

/// clap passes a global option down only to the commands that have no option of that name.
fn add_options(command: Command, path: &[&str], options: &[Arg]) -> Command {
    let Some((name, rest)) = path.split_first() else { return command.args(options) };
    command.mut_subcommands(
        |child| {
            if child.get_name() == *name { add_options(child, rest, options) } else { child }
        },
    )
}

impl GlobalOptions {
    /// Takes missing options from the environment. Not clap's `env`: that would show these options in the
    /// usage line of every error, and refuse an empty variable.
    pub(super) fn or_environment(mut self) -> Self {
        let text = |path: &PathBuf| path.display().to_string();
        let flags = [
            ("--endpoints", self.endpoints.as_ref().map(text)),
            ("--peer", self.peer.clone()),
            ("--api", self.api.clone()),
            ("--token-file", self.token_file.as_ref().map(text)),
        ];
        self.typed = flags.into_iter().filter_map(|(flag, value)| Some((flag, value?))).collect();
        self.endpoints = self.endpoints.or_else(|| read_variable("SORCHA_ENDPOINTS").map(PathBuf::from));
        self.token_file = self.token_file.or_else(|| read_variable("SORCHA_TOKEN_FILE").map(PathBuf::from));
        self.api = self.api.or_else(|| read_variable("SORCHA_API"));
        self
    }

    /// The options that an advised command needs to reach the same peer.
    pub(super) fn typed(&self) -> &[(&'static str, String)] {
        &self.typed
    }

    /// Whether an option such as `--api` is on the command line.
    pub(super) fn is_typed(&self, flag: &str) -> bool {
        self.typed.iter().any(|(typed, _)| *typed == flag)
    }

    /// Whether the selected peer belongs to the local network.
    pub(super) fn is_in_local_network(&self) -> bool {
        let (Ok(address), Ok(network)) = (self.api_address(), self.local_network()) else { return false };
        network.peers.iter().any(|peer| own_peer::reaches(&address.to_string(), &peer.api))
    }

    /// Whether these options stand for a network of local mode, whose peers `--all` can call one by one.
    pub(super) fn selects_local_network(&self) -> bool {
        if self.is_typed("--api") {
            return self.is_in_local_network();
        }
        self.peer.is_some() || local_network::has_network(self.endpoints.as_deref())
    }

    /// The peer of a local network that `--peer` names.
    pub(super) fn local_peer(&self) -> Result<LocalPeer, Failure> {
        local_network::find_peer(self.peer.as_deref().unwrap_or_default(), self.endpoints.as_deref())
    }

    /// The local network that `--endpoints` or `--peer` selects, or the only one.
    pub(super) fn local_network(&self) -> Result<LocalNetwork, Failure> {
        local_network::find_network(self.peer.as_deref(), self.endpoints.as_deref())
    }

    /// The name of each peer of the local network, with the options that select it.
    pub(super) fn for_each_peer(&self) -> Result<Vec<(String, Self)>, Failure> {
        let peers = self.local_network()?.peers.into_iter();
        Ok(peers.map(|peer| (peer.name.clone(), self.with_peer(peer.name))).collect())
    }

    /// These options, for another peer of the local network.
    pub(super) fn with_peer(&self, name: String) -> Self {
        let mut typed = self.typed.clone();
        typed.retain(|(flag, _)| !matches!(*flag, "--peer" | "--api"));
        typed.push(("--peer", name.clone()));
        Self { peer: Some(name), api: None, typed, ..self.clone() }
    }

    /// These options, for the peer with this configuration.
    pub(super) fn with_config(&self, config: &Config) -> Self {
        let mut options = self.clone();
        let api = config.listen.api.to_string();
        options.typed.push(("--api", api.clone()));
        options.api = Some(api);
        if let (None, Some(file)) = (&self.token_file, readable_token_file(config)) {
            options.typed.push(("--token-file", file.display().to_string()));
            options.token_file = Some(file);
        }
        options
    }

    /// The options of `consume`, which can also use the port for applications.
    pub(super) fn for_consumer(&self) -> Result<ConsumeOptions, Failure> {
        let api = self.api_text()?;
        let has_token = read_variable("SORCHA_TOKEN").is_some();
        let token_file = if has_token { self.token_file.clone() } else { self.token_file_for(&api) };
        Ok(ConsumeOptions { api, token_file, timeout: self.timeout })
    }

    /// The file with the token for the local API or the admin port at this address.
    pub(super) fn token_file_for(&self, address: &str) -> Option<PathBuf> {
        self.token_file.clone().or_else(|| own_peer::find_token_file(address))
    }

    /// Replaces `localhost` in an address that gets the own peer's token. That name can resolve to ::1, where
    /// any account of the machine can listen.
    pub(super) fn pin_localhost(&self, address: &str) -> String {
        let is_own = address.contains("localhost:")
            && self.token_file.is_none()
            && own_peer::find_token_file(address).is_some();
        if is_own { address.replace("localhost:", "127.0.0.1:") } else { address.to_owned() }
    }

    fn api_text(&self) -> Result<String, Failure> {
        match self.peer {
            Some(_) => Ok(self.local_peer()?.api),
            None => Ok(self.pin_localhost(self.api.as_deref().unwrap_or(API_DEFAULT))),
        }
    }

    /// The address of the selected peer's local API.
    pub(super) fn api_address(&self) -> Result<ApiAddress, Failure> {
        let address = self.api_text()?;
        address.parse().map_err(|error| {
            if !address.starts_with("https://") {
                return Failure::usage(error);
            }
            Failure::Usage(format!(
                "{error}. Commands use the local API, not the port for applications: unset SORCHA_API and SORCHA_TOKEN_FILE if they are an \
                 application's"
            ))
        })
    }
}

impl PeerConnector for GlobalOptions {
    fn options(&self) -> String {
        let words = self.typed.iter().map(|(flag, value)| format!(" {flag} {}", shell_word(value)));
        words.collect::<Vec<_>>().concat()
    }

    fn output(&self) -> Format {
        self.output
    }

    fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    async fn connect(&self) -> Result<Client, Failure> {
        let timeout = self.timeout.unwrap_or(TIMEOUT_DEFAULT);
        let address = self.api_address()?;
        let token_file = self.token_file_for(&address.to_string());
        let client = Client::connect(&address, token_file.as_deref(), timeout).await.map_err(|failure| {
            let advice = match (&failure, &self.peer, &self.api) {
                (Failure::Unreachable(_), Some(_), _) => {
                    "check that `sorcha-operator local` is running; its output says why a peer has stopped"
                        .to_owned()
                }
                (Failure::Unreachable(_), None, None) => own_peer::advise_start(self.endpoints.as_deref()),
                _ => return failure,
            };
            Failure::Unreachable(format!("no peer answers at {address}: {advice}"))
        })?;
        client.check_version().await
    }
}
