//! `cargo xtask bench instructions`: counts the core's instructions with callgrind while
//! `e2e/bench/instructions.rs` runs, and compares them with the committed counts. Unlike a time, a count does
//! not depend on how busy the machine is.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::{Args, Output};
use crate::assets::debian::is_there;
use crate::shell::{Workspace, output, print_line, run as run_command};

const EXAMPLE: &str = "bench_instructions";
/// The committed counts, by toolchain.
const COUNTS_FILE: &str = "e2e/bench/instructions.json";
/// The toolchain of the GitHub workflow, whose counts must be committed.
const REQUIRED_TOOLCHAIN: &str = concat!("x86_64-unknown-linux-gnu ", env!("CARGO_PKG_RUST_VERSION"));
const UPDATE: &str = "run `cargo xtask bench instructions --update` and commit the result";
/// A count fails the check when it has grown by this much (docs/internals/benchmarks.md).
const CHANGE_PERCENT_MAX: f64 = 10.0;

/// The example's functions: the one whose count is dropped, and those whose counts are compared.
const SET_UP: &str = "link_peers";
const STEPS: [&str; 3] = ["submit", "relay", "deliver"];
/// The types and methods that are counted, with all that they call. None may call another of
/// them, because callgrind would stop counting during that call.
const ENTRY_POINTS: [(&str, &str); 7] = [
    ("sorcha_peer_core::peer::Peer", "handle"),
    ("sorcha_peer_core::peer::Peer", "poll_output"),
    ("sorcha_peer_core::peer::Peer", "poll_deadline"),
    ("sorcha_peer_cursors::delivery::feed::Feed", "next_step"),
    ("sorcha_peer_cursors::delivery::feed::Feed", "accept"),
    ("sorcha_peer_cursors::delivery::progress::Progress", "add_delivered"),
    ("sorcha_peer_cursors::delivery::progress::Progress", "acknowledge"),
];

/// Instructions per transaction, by step.
type Counts = BTreeMap<String, u64>;

/// Counts and compares. With `--update`, replaces the committed counts of this toolchain.
pub(super) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    ensure!(is_there("valgrind"), "valgrind is missing: run `cargo xtask test --install=tools --no-run`");
    let version = output(Command::new("rustc").arg("-vV").current_dir(workspace.root()))?;
    let toolchain = name_toolchain(&version).context("`rustc -vV` names no host or no release")?;
    let file = workspace.root().join(COUNTS_FILE);
    let unreadable = || format!("{COUNTS_FILE} cannot be read");
    let text = std::fs::read_to_string(&file).with_context(unreadable)?;
    let mut by_toolchain: BTreeMap<String, Counts> = serde_json::from_str(&text).with_context(unreadable)?;

    let counts = count(workspace)?;
    if args.update {
        by_toolchain.insert(toolchain.clone(), counts.clone());
        std::fs::write(&file, serde_json::to_string_pretty(&by_toolchain)? + "\n")?;
    }
    let committed = by_toolchain.get(&toolchain);
    let Comparison { lines, missed } = compare(&counts, committed, &toolchain);
    if args.output == Output::Json {
        let report = json!({ "toolchain": toolchain, "counts": counts, "committed": committed });
        print_line(&json!({ "bench": args.name, "missed": missed, "report": report }).to_string());
    } else {
        print_line(&lines.join("\n"));
    }
    ensure!(!args.check || missed.is_empty(), "{}. If that is intended, {UPDATE}", missed.join("; "));
    Ok(())
}

/// The host and the minor version in the output of `rustc -vV`.
fn name_toolchain(version: &str) -> Option<String> {
    let field = |name: &str| version.lines().find_map(|line| line.strip_prefix(name));
    Some(format!("{} {}", field("host: ")?, field("release: ")?.rsplit_once('.')?.0))
}

/// Builds the example as the tests are built, and runs it under callgrind.
fn count(workspace: &Workspace) -> Result<Counts> {
    let mut build = workspace.cargo(["build", "--quiet", "--workspace", "--example", EXAMPLE]);
    // Without incremental compilation, rustc inlines differently.
    run_command(build.env("CARGO_INCREMENTAL", "1"))?;
    let target = workspace.target_directory()?;
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--quiet", "--collect-atstart=no", "--combine-dumps=yes"]);
    valgrind.current_dir(&target).arg("--callgrind-out-file=callgrind.out");
    valgrind.args(ENTRY_POINTS.into_iter().flat_map(spell).map(|name| format!("--toggle-collect={name}")));
    valgrind.arg(dump_after(SET_UP)).args(STEPS.map(dump_after));
    let printed = output(valgrind.arg(target.join("debug/examples").join(EXAMPLE)))?;
    let transactions: u64 = printed.trim().parse().context("the example prints no number of transactions")?;
    let profile =
        std::fs::read_to_string(target.join("callgrind.out")).context("callgrind wrote no profile")?;
    for [name, _] in ENTRY_POINTS.map(spell) {
        let is_called = ["\n", "::<"].iter().any(|end| profile.contains(&format!(" {name}{end}")));
        ensure!(is_called, "callgrind saw no call of {name}: correct ENTRY_POINTS in {}", file!());
    }
    STEPS.into_iter().map(|step| Ok((step.to_owned(), sum_dumps(&profile, step)? / transactions))).collect()
}

