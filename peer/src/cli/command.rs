//! The commands of `sorcha-peer` with their arguments, and what each of them acts on.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use sorcha_backup::BackupCommand;
use sorcha_cli::completions::Shell;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::help::GroupedHelp as _;
use sorcha_client::cursors::CursorsVerb;
use sorcha_client::drain::DrainArgs;
use sorcha_client::events::EventsArgs;
use sorcha_client::export::ExportArgs;
use sorcha_client::get::GetArgs;
use sorcha_client::outbox::{HoldersArgs, OutboxVerb};
use sorcha_client::ping::PingArgs;
use sorcha_client::registers::RegisterVerb;
use sorcha_client::search::SearchArgs;
use sorcha_client::submit::SubmitArgs;
use sorcha_client::tail::TailArgs;
use sorcha_client::trace::TraceArgs;
use sorcha_client::wait::WaitArgs;
use sorcha_consume::ConsumeArgs;
use sorcha_proof::VerifyArgs;

use super::config_file::FILE_DEFAULT;
use super::membership::{self, STATE_DEFAULT};
use super::options::{GlobalOptions, HidePeerOptions as _};
use super::target::Target;
use super::{application, bans, bundle, cert, dashboard, dev, enrol, help, nat, preflight, status};

#[derive(Debug, Parser)]
#[command(
    name = "sorcha-peer",
    version,
    about = "Run a peer of a Sorcha network, and manage or use a running peer",
    max_term_width = 100,
    grouped_help = &help::HELP,
    hide_peer_options_in = help::COMMANDS_WITHOUT_PEER,
    after_help = help::EXIT_CODES
)]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) options: GlobalOptions,
    #[command(subcommand)]
    pub(super) command: Command,
}

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Create a network that needs no operator, and start its first peer on this machine
    #[command(after_long_help = help::SECOND_PEER)]
    Init(membership::InitArgs),
    /// Create an invitation that lets one machine join the network. Also lists and cancels unused invitations
    Invite(membership::InviteArgs),
    /// Join a network with an invitation, and start the peer on this machine
    #[command(after_long_help = help::SECOND_PEER)]
    Join(membership::JoinArgs),
    /// List the machines of the network, and whether each is online and up to date. If one is away, `peers`
    /// shows why
    Members,
    /// Remove a peer from the network. The other peers then refuse its certificates
    Remove(membership::RemoveArgs),
    /// Undo the removal of a peer, so that the same machine can reconnect
    Readmit(membership::ReadmitArgs),
    /// List the transactions signed by former machines, for example after a theft. These are machines that
    /// you removed, or replaced with a new machine of the same name
    Audit(membership::AuditArgs),
    /// Let this peer issue certificates, so that the network does not depend on one machine
    Promote(membership::PromoteArgs),
    /// Set up the first machine of a lost network that `init` created, from a backup and the recovery code.
    /// Run `backup restore` afterwards
    Recover(Box<membership::RecoverArgs>),
    /// Give this peer the new address of another peer in the network. No restart is needed
    Connect(membership::ConnectArgs),
    /// Run a peer until SIGTERM or SIGINT
    Run(RunArgs),
    /// Run a temporary peer for development and tests, and print its address. It needs no configuration, and
    /// deletes its data when it stops
    Dev(dev::DevArgs),
    /// Submit a transaction and print its id, or submit each line of a file
    #[command(override_usage = "sorcha-peer submit [OPTIONS] <FILE | - | --text TEXT>")]
    Submit(SubmitArgs),
    /// Print transactions in order of arrival, and wait for more
    #[command(mut_arg("lines", |lines| lines.short('n')))]
    Tail(TailArgs),
    /// Write whole transactions to standard output, one JSON object in each line
    Export(ExportArgs),
    /// Check who has signed the transactions in a file. The file must come from `export --signed`. Does not
    /// need a peer or a network
    Verify(VerifyArgs),
    /// Run a command, or post to a web service, for each transaction. A failed transaction is tried again
    #[command(after_long_help = help::CONSUME)]
    Consume(Box<ConsumeArgs>),
    /// Print or save the body of a transaction
    Get(GetArgs),
    /// Find stored transactions by text, header and time, the newest first
    Search(SearchArgs),
    /// Show where a transaction came from, which peers hold it, and which cursors have passed it
    Trace(TraceArgs),
    /// Print the peer's events, such as new connections, bans and faults
    Events(EventsArgs),
    /// Print how many other peers have stored a transaction on disk
    Holders(HoldersArgs),
    /// Wait until the peer is in sync with its network. With --timeout, exit with code 5 if it is not
    Wait(WaitArgs),
    /// Show and manage the transactions that no other peer has confirmed yet
    #[command(subcommand)]
    Outbox(OutboxVerb),
    /// List the transactions that this peer has set aside because it does not trust their signer
    Quarantine {
        /// Verify the transactions again before listing them, for example after you add a root certificate
        #[arg(long)]
        retry: bool,
    },
    /// Manage the cursors of subscribers, and the transactions that subscribers failed to process
    #[command(subcommand)]
    Cursors(CursorsVerb),
    /// List all registers, and manage private ones. The transactions of a private register are sent only to
    /// its members
    #[command(subcommand)]
    Register(RegisterVerb),
    /// Back up a running peer to a bucket or a directory; verify and restore such a backup
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Show whether everything is all right, and the next step for each problem. The peer's connections,
    /// outbox, disk and certificate follow
    #[command(after_long_help = help::STATUS)]
    Status(status::StatusArgs),
    /// Show why a peer is not connected: list all known peers, each with its last error. `members` shows who
    /// belongs to the network, and `links` shows the traffic
    Peers,
    /// Show the traffic on each open connection (link). `peers` also lists the peers that have no link
    Links,
    /// Measure the round-trip time to another peer, or show why it is unreachable
    Ping(PingArgs),
    /// List banned peers and IP ranges, including what caused each ban and when it expires
    Bans {
        /// List the bans on every peer of a local-mode network
        #[arg(long)]
        all: bool,
    },
    /// Ban a peer or an IP range. Its connections are closed, and new ones are refused
    Ban(bans::LocalBanArgs),
    /// Lift the ban on a peer or an IP range
    Unban(bans::LocalUnbanArgs),
    /// Prepare to take this peer out of service. The peer stops accepting new transactions and hands its
    /// stored transactions over to other peers
    Drain(DrainArgs),
    /// Cancel a drain and accept transactions again
    Resume,
    /// Detect whether this machine is behind a NAT, and which kind. Does not need a running peer
    Nat(nat::NatArgs),
    /// Print the address of the peer's dashboard
    Dashboard(dashboard::DashboardArgs),
    /// Write a troubleshooting archive with the peer's status, configuration, metrics and recent events. The
    /// archive contains no secrets
    Bundle(bundle::LocalBundleArgs),
    /// Check whether a peer can run on this machine. The checks cover the configuration, certificate, ports,
    /// disk, clock and connections to other peers
    Preflight(preflight::PreflightArgs),
    /// Check and show the configuration
    #[command(subcommand)]
    Config(ConfigCommand),
    /// List the metrics that a peer serves at /metrics: names, types and meanings
    Metrics,
    /// Check, inspect or repair the transaction store on a peer's disk
    #[command(subcommand)]
    Store(StoreCommand),
    /// Create and check certificates for peers without an operator
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// Set up the TLS port for applications on other machines, for peers without an operator
    #[command(subcommand)]
    Application(application::ApplicationCommand),
    /// Request this peer's first certificate from the operator. You need a join token, which is a single-use
    /// secret that you create in the operator's cluster
    Enrol(enrol::EnrolArgs),
    /// Print the reference of all commands as Markdown
    #[command(hide = true)]
    Reference,
    /// Print the reference of all REST routes as Markdown
    #[command(hide = true)]
    Routes,
    /// Write manual pages to a directory
    #[command(hide = true)]
    Manual {
        /// Directory to write the pages to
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

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Report all errors in a configuration file. Also check the certificates, if they are on this machine
    Check {
        /// Configuration file
        #[arg(default_value = FILE_DEFAULT)]
        file: PathBuf,
        /// The same as FILE
        #[arg(long, value_name = "FILE", conflicts_with = "file")]
        config: Option<PathBuf>,
    },
    /// Print every setting with its value and its source: the file, the environment, or the default
    Show {
        /// Configuration file. To see the settings of a peer in local mode, use --peer instead [default:
        /// /etc/sorcha/peer.yaml]
        file: Option<PathBuf>,
        /// The same as FILE
        #[arg(long, value_name = "FILE", conflicts_with = "file")]
        config: Option<PathBuf>,
    },
    /// Print the reference of all settings as Markdown
    Reference,
}

