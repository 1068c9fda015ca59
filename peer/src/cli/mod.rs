//! The command line of `sorcha-peer`.
//!
//! Commands use the local API of a running peer like any other client; `run` is the peer itself.

mod account;
mod admin;
mod application;
mod bans;
mod bundle;
mod cert;
mod command;
mod config;
mod config_backup;
mod config_file;
mod dashboard;
mod dev;
mod drill_peer;
mod enrol;
mod help;
mod hints;
mod local_network;
mod membership;
mod nat;
mod network_status;
mod next_steps;
mod options;
mod own_peer;
mod preflight;
mod referenced_files;
mod status;
mod store;
mod target;
mod temporary_peer;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::CommandFactory as _;
use sorcha_cli::runtime::block_on;
use sorcha_cli::{Console, Failure, Format, completions};
use sorcha_client::{
    cursors, drain, events, export, get, links, members, outbox, ping, registers, search, submit, tail,
    trace, wait,
};
use sorcha_config::LoadedConfig;

use self::command::{Cli, Command, ConfigCommand, StoreCommand};
use self::config_file::FILE_DEFAULT;
use crate::run::ConfigSource;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    // Not locked, because other threads write the log of `run`.
    let mut out = sorcha_cli::terminal::stdout();
    let mut err = sorcha_cli::terminal::stderr();
    ExitCode::from(run(std::env::args_os(), &mut Console::standard("sorcha-peer", &mut out, &mut err)))
}

/// Parses and runs one command line, and returns the exit code.
fn run(args: impl IntoIterator<Item = impl Into<OsString>>, console: &mut Console<'_>) -> u8 {
    let args: Vec<OsString> = args.into_iter().map(Into::into).collect();
    match hints::find_hint(&args) {
        Some(hint) => console.end(Err(Failure::Usage(hint))),
        None => console.execute(args, dispatch),
    }
}

