//! Applications: what their peers mount, who reaches them, and which changes replace pods.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_operator_plan::applications::{ApplicationRootSecret, ObservedServerCertificate};
use sorcha_operator_plan::observed::ObjectName;
use sorcha_operator_plan::step::Step;
use sorcha_operator_plan::{NetworkPlan, ObservedNetwork, validate, warnings};

use crate::decisions::cluster::Cluster;
use crate::decisions::{DAY_MS, change, manifest};

const SHOP: &str = "{name: shop, serviceAccount: {namespace: shop, name: web}, write: [orders]}";
const TILL: &str = "{name: till, tokenSecret: till-token, read: [prices], submissionsPerSecond: 5}";
const KEYS: &str = r#"{"keys":["first"]}"#;

/// Does what the controller does with the plan for the Secrets.
pub(crate) fn write_secrets(plan: &NetworkPlan, observed: &mut ObservedNetwork) {
    let seen = &mut observed.applications;
    let now = observed.now_unix_ms;
    if plan.applications.root.as_ref().is_some_and(|root| root.create) {
        seen.root =
            ApplicationRootSecret::Usable { bundle: "root".into(), not_after_unix_ms: now + 3650 * DAY_MS };
    }
    for write in &plan.applications.writes {
        let directory = seen.directories.entry(write.pool.clone()).or_default();
        if let (Some(names), ApplicationRootSecret::Usable { not_after_unix_ms, .. }) =
            (&write.issue_for, &seen.root)
        {
            let not_after_unix_ms = (now + 365 * DAY_MS).min(*not_after_unix_ms);
            directory.certificate =
                Some(ObservedServerCertificate { names: names.clone(), not_after_unix_ms, is_of_root: true });
        }
        directory.list.clone_from(&write.list);
        directory.cluster_keys.clone_from(&write.cluster_keys);
        directory.digest = hex::encode(Sha256::digest(format!("{write:?}")));
        directory.is_complete = true;
        let secret = ObjectName { kind: "Secret".into(), name: format!("net-{}-api", write.pool) };
        if !observed.owned.contains(&secret) {
            observed.owned.push(secret);
        }
    }
}

pub(super) fn serving(spec: &str) -> Cluster {
    let mut cluster = Cluster::empty(manifest(spec));
    cluster.observed.applications.cluster_keys = Some(Ok(KEYS.into()));
    cluster.observed.applications.tokens.insert("till-token".into(), Ok("1a".repeat(32)));
    cluster.run(12);
    cluster
}

pub(super) fn list(cluster: &Cluster, pool: &str) -> Value {
    serde_json::from_str(&cluster.observed.applications.directories[pool].list).expect("JSON")
}

pub(super) fn object(cluster: &Cluster, kind: &str, name: &str) -> Option<Value> {
    cluster
        .plan()
        .objects
        .to_json()
        .into_iter()
        .find(|it| it["kind"] == kind && it["metadata"]["name"] == name)
}

fn degraded(cluster: &Cluster) -> String {
    cluster.condition("Degraded").1
}

#[test]
fn the_peers_get_their_applications_and_then_nothing_is_done() {
    let cluster = serving(&format!("applications: [{SHOP}, {TILL}]"));
    let expected = json!({
        "applications": [
            {"name": "shop", "serviceAccount": {"namespace": "shop", "name": "web"}, "write": ["orders"], "writePrivate": [], "read": []},
            {"name": "till", "tokenSha256": "1a".repeat(32), "write": [], "writePrivate": [], "read": ["prices"], "submissionsPerSecond": 5},
        ],
        "serviceAccounts": {"audience": "sorcha.org/here/net", "keysFile": "jwks.json"},
        "failover": {"keyFile": "failover.key", "peers": {"net-peers-{ordinal}": "net-peers-{ordinal}.net-peers.here.svc:7453"}},
    });
    assert_eq!(list(&cluster, "peers"), expected);
    let names =
        &cluster.observed.applications.directories["peers"].certificate.as_ref().expect("issued").names;
    assert!(names.contains("net-peers-api.here.svc") && names.contains("*.net-peers.here.svc"), "{names:?}");
    let plan = cluster.plan();
    assert_eq!((plan.steps, plan.applications.writes), (Vec::new(), Vec::new()));
    assert_eq!(degraded(&cluster), "AsWanted");
}

