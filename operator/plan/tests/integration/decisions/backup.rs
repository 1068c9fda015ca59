//! The backup: its writer's Deployment and certificate, the conditions `BackedUp` and `Restored`, and the
//! roots of a restore.

use std::time::Duration;

use serde_json::Value;
use sorcha_operator_plan::backup::{BackupRoot, RestorePhase, WriterCertificate, WriterReport};
use sorcha_operator_plan::observed::{ObjectName, ObservedCertificate, RootSecret, SigningRoot};
use sorcha_operator_plan::registers::RestoreStage;
use sorcha_operator_plan::status::status;
use sorcha_operator_plan::validate;

use crate::decisions::cluster::Cluster;
use crate::decisions::{DAY_MS, change, manifest};

const BUCKET: &str = "to: s3://bucket//ledger/, credentialsSecret: keys, unencrypted: true";

/// A network at rest whose writer runs, with these further fields of `spec.backup` and lines of `spec`.
fn with_writer(fields: &str, lines: &str) -> Cluster {
    let mut cluster = Cluster::at_rest(manifest(&format!("backup: {{{BUCKET}, {fields}}}\n{lines}")));
    let now = cluster.observed.now_unix_ms;
    let certificate = ObservedCertificate {
        not_before_unix_ms: now,
        not_after_unix_ms: now + 30 * DAY_MS,
        is_usable: true,
    };
    cluster.observed.backup.certificate = Some(WriterCertificate { certificate, bundle: "1".to_owned() });
    cluster.observed.backup.is_rolled_out = true;
    cluster
        .observed
        .owned
        .push(ObjectName { kind: "Secret".to_owned(), name: "net-backup-identity".to_owned() });
    cluster
}

/// The report at the first peer; at first that of a run that has just ended.
fn report(cluster: &mut Cluster) -> &mut WriterReport {
    let location = "s3://bucket/ledger".to_owned();
    let completed_unix_ms = Some(cluster.observed.now_unix_ms);
    let peer =
        cluster.pod("net-peers-0").and_then(|pod| pod.peer.as_mut()?.as_mut().ok()).expect("it answers");
    peer.backup.get_or_insert_with(|| {
        Box::new(WriterReport { location, completed_unix_ms, ..WriterReport::default() })
    })
}

fn root(cluster: &mut Cluster) -> &mut SigningRoot {
    let RootSecret::Usable(root) = &mut cluster.observed.authority.root else { panic!("it has a root") };
    root
}

/// Computes the status without advancing time, and returns a condition as `Status Reason: message`.
fn condition(cluster: &mut Cluster, type_: &str) -> String {
    let status = status(&cluster.network(), &cluster.plan(), &cluster.observed, cluster.status.as_ref());
    let line = status.condition(type_).map(|it| format!("{} {}: {}", it.status, it.reason, it.message));
    cluster.status = Some(status);
    line.unwrap_or_default()
}

#[track_caller]
fn expect(cluster: &mut Cluster, type_: &str, start: &str, words: &str) {
    let line = condition(cluster, type_);
    assert!(line.starts_with(start) && line.contains(words), "{line}");
}

fn deployment(cluster: &Cluster) -> Value {
    cluster.plan().backup.deployment.expect("it is planned")
}

fn arguments(cluster: &Cluster) -> String {
    let args = deployment(cluster)["spec"]["template"]["spec"]["containers"][0]["args"].take();
    serde_json::from_value::<Vec<String>>(args).expect("they are texts").join(" ")
}

fn restore_stage(cluster: &Cluster) -> RestoreStage {
    RestoreStage::of(&cluster.network(), &cluster.observed)
}

#[test]
fn adding_changing_and_removing_a_backup_changes_no_other_object() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    let objects = cluster.plan().objects;
    for spec in [
        &format!("backup: {{{BUCKET}}}"),
        "backup: {claimName: backups, unencrypted: true, restore: {}}",
        "replicas: 3",
    ] {
        change(&mut cluster, spec);
        cluster.run(3);
        assert_eq!((&cluster.plan().objects, cluster.replaced.len()), (&objects, 0), "{spec}");
        assert_eq!(cluster.condition("Ready").0, "True");
    }
    assert_eq!(condition(&mut cluster, "BackedUp"), "");
}

