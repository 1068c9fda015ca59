//! The command line: turns flags into scenarios and prints their reports.

use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::{Args, Parser, Subcommand, ValueEnum};
use serde::Serialize;

use crate::injected_fault::InjectedFault;
use crate::picture;
use crate::scenario::bulk::file::{BulkFile, Reports, read as read_bulk};
use crate::scenario::cell_report::CellReport;
use crate::scenario::cells::{self, Bars};
use crate::scenario::discovery::{self, Discovery};
use crate::scenario::files::{self, BadInput, count};
use crate::scenario::matrix;
use crate::scenario::reach::Reach;
use crate::scenario::soak::report::{InjectedFaultReport, InjectedFaultsReport};
use crate::scenario::soak::shops::Shops;
use crate::scenario::soak::{Cursors, Soak};
use crate::world::Settings;

/// Simulates Sorcha peers by running the real protocol code with a virtual clock, network and disk.
///
/// The same seed gives the same run; compare the trace hashes at the end to confirm it. Exit codes: 0 all
/// checks passed, 1 a property was violated or a submission was not accepted, 2 a bad argument.
#[derive(Debug, Parser)]
#[command(name = "sorcha-peer-sim", version, propagate_version = true)]
pub struct Cli {
    /// What to simulate.
    #[command(subcommand)]
    command: Command,
    /// Output format of the report
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table)]
    output: Format,
}

/// What to simulate.
#[derive(Debug, Subcommand)]
enum Command {
    /// Measure how fast transactions reach all peers, and how much traffic that takes
    Reach(Box<ReachArgs>),
    /// Simulate peer discovery, churn and eclipse attacks from scenario files
    Discovery(DiscoveryArgs),
    /// Simulate catch-up after an absence, or large transfers over a slow link, from scenario files
    Bulk(BulkArgs),
    /// Inject random faults into a small network and check that all properties hold
    Soak(Box<SoakArgs>),
    /// Cut the lines of shops for longer than their tills' retention, and check that no sale is lost
    Shops(Shops),
    /// Inject each known bug in turn and verify that the checker of `soak` or `shops` catches it
    #[command(name = "plants")]
    InjectedFaults(InjectedFaultsArgs),
}

/// Flags of `reach`.
#[derive(Debug, Args)]
struct ReachArgs {
    #[command(flatten)]
    reach: Reach,
    /// Run this scenario file, or all .yaml files in this directory; can be repeated. Each combination of
    /// network size and delay in a file is called a cell
    #[arg(long, value_name = "FILE", conflicts_with_all = flags_of::<Reach>())]
    scenario: Vec<PathBuf>,
    /// Run only the cells whose name contains this text
    #[arg(long, value_name = "TEXT", requires = "scenario")]
    only: Option<String>,
    /// Run only the cells with at most this many peers
    #[arg(long, value_name = "N", requires = "scenario")]
    peers_max: Option<usize>,
    /// Runs per cell, overriding the scenario file (1 to 1000)
    #[arg(long, value_name = "N", requires = "scenario", value_parser = clap::value_parser!(u64).range(1..=1000))]
    seeds: Option<u64>,
    /// Cells to run in parallel (1 to 64); cells with 5000 or more peers run alone
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = count(1..=64))]
    jobs: usize,
    /// Exit with 1 if a cell misses a threshold (`bars` in the scenario file)
    #[arg(long, requires = "scenario")]
    check: bool,
    /// Write an SVG chart of the share of peers that hold a transaction over time
    #[arg(long, value_name = "FILE")]
    picture: Option<PathBuf>,
}

/// Flags of `discovery`.
#[derive(Debug, Args)]
struct DiscoveryArgs {
    /// Run this file, or all .yaml files in this directory; can be repeated
    #[arg(long, value_name = "FILE", required = true)]
    scenario: Vec<PathBuf>,
    /// Run only the scenarios whose name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Runs per scenario, overriding the scenario file (1 to 1000)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    seeds: Option<u64>,
    /// Runs to execute in parallel (1 to 64)
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = count(1..=64))]
    jobs: usize,
    /// Exit with 1 if a threshold (`bars` in the scenario file) is missed
    #[arg(long)]
    check: bool,
}

