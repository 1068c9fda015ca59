//! Tests of scaling: up at once, and down only after the leaving peers have handed over their transactions.

use sorcha_operator_plan::observed::PeerState;
use sorcha_operator_plan::step::Step;

use super::cluster::Cluster;
use super::{change, manifest};

#[test]
fn three_become_ten_and_three_again_and_no_other_pod_is_touched() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    let uids = |cluster: &Cluster| -> Vec<String> {
        cluster.observed.pools["peers"].pods.values().take(3).map(|pod| pod.uid.clone()).collect()
    };
    let before = uids(&cluster);
    change(&mut cluster, "replicas: 10");
    cluster.run(4);
    change(&mut cluster, "replicas: 3");
    cluster.run(8);
    insta::assert_snapshot!(cluster.transcript());
    assert_eq!(uids(&cluster), before);
    assert_eq!(cluster.replaced, [""; 0]);
    assert_eq!(cluster.observed.claims.len(), 10, "volumes are kept");
}

#[test]
fn a_changed_mind_lets_peers_stay() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 5"));
    change(&mut cluster, "replicas: 3");
    cluster.tick();
    change(&mut cluster, "replicas: 5");
    cluster.run(3);
    insta::assert_snapshot!(cluster.transcript());
    assert_eq!(cluster.observed.pools["peers"].replicas, 5);
}

#[test]
fn a_stuck_drain_is_reported_and_keeps_its_peer_until_the_user_gives_up_the_volume() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 5\nshutdown: {drainDeadline: 1m}"));
    cluster.faults.clinging.insert("net-peers-3");
    change(&mut cluster, "replicas: 3\nshutdown: {drainDeadline: 1m}");
    cluster.run(12);
    assert_eq!(cluster.observed.pools["peers"].replicas, 4, "only peers that have handed over are removed");
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "DrainStuck".to_owned()));
    for claim in cluster.observed.claims.iter_mut().filter(|claim| claim.name == "state-net-peers-3") {
        claim.is_terminating = true;
    }
    cluster.run(3);
    assert_eq!(cluster.observed.pools["peers"].replicas, 3);
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn a_pool_that_is_taken_away_is_drained_and_then_nothing_of_it_is_left() {
    let mut cluster = Cluster::at_rest(manifest(
        "replicas: 3\npools: [{name: more, replicas: 2, expose: {address: 'p-{ordinal}.a.example:7450'}}]",
    ));
    assert!(cluster.owned().contains(&"Service net-more-1".to_owned()));
    change(&mut cluster, "replicas: 3");
    cluster.run(8);
    insta::assert_snapshot!(cluster.transcript());
    assert!(cluster.owned().iter().all(|object| !object.contains("more")), "{:?}", cluster.owned());
    assert_eq!(cluster.condition("Ready").0, "True");
}

#[test]
fn a_pool_that_was_taken_away_with_a_broken_template_has_a_way_out() {
    const WITH: &str = "replicas: 2\nshutdown: {drainDeadline: 1m}\npools: [{name: more, replicas: 1}]";
    const WITHOUT: &str = "replicas: 2\nshutdown: {drainDeadline: 1m}";
    let mut cluster = Cluster::at_rest(manifest(WITH));
    cluster.faults.images.insert("sorcha-peer:broken");
    change(&mut cluster, &format!("image: sorcha-peer:broken\n{WITH}"));
    cluster.run(3);
    assert_eq!(cluster.replaced, ["net-more-0"]);
    change(&mut cluster, WITHOUT);
    cluster.run(10);
    assert_eq!(cluster.condition("Degraded").0, "True");
    assert!(cluster.transcript().contains("put pool more back with replicas: 1 until its peers are ready"));
    change(&mut cluster, WITH);
    cluster.run(8);
    assert_eq!(cluster.condition("Ready").0, "True");
    change(&mut cluster, WITHOUT);
    cluster.run(8);
    assert_eq!(
        (cluster.condition("Ready").0, cluster.condition("Degraded").0),
        ("True".into(), "False".into())
    );
    assert!(!cluster.observed.pools.contains_key("more"));
}

