//! `cargo xtask fuzz`: runs the targets of `e2e/fuzz` under libFuzzer, one after the other, and prints the
//! results in a table.
//!
//! Inputs that reach new code stay in cargo's target directory, so that the next run continues from there;
//! `--keep` writes a small selection of them into the repository.

mod corpora;
mod instrument;
mod run;

use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use crate::shell::{Reported, Usage, Workspace, human, print_error, print_line};
pub(crate) use instrument::as_compiler;
use run::{Outcome, Target, files};

/// Where the crate of the targets lies.
const FUZZ: &str = "e2e/fuzz";

/// The total fuzzing time of all targets with `--check`.
const CHECK: Duration = Duration::from_secs(60);

/// Feed hostile bytes to the decoders, with libFuzzer.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask fuzz --list                what there is
  cargo xtask fuzz                       a minute for each target
  cargo xtask fuzz frames --seconds 600  ten minutes for one
  cargo xtask fuzz --check               a minute for all together
  cargo xtask fuzz frames --keep         also writes what is worth keeping to e2e/fuzz/corpora

Needs a C++ compiler (Debian: g++). A finding is written into the corpus of its target, which `cargo test -p sorcha-fuzz`
replays, and the exit code is 1.")]
pub(crate) struct Args {
    /// Only these targets.
    #[arg(value_name = "TARGET")]
    targets: Vec<String>,
    /// How long each target runs.
    #[arg(long, default_value_t = 60, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// All targets within a minute.
    #[arg(long, conflicts_with = "seconds")]
    check: bool,
    /// Write the fewest inputs that reach as much as all do into the repository.
    #[arg(long, conflicts_with = "check")]
    keep: bool,
    /// Say which targets there are.
    #[arg(long)]
    list: bool,
}

/// Builds and runs the chosen targets, and fails if any has a finding: an input that makes it fail.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let all = list_targets(workspace)?;
    if args.list {
        for (name, about) in &all {
            print_line(&format!("{name:14} {about}"));
        }
        return Ok(());
    }
    if let Some(unknown) = args.targets.iter().find(|name| !all.iter().any(|(known, _)| known == *name)) {
        let known = all.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
        bail!(Usage(format!("there is no target '{unknown}': take of {known}")));
    }
    let is_wanted = |name: &&str| args.targets.is_empty() || args.targets.iter().any(|target| target == name);
    let wanted: Vec<&str> = all.iter().map(|(name, _)| name.as_str()).filter(is_wanted).collect();

    let began = Instant::now();
    print_line("Building the targets (some minutes the first time).");
    let programs = build(workspace, &wanted)?;
    print_line(&format!("Built in {}.", human(began.elapsed())));
    let time = if args.check { CHECK / wanted.len() as u32 } else { Duration::from_secs(args.seconds) };
    let home = workspace.target_directory()?.join("fuzz");
    print_line(&format!(
        "{:14} {:>12} {:>9} {:>7} {:>9}  found",
        "target", "executions", "a second", "edges", "inputs"
    ));
    let mut findings = 0;
    for (name, program) in programs {
        let target = Target::new(name, program, &home)?;
        let outcome = target.run(time)?;
        print_line(&row(&target.name, &outcome));
        for finding in &outcome.findings {
            findings += 1;
            corpora::add_finding(workspace, &target, finding)?;
        }
        if args.keep && outcome.findings.is_empty() {
            corpora::rewrite(workspace, &target)?;
        }
    }
    if findings > 0 {
        print_error(&format!(
            "{findings} findings: the messages are above, the inputs in {FUZZ}/corpora. Fix the faults, and say there in a remark what each was"
        ));
    }
    ensure!(findings == 0, Reported);
    Ok(())
}

fn row(name: &str, outcome: &Outcome) -> String {
    let found =
        if outcome.findings.is_empty() { "nothing".to_owned() } else { outcome.findings.len().to_string() };
    let Outcome { executions, seconds, edges, inputs, .. } = outcome;
    format!("{name:14} {executions:>12} {:>9} {edges:>7} {inputs:>9}  {found}", executions / seconds.max(&1))
}

/// Name and description of each target; the first line of its file describes it.
fn list_targets(workspace: &Workspace) -> Result<Vec<(String, String)>> {
    let directory = workspace.root().join(FUZZ).join("fuzz_targets");
    let mut found = Vec::new();
    for path in files(&directory).with_context(|| format!("{} cannot be read", directory.display()))? {
        let text = std::fs::read_to_string(&path)?;
        let about = text.lines().next().unwrap_or_default().trim_start_matches("//!").trim().to_owned();
        found.push((path.file_stem().unwrap_or_default().to_string_lossy().into_owned(), about));
    }
    found.sort();
    Ok(found)
}

/// Builds the targets and returns the name and path of each. They are built as tests of the whole workspace,
/// so that dependencies have the same features as in `cargo xtask test`, and none is compiled a second time.
fn build(workspace: &Workspace, wanted: &[&str]) -> Result<Vec<(String, PathBuf)>> {
    let mut cargo =
        workspace.cargo(["test", "--no-run", "--workspace", "--features", "sorcha-fuzz/libfuzzer"]);
    cargo.args(["--message-format", "json-render-diagnostics"]);
    for name in wanted {
        cargo.args(["--bin", name]);
    }
    cargo.env("RUSTC_WORKSPACE_WRAPPER", std::env::current_exe()?).env(instrument::VARIABLE, "1");
    let output =
        cargo.stdin(Stdio::null()).stderr(Stdio::inherit()).output().context("cargo does not start")?;
    ensure!(output.status.success(), "the targets cannot be built; a C++ compiler is needed (Debian: g++)");
    let messages = String::from_utf8(output.stdout)?;
    let found = messages.lines().filter_map(|line| {
        let message: Value = serde_json::from_str(line).ok()?;
        let name = message["target"]["name"].as_str().filter(|name| wanted.contains(name))?;
        Some((name.to_owned(), PathBuf::from(message["executable"].as_str()?)))
    });
    let mut found: Vec<(String, PathBuf)> = found.collect();
    found.sort();
    ensure!(found.len() == wanted.len(), "cargo built {} of {} targets", found.len(), wanted.len());
    Ok(found)
}
