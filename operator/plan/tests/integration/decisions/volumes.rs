//! Tests that volumes expand if their StorageClass allows it, and that a StatefulSet is recreated without
//! touching its pods.

use super::cluster::Cluster;
use super::{change, manifest};

#[test]
fn volumes_grow_and_no_pod_is_touched() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 2"));
    change(&mut cluster, "replicas: 2\nstorage: {size: 2Gi}");
    cluster.run(4);
    insta::assert_snapshot!(cluster.transcript());
    assert!(cluster.observed.claims.iter().all(|claim| claim.requested == "2Gi"));
    assert_eq!((cluster.replaced.len(), cluster.plan().steps.len()), (0, 0));
}

#[test]
fn the_same_size_in_other_words_is_no_change() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 2"));
    change(&mut cluster, "replicas: 2\nstorage: {size: 1024Mi}");
    assert_eq!(cluster.plan().steps, []);
}

#[test]
fn volumes_that_cannot_grow_are_reported_and_left_unchanged() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 2"));
    for claim in &mut cluster.observed.claims {
        claim.can_grow = Some(false);
    }
    change(&mut cluster, "replicas: 2\nstorage: {size: 2Gi}");
    cluster.run(3);
    assert!(cluster.observed.claims.iter().all(|claim| claim.requested == "1Gi"));
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "VolumesCannotGrow".to_owned()));
}

#[test]
fn a_lost_volume_is_reported() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 2"));
    cluster.observed.claims[0].trouble = Some(sorcha_operator_plan::observed::FailureReason {
        reason: "VolumeLost".to_owned(),
        message: "the volume is gone.".to_owned(),
    });
    cluster.tick();
    assert_eq!(cluster.condition("Degraded"), ("True".to_owned(), "VolumeTrouble".to_owned()));
}

#[test]
fn volumes_of_peers_that_left_are_not_waited_for() {
    for (before, after) in [(5, 3), (3, 0)] {
        let mut cluster = Cluster::at_rest(manifest(&format!("replicas: {before}")));
        change(&mut cluster, &format!("replicas: {after}"));
        cluster.run(6);
        change(&mut cluster, &format!("replicas: {after}\nstorage: {{size: 2Gi}}"));
        cluster.run(4);
        assert_eq!(cluster.condition("Progressing"), ("False".to_owned(), "Settled".to_owned()));
        let small = cluster.observed.claims.iter().filter(|claim| claim.requested == "1Gi").count();
        assert_eq!(small, before - after);
    }
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    change(&mut cluster, "replicas: 2");
    cluster.run(6);
    change(&mut cluster, "replicas: 2\nstorage: {size: 2Gi}");
    cluster.run(4);
    change(&mut cluster, "replicas: 3\nstorage: {size: 2Gi}");
    cluster.run(4);
    assert!(
        cluster.observed.claims.iter().all(|claim| claim.requested == "2Gi"),
        "it grows once its peer is back"
    );
}
