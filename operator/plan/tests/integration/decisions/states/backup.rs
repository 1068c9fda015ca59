//! The times and limits of a backup and of a restore.

use sorcha_operator_plan::backup::{
    BackupFinding, BackupRoot, BackupState, RestorePhase, WriterCertificate, WriterReport,
};
use sorcha_operator_plan::observed::ObservedCertificate;
use sorcha_operator_plan::status::{status, status_invalid};
use sorcha_operator_plan::validate;

use super::{NOW_MS, State, three_peers};
use crate::decisions::manifest;

/// A network whose writer has just completed a backup, with these further fields of `spec.backup`.
pub(super) fn backed_up(fields: &str) -> State {
    let report = WriterReport {
        location: "s3://bucket".into(),
        completed_unix_ms: Some(NOW_MS),
        ..WriterReport::default()
    };
    three_peers()
        .spec(&format!("backup: {{unencrypted: true, to: s3://bucket, credentialsSecret: keys, {fields}}}"))
        .with(|it| it.backup.is_rolled_out = true)
        .peer(0, |it| it.backup = Some(Box::new(report)))
}

impl State {
    pub(super) fn writer(&self, change: impl FnOnce(&mut WriterReport)) -> Self {
        self.peer(0, |it| change(it.backup.as_deref_mut().expect("a report")))
    }
}

fn failing(report: &mut WriterReport) {
    report.fault = Some("no bucket".into());
}

#[test]
fn the_condition_and_the_next_poll_follow_the_writer() {
    let state = backed_up("");
    let first = state.writer(|it| it.completed_unix_ms = None);
    let old = state.writer(|it| it.completed_unix_ms = Some(NOW_MS + 300)).after(240_300);
    for (state, words, seconds) in [
        (old.after(-1), "True Current: The last backup of net-peers-0 to s3://bucket is", 30),
        (old, "was at 1972-09-27T00:02:00Z", 10),
        (state.writer(failing).after(29_999), "True Current", 10),
        (state.writer(failing).after(30_000), "BackupFails", 10),
        (state.with(|it| it.backup.is_rolled_out = false), "True Current", 10),
        (state.with(|it| it.backup.refusal = Some("no".into())), "WriterRefused", 10),
        (first.with(|it| it.backup.pod_trouble = Some("no".into())), "WriterNotRunning", 10),
        (first.writer(failing), "BackupFails", 10),
        (first.paused(), "FirstBackup", 30),
        (first, "FirstBackup", 3),
    ] {
        state.shows("BackedUp", words);
        assert_eq!(state.requeue_seconds(), seconds, "{words}");
    }
    let backup = BackupState::of(&state.network, &state.observed).expect("there is a backup");
    assert_eq!(backup.last_completed(), Some(("s3://bucket".to_owned(), NOW_MS)));
}

fn finding(kind: &str, text: &str) -> BackupFinding {
    BackupFinding { kind: kind.into(), text: text.into() }
}

#[test]
fn a_recent_backup_counts_only_if_the_writer_finds_it_whole() {
    let state = backed_up("");
    let warned = state.writer(|it| it.warnings = vec![finding("lock", "A lock ends.")]);
    warned.shows("BackedUp", "True Current");
    warned.shows("BackedUp", "old. Warning: A lock ends.");
    warned.after(240_000).shows("BackedUp", "Warning: A lock ends.");
    let foreign = state.writer(failing).writer(|it| it.problems = vec![finding("foreign-writer", "")]);
    foreign.shows("BackedUp", "False ForeignWriter");

    let lost = state.writer(|it| it.problems = vec![finding("gap", "A pack is lost."); 5]);
    for words in [
        "False NotWhole",
        "A pack is lost. Further findings: 2.",
        "`kubectl exec deployment/net-backup -- /sorcha-peer backup verify s3://bucket --credentials=/run/sorcha/credentials`",
    ] {
        lost.shows("BackedUp", words);
    }
    assert_eq!(lost.requeue_seconds(), 10);
    let remembered = BackupState::of(&lost.network, &lost.observed).and_then(|it| it.last_completed());
    let restarted = lost.peer(0, |it| it.backup = None).with(|it| it.backup.last_completed = remembered);
    restarted.shows("BackedUp", "False NoReport");
}

#[test]
fn a_mistyped_peer_does_not_leave_the_condition_true() {
    let invalid = validate(&manifest("backup: {unencrypted: true, claimName: a, peer: net-peer-0}"))
        .expect_err("no pool has it");
    let after = status_invalid(&invalid, Some(2), NOW_MS, Some(&backed_up("").status()));
    let condition = after.condition("BackedUp").expect("it is reported");
    assert_eq!((condition.status.as_str(), condition.reason.as_str()), ("Unknown", "InvalidManifest"));
}

#[test]
fn with_a_key_only_an_encrypted_backup_counts() {
    let state = backed_up("keySecret: key");
    state.shows("BackedUp", "False AwaitsEncryption");
    state.writer(|it| it.is_encrypted = true).shows("BackedUp", "True Current");
}