#[test]
fn the_writer_goes_with_the_backup_unless_the_network_is_paused() {
    let mut cluster = with_writer("", "");
    assert!(!cluster.plan().backup.remove && cluster.plan().steps.is_empty());
    change(&mut cluster, "paused: true");
    assert!(!cluster.plan().backup.remove);
    change(&mut cluster, "replicas: 3");
    assert!(cluster.plan().backup.remove && cluster.plan().steps.is_empty());
}

#[test]
fn the_writer_is_no_peer_and_has_the_image_of_its_peer() {
    let mut cluster = with_writer("", "podTemplate: {spec: {imagePullSecrets: [{name: registry}]}}");
    "sorcha-peer:2".clone_into(&mut cluster.observed.image_default);
    let template = deployment(&cluster)["spec"]["template"].take();
    assert_eq!(template["metadata"]["labels"]["app.kubernetes.io/name"], "sorcha-backup");
    assert_eq!(template["spec"]["containers"][0]["image"], "sorcha-peer:1");
    assert_eq!(template["spec"]["imagePullSecrets"][0]["name"], "registry");
    assert_eq!(template["spec"]["volumes"][1]["secret"]["optional"], true);
    assert_eq!(
        arguments(&cluster),
        "backup write s3://bucket/ledger --follow --every=1m --erasure-delay=7d --credentials=/run/sorcha/credentials \
         --certificates=/run/sorcha/tls --peer-port=net-peers-0=net-peers-0.net-peers.here.svc:7450"
    );
}

#[test]
fn a_restore_from_another_location_uses_its_own_secrets_or_those_of_the_backup() {
    let mut cluster = with_writer("", "");
    for (fields, start, end, secrets) in [
        (
            "restore: {from: s3://old/, credentialsSecret: reader, keySecret: old}",
            "backup write s3://old --follow",
            "--restore --restore-only",
            "reader old",
        ),
        (
            "to: s3://new, credentialsSecret: keys, keySecret: key, restore: {from: s3://old, credentialsSecret: reader}",
            "backup write s3://new --follow",
            "--restore-key-file=/run/sorcha/restore-key/backup.key",
            "keys key reader key",
        ),
        (
            "claimName: a, unencrypted: true, credentialsSecret: keys, restore: {from: s3://old}",
            "backup write /var/lib/sorcha-backup/net --follow",
            "--restore --restore-from=s3://old --restore-credentials=/run/sorcha/restore-credentials",
            "keys",
        ),
    ] {
        change(&mut cluster, &format!("backup: {{{fields}}}"));
        let args = arguments(&cluster);
        let deployment = deployment(&cluster);
        assert!(args.starts_with(start) && args.ends_with(end), "{args}");
        let volumes = deployment["spec"]["template"]["spec"]["volumes"].as_array().expect("it has volumes");
        let mounted: Vec<&str> =
            volumes.iter().filter_map(|it| it["secret"]["secretName"].as_str()).collect();
        assert_eq!(mounted.join(" "), format!("net-backup-identity {secrets}"));
    }
}

#[test]
fn a_writer_that_has_had_a_key_keeps_its_selector() {
    let selector = |cluster: &Cluster| deployment(cluster)["spec"]["selector"].take();
    let mut plain = with_writer("", "");
    let encrypted = with_writer("keySecret: key", "");
    assert!(arguments(&encrypted).contains(" --key-file=/run/sorcha/key/backup.key "));
    assert_ne!(selector(&plain), selector(&encrypted));
    plain.observed.backup.has_had_key = true;
    assert_eq!(selector(&plain), selector(&encrypted));
}

