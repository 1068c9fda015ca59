//! `kubectl sorcha`: shows and controls networks in a cluster, with the same commands that `sorcha-peer` has for one peer.
//!
//! This crate selects a peer and connects to it through the API server. `sorcha-client` has the commands themselves.

mod application;
mod bans;
mod bundle;
mod certificates;
mod cluster;
mod complete;
mod dashboard;
mod failure;
mod forward;
mod join;
mod partner;
mod preflight;
mod register;
mod status;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, CommandFactory as _, Parser, Subcommand};
use sorcha_cli::completions::{self, Shell};
use sorcha_cli::runtime::block_on;
use sorcha_cli::text::duration;
use sorcha_cli::{Console, Failure, Format};
use sorcha_client::bundle::BundleArgs;
use sorcha_client::cursors::{self, CursorsVerb};
use sorcha_client::drain::{self, DrainArgs};
use sorcha_client::events::{self, EventsArgs};
use sorcha_client::get::{self, GetArgs};
use sorcha_client::links;
use sorcha_client::outbox::{self, HoldersArgs, OutboxVerb};
use sorcha_client::ping::{self, PingArgs};
use sorcha_client::submit::{self, SubmitArgs};
use sorcha_client::tail::{self, TailArgs};
use sorcha_client::trace::{self, TraceArgs};

use self::cluster::Cluster;

/// The command as users type it.
const PROGRAM: &str = "kubectl sorcha";
/// Field manager of this program's changes, so that applying the manifest does not undo them.
const MANAGER: &str = "kubectl-sorcha";
/// Under this name the program completes command lines for kubectl.
const COMPLETER: &str = "kubectl_complete-sorcha";

/// The whole command line.
#[derive(Debug, Parser)]
#[command(
    name = "kubectl-sorcha",
    bin_name = "kubectl sorcha",
    version,
    about = "Networks of Sorcha peers in a cluster: see them, use them, steer them",
    max_term_width = 100,
    after_help = "Peers are reached through the API server, as by `kubectl port-forward`: no port needs to be open, and no token.\nExit codes: 0 ok, 1 failed, 2 usage or bad input, 3 unreachable, 4 refused, 5 timed out."
)]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    verb: Verb,
}