#[test]
fn a_whole_network_is_stopped_without_draining_and_keeps_every_volume() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3\nstorage: {retain: {onScaleDown: false}}"));
    change(&mut cluster, "replicas: 0\nstorage: {retain: {onScaleDown: false}}");
    let plan = cluster.plan();
    assert_eq!(plan.steps, []);
    let policy = &plan.objects.pools[0].stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"];
    assert_eq!(policy["whenScaled"], "Retain");
    cluster.run(3);
    assert_eq!(cluster.observed.pools["peers"].pods.len(), 0);
    assert_eq!(cluster.condition("Ready").0, "True");
}

#[test]
fn the_last_pool_with_peers_is_not_removed() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 0\npools: [{name: more, replicas: 2}]"));
    change(&mut cluster, "replicas: 0");
    cluster.run(3);
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "NobodyStays".to_owned()));
    assert_eq!(cluster.observed.pools["more"].pods.len(), 2);
}

#[test]
fn a_peer_that_was_started_anew_after_its_drain_is_drained_again() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 4"));
    change(&mut cluster, "replicas: 3");
    cluster.run(2);
    let pod = cluster.pod("net-peers-3").expect("it is there");
    assert!(pod.drain.as_ref().is_some_and(|drain| drain.is_drained));
    if let Some(Ok(report)) = &mut pod.peer {
        report.state = PeerState::Online;
    }
    let plan = cluster.plan();
    assert_eq!(plan.objects.pools[0].stateful_set["spec"]["replicas"], 4);
    assert!(plan.steps.iter().any(|step| matches!(step, Step::Drain { .. })));
}

#[test]
fn a_peer_that_was_started_anew_before_its_pod_is_deleted_stays_until_it_is_drained_again() {
    for (up, down) in [(4, 3), (7, 2)] {
        let mut cluster = Cluster::at_rest(manifest(&format!("replicas: {up}")));
        change(&mut cluster, &format!("replicas: {down}"));
        cluster.run(2);
        let pods = cluster.observed.pools["peers"].pods.clone();
        cluster.tick();
        // A quota keeps the controller from deleting the pods.
        let peers = cluster.observed.pools.get_mut("peers").expect("it is there");
        assert_eq!(peers.replicas, down);
        peers.pods = pods;
        assert_eq!(cluster.replicas(), down, "they have handed over");

        let last = cluster.pod(&format!("net-peers-{}", up - 1)).expect("it is there");
        last.drain = None;
        if let Some(Ok(report)) = &mut last.peer {
            report.state = PeerState::Online;
        }
        assert_eq!(cluster.replicas(), up);
        cluster.run(6);
        assert_eq!(cluster.observed.pools["peers"].pods.len(), down as usize);
        assert_eq!(cluster.condition("Ready").0, "True");
    }
}

#[test]
fn peers_that_never_held_anything_go_at_once() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.faults.images.insert("sorcha-peer:1");
    change(&mut cluster, "replicas: 5");
    cluster.run(2);
    for claim in cluster.observed.claims.iter_mut().filter(|claim| claim.ordinal >= 3) {
        claim.capacity = None;
    }
    change(&mut cluster, "replicas: 3");
    let plan = cluster.plan();
    assert_eq!(plan.objects.pools[0].stateful_set["spec"]["replicas"], 3);
    assert!(!plan.steps.iter().any(|step| matches!(step, Step::Drain { .. })));
}

#[test]
fn peers_that_never_started_hold_nothing_and_go() {
    for (up, down) in [(7, 5), (4, 3), (12, 3)] {
        let mut cluster = Cluster::at_rest(manifest(&format!("replicas: {down}")));
        change(&mut cluster, &format!("replicas: {up}"));
        cluster.run(2);
        let new = |cluster: &mut Cluster, has_started: bool| {
            for (_, pod) in
                cluster.observed.pools.get_mut("peers").expect("it is there").pods.range_mut(down..)
            {
                pod.has_started = has_started;
                pod.is_running = has_started;
                pod.has_served = false;
                pod.is_ready = false;
                pod.peer = Some(Err("no answer within 5 s".to_owned()));
            }
        };
        change(&mut cluster, &format!("replicas: {down}"));
        new(&mut cluster, false);
        assert_eq!(cluster.replicas(), down);

        // An unreachable node does not report that its peer has started to serve.
        new(&mut cluster, true);
        cluster.observed.now_unix_ms += 120_000;
        assert_eq!(cluster.replicas(), up);

        // A claim that is older than the pod may hold data, although the current pod never started.
        new(&mut cluster, false);
        let last =
            cluster.observed.claims.iter_mut().find(|claim| claim.ordinal == up - 1).expect("it has one");
        last.created_unix_ms -= 60_000;
        assert_eq!(cluster.replicas(), up);
    }
}