/// Flags of `bulk`.
#[derive(Debug, Args)]
struct BulkArgs {
    /// Run this file, or all .yaml files in this directory; can be repeated
    #[arg(long, value_name = "FILE", required = true)]
    scenario: Vec<PathBuf>,
    /// Exit with 1 if a threshold (`bars` in the scenario file) is missed
    #[arg(long)]
    check: bool,
}

/// Flags of `soak`.
#[derive(Debug, Args)]
struct SoakArgs {
    #[command(flatten)]
    soak: Soak,
    /// Print the faults and rates that the first seed chooses, in the format of --file, and exit
    #[arg(long)]
    print_mix: bool,
}

/// Flags of `plants`.
#[derive(Debug, Args)]
struct InjectedFaultsArgs {
    /// Maximum number of seeds to try for each bug (1 to 1000)
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=1000))]
    seeds: u64,
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
}

/// Forms of reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
    Yaml,
}

impl Cli {
    /// Runs what was asked for and writes its report.
    pub fn run(self, out: &mut dyn Write) -> anyhow::Result<ExitCode> {
        match self.command.run(self.output, out) {
            Ok(true) => Ok(ExitCode::SUCCESS),
            Ok(false) => Ok(ExitCode::FAILURE),
            Err(error) => {
                let bad: BadInput = error.downcast()?;
                complain(&format!("error: {bad}"));
                Ok(ExitCode::from(2))
            }
        }
    }
}

impl Command {
    /// Runs the command. Returns whether all its checks passed.
    fn run(self, output: Format, out: &mut dyn Write) -> anyhow::Result<bool> {
        match self {
            Self::Reach(args) if args.scenario.is_empty() => {
                let report = args.reach.run();
                show(out, output, &report)?;
                let all_accepted = report.accepted == args.reach.transactions;
                draw(args.picture.as_deref(), &[CellReport::of("reach", Bars::default(), vec![report])])?;
                Ok(all_accepted)
            }
            Self::Reach(args) => {
                let mut cells = cells::read(&args.scenario)?;
                cells.retain(|cell| {
                    args.only.as_ref().is_none_or(|text| cell.name.contains(text))
                        && args.peers_max.is_none_or(|most| cell.reach.peers <= most)
                });
                ensure!(
                    !cells.is_empty(),
                    BadInput(
                        "no cell matches --only and --peers-max; relax or remove these flags".to_owned()
                    )
                );
                for cell in &mut cells {
                    cell.seeds = args.seeds.unwrap_or(cell.seeds);
                }
                let report = matrix::run(&cells, args.jobs, &|cell| complain(&cell.line()));
                show(out, output, &report)?;
                draw(args.picture.as_deref(), &report.cells)?;
                Ok(!args.check || report.missed() == 0)
            }
            Self::Discovery(args) => {
                let mut scenarios = files::read(&args.scenario, |text| Ok(vec![Discovery::read(text)?]))?;
                scenarios
                    .retain(|scenario| args.only.as_ref().is_none_or(|text| scenario.name.contains(text)));
                ensure!(
                    !scenarios.is_empty(),
                    BadInput("no scenario name matches --only; change or remove the flag".to_owned())
                );
                for scenario in &mut scenarios {
                    scenario.seeds = args.seeds.unwrap_or(scenario.seeds);
                }
                let report = discovery::run(&scenarios, args.jobs, &|run| {
                    let Discovery { name, seed, .. } = &run.conditions;
                    complain(&format!("{name}, seed {seed}: {:.0} s", run.real_s));
                });
                show(out, output, &report)?;
                Ok(!args.check || !report.misses())
            }
            Self::Bulk(args) => {
                let reports = Reports(read_bulk(&args.scenario)?.iter().map(BulkFile::run).collect());
                show(out, output, &reports)?;
                Ok(!args.check || reports.0.iter().all(|report| report.missed.is_empty()))
            }
            Self::Soak(args)
                if args.soak.cursors == Some(Cursors::Failover) && args.soak.describes_network() =>
            {
                let message =
                    "--cursors failover chooses its own network; remove the flags that describe one";
                Err(BadInput(message.to_owned()).into())
            }
            Self::Soak(args) if args.print_mix => {
                write!(out, "{}", args.soak.mix_of(args.soak.seed).write())?;
                Ok(true)
            }
            Self::Soak(args) => {
                let report = args.soak.run()?;
                show(out, output, &report)?;
                Ok(!report.failed())
            }
            Self::Shops(shops) => {
                let report = shops.run()?;
                show(out, output, &report)?;
                Ok(!report.failed())
            }
            Self::InjectedFaults(args) => {
                let mut faults = Vec::new();
                for injected in InjectedFault::value_variants().iter().copied() {
                    let runs = if injected.shows_in_shops() {
                        args.shops(injected).run()
                    } else {
                        args.soak(injected).run()
                    };
                    faults.push(InjectedFaultReport::of(injected, &runs?));
                }
                let report = InjectedFaultsReport { faults };
                show(out, output, &report)?;
                Ok(report.all_caught())
            }
        }
    }
}

