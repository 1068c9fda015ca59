//! `cargo xtask test`: runs all tests of the workspace, and ends with a summary of what ran, for how long, and what was skipped.

mod programs;
mod summary;

use std::time::Instant;

use anyhow::{Result, ensure};

use crate::shell::{Reported, Workspace, complain, human, run as run_command, say};
use summary::Summary;

/// The crate of the end-to-end tests.
const E2E: &str = "sorcha-e2e";

/// Run all tests of the workspace and say how many ran, and what was skipped and why.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask test                     everything
  cargo xtask test --unit              what needs no running peers
  cargo xtask test --e2e a_killed      end-to-end tests whose name contains `a_killed`

The last line reads `N passed, N failed, N skipped`.")]
pub(crate) struct Args {
    /// Only tests whose name contains this.
    filter: Option<String>,
    /// Only the tests inside the crates.
    #[arg(long, conflicts_with = "e2e")]
    unit: bool,
    /// Only the end-to-end tests, which start real peers.
    #[arg(long)]
    e2e: bool,
}

/// Builds and runs the tests, and prints the summary.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let started = Instant::now();
    say("Building the programs and all tests in debug (some minutes the first time, seconds later).");
    let to_run = match (args.unit, args.e2e) {
        (true, _) => vec!["--workspace", "--exclude", E2E],
        (_, true) => vec!["--package", E2E],
        _ => vec!["--workspace"],
    };
    // Build with the same package selection as the tests where possible, so that features are resolved once and nothing is compiled twice.
    let to_build =
        if args.e2e { vec!["--workspace", "--bins"] } else { [&to_run[..], &["--all-targets"]].concat() };
    run_command(workspace.cargo(["build"]).args(to_build))?;
    let programs = programs::build(workspace, &to_run)?;
    let built = started.elapsed();

    let filter = args.filter.as_deref();
    let mut summary = Summary::default();
    let mut report = |run: programs::Run| {
        say(&format!("\n=== {}, {}", run.name, human(run.took)));
        run.lines.iter().for_each(|line| say(line));
        summary.add(&run);
    };
    programs::run(programs, filter, &workspace.target_directory()?.join("debug"), &mut report)?;
    if !args.e2e {
        let mut examples = workspace.cargo(["test", "--doc", "--no-fail-fast", "--color", "never"]);
        examples.args(to_run).args(filter.iter().flat_map(|filter| ["--", filter]));
        report(programs::run_to_end("documentation".to_owned(), examples)?);
    }
    say("");
    for line in summary.report() {
        say(&line);
    }
    say(&format!("built in {}, ran in {}", human(built), human(started.elapsed().saturating_sub(built))));
    let failed = summary.failed();
    if failed > 0 {
        complain(&format!("{failed} tests failed; run one again with `cargo xtask test NAME`"));
    }
    say(&summary.closing_line());
    ensure!(failed == 0, Reported);
    Ok(())
}
