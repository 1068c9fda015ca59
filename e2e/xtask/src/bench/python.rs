//! `cargo xtask bench python`: gets the two servers and nats.py, which the script
//! `e2e/bench/python/compare.py` needs.

use std::process::Command;

use anyhow::Result;

use super::{Args, PEER, build_release};
use crate::assets;
use crate::shell::{Workspace, output};

/// Builds and installs what is missing, and returns the command that measures.
pub(super) fn prepare_command(workspace: &Workspace, args: &Args) -> Result<Command> {
    let sources = workspace.root().join("e2e/bench/python");
    let target = workspace.target_directory()?;
    let environment = target.join("bench-python");
    let pip = environment.join("bin/pip");
    if !pip.is_file() {
        output(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&environment))?;
    }
    let install = ["install", "--disable-pip-version-check", "--requirement"];
    output(Command::new(pip).args(install).arg(sources.join("requirements.txt")))?;
    let peer = match args.given_peer()? {
        Some(peer) => peer,
        None => build_release(workspace, &["--bin", PEER])?.join(PEER),
    };
    let mut command = Command::new(environment.join("bin/python"));
    command.arg(sources.join("compare.py")).arg("--sorcha-peer").arg(peer);
    command.arg("--nats-server").arg(assets::build_nats_server()?).arg("--directory").arg(target);
    Ok(command)
}
