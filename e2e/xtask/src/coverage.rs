//! `cargo xtask coverage`: runs the tests with LLVM's coverage counters and prints the share of executed
//! lines of each crate, including lines executed in the programs that the tests start.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::llvm;
use crate::shell::{Workspace, output, print_line};

/// The subdirectory of cargo's target directory for the instrumented build, apart from other builds.
const DIRECTORY: &str = "coverage";
/// Number of profile files per program; all its processes merge their counters into these.
const PROFILES_PER_PROGRAM: u8 = 4;
/// Crates that are tests or tools.
const NOT_COUNTED: [&str; 1] = ["e2e/"];

/// Run all tests with counters, and print the share of executed lines of each crate.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Needs `rustup component add llvm-tools`. Builds everything once more, and takes about 40 minutes on two cores.
Lines of tests do not count.")]
pub(crate) struct Args {
    /// Only tests whose name contains this
    filter: Option<String>,
    /// Also the tests of `cargo xtask test --all`, as far as an earlier call of that has installed what they
    /// need
    #[arg(long)]
    all: bool,
    /// Run no tests, but read the counters of the last run again
    #[arg(long)]
    report: bool,
}

/// Executed and all lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Lines {
    executed: usize,
    all: usize,
}

/// Runs the tests, and prints the coverage even if some fail.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let tools = llvm::find_tools()?;
    let target = workspace.target_directory()?.join(DIRECTORY);
    let profiles = target.join("profiles");
    let mut tested = Ok(());
    if !args.report {
        // The directory does not exist at the first run.
        let _ = std::fs::remove_dir_all(&profiles);
        let mut tests = Command::new(std::env::current_exe()?);
        // Every name contains the empty text, and a filter installs nothing.
        tests
            .arg("test")
            .args(args.filter.as_deref().or(args.all.then_some("")))
            .current_dir(workspace.root());
        tests
            .env("CARGO_TARGET_DIR", &target)
            .env("CARGO_INCREMENTAL", "0")
            .env("RUSTC_WORKSPACE_WRAPPER", write_compiler_wrapper(&target)?)
            // With `%c`, a process maps its counters to the file, so that they survive when a test kills it.
            .env("LLVM_PROFILE_FILE", profiles.join(format!("%c%{PROFILES_PER_PROGRAM}m.profraw")));
        let status = tests.status().context("the tests do not start")?;
        tested = status.success().then_some(()).context("some tests failed: see above");
    }
    let merged = target.join("tests.profdata");
    let counters: Vec<PathBuf> = files_of(&profiles)?.collect();
    ensure!(!counters.is_empty(), "no test has written counters to {}", profiles.display());
    // A process that was killed while it wrote leaves a file that cannot be read.
    let mut merge = Command::new(tools.join("llvm-profdata"));
    output(merge.args(["merge", "--sparse", "--failure-mode=all", "-o"]).arg(&merged).args(counters))?;

    let mut programs = executables(&target.join("debug"))?;
    for package in files_of(&target.join("debug/build"))? {
        for unit in files_of(&package)?.map(|unit| unit.join("out")).filter(|out| out.is_dir()) {
            let is_test = |program: &PathBuf| !program.to_string_lossy().contains("/build_script");
            programs.extend(executables(&unit)?.into_iter().filter(is_test));
        }
    }
    let mut export = Command::new(tools.join("llvm-cov"));
    export.args(["export", "--format=lcov", "--instr-profile"]).arg(&merged);
    for program in &programs {
        export.arg("--object").arg(program);
    }
    let tracefile = output(&mut export)?;
    let mut total = Lines::default();
    for (name, lines) in by_crate(workspace, &tracefile)? {
        print_line(&format!(
            "{:>6.1} %  {name} ({} of {} lines)",
            lines.percent(),
            lines.executed,
            lines.all
        ));
        total.executed += lines.executed;
        total.all += lines.all;
    }
    print_line(&format!(
        "{:>6.1} %  all crates ({} of {} lines)",
        total.percent(),
        total.executed,
        total.all
    ));
    tested
}

/// Writes a script through which cargo compiles the workspace's own crates. Counters in dependencies would
/// only slow down the tests.
fn write_compiler_wrapper(directory: &Path) -> Result<PathBuf> {
    let script = directory.join("rustc-with-counters");
    std::fs::create_dir_all(directory)?;
    // On Linux, only relocatable counters can be mapped to a file.
    let relocation = if cfg!(target_os = "linux") { "-C llvm-args=-runtime-counter-relocation" } else { "" };
    // Unlike dash, bash passes on variables with a hyphen, such as `CARGO_BIN_EXE_sorcha-peer`.
    let text = format!("#!/usr/bin/env bash\nexec \"$@\" -C instrument-coverage {relocation}\n");
    std::fs::write(&script, text)?;
    std::fs::set_permissions(&script, Permissions::from_mode(0o755))?;
    Ok(script)
}

