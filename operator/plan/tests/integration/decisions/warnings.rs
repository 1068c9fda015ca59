//! Doubtful values and a change of the image are reported in the condition `Warnings` and as one Event, and
//! the operator goes on.

use crate::decisions::{Cluster, change, manifest};

fn warnings(cluster: &Cluster) -> String {
    let condition = cluster.status.as_ref().and_then(|status| status.condition("Warnings"));
    condition.map_or_default(|condition| condition.message.clone())
}

fn peer_with(source: &str) -> String {
    format!("podTemplate: {{spec: {{containers: [{{name: peer, envFrom: [{source}]}}]}}}}")
}

fn node_ports(first: &str, second: &str) -> String {
    let expose =
        |port: &str| format!("expose: {{type: NodePort, address: 'nodes.example:{port}{{ordinal}}'}}");
    format!("{}\npools: [{{name: edge, replicas: 1, {}}}]", expose(first), expose(second))
}

#[test]
fn a_doubtful_value_is_applied_and_named_in_one_event() {
    for (spec, words) in [
        (peer_with("{configMapRef: {name: a}}"), "containers[0].envFrom[0]: can set SORCHA_*"),
        (peer_with("{prefix: SORCHA_LISTEN_, secretRef: {name: a}}"), "can set SORCHA_*"),
        (peer_with("{prefix: SOR, secretRef: {name: a}}"), "can set SORCHA_*"),
        (node_ports("3045", "3045"), "pools peers and edge both claim node port 30450"),
    ] {
        let mut cluster = Cluster::empty(manifest(&spec));
        cluster.run(6);
        assert!(warnings(&cluster).contains(words), "{spec}: {}", warnings(&cluster));
        assert_eq!(cluster.transcript().matches("! DoubtfulValues").count(), 1, "{spec}");
        assert_eq!((&*cluster.condition("Ready").0, &*cluster.condition("Degraded").0), ("True", "False"));
    }
}

#[test]
fn a_permission_for_an_unknown_private_register_is_named() {
    for (name, words) in [("orders", "not the full name"), ("sorcha.local/odrers", "not in spec.registers")] {
        let spec = format!("applications: [{{name: shop, tokenSecret: shop, writePrivate: [{name}]}}]");
        let mut cluster = Cluster::empty(manifest(&spec));
        cluster.run(6);
        assert!(warnings(&cluster).contains(words), "{name}: {}", warnings(&cluster));
    }
}

#[test]
fn harmless_values_get_no_warning() {
    for spec in [
        peer_with("{prefix: OTEL_, configMapRef: {name: a}}"),
        peer_with("{configMapRef: {name: a}}").replace("name: peer", "name: application"),
        node_ports("3045", "3046"),
    ] {
        assert_eq!(warnings(&Cluster::at_rest(manifest(&spec))), "", "{spec}");
    }
}

#[test]
fn an_image_change_warns_about_rollback_before_the_first_peer_is_replaced() {
    for paused in [false, true] {
        let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
        change(&mut cluster, &format!("replicas: 3\nimage: sorcha-peer:2\npaused: {paused}"));
        cluster.tick();
        let message = warnings(&cluster);
        assert!(
            message.contains("from sorcha-peer:1 to sorcha-peer:2") && message.contains("Going back"),
            "{message}"
        );
        assert!(cluster.replaced.is_empty());
        change(&mut cluster, "replicas: 3\nimage: sorcha-peer:2");
        cluster.run(12);
        assert_eq!((cluster.replaced.len(), warnings(&cluster).as_str()), (3, ""));
        assert_eq!(cluster.transcript().matches("! ImageChanges").count(), 1);
    }
}
