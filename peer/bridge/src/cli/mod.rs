//! The command line of `sorcha-bridge`.

mod remote;
mod tables;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory as _, Parser, Subcommand};
use sorcha_cli::completions::{self, Shell};
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Console, Failure, Format};
use sorcha_config::Mode;

use crate::commands::repair::RecoverRequest;
use crate::commands::share::{ShareRequest, UnshareRequest};
use crate::commands::subscribe::SubscribeRequest;
use crate::metrics::Metrics;
use crate::serve::UnsubscribeRequest;
use crate::{config, run};
use remote::{BridgeAddress, Target};

#[derive(Debug, Parser)]
#[command(
    name = "sorcha-bridge",
    version,
    about = "Connects a Sorcha installation to a peer",
    max_term_width = 100,
    after_help = "A Sorcha register is a ledger of numbered blocks, called dockets. The installation that writes a register is its home. Other installations can subscribe to the register to keep a copy.\n\nExit codes: 0 ok, 1 failed, 2 usage or bad input, 3 unreachable, 4 refused, 5 timed out."
)]
struct Cli {
    /// Output format
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table)]
    output: Format,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a bridge until SIGTERM or SIGINT
    Run {
        /// Configuration file. If omitted, settings are read from environment variables only
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    #[command(flatten)]
    Remote(RemoteCommand),
    /// Check the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// List the metrics that a bridge serves at /metrics: names, types and meanings
    Metrics,
    /// Print the reference of all commands as Markdown
    #[command(hide = true)]
    Reference,
    /// Write manual pages to a directory
    #[command(hide = true)]
    Manual {
        /// Directory
        directory: PathBuf,
    },
    /// Print a completion script for a shell
    #[command(visible_alias = "completion")]
    Completions {
        /// Shell that the script is for
        #[arg(value_enum)]
        shell: Shell,
    },
}

