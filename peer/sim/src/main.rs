//! The entry point of `sorcha-peer-sim`, the simulator of peer networks. The commands are defined in
//! `cli.rs`.

use std::process::ExitCode;

use clap::Parser;
use sorcha_peer_sim::cli::Cli;

/// The simulator allocates and frees millions of times; jemalloc does that without searching free lists.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> anyhow::Result<ExitCode> {
    Cli::parse().run(&mut std::io::stdout().lock())
}
