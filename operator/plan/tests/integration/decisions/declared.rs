//! Applications that teams declare: what a grant allows, and that no team can harm another or the network.

use std::sync::Arc;

use serde_json::{Value, json};
use sorcha_crds::{SorchaApplication, SorchaApplicationStatus};
use sorcha_operator_plan::declared::{
    ConfigMapWrite, DeclaredApplication, ListFault, Refusal, Verdict, check_offline, plan_config_map,
};
use sorcha_operator_plan::status::application_status;
use sorcha_operator_plan::{names, validate};

use crate::decisions::applications::{list, object, serving};
use crate::decisions::cluster::Cluster;
use crate::decisions::{change, manifest};

const GRANT: &str = "applicationGrants: [{namespaces: [shop, 'team-*', sorcha], write: ['{namespace}.*'], \
                     read: [prices], submissionsPerSecond: 100}]";

/// An application of network `here/net` with the ServiceAccount of its own name, unless `fields` say more.
fn application(namespace: &str, name: &str, fields: &Value) -> DeclaredApplication {
    let mut spec = json!({"network": {"namespace": "here", "name": "net"}, "serviceAccountName": name});
    spec.as_object_mut().expect("a map").extend(fields.as_object().expect("a map").clone());
    let metadata = json!({"namespace": namespace, "name": name, "uid": name, "generation": 1});
    let object = json!({
        "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaApplication", "metadata": metadata, "spec": spec,
    });
    DeclaredApplication::new(serde_json::from_value::<SorchaApplication>(object).expect("an application"))
}

/// Creates an application after all others, or changes the one of that name.
fn declare(cluster: &mut Cluster, namespace: &str, name: &str, fields: &Value) {
    let mut declared = application(namespace, name, fields);
    let objects = &mut cluster.observed.declared.objects;
    let index = objects.iter().position(|object| object.namespace == namespace && object.name == name);
    declared.created_unix_ms = index.unwrap_or(objects.len()) as i64;
    match index {
        Some(index) => objects[index] = Arc::new(declared),
        None => objects.push(Arc::new(declared)),
    }
}

fn reader() -> Value {
    json!({"read": ["prices"]})
}

fn listed_names(cluster: &Cluster) -> Vec<String> {
    let entries = list(cluster, "peers")["applications"].take();
    let name = |entry: &Value| entry["name"].as_str().expect("a name").to_owned();
    entries.as_array().expect("a list").iter().map(name).collect()
}

fn status(cluster: &Cluster, name: &str) -> SorchaApplicationStatus {
    let verdicts = cluster.plan().verdicts;
    let found = verdicts.iter().find(|verdict| verdict.object.name == name).expect("it has a verdict");
    application_status(&found.object, &found.verdict, None, 0, &SorchaApplicationStatus::default())
}

/// The condition `Ready` as `Reason: message`.
fn ready(cluster: &Cluster, name: &str) -> String {
    let condition = status(cluster, name).conditions.remove(0);
    format!("{}: {}", condition.reason, condition.message)
}

#[track_caller]
fn assert_ready_has(cluster: &Cluster, name: &str, reason: &str, words: &str) {
    let text = ready(cluster, name);
    assert!(text.starts_with(&format!("{reason}: ")) && text.contains(words), "{text}");
}

