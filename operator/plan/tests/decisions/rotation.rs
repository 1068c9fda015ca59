//! Tests of CA rotation, whose stages wait for every peer.

use std::collections::BTreeMap;

use sorcha_operator_plan::names::{ANNOTATION_ROTATE, ANNOTATION_ROTATE_WITHOUT};
use sorcha_operator_plan::observed::{ObservedAuthority, RootSecret};
use sorcha_operator_plan::step::RotationStep;
use sorcha_operator_plan::{Finding, FindingKind};

use crate::cluster::Cluster;
use crate::manifest;

fn annotate(cluster: &mut Cluster, name: &str, text: &str) {
    cluster.say(&format!("{name}={text}"));
    let annotations = cluster.manifest.metadata.annotations.get_or_insert_with(BTreeMap::new);
    annotations.insert(name.to_owned(), text.to_owned());
}

fn turn(cluster: &Cluster) -> Option<RotationStep> {
    cluster.plan().authority.rotation
}

#[test]
fn a_root_is_changed_when_it_is_asked_for_once() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    assert_eq!(turn(&cluster), None);
    annotate(&mut cluster, ANNOTATION_ROTATE, "1");
    cluster.run(12);
    assert_eq!(turn(&cluster), None, "it was heard");
    annotate(&mut cluster, ANNOTATION_ROTATE, "2");
    cluster.run(12);
    insta::assert_snapshot!(cluster.transcript());
}

#[test]
fn a_peer_of_which_nothing_is_heard_is_waited_for_until_somebody_gives_it_up() {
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
fn a_root_is_changed_by_itself_in_time_where_the_operator_has_made_it() {
    let day = 24 * 3600 * 1000;
    let mut cluster = Cluster::at_rest(manifest("replicas: 1"));
    let begin = cluster.observed.now_unix_ms;
    cluster.observed.now_unix_ms = begin + 2432 * day;
    assert_eq!(turn(&cluster), None);
    cluster.observed.now_unix_ms = begin + 2434 * day;
    assert_eq!(turn(&cluster), Some(RotationStep::Announce { request: String::new() }));
    if let RootSecret::Usable(authority) = &mut cluster.observed.authority.root {
        authority.is_own = false;
    }
    assert_eq!(turn(&cluster), None);
    let told = cluster.plan().findings;
    assert!(
        told.iter().any(|it| it.reason == "AuthorityEnds" && it.message.contains(ANNOTATION_ROTATE)),
        "{told:?}"
    );

    let mut cluster = Cluster::at_rest(manifest("replicas: 1\ntls: {rotateAuthorityAfter: 720h}"));
    cluster.observed.now_unix_ms += 29 * day;
    assert_eq!(turn(&cluster), None);
    cluster.observed.now_unix_ms += day;
    assert!(turn(&cluster).is_some());
    cluster.manifest.spec.paused = true;
    assert_eq!(turn(&cluster), None);
}

#[test]
fn a_root_that_an_issuer_has_not_signed_holds_up_nothing_else() {
    let mut cluster =
        Cluster::at_rest(manifest("replicas: 1\ntls: {delivery: secret, issuer: {name: company}}"));
    annotate(&mut cluster, ANNOTATION_ROTATE, "1");
    cluster.observed.pending_root = "there is no answer yet.".to_owned();
    let plan = cluster.plan();
    let awaited = |it: &&Finding| {
        it.reason == "AuthorityAwaited" && it.message.ends_with("names: there is no answer yet.")
    };
    assert!(
        plan.findings.iter().find(awaited).is_some_and(|it| it.kind == FindingKind::Progressing),
        "{:?}",
        plan.findings
    );
    assert!(!plan.certificates.is_empty(), "the present root signs on");

    cluster.observed.authority = ObservedAuthority::default();
    cluster.observed.owned.clear();
    let plan = cluster.plan();
    assert!(plan.authority.create, "it is asked for again");
    assert!(
        plan.findings.iter().find(awaited).is_some_and(|it| it.kind == FindingKind::CertificatesReady),
        "{:?}",
        plan.findings
    );
}