/// Callgrind's patterns for a method, without and with type arguments.
fn spell((owner, method): (&str, &str)) -> [String; 2] {
    ["", "::<*>"].map(|arguments| format!("<{owner}>::{method}{arguments}"))
}

fn dump_after(function: &str) -> String {
    format!("--dump-after={EXAMPLE}::{function}")
}

/// Adds the totals that callgrind has written at the returns from this step.
fn sum_dumps(profile: &str, step: &str) -> Result<u64> {
    let mut sum = 0;
    for dump in profile.split(&format!("desc: Trigger: {}\n", dump_after(step))).skip(1) {
        let total = dump.lines().find_map(|line| line.strip_prefix("totals: "));
        sum += total.context("callgrind's profile is cut short")?.parse::<u64>()?;
    }
    ensure!(sum > 0, "callgrind counted nothing in {EXAMPLE}::{step}: correct STEPS in {}", file!());
    Ok(sum)
}

struct Comparison {
    /// For people.
    lines: Vec<String>,
    /// Why the check fails.
    missed: Vec<String>,
}

fn compare(counts: &Counts, committed: Option<&Counts>, toolchain: &str) -> Comparison {
    let mut lines = Vec::new();
    let mut missed = Vec::new();
    let is_skipped = committed.is_none() && toolchain != REQUIRED_TOOLCHAIN;
    for (step, &count) in counts {
        let line = format!("{step:<8} {count:>9} instructions per transaction");
        let Some(&before) = committed.and_then(|committed| committed.get(step)) else {
            lines.push(line);
            if !is_skipped {
                missed.push(format!("{step} has no committed count for {toolchain}"));
            }
            continue;
        };
        let percent = 100.0 * (count as f64 - before as f64) / before as f64;
        lines.push(format!("{line}, {percent:+.1} % from the committed {before}"));
        if percent >= CHANGE_PERCENT_MAX {
            missed.push(format!("{step} takes {percent:.1} % more instructions"));
        } else if percent <= -CHANGE_PERCENT_MAX {
            lines.push(format!("note: to keep the gain in {step}, {UPDATE}"));
        }
    }
    if is_skipped {
        lines.push(format!("SKIPPED: instruction counts: none are committed for {toolchain}"));
    }
    Comparison { lines, missed }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn relay(count: u64) -> Counts {
        Counts::from([("relay".to_owned(), count)])
    }

    #[test]
    fn a_tenth_more_fails_and_a_tenth_less_asks_for_an_update() {
        for (count, fails, asks) in
            [(1_100, true, false), (1_099, false, false), (901, false, false), (900, false, true)]
        {
            let Comparison { lines, missed } = compare(&relay(count), Some(&relay(1_000)), "any");
            assert_eq!((!missed.is_empty(), lines.concat().contains(UPDATE)), (fails, asks), "{count}");
        }
    }

    #[test]
    fn a_toolchain_without_counts_is_skipped_unless_it_is_that_of_ci() {
        let other = name_toolchain("rustc\nhost: aarch64-unknown-linux-gnu\nrelease: 1.97.1\n").unwrap();
        assert_eq!(other, "aarch64-unknown-linux-gnu 1.97");
        let skipped = compare(&relay(5), None, &other);
        assert!(skipped.missed.is_empty() && skipped.lines[1].starts_with("SKIPPED: "));
        assert_eq!(compare(&relay(5), None, REQUIRED_TOOLCHAIN).missed.len(), 1);
    }

    #[test]
    fn each_step_gets_its_own_dumps_and_none_is_no_success() {
        let dumps = [(SET_UP, 900), ("submit", 1), ("relay", 20), ("submit", 2)]
            .map(|(step, total)| format!("desc: Trigger: {}\n\nfn=(1)\ntotals: {total}\n", dump_after(step)));
        assert_eq!(STEPS.map(|step| sum_dumps(&dumps.concat(), step).ok()), [Some(3), Some(20), None]);
    }
}