#[test]
fn a_grant_opens_the_port_and_no_application_replaces_a_pod() {
    let mut cluster = serving("replicas: 3");
    change(&mut cluster, GRANT);
    declare(&mut cluster, "shop", "web", &json!({"write": ["shop.orders"], "read": ["prices"]}));
    cluster.run(3);
    assert_ready_has(&cluster, "web", "NetworkNotReady", "must restart once");
    cluster.run(30);
    assert_eq!(std::mem::take(&mut cluster.replaced).len(), 3);
    assert_ready_has(&cluster, "web", "Admitted", "ServiceAccount web");
    let entry = json!({
        "name": "shop.web", "serviceAccount": {"namespace": "shop", "name": "web"},
        "write": ["shop.orders"], "writePrivate": [], "read": ["prices"], "submissionsPerSecond": 100,
    });
    assert_eq!(list(&cluster, "peers")["applications"], json!([entry]));
    let ingress = |cluster: &Cluster| {
        object(cluster, "NetworkPolicy", "net-peers-api").expect("planned")["spec"]["ingress"].take()
    };
    assert_eq!(
        ingress(&cluster)[0]["from"][0]["namespaceSelector"]["matchExpressions"][0]["values"],
        json!(["shop"])
    );

    cluster.observed.declared.objects.clear();
    cluster.run(5);
    assert_eq!((listed_names(&cluster).len(), ingress(&cluster)), (0, Value::Null));
    declare(&mut cluster, "team-a", "web", &reader());
    cluster.run(5);
    assert_eq!(listed_names(&cluster), ["team-a.web"]);
    assert_eq!(cluster.replaced, Vec::<String>::new());
}

#[test]
fn without_a_grant_an_application_changes_nothing_and_learns_nothing() {
    let mut cluster = serving("replicas: 3");
    let before = cluster.plan();
    declare(&mut cluster, "shop", "web", &reader());
    assert_eq!(cluster.plan(), before);
    let stranger = application("other", "web", &reader());
    let for_missing_network = Refusal::find_early(&stranger, None);
    assert_eq!(for_missing_network, Some(Refusal::NoGrant));
    assert_eq!(Refusal::find_early(&stranger, Some(&manifest(GRANT).spec)), for_missing_network);
}

#[test]
fn an_application_that_asks_for_more_gets_nothing_and_is_told_why() {
    let mut cluster = serving(&format!("{GRANT}\npools: [{{name: edge}}]"));
    let many: Vec<String> = (0..64).map(|number| format!("shop.{number:0>100}")).collect();
    for (namespace, fields, reason, words) in [
        ("other", reader(), "NoGrant", "does not exist, or grants namespace other nothing"),
        ("shop", json!({"read": ["prices", "price"]}), "RegisterNotGranted", "Did you mean 'prices'?"),
        ("shop", json!({"write": ["prices"]}), "RegisterNotGranted", "For write, it grants: shop.*."),
        ("shop", json!({"read": ["shop.orders"]}), "RegisterNotGranted", "spec.read"),
        ("shop", json!({"write": ["shop*"]}), "RegisterNotGranted", "'shop*'"),
        ("shop", json!({"read": ["*"]}), "RegisterNotGranted", "'*'"),
        ("team-a", json!({"write": ["team-b.orders"]}), "RegisterNotGranted", "team-a.*"),
        ("sorcha", json!({"write": ["sorcha.*"]}), "RegisterNotGranted", "can match private registers"),
        ("shop", json!({"writePrivate": ["shop.example/a"]}), "RegisterNotGranted", "can match private"),
        ("shop", json!({"read": ["prices"], "submissionsPerSecond": 101}), "RateNotGranted", "the 100"),
        ("shop", json!({"read": ["prices"], "pool": "edge"}), "PoolNotGranted", "one of peers"),
        ("shop", json!({}), "Invalid", "names no register"),
        ("shop", json!({"write": ["shop.\u{7f}"]}), "Invalid", "special character"),
        ("shop", json!({"read": ["prices"], "serviceAccountName": "a/b"}), "Invalid", "serviceAccountName"),
        ("shop", json!({"write": many}), "TooLarge", "4096"),
    ] {
        cluster.observed.declared.objects.clear();
        declare(&mut cluster, namespace, "web", &fields);
        cluster.tick();
        assert_ready_has(&cluster, "web", reason, words);
        assert_eq!(listed_names(&cluster), Vec::<String>::new(), "{fields}");
        assert_eq!(cluster.condition("Ready").0, "True", "{fields}");
    }
}

