//! A network with a peer before 0.4.0 is held, unless its manifest takes it to 0.4.0.

use sorcha_operator_plan::step::Step;

use super::cluster::Cluster;
use super::{DAY_MS, change, manifest};

fn spec(image: &str) -> String {
    format!("replicas: 3\ntls: {{delivery: secret}}\nimage: {image}")
}

/// A network whose peers report 0.3.0, which their image does not show.
fn unsupported_network() -> Cluster {
    let mut cluster = Cluster::at_rest(manifest(&spec("peer:stable")));
    cluster.faults.versions.insert("peer:stable", "0.3.0");
    cluster.run(2);
    cluster
}

fn degraded(cluster: &Cluster) -> String {
    let condition = cluster.status.as_ref().and_then(|status| status.condition("Degraded"));
    condition.map_or_default(|condition| condition.message.clone())
}

#[test]
fn no_image_but_0_4_reaches_the_pods_or_their_template() {
    for image in ["peer:0.5.0", "peer:0.40.0", "peer:latest", "peer@sha256:00", "peer:0.3.1"] {
        let mut cluster = unsupported_network();
        let template = cluster.observed.pools["peers"].rendered.clone();
        change(&mut cluster, &spec(image));
        cluster.run(20);
        assert!(cluster.replaced.is_empty(), "{image} has replaced {:?}", cluster.replaced);
        assert_eq!(cluster.observed.pools["peers"].rendered, template, "{image}");
        let message = degraded(&cluster);
        assert!(message.contains("net-peers-0 runs 0.3.0: upgrade it to 0.4.0 first"), "{message}");
    }
}

#[test]
fn a_new_pool_does_not_start_with_the_default_image() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.faults.versions.insert("sorcha-peer:1", "0.3.0");
    cluster.run(2);
    "sorcha-peer:0.5.0".clone_into(&mut cluster.observed.image_default);
    change(&mut cluster, "replicas: 3\npools: [{name: edge, replicas: 1}]");
    cluster.run(4);
    assert!(!cluster.observed.pools.contains_key("edge"));
}

#[test]
fn a_network_reaches_0_5_by_way_of_0_4() {
    for image in ["peer:0.4.0", "registry.example:5000/peer:v0.4.1", "peer:0.4.0@sha256:00"] {
        let mut cluster = unsupported_network();
        cluster.faults.versions.insert(image, "0.4.0");
        for (next, replaced) in [("peer:0.5.0", 0), (image, 3), ("peer:0.5.0", 6)] {
            change(&mut cluster, &spec(next));
            cluster.run(20);
            assert_eq!(cluster.replaced.len(), replaced, "{next} by way of {image}");
        }
        assert_eq!(cluster.condition("Ready").0, "True");
    }
}

#[test]
fn the_last_unsupported_peer_still_holds_the_network() {
    let mut cluster = unsupported_network();
    change(&mut cluster, &spec("peer:0.4.0"));
    for _ in 0..20 {
        if cluster.replaced.len() < 2 {
            cluster.tick();
        }
    }
    change(&mut cluster, &spec("peer:0.5.0"));
    cluster.run(20);
    assert_eq!(cluster.replaced, ["net-peers-2", "net-peers-1"]);
    assert!(degraded(&cluster).contains("net-peers-0 runs 0.3.0"), "{}", degraded(&cluster));
}

#[test]
fn a_supported_peer_in_an_image_with_a_low_tag_holds_nothing() {
    let mut cluster = Cluster::empty(manifest(&spec("company-peer:0.1.7")));
    cluster.faults.versions.insert("company-peer:0.1.7", "0.4.0");
    cluster.run(12);
    change(&mut cluster, &spec("peer:0.5.0"));
    cluster.run(20);
    assert_eq!(cluster.replaced.len(), 3);
}

#[test]
fn unsupported_peers_get_certificates_bans_and_revocations() {
    let mut cluster = unsupported_network();
    change(&mut cluster, &format!("{}\nbans: [laptop]\nrevoked: [{{peer: till}}]", spec("peer:0.5.0")));
    let plan = cluster.plan();
    let objects = plan.objects.to_json();
    assert!(objects.iter().all(|object| object["kind"] == "ConfigMap"));
    let denied = "ban spiffe://sorcha.local/net/laptop\nrevoke spiffe://sorcha.local/net/till\n";
    let files =
        objects.iter().find(|object| object["metadata"]["name"] == "net-peers").expect("it is planned");
    assert_eq!(files["data"]["denied"], denied);
    let is_reload = |step: &&Step| matches!(step, Step::Reload { denied: sent, .. } if sent == denied);
    assert_eq!(plan.steps.iter().filter(is_reload).count(), 3);

    cluster.observed.now_unix_ms += 25 * DAY_MS;
    assert_eq!(cluster.plan().certificates[0].issue.len(), 3);
}