impl InjectedFaultsArgs {
    fn shops(&self, injected: InjectedFault) -> Shops {
        Shops { seeds: self.seeds, seed: self.seed, trace: None, injected: Some(injected) }
    }

    fn soak(&self, injected: InjectedFault) -> Soak {
        Soak {
            seeds: self.seeds,
            seed: self.seed,
            peers: None,
            malicious: None,
            routers: Some(0.0),
            cursors: None,
            sites: false,
            registers: false,
            erasures: false,
            seconds: 60,
            mix: None,
            trace: None,
            injected: Some(injected),
            settings: Settings::default(),
        }
    }
}

/// The ids of the flags that `T` defines.
fn flags_of<T: Args>() -> Vec<clap::Id> {
    let command = T::augment_args(clap::Command::new("flags"));
    command.get_arguments().map(|flag| flag.get_id().clone()).collect()
}

/// Writes a line to standard error, ignoring a closed stream.
fn complain(line: &str) {
    let _closed = writeln!(std::io::stderr().lock(), "{line}");
}

fn draw(path: Option<&Path>, cells: &[CellReport]) -> anyhow::Result<()> {
    let Some(path) = path else { return Ok(()) };
    let picture = picture::reach_over_time(cells);
    std::fs::write(path, picture).with_context(|| format!("{} cannot be written", path.display()))
}

fn show(out: &mut dyn Write, format: Format, report: &(impl Serialize + Display)) -> anyhow::Result<()> {
    match format {
        Format::Table => write!(out, "{report}")?,
        Format::Json => writeln!(out, "{}", serde_json::to_string_pretty(report)?)?,
        Format::Yaml => write!(out, "{}", serde_saphyr::to_string(report)?)?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(args: &[&str]) -> String {
        let error = Cli::try_parse_from(args).expect_err("the arguments are bad");
        assert_eq!(error.exit_code(), 2);
        error.to_string()
    }

    #[test]
    fn a_bad_value_is_refused_with_flag_value_and_range() {
        for (flag, value, range) in [
            ("--peers", "1", "2..=20000"),
            ("--dead", "1.5", "from 0 to 0.9"),
            ("--delay-ms", "NaN", "from 0.1 to 10000"),
            ("--sigma", "wide", "from 0 to 3"),
            ("--output", "xml", "table, json, yaml"),
        ] {
            let text = refusal(&["sorcha-peer-sim", "reach", flag, value]);
            assert!(text.contains(flag) && text.contains(value) && text.contains(range), "{text}");
        }
        assert!(refusal(&["sorcha-peer-sim", "soak", "--seeds", "0"]).contains("1..=1000000"));
        assert!(refusal(&["sorcha-peer-sim", "soak", "--malicious", "0.5"]).contains("from 0 to 0.33"));
    }
}