#[test]
fn the_grants_of_a_namespace_add_up_and_one_without_a_rate_lifts_no_limit() {
    let grants = "[{namespaces: ['*'], read: [prices]}, {namespaces: [shop], write: [orders], submissionsPerSecond: 7}]";
    let mut cluster = serving(&format!("applicationGrants: {grants}"));
    declare(&mut cluster, "shop", "web", &json!({"read": ["prices"], "write": ["orders"]}));
    declare(&mut cluster, "other", "viewer", &reader());
    cluster.tick();
    assert_eq!(["web", "viewer"].map(|name| status(&cluster, name).submissions_per_second), [Some(7), None]);
    assert_eq!(listed_names(&cluster), ["other.viewer", "shop.web"]);
}

#[test]
fn the_checks_of_the_manifests_entries_apply_too() {
    let register = "registers: [{name: orders, members: [net-peers-0]}]";
    let mut cluster =
        serving(&format!("{register}\napplicationGrants: [{{namespaces: [shop], write: ['*']}}]"));
    declare(&mut cluster, "shop", "web", &json!({"write": ["orders"]}));
    declare(&mut cluster, "shop", "till", &json!({"writePrivate": ["sorcha.local/odrers"]}));
    cluster.tick();
    assert_ready_has(&cluster, "web", "Invalid", "write sorcha.local/orders for the private one");
    let warnings = status(&cluster, "till").conditions.remove(1);
    assert!(warnings.message.contains("is not in spec.registers"), "{warnings:?}");
    assert_ready_has(&cluster, "till", "Admitted", "is not in spec.registers");
}

#[test]
fn no_two_applications_have_one_name_at_the_peers() {
    let long = "n".repeat(63);
    let pairs = [("a-b", "c"), ("a", "b-c"), ("b", "c"), (&long, "a"), (&long, "b"), (&long, &long)];
    let names = pairs.map(|(namespace, name)| names::declared_application(namespace, name));
    for (index, name) in names.iter().enumerate() {
        assert!(name.len() <= 63 && !names[..index].contains(name), "{name}");
        let entry = format!("applications: [{{name: {name}, serviceAccount: {{name: web}}}}]");
        assert!(validate(&manifest(&entry)).is_err(), "the manifest can have an entry {name}");
    }
    assert!(!application("a", "b.c", &reader()).problems.is_empty());
}

#[test]
fn a_service_account_stays_with_the_application_that_has_it() {
    let entry = "applications: [{name: billing, serviceAccount: {namespace: shop, name: billing}}]";
    let mut cluster = serving(&format!("{GRANT}\n{entry}"));
    for name in ["old", "web", "billing"] {
        declare(&mut cluster, "shop", name, &reader());
    }
    cluster.tick();
    declare(&mut cluster, "shop", "old", &json!({"read": ["prices"], "serviceAccountName": "web"}));
    cluster.run(2);
    assert_ready_has(&cluster, "billing", "ServiceAccountInUse", "by application billing");
    assert_ready_has(&cluster, "old", "ServiceAccountInUse", "by application shop.web");
    assert_eq!(listed_names(&cluster), ["billing", "shop.web"]);
}

#[test]
fn the_limits_refuse_the_newest_applications_and_the_list_fits_its_secret() {
    let mut cluster = serving(GRANT);
    for number in 0..11 {
        declare(&mut cluster, "shop", &format!("web-{number}"), &reader());
    }
    cluster.tick();
    assert_ready_has(&cluster, "web-10", "NamespaceFull", "which is 10");

    for (count, registers, admitted) in [(1001, 1, 1000..=1000), (200, 30, 100..=199)] {
        cluster.observed.declared.objects.clear();
        for number in 0..count {
            let write: Vec<String> =
                (0..registers).map(|index| format!("team-{number}.{index:0>90}")).collect();
            declare(
                &mut cluster,
                &format!("team-{number}"),
                &format!("web-{number}"),
                &json!({"write": write}),
            );
        }
        cluster.tick();
        assert_ready_has(
            &cluster,
            &format!("web-{}", count - 1),
            "NetworkFull",
            "1000 declared applications",
        );
        assert!(admitted.contains(&listed_names(&cluster).len()));
        assert!(cluster.observed.applications.directories["peers"].list.len() < 513 * 1024);
    }
}

