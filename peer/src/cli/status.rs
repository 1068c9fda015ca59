//! The command `status`: prints a peer's problems with their next steps, and then the details of its state.

use std::path::{Path, PathBuf};

use clap::Args;
use sorcha_cli::escape::shell_word;
use sorcha_cli::{Console, Failure, Format, problems};
use sorcha_client::PeerConnector as _;
use sorcha_client::problems::{MuteVerb, change_mute};
use sorcha_client::status::print_details;
use sorcha_config::Mode;
use sorcha_problems::Problem;

use super::membership::has_service;
use super::options::GlobalOptions;
use super::{config_file, network_status, next_steps};

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Show the problems of the whole network, and a line for each peer. Exits with code 3 if a peer does not
    /// answer, unless its absence is muted
    #[arg(long)]
    all: bool,
    /// Exit with code 1 if there is a problem that is not muted, or if the problems of a peer are unknown
    #[arg(long)]
    check: bool,
    /// Configuration file from which to read the peer's address and token file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    mute: Option<MuteVerb>,
}

impl StatusArgs {
    /// Whether the command calls each peer of a local network itself. In any other network, the selected peer
    /// asks the others.
    pub(super) fn calls_local_network(&self, options: &GlobalOptions) -> bool {
        self.all && options.selects_local_network()
    }
}

pub(super) async fn status(
    options: &GlobalOptions,
    args: &StatusArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let Some(file) = &args.config else { return run(options, args, console).await };
    if options.is_typed("--peer") || options.is_typed("--api") {
        return Err(Failure::usage("--config selects the peer: leave out --peer and --api"));
    }
    let options = options.with_config(&config_file::load(file, None, Mode::Lenient)?.config);
    run(&options, args, console).await.map_err(|failure| advise_preflight(failure, file))
}

async fn run(options: &GlobalOptions, args: &StatusArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let result = match &args.mute {
        Some(_) if args.all || args.check => Err(Failure::usage(
            "leave out --all and --check: a mute on one peer also applies to the list of the whole network",
        )),
        Some(verb) => change_mute(options, verb, console).await,
        None if args.calls_local_network(options) => {
            network_status::show_local(options, args.check, console).await
        }
        None if args.all => network_status::show_through_peer(options, args.check, console).await,
        None => show_peer(options, args.check, console).await,
    };
    result.map_err(|failure| advise_restart(failure, options))
}

async fn show_peer(options: &GlobalOptions, check: bool, console: &mut Console<'_>) -> Result<(), Failure> {
    let client = options.connect().await?;
    let status = client.status().await?;
    let mut found: Vec<Problem> = status.problems.iter().cloned().map(Problem::from).collect();
    let is_known = !status.health.is_empty();
    if options.output == Format::Table {
        if is_known {
            next_steps::adapt_to_peer(&mut found, options, &status.name);
            problems::print(console, &status.name, &found)?;
        } else {
            problems::print_unknown(console, &status.name, "because this peer does not report problems")?;
        }
        for backlog in &status.backlogs {
            writeln!(console.out, "  {}", sorcha_client::backlog::describe(backlog))?;
        }
        writeln!(console.out)?;
        print_details(options, &client, status, console).await?;
    } else {
        console.value(options.output, &status)?;
    }
    match (check, is_known) {
        (false, _) => Ok(()),
        (true, true) => problems::check(&found),
        (true, false) => {
            Err(Failure::failed("the peer does not report problems, so it cannot be checked: upgrade it"))
        }
    }
}

fn advise_preflight(failure: Failure, file: &Path) -> Failure {
    let Failure::Unreachable(message) = &failure else { return failure };
    let Some((fault, _)) = message.split_once(": start one with") else { return failure };
    let path = file.display().to_string();
    let word = shell_word(&path);
    Failure::Unreachable(format!(
        "{fault}: start its service, or run `sorcha-peer run --config {word}`. If it does not start, `sorcha-peer preflight {word}` says why"
    ))
}

fn advise_restart(failure: Failure, options: &GlobalOptions) -> Failure {
    let Failure::TimedOut(message) = failure else { return failure };
    let restart = match (&options.peer, &options.api) {
        (Some(_), _) => {
            "kill its process, which is the `pid` in endpoints.json. Local mode then starts it again"
        }
        (None, None) if has_service() => "restart it with `sudo systemctl restart sorcha-peer`",
        _ => "restart it",
    };
    Failure::TimedOut(format!(
        "{message}.\nIf the peer stays silent, it hangs or cannot be reached. Check that its machine is on and not overloaded, and {restart}."
    ))
}