#[test]
fn only_the_first_application_of_a_pool_replaces_its_pods() {
    let pools = "pools: [{name: edge, replicas: 2}]";
    let mut cluster = serving(pools);
    assert_eq!(cluster.plan().applications.root, None);
    change(&mut cluster, &format!("{pools}\napplications: [{SHOP}]"));
    cluster.run(30);
    assert_eq!(std::mem::take(&mut cluster.replaced), ["net-peers-2", "net-peers-1", "net-peers-0"]);

    for (applications, count) in [(format!("{SHOP}, {TILL}"), 2), (String::new(), 0), (TILL.to_owned(), 1)] {
        change(&mut cluster, &format!("{pools}\napplications: [{applications}]"));
        cluster.tick();
        assert_eq!(list(&cluster, "peers")["applications"].as_array().map(Vec::len), Some(count));
        let steps = cluster.plan().steps;
        assert!(
            steps.len() == 3 && steps.iter().all(|it| matches!(it, Step::RefreshApplications { .. })),
            "{steps:?}"
        );
        cluster.run(5);
        assert_eq!(object(&cluster, "Service", "net-peers-api").is_some(), count > 0);
    }
    assert_eq!(cluster.replaced, Vec::<String>::new());
}

#[test]
fn a_pool_without_applications_keeps_its_directory_until_no_pod_mounts_it() {
    let mut cluster = serving(&format!("applications: [{SHOP}]"));
    let has_secret = |cluster: &Cluster| {
        cluster.observed.owned.iter().any(|it| it.kind == "Secret" && it.name == "net-peers-api")
    };
    change(&mut cluster, "log: {level: debug}");
    cluster.run(2);
    assert!(has_secret(&cluster) && cluster.replaced.len() < 3);
    assert_eq!(list(&cluster, "peers")["applications"], json!([]));
    cluster.run(30);
    assert!(!has_secret(&cluster));
    assert!(!object(&cluster, "StatefulSet", "net-peers").expect("planned").to_string().contains("7453"));
}

#[test]
fn the_port_is_open_to_the_namespaces_of_accounts_and_to_all_only_for_a_token_secret() {
    let local = "{name: local, serviceAccount: {name: web}}";
    let till = "{name: till, tokenSecret: till-token, pool: edge}";
    let cluster = serving(&format!("pools: [{{name: edge}}]\napplications: [{SHOP}, {local}, {till}]"));
    let policy = |name| object(&cluster, "NetworkPolicy", name).expect("planned")["spec"].take();
    let from = &policy("net-peers-api")["ingress"][0]["from"];
    assert_eq!(from[0]["namespaceSelector"]["matchExpressions"][0]["values"], json!(["here", "shop"]));
    assert_eq!(policy("net-edge-api")["ingress"], json!([{"ports": [{"port": 7453, "protocol": "TCP"}]}]));
    assert_eq!(policy("net-edge-api")["podSelector"]["matchLabels"]["sorcha.org/pool"], "edge");
    assert!(!policy("net").to_string().contains("7453"));
}

#[test]
fn a_missing_or_shared_token_refuses_only_its_application() {
    let copy = "{name: copy, tokenSecret: copy-token}";
    let mut cluster = serving(&format!("applications: [{SHOP}, {TILL}, {copy}]"));
    for (token, why) in [
        (Err("does not exist".into()), "does not exist"),
        (Ok("1a".repeat(32)), "has the token of application till"),
    ] {
        cluster.observed.applications.tokens.insert("copy-token".into(), token);
        cluster.run(2);
        assert_eq!(list(&cluster, "peers")["applications"].as_array().map(Vec::len), Some(2));
        assert!(
            cluster
                .transcript()
                .contains(&format!("Application copy is refused, because Secret copy-token {why}"))
        );
        assert_eq!(
            (cluster.condition("Ready").0, degraded(&cluster)),
            ("True".into(), "ApplicationTokenMissing".into())
        );
    }
}

#[test]
fn a_next_token_is_listed_only_if_it_is_usable() {
    let [first, next, other] = ["1a", "2b", "3c"].map(|digits| digits.repeat(32));
    for (token, listed, reason) in [
        (Ok(next.clone()), json!([first, next]), "AsWanted"),
        (Ok(first.clone()), json!(first), "AsWanted"),
        (Ok(other.clone()), json!(first), "ApplicationTokenMissing"),
        (Err("has a short token".to_owned()), json!(first), "ApplicationTokenMissing"),
    ] {
        let mut cluster = serving(&format!("applications: [{TILL}, {{name: web, tokenSecret: web}}]"));
        cluster.observed.applications.tokens.insert("web".into(), Ok(other.clone()));
        cluster.observed.applications.next_tokens.insert("till-token".into(), token);
        cluster.run(2);
        let file = list(&cluster, "peers");
        assert_eq!(file["applications"][0]["tokenSha256"], listed);
        assert_eq!(file["applications"][1]["tokenSha256"], other);
        assert_eq!(degraded(&cluster), reason);
    }
}