#[test]
fn a_failed_list_locks_nobody_out_but_a_narrower_grant_does() {
    let mut cluster = serving(GRANT);
    declare(&mut cluster, "shop", "web", &reader());
    declare(&mut cluster, "team-a", "web", &reader());
    cluster.run(2);
    cluster.observed.declared.objects.clear();
    cluster.observed.declared.fault = Some(ListFault::Failed("forbidden".to_owned()));
    assert_eq!(cluster.plan().applications.writes, []);
    change(&mut cluster, &GRANT.replace("'team-*', ", ""));
    cluster.tick();
    assert_eq!(listed_names(&cluster), ["shop.web"]);
    assert_eq!(cluster.condition("Degraded").1, "ApplicationsNotListed");
    change(&mut cluster, "replicas: 3");
    cluster.tick();
    assert_eq!(listed_names(&cluster), Vec::<String>::new());
}

#[test]
fn a_paused_network_withdraws_rights_and_calls_no_new_application_ready() {
    let mut cluster = serving(GRANT);
    declare(&mut cluster, "shop", "web", &reader());
    declare(&mut cluster, "team-a", "gone", &reader());
    cluster.run(2);
    let before = status(&cluster, "web");
    change(&mut cluster, &format!("{GRANT}\npaused: true"));
    cluster.observed.declared.objects.pop();
    declare(&mut cluster, "team-b", "new", &reader());
    cluster.run(2);
    assert_eq!(listed_names(&cluster), ["shop.web", "team-b.new"]);
    assert_ready_has(&cluster, "new", "NetworkNotReady", "NetworkPolicy");
    let web = cluster.plan().verdicts.remove(0);
    for verdict in [web.verdict, Verdict::Pending] {
        assert_eq!(application_status(&web.object, &verdict, None, 5000, &before), before);
    }
}

#[test]
fn a_grant_whose_placeholder_mixes_namespaces_is_refused() {
    let check = |register: &str| {
        validate(&manifest(&format!("applicationGrants: [{{namespaces: [shop], read: ['{register}']}}]")))
    };
    for register in ["{namespace}*", "{namespace}-*", "*-{namespace}", "{Namespace}.*"] {
        let error = check(register).expect_err(register).to_string();
        assert!(error.starts_with("spec.applicationGrants[0].read: "), "{error}");
    }
    for register in ["{namespace}.*", "{namespace}-orders", "*.{namespace}", "sorcha.local/{namespace}.*"] {
        check(register).expect(register);
    }
}

#[test]
fn render_says_which_application_of_a_file_would_be_refused() {
    let check = |text: &str| {
        let file = sorcha_crds::load_file(text).expect("the example is right");
        check_offline(&validate(&file.network).expect("the network is right"), file.applications)
    };
    let example = include_str!("../../../../../crds/examples/teams.yaml");
    assert_eq!(check(example), []);
    let warning = check(&example.replace("[shop.orders]", "[orders]")).remove(0).to_string();
    assert!(warning.starts_with("SorchaApplication shop/web: would get no rights. spec.write"), "{warning}");
}

#[test]
fn only_the_operators_own_config_map_is_written() {
    let declared = application("shop", "web", &reader());
    let plan = |live: &Value| plan_config_map(&declared, "https://a", "root", Some(live));
    let ConfigMapWrite::Create(own) = plan_config_map(&declared, "https://a", "root", None) else {
        panic!("it is not created");
    };
    assert_eq!(plan(&own), ConfigMapWrite::Unchanged);
    let edit = |pointer: &str, value: Value| {
        let mut live = own.clone();
        *live.pointer_mut(pointer).expect("the field exists") = value;
        plan(&live)
    };
    assert!(matches!(edit("/data/SORCHA_CA", json!("old")), ConfigMapWrite::Patch(_)));
    assert!(matches!(edit("/metadata/ownerReferences/0/uid", json!("earlier")), ConfigMapWrite::Patch(_)));
    assert_eq!(edit("/metadata/ownerReferences/0/kind", json!("Deployment")), ConfigMapWrite::Foreign);
    assert_eq!(edit("/metadata", json!({"name": "web-sorcha"})), ConfigMapWrite::Foreign);
}
