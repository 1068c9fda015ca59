//! `cargo xtask test`: runs the tests of the workspace, and ends with a summary of what ran, for how long,
//! and what was skipped.

mod install;
mod programs;
mod schedule;
mod suites;
mod summary;

use std::time::Instant;

use anyhow::{Result, ensure};

use crate::shell::{Reported, Workspace, human, print_error, print_line};
use install::Part;
pub(crate) use suites::BASIC_EXAMPLE;
use suites::Selection;
use summary::Summary;

/// Run the tests that need only Rust, gcc and make, or with --all every test.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask test                     the tests that need only Rust, gcc and make
  cargo xtask test --all               every test; first installs what they need
  cargo xtask test --unit              the tests inside the crates
  cargo xtask test bridge::            every test whose name contains `bridge::`; installs nothing

The last line reads `N passed, N failed, N skipped`.")]
pub(crate) struct Args {
    /// Only tests whose name contains this.
    filter: Option<String>,
    /// Also test every language, Kubernetes version, release, package and network lab. First installs what
    /// they need, with apt-get, and with sudo unless you are root.
    #[arg(long)]
    all: bool,
    /// Only the tests inside the crates.
    #[arg(long, conflicts_with = "e2e")]
    unit: bool,
    /// Only the end-to-end tests, which start real peers.
    #[arg(long)]
    e2e: bool,
    /// As --all; if parts are named, only those are installed.
    #[arg(long, value_name = "PART", num_args = 0.., require_equals = true, value_delimiter = ',')]
    install: Option<Vec<Part>>,
    /// Install what the tests need, and run no tests.
    #[arg(long, requires = "install")]
    no_run: bool,
}

impl Args {
    fn selection(&self) -> Selection<'_> {
        let is_basic = !self.all && self.install.is_none() && self.filter.is_none();
        Selection { is_basic, has_unit: !self.e2e, has_e2e: !self.unit, filter: self.filter.as_deref() }
    }
}

/// Builds and runs the tests, and prints the summary.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let installs = args.all || args.install.is_some();
    if installs {
        install::install(workspace, args.install.as_deref().unwrap_or_default())?;
    }
    if args.no_run {
        return Ok(());
    }
    crate::build_tools::check()?;
    let selection = args.selection();
    let started = Instant::now();
    print_line(
        "Building the programs and their tests in debug (the first time, up to half an hour on two cores).",
    );
    let suites = suites::build(workspace, selection)?;
    ensure!(!suites.is_empty(), "no test has '{}' in its name", selection.filter.unwrap_or_default());
    let built = started.elapsed();

    let mut summary = Summary::new(selection.is_basic);
    let mut report = |run: programs::Run| {
        print_line(&format!("\n=== {}, {}", run.name, human(run.took)));
        run.lines.iter().for_each(|line| print_line(line));
        summary.add(&run);
    };
    programs::run(suites, selection.is_basic, &workspace.target_directory()?.join("debug"), &mut report)?;
    // This takes a run of rustdoc for each library, whether or not it has examples.
    if installs && selection.has_unit {
        let mut examples = workspace.cargo(["test", "--doc", "--no-fail-fast", "--color", "never"]);
        examples.arg("--workspace").args(selection.filter.iter().flat_map(|filter| ["--", filter]));
        report(programs::run_to_end("documentation".to_owned(), examples)?);
    }
    print_line("");
    for line in summary.report() {
        print_line(&line);
    }
    print_line(&format!(
        "built in {}, ran in {} with {} of processor time",
        human(built),
        human(started.elapsed().saturating_sub(built)),
        human(summary.processor_time())
    ));
    if selection.is_basic {
        print_line(
            "`cargo xtask test --all` also tests the client libraries, the bridge, Kubernetes, releases, packages and NATs",
        );
    } else if !installs && summary.has_skips() {
        print_line("`cargo xtask test --all` installs what most skipped tests need");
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
    fn a_name_or_an_installation_selects_among_all_tests() {
        let is_basic = |line: &str| Cli::parse_from(line.split(' ')).args.selection().is_basic;
        assert!(["test", "test --unit", "test --e2e"].into_iter().all(is_basic));
        assert!(
            !["test --all", "test --install", "test --install=tools", "test nat"].into_iter().any(is_basic)
        );
    }

    #[test]
    fn ci_fails_for_a_skip_that_it_does_not_name_with_its_reason() {
        let check = |output: &str| {
            let mut summary = Summary::default();
            let lines = output.lines().map(str::to_owned).collect();
            summary.add(&programs::Run { lines, is_ok: true, ..programs::Run::default() });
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
