//! Tests that each problem is reported once, with a reason and a fix.

use sorcha_crds::RevokedPeer;
use sorcha_operator_plan::observed::{
    FailureReason, ForeignObject, ForeignOwner, ObjectName, RefusedObject, RootSecret,
};
use sorcha_operator_plan::status::{events, status, status_invalid};
use sorcha_operator_plan::step::Step;
use sorcha_operator_plan::{plan, validate};

use super::cluster::Cluster;
use super::{SECRET, manifest};

fn object(kind: &str, name: &str) -> ObjectName {
    ObjectName { kind: kind.to_owned(), name: name.to_owned() }
}

fn failure(reason: &str, message: &str) -> FailureReason {
    FailureReason { reason: reason.to_owned(), message: message.to_owned() }
}

/// The Degraded condition after `spoil` is applied to a settled network.
fn degraded(spoil: impl FnOnce(&mut Cluster)) -> String {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    spoil(&mut cluster);
    let status = status(&cluster.network(), &cluster.plan(), &cluster.observed, None);
    let it = status.conditions.iter().find(|it| it.type_ == "Degraded").expect("the condition is always set");
    format!("{} {}: {}", it.status, it.reason, it.message)
}

fn stop_pod(cluster: &mut Cluster, trouble: FailureReason) {
    let pod = cluster.pod("net-peers-1").expect("it is there");
    pod.is_ready = false;
    pod.peer = None;
    pod.trouble = Some(trouble);
}

#[test]
fn each_failure_is_reported_with_a_remedy() {
    let mut lines = vec![
        degraded(|_| {}),
        degraded(|it| {
            let owner = "Deployment web".to_owned();
            it.observed.foreign.push(ForeignObject {
                object: object("Service", "net-peers"),
                owner: ForeignOwner::Other(owner),
            });
        }),
        degraded(|it| {
            let message = "spec.template.spec.containers[1].image: Required value".to_owned();
            let object = object("StatefulSet", "net-peers");
            it.observed.refused.push(RefusedObject { object, reason: "Invalid".to_owned(), message });
        }),
        degraded(|it| stop_pod(it, failure("ErrImageNeverPull", "container peer: image is not present"))),
        degraded(|it| {
            stop_pod(it, failure("Unschedulable", "0/3 nodes are available: unbound PersistentVolumeClaims"));
        }),
        degraded(|it| stop_pod(it, failure("Unschedulable", "0/3 nodes are available: Insufficient cpu"))),
        degraded(|it| {
            let why = "0/3 nodes are available: 1 node(s) were unschedulable, 2 node(s) didn't match PersistentVolume's node affinity";
            stop_pod(it, failure("Unschedulable", why));
        }),
        degraded(|it| {
            stop_pod(
                it,
                failure(
                    "Unschedulable",
                    "0/2 nodes are available: 2 node(s) had volume node affinity conflict",
                ),
            );
        }),
        degraded(|it| {
            stop_pod(it, failure("Unschedulable", "0/1 nodes are available: 1 node(s) were unschedulable"));
        }),
        degraded(|it| {
            let why =
                "0/1 nodes are available: 1 node(s) had untolerated taint {node.kubernetes.io/unreachable: }";
            stop_pod(it, failure("Unschedulable", why));
        }),
        degraded(|it| {
            stop_pod(it, failure("FailedMount", "MountVolume.SetUp failed : secret \"password\" not found"));
        }),
        degraded(|it| stop_pod(it, failure("CrashLoopBackOff", "container peer: back-off restarting"))),
        degraded(|it| {
            it.delete_pod("net-peers-2");
            let pool = it.observed.pools.get_mut("peers").expect("it is there");
            pool.trouble =
                Some(failure("FailedCreate", "pods \"net-peers-2\" is forbidden: exceeded quota: small"));
        }),
        degraded(|it| {
            it.delete_pod("net-peers-2");
            let pool = it.observed.pools.get_mut("peers").expect("it is there");
            pool.trouble =
                Some(failure("FailedCreate", "pods \"net-peers-2\" is forbidden: violates PodSecurity"));
        }),
        degraded(|it| {
            it.observed.authority.root =
                RootSecret::Unusable("the key is of another certificate.".to_owned());
        }),
        degraded(|it| it.observed.authority.root = RootSecret::Absent),
        degraded(|it| {
            let pod = it.pod("net-peers-0").expect("it is there");
            pod.peer = Some(Err("no answer within 5 s.".to_owned()));
        }),
        degraded(|it| {
            let pod = it.pod("net-peers-0").expect("it is there");
            if let Some(Ok(report)) = &mut pod.peer {
                report.store_fault = Some("the disk is full.".to_owned());
            }
        }),
    ];
    lines.push(String::new());
    insta::assert_snapshot!(lines.join("\n"));
}