/// What every verb takes.
#[derive(Debug, Clone, Args)]
pub struct Global {
    /// Namespace of the network [default: that of the context]
    #[arg(short, long, global = true, value_name = "NS")]
    namespace: Option<String>,
    /// Network, where the namespace has more than one
    #[arg(long, global = true, value_name = "NAME")]
    network: Option<String>,
    /// Peer that is asked, by the name of its pod or the end of it (peers-2, 2) [default: one that is ready]
    #[arg(long, global = true, value_name = "NAME")]
    peer: Option<String>,
    /// Context of the kubeconfig [default: its current one]
    #[arg(long, global = true, value_name = "NAME")]
    context: Option<String>,
    /// Kubeconfig [default: $KUBECONFIG, then ~/.kube/config]
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// How long to wait for an answer, such as 10s or 500ms; tail, events: for all of it [default: 10s; no end]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration)]
    timeout: Option<Duration>,
    /// Output for people or programs
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// All networks of the namespace, or one with each of its peers
    Status {
        /// Network [default: the only one; all where there are more]
        name: Option<String>,
    },
    /// All peers that a peer knows, and why those without a link have none
    Peers,
    /// The links of a peer
    Links,
    /// Measure round trips from one peer to another, or say why it is not reached
    Ping(PingArgs),
    /// Submit a transaction and print its id
    #[command(override_usage = "kubectl sorcha submit [OPTIONS] <FILE | - | --text TEXT>")]
    Submit(SubmitArgs),
    /// Print transactions in the order of their arrival, and wait for more
    Tail(TailArgs),
    /// Print what happens at a peer: links, peers, evidence, faults
    Events(EventsArgs),
    /// Write the body of a transaction
    Get(GetArgs),
    /// Where a transaction came from, when, and who holds it; with --all as every peer tells it
    Trace(TraceArgs),
    /// How many other peers hold a transaction durably
    Holders(HoldersArgs),
    /// What no other peer is known to hold yet
    #[command(subcommand)]
    Outbox(OutboxVerb),
    /// Cursors of subscribers and applications, and their parked transactions
    #[command(subcommand)]
    Cursors(CursorsVerb),
    /// Private registers of a peer, who could read them, and erasures
    #[command(subcommand)]
    Register(register::RegisterVerb),
    /// The applications that call the network over TLS, and what they need to connect
    #[command(subcommand)]
    Application(application::ApplicationVerb),
    /// Join this network with its installations in other regions or organisations
    #[command(subcommand)]
    Partner(partner::PartnerVerb),
    /// List bans: who is banned, by whom, and until when
    Bans,
    /// Ban a peer or an address: in the network's manifest, or temporarily at its running peers
    Ban(bans::BanArgs),
    /// Lift the ban of a peer or an address
    Unban(bans::UnbanArgs),
    /// When the certificates of the peers and of their authority expire
    Certificates,
    /// Replace the network's certificate authority; no link is lost
    Rotate(certificates::RotateArgs),
    /// Create a join token, with which a peer outside the cluster can join the network once
    JoinToken(join::JoinArgs),
    /// Drain the peer that --peer names: it accepts no submissions, and copies what it holds to the others
    Drain(DrainArgs),
    /// Cancel the drain of the peer that --peer names
    Resume,
    /// Check whether the cluster meets the requirements of a network
    Preflight,
    /// Write an archive for troubleshooting, with the manifest, the status and every peer's diagnostics, but without
    /// secrets
    Bundle(BundleArgs),
    /// Forward the dashboard of the network, or of the peer that --peer names, to this machine until Ctrl-C
    Dashboard(dashboard::DashboardArgs),
    /// Print the reference of all verbs, as Markdown
    #[command(hide = true)]
    Reference,
    /// Write manual pages to a directory
    #[command(hide = true)]
    Manual {
        /// Directory
        directory: PathBuf,
    },
    /// Print a completion script for a shell; kubectl completes by itself where `kubectl_complete-sorcha` leads to this program
    #[command(visible_alias = "completions")]
    Completion {
        /// Shell to print it for
        #[arg(value_enum)]
        shell: Shell,
    },
}

/// Runs the program with the standard streams and returns its exit code.
pub fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    let called = args.first().map(PathBuf::from);
    let (mut out, mut err) = (std::io::stdout(), std::io::stderr());
    let mut console = Console::standard(PROGRAM, &mut out, &mut err);
    if called.as_deref().and_then(|path| path.file_name()).is_some_and(|name| name == COMPLETER) {
        let words: Vec<String> =
            args.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
        let result = complete::complete(&Cli::command(), &words, &mut console);
        return ExitCode::from(console.end(result));
    }
    ExitCode::from(run(args, &mut console))
}

fn run(args: Vec<OsString>, console: &mut Console<'_>) -> u8 {
    console.execute(args, |cli: Cli, console| match cli.verb {
        Verb::Completion { shell } => {
            console.print(&completions::script(shell, Cli::command(), "kubectl-sorcha"))
        }
        Verb::Manual { directory } => {
            sorcha_cli::manual::write_pages(Cli::command(), &directory).map_err(Failure::from)
        }
        Verb::Reference => console.print(&sorcha_cli::reference::markdown(PROGRAM, &Cli::command())),
        verb => block_on(dispatch(&cli.global, verb, console)),
    })
}

