//! Dry runs of destructive commands. The journal announces no effect of them, so all promises must hold as
//! before.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use serde_json::Value;
use sorcha_e2e::client::{items, text};

use super::terminal::Terminal;
use crate::cast::{Firm, Peer, Register};
use crate::journal::Event;

/// The commands of one step with dry runs (guess: they take a few seconds).
const DRY_RUNS_PER_STEP: usize = 5;

/// Runs some destructive commands with `--dry-run`, which must also win against `--yes`. The peer's log must
/// show no action.
pub(super) fn try_dry_runs(terminal: Terminal<'_>, at: Peer, register: Register, pick: u64) -> Result<()> {
    let commands = list_destructive_commands(terminal, at, register);
    for command in commands.iter().cycle().skip(pick as usize).take(DRY_RUNS_PER_STEP) {
        if !terminal.is_running(at) {
            break;
        }
        let began_ms = terminal.journal.now_ms();
        let before = list_logged_actions(terminal, at);
        let line = format!("{command} --dry-run --yes");
        if terminal.run(at, &line)?.code == Some(0) {
            let after = list_logged_actions(terminal, at);
            let change = after.difference(&before).next().cloned();
            terminal.journal.record(Event::DryRun { peer: at.to_string(), began_ms, command: line, change });
        }
    }
    Ok(())
}

fn list_destructive_commands(terminal: Terminal<'_>, at: Peer, register: Register) -> Vec<String> {
    let name = register.full_name();
    let member = register.initial_members().iter().rfind(|peer| **peer != at).unwrap_or(&at);
    let mut commands = vec![
        format!("sorcha-peer register leave {name} --force"),
        format!("sorcha-peer ban {member}"),
        "sorcha-peer drain --leave --force".to_owned(),
    ];
    let cursors = terminal.get(at, "/v1/cursors");
    if let Some(cursor) = items(&cursors["cursors"]).first().map(|cursor| text(&cursor["name"])) {
        commands.extend([
            format!("sorcha-peer cursors delete {cursor}"),
            format!("sorcha-peer cursors move {cursor} --to latest"),
            format!("sorcha-peer cursors drop {cursor} --all"),
        ]);
    }
    // The operator manages the bank's members and its register.
    if at.firm() == Firm::Acme {
        commands.extend([
            format!("sorcha-peer register set {name} --retention-age 60s"),
            format!("sorcha-peer register add {name} {}", Peer::Shop2),
            format!("sorcha-peer register remove {name} {member} --force"),
            format!("sorcha-peer register recover {name} --force"),
            format!("sorcha-peer backup restore '{}'", terminal.world.backup().location()),
            format!("sudo sorcha-peer remove {member}"),
            format!("sudo sorcha-peer invite {member}"),
        ]);
        let latest = terminal.get(at, &format!("/v1/transactions?latest=1&register={name}"));
        let ids = items(&latest["transactions"]).iter().map(|transaction| text(&transaction["id"]));
        commands.extend(ids.map(|id| format!("sorcha-peer register erase {name} {id} --reason chaos")));
    }
    commands
}

/// The lines of a peer's log of administrative actions that commands on its own machine have caused.
fn list_logged_actions(terminal: Terminal<'_>, at: Peer) -> BTreeSet<String> {
    let file = terminal.world.machine(at).state_directory().join("admin-log.jsonl");
    let is_by_command = |line: &&str| {
        serde_json::from_str::<Value>(line).is_ok_and(|entry| entry["actor"]["source"] == "administrator")
    };
    fs::read_to_string(file).unwrap_or_default().lines().filter(is_by_command).map(str::to_owned).collect()
}
