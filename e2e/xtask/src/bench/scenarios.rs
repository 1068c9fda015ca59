//! Runs the benchmarks of `cargo xtask bench` that the peer simulator measures. Conditions, limits and
//! results are in its scenario files.

use std::process::Command;

use anyhow::Result;

use super::{Args, Output, SIMULATOR, build_release};
use crate::shell::{Workspace, run as run_command};

const DIRECTORY: &str = "peer/sim/scenarios";

/// Makes jemalloc use transparent huge pages, because a simulation touches gigabytes of uncached memory
/// (measured with 10,000 peers: a quarter faster).
const LARGE_PAGES: (&str, &str) = ("_RJEM_MALLOC_CONF", "thp:always,metadata_thp:always");

/// Builds the simulator and runs it over a directory of scenarios. The simulator prints the report and, with
/// `--check`, fails if a limit is missed.
pub(super) fn run(workspace: &Workspace, verb: &str, directory: &str, args: &Args) -> Result<()> {
    let programs = build_release(workspace, &["--bin", SIMULATOR])?;
    let mut command = Command::new(programs.join(SIMULATOR));
    command.envs([LARGE_PAGES]).arg(verb);
    command.arg("--scenario").arg(workspace.root().join(DIRECTORY).join(directory));
    command.args(["--output", if args.output == Output::Json { "json" } else { "table" }]);
    run_command(command.args(args.check.then_some("--check")))
}

#[cfg(test)]
mod tests {
    use super::super::{BENCHES, Kind};
    use super::*;

    #[test]
    fn every_directory_holds_scenarios() {
        let workspace = Workspace::find().expect("the test runs in the workspace");
        for bench in BENCHES {
            let Kind::Scenarios(_, directory) = bench.kind else { continue };
            let path = workspace.root().join(DIRECTORY).join(directory);
            let files = path.read_dir().expect("it can be read").flatten();
            assert!(
                files.filter(|file| file.path().extension().is_some_and(|end| end == "yaml")).count() > 3
            );
        }
    }
}
