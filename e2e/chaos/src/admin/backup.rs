//! Verifies, rehearses, restores and mends the backup.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use serde_json::Value;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::programs::ProgramOutput;
use tempfile::TempDir;

use super::spare::SpareMachine;
use super::terminal::{Terminal, describe_failure};
use crate::cast::Peer;
use crate::history::step::Mishap;
use crate::journal::{Event, Recovery, Restore, RestoreSummary};
use crate::marker;

/// How often the writer looks for new signatures before their loss is accepted, and the pause before each
/// attempt (guesses).
const SIGNATURE_ATTEMPTS: usize = 6;
const SIGNATURE_PAUSE: Duration = Duration::from_secs(5);

/// Verifies the backup and drills it. If the backup is whole, a real recovery follows.
pub(super) fn drill(terminal: Terminal<'_>) -> Result<()> {
    let location = terminal.world.backup().location();
    let (mut result, output) = verify_and_run(terminal, Peer::BACKED_UP, || run_drill(terminal, &location))?;
    if result.whole {
        add_recovery(terminal, &mut result, &output.err)?;
    }
    terminal.journal.record(Event::Restored(result));
    Ok(())
}

fn run_drill(terminal: Terminal<'_>, location: &str) -> Result<ProgramOutput> {
    terminal.run_on_workstation(&["backup", "drill", location, "-o", "json"])
}

/// Recovers from a copy of the backup, and adds the result to that of the drill.
fn add_recovery(terminal: Terminal<'_>, drill: &mut Restore, drill_warnings: &str) -> Result<()> {
    let folder = TempDir::new_in(terminal.world.folder())?;
    let copy = folder.path().join("backup");
    terminal.world.backup().copy_to(&copy)?;
    let location = copy.display().to_string();
    let mut spare = SpareMachine::new(terminal, folder.path());
    let recovered = summarize(&spare.recover(&location, drill_warnings)?);
    let mut drilled = drill.summary.clone();
    if drilled != recovered {
        // The writer or a mishap may have changed the backup since the drill.
        if terminal.run_on_workstation(&["backup", "verify", &location])?.code != Some(0) {
            return Ok(());
        }
        drilled = summarize(&run_drill(terminal, &location)?);
    }
    let refused_orders = if recovered.refused.is_empty() {
        BTreeSet::new()
    } else {
        &marker::search(&copy)? - &marker::search(&spare.state_directory())?
    };
    drill.ids = list_ids(|path| spare.get(path));
    drill.recovery = Some(Recovery { drilled, recovered, refused_orders });
    Ok(())
}

/// Verifies the backup, and restores it into a running peer.
pub(super) fn restore(terminal: Terminal<'_>, peer: Peer) -> Result<()> {
    let had_mishap = terminal.world.mishaps().iter().any(|mishap| mishap.peer() == Some(peer));
    let line = format!("sorcha-peer backup restore '{}' -o json", terminal.world.backup().location());
    let (result, _) = verify_and_run(terminal, peer, || terminal.run(peer, &line))?;
    let ids = list_ids(|path| terminal.get(peer, path));
    let had_mishap = had_mishap || was_impaired(terminal, peer, result.began_ms);
    terminal.journal.record(Event::Restored(Restore { ids, had_mishap, ..result }));
    Ok(())
}

fn summarize(output: &ProgramOutput) -> RestoreSummary {
    let report = output.json().unwrap_or_default();
    let count = |value: &Value| value.as_u64().unwrap_or(0);
    let mut summary = RestoreSummary {
        exit_code: output.code,
        transactions: count(&report["stored"]) + count(&report["present"]),
        void: count(&report["void"]),
        ..RestoreSummary::default()
    };
    for refusal in items(&report["refusals"]) {
        *summary.refused.entry(text(&refusal["cause"]).to_owned()).or_default() += count(&refusal["count"]);
    }
    summary
}

/// Returns the result for the journal, and the command's output.
fn verify_and_run(
    terminal: Terminal<'_>,
    peer: Peer,
    command: impl Fn() -> Result<ProgramOutput>,
) -> Result<(Restore, ProgramOutput)> {
    let began_ms = terminal.journal.now_ms();
    let mishaps = terminal.world.backup().count_mishaps();
    let mut whole = verify(terminal)?.code == Some(0);
    let output = command()?;
    let failure = describe_failure(&output);
    if whole && failure.is_some() {
        if terminal.world.backup().count_mishaps() > mishaps {
            // The writer may have repaired the damage already, so only another attempt tells whether the two
            // commands agree.
            return verify_and_run(terminal, peer, command);
        }
        // The backup may have changed between the two commands.
        whole = is_mounted(terminal) && verify(terminal)?.code == Some(0);
    }
    let result = Restore {
        location: terminal.world.backup().location(),
        peer: peer.to_string(),
        began_ms,
        whole,
        failure,
        summary: summarize(&output),
        ids: None,
        had_mishap: false,
        recovery: None,
    };
    Ok((result, output))
}