fn dispatch(cli: Cli, console: &mut Console<'_>) -> Result<(), Failure> {
    let options = cli.options.or_environment();
    let format = options.output;
    cli.command.target(&options).check(&options, console)?;
    if format != Format::Table && cli.command.has_one_format() {
        console.warn("--output has no effect, because this command has only one format");
    }
    match cli.command {
        Command::Init(args) => start(block_on(membership::init(&args, console))?),
        Command::Invite(args) => block_on(membership::invite(&args, format, console)),
        Command::Join(args) => start(block_on(membership::join(&args, console))?),
        Command::Members => block_on(members::members(&options, console)),
        Command::Remove(args) => block_on(membership::remove(&args, console)),
        Command::Readmit(args) => block_on(membership::readmit(&args, console)),
        Command::Audit(args) => block_on(membership::audit(&args, format, console)),
        Command::Connect(args) => block_on(membership::connect(&args, console)),
        Command::Promote(args) => membership::promote(&args, console),
        Command::Recover(args) => start(block_on(membership::recover(&args, console))?),
        Command::Run(args) => run_peer(&args.config, args.name.as_deref()),
        Command::Dev(args) => dev::run_dev_peer(&args, console),
        Command::Submit(args) => block_on(submit::submit(&options, &args, console)),
        Command::Tail(args) => block_on(tail::tail(&options, &args, console)),
        Command::Export(args) => block_on(export::export(&options, &args, console)),
        Command::Verify(args) => {
            crate::sha256::use_fastest();
            sorcha_proof::verify(&args, format, console)
        }
        Command::Consume(args) => block_on(async {
            let consumer = options.for_consumer()?;
            sorcha_client::warn_of_mistyped_registers(&options, &args.registers, &args.register_patterns, console).await;
            sorcha_consume::consume(consumer, &args, console).await
        }),
        Command::Get(args) => block_on(get::get(&options, &args, console)),
        Command::Search(args) => block_on(search::search(&options, &args, console)),
        Command::Trace(args) if args.all && !options.selects_local_network() => {
            block_on(trace::through_peer(&options, &args, console))
        }
        Command::Trace(args) if args.all => {
            let peers = options.for_each_peer()?;
            block_on(trace::everywhere(peers, &args, format, console))
        }
        Command::Trace(args) => block_on(trace::trace(&options, &args, console)),
        Command::Events(args) => block_on(events::events(&options, &args, console)),
        Command::Holders(args) => block_on(outbox::holders(&options, &args, console)),
        Command::Wait(_) => block_on(wait::wait_until_synced(&options, console)),
        Command::Outbox(command) => block_on(outbox::outbox(&options, &command, console)),
        Command::Quarantine { retry } => block_on(outbox::quarantine(&options, retry, console)),
        Command::Cursors(command) => block_on(cursors::cursors(&options, &command, console)),
        Command::Register(command) => block_on(registers::register(&options, command, console)),
        Command::Backup(command) => block_on(sorcha_backup::run(&options, &drill_peer::InProcessHost, &command, console)),
        Command::Status(args) => block_on(Box::pin(status::status(&options, &args, console))),
        Command::Peers => block_on(links::peers(&options, console)),
        Command::Links => block_on(links::links(&options, console)),
        Command::Ping(args) => block_on(ping::ping(&options, &args, console)),
        Command::Bans { all: true } => block_on(bans::list_all(&options, console)),
        Command::Bans { all: false } => block_on(sorcha_client::bans::list(&options, console)),
        Command::Ban(args) => block_on(bans::ban(&options, &args, console)),
        Command::Unban(args) => block_on(bans::unban(&options, &args, console)),
        Command::Drain(args) => block_on(drain::drain(&options, &args, console)),
        Command::Resume => block_on(drain::resume(&options, console)),
        Command::Nat(args) => block_on(nat::nat(&args, format, console)),
        Command::Dashboard(args) => block_on(dashboard::dashboard(&options, &args, console)),
        Command::Bundle(args) => block_on(bundle::bundle(&options, &args, console)),
        Command::Preflight(args) => block_on(preflight::preflight(&options, &args, console)),
        Command::Config(ConfigCommand::Check { file, config }) => config::check(&config.unwrap_or(file), format, console),
        Command::Config(ConfigCommand::Show { file: None, config: None }) if options.peer.is_some() => {
            block_on(config::show_running(&options, console))
        }
        Command::Config(ConfigCommand::Show { file: None, config: None }) if options.api.is_some() => Err(Failure::Usage(
            "--api cannot show the settings of a running peer: name the peer with --peer, or open its dashboard"
                .to_owned(),
        )),
        Command::Config(ConfigCommand::Show { file, config }) => {
            config::show(config.or(file).as_deref().unwrap_or(Path::new(FILE_DEFAULT)), format, console)
        }
        Command::Config(ConfigCommand::Reference) => console.print(&sorcha_config::reference_markdown()),
        Command::Metrics => metrics(format, console),
        Command::Store(StoreCommand::Check(args)) => store::check_store(&args.directory, format, console),
        Command::Store(StoreCommand::Stats(args)) => store::show_stats(&args.directory, format, console),
        Command::Store(StoreCommand::Repair { store, confirm }) => store::repair_store(&store.directory, confirm, format, console),
        Command::Store(StoreCommand::AcceptLoss(confirm)) => block_on(sorcha_client::status::accept_loss(&options, confirm, console)),
        Command::Store(StoreCommand::Import { store, via, confirm }) => store::import_store(&store.directory, via.as_deref(), confirm, format, console),
        Command::Cert(command) => block_on(cert::cert(&command, &options, console)),
        Command::Application(command) => application::application(&command, console),
        Command::Enrol(args) => block_on(enrol::enrol(&args, console)),
        Command::Reference => console.print(&sorcha_cli::reference::markdown("sorcha-peer", &Cli::command())),
        Command::Routes => console.print(&sorcha_peer_api::routes_markdown()),
        Command::Manual { directory } => Ok(sorcha_cli::manual::write_pages(Cli::command(), &directory)?),
        Command::Completions { shell } => {
            console.print(&completions::script(shell, Cli::command(), "sorcha-peer"))
        }
    }
}

fn metrics(format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let list = sorcha_peer_node::telemetry::metrics::Metrics::default().list();
    match format {
        Format::Table => Ok(write!(console.out, "{}", sorcha_metrics::format_columns(&list))?),
        Format::Json | Format::Yaml => console.value(format, &list),
    }
}

/// Runs the peer with this configuration, if there is one.
fn start(config: Option<PathBuf>) -> Result<(), Failure> {
    config.map_or(Ok(()), |config| run_peer(&config, None))
}

fn run_peer(config: &Path, name: Option<&str>) -> Result<(), Failure> {
    let source =
        ConfigSource { path: config.to_owned(), name: name.map(str::to_owned), load: load_for_start };
    crate::run::run(&source, config == Path::new(FILE_DEFAULT))
}

fn load_for_start(config: &Path, name: Option<&str>) -> Result<(LoadedConfig, [u8; 32]), Failure> {
    let (loaded, sha256) = config_file::load_with_digest(config, name, sorcha_config::Mode::Strict)?;
    if loaded.mode == sorcha_config::Mode::Strict {
        referenced_files::check_start(&loaded.config, config)?;
    }
    Ok((loaded, sha256))
}
