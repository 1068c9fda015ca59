//! Tests that no peer is lost with a StatefulSet that was deleted by hand, or by an operator that exited
//! between two writes.

use sorcha_operator_plan::observed::{FailureReason, ObservedPool};
use sorcha_operator_plan::step::Step;

use super::cluster::Cluster;
use super::{SECRET, change, manifest};

#[test]
fn pods_that_were_kept_are_drained_before_they_go() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 5"));
    change(&mut cluster, "replicas: 3");
    cluster.delete_set("peers");
    assert_eq!(cluster.replicas(), 5);
    cluster.run(6);
    assert_eq!(cluster.observed.pools["peers"].pods.len(), 3);
    assert_eq!(cluster.condition("Ready").0, "True");
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn volumes_whose_peers_handed_nothing_over_get_their_peers_back() {
    for (before, after) in [(20, 5), (4, 1)] {
        let mut cluster = Cluster::at_rest(manifest(&format!("replicas: {before}")));
        change(&mut cluster, &format!("replicas: {after}"));
        cluster.observed.pools.clear();
        assert_eq!(cluster.replicas(), before);
        cluster.run(12);
        assert_eq!(cluster.replicas(), after, "{}", cluster.transcript());
        assert_eq!(cluster.condition("Ready").0, "True");
    }
}

#[test]
fn volumes_that_were_handed_over_bring_no_peer_back() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 5"));
    change(&mut cluster, "replicas: 3");
    cluster.run(4);
    assert_eq!(cluster.observed.claims.iter().filter(|claim| claim.is_handed_over).count(), 2);
    cluster.delete_set("peers");
    assert_eq!(cluster.replicas(), 3);
    cluster.run(2);

    change(&mut cluster, "replicas: 4");
    let marks = |step: &Step| matches!(step, Step::MarkClaim { claim, is_handed_over: false } if claim == "state-net-peers-3");
    let plan = cluster.plan();
    assert!(plan.steps.iter().any(|step| marks(step) && step.is_before_objects()), "{:?}", plan.steps);
    cluster.run(2);
    change(&mut cluster, "replicas: 3");
    cluster.delete_set("peers");
    assert_eq!(cluster.replicas(), 4, "it has come back and may hold something again");
}

#[test]
fn a_network_that_is_stopped_is_not_started_by_its_volumes() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    change(&mut cluster, "replicas: 0");
    cluster.delete_set("peers");
    assert_eq!(cluster.replicas(), 0);
}

#[test]
fn orphans_of_a_pool_that_was_taken_away_are_drained_and_deleted() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3\npools: [{name: more, replicas: 2}]"));
    change(&mut cluster, "replicas: 3");
    cluster.delete_set("more");
    cluster.run(6);
    assert_eq!(cluster.observed.pools.get("more").map_or(0, |pool| pool.pods.len()), 0);
    assert_eq!(cluster.condition("Ready").0, "True", "{}", cluster.transcript());
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn peers_go_on_getting_certificates_as_before() {
    const SILENT: &str = "replicas: 3";
    for (before, is_secret) in
        [(SILENT, false), ("replicas: 3\ntls: {delivery: enrol}", false), (SECRET, true)]
    {
        let mut cluster = Cluster::at_rest(manifest(before));
        change(&mut cluster, SILENT);
        cluster.delete_set("peers");
        // Configure the operator so that its default would be the other delivery.
        cluster.observed.enrolment_server =
            if is_secret { "operator:7460".to_owned() } else { String::new() };
        assert_eq!(cluster.plan().certificates.is_empty(), !is_secret, "{before}");
        let template = cluster.plan().objects.pools[0].stateful_set["spec"]["template"].to_string();
        assert_eq!(template.contains("net-peers-tls"), is_secret, "{before}");
    }
}

#[test]
fn peers_keep_the_image_that_the_operator_gave_them() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.delete_set("peers");
    "sorcha-peer:2".clone_into(&mut cluster.observed.image_default);
    cluster.run(6);
    assert_eq!(cluster.replaced, [""; 0]);
    cluster.observed.pools.insert("peers".to_owned(), ObservedPool::default());
    let template = cluster.plan().objects.pools[0].stateful_set["spec"]["template"].to_string();
    assert!(template.contains("sorcha-peer:2"), "of no pod there is nothing to keep");
}

