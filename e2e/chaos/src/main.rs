//! The chaos run: takes the real programs through a random history of mishaps and administration, and checks
//! the documented promises (docs/internals/how-it-is-tested.md).
//!
//! `history` says what happens, and `run` makes it happen in the `world`, with an `admin`, `applications` and
//! a `survey`. All that they do and see goes into the `journal`, which the `model` judges.

mod admin;
mod applications;
mod campaign;
mod cast;
mod history;
mod journal;
mod marker;
mod model;
mod report;
mod run;
mod sandbox;
mod survey;
mod world;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use clap::error::ErrorKind;
use clap::{Parser, value_parser};

use campaign::Campaign;
use history::choose::{self, Kind};
use history::timeline::{History, SECONDS_MAX};
use report::{Conclusion, Report, print};
use sandbox::Sandbox;

/// Run the real programs through random mishaps and administration, and check the documented promises.
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask chaos")]
#[command(after_help = "\
It needs Linux, root, Python, Node.js, and what `cargo xtask test --install=tools,released --no-run` installs.
docs/internals/how-it-is-tested.md explains the promises and the report.

Exit codes: 0 no promise is broken, 1 a promise is broken, 2 usage, 3 the harness failed.")]
struct Cli {
    /// Seeds to run, separated by commas [default: a new one].
    #[arg(long = "seed", value_name = "N", value_delimiter = ',')]
    seeds: Vec<u64>,
    /// Start one new seed after another for this long.
    #[arg(long = "for", value_name = "MINUTES", conflicts_with = "seeds")]
    minutes: Option<u32>,
    /// Length of each history, without the set-up and the calm checks. With --shops, the default is 240.
    #[arg(long, default_value_t = 90, default_value_if("shops", "true", "240"), value_parser = value_parser!(u64).range(1..=SECONDS_MAX))]
    seconds: u64,
    /// Use these kinds of steps, separated by commas. Most steps are undone later, so `revoke` also grants,
    /// and `remove` also readmits [default: the seed chooses some].
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    only: Vec<Kind>,
    /// Cause one fault a minute, and print the share of submissions that succeed within 10 s.
    #[arg(long, conflicts_with = "only")]
    availability: bool,
    /// Put two tills into one shop, and cut its line for longer than the retention.
    #[arg(long, conflicts_with_all = ["only", "availability"])]
    shops: bool,
    /// Replay the history.json of an earlier run.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "minutes", "seconds", "only", "shops"])]
    history: Option<PathBuf>,
    /// Judge the journal.jsonl of an earlier run again, and run nothing.
    #[arg(long, value_name = "FILE", exclusive = true)]
    journal: Option<PathBuf>,
    /// Print the histories, and run nothing.
    #[arg(long, conflicts_with = "minutes")]
    dry_run: bool,
    /// If a promise is broken, start shorter histories for this long, to find the steps that matter.
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    shorten: u64,
    /// Number of runs at the same time.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    jobs: u8,
    /// Test the sorcha-peer and sorcha-operator in this directory [default: those of this clone].
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Keep the history, journal and logs of every run here [default: keep those of failed runs in
    /// target/chaos].
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// Play the history in this folder. Only the sandbox passes this option.
    #[arg(long, hide = true, exclusive = true)]
    inside: Option<PathBuf>,
}

impl Cli {
    fn execute(&self) -> Result<Conclusion> {
        if let Some(folder) = &self.inside {
            sandbox::ensure_inside()?;
            run::play(folder)?;
            return Ok(Conclusion::Passed);
        }
        if let Some(path) = &self.journal {
            let report = Report::judge(&or_usage_error(journal::read(path)), None);
            print(&report.to_string());
            return Ok(report.conclusion());
        }
        let histories = self.histories()?;
        if self.dry_run {
            for history in histories {
                print(&format!("Seed {}:\n{history}", history.seed));
            }
            return Ok(Conclusion::Passed);
        }
        let campaign = Campaign {
            sandbox: Sandbox::prepare(self.programs.as_deref(), self.keep.as_deref())?,
            jobs: self.jobs,
            shortening: Duration::from_secs(self.shorten),
            keeps_all: self.keep.is_some(),
        };
        let totals = campaign.run(histories);
        print(&totals.describe_runs());
        if self.availability {
            print(&totals.describe_availability());
        }
        Ok(totals.conclusion())
    }

    fn histories(&self) -> Result<Box<dyn Iterator<Item = History> + Send + '_>> {
        if let Some(path) = &self.history {
            return Ok(Box::new(std::iter::once(or_usage_error(History::read(path)))));
        }
        if !self.seeds.is_empty() {
            return Ok(Box::new(self.seeds.iter().map(move |seed| self.choose(*seed))));
        }
        let first = UNIX_EPOCH.elapsed()?.as_millis() as u64 % 1_000_000_000;
        let deadline = Instant::now() + Duration::from_mins(self.minutes.unwrap_or(0).into());
        let seeds = (first..u64::MAX).take_while(move |seed| *seed == first || Instant::now() < deadline);
        Ok(Box::new(seeds.map(move |seed| self.choose(seed))))
    }

    fn choose(&self, seed: u64) -> History {
        if self.availability {
            choose::one_fault_a_minute(seed, self.seconds)
        } else if self.shops {
            choose::long_outages(seed, self.seconds)
        } else {
            choose::episodes(seed, self.seconds, &self.only)
        }
    }
}

/// Exits as for any other invalid argument if a file that the user named cannot be used.
fn or_usage_error<T>(input: Result<T>) -> T {
    input.unwrap_or_else(|error| clap::Error::raw(ErrorKind::InvalidValue, format!("{error:#}\n")).exit())
}

fn main() -> ExitCode {
    let conclusion = Cli::parse().execute().unwrap_or_else(|error| {
        let _closed = writeln!(std::io::stderr(), "error: {error:#}");
        Conclusion::HarnessFailed
    });
    ExitCode::from(match conclusion {
        Conclusion::Passed => 0,
        Conclusion::PromiseBroken => 1,
        Conclusion::HarnessFailed => 3,
    })
}