#[test]
fn a_restore_can_skip_series_and_include_copies() {
    let args = arguments(&with_writer("restore: {skipSeries: [a, b], includeCopies: true}", ""));
    assert!(args.ends_with("--restore --skip-series=a --skip-series=b --include-copies"), "{args}");
}

#[test]
fn other_peers_are_named_only_for_expired_or_revoked_transactions() {
    assert_eq!(
        arguments(&with_writer("restore: {}", "revoked: [{peer: laptop}]")).matches("--peer-port").count(),
        3
    );
    assert_eq!(arguments(&with_writer("restore: {}", "")).matches("--peer-port").count(), 1);
    let args = arguments(&with_writer("peer: net-peers-1, restore: {includeExpired: true}", ""));
    let peers: Vec<&str> = args.split("--peer-port=").skip(1).map(|rest| &rest[..11]).collect();
    assert_eq!(peers, ["net-peers-1", "net-peers-0", "net-peers-2"]);
}

#[test]
fn the_certificate_is_issued_when_it_is_missing_due_revoked_or_of_other_roots() {
    let is_issued = |change: fn(&mut Cluster)| {
        let mut cluster = with_writer("", "");
        change(&mut cluster);
        cluster.plan().backup.issue.map(|order| order.uri)
    };
    assert_eq!(is_issued(|_| {}), None);
    let uri = Some("spiffe://sorcha.local/net/backup.operator".to_owned());
    assert_eq!(is_issued(|it| it.observed.backup.certificate = None), uri);
    assert_eq!(is_issued(|it| it.observed.now_unix_ms += 21 * DAY_MS), uri);
    assert_eq!(is_issued(|it| root(it).bundle.push_str(" 2")), uri);
    let revoke = |it: &mut Cluster| {
        it.observed.now_unix_ms += 2 * DAY_MS;
        change(
            it,
            &format!(
                "backup: {{{BUCKET}}}\nrevoked: [{{peer: backup.operator, issuedBefore: '1972-09-28'}}]"
            ),
        );
    };
    assert_eq!(is_issued(revoke), uri);
}

#[test]
fn a_backup_that_keeps_running_changes_no_status_and_one_that_stops_is_noticed() {
    let mut cluster = with_writer("", "");
    expect(&mut cluster, "BackedUp", "False NoReport", "kubectl logs deployment/net-backup");
    report(&mut cluster);
    expect(&mut cluster, "BackedUp", "True Current", "less than 4m old");
    let status = cluster.status.clone();
    let plan = cluster.plan();
    assert_eq!(plan.requeue_after, Some(Duration::from_secs(30)));
    cluster.observed.now_unix_ms += 200_000;
    report(&mut cluster).completed_unix_ms = Some(cluster.observed.now_unix_ms);
    condition(&mut cluster, "BackedUp");
    assert_eq!((&cluster.status, &cluster.plan()), (&status, &plan));
    cluster.observed.now_unix_ms += 240_000;
    expect(&mut cluster, "BackedUp", "False TooOld", "1972-09-27T00:05:20Z");
}

#[test]
fn a_peer_that_has_restarted_does_not_interrupt_the_condition() {
    let mut cluster = with_writer("", "");
    let now = cluster.observed.now_unix_ms;
    cluster.observed.backup.last_completed = Some(("s3://bucket/ledger".to_owned(), now - 60_000));
    cluster.pod("net-peers-0").expect("it runs").ready_changed_unix_ms = Some(now);
    expect(&mut cluster, "BackedUp", "True Current", "");
    report(&mut cluster).fault = Some("peer net-peers-0 does not answer".to_owned());
    expect(&mut cluster, "BackedUp", "True Current", "");
    change(&mut cluster, "backup: {to: s3://other, credentialsSecret: keys, unencrypted: true}");
    expect(&mut cluster, "BackedUp", "False NoReport", "");
}