#[test]
fn the_last_keys_of_the_cluster_stay_while_they_cannot_be_read() {
    let mut cluster = Cluster::empty(manifest(&format!("applications: [{SHOP}]")));
    let mut answer = |keys: Result<&str, &str>| {
        cluster.observed.applications.cluster_keys = Some(keys.map(Into::into).map_err(Into::into));
        cluster.run(6);
        (cluster.observed.applications.directories["peers"].cluster_keys.clone(), degraded(&cluster))
    };
    assert_eq!(answer(Err("forbidden")), (r#"{"keys":[]}"#.into(), "ClusterKeysUnknown".into()));
    assert_eq!(answer(Ok(KEYS)), (KEYS.into(), "AsWanted".into()));
    assert_eq!(answer(Err("timed out")), (KEYS.into(), "AsWanted".into()));
    assert_eq!(answer(Ok("next")).0, "next");
}

#[test]
fn the_certificate_is_issued_again_for_its_age_its_names_or_a_new_root_also_while_paused() {
    let mut cluster = serving(&format!("applications: [{SHOP}]"));
    let issues = |cluster: &mut Cluster| {
        let issued = cluster.plan().applications.writes.pop().and_then(|write| write.issue_for);
        cluster.tick();
        assert_eq!(cluster.plan().applications.writes, []);
        issued
    };
    change(
        &mut cluster,
        &format!("applications: [{SHOP}]\npaused: true\nexposeApplications: {{hosts: ['2001:db8:0::1']}}"),
    );
    assert!(issues(&mut cluster).expect("for a new name").contains("2001:db8::1"));
    cluster.observed.now_unix_ms += 240 * DAY_MS;
    assert_eq!(issues(&mut cluster), None);
    cluster.observed.now_unix_ms += 10 * DAY_MS;
    assert!(issues(&mut cluster).is_some());
    let directory = cluster.observed.applications.directories.get_mut("peers").expect("written");
    directory.certificate.as_mut().expect("issued").is_of_root = false;
    assert!(issues(&mut cluster).is_some());

    // Near the end of the root a certificate is issued once, and a person is asked to act.
    cluster.observed.now_unix_ms += 3350 * DAY_MS;
    assert!(issues(&mut cluster).is_some());
    assert!(cluster.transcript().contains("kubectl sorcha application root prepare"));
}

#[test]
fn a_lost_root_is_reported_and_rights_still_change() {
    let mut cluster = serving(&format!("applications: [{SHOP}]"));
    cluster.observed.applications.root = ApplicationRootSecret::Absent;
    change(&mut cluster, &format!("applications: [{TILL}]"));
    cluster.run(3);
    assert_eq!(degraded(&cluster), "ApplicationRootMissing");
    assert_eq!(cluster.observed.applications.root, ApplicationRootSecret::Absent);
    assert_eq!(list(&cluster, "peers")["applications"][0]["name"], "till");
    assert!(
        cluster.observed.owned.iter().any(|it| it.name == "net-applications"),
        "the published root stays"
    );
}

#[test]
fn rights_that_miss_their_register_get_a_warning() {
    let spec = "pools: [{name: edge, hold: [prices]}]\n\
                registers: [{name: orders, members: [net-edge-0, net-edge-1]}]\n\
                applications: [{name: a, tokenSecret: a, pool: edge, read: [orders, sorcha.local/orders, news, prices, 'x-*']}]";
    let found = warnings::find(&validate(&manifest(spec)).expect("valid"));
    assert_eq!(
        found.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            "spec.applications[0].read: 'orders' is an open register, which every peer may read: write sorcha.local/orders for the private one.",
            "spec.applications[0].read: net-edge-2 serves the application, but is not a member of 'sorcha.local/orders': add all peers of its pool.",
            "spec.applications[0].read: the peers of pool edge do not store 'news': add it to the pool's hold list.",
        ]
    );
}

#[test]
fn the_operators_namespaces_for_metrics_count_unless_the_manifest_names_its_own() {
    let mut cluster = serving("replicas: 1");
    cluster.observed.metrics_namespaces = vec!["monitoring".to_owned(), "sorcha-system".to_owned()];
    let scrapers = |cluster: &Cluster| {
        object(cluster, "NetworkPolicy", "net").expect("planned")["spec"]["ingress"][1]["from"].take()
    };
    let names = json!({"key": "kubernetes.io/metadata.name", "operator": "In", "values": ["monitoring", "sorcha-system"]});
    assert_eq!(scrapers(&cluster), json!([{"namespaceSelector": {"matchExpressions": [names]}}]));
    change(&mut cluster, "replicas: 1\nnetworkPolicy: {metricsFrom: [{podLabels: {app: agent}}]}");
    assert_eq!(scrapers(&cluster), json!([{"podSelector": {"matchLabels": {"app": "agent"}}}]));
}
