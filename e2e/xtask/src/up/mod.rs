//! `cargo xtask up`: runs a network of real peers on this machine. It builds the programs, then hands over to
//! `sorcha-operator local`, which starts the peers as processes.

mod check;
mod network;

use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::shell::{Usage, Workspace, print_line, run as run_command};

/// The manifest that is run where none is named.
const QUICKSTART: &str = "crds/examples/quickstart.yaml";

/// Build the programs and run the network of a manifest on this machine, in the foreground.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask up                       five peers from crds/examples/quickstart.yaml; Ctrl-C stops them
  cargo xtask up -f my-network.yaml    your own manifest; edit it while it runs
  cargo xtask up --check               the same network, tried out and taken down again; prints its figures")]
pub(crate) struct Args {
    /// The SorchaPeerNetwork manifest.
    #[arg(short, long, default_value = QUICKSTART)]
    file: PathBuf,
    /// Where state is kept between starts; `--check` uses a temporary directory unless told otherwise.
    #[arg(long)]
    state_dir: Option<PathBuf>,
    /// Try it out: submit, kill a peer, see it return, start again; print one line of figures and stop.
    #[arg(long)]
    check: bool,
    /// Build optimised programs: they run faster, and the first build takes four times as long.
    #[arg(long)]
    release: bool,
    /// Build with debug information.
    #[arg(long, conflicts_with = "release")]
    debug: bool,
    /// Build nothing, run the programs of this directory.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["debug", "release"])]
    programs: Option<PathBuf>,
}

const PEER: &str = "sorcha-peer";
const OPERATOR: &str = "sorcha-operator";

/// Builds the programs, then runs the network or, with `--check`, tests it.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    // A relative path is meant from the caller's directory, the default from the top of the clone.
    let is_default = args.file.as_os_str() == QUICKSTART && !args.file.exists();
    let manifest = if is_default { workspace.root().join(QUICKSTART) } else { args.file.clone() };
    let missing =
        || Usage(format!("the manifest {} does not exist; name another with --file", manifest.display()));
    ensure!(manifest.is_file(), missing());
    let programs = match &args.programs {
        Some(directory) => std::path::absolute(directory)?,
        None => build(workspace, args)?,
    };
    for program in [PEER, OPERATOR].map(|name| programs.join(name)) {
        let missing =
            || Usage(format!("there is no {}: build it, or leave --programs out", program.display()));
        ensure!(program.is_file(), missing());
    }
    if args.check {
        return check::run(&programs, &manifest, args.state_dir.as_deref());
    }
    let state = args.state_dir.clone().unwrap_or_else(|| workspace.root().join("target/sorcha"));
    let file = manifest.display();
    let directory = state.display();
    print_line(&format!("Starting the network of {file}; its state is kept in {directory}."));
    // This process becomes the operator: Ctrl-C reaches it, and its exit code is ours.
    let error = operator_command(&programs, &manifest, &state).exec();
    Err(error).with_context(|| format!("{OPERATOR} does not start"))
}

/// The command that runs a manifest in the operator's local mode.
fn operator_command(programs: &Path, manifest: &Path, state: &Path) -> Command {
    let mut operator = Command::new(programs.join(OPERATOR));
    operator.arg("local").arg("--file").arg(manifest).arg("--state-dir").arg(state);
    operator.arg("--peer-binary").arg(programs.join(PEER));
    operator
}

/// Builds the programs and returns their directory.
fn build(workspace: &Workspace, args: &Args) -> Result<PathBuf> {
    let (profile, directory) = match args {
        Args { release: true, .. } => ("release", "release"),
        Args { debug: true, .. } => ("dev", "debug"),
        _ => ("light", "light"),
    };
    let programs = workspace.target_directory()?.join(directory);
    let shown = programs.display();
    print_line(&format!(
        "Building {PEER} and {OPERATOR} into {shown}: minutes the first time, seconds later."
    ));
    let mut build = workspace.cargo(["build", "--profile", profile]);
    if profile == "light" {
        // With the features of the whole workspace, this build reuses the dependencies of xtask.
        build.args(["--workspace", "--bin", PEER, "--bin", OPERATOR]);
        // Leaves out the C allocator, and the operator's code for clusters.
        build.arg("--no-default-features");
    } else {
        crate::build_tools::check()?;
        build.args(["--package", PEER, "--package", OPERATOR]);
    }
    run_command(&mut build)?;
    Ok(programs)
}
