//! `cargo xtask bench line`: real peers over a slow line, beside a NATS leaf node and plain TCP. Each case
//! has its own network namespaces and mostly waits, so the cases run side by side.

mod arrivals;
mod background;
mod backlog;
mod cases;
mod nats;
mod options;
mod orders;
mod peers;
mod plain_tcp;
mod report;
mod sites;
mod system;
mod targets;
mod trace;
mod trial;

use std::io::Write as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, bail, ensure};
use clap::Parser as _;
use serde_json::{Map, Value, json};
use sorcha_e2e::lab;

use cases::{Case, Product};
use options::Options;

fn main() -> Result<()> {
    let options = Options::parse();
    let cases = cases::select_cases(&options);
    ensure!(!cases.is_empty(), "--cases matches no case of these parts: --list without it names them");
    if options.list {
        return cases.iter().try_for_each(|case| Ok(writeln!(std::io::stdout(), "{}", case.name)?));
    }
    check_programs(&cases, &options)?;
    let results = run_side_by_side(&cases, &options);
    let missed = targets::list_missed(&cases, &results);
    let whole = json!({ "bench": "line", "missed": missed, "report": results });
    let tables = report::format_tables(&cases, &results);
    writeln!(std::io::stdout(), "{}", if options.json { whole.to_string() } else { tables.clone() })?;
    if let Some(directory) = &options.keep {
        std::fs::write(directory.join("report.json"), format!("{whole:#}\n"))?;
        std::fs::write(directory.join("report.txt"), tables)?;
    }
    let failed = cases.iter().filter(|case| results[&case.name]["error"].is_string()).count();
    ensure!(failed == 0, "{failed} of the cases could not be measured, as shown above");
    ensure!(!options.check || missed.is_empty(), "limits are missed: {}", missed.join("; "));
    Ok(())
}

fn check_programs(cases: &[Case], options: &Options) -> Result<()> {
    if let Err(reason) = lab::check_needs(&["tc", "openssl"]) {
        bail!("no line can be measured here: {reason}");
    }
    let peer = options.peer_program();
    ensure!(peer.is_file(), "there is no {}: name its directory with --programs", peer.display());
    if cases.iter().any(|case| case.product == Product::Nats) {
        let server = &options.nats_server;
        let version = std::process::Command::new(server).arg("--version").output();
        ensure!(version.is_ok(), "{} does not start: name it with --nats-server", server.display());
    }
    Ok(())
}

/// Returns the figures of each case under its name. Each case also prints them when it ends, so that an
/// interrupted run keeps them.
fn run_side_by_side(cases: &[Case], options: &Options) -> Value {
    let slots: Vec<_> = cases.iter().map(|case| (case, OnceLock::new())).collect();
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..cases.len().min(options.jobs as usize) {
            scope.spawn(|| {
                while let Some((case, slot)) = slots.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let figures = slot.get_or_init(|| {
                        trial::run(case, options)
                            .unwrap_or_else(|error| json!({ "error": format!("{error:#}") }))
                    });
                    drop(std::io::stderr().write_all(format!("{}: {figures}\n", case.name).as_bytes()));
                }
            });
        }
    });
    let named =
        slots.into_iter().map(|(case, slot)| (case.name.clone(), slot.into_inner().unwrap_or_default()));
    named.collect::<Map<_, _>>().into()
}