#[test]
fn a_network_that_stops_keeps_volumes_that_were_not_seen_lately() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3\nstorage: {retain: {onScaleDown: false}}"));
    // The cache is stale: one claim is missing, and another still has the annotation that was removed when
    // its peer came back.
    cluster.observed.claims.retain(|it| it.ordinal != 2);
    cluster.observed.claims[1].is_handed_over = true;
    change(&mut cluster, "replicas: 0\nstorage: {retain: {onScaleDown: false}}");
    let metadata = cluster.plan().objects.pools[0].stateful_set["metadata"].clone();
    assert_eq!(metadata["annotations"]["sorcha.org/stopped-peers"], "3");
}

#[test]
fn a_network_that_starts_smaller_than_it_was_reports_the_volumes_left() {
    const SMALL: &str = "replicas: 3\nstorage: {retain: {onScaleDown: false}}";
    let mut cluster = Cluster::at_rest(manifest("replicas: 5\nstorage: {retain: {onScaleDown: false}}"));
    change(&mut cluster, "replicas: 0\nstorage: {retain: {onScaleDown: false}}");
    cluster.run(2);
    change(&mut cluster, SMALL);
    let policy =
        cluster.plan().objects.pools[0].stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"].clone();
    assert_eq!(policy["whenScaled"], "Retain", "pods that still end would take their volumes along");
    cluster.run(4);
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "PeersLeftBehind".to_owned()));
    // Apply the fix that the condition recommends.
    change(&mut cluster, "replicas: 5");
    cluster.run(4);
    assert_eq!(cluster.condition("Degraded").0, "False");
    change(&mut cluster, SMALL);
    cluster.run(4);
    assert_eq!(
        (cluster.condition("Degraded").0, cluster.observed.pools["peers"].replicas),
        ("False".to_owned(), 3)
    );
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn a_claim_that_was_not_seen_is_asked_for_before_it_is_forgotten() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 100"));
    change(&mut cluster, "replicas: 0");
    cluster.run(2);
    cluster.observed.claims.retain(|claim| claim.ordinal < 3);
    change(&mut cluster, "replicas: 3");
    let asked = |cluster: &Cluster| {
        let steps = cluster.plan().steps.into_iter().filter(Step::is_before_objects);
        steps.filter(|step| matches!(step, Step::ConfirmGone { .. })).collect::<Vec<_>>()
    };
    assert_eq!(asked(&cluster)[0], Step::ConfirmGone { claim: "state-net-peers-99".to_owned() });
    assert_eq!(asked(&cluster).len(), 64);
    cluster.tick();
    assert_eq!((asked(&cluster).len(), cluster.observed.pools["peers"].stopped), (33, 36));
    cluster.tick();
    assert_eq!((asked(&cluster).len(), cluster.observed.pools["peers"].stopped), (0, 0));
}

#[test]
fn volumes_left_by_a_stopped_network_may_be_given_up() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 2\npools: [{name: more, replicas: 3}]"));
    change(&mut cluster, "replicas: 0\npools: [{name: more, replicas: 0}]");
    cluster.run(2);
    change(&mut cluster, "replicas: 2");
    cluster.run(4);
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "PeersLeftBehind".to_owned()));
    assert!(cluster.observed.pools.contains_key("more"), "it remembers them");
    cluster.observed.claims.retain(|claim| claim.pool != "more");
    cluster.run(2);
    assert_eq!(cluster.condition("Degraded").0, "False", "{}", cluster.transcript());
    assert!(!cluster.observed.pools.contains_key("more"));
}

#[test]
fn a_peer_that_leaves_counts_though_its_pod_cannot_be_made() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.observed.pools.get_mut("peers").expect("it is there").pods.remove(&2);
    change(&mut cluster, "replicas: 2");
    let plan = cluster.plan();
    assert_eq!(plan.objects.pools[0].stateful_set["spec"]["replicas"], 3, "its volume may hold something");
    let status = sorcha_operator_plan::status::status(&cluster.network(), &plan, &cluster.observed, None);
    let ready = status.conditions.iter().find(|it| it.type_ == "Ready").expect("it is reported");
    assert_eq!((&*ready.status, &*ready.reason), ("False", "PeersLeaving"));
}
