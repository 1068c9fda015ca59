//! Scenario tests of the planner. Transcripts record the steps, their order, and the resulting Events and
//! conditions.

mod applications;
mod backup;
mod cluster;
mod declared;
mod enrolment;
mod execution;
mod missing_sets;
mod partners;
mod replacing;
mod rotation;
mod scaling;
mod states;
mod troubles;
mod unsupported_peers;
mod unused_claims;
mod volumes;
mod warnings;

use sorcha_crds::{SorchaPeerNetwork, load};

use cluster::Cluster;

/// A manifest with these lines below `spec:`.
fn manifest(spec: &str) -> SorchaPeerNetwork {
    let spec: String = spec.lines().flat_map(|line| ["  ", line, "\n"]).collect();
    let text = format!(
        "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata: {{name: net, namespace: here}}\nspec:\n{spec}"
    );
    load(&text).expect("the manifest is right")
}

/// Replaces the spec of the cluster's manifest.
fn change(cluster: &mut Cluster, spec: &str) {
    cluster.manifest.spec = manifest(spec).spec;
    cluster.record(&format!("the manifest says: {}", spec.replace('\n', "; ")));
}

/// The operator holds the peers' keys.
const DAY_MS: i64 = 24 * 3600 * 1000;
const SECRET: &str = "replicas: 3\ntls: {delivery: secret}";

#[test]
fn a_network_comes_up_and_rests() {
    let mut cluster = Cluster::empty(manifest("replicas: 3"));
    cluster.run(4);
    insta::assert_snapshot!(cluster.transcript());
    let plan = cluster.plan();
    assert_eq!(plan.steps, [], "at rest nothing is done");
    assert!(plan.certificates.iter().all(|pool| pool.issue.is_empty()));
}

#[test]
fn a_paused_network_is_left_alone_and_its_certificates_are_renewed() {
    let mut cluster = Cluster::at_rest(manifest(SECRET));
    change(&mut cluster, "replicas: 1\nimage: sorcha-peer:2\npaused: true\ntls: {delivery: secret}");
    cluster.run(2);
    let plan = cluster.plan();
    assert_eq!((plan.objects.to_json().len(), plan.steps.len()), (0, 0));
    assert_eq!(cluster.condition("Progressing"), ("False".to_owned(), "Paused".to_owned()));
    cluster.observed.now_unix_ms += 21 * 24 * 3600 * 1000;
    assert_eq!(cluster.plan().certificates[0].issue.len(), 3);
    change(&mut cluster, "replicas: 1\nimage: sorcha-peer:2\ntls: {delivery: secret}");
    cluster.run(12);
    assert_eq!(cluster.condition("Ready"), ("True".to_owned(), "AllPeersReady".to_owned()));
}
