//! A condition speaks for a generation of the manifest only once that generation is in effect.

use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_plan::status::status;

use super::backup::backed_up;
use super::{NOW_MS, State, three_peers};

/// The status of a network over several reconciles.
#[derive(Clone, Default)]
struct History(SorchaPeerNetworkStatus);

impl History {
    /// Reconciles this generation, and returns a condition as `Status Reason generation`.
    fn reconcile(&mut self, state: &State, generation: i64, type_: &str) -> String {
        let mut network = state.network.clone();
        network.generation = Some(generation);
        self.0 = status(&network, &state.plan(), &state.observed, Some(&self.0));
        let condition = self.0.condition(type_).expect(type_);
        format!(
            "{} {} {}",
            condition.status,
            condition.reason,
            condition.observed_generation.unwrap_or_default()
        )
    }
}

#[test]
fn a_paused_network_is_ready_only_while_no_change_waits() {
    let state = three_peers();
    let mut history = History::default();
    history.reconcile(&state, 1, "Ready");
    for change in ["image: sorcha-peer:2", "bans: [laptop]", "networkPolicy: {enabled: false}"] {
        let changed = state.spec(change).paused();
        let mut history = history.clone();
        assert_eq!(history.reconcile(&changed, 2, "Ready"), "False ChangesPending 2");
        assert_eq!(history.reconcile(&changed, 2, "Stalled"), "True Paused 2");
        assert_eq!(history.reconcile(&state.paused(), 3, "Ready"), "True AllPeersReady 3");
    }
}

#[test]
fn a_failed_request_delays_only_a_change() {
    let state = three_peers().with(|it| it.is_interrupted = true);
    let mut history = History::default();
    assert_eq!(history.reconcile(&state, 1, "Ready"), "True AllPeersReady 1");
    let changed = state.spec("bans: [laptop]");
    assert_eq!(history.reconcile(&changed, 2, "Ready"), "False ChangesPending 2");
    assert!(history.0.condition("Stalled").is_none());
    assert_eq!(
        history.reconcile(&changed.with(|it| it.is_interrupted = false), 2, "Ready"),
        "True AllPeersReady 2"
    );
}

#[test]
fn new_settings_of_a_backup_count_after_a_run_with_them() {
    let state = backed_up("").after(60_000);
    let mut history = History::default();
    let changed = state.spec("backup: {unencrypted: true, to: s3://bucket, credentialsSecret: wrong}");
    let failing = changed.writer(|it| it.fault = Some("access is denied".into()));
    let restarting = |state: &State| state.with(|it| it.backup.is_rolled_out = false);
    for (state, generation, expected) in [
        (state.clone(), 1, "True Current 1"),
        (restarting(&state), 1, "True Current 1"),
        (changed.paused(), 2, "True Current 1"),
        (restarting(&changed), 3, "Unknown SettingsUntried 3"),
        (changed, 3, "Unknown SettingsUntried 3"),
        (failing.clone(), 3, "False BackupFails 3"),
        (restarting(&failing), 4, "Unknown SettingsUntried 4"),
        (state.writer(|it| it.completed_unix_ms = Some(NOW_MS + 60_000)), 4, "True Current 4"),
    ] {
        assert_eq!(history.reconcile(&state, generation, "BackedUp"), expected);
    }
}

#[test]
fn lost_fields_are_named() {
    let state = three_peers().with(|it| it.lost_fields = vec!["spec.backup".into(), "spec.partners".into()]);
    state.shows("Degraded", "True FieldsLost: The manifest has lost spec.backup, spec.partners");
}
