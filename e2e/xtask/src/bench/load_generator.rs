//! Builds the Go program `e2e/bench/jetstream`, which makes the loads of `bench jetstream` and
//! `bench tenfold`, and the peer that it measures.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::{Args, PEER};
use crate::assets;
use crate::shell::{Workspace, run as run_command};
use crate::static_programs::Platform;

/// Where the programs, the servers' stores and the report go.
pub(super) fn find_directory(workspace: &Workspace) -> Result<PathBuf> {
    Ok(workspace.target_directory()?.join("jetstream"))
}

/// The generator's command, with the options that its subcommands share.
pub(super) fn prepare_command(workspace: &Workspace, subcommand: &str, args: &Args) -> Result<Command> {
    let directory = find_directory(workspace)?;
    let given_peer = args.given_peer()?;
    let generator = directory.join("load");
    assets::build_go_program(&workspace.root().join("e2e/bench/jetstream"), &generator)?;
    let mut command = Command::new(generator);
    command.args([subcommand, "-directory"]).arg(&directory);
    command.args(args.seconds.map(|seconds| format!("-seconds={seconds}")));
    if args.jetstream.measures("sorcha") {
        command.arg("-sorcha").arg(given_peer.map_or_else(|| build_packaged_peer(&directory), Ok)?);
    }
    Ok(command)
}

/// Runs `cargo xtask package` and unpacks the peer of its tarball into `directory`, so that what ships is
/// measured.
fn build_packaged_peer(directory: &Path) -> Result<PathBuf> {
    let platform = Platform::of_this_machine();
    let packages = directory.join("packages");
    let mut package = Command::new(std::env::current_exe()?);
    package.args(["package", "--target", platform.target(), "--output"]).arg(&packages);
    // Standard output is for the report.
    run_command(package.stdout(std::io::stderr()))?;
    let release = concat!("sorcha-", env!("CARGO_PKG_VERSION"));
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(packages.join(format!("{release}-{}.tar.gz", platform.architecture())));
    run_command(
        tar.arg("-C").arg(directory).arg("--strip-components=2").arg(format!("{release}/bin/{PEER}")),
    )?;
    Ok(directory.join(PEER))
}