#[test]
fn a_foreign_object_is_left_alone_and_the_rest_is_applied() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    let all = cluster.plan().objects.to_json().len();
    let owner = "Deployment web".to_owned();
    cluster
        .observed
        .foreign
        .push(ForeignObject { object: object("Service", "net"), owner: ForeignOwner::Other(owner) });
    let plan = cluster.plan();
    assert_eq!(plan.objects.to_json().len(), all - 1);
    assert!(plan.steps.is_empty(), "nor is it pruned");
}

#[test]
fn a_lost_authority_is_not_made_anew_while_its_certificates_are_in_use() {
    let mut cluster = Cluster::at_rest(manifest(SECRET));
    cluster.observed.authority.root = RootSecret::Absent;
    let plan = cluster.plan();
    assert!(!plan.authority.create && plan.certificates.is_empty());
    cluster.observed.authority.certificates.clear();
    assert!(cluster.plan().authority.create);
}

#[test]
fn certificates_are_renewed_with_a_third_of_their_life_left_and_the_peer_reloads() {
    let mut cluster = Cluster::at_rest(manifest(SECRET));
    let day = 24 * 3600 * 1000;
    cluster.observed.now_unix_ms += 19 * day;
    assert!(cluster.plan().certificates[0].issue.is_empty());
    assert!(cluster.plan().requeue_after.is_some_and(|after| after.as_secs() <= 60));
    cluster.observed.now_unix_ms += day;
    assert_eq!(cluster.plan().certificates[0].issue.len(), 3);
    for it in cluster.observed.authority.certificates.values_mut() {
        it.not_before_unix_ms += 20 * day;
        it.not_after_unix_ms += 20 * day;
    }
    let plan = cluster.plan();
    assert!(plan.certificates[0].issue.is_empty());
    assert_eq!(plan.steps.len(), 3, "each peer takes its new one: {:?}", plan.steps);
}

#[test]
fn a_revoked_peer_gets_a_new_certificate_and_all_peers_reload() {
    let mut cluster = Cluster::at_rest(manifest(SECRET));
    // The clock of these tests began on 1972-09-27.
    cluster.observed.now_unix_ms += 2 * 24 * 3600 * 1000;
    let peer = cluster.observed.authority.certificates.keys().next().expect("three").clone();
    let issued_before = Some("1972-09-28T00:00:00Z".to_owned());
    cluster.manifest.spec.revoked = vec![RevokedPeer { peer: peer.clone(), issued_before }];
    let plan = cluster.plan();
    assert_eq!(plan.certificates[0].issue, [peer]);
    let is_reload =
        |step: &&Step| matches!(step, Step::Reload { denied, .. } if denied.starts_with("revoke spiffe://"));
    assert_eq!(plan.steps.iter().filter(is_reload).count(), 3);
}

#[test]
fn a_peer_that_is_revoked_by_its_uri_gets_a_new_certificate() {
    let mut cluster = Cluster::at_rest(manifest(SECRET));
    cluster.observed.now_unix_ms += 2 * 24 * 3600 * 1000;
    let peer = cluster.observed.authority.certificates.keys().next().expect("three").clone();
    let uri = format!("spiffe://sorcha.local/net/{peer}");
    let revoke = |peer: &str, time: &str| RevokedPeer { peer: peer.into(), issued_before: Some(time.into()) };
    // The first entry is older than the certificate.
    cluster.manifest.spec.revoked =
        vec![revoke(&peer, "1971-01-01T00:00:00Z"), revoke(&uri, "1972-09-28T00:00:00Z")];
    assert_eq!(cluster.plan().certificates[0].issue, [peer]);
}