#[test]
fn each_failure_has_one_message_and_affects_no_other_condition() {
    let check = |reason: &str, words: &str, fail: fn(&mut Cluster)| {
        let mut cluster = with_writer("peer: net-peers-0", "");
        report(&mut cluster);
        fail(&mut cluster);
        expect(&mut cluster, "BackedUp", &format!("False {reason}"), words);
        assert_eq!(
            [cluster.condition("Ready").0, cluster.condition("Degraded").0],
            ["True", "False"],
            "{reason}"
        );
    };
    check("BackupFails", "no bucket", |it| report(it).fault = Some("no bucket".to_owned()));
    check("WriterRefused", "forbidden", |it| it.observed.backup.refusal = Some("forbidden".to_owned()));
    check("WriterNotRunning", "no claim", |it| it.observed.backup.pod_trouble = Some("no claim".to_owned()));
    check("PeerMissing", "net-peers-3", |it| {
        change(it, &format!("backup: {{{BUCKET}, peer: net-peers-3}}"));
        assert_eq!(deployment(it)["spec"]["replicas"], 0);
    });
}

#[test]
fn missing_registers_and_locked_objects_are_named() {
    let registers = "registers: [{name: a, members: [net-*]}, {name: b, members: [net-peers-1]}, {name: c, members: [net-*]}]";
    let mut cluster = with_writer("", registers);
    let report = report(&mut cluster);
    report.registers = vec!["sorcha.local/a".to_owned()];
    report.lacking_registers = vec!["other.example/d".to_owned()];
    report.locked_objects = vec!["packs/1".to_owned(), "packs/2".to_owned()];
    for words in
        ["not a member: other.example/d, sorcha.local/b.", "yet: sorcha.local/c.", "packs/1 and 1 more"]
    {
        expect(&mut cluster, "BackedUp", "False RegistersMissing", words);
    }
}

#[test]
fn a_restore_adopts_only_the_confirmed_roots_and_comes_before_the_founding_of_registers() {
    let own = "ab".repeat(32);
    let other = "cd".repeat(32);
    let unknown = |fingerprint: &str| BackupRoot {
        fingerprint: fingerprint.to_owned(),
        trust_domain: "sorcha.local".to_owned(),
        pem: format!("<{fingerprint}>"),
    };
    let mut cluster = with_writer("restore: {}", "");
    assert_eq!(restore_stage(&cluster), RestoreStage::AwaitsDeclarations);
    let waiting = report(&mut cluster);
    waiting.restore_phase = Some(RestorePhase::Waiting);
    waiting.unknown_roots = vec![unknown(&own), unknown(&other)];
    waiting.fault = Some("the restore waits for roots in the backup".to_owned());
    waiting.awaits_roots = true;
    expect(&mut cluster, "Restored", "False UnknownRoots", &format!("{own} (sorcha.local), {other}"));
    expect(&mut cluster, "BackedUp", "False AwaitsRestore", "");
    assert!(cluster.plan().backup.adopt_roots.is_empty());

    change(
        &mut cluster,
        &format!("backup: {{{BUCKET}, restore: {{trustRoots: ['{}']}}}}", ["AB"; 32].join(":")),
    );
    assert!(arguments(&cluster).ends_with(&format!("--restore --trust-root={own}")));
    assert_eq!(cluster.plan().backup.adopt_roots, [unknown(&own).pem]);
    root(&mut cluster).restored = unknown(&own).pem;
    let plan = cluster.plan();
    assert!(
        plan.backup.adopt_roots.is_empty()
            && plan.backup.refresh_pods.is_some_and(|(pods, _)| pods.len() == 3)
    );
    let objects = plan.objects.to_json();
    let trust =
        &objects.iter().find(|it| it["metadata"]["name"] == "net-trust").expect("it is planned")["data"];
    assert_eq!((&trust["retired.crt"], &trust["peers.crt"]), (&unknown(&own).pem.into(), &"1".into()));
    assert_eq!(restore_stage(&cluster), RestoreStage::AwaitsDeclarations);

    report(&mut cluster).restore_phase = Some(RestorePhase::Running);
    expect(&mut cluster, "Restored", "False Restoring", "");
    assert_eq!(restore_stage(&cluster), RestoreStage::AwaitsTransactions);
    let done = report(&mut cluster);
    done.restore_phase = Some(RestorePhase::Done);
    done.fault = None;
    "Restored 7 transactions.".clone_into(&mut done.restore_message);
    expect(&mut cluster, "Restored", "True RestoreComplete", "Restored 7 transactions.");
    assert_eq!(restore_stage(&cluster), RestoreStage::Settled);
    report(&mut cluster).restore_phase = None;
    expect(&mut cluster, "Restored", "True RestoreComplete", "Restored 7 transactions.");
}