#[derive(Debug, Subcommand)]
pub(super) enum StoreCommand {
    /// Verify every record in the store (the transaction database) of a stopped peer, without changing
    /// anything
    Check(StoreArgs),
    /// Show how many transactions a stopped peer has stored, how old they are and how much disk space they
    /// use
    Stats(StoreArgs),
    /// Repair the store of a stopped peer. The repair keeps all intact records, rebuilds the indices and
    /// frees unused space. If transactions were lost, it lists them and exits with code 1
    Repair {
        #[command(flatten)]
        store: StoreArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Accept that transactions lost to disk damage cannot be recovered. The running peer then stops
    /// reporting them as missing
    AcceptLoss(ConfirmArgs),
    /// Convert a store.redb file to the current storage format. A peer also does this automatically when it
    /// starts
    Import {
        #[command(flatten)]
        store: StoreArgs,
        /// Directory on another disk that holds the old store during the import. Use this option if the
        /// peer's disk is too small for both the old and the new store
        #[arg(long, value_name = "FOLDER")]
        via: Option<PathBuf>,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

#[derive(Debug, Args)]
pub(super) struct StoreArgs {
    /// State directory of the peer
    #[arg(default_value = STATE_DEFAULT)]
    pub(super) directory: PathBuf,
}

#[derive(Debug, Clone, Args)]
pub(super) struct RunArgs {
    /// Configuration file
    #[arg(long, value_name = "FILE", default_value = FILE_DEFAULT)]
    pub(super) config: PathBuf,
    /// Name of the peer. Overrides `name` in the configuration file
    #[arg(long, value_name = "NAME")]
    pub(super) name: Option<String>,
}

impl Command {
    /// What the command acts on. The match has no default, so that a new command cannot ignore `--api` by
    /// accident.
    pub(super) fn target(&self, options: &GlobalOptions) -> Target<'_> {
        match self {
            Self::Invite(membership::InviteArgs { config, .. })
            | Self::Remove(membership::RemoveArgs { config, .. })
            | Self::Readmit(membership::ReadmitArgs { config, .. })
            | Self::Audit(membership::AuditArgs { config, .. })
            | Self::Promote(membership::PromoteArgs { config, .. })
            | Self::Connect(membership::ConnectArgs { config, .. }) => Target::Membership(config.path()),
            Self::Store(
                StoreCommand::Check(store)
                | StoreCommand::Stats(store)
                | StoreCommand::Repair { store, .. }
                | StoreCommand::Import { store, .. },
            ) => Target::of_path(&store.directory, STATE_DEFAULT),
            Self::Preflight(args) if args.reads_local_peer(options) => Target::LocalPeerFiles,
            Self::Preflight(args) => Target::of_path(&args.file, FILE_DEFAULT),
            Self::Config(ConfigCommand::Check { file, config }) => {
                Target::of_path(config.as_ref().unwrap_or(file), FILE_DEFAULT)
            }
            Self::Cert(cert::CertCommand::Show { path: None, name }) => {
                if options.peer.is_some() && name.is_none() {
                    Target::SelectedPeer
                } else {
                    Target::DefaultFiles
                }
            }
            Self::Status(args) if args.calls_local_network(options) => Target::LocalNetwork,
            Self::Trace(args) if args.all && options.selects_local_network() => Target::LocalNetwork,
            Self::Bans { all: true }
            | Self::Ban(bans::LocalBanArgs { all: true, .. })
            | Self::Unban(bans::LocalUnbanArgs { all: true, .. })
            | Self::Bundle(bundle::LocalBundleArgs { all: true, .. }) => Target::LocalNetwork,
            Self::Bundle(args) => Target::of_admin(args.admin.as_deref()),
            Self::Dashboard(args) => Target::of_admin(args.admin.as_deref()),
            Self::Enrol(_) => Target::Operator,
            Self::Members
            | Self::Submit(_)
            | Self::Tail(_)
            | Self::Export(_)
            | Self::Consume(_)
            | Self::Get(_)
            | Self::Search(_)
            | Self::Trace(_)
            | Self::Events(_)
            | Self::Holders(_)
            | Self::Wait(_)
            | Self::Outbox(_)
            | Self::Quarantine { .. }
            | Self::Cursors(_)
            | Self::Register(_)
            | Self::Status(_)
            | Self::Peers
            | Self::Links
            | Self::Ping(_)
            | Self::Bans { .. }
            | Self::Ban(_)
            | Self::Unban(_)
            | Self::Drain(_)
            | Self::Resume
            | Self::Backup(
                BackupCommand::Write(_)
                | BackupCommand::Retire { .. }
                | BackupCommand::Restore { .. }
                | BackupCommand::AcceptExpired,
            )
            | Self::Config(ConfigCommand::Show { file: None, config: None })
            | Self::Store(StoreCommand::AcceptLoss(_)) => Target::SelectedPeer,
            Self::Init(_)
            | Self::Join(_)
            | Self::Recover(_)
            | Self::Run(_)
            | Self::Dev(_)
            | Self::Backup(_)
            | Self::Verify(_)
            | Self::Nat(_)
            | Self::Config(_)
            | Self::Metrics
            | Self::Cert(_)
            | Self::Application(_)
            | Self::Reference
            | Self::Routes
            | Self::Manual { .. }
            | Self::Completions { .. } => Target::Arguments,
        }
    }

    /// Whether the command prints the same whatever `--output` says.
    pub(super) fn has_one_format(&self) -> bool {
        match self {
            Self::Invite(args) => !args.list,
            Self::Get(args) => !args.headers,
            Self::Cert(command) => !matches!(command, cert::CertCommand::Show { .. }),
            Self::Init(_)
            | Self::Join(_)
            | Self::Remove(_)
            | Self::Readmit(_)
            | Self::Promote(_)
            | Self::Recover(_)
            | Self::Connect(_)
            | Self::Run(_)
            | Self::Dev(_)
            | Self::Resume
            | Self::Consume(_)
            | Self::Wait(_)
            | Self::Export(_)
            | Self::Bundle(_)
            | Self::Application(_)
            | Self::Enrol(_)
            | Self::Completions { .. }
            | Self::Outbox(OutboxVerb::Export { .. })
            | Self::Backup(
                BackupCommand::Key
                | BackupCommand::Retire { .. }
                | BackupCommand::AcceptExpired
                | BackupCommand::ExtractErased { .. },
            )
            | Self::Config(ConfigCommand::Reference) => true,
            _ => false,
        }
    }
}
