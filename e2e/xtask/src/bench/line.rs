//! `cargo xtask bench line`: builds and starts `e2e/bench/line`, which has its own options, limits and
//! tables.

use std::process::Command;

use anyhow::Result;

use super::{Args, Output, PEER, build_release};
use crate::assets;
use crate::shell::{Workspace, run as run_command};

/// Runs the measurement, with the options after `--`.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    let mut targets = vec!["--example", "bench_line"];
    if args.given_peer()?.is_none() {
        targets.extend(["--bin", PEER]);
    }
    let built = build_release(workspace, &targets)?;
    let mut command = Command::new(built.join("examples/bench_line"));
    command.arg("--programs").arg(args.programs.as_ref().unwrap_or(&built));
    if !args.program_options.iter().any(|option| option.starts_with("--nats-server")) {
        command.arg("--nats-server").arg(assets::build_nats_server()?);
    }
    command.args(args.check.then_some("--check"));
    command.args((args.output == Output::Json).then_some("--json"));
    run_command(command.args(&args.program_options))
}