#[test]
fn a_network_that_only_restores_is_not_expected_to_back_up() {
    let state = backed_up("").spec("backup: {restore: {from: s3://bucket, credentialsSecret: keys}}");
    let done = state.writer(|it| (it.completed_unix_ms, it.restore_phase) = (None, Some(RestorePhase::Done)));
    done.shows("Restored", "True RestoreComplete");
    done.shows("Restored", "Remove spec.backup.restore");
    assert!(done.status().condition("BackedUp").is_none());
    assert_eq!((state.requeue_seconds(), done.requeue_seconds()), (3, 30));
    backed_up("restore: {from: s3://old}").shows("Restored", "The backup in s3://old is being read");
}

#[test]
fn a_restore_is_polled_quickly_until_it_fails_or_ends() {
    let state = backed_up("restore: {}");
    let [waiting, running, done] = [RestorePhase::Waiting, RestorePhase::Running, RestorePhase::Done]
        .map(|phase| state.writer(|it| it.restore_phase = Some(phase)));
    for (state, words, seconds) in [
        (state.writer(failing), "RestoreFails", 10),
        (waiting.writer(failing), "RestoreFails", 10),
        (running.writer(failing), "RestoreFails", 10),
        (done.with(|it| it.backup.is_rolled_out = false), "NoReport", 3),
        (state, "is being read", 3),
        (running, "is under way", 3),
        (done, "RestoreComplete", 30),
    ] {
        state.shows("Restored", words);
        assert_eq!(state.requeue_seconds(), seconds, "{words}");
    }
}

#[test]
fn only_the_result_of_a_restore_outlasts_a_restart_of_the_writer() {
    let state = backed_up("restore: {}");
    let done = state.writer(|it| it.restore_phase = Some(RestorePhase::Done));
    let incomplete = done.writer(|it| it.is_restore_incomplete = true);
    for (before, reason) in [(incomplete, "RestoreIncomplete"), (state.writer(failing), "Restoring")] {
        let after = status(&state.network, &state.plan(), &state.observed, Some(&before.status()));
        let restored = after.condition("Restored").expect("it is reported");
        assert_eq!((restored.status.as_str(), restored.reason.as_str()), ("False", reason));
    }
}

#[test]
fn roots_are_adopted_while_there_is_room_and_the_network_is_not_paused() {
    let fingerprint = "ab".repeat(32);
    let state = backed_up(&format!("restore: {{trustRoots: ['{fingerprint}']}}"));
    let state = state.writer(|it| it.restore_phase = Some(RestorePhase::Waiting));
    state.shows("Restored", "Remove the entries that are not roots of the backup. The manifest lists");
    assert!(state.plan().backup.refresh_pods.is_none());

    let root = BackupRoot { fingerprint, trust_domain: "a.example".into(), pem: "lost".into() };
    let state = state.writer(|it| it.unknown_roots.push(root));
    for (retired, adopted, words) in [(62, 1, "are getting the roots"), (63, 0, "TooManyRoots")] {
        let state = state.root(|it| it.retired = "-----BEGIN".repeat(retired));
        assert_eq!(state.plan().backup.adopt_roots.len(), adopted);
        state.shows("Restored", words);
    }
    assert_eq!(state.writer(failing).requeue_seconds(), 3);
    assert!(state.paused().plan().backup.adopt_roots.is_empty());
    assert!(state.root(|it| it.restored = "lost".into()).paused().plan().backup.refresh_pods.is_none());
}

#[test]
fn a_paused_network_renews_the_certificate_of_its_writer_but_issues_no_first_one() {
    let issues = |state: &State| state.plan().backup.issue.is_some();
    let state = backed_up("").owning("Secret", "net-ca");
    assert!(issues(&state) && !issues(&state.paused()));
    let certificate = ObservedCertificate {
        not_before_unix_ms: NOW_MS,
        not_after_unix_ms: NOW_MS + 3_000,
        is_usable: true,
    };
    let state =
        state.with(|it| it.backup.certificate = Some(WriterCertificate { certificate, bundle: "1".into() }));
    let state = state.owning("Secret", "net-backup-identity").paused();
    assert_eq!([1_999, 2_000].map(|ms| issues(&state.after(ms))), [false, true]);

    let revoked = "revoked: [{peer: backup.operator, issuedBefore: '1972-09-27T00:02:00Z'}]";
    assert!(!issues(&state.spec(&format!("backup: {{unencrypted: true, claimName: a}}\n{revoked}"))));
}

#[test]
fn the_source_is_the_first_peer_of_the_first_pool_that_has_peers() {
    let state = State::at_rest(
        "replicas: 0\npools: [{name: more, replicas: 1}]\nbackup: {unencrypted: true, claimName: a}",
    );
    state.shows("BackedUp", "has not reported to net-more-0");
}
