//! Tests that a rollout keeps a peer of version 0.1 running while its volume has no room for the import of
//! its store.

use sorcha_operator_plan::step::Step;

use super::cluster::Cluster;
use super::{change, manifest};

const MIB: u64 = 1 << 20;
const RELEASED: &str = "replicas: 3\nimage: sorcha-peer:0.1.0";
const UPGRADED: &str = "replicas: 3\nimage: sorcha-peer:0.2.0";

/// A network with this spec and volumes of 1Gi, in which the store of `net-peers-1` has this size.
fn with_store(spec: &str, live_bytes: u64) -> Cluster {
    let mut cluster = Cluster::at_rest(manifest(spec));
    cluster.faults.live_bytes.insert("net-peers-1", live_bytes);
    cluster
}

fn degraded(cluster: &Cluster) -> String {
    let condition = cluster.status.as_ref().and_then(|status| status.condition("Degraded"));
    condition.map_or_default(|it| format!("{}: {}", it.reason, it.message))
}

#[test]
fn a_peer_with_few_transactions_and_no_room_for_its_idempotency_keys_keeps_running() {
    let mut cluster = with_store(RELEASED, MIB);
    cluster.faults.key_bytes = 900 * MIB;
    change(&mut cluster, UPGRADED);
    cluster.run(40);
    assert_eq!(cluster.replaced, ["net-peers-2", "net-peers-0"]);
    assert!(degraded(&cluster).contains("needs 832Mi more"), "{}", degraded(&cluster));
}

#[test]
fn a_peer_without_room_keeps_running_until_its_volume_has_grown() {
    let mut cluster = with_store(RELEASED, 870 * MIB);
    change(&mut cluster, UPGRADED);
    cluster.run(40);
    assert_eq!(cluster.replaced, ["net-peers-2", "net-peers-0"]);
    assert_eq!(
        degraded(&cluster),
        "NoRoomForImport: The rollout does not replace peer net-peers-1: the new image imports the store at its first start, and the \
         volume of net-peers-1 needs 768Mi more free space for that. Raise spec.storage.size by at least that much, and the rollout \
         continues."
    );
    assert_eq!(cluster.transcript().matches("! NoRoomForImport").count(), 1);
    assert_eq!(cluster.condition("Progressing").0, "False");

    let before = cluster.status.clone();
    cluster.faults.live_bytes.insert("net-peers-1", 871 * MIB);
    cluster.run(2);
    assert_eq!(cluster.status, before, "a few more transactions cause no write");

    change(&mut cluster, &format!("{UPGRADED}\nstorage: {{size: 1792Mi}}"));
    cluster.run(12);
    assert_eq!(cluster.replaced, ["net-peers-2", "net-peers-0", "net-peers-1"]);
    assert_eq!((&*cluster.condition("Ready").0, &*cluster.condition("Degraded").0), ("True", "False"));
}

#[test]
fn an_import_needs_the_live_bytes_and_16_mib() {
    for (live_bytes, replaced) in [(504 * MIB, 3), (504 * MIB + 1, 2)] {
        let mut cluster = with_store(RELEASED, live_bytes);
        change(&mut cluster, UPGRADED);
        cluster.run(20);
        assert_eq!(cluster.replaced.len(), replaced, "{live_bytes}");
    }
}

#[test]
fn the_message_names_the_fullest_peer_and_its_pool() {
    let pools = "pools: [{name: more, replicas: 1}]";
    let mut cluster = with_store(&format!("{RELEASED}\n{pools}"), 600 * MIB);
    cluster.faults.live_bytes.insert("net-more-0", 870 * MIB);
    change(&mut cluster, &format!("{UPGRADED}\n{pools}"));
    cluster.run(20);
    let message = degraded(&cluster);
    for words in ["peer net-more-0 and 1 more", "net-more-0 needs 768Mi", "storage.size of pool more"] {
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn a_rollout_that_imports_nothing_needs_no_room() {
    for (before, after) in [
        (RELEASED, "replicas: 3\nimage: sorcha-peer:0.1.0\nsite: berlin"),
        (RELEASED, "replicas: 3\nimage: mirror.example/sorcha-peer:0.1.0"),
        (UPGRADED, "replicas: 3\nimage: sorcha-peer:0.3.0"),
    ] {
        let mut cluster = with_store(before, 870 * MIB);
        change(&mut cluster, after);
        cluster.run(20);
        assert_eq!(cluster.replaced.len(), 3, "{after}");
    }
}

#[test]
fn a_peer_whose_disk_space_is_unknown_is_replaced() {
    let mut cluster = Cluster::at_rest(manifest(RELEASED));
    change(&mut cluster, UPGRADED);
    cluster.run(20);
    assert_eq!(cluster.replaced.len(), 3);
}

#[test]
fn a_peer_without_room_is_not_touched_when_the_image_is_set_back() {
    let mut cluster = with_store(RELEASED, 870 * MIB);
    change(&mut cluster, UPGRADED);
    cluster.run(20);
    change(&mut cluster, RELEASED);
    cluster.run(20);
    assert!(!cluster.replaced.iter().any(|pod| pod == "net-peers-1"), "{:?}", cluster.replaced);
    assert_eq!(cluster.condition("Degraded").0, "False");
}

#[test]
fn a_peer_without_room_is_replaced_only_once_its_container_has_ended() {
    let mut cluster = with_store(RELEASED, 870 * MIB);
    change(&mut cluster, UPGRADED);
    cluster.run(40);
    // A peer with a full disk is not ready, and now misses a call as well.
    let pod = cluster.pod("net-peers-1").expect("it is there");
    pod.is_ready = false;
    pod.peer = Some(Err("no answer within 5 s".to_owned()));
    assert_eq!(cluster.plan().steps, []);
    cluster.pod("net-peers-1").expect("it is there").is_running = false;
    assert!(matches!(cluster.plan().steps.as_slice(), [Step::ReplacePod { .. }]));
}