#[test]
fn an_invalid_manifest_keeps_the_known_status_and_is_reported_once() {
    let cluster = Cluster::at_rest(manifest(SECRET));
    let network = cluster.network();
    let before = status(&network, &cluster.plan(), &cluster.observed, None);
    let mut wrong = cluster.manifest.clone();
    wrong.spec.replicas = 5000;
    let too_many = validate(&wrong).expect("local mode would take it");
    let invalid = plan(&too_many, &cluster.observed).expect_err("a Secret is too small");
    assert!(invalid.to_string().contains("spec.replicas: 5000 is too many for one pool"), "{invalid}");
    let now = cluster.observed.now_unix_ms + 5000;
    let after = status_invalid(&invalid, Some(2), now, Some(&before));
    assert_eq!((after.peers, after.observed_generation), (3, Some(2)));
    let types: Vec<&str> = after.conditions.iter().map(|it| it.type_.as_str()).collect();
    assert_eq!(types, ["Ready", "Progressing", "Degraded", "Stalled", "CertificatesReady", "Linked"]);
    let notes = events(Some(&before), &after);
    assert_eq!(notes.len(), 1);
    assert!(notes[0].is_warning && notes[0].reason == "InvalidManifest");
    let again = status_invalid(&invalid, Some(2), now + 60_000, Some(&after));
    assert_eq!(again, after, "the same is no change, whatever the time");
    assert_eq!(events(Some(&after), &again), []);
}

#[test]
fn a_pod_whose_node_is_dead_is_reported_after_its_grace_period() {
    for names in [&["net-peers-1"][..], &["net-peers-0", "net-peers-2"]] {
        let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
        let now = cluster.observed.now_unix_ms;
        for name in names {
            let pod = cluster.pod(name).expect("it is there");
            pod.is_terminating = true;
            pod.ends_unix_ms = Some(now + 30_000);
            pod.node = Some("worker-2".to_owned());
        }
        let degraded_condition = |cluster: &Cluster| {
            let status = status(&cluster.network(), &cluster.plan(), &cluster.observed, None);
            let it = status
                .conditions
                .into_iter()
                .find(|it| it.type_ == "Degraded")
                .expect("the condition is always set");
            (it.reason, it.message)
        };
        assert_eq!(degraded_condition(&cluster).0, "AsWanted", "it may take its time");
        cluster.observed.now_unix_ms += 61_000;
        let (reason, message) = degraded_condition(&cluster);
        assert_eq!(reason, "PodNeverEnds");
        let taint = "kubectl taint nodes worker-2 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
        assert!(
            message.contains(taint) && message.contains(names[0]) && message.contains("--force"),
            "{message}"
        );
    }
}

#[test]
fn transactions_of_a_lost_authority_are_reported() {
    let with_quarantined = |origin: &str, spoil: &dyn Fn(&mut Cluster)| {
        degraded(|it| {
            let pod = it.pod("net-peers-0").expect("it is there");
            if let Some(Ok(report)) = &mut pod.peer {
                report.quarantined_origins = vec![origin.to_owned()];
            }
            spoil(it);
        })
    };
    let own = "spiffe://sorcha.local/net/net-peers-2";
    assert!(
        with_quarantined(own, &|_| {})
            .starts_with("True TransactionsQuarantined: Transactions are quarantined at 1 peer"),
        "{}",
        with_quarantined(own, &|_| {})
    );
    assert!(
        with_quarantined("spiffe://other.example/net/a", &|_| {}).starts_with("False"),
        "others' are kept aside rightly"
    );
    assert!(
        with_quarantined("spiffe://sorcha.local/network/net-peers-2", &|_| {}).starts_with("False"),
        "another network's"
    );
    let revoke = |it: &mut Cluster| {
        it.manifest.spec.revoked = vec![RevokedPeer { peer: "net-peers-2".to_owned(), issued_before: None }];
    };
    assert!(with_quarantined(own, &revoke).starts_with("False"), "so are those of revoked peers");
}