/// Records the time as of which the writer says that the backup is complete.
pub(super) fn record_acknowledgement(terminal: Terminal<'_>) -> Result<()> {
    let status = terminal.get(Peer::BACKED_UP, "/v1/status");
    let completed_unix_ms = status["backup"]["completedUnixMs"].as_u64().unwrap_or(0);
    let now_ms = terminal.journal.now_ms();
    let now_unix_ms = (UNIX_EPOCH.elapsed()? + terminal.world.skipped_time()).as_millis() as u64;
    if let Some(as_of_ms) = (now_ms + completed_unix_ms).checked_sub(now_unix_ms) {
        let location = terminal.world.backup().location();
        let peer = Peer::BACKED_UP.to_string();
        terminal.journal.record(Event::BackupWritten { location, peer, as_of_ms });
    }
    Ok(())
}

/// Backs up again, accepts the losses that remain if `verify` advises that, and restarts the writer.
pub(super) fn mend(terminal: Terminal<'_>) -> Result<()> {
    write_once(terminal)?;
    for _ in 0..SIGNATURE_ATTEMPTS {
        if !verify(terminal)?.text().contains("awaits new signatures") {
            break;
        }
        sleep(SIGNATURE_PAUSE);
        write_once(terminal)?;
    }
    if verify(terminal)?.text().contains("`backup accept-loss`") {
        let location = terminal.world.backup().location();
        terminal.journal.record(Event::BackupLossAccepted { location: location.clone() });
        terminal.run_on_workstation(&["backup", "accept-loss", &location, "--yes"])?;
    }
    terminal.world.backup().restart()
}

/// Lets the writer drop all erased bodies, and records which markers the backup still has.
pub(super) fn search_markers(terminal: Terminal<'_>) -> Result<()> {
    let began_ms = terminal.journal.now_ms();
    // The delay of an erasure begins with the run that first sees it.
    write_once(terminal)?;
    let written = write_once(terminal)?;
    if written.code == Some(0) && written.json()?["pendingErasures"] == 0 {
        for folder in terminal.world.backup().folders() {
            let orders = marker::search(&folder)?;
            let location = folder.display().to_string();
            let peer = Peer::BACKED_UP.to_string();
            terminal.journal.record(Event::BackupMarkers { location, peer, began_ms, orders });
        }
    }
    Ok(())
}

fn is_mounted(terminal: Terminal<'_>) -> bool {
    !terminal.world.mishaps().contains(&Mishap::UnmountBackup)
}

/// Runs `backup verify`, which exits with 0 if the backup is whole.
pub(super) fn verify(terminal: Terminal<'_>) -> Result<ProgramOutput> {
    terminal.run_on_workstation(&["backup", "verify", &terminal.world.backup().location()])
}

pub(super) fn write_once(terminal: Terminal<'_>) -> Result<ProgramOutput> {
    let location = terminal.world.backup().location();
    terminal
        .run(Peer::BACKED_UP, &format!("sorcha-peer backup write '{location}' --erasure-delay 1ms -o json"))
}

/// Whether an impairment has begun since a time.
fn was_impaired(terminal: Terminal<'_>, peer: Peer, since_ms: u64) -> bool {
    terminal.journal.inspect(|entries| {
        let mut recent = entries.iter().rev().take_while(|entry| entry.at_ms >= since_ms);
        recent.any(|entry| match &entry.event {
            Event::Impaired { peer: name, .. } => name == peer.name(),
            _ => false,
        })
    })
}

/// The ids of all transactions of a peer, unless it stops answering.
fn list_ids(get: impl Fn(&str) -> Value) -> Option<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    let mut after = 0;
    loop {
        let page = get(&format!("/v1/transactions?after={after}&limit=1000"));
        ids.extend(items(&page["transactions"]).iter().map(|header| text(&header["id"]).to_owned()));
        let next = page["next"].as_u64()?;
        if next <= after || next >= page["head"].as_u64()? {
            return Some(ids);
        }
        after = next;
    }
}
