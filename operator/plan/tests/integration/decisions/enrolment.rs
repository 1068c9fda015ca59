//! Tests of peers that generate their own keys and enrol.

use sorcha_operator_plan::Reason;
use sorcha_operator_plan::names::ANNOTATION_ROTATE;
use sorcha_operator_plan::observed::{ObjectName, RootSecret};

use crate::decisions::cluster::Cluster;
use crate::decisions::{SECRET, change, manifest};

const ENROL: &str = "replicas: 3\ntls: {delivery: enrol}";

fn is_true(cluster: &Cluster, condition: &str) -> bool {
    cluster.condition(condition).0 == "True"
}

#[test]
fn the_old_keys_go_when_no_pod_needs_them() {
    let mut cluster = Cluster::at_rest(manifest(SECRET));
    let secret = ObjectName { kind: "Secret".to_owned(), name: "net-peers-tls".to_owned() };
    cluster.observed.owned.push(secret.clone());
    change(&mut cluster, ENROL);
    for _ in 0..20 {
        cluster.tick();
        let is_kept = cluster.observed.owned.contains(&secret);
        assert!(is_kept || cluster.replaced.len() == 3, "{}", cluster.transcript());
    }
    assert!(!cluster.observed.owned.contains(&secret), "{}", cluster.transcript());
    assert!(is_true(&cluster, "CertificatesReady") && is_true(&cluster, "Ready"), "{}", cluster.transcript());
    assert_eq!(cluster.plan().certificates, []);

    change(&mut cluster, SECRET);
    assert_eq!(cluster.plan().certificates[0].issue.len(), 3, "the way back");
}

#[test]
fn a_lost_authority_is_not_made_anew_under_peers_that_trust_it() {
    let mut cluster = Cluster::empty(manifest(ENROL));
    assert!(cluster.plan().authority.create);
    cluster.run(12);
    assert!(is_true(&cluster, "Ready"), "{}", cluster.transcript());
    cluster.observed.authority.root = RootSecret::Absent;
    let plan = cluster.plan();
    assert!(!plan.authority.create);
    let finding =
        plan.findings.iter().find(|it| it.reason == Reason::AuthorityMissing).expect("it is reported");
    assert!(finding.message().contains("delete the ConfigMap net-trust"), "{}", finding.message());
}

#[test]
fn a_rotation_with_enrolment_advances_on_the_reports_of_the_peers() {
    let mut cluster = Cluster::at_rest(manifest(ENROL));
    let annotations = cluster.manifest.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_ROTATE.to_owned(), "1".to_owned());
    cluster.run(12);
    let transcript = cluster.transcript();
    let RootSecret::Usable(authority) = &cluster.observed.authority.root else { panic!("it is there") };
    assert_eq!((authority.root.as_str(), authority.bundle.as_str()), ("2", "2"), "{transcript}");
}

#[test]
fn an_operator_with_enrolment_turned_off_reports_it() {
    let mut cluster = Cluster::empty(manifest(ENROL));
    cluster.observed.enrolment_server.clear();
    cluster.run(1);
    assert_eq!(cluster.condition("CertificatesReady"), ("False".to_owned(), "EnrolmentOff".to_owned()));
}

#[test]
fn an_unset_delivery_keeps_the_current_one() {
    const SILENT: &str = "replicas: 3";
    let is_secret = |cluster: &Cluster| !cluster.plan().certificates.is_empty();
    for (before, expected) in [(SECRET, true), (ENROL, false), (SILENT, false)] {
        let mut cluster = Cluster::at_rest(manifest(before));
        change(&mut cluster, SILENT);
        assert_eq!((is_secret(&cluster), cluster.plan().steps.len()), (expected, 0), "{before}");
    }
    let mut cluster = Cluster::empty(manifest(SILENT));
    cluster.observed.enrolment_server.clear();
    cluster.run(12);
    assert!(is_secret(&cluster) && is_true(&cluster, "Ready"), "{}", cluster.transcript());
    cluster.observed.enrolment_server.push_str("operator:7460");
    cluster.run(2);
    assert!(is_secret(&cluster) && cluster.replaced.is_empty(), "{}", cluster.transcript());
}

#[test]
fn a_peer_that_cannot_renew_is_reported() {
    let mut cluster = Cluster::at_rest(manifest(ENROL));
    let pod = cluster.pod("net-peers-1").expect("it is there");
    let report = pod.peer.as_mut().expect("it was asked").as_mut().expect("it answers");
    report.reload_fault = Some("the certificate is not renewed, though it was revoked: no way".to_owned());
    report.is_renewal_failing = true;
    let findings = cluster.plan().findings;
    let finding = findings.iter().find(|it| it.reason == Reason::NotRenewed).expect("it is reported");
    assert!(
        finding.message().contains("net-peers-1") && finding.message().contains("no way"),
        "{}",
        finding.message()
    );
}