#[test]
fn a_partial_restore_awaits_transactions_until_it_leaves_the_manifest() {
    for (options, is_incomplete) in [
        ("", true),
        ("until: '2026-12-17T10:00:00Z'", false),
        ("registers: [orders]", false),
        ("skipSeries: [a]", false),
    ] {
        let mut cluster = with_writer(&format!("restore: {{{options}}}"), "");
        let done = report(&mut cluster);
        done.restore_phase = Some(RestorePhase::Done);
        done.is_restore_incomplete = is_incomplete;
        assert_eq!(restore_stage(&cluster), RestoreStage::AwaitsTransactions, "{options}");
        change(&mut cluster, &format!("backup: {{{BUCKET}}}"));
        assert_eq!(restore_stage(&cluster), RestoreStage::Settled, "{options}");
    }
}

#[test]
fn the_result_of_an_earlier_restore_does_not_count_for_other_options() {
    let mut cluster = with_writer("restore: {}", "");
    let done = report(&mut cluster);
    done.restore_phase = Some(RestorePhase::Done);
    done.is_restore_incomplete = true;
    done.unknown_roots =
        vec![BackupRoot { fingerprint: "ab".repeat(32), trust_domain: String::new(), pem: String::new() }];
    expect(&mut cluster, "Restored", "False RestoreIncomplete", "lacks these roots of the backup: abab");
    cluster.manifest.metadata.generation = Some(2);
    cluster.observed.backup.is_rolled_out = false;
    expect(&mut cluster, "Restored", "False NoReport", "");
}

#[test]
fn a_wrong_backup_is_refused_with_the_reason() {
    for (fields, reason) in [
        ("every: 1m", "spec.backup: give either to"),
        ("to: s3://a, claimName: b", "spec.backup: give either to"),
        ("to: s3://a", "credentialsSecret: is missing"),
        ("to: 'https://s3.example/a', credentialsSecret: b", "AWS_ENDPOINT_URL"),
        ("to: 's3://key:secret@a', credentialsSecret: b", "keys go into credentialsSecret"),
        ("claimName: a, credentialsSecret: b", "has no effect"),
        ("claimName: state-net-peers-0", "the volume of a peer"),
        ("claimName: a, peer: peers-0", "such as net-peers-0"),
        ("restore: {}", "give only restore.from"),
        ("restore: {from: s3://a}", "restore.credentialsSecret: is missing"),
        ("restore: {from: 's3://key:secret@a', credentialsSecret: b}", "restore.from: is not a valid bucket"),
        ("claimName: a, restore: {keySecret: b}", "applies only to restore.from"),
        ("claimName: a", "spec.backup.keySecret: is not set"),
        ("claimName: a, every: 25h", "spec.backup.every"),
        ("claimName: a, resources: {requests: {cpu: 2}, limits: {cpu: 1}}", "is above"),
        ("claimName: a, restore: {trustRoots: [abc]}", "'abc' is not a fingerprint"),
        ("claimName: a, restore: {until: '2026-12-17 10:00'}", "add the time of day and its zone"),
        ("claimName: a, restore: {until: yesterday}", "write it as 2026-12-17T10:00:00Z"),
        ("claimName: a, restore: {registers: ['*']}", "is not a register"),
    ] {
        let message = validate(&manifest(&format!("backup: {{{fields}}}"))).expect_err(fields).to_string();
        assert!(message.contains(reason) && !message.contains("key:secret"), "{message}");
    }
}