#[test]
fn an_image_that_crashes_is_not_kept_for_a_set_that_is_made_again() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3\nimage: sorcha-peer:crashing"));
    change(&mut cluster, "replicas: 3");
    let image = |cluster: &Cluster| {
        let template = &cluster.plan().objects.pools[0].stateful_set["spec"]["template"];
        template["spec"]["containers"][0]["image"].clone()
    };
    cluster.delete_set("peers");
    assert_eq!(image(&cluster), "sorcha-peer:crashing", "as long as it runs it stays");
    for pod in cluster.observed.pools.get_mut("peers").expect("it is there").pods.values_mut() {
        // The container has restarted, so it may have served.
        pod.is_ready = false;
        pod.has_served = true;
        pod.peer = None;
        let reason = "CrashLoopBackOff".to_owned();
        let message = "container peer ends".to_owned();
        pod.trouble = Some(FailureReason { reason, message });
    }
    assert_eq!(image(&cluster), "sorcha-peer:1");
}

#[test]
fn volumes_of_a_pool_that_was_deleted_by_hand_are_reported() {
    for gives_up in [false, true] {
        let mut cluster = Cluster::at_rest(manifest("replicas: 3\npools: [{name: more, replicas: 2}]"));
        change(&mut cluster, "replicas: 3");
        cluster.observed.pools.remove("more");
        cluster.run(2);
        assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "PeersLeftBehind".to_owned()));
        if gives_up {
            cluster.observed.claims.retain(|claim| claim.pool != "more");
        } else {
            change(&mut cluster, "replicas: 3\npools: [{name: more, replicas: 2}]");
            cluster.run(4);
            assert_eq!(cluster.observed.pools["more"].pods.len(), 2);
            change(&mut cluster, "replicas: 3");
        }
        cluster.run(8);
        assert_eq!(cluster.condition("Degraded").0, "False", "{}", cluster.transcript());
        assert!(!cluster.owned().contains(&"ConfigMap net-more".to_owned()), "{:?}", cluster.owned());
    }
}

#[test]
fn a_removed_pool_does_not_decide_how_other_pools_get_certificates() {
    const MORE: &str = "replicas: 3\ntls: {delivery: enrol}\npools: [{name: more, replicas: 2}]";
    let mut cluster = Cluster::at_rest(manifest(MORE));
    cluster.faults.clinging.extend(["net-more-0", "net-more-1"]);
    change(&mut cluster, SECRET);
    cluster.run(2);
    change(&mut cluster, "replicas: 3");
    let template = cluster.plan().objects.pools[0].stateful_set["spec"]["template"].to_string();
    assert!(
        template.contains("net-peers-tls"),
        "the pool more was made for the enrolment, and is still there"
    );
}

#[test]
fn a_pod_that_seems_unused_is_looked_at_once_more_before_it_goes() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 5"));
    let peers = cluster.observed.pools.get_mut("peers").expect("it is there");
    let uid = peers.pods[&3].uid.clone();
    if let Some(pod) = peers.pods.get_mut(&3) {
        pod.is_ready = false;
        pod.has_started = false;
        pod.has_served = false;
        pod.peer = None;
    }
    peers.pods.remove(&4);
    cluster.observed.claims.retain(|claim| claim.ordinal < 4);
    change(&mut cluster, "replicas: 3");
    let plan = cluster.plan();
    assert_eq!(plan.objects.pools[0].stateful_set["spec"]["replicas"], 3);
    for (pod, uid) in [("net-peers-3", uid.as_str()), ("net-peers-4", "")] {
        let step = Step::ConfirmUnused { pod: pod.to_owned(), uid: uid.to_owned() };
        assert!(step.is_before_objects() && plan.steps.contains(&step), "{:?}", plan.steps);
    }
}

#[test]
fn a_pool_that_comes_back_gets_its_certificates_as_the_others_do() {
    const POOLS: &str = "replicas: 2\npools: [{name: more, replicas: 1}]";
    let mut cluster = Cluster::at_rest(manifest(POOLS));
    let before = cluster.observed.pools["more"].rendered.clone();
    change(&mut cluster, &format!("{POOLS}\ntls: {{delivery: secret}}"));
    cluster.run(20);
    change(&mut cluster, POOLS);
    // The pool was absent while the other pools changed their delivery.
    cluster.observed.pools.get_mut("more").expect("it is there").rendered = before;
    for pool in cluster.plan().objects.pools {
        assert!(pool.stateful_set["spec"]["template"].to_string().contains("secretName"), "{}", pool.pool);
    }
}

#[test]
fn a_paused_network_without_its_set_is_not_called_ready() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 2"));
    change(&mut cluster, "replicas: 2\npaused: true");
    cluster.run(1);
    assert_eq!(cluster.condition("Ready").0, "True");
    cluster.delete_set("peers");
    cluster.run(1);
    assert_eq!(cluster.condition("Ready"), ("False".to_owned(), "ObjectsMissing".to_owned()));
    change(&mut cluster, "replicas: 2");
    cluster.run(2);
    assert_eq!(cluster.condition("Ready").0, "True");
}
