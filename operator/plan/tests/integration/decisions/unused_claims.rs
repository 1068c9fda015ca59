//! A peer that never ran goes when the manifest is taken back. A peer that may have run is waited for, and
//! the conditions say why.

use std::collections::BTreeSet;

use sorcha_operator_plan::ClaimHistory;
use sorcha_operator_plan::observed::{FailureReason, ObservedPod, ObservedPool};

use crate::decisions::{Cluster, change, manifest};

const LAST: &str = "net-peers-3";

/// A network of three peers whose fourth has a bound claim, and no pod because of a quota.
struct PastQuota {
    cluster: Cluster,
    history: ClaimHistory,
}

impl PastQuota {
    fn new() -> Self {
        Self::of(Cluster::at_rest(manifest("replicas: 3")))
    }

    fn of(mut cluster: Cluster) -> Self {
        let mut history = ClaimHistory::default();
        history.update(&mut cluster.observed, None);
        change(&mut cluster, "replicas: 4");
        let mut network = Self { cluster, history };
        network.reconcile(&[]);
        network.reconcile(&[]);
        network
    }

    fn set(&mut self) -> &mut ObservedPool {
        self.cluster.observed.pools.get_mut("peers").expect("it is there")
    }

    /// One reconcile, before which the watch has seen these peers start.
    fn reconcile(&mut self, started: &[&str]) {
        let started: BTreeSet<String> = started.iter().map(|peer| (*peer).to_owned()).collect();
        self.history.update(&mut self.cluster.observed, Some(started));
        self.cluster.tick();
        self.cluster.delete_pod(LAST);
        let message = format!("pods \"{LAST}\" is forbidden: exceeded quota: few");
        self.set().trouble = Some(FailureReason { reason: "FailedCreate".to_owned(), message });
    }

    fn restart_operator(&mut self) {
        self.history = ClaimHistory::default();
        self.history.update(&mut self.cluster.observed, None);
    }

    /// Takes the manifest back, and returns the replicas that the StatefulSet then has.
    fn scale_back(&mut self) -> u32 {
        change(&mut self.cluster, "replicas: 3");
        for _ in 0..3 {
            self.reconcile(&[]);
        }
        self.set().replicas
    }
}

#[test]
fn a_peer_that_never_had_a_pod_goes() {
    let mut network = PastQuota::new();
    assert_eq!(network.scale_back(), 3);
    assert_eq!(network.cluster.condition("Ready").0, "True");
    assert_eq!(network.cluster.condition("Degraded").0, "False");
}

#[test]
fn a_peer_that_handed_over_and_did_not_run_again_goes() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 4"));
    change(&mut cluster, "replicas: 3");
    cluster.run(6);
    assert_eq!(PastQuota::of(cluster).scale_back(), 3);
}

#[test]
fn a_peer_whose_late_pod_never_started_goes() {
    let mut network = PastQuota::new();
    let created_unix_ms = network.cluster.observed.now_unix_ms + 60_000;
    network
        .set()
        .pods
        .insert(3, ObservedPod { name: LAST.to_owned(), created_unix_ms, ..ObservedPod::default() });
    change(&mut network.cluster, "replicas: 3");
    network.reconcile(&[]);
    assert_eq!(network.set().replicas, 3);
}

#[test]
fn a_new_operator_knows_an_unused_claim_unless_the_stateful_set_has_changed() {
    let mut network = PastQuota::new();
    network.restart_operator();
    assert_eq!(network.scale_back(), 3);

    let mut network = PastQuota::new();
    "later".clone_into(&mut network.set().version);
    network.restart_operator();
    assert_eq!(network.scale_back(), 4, "a pod may have come and gone");
}

#[test]
fn a_peer_that_ran_between_two_reconciles_is_waited_for() {
    let mut network = PastQuota::new();
    network.reconcile(&[LAST]);
    network.restart_operator();
    assert_eq!(network.scale_back(), 4);
    assert_eq!(network.cluster.condition("Degraded").1, "DrainStuck");
    let transcript = network.cluster.transcript();
    assert!(
        transcript.contains("gets no pod now") && transcript.contains("state-net-peers-3"),
        "{transcript}"
    );
}

#[test]
fn a_stopped_network_leaves_no_unused_peer_behind() {
    let mut network = PastQuota::new();
    change(&mut network.cluster, "replicas: 0");
    network.reconcile(&[]);
    assert_eq!(network.scale_back(), 3);
    assert_eq!(network.cluster.condition("Degraded").0, "False", "{}", network.cluster.transcript());
}

#[test]
fn a_leaving_peer_gets_no_service_that_it_never_had() {
    const EXPOSE: &str = "expose: {type: LoadBalancer, address: 'peer-{ordinal}.example:7450'}";
    let mut cluster = Cluster::at_rest(manifest(&format!("replicas: 5\n{EXPOSE}")));
    cluster.observed.owned.retain(|object| object.name != "net-peers-4");
    change(&mut cluster, &format!("replicas: 3\n{EXPOSE}"));
    let objects = cluster.plan().objects.to_json();
    let is_planned = |name: &str| objects.iter().any(|object| object["metadata"]["name"] == name);
    assert!(is_planned("net-peers-3") && !is_planned("net-peers-4"));
}

#[test]
fn a_new_claim_outside_the_stateful_set_may_hold_a_restored_store() {
    for (replicas, is_unused) in [(4, true), (3, false)] {
        let mut network = PastQuota::new();
        network.set().replicas = replicas;
        ClaimHistory::default().update(&mut network.cluster.observed, Some(BTreeSet::new()));
        assert_eq!(network.cluster.observed.claims[3].is_unused, is_unused, "{replicas}");
    }
}
