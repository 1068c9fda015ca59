//! `cargo xtask test`: runs all tests of the workspace, and ends with a summary of what ran, for how long, and what was skipped.

mod install;
mod programs;
mod schedule;
mod summary;

use std::time::Instant;

use anyhow::{Result, ensure};

use crate::shell::{Reported, Workspace, human, print_error, print_line, run as run_command};
use install::Part;
use summary::Summary;

/// The crate of the end-to-end tests.
const E2E: &str = "sorcha-e2e";

/// Run all tests of the workspace and say how many ran, and what was skipped and why.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask test                     everything that this machine can run
  cargo xtask test --install           first installs what tests would be skipped for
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
    /// First install what the tests need: all parts, or those named. Uses apt-get, with sudo unless you are root.
    #[arg(long, value_name = "PART", num_args = 0.., require_equals = true, value_delimiter = ',')]
    install: Option<Vec<Part>>,
    /// Only install.
    #[arg(long, requires = "install")]
    no_run: bool,
}

/// Builds and runs the tests, and prints the summary.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    if let Some(parts) = &args.install {
        install::install(workspace, parts)?;
    }
    if args.no_run {
        return Ok(());
    }
    let started = Instant::now();
    print_line("Building the programs and all tests in debug (some minutes the first time, seconds later).");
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
        print_line(&format!("\n=== {}, {}", run.name, human(run.took)));
        run.lines.iter().for_each(|line| print_line(line));
        summary.add(&run);
    };
    programs::run(programs, filter, &workspace.target_directory()?.join("debug"), &mut report)?;
    if !args.e2e {
        let mut examples = workspace.cargo(["test", "--doc", "--no-fail-fast", "--color", "never"]);
        examples.args(to_run).args(filter.iter().flat_map(|filter| ["--", filter]));
        report(programs::run_to_end("documentation".to_owned(), examples)?);
    }
    print_line("");
    for line in summary.report() {
        print_line(&line);
    }
    print_line(&format!(
        "built in {}, ran in {}",
        human(built),
        human(started.elapsed().saturating_sub(built))
    ));
    if args.install.is_none() && summary.has_skips() {
        print_line("`cargo xtask test --install` installs what most skipped tests need");
    }
    let failed = summary.failed();
    if failed > 0 {
        print_error(&format!("{failed} tests failed; run one again with `cargo xtask test NAME`"));
    }
    print_line(&summary.closing_line());
    ensure!(failed == 0, Reported);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn install_takes_parts_only_after_an_equals_sign() {
        let parse =
            |line: &str| Cli::try_parse_from(line.split(' ')).map(|cli| (cli.args.install, cli.args.filter));
        assert_eq!(parse("test --install tools").unwrap(), (Some(vec![]), Some("tools".to_owned())));
        let parts = vec![Part::Tools, Part::Images];
        assert_eq!(
            parse("test --install=tools,images chaos").unwrap(),
            (Some(parts), Some("chaos".to_owned()))
        );
        assert!(parse("test --no-run").is_err());
    }

    #[test]
    fn ci_fails_for_a_skip_that_it_does_not_name_with_its_reason() {
        let check = |output: &str| {
            let mut summary = Summary::default();
            let lines = output.lines().map(str::to_owned).collect();
            let took = std::time::Duration::ZERO;
            summary.add(&programs::Run { name: "any".to_owned(), lines, took, is_ok: true });
            let log = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&log, summary.report().join("\n") + "\n").unwrap();
            let script = Workspace::find().unwrap().root().join(".ci/run");
            let checked = Command::new(script).arg("--skips").arg(log.path()).output().unwrap();
            (checked.status.success(), String::from_utf8_lossy(&checked.stdout).into_owned())
        };
        let named = "SKIPPED: smoke_1: no cluster here: run `cargo xtask cluster test`\n";
        assert!(check(named).0);
        for (line, unnamed) in [
            ("SKIPPED: smoke_1: jq [1.6] is missing", "smoke_1: jq [1.6] is missing"),
            ("test slow ... ignored, benchmark of this disk", "slow: benchmark of this disk"),
            ("test slow ... ignored", "slow: ignored without a reason"),
        ] {
            let (is_ok, output) = check(&format!("{named}{line}"));
            assert!(!is_ok && output.lines().skip(1).eq([unnamed]), "{output}");
        }
    }
}