async fn dispatch(global: &Global, verb: Verb, console: &mut Console<'_>) -> Result<(), Failure> {
    let cluster = Cluster::connect(global).await?;
    match verb {
        Verb::Status { name } => status::status(&cluster, name.as_deref(), console).await,
        Verb::Peers => links::peers(&cluster.selected_peer().await?, console).await,
        Verb::Links => links::links(&cluster.selected_peer().await?, console).await,
        Verb::Ping(args) => ping::ping(&cluster.selected_peer().await?, &args, console).await,
        Verb::Submit(args) => submit::submit(&cluster.selected_peer().await?, &args, console).await,
        Verb::Tail(args) => tail::tail(&cluster.selected_peer().await?, &args, console).await,
        Verb::Events(args) => events::events(&cluster.selected_peer().await?, &args, console).await,
        Verb::Get(args) => get::get(&cluster.selected_peer().await?, &args, console).await,
        Verb::Trace(args) if args.all => {
            let peers = cluster.all_peers().await?;
            Box::pin(trace::everywhere(peers, &args, global.output, console)).await
        }
        Verb::Trace(args) => trace::trace(&cluster.selected_peer().await?, &args, console).await,
        Verb::Register(verb) => Box::pin(register::run(&cluster, &verb, console)).await,
        Verb::Holders(args) => outbox::holders(&cluster.selected_peer().await?, &args, console).await,
        Verb::Cursors(verb) => cursors::cursors(&cluster.selected_peer().await?, &verb, console).await,
        Verb::Outbox(verb) => outbox::outbox(&cluster.selected_peer().await?, &verb, console).await,
        Verb::Application(verb) => application::run(&cluster, &verb, console).await,
        Verb::Partner(verb) => Box::pin(partner::run(&cluster, &verb, console)).await,
        Verb::Bans => sorcha_client::bans::list(&cluster.selected_peer().await?, console).await,
        Verb::Ban(args) => bans::ban(&cluster, &args, console).await,
        Verb::Unban(args) => bans::unban(&cluster, &args, console).await,
        Verb::Certificates => certificates::certificates(&cluster, console).await,
        Verb::Rotate(args) => certificates::rotate(&cluster, &args, console).await,
        Verb::JoinToken(args) => join::token(&cluster, &args, console).await,
        Verb::Drain(args) => drain::drain(&cluster.required_peer("drain").await?, &args, console).await,
        Verb::Resume => drain::resume(&cluster.required_peer("resume").await?, console).await,
        Verb::Preflight => preflight::preflight(&cluster, console).await,
        Verb::Bundle(args) => bundle::bundle(&cluster, &args, console).await,
        Verb::Dashboard(args) => dashboard::dashboard(&cluster, &args, console).await,
        Verb::Completion { .. } | Verb::Reference | Verb::Manual { .. } => {
            unreachable!("it needs no cluster")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    fn ran(args: &[&str]) -> (u8, String, String) {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let args = std::iter::once("kubectl-sorcha").chain(args.iter().copied()).map(OsString::from);
        let code = run(args.collect(), &mut Console::plain(PROGRAM, &mut out, &mut err));
        (code, String::from_utf8_lossy(&out).into_owned(), String::from_utf8_lossy(&err).into_owned())
    }

    #[test]
    fn a_missing_kubeconfig_or_unknown_command_fails_with_advice() {
        let (code, _, err) = ran(&["status", "--kubeconfig", "/nowhere/config"]);
        assert_eq!(code, 2, "{err}");
        assert!(
            err.contains("kubeconfig /nowhere/config") && err.contains("Name a readable kubeconfig"),
            "{err}"
        );
        let (code, _, err) = ran(&["frobnicate"]);
        assert_eq!(code, 2, "{err}");
        assert!(err.contains("kubectl sorcha"), "{err}");
    }

    #[test]
    fn completions_are_printed_for_every_shell() {
        for shell in ["bash", "zsh", "fish"] {
            let (code, out, _) = ran(&["completion", shell]);
            assert!(code == 0 && out.contains("certificates"), "{shell}");
        }
    }
}
