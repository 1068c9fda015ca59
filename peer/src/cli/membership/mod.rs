//! `init`, `invite`, `join`, `remove`, `readmit`, `audit`, `promote`, `recover` and `connect`: networks
//! without an operator.
//!
//! These commands change the files of the membership; the running peer notices and tells the others.

mod addresses;
mod admin_log;
mod audit;
mod connect;
mod create;
mod environment;
mod invite;
mod issuers;
mod living_network;
mod lost_network;
mod occupied_state;
mod owner;
mod public_files;
mod readmit;
mod recover;
mod remove;
mod replacement;
mod roles;
mod running_peer;
mod service;
mod slow_clock;

use std::path::{Path, PathBuf};

use clap::Args;
use sorcha_cli::Failure;
use sorcha_config::{Config, Mode};
use sorcha_peer_node::members::MemberFiles;
use sorcha_pki::SpiffeId;
use sorcha_roster::Issuer;

use super::config_file::{self, FILE_DEFAULT};

pub(super) use audit::{AuditArgs, audit};
pub(super) use connect::{ConnectArgs, connect};
pub(super) use create::{InitArgs, JoinArgs, init, join};
pub(super) use invite::{InviteArgs, invite};
pub(super) use issuers::{PromoteArgs, promote};
pub(super) use readmit::{ReadmitArgs, readmit};
pub(super) use recover::{RecoverArgs, plan_rehearsal, recover, rehearse_recovery};
pub(super) use remove::{RemoveArgs, remove};
pub(super) use service::{DropIn, STATE_DEFAULT, find_backup_drop_in, find_unhiding_setting, has_service};

/// Which peer of this machine a command is about.
#[derive(Debug, Clone, Args)]
pub(super) struct ConfigArgs {
    /// Configuration file of the peer
    #[arg(long, value_name = "FILE", default_value = FILE_DEFAULT)]
    config: PathBuf,
}

/// A configured peer of a network without an operator.
struct Membership {
    config: Config,
    files: MemberFiles,
}

impl ConfigArgs {
    pub(super) fn path(&self) -> &Path {
        &self.config
    }

    /// Loads the membership. Files that root writes there get the owner of their directory.
    fn membership(&self) -> Result<Membership, Failure> {
        if self.config != Path::new("-") && matches!(self.config.try_exists(), Ok(false)) {
            return Err(Failure::Usage(format!(
                "this machine has no peer yet, because {} does not exist: create a network with `sudo sorcha-peer init NETWORK`, join \
                 one with `sudo sorcha-peer join INVITATION`, or name the peer's configuration with --config",
                self.config.display()
            )));
        }
        let config = config_file::load(&self.config, None, Mode::Lenient)?.config;
        let uri: SpiffeId = config.uri().parse().map_err(Failure::usage)?;
        let files = MemberFiles::new(&config.state.directory, &config.tls.directory, uri);
        if files.has_roster()? {
            return Ok(Membership { config, files });
        }
        Err(Failure::Refused(format!(
            "{} is not in a network that `sorcha-peer init` created: its operator, or `sorcha-peer cert`, issues its certificates",
            config.name
        )))
    }
}

impl Membership {
    /// This peer's issuer. Fails if the roster does not let it issue certificates.
    fn issuer(&self) -> Result<Issuer, Failure> {
        let roster = self.files.roster()?;
        let issuer = self.files.issuer()?.filter(|issuer| issuer.is_active(&roster));
        issuer.ok_or_else(|| {
            let name = self.config.name.as_str();
            let others = roster.working_issuers().map(|issuer| issuer.peer.as_str());
            let others: Vec<&str> = others.filter(|other| *other != name).collect();
            let elsewhere = if others.is_empty() {
                String::new()
            } else {
                format!("run this command on {}, or ", others.join(" or "))
            };
            Failure::Refused(format!(
                "{name} issues no certificates: {elsewhere}run `sorcha-peer promote` here first"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use sorcha_peer_node::members::MembersError;
    use sorcha_pki::files::FileError;

    use super::*;

    #[test]
    fn a_command_without_permission_says_that_it_needs_sudo() {
        let source = ErrorKind::PermissionDenied.into();
        let error = FileError::Io { path: "/var/lib/sorcha/members/roster".into(), verb: "read", source };
        let failure = Failure::from(MembersError::from(error));
        assert!(failure.to_string().ends_with("run this command with sudo"), "{failure}");
    }
}
