//! The conditions `BackedUp` and `Restored`. They follow from what the backup's writer has reported to its
//! source peer, and affect no other condition.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_problems::Command;
use sorcha_text::{format_duration, format_time};

use super::conditions::{Verdict, no, no_because, unknown_because, yes};
use crate::kubernetes::backup::exec_command;
use crate::model::backup::{BackupFinding, BackupRoot, RestorePhase, WriterReport};
use crate::model::backup_state::BackupState;
use crate::model::finding::{Finding, NextStep};
use crate::model::members::SILENT_MS;
use crate::model::reason::Reason;
use crate::model::wanted_register;
use crate::names;
use crate::wording::{first_and_count, without_full_stop};

/// Reasons of a false condition that need no help, and cause no Event.
pub(super) const PASSING: [&str; 6] =
    ["NoReport", "FirstBackup", "RegistersAwaited", "AwaitsEncryption", "AwaitsRestore", "Restoring"];
/// The kind of problem that a writer reports if another network writes to its location.
const FOREIGN_WRITER: &str = "foreign-writer";

const IF_THIS_LASTS: &str = "If this lasts, read the log of the backup";

/// Findings that one message spells out.
const FINDINGS_SHOWN_MAX: usize = 3;

pub(super) fn assess(
    state: &BackupState<'_>,
    before: Option<&SorchaPeerNetworkStatus>,
) -> Vec<(&'static str, Verdict)> {
    let mut verdicts = Vec::new();
    if !state.wanted.is_restore_only() {
        let last = before.and_then(|status| status.condition("BackedUp"));
        verdicts.push(("BackedUp", backed_up(state, last)));
    }
    if state.wanted.spec.restore.is_some() {
        verdicts.push(("Restored", restored(state, before)));
    }
    verdicts
}

fn backed_up(state: &BackupState<'_>, last: Option<&Condition>) -> Verdict {
    if let Some(obstacle) = find_obstacle(state) {
        return obstacle;
    }
    if last.is_some_and(|last| is_writer_being_replaced(state, last)) {
        return settings_untried(state);
    }
    if matches!(state.restore_phase(), Some(RestorePhase::Waiting | RestorePhase::Running)) {
        return no("AwaitsRestore", "Backups begin when the restore has ended; see Restored.");
    }
    if let Some(report) = state.report.filter(|_| state.has_problems()) {
        return not_whole(state, report);
    }
    let place = describe_place(state);
    // A writer that could not reach a restarting source tells it so afterwards, until its next run.
    let ready_ms =
        state.pod.and_then(|pod| pod.ready_changed_unix_ms).map(|at| state.observed.now_unix_ms - at);
    let is_excused = state.is_fresh() && ready_ms.is_some_and(|ms| ms < SILENT_MS);
    let failed = state.report.filter(|report| !is_excused && !report.awaits_roots);
    if let Some(fault) = failed.and_then(|report| report.fault.as_ref()) {
        let step = read_log(state, "Check spec.backup and its Secrets, and read the log of the backup");
        return fail(Reason::BackupFails, format!("The backup to {place} fails: {fault}"), step);
    }
    if state.awaits_encryption() {
        let facts = "The backup pod has not restarted with spec.backup.keySecret yet.";
        return fail(Reason::AwaitsEncryption, facts, read_log(state, IF_THIS_LASTS));
    }
    let age_max = format_duration(Duration::from_millis(state.wanted.age_max_ms()));
    match state.completed_unix_ms() {
        Some(_) if state.is_fresh() => {
            if last.is_some_and(|last| awaits_first_run(state, last)) {
                return settings_untried(state);
            }
            let message =
                format!("The last backup of {} to {place} is less than {age_max} old.", state.peer.name);
            let gaps = find_gaps(state);
            let message = gaps.iter().fold(message, |message, gap| format!("{message} {}", gap.message()));
            let message = with_remarks(state, message);
            match gaps.into_iter().next() {
                Some(gap) => no(gap.reason.as_str(), message).with_finding(gap),
                None => yes("Current", message),
            }
        }
        Some(unix_ms) => {
            let time = format_time(unix_ms - unix_ms.rem_euclid(1000));
            let facts = format!("The last backup to {place} was at {time}, more than {age_max} ago.");
            fail(Reason::TooOld, with_remarks(state, facts), read_log(state, "Read the log of the backup"))
        }
        None if state.report.is_some() => {
            no("FirstBackup", with_remarks(state, format!("The first backup to {place} is under way.")))
        }
        None => no_report(state),
    }
}

