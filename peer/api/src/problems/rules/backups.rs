//! Problems of the backups that this peer writes, or that `sorcha-peer backup write` reports to it.

use std::time::Duration;

use sorcha_peer_node::handle::backup_overdue_at;
use sorcha_problems::wording::{count, sentence, span};
use sorcha_problems::{Code, Command, OwnerView, Problem};
use sorcha_proto::v1::status::State;
use sorcha_proto::v1::{BackupFinding, BackupReport};

use crate::problems::facts::Facts;

/// The kinds of warnings that are no fault of the backup: an old key is no longer needed, the peer itself
/// lacks transactions, or a lock has not ended yet.
const HARMLESS_WARNINGS: [&str; 4] = ["unused-key", BEHIND, "away", ERASURE_LOCKED];
const BEHIND: &str = "behind";
const ERASURE_LOCKED: &str = "erasure-locked";
/// How long after its start a peer may take to bring its own backup up to date. Guess: it has caught up, and
/// finished a run.
const FIRST_RUN_MS: u64 = 60_000;
/// An unfinished restore that brings nothing for this long was interrupted. Guess: on a slow line, one file
/// of a backup arrives sooner.
const RESTORE_SILENCE_MAX: Duration = Duration::from_secs(10 * 60);

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let found = facts.status.backups.iter().flat_map(|report| {
        [failing(facts, report), not_whole(facts, report).or_else(|| doubtful(facts, report))]
    });
    let problems = found.flatten().map(|problem| problem.for_owners(OwnerView::code_for_any()));
    problems.chain(interrupted_restore(facts)).collect()
}

fn interrupted_restore(facts: &Facts) -> Option<Problem> {
    let silence = facts.restore_silence.filter(|silence| *silence > RESTORE_SILENCE_MAX)?;
    let message = format!(
        "A restore into {} has not finished, and has brought nothing for {}.",
        facts.status.name,
        span(silence.as_millis() as u64)
    );
    let step =
        "If the restore was interrupted, run the same restore command again. It skips what has arrived.";
    Some(Problem::new(Code::BackupNotWhole, "restore", message).with_step(step))
}

fn name_backup(facts: &Facts, report: &BackupReport) -> String {
    format!("The backup of {} to {}", facts.status.name, report.location)
}

/// A backup also ages while its peer gets no transactions, which is a problem of its own.
fn is_peer_behind(facts: &Facts, report: &BackupReport) -> bool {
    let is_in_minority = facts.network.away.len() > facts.status.peers_linked as usize
        && report.warnings.iter().any(|warning| warning.kind == BEHIND);
    facts.status.state() == State::Offline || !facts.status.store_fault.is_empty() || is_in_minority
}

fn failing(facts: &Facts, report: &BackupReport) -> Option<Problem> {
    let is_configured = facts.configured_backup.as_ref() == Some(&report.location);
    let is_starting = is_configured && facts.status.uptime_ms < FIRST_RUN_MS;
    let is_overdue = report.completed_unix_ms > 0
        && backup_overdue_at(report).is_some_and(|at| at.as_unix_ms() < facts.now_unix_ms);
    let has_fault = !report.fault.is_empty();
    let fault = if has_fault {
        format!("fails: {}", report.fault)
    } else if is_overdue && !is_starting && !is_peer_behind(facts, report) {
        format!("is {} old", span(facts.now_unix_ms.saturating_sub(report.completed_unix_ms)))
    } else {
        return None;
    };
    let message = sentence(&format!("{} {fault}", name_backup(facts, report)));
    let problem = Problem::new(Code::BackupFails, &report.location, message)
        .private_if(has_fault && facts.has_private_registers());
    if is_configured {
        return Some(problem.with_step(if has_fault {
            "Correct that, and the peer tries again by itself. If you change its backup settings, restart it."
        } else {
            "Check that the location answers, and read the backup's warnings in the status and in the peer's log."
        }));
    }
    let step = if has_fault {
        "Correct that, and run the same backup command again."
    } else {
        "Start the backup command for this location again, or let the peer write it with the setting backup.to."
    };
    let retire = Command::peer(["backup", "retire"]).with_name(&report.location);
    Some(problem.with_step(format!("{step} If the location is mistyped or no longer used, run `{retire}`.")))
}

fn not_whole(facts: &Facts, report: &BackupReport) -> Option<Problem> {
    let problem = |fault: String| {
        let message = sentence(&format!("{} {fault}", name_backup(facts, report)));
        Problem::new(Code::BackupNotWhole, &report.location, message)
            .private_if(facts.has_private_registers())
    };
    let verify = Command::peer(["backup", "verify"]).with_name(&report.location);
    let step = if report.encrypted {
        "Delete nothing there. Fix each finding, and then back up again. To see them, add your --key-file to this command:"
    } else {
        "Delete nothing there. Fix each finding, and then back up again. See the findings:"
    };
    if let Some(BackupFinding { path, message, .. }) = report.problems.first() {
        Some(problem(format!("is not whole: {path} {message}")).with_command(step, verify))
    } else if !report.locked_objects.is_empty() && report.warnings.iter().all(|it| it.kind != ERASURE_LOCKED)
    {
        let objects = count(report.locked_objects.len() as u64, "locked object");
        let step = "Allow the backup's credentials to delete objects and their versions, or wait until the lock ends.";
        Some(problem(format!("keeps erased bodies in {objects}")).with_step(step))
    } else if !report.unknown_roots.is_empty() && report.restore_phase == "waiting" {
        let step = "Add those that you recognise to the peer's retired.crt. List them:";
        let roots = Command::peer(["backup", "roots"]).with_name(&report.location);
        Some(
            problem("cannot be restored until the peer trusts its roots".to_owned())
                .with_command(step, roots),
        )
    } else if report.restore_incomplete {
        let step =
            "Correct that and restore again, or accept the result by running the backup without --restore.";
        Some(problem(format!("was restored only in part: {}", report.restore_message)).with_step(step))
    } else {
        None
    }
}

fn doubtful(facts: &Facts, report: &BackupReport) -> Option<Problem> {
    // The command that made a single copy has printed its warnings, and no later run would end the problem.
    if report.every_ms == 0 {
        return None;
    }
    let BackupFinding { path, message, advice, .. } =
        report.warnings.iter().find(|it| !HARMLESS_WARNINGS.contains(&it.kind.as_str()))?;
    let message = sentence(&format!("The backup of {} is whole, but {path} {message}", facts.status.name));
    let step = if advice.is_empty() { "Correct that, and run the backup again." } else { advice.as_str() };
    Some(
        Problem::new(Code::ConfigFaulty, &report.location, message)
            .with_step(step)
            .private_if(facts.has_private_registers()),
    )
}
