//! Problems of the backups that `sorcha-peer backup write` reports to this peer.

use sorcha_peer_node::handle::backup_overdue_at;
use sorcha_problems::wording::{count, sentence, span};
use sorcha_problems::{Code, Command, Problem};
use sorcha_proto::v1::status::State;
use sorcha_proto::v1::{BackupFinding, BackupReport};

use crate::problems::facts::Facts;

/// The kinds of warnings that are no fault of the backup: an old key is no longer needed, or the peer itself lacks transactions.
const HARMLESS_WARNINGS: [&str; 2] = ["unused-key", "behind"];

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let found = facts.status.backups.iter().flat_map(|report| {
        [failing(facts, report), not_whole(facts, report).or_else(|| doubtful(facts, report))]
    });
    found.flatten().collect()
}

fn name_backup(facts: &Facts, report: &BackupReport) -> String {
    format!("The backup of {} to {}", facts.status.name, report.location)
}

fn failing(facts: &Facts, report: &BackupReport) -> Option<Problem> {
    let is_overdue = report.completed_unix_ms > 0
        && backup_overdue_at(report).is_some_and(|at| at.as_unix_ms() < facts.now_unix_ms);
    // A backup also ages while its peer gets no transactions, which is a problem of its own.
    let is_peer_behind = facts.status.state() == State::Offline || !facts.status.store_fault.is_empty();
    let (fault, step) = if !report.fault.is_empty() {
        (format!("fails: {}", report.fault), "Correct that, and run the same backup command again.")
    } else if is_overdue && !is_peer_behind {
        let age = span(facts.now_unix_ms.saturating_sub(report.completed_unix_ms));
        (format!("is {age} old"), "Start the backup command for this location again, with --follow.")
    } else {
        return None;
    };
    let message = sentence(&format!("{} {fault}", name_backup(facts, report)));
    let step = format!(
        "{step} If the location is mistyped or no longer used, stop that command and restart the peer, which then forgets the location."
    );
    let problem = Problem::new(Code::BackupFails, &report.location, message).with_step(step);
    Some(problem.private_if(!report.fault.is_empty() && facts.has_private_registers()))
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
    } else if !report.locked_objects.is_empty() {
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