/// Whether what is known of the backup may come from a writer with the settings of an earlier manifest.
fn is_writer_being_replaced(state: &BackupState<'_>, last: &Condition) -> bool {
    let has_result = state.report.is_some() || state.completed_unix_ms().is_some();
    let is_unconfirmed = last.observed_generation != state.network.generation
        || [Reason::SettingsUntried, Reason::WriterNotRunning]
            .iter()
            .any(|reason| last.reason == reason.as_str());
    has_result && is_unconfirmed && !state.observed.backup.is_rolled_out
}

/// Whether a new writer has not completed a run yet. Until then, the source repeats the time of the previous
/// writer's last run.
fn awaits_first_run(state: &BackupState<'_>, last: &Condition) -> bool {
    let is_earlier = state.completed_unix_ms() < Some(last.last_transition_time.0.as_millisecond());
    let has_failed = state.report.is_some_and(|report| report.fault.is_some());
    last.reason == Reason::SettingsUntried.as_str() && (is_earlier || has_failed)
}

fn settings_untried(state: &BackupState<'_>) -> Verdict {
    let finding =
        Finding::progressing(Reason::SettingsUntried, "No backup has run with the new settings yet.");
    unknown_because(finding.with_step(read_log(state, IF_THIS_LASTS)))
}

fn not_whole(state: &BackupState<'_>, report: &WriterReport) -> Verdict {
    if let Some(problem) = report.problems.iter().find(|problem| problem.kind == FOREIGN_WRITER) {
        let advice = "To only read this backup, move it from spec.backup.to to spec.backup.restore.from.";
        return fail(Reason::ForeignWriter, &problem.text, advice);
    }
    let place = describe_place(state);
    let mut facts = format!("The backup in {place} is not whole. {}", describe_findings(&report.problems));
    if let Some(fault) = &report.fault {
        let _ = write!(facts, " The last run has failed: {}.", without_full_stop(fault));
    }
    fail(Reason::NotWhole, facts, NextStep::run("Check all of it", exec_command(state, "verify")))
}

/// Adds the writer's warnings to a message, and says if the writer has moved.
fn with_remarks(state: &BackupState<'_>, mut message: String) -> String {
    if state.is_on_substitute() {
        let peer = &state.peer.name;
        let preferred = &state.wanted.preferred.name;
        let _ = write!(message, " The backup has moved to {peer}, because {preferred} was unavailable.");
    }
    if let Some(report) = state.report.filter(|report| !report.warnings.is_empty()) {
        let _ = write!(message, " Warning: {}", describe_findings(&report.warnings));
    }
    message
}

fn describe_findings(findings: &[BackupFinding]) -> String {
    let shown: Vec<&str> = findings.iter().take(FINDINGS_SHOWN_MAX).map(|it| it.text.as_str()).collect();
    match findings.len() - shown.len() {
        0 => shown.join(" "),
        more => format!("{} Further findings: {more}.", shown.join(" ")),
    }
}