/// The commands that call a running bridge.
#[derive(Debug, Subcommand)]
enum RemoteCommand {
    /// Show shared and copied registers, and submitted transactions that are not yet sealed in a docket (a
    /// block of Sorcha's ledger)
    Status(BridgeAddress),
    /// List the registers that other installations offer to this one
    Available(BridgeAddress),
    /// Share a register with other installations, or add members to a shared register. Members are the peers
    /// that you share the register with
    Share {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        members: Members,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Remove members from a shared register, or stop sharing it
    Unshare {
        #[command(flatten)]
        target: Target,
        /// Members to remove. If omitted, the register is no longer shared at all
        #[arg(value_name = "PEER", value_delimiter = ',')]
        peers: Vec<String>,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Copy a register from its home, the installation that writes and shares the register
    Subscribe {
        #[command(flatten)]
        target: Target,
        /// Peer of the installation to copy from. Needed if several peers offer the register, and to turn one
        /// of two homes into a copy
        #[arg(long, value_name = "PEER")]
        from: Option<String>,
        /// Organisation that owns the local copy [default: the configured organisation, or else the one that
        /// owns the original]
        #[arg(long, value_name = "TENANT-ID", alias = "organization")]
        organisation: Option<String>,
    },
    /// Stop copying a register
    Unsubscribe {
        #[command(flatten)]
        target: Target,
        /// Also delete the local copy. If the copy has dockets that the register's home lacks, export those
        /// dockets with `save` first
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Recover a register's missing dockets after you restore Sorcha from a backup. Run this command at the
    /// register's home
    Recover {
        #[command(flatten)]
        target: Target,
        /// Peer of an installation that has a copy of the register. Use this option if your own peer no
        /// longer has the dockets
        #[arg(long, value_name = "PEER")]
        from: Option<String>,
        /// Keep the register as it is now, and abandon the lost dockets
        #[arg(long, conflicts_with = "from")]
        keep: bool,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Print the dockets that only this installation has, as JSON Lines. If the bridge cannot identify those
    /// dockets, it prints all dockets
    Save(Target),
    /// Delete the local copy of a register and copy it again. If the copy has dockets that the register's
    /// home lacks, export those dockets with `save` first
    Recopy {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

#[derive(Debug, Args)]
#[group(required = true)]
struct Members {
    /// Peers that may read the register and submit to it. Only members receive the register
    #[arg(long, value_name = "PEERS", value_delimiter = ',')]
    with: Vec<String>,
    /// Peers that may read the register but not submit to it
    #[arg(long, value_name = "PEERS", value_delimiter = ',')]
    readers: Vec<String>,
    /// Let every peer in the network read the register and submit to it
    #[arg(long, conflicts_with_all = ["with", "readers"])]
    public: bool,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    /// Check a configuration file and the environment variables, and report all errors
    Check {
        /// Configuration file. If omitted, only environment variables are checked
        file: Option<PathBuf>,
        #[arg(long, hide = true, conflicts_with = "file")]
        config: Option<PathBuf>,
    },
    /// Print the reference of all settings as Markdown
    Reference,
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let mut out = sorcha_cli::terminal::stdout();
    let mut err = sorcha_cli::terminal::stderr();
    let console = &mut Console::standard("sorcha-bridge", &mut out, &mut err);
    ExitCode::from(console.execute(std::env::args_os(), dispatch))
}

fn dispatch(cli: Cli, console: &mut Console<'_>) -> Result<(), Failure> {
    match cli.command {
        Command::Run { config } => {
            let loaded = config::load_for_start(config.as_deref(), Mode::Strict)?;
            tokio::runtime::Runtime::new()?.block_on(run::run(loaded))
        }
        Command::Remote(command) => {
            tokio::runtime::Runtime::new()?.block_on(call(command, cli.output, console))
        }
        Command::Config(ConfigCommand::Check { file, config }) => {
            let config::LoadedConfig { config, warnings, .. } =
                config::load_for_start(file.or(config).as_deref(), Mode::Strict)?;
            for warning in warnings {
                writeln!(console.err, "{warning}")?;
            }
            // A warning, because the file may exist only where the bridge runs.
            if let Some(Err(problem)) = config.peer.token_file.as_deref().map(remote::read_token) {
                writeln!(console.err, "peer.tokenFile: {problem}")?;
            }
            Ok(writeln!(console.out, "the configuration is valid")?)
        }
        Command::Config(ConfigCommand::Reference) => {
            console.print(&sorcha_config::bridge_reference_markdown())
        }
        Command::Metrics => {
            let list = Metrics::default().list();
            match cli.output {
                Format::Table => Ok(write!(console.out, "{}", sorcha_metrics::format_columns(&list))?),
                format => console.value(format, &list),
            }
        }
        Command::Reference => {
            console.print(&sorcha_cli::reference::markdown("sorcha-bridge", &Cli::command()))
        }
        Command::Manual { directory } => Ok(sorcha_cli::manual::write_pages(Cli::command(), &directory)?),
        Command::Completions { shell } => {
            console.print(&completions::script(shell, Cli::command(), "sorcha-bridge"))
        }
    }
}

async fn call(command: RemoteCommand, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let result = match command {
        RemoteCommand::Status(bridge) => return tables::show_status(&bridge, format, console).await,
        RemoteCommand::Available(bridge) => return tables::show_available(&bridge, format, console).await,
        RemoteCommand::Save(target) => return target.save(console).await,
        RemoteCommand::Share { target, members: Members { with, readers, public }, confirm } => {
            target.confirm_and_run("share", &ShareRequest { with, readers, public }, confirm, console).await?
        }
        RemoteCommand::Unshare { target, peers, confirm } => {
            target.confirm_and_run("unshare", &UnshareRequest { peers }, confirm, console).await?
        }
        RemoteCommand::Subscribe { target, from, organisation } => {
            Some(target.run("subscribe", &SubscribeRequest { from, organisation }).await?)
        }
        RemoteCommand::Unsubscribe { target, purge, confirm } => {
            target.confirm_and_run("unsubscribe", &UnsubscribeRequest { purge }, confirm, console).await?
        }
        RemoteCommand::Recover { target, from, keep, confirm } => {
            target.confirm_and_run("recover", &RecoverRequest { from, keep }, confirm, console).await?
        }
        RemoteCommand::Recopy { target, confirm } => {
            target.confirm_and_run("recopy", &(), confirm, console).await?
        }
    };
    let Some(result) = result else { return Ok(()) };
    match format {
        Format::Table => Ok(writeln!(console.out, "{}", sorcha_cli::escape::lines(&result.message))?),
        format => console.value(format, &result),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        assert_eq!(sorcha_cli::consistency::find_mistakes(Cli::command()), [""; 0]);
    }
}
