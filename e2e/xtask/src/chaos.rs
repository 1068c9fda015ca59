//! `cargo xtask chaos`: builds the programs, and hands its arguments to `sorcha-chaos` in `e2e/chaos`.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::shell::{Workspace, remove_package_variables, run as run_command};
use crate::test::BASIC_EXAMPLE;

/// The arguments of `sorcha-chaos`, which also answers `--help`.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// See `cargo xtask chaos --help`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Becomes `sorcha-chaos`, so that Ctrl-C reaches it and its exit code is ours.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    crate::build_tools::check()?;
    // With an example, cargo resolves the same features as for the tests, and reuses their build.
    run_command(&mut workspace.cargo(["build", "--workspace", "--bins", "--example", BASIC_EXAMPLE]))?;
    let mut chaos = Command::new(workspace.target_directory()?.join("debug/sorcha-chaos"));
    remove_package_variables(&mut chaos);
    let error = chaos.args(&args.arguments).exec();
    Err(error).context("sorcha-chaos does not start")
}
