//! `cargo xtask bench shops`: passes its options on, and checks the limits of the selected scenarios.

use anyhow::Result;

use super::{Args, Limit, limits};
use crate::shell::Workspace;

/// The options of `bench shops`.
#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
pub(super) struct ShopOptions {
    /// `shops` alone: only some of tills, pairs, outage, fallback, timeouts, rest, chain and released
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    scenarios: Vec<String>,
    /// `shops` alone: pairs of shops for each delay and number of NATs (20 by default)
    #[arg(long, value_name = "N")]
    pairs: Option<u32>,
}

pub(super) fn run(workspace: &Workspace, all_limits: &[Limit], args: &Args) -> Result<()> {
    let ShopOptions { scenarios, pairs } = &args.shops;
    let mut command = limits::peers(workspace, args.given_peer()?, &["shops"])?;
    command.args(scenarios.iter().map(|name| format!("--scenarios={name}")));
    command.args(pairs.map(|pairs| format!("--pairs={pairs}")));
    command.args(args.seconds.map(|seconds| format!("--seconds={seconds}")));
    if let Some(baseline) = &args.baseline {
        command.arg("--baseline").arg(baseline);
    }
    let mut selected = all_limits.to_vec();
    if !scenarios.is_empty() {
        selected
            .retain(|(pointer, ..)| scenarios.iter().any(|name| pointer.starts_with(&format!("/{name}/"))));
    }
    limits::run(&mut command, &selected, args)
}
