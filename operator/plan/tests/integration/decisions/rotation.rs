//! Tests of the rotation of a network's root certificate. `Announce` adds the next root to the trust bundle,
//! `Switch` makes it sign, and `Retire` removes the previous root. The last two steps wait for every peer.
//! `Cluster::run` counts in ticks of ten seconds.

use std::collections::BTreeMap;

use sorcha_operator_plan::Reason;
use sorcha_operator_plan::names::{ANNOTATION_ROTATE, ANNOTATION_ROTATE_WITHOUT};
use sorcha_operator_plan::observed::{ObservedAuthority, RootSecret};
use sorcha_operator_plan::step::RotationStep;
use sorcha_operator_plan::{Finding, FindingKind};

use crate::decisions::cluster::Cluster;
use crate::decisions::{DAY_MS, manifest};

/// Sets an annotation of the manifest, as `kubectl annotate --overwrite` does.
fn annotate(cluster: &mut Cluster, name: &str, text: &str) {
    cluster.record(&format!("{name}={text}"));
    let annotations = cluster.manifest.metadata.annotations.get_or_insert_with(BTreeMap::new);
    annotations.insert(name.to_owned(), text.to_owned());
}

/// The rotation step that the operator would take now.
fn next_rotation_step(cluster: &Cluster) -> Option<RotationStep> {
    cluster.plan().authority.rotation
}

#[test]
fn each_new_value_of_the_rotate_annotation_rotates_the_root_once() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    assert_eq!(next_rotation_step(&cluster), None);
    annotate(&mut cluster, ANNOTATION_ROTATE, "1");
    cluster.run(12);
    assert_eq!(next_rotation_step(&cluster), None, "a finished request starts no second rotation");
    annotate(&mut cluster, ANNOTATION_ROTATE, "2");
    cluster.run(12);
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn a_rotation_waits_for_an_unresponsive_peer_until_the_user_excludes_it() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.faults.silent.insert("net-peers-1");
    cluster.run(1);
    annotate(&mut cluster, ANNOTATION_ROTATE, "1");
    cluster.run(100);
    annotate(&mut cluster, ANNOTATION_ROTATE_WITHOUT, "net-peers-1");
    cluster.run(6);
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn an_automatic_rotation_waits_for_the_peers_that_an_earlier_one_has_skipped() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3\ntls: {rotateAuthorityAfter: 240h}"));
    let trusted =
        |cluster: &Cluster| cluster.observed.authority.root.usable().expect("a root").bundle.clone();
    cluster.faults.silent.extend(["net-peers-1", "net-peers-2"]);
    annotate(&mut cluster, ANNOTATION_ROTATE_WITHOUT, "net-peers-1,net-peers-2");
    annotate(&mut cluster, ANNOTATION_ROTATE, "1");
    cluster.run(12);
    assert_eq!(trusted(&cluster), "2");

    cluster.observed.now_unix_ms += 10 * DAY_MS;
    cluster.run(12);
    assert_eq!(trusted(&cluster), "2 3");

    // Skipping one peer again does not revive the other's old entry.
    let list = "net-peers-1,net-peers-2,net-peers-1@2";
    annotate(&mut cluster, ANNOTATION_ROTATE_WITHOUT, list);
    cluster.run(12);
    assert_eq!(trusted(&cluster), "2 3");

    let advised = format!("{list},net-peers-2@2");
    let findings = cluster.plan().findings;
    assert!(findings.iter().any(|finding| finding.message().contains(&advised)), "{findings:?}");
    annotate(&mut cluster, ANNOTATION_ROTATE_WITHOUT, &advised);
    cluster.run(12);
    assert_eq!(trusted(&cluster), "3");
}

#[test]
fn only_a_root_that_the_operator_created_is_rotated_by_age() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 1"));
    let begin = cluster.observed.now_unix_ms;
    // The root is valid for 3650 days and is rotated after two thirds of them, at 2433.3 days.
    cluster.observed.now_unix_ms = begin + 2432 * DAY_MS;
    assert_eq!(next_rotation_step(&cluster), None);
    cluster.observed.now_unix_ms = begin + 2434 * DAY_MS;
    assert_eq!(
        next_rotation_step(&cluster),
        Some(RotationStep::Announce { request: String::new(), stale_skips: String::new() })
    );

    // A root that the user provided is not rotated automatically. A finding names the annotation that rotates
    // it.
    if let RootSecret::Usable(authority) = &mut cluster.observed.authority.root {
        authority.is_own = false;
    }
    assert_eq!(next_rotation_step(&cluster), None);
    let findings = cluster.plan().findings;
    assert!(
        findings
            .iter()
            .any(|it| it.reason == Reason::AuthorityEnds && it.message().contains("kubectl sorcha rotate")),
        "{findings:?}"
    );

    // `rotateAuthorityAfter` (here 30 days) rotates earlier, unless the network is paused.
    let mut cluster = Cluster::at_rest(manifest("replicas: 1\ntls: {rotateAuthorityAfter: 720h}"));
    cluster.observed.now_unix_ms += 29 * DAY_MS;
    assert_eq!(next_rotation_step(&cluster), None);
    cluster.observed.now_unix_ms += DAY_MS;
    assert!(next_rotation_step(&cluster).is_some());
    cluster.manifest.spec.paused = true;
    assert_eq!(next_rotation_step(&cluster), None);
}

#[test]
fn a_root_that_awaits_its_issuer_is_reported_and_the_current_root_still_signs() {
    let mut cluster =
        Cluster::at_rest(manifest("replicas: 1\ntls: {delivery: secret, issuer: {name: company}}"));
    annotate(&mut cluster, ANNOTATION_ROTATE, "1");
    cluster.observed.pending_root = "there is no answer yet.".to_owned();
    let plan = cluster.plan();
    let awaited = |it: &&Finding| {
        it.reason == Reason::AuthorityAwaited && it.message().contains("names: there is no answer yet.")
    };
    assert!(
        plan.findings.iter().find(awaited).is_some_and(|it| it.kind == FindingKind::Progressing),
        "{:?}",
        plan.findings
    );
    assert!(!plan.certificates.is_empty(), "the current root still signs certificates");

    // A new network has no root yet, so its certificates wait for the issuer.
    cluster.observed.authority = ObservedAuthority::default();
    cluster.observed.owned.clear();
    let plan = cluster.plan();
    assert!(plan.authority.create, "the root is requested from the issuer again");
    assert!(
        plan.findings.iter().find(awaited).is_some_and(|it| it.kind == FindingKind::CertificatesReady),
        "{:?}",
        plan.findings
    );
}