fn restored(state: &BackupState<'_>, before: Option<&SorchaPeerNetworkStatus>) -> Verdict {
    // Until the pod is replaced, the report may be of a restore with other options.
    let report = state.report.filter(|_| state.observed.backup.is_rolled_out);
    let Some((report, phase)) = report.and_then(|report| Some((report, report.restore_phase?))) else {
        // A writer or a source that restarts does not undo a restore.
        let last = before.and_then(|status| status.condition("Restored"));
        return match last.filter(|last| last.observed_generation == state.network.generation) {
            Some(last) if last.status == "True" => yes(&last.reason, &last.message),
            Some(last) if last.reason == Reason::RestoreIncomplete.as_str() => {
                restore_incomplete(&last.message)
            }
            _ => find_obstacle(state).or_else(|| restore_fault(report?)).unwrap_or_else(|| match report {
                Some(_) => {
                    let from = state.wanted.restore_from.as_ref();
                    let place = from.map_or_else(|| describe_place(state), |from| from.address.clone());
                    no("Restoring", format!("The backup in {place} is being read."))
                }
                None => no_report(state),
            }),
        };
    };
    let message = without_full_stop(&report.restore_message);
    match phase {
        RestorePhase::Done if report.is_restore_incomplete => {
            let roots: Vec<&str> =
                report.unknown_roots.iter().map(|root| root.fingerprint.as_str()).collect();
            let advice = if roots.is_empty() {
                String::new()
            } else {
                format!(
                    " spec.backup.restore.trustRoots lacks these roots of the backup: {}.",
                    roots.join(", ")
                )
            };
            restore_incomplete(&format!("{message}.{advice}"))
        }
        RestorePhase::Done => {
            let advice = "Remove spec.backup.restore once you have all the data that you need, or it runs again when the backup moves \
                          to another peer or volume.";
            yes("RestoreComplete", format!("{message}. {advice}"))
        }
        RestorePhase::Waiting => find_obstacle(state).unwrap_or_else(|| awaited_roots(state, report)),
        RestorePhase::Running => {
            // The fault of the attempt that has waited for roots stays in the report until this one ends.
            let fault = restore_fault(report).filter(|_| !report.awaits_roots);
            let progress = || no("Restoring", format!("The restore is under way: {message}."));
            find_obstacle(state).or(fault).unwrap_or_else(progress)
        }
    }
}

/// The condition has only the facts, so that a later reconcile can take them from there.
fn restore_incomplete(facts: &str) -> Verdict {
    let step = "Correct spec.backup.restore to restore again, or remove it to accept the result.";
    no(Reason::RestoreIncomplete.as_str(), facts).with_finding(Finding::degraded(
        Reason::RestoreIncomplete,
        facts,
        step,
    ))
}

fn restore_fault(report: &WriterReport) -> Option<Verdict> {
    let fault = without_full_stop(report.fault.as_ref()?);
    let step = "Check spec.backup.restore, its location and its Secrets.";
    Some(fail(Reason::RestoreFails, format!("The restore fails, and is tried again: {fault}."), step))
}

/// Why a restore waits for roots, and what the administrator has to do.
fn awaited_roots(state: &BackupState<'_>, report: &WriterReport) -> Verdict {
    if let Some(fault) = restore_fault(report).filter(|_| !report.awaits_roots) {
        return fault;
    }
    let listed = state.wanted.trust_roots();
    let confirmed = state.confirmed_roots();
    if !state.has_room_for_roots() {
        let facts = "Peers accept at most 64 roots, those of partners included.";
        return fail(Reason::TooManyRoots, facts, "List fewer in spec.backup.restore.trustRoots.");
    }
    if !confirmed.is_empty() {
        return no("Restoring", "The peers are getting the roots that spec.backup.restore.trustRoots lists.");
    }
    let describe = |root: &BackupRoot| format!("{} ({})", root.fingerprint, root.trust_domain);
    let roots: Vec<String> = report.unknown_roots.iter().map(describe).collect();
    let facts = format!("The backup has roots that this network does not trust: {}.", roots.join(", "));
    let mut step = String::from(
        "Compare these SHA-256 fingerprints with your records, and list those that match in spec.backup.restore.trustRoots.",
    );
    if !listed.is_empty() {
        let _ = write!(
            step,
            " Remove the entries that are not roots of the backup. The manifest lists {}.",
            listed.join(", ")
        );
    }
    fail(Reason::UnknownRoots, facts, step)
}

