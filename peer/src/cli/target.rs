//! Checks the global options against what a command acts on, before the command runs.
//!
//! If the options select one peer and the command would act on another, the command is refused. An option
//! that merely has no effect gets a warning, because scripts pass the same options to every command.

use std::path::Path;

use sorcha_cli::runtime::block_on;
use sorcha_cli::{Console, Failure};
use sorcha_client::PeerConnector as _;
use sorcha_config::API_DEFAULT;

use super::admin;
use super::config_file::{self, FILE_DEFAULT};
use super::options::GlobalOptions;
use super::own_peer;

/// What a command acts on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target<'a> {
    /// The running peer that the options select.
    SelectedPeer,
    /// Every peer of a local network.
    LocalNetwork,
    /// The admin port of `--peer`, or else the default one.
    DefaultAdminPort,
    /// The admin port in `--admin`.
    NamedAdminPort,
    /// The membership files of the peer with this configuration.
    Membership(&'a Path),
    /// The files of this machine's peer, at their default paths.
    DefaultFiles,
    /// The files of the peer that `--peer` selects.
    LocalPeerFiles,
    /// An operator's enrolment service, for which `--token-file` has the join token.
    Operator,
    /// Only what the command's own arguments name.
    Arguments,
}

impl Target<'_> {
    /// The target of a command that reads a file or a directory.
    pub(super) fn of_path(path: &Path, default: &str) -> Self {
        if path == Path::new(default) { Self::DefaultFiles } else { Self::Arguments }
    }

    /// The target of a command with the option `--admin`.
    pub(super) fn of_admin(address: Option<&str>) -> Self {
        if address.is_some() { Self::NamedAdminPort } else { Self::DefaultAdminPort }
    }

    /// Refuses the wrong peer, and warns of options without effect.
    pub(super) fn check(self, options: &GlobalOptions, console: &mut Console<'_>) -> Result<(), Failure> {
        for flag in self.find_unused_flags(options) {
            console.warn(&format!("{flag} has no effect on this command"));
        }
        let (selection, is_typed) = match (&options.peer, &options.api) {
            (Some(peer), _) => (format!("--peer {peer}"), true),
            (None, Some(api)) if options.is_typed("--api") => (format!("--api {api}"), true),
            // Applications use the same variable, for addresses that select no local API.
            (None, Some(api)) if options.api_address().is_ok() => (format!("SORCHA_API={api}"), false),
            _ => return Ok(()),
        };
        let Some(conflict) = self.find_conflict(options) else { return Ok(()) };
        // A variable may be set for other commands. It stops only a change of the members for which no
        // --config was chosen.
        if is_typed || self == Self::Membership(Path::new(FILE_DEFAULT)) {
            return Err(Failure::Usage(format!("nothing was done, because {selection} {conflict}")));
        }
        console.warn(&format!("{selection} is ignored, because it {conflict}"));
        Ok(())
    }

    fn find_unused_flags(self, options: &GlobalOptions) -> Vec<&'static str> {
        let selects = !matches!(self, Self::NamedAdminPort | Self::Operator | Self::Arguments);
        let calls = matches!(
            self,
            Self::SelectedPeer | Self::LocalNetwork | Self::DefaultAdminPort | Self::NamedAdminPort
        );
        let has_peer = options.peer.is_some();
        let flags = [
            ("--peer", selects),
            ("--api", selects && !has_peer),
            ("--endpoints", (selects && has_peer) || self == Self::LocalNetwork),
            ("--token-file", calls || self == Self::Operator),
        ];
        let unused = flags.into_iter().filter(|&(flag, is_used)| !is_used && options.is_typed(flag));
        unused
            .map(|(flag, _)| flag)
            .chain((options.timeout.is_some() && !calls).then_some("--timeout"))
            .collect()
    }

    /// Why the selected peer is not the target, with advice.
    fn find_conflict(self, options: &GlobalOptions) -> Option<String> {
        match self {
            Self::Membership(file) if !is_peer_of_config(options, file) => Some(format!(
                "is not the peer of {}, whose files this command uses. For another peer, run the command on that peer's machine, with \
                 its --config",
                file.display()
            )),
            Self::DefaultFiles if !is_peer_of_config(options, Path::new(FILE_DEFAULT)) => Some(
                "is not this machine's default peer, whose files this command uses. For another peer, give the path of its files".to_owned(),
            ),
            Self::DefaultAdminPort if options.peer.is_none() && !has_default_admin_port(options) => {
                Some("is not the peer at the default admin port. For another peer, give its admin port with --admin".to_owned())
            }
            Self::LocalNetwork if options.local_network().is_ok() && !options.is_in_local_network() => {
                Some("is not in the local network that --all calls. For that peer alone, leave out --all".to_owned())
            }
            _ => None,
        }
    }
}

fn is_selected(options: &GlobalOptions, listen: &str) -> bool {
    options.api_address().is_ok_and(|address| own_peer::reaches(&address.to_string(), listen))
}

/// Asks the selected peer for its identity, because a peer may have several addresses.
fn has_identity(options: &GlobalOptions, uri: &str) -> bool {
    block_on(async { options.connect().await?.status().await }).is_ok_and(|status| status.uri == uri)
}

fn is_peer_of_config(options: &GlobalOptions, file: &Path) -> bool {
    let config = config_file::peek(file);
    is_selected(options, &own_peer::listen_address(config.as_ref()))
        || config.is_some_and(|config| has_identity(options, &config.uri()))
}

fn has_default_admin_port(options: &GlobalOptions) -> bool {
    if is_selected(options, API_DEFAULT) {
        return true;
    }
    // The command itself reports a port that does not answer.
    let Ok(body) = block_on(admin::get(options, admin::DEFAULT, "/v1/status")) else { return true };
    let status: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    status["uri"].as_str().is_some_and(|uri| has_identity(options, uri))
}
