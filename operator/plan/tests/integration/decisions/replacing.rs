//! Tests of rollouts: peers get a new template one at a time, while all others keep working.

use sorcha_operator_plan::step::Step;

use super::cluster::Cluster;
use super::{change, manifest};

#[test]
fn a_new_image_goes_round_one_peer_at_a_time_seeds_last() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3\npools: [{name: more, replicas: 2}]"));
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2\npools: [{name: more, replicas: 2}]");
    cluster.run(20);
    insta::assert_snapshot!(cluster.transcript());
    let order = ["net-more-1", "net-more-0", "net-peers-2", "net-peers-1", "net-peers-0"];
    assert_eq!(cluster.replaced, order);
}

#[test]
fn a_peer_that_alone_holds_something_hands_it_over_first() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.faults.holding.insert("net-peers-1");
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
    cluster.run(6);
    cluster.faults.holding.clear();
    cluster.run(8);
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn a_template_that_does_not_start_stops_after_one_peer_and_goes_on_when_corrected() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.faults.images.insert("sorcha-peer:broken");
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:broken");
    cluster.run(40);
    assert_eq!(cluster.replaced, ["net-peers-2"], "the others are left as they are");
    assert_eq!(cluster.condition("Degraded").0, "True");
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
    cluster.run(12);
    assert_eq!(cluster.condition("Ready").0, "True");
    assert_eq!(cluster.condition("Degraded").0, "False");
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn a_peer_whose_container_has_ended_gets_a_corrected_template_at_once() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    // The peer is between two crashes, and its pod status shows no failure yet.
    let now = cluster.observed.now_unix_ms;
    let pod = cluster.pod("net-peers-1").expect("it is there");
    pod.is_ready = false;
    pod.is_running = false;
    pod.peer = None;
    pod.ready_changed_unix_ms = Some(now);
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
    let plan = cluster.plan();
    cluster.apply_all(&plan);
    assert_eq!(replaced(&cluster), ["net-peers-1"]);
}

#[test]
fn a_template_with_which_a_leaving_peer_does_not_start_is_given_to_no_other() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 2"));
    cluster.faults.images.insert("sorcha-peer:broken");
    change(&mut cluster, "replicas: 2\nimage: sorcha-peer:broken");
    cluster.run(3);
    change(&mut cluster, "replicas: 1\nimage: sorcha-peer:broken");
    cluster.run(40);
    assert_eq!(cluster.replaced, ["net-peers-1"], "the one that stays does its work");
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "RolloutStopped".to_owned()));
    change(&mut cluster, "replicas: 1\nimage: sorcha-peer:2");
    cluster.run(12);
    assert_eq!(cluster.condition("Ready").0, "True");
}

#[test]
fn no_other_peer_is_replaced_while_one_is_cut_off() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.faults.apart.insert("net-peers-0");
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
    cluster.run(60);
    assert_eq!(
        cluster.replaced,
        ["net-peers-0"],
        "the peer without links is replaced first, and does not recover"
    );
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "RolloutStopped".to_owned()));
    assert_eq!(cluster.condition("Linked").0, "False");
    cluster.faults.apart.clear();
    cluster.run(10);
    assert_eq!(cluster.replaced, ["net-peers-0", "net-peers-2", "net-peers-1"]);
    assert_eq!(cluster.condition("Ready").0, "True");
}

#[test]
fn silent_peers_are_not_replaced_though_the_cluster_calls_them_ready() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
    cluster.tick();
    for pod in cluster.observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut()) {
        pod.peer = Some(Err("connection refused.".to_owned()));
    }
    assert_eq!(cluster.plan().steps, []);
    cluster.tick();
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "RolloutStopped".to_owned()));
}

#[test]
fn a_rollout_that_a_silent_peer_stops_reports_how_many_peers_are_done() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
    cluster.run(2);
    assert_eq!(cluster.replaced, ["net-peers-2"]);
    cluster.faults.silent.insert("net-peers-1");
    cluster.run(6);
    assert_eq!(cluster.replaced, ["net-peers-2"]);
    let transcript = cluster.transcript();
    let expected = "The rollout has stopped after 1 of 3 peers: peer net-peers-1 does not answer";
    assert!(transcript.contains(expected), "{transcript}");
}

#[test]
fn a_single_peer_is_replaced_though_it_holds_the_only_copy_of_transactions() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 1"));
    cluster.faults.holding.insert("net-peers-0");
    change(&mut cluster, "replicas: 1\nimage: sorcha-peer:2");
    cluster.run(4);
    assert_eq!(cluster.replaced, ["net-peers-0"]);
    assert!(cluster.transcript().contains("it is the only peer"), "{}", cluster.transcript());
    assert_eq!(cluster.condition("Ready").0, "True");
}

#[test]
fn a_revision_that_its_controller_has_not_seen_replaces_no_peer() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
    cluster.tick();
    cluster.observed.pools.get_mut("peers").expect("it is there").is_settled = false;
    assert_eq!(cluster.plan().steps, []);
    // The conditions must not report the change as complete yet.
    cluster.tick();
    let conditions = [cluster.condition("Ready"), cluster.condition("Progressing")];
    assert_eq!(conditions.map(|(holds, _)| holds), ["False", "True"]);
    assert_eq!(cluster.status.expect("it was planned").pools[0].updated_replicas, 0);
}

/// Simulates unreachable nodes: the peers are not ready and do not answer, but their last known status is
/// running.
fn cut_off(cluster: &mut Cluster, ordinals: &[u32]) {
    let now = cluster.observed.now_unix_ms;
    for (ordinal, pod) in &mut cluster.observed.pools.get_mut("peers").expect("it is there").pods {
        if ordinals.contains(ordinal) {
            pod.is_ready = false;
            pod.ready_changed_unix_ms = Some(now);
            pod.peer = Some(Err("no answer within 5 s".to_owned()));
        }
    }
}

fn replaced(cluster: &Cluster) -> Vec<String> {
    let steps = cluster.plan().steps.into_iter();
    steps.filter_map(|step| if let Step::ReplacePod { pod, .. } = step { Some(pod) } else { None }).collect()
}

#[test]
fn peers_whose_nodes_are_cut_off_are_not_restarted_together() {
    for gone in [&[0, 1, 2, 3, 4][..], &[1, 3], &[4]] {
        let mut cluster = Cluster::at_rest(manifest("replicas: 5"));
        // The peers have run for a day.
        cluster.observed.now_unix_ms += 24 * 3600 * 1000;
        change(&mut cluster, "replicas: 5\nimage: sorcha-peer:2");
        let before = cluster.plan();
        assert_eq!(before.steps, []);
        cluster.apply_all(&before);
        cut_off(&mut cluster, gone);
        assert_eq!(replaced(&cluster), [""; 0], "for a moment: {gone:?}");
        cluster.observed.now_unix_ms += 3 * 60 * 1000;
        assert_eq!(replaced(&cluster).len(), 1, "for minutes: {gone:?}");
        for pod in cluster.observed.pools.get_mut("peers").expect("it is there").pods.values_mut() {
            pod.is_running &= pod.is_ready;
        }
        assert_eq!(replaced(&cluster).len(), gone.len(), "their containers have ended: {gone:?}");
    }
}
