//! Benchmarks of real peers: real processes, sockets, mutual TLS and disks. This program measures and prints
//! one JSON object; `cargo xtask bench` runs the benchmarks by name and compares the results with their
//! thresholds.
//!
//! Peers that are measured one by one run the real program (`--program`); crowds run in a few processes that
//! hold many peers each, made of the very same parts (`sorcha_peer::embedded`).

mod application_port;
mod attacker;
mod attacks;
mod backup;
mod client;
mod cost;
mod crowd;
mod discovery;
mod export;
mod far;
mod figures;
mod frames;
mod growth;
mod host;
mod interfaces;
mod mixed;
mod outbox;
mod rungs;
mod shops;
mod sink;
mod submit;
mod thousand;
mod throughput;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};

/// The same allocator as the real program.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Measures real peers.
#[derive(Debug, Parser)]
#[command(name = "bench")]
struct Cli {
    /// The real program
    #[arg(long, global = true, default_value = "target/release/sorcha-peer")]
    program: PathBuf,
    /// Where peers keep their state: a directory on the disk to be measured
    #[arg(long, global = true, default_value = "target")]
    directory: PathBuf,
    /// Address of this machine that peers listen on
    #[arg(long, global = true, default_value = "127.0.0.1")]
    host: std::net::Ipv4Addr,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Durable acknowledgements a second of one peer
    Submit(submit::Args),
    /// An application's rates through the TLS port and on loopback
    ApplicationPort(application_port::Args),
    /// How fast what was accepted during an outage reaches the other side
    Outbox(outbox::Args),
    /// What a transaction costs as the store grows
    Growth(growth::Args),
    /// The rates and the memory of a backup and a restore, beside an empty peer that catches up
    Backup(backup::Args),
    /// The rates and the memory of `export` and `submit --import`, and the rate of `search`
    Export(export::Args),
    /// Each feature through REST, gRPC, the commands and the libraries, ranked by the gap to the fastest
    Interfaces(interfaces::Args),
    /// What a link carries on each rung of the ladder
    Rungs(rungs::Args),
    /// A steady load over five peers, and the largest that holds
    Throughput(throughput::Args),
    /// Publishers and subscribers on both APIs: the training run of `cargo xtask pgo`
    Mixed(mixed::Args),
    /// How soon peers find each other, and forget those that are gone
    Discovery(discovery::Args),
    /// Shops behind NATs link to each other, and go on without their head office
    Shops(shops::Args),
    /// A network of very many peers on this machine: links, reach, memory
    Thousand(thousand::Args),
    /// What attackers take from those who use a peer
    Attacks(attacks::Args),
    /// One attacker (started by the others)
    #[command(hide = true)]
    Attack {
        #[arg(value_enum)]
        kind: attacker::Kind,
        /// Whom
        at: std::net::SocketAddrV4,
        /// From whom to learn first
        victim: std::net::SocketAddrV4,
        /// Ids of transactions, one in each line
        known: PathBuf,
        seconds: u64,
        /// Directory of the peer as which it comes
        identity: PathBuf,
    },
    /// Reads all and keeps nothing (started by the others)
    #[command(hide = true)]
    Sink {
        at: String,
        /// Directory of the peer as which it answers
        identity: PathBuf,
    },
    /// Some peers in this process (started by the others)
    #[command(hide = true)]
    Host {
        /// Directories of the peers
        #[arg(required = true)]
        peers: Vec<PathBuf>,
    },
}

fn main() -> Result<()> {
    let cli = Cli::parse();
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_max_level(tracing::Level::WARN).init();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        match &cli.command {
            Command::Host { peers } => return host::run(peers).await,
            Command::Sink { at, identity } => return sink::run(at, identity).await,
            Command::Attack { kind, at, victim, known, seconds, identity } => {
                let attacker_report = attacker::run(*kind, *at, *victim, known, *seconds, identity).await?;
                return Ok(writeln!(std::io::stdout(), "{attacker_report}")?);
            }
            _ => {}
        }
        let scratch =
            tempfile::Builder::new().prefix("bench-").tempdir_in(&cli.directory).with_context(|| {
                format!("no directory in {}: name one with --directory", cli.directory.display())
            })?;
        let program = std::path::absolute(&cli.program)?;
        let directory = std::path::absolute(scratch.path())?;
        let place = crowd::Place { program, directory, host: cli.host };
        let report = match &cli.command {
            Command::Submit(args) => submit::run(&place, args).await?,
            Command::ApplicationPort(args) => application_port::run(&place, args).await?,
            Command::Outbox(args) => outbox::run(&place, args).await?,
            Command::Growth(args) => growth::run(&place, args).await?,
            Command::Backup(args) => backup::run(&place, args).await?,
            Command::Export(args) => export::run(&place, args).await?,
            Command::Interfaces(args) => tokio::task::block_in_place(|| interfaces::run(&place, args))?,
            Command::Rungs(args) => rungs::run(&place, args).await?,
            Command::Throughput(args) => throughput::run(&place, args).await?,
            Command::Mixed(args) => mixed::run(&place, args).await?,
            Command::Discovery(args) => discovery::run(&place, args).await?,
            Command::Shops(args) => shops::run(&place, args)?,
            Command::Thousand(args) => thousand::run(&place, args).await?,
            Command::Attacks(args) => attacks::run(&place, args).await?,
            Command::Host { .. } | Command::Sink { .. } | Command::Attack { .. } => {
                unreachable!("handled above")
            }
        };
        writeln!(std::io::stdout(), "{report}")?;
        Ok(())
    })
}