/// What keeps the writer from running.
fn find_obstacle(state: &BackupState<'_>) -> Option<Verdict> {
    let backup = &state.observed.backup;
    let peer = &state.peer.name;
    if state.network.peers() == 0 {
        return Some(no(
            Reason::PeerMissing.as_str(),
            "The network has no peers. Backups continue when you raise replicas.",
        ));
    }
    if !state.peer.is_wanted() {
        let facts = format!("The manifest does not ask for {peer}, which is backed up.");
        return Some(fail(Reason::PeerMissing, facts, "Raise replicas, or change spec.backup.peer."));
    }
    if let Some(refusal) = &backup.refusal {
        let step = "Check the operator's rights, and the quota and policies of the namespace.";
        return Some(fail(
            Reason::WriterRefused,
            format!("The operator cannot set up the backup: {refusal}"),
            step,
        ));
    }
    let trouble = without_full_stop(backup.pod_trouble.as_ref()?);
    let deployment = names::backup(&state.network.name);
    let step = "Provide what the pod lacks, or correct spec.backup. If a policy demands a label, set spec.commonLabels.";
    Some(fail(
        Reason::WriterNotRunning,
        format!("The pod of Deployment {deployment} does not run: {trouble}."),
        step,
    ))
}

fn no_report(state: &BackupState<'_>) -> Verdict {
    let facts = format!("The backup writer has not reported to {} yet.", state.peer.name);
    fail(Reason::NoReport, facts, read_log(state, IF_THIS_LASTS))
}

/// What a current backup lacks or keeps for too long.
fn find_gaps(state: &BackupState<'_>) -> Vec<Finding> {
    let peer = &state.peer.name;
    let uri = state.network.peer_uri(&state.peer.name);
    let (mut foreign, mut awaited): (BTreeSet<String>, Vec<String>) = Default::default();
    foreign.extend(state.report.into_iter().flat_map(|report| report.lacking_registers.iter().cloned()));
    for register in wanted_register::wanted(state.network) {
        if !register.has_member(&uri) {
            foreign.insert(register.name);
        } else if state.report.is_some_and(|report| !report.registers.contains(&register.name)) {
            foreign.remove(&register.name);
            awaited.push(register.name);
        }
    }
    let mut gaps = Vec::new();
    if !foreign.is_empty() {
        let names = Vec::from_iter(foreign).join(", ");
        let facts = format!("The backup lacks private registers of which {peer} is not a member: {names}.");
        gaps.push(Finding::degraded(
            Reason::RegistersMissing,
            facts,
            "Add the peer, or change spec.backup.peer.",
        ));
    }
    if let Some(labels) = &state.peer.pool.hold {
        let facts = format!(
            "The backup contains only the open registers that {peer} stores: [{}].",
            labels.join(", ")
        );
        let step = "Name a peer of a pool without hold in spec.backup.peer.";
        gaps.push(Finding::degraded(Reason::RegistersMissing, facts, step));
    }
    let locked: Vec<&str> =
        state.report.into_iter().flat_map(|it| &it.locked_objects).map(String::as_str).collect();
    if !locked.is_empty() {
        let objects = first_and_count(&locked);
        let facts = format!("Erased bodies stay in objects that cannot be deleted: {objects}.");
        gaps.push(Finding::degraded(
            Reason::ObjectsLocked,
            facts,
            "Allow the backup to delete objects in the bucket.",
        ));
    }
    if !awaited.is_empty() {
        let facts = format!("It does not have these private registers yet: {}.", awaited.join(", "));
        gaps.push(Finding::progressing(Reason::RegistersAwaited, facts));
    }
    gaps
}

fn describe_place(state: &BackupState<'_>) -> String {
    let claim = state.wanted.spec.claim_name.as_ref();
    claim.map_or_else(|| state.wanted.location.address.clone(), |claim| format!("claim {claim}"))
}

fn fail(reason: Reason, facts: impl AsRef<str>, step: impl Into<NextStep>) -> Verdict {
    no_because(Finding::degraded(reason, facts, step))
}

fn read_log(state: &BackupState<'_>, words: &str) -> NextStep {
    let deployment = format!("deployment/{}", names::backup(&state.network.name));
    NextStep::run(words, Command::kubectl(["logs", &deployment]))
}