impl Lines {
    fn percent(self) -> f64 {
        100.0 * self.executed as f64 / self.all.max(1) as f64
    }
}

fn files_of(directory: &Path) -> Result<impl Iterator<Item = PathBuf>> {
    let entries =
        std::fs::read_dir(directory).with_context(|| format!("{} is missing", directory.display()))?;
    Ok(entries.flatten().map(|entry| entry.path()))
}

fn executables(directory: &Path) -> Result<Vec<PathBuf>> {
    let is_program = |path: &PathBuf| {
        let metadata = std::fs::metadata(path);
        path.extension().is_none()
            && metadata.is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o100 != 0)
    };
    Ok(files_of(directory)?.filter(is_program).collect())
}

/// Adds the lines of a tracefile (geninfo(1)) by the folder of their crate.
fn by_crate(workspace: &Workspace, tracefile: &str) -> Result<BTreeMap<String, Lines>> {
    let metadata = workspace.metadata()?;
    let manifests = metadata["packages"].as_array().context("cargo lists no packages")?.iter();
    let folder = |package: &serde_json::Value| {
        let manifest = Path::new(package["manifest_path"].as_str()?).parent()?;
        Some(format!("{}/", manifest.strip_prefix(workspace.root()).ok()?.display()))
    };
    let folders: BTreeSet<String> = manifests.filter_map(folder).collect();
    let mut crates: BTreeMap<String, Lines> = BTreeMap::new();
    for record in tracefile.split("end_of_record") {
        let path = record.lines().find_map(|line| line.strip_prefix("SF:")).unwrap_or_default();
        let Ok(path) = Path::new(path).strip_prefix(workspace.root()) else { continue };
        let name = path.to_string_lossy().into_owned();
        let is_test = name.contains("/tests/")
            || name.contains("/histories/")
            || name.ends_with("/tests.rs")
            || name.ends_with("testing.rs")
            || name.contains("/testing/");
        if is_test || NOT_COUNTED.iter().any(|folder| name.starts_with(folder)) {
            continue;
        }
        // Take the longest match, because crates nest: peer/core/ lies in peer/.
        let Some(folder) =
            folders.iter().filter(|folder| name.starts_with(*folder)).max_by_key(|it| it.len())
        else {
            continue;
        };
        let source = std::fs::read_to_string(workspace.root().join(path)).unwrap_or_default();
        let lines = count(record, first_line_of_tests(&source));
        let sum = crates.entry(folder.clone()).or_default();
        sum.executed += lines.executed;
        sum.all += lines.all;
    }
    Ok(crates)
}

/// The line at which a file's inline test module begins, which is taken to run to the end; `usize::MAX` if
/// there is none.
fn first_line_of_tests(source: &str) -> usize {
    let lines: Vec<&str> = source.lines().collect();
    let begins =
        |pair: &[&str]| pair[0] == "#[cfg(test)]" && pair[1].starts_with("mod ") && pair[1].ends_with('{');
    lines.windows(2).position(begins).map_or(usize::MAX, |line| line + 1)
}

/// Counts the lines before `end` in `DA:<line>,<executions>`.
fn count(record: &str, end: usize) -> Lines {
    let mut lines = Lines::default();
    for data in record.lines().filter_map(|line| line.strip_prefix("DA:")) {
        let Some((line, executions)) = data.split_once(',') else { continue };
        if line.parse().is_ok_and(|line: usize| line < end) {
            lines.all += 1;
            lines.executed += usize::from(executions != "0");
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_tests_do_not_count() {
        let source = "fn a() {}\nfn b() {}\n\n#[cfg(test)]\nmod tests {\n    fn c() {}\n}\n";
        let record = "SF:/x/src/lib.rs\nDA:1,7\nDA:2,0\nDA:6,9\n";
        assert_eq!(first_line_of_tests(source), 4);
        assert_eq!(count(record, first_line_of_tests(source)), Lines { executed: 1, all: 2 });
        assert_eq!(first_line_of_tests("#[cfg(test)]\nmod tests;\nfn a() {}\n"), usize::MAX);
    }
}
