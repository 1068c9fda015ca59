//! NAT detection and reachability, tested in networks with real NATs and real servers.

mod harness;
mod kinds;
mod liars;
mod listening;
mod mapping;
mod names;
mod pairs;
mod peers;

use std::time::Duration;

use anyhow::ensure;
use serde_json::Value;
use sorcha_e2e::lab::Host;
use sorcha_e2e::programs;
use sorcha_stopwatch::Stopwatch;

/// `sorcha-peer nat` must finish within this time, whatever the servers do.
const LOOKS_WITHIN: Duration = Duration::from_secs(3);

/// Runs `sorcha-peer nat` on a host. Returns its JSON output and how long it took.
fn nat(host: &Host, args: &[&str]) -> anyhow::Result<(Value, Duration)> {
    let began = Stopwatch::start();
    let output = programs::run(
        &mut host.run(programs::command("sorcha-peer").args(["nat", "-o", "json"]).args(args)),
    )?;
    let took = began.elapsed();
    ensure!(began.elapsed_without_load() < LOOKS_WITHIN, "it took {took:?}: {}{}", output.text(), output.err);
    Ok((output.ok()?.json()?, took))
}

/// Runs `sorcha-peer nat` with these STUN servers.
fn look(host: &Host, servers: &[String]) -> anyhow::Result<(Value, Duration)> {
    let args: Vec<&str> = servers.iter().flat_map(|server| ["--stun", server]).collect();
    nat(host, &args)
}
