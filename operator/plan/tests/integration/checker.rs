//! Tests that the checker detects faults injected into valid plans.

use std::path::PathBuf;

use serde_json::Value;
use sorcha_crds::{QUICKSTART, load};
use sorcha_operator_plan::check::{Inconsistency, check_network, check_processes};
use sorcha_operator_plan::{
    NetworkPlan, ObservedMachine, ObservedNetwork, ProcessPlan, Validated, plan, plan_processes, validate,
};

fn quickstart() -> Validated {
    validate(&load(QUICKSTART).expect("the example is right")).expect("the example is right")
}

/// The network's own Service.
fn service(plan: &mut NetworkPlan) -> &mut Value {
    plan.objects.shared.iter_mut().find(|object| object["kind"] == "Service").expect("it is planned")
}

/// An object of the first pool.
fn of_pool<'a>(plan: &'a mut NetworkPlan, kind: &str) -> &'a mut Value {
    plan.objects.pools[0].referenced.iter_mut().find(|object| object["kind"] == kind).expect("it is planned")
}

#[track_caller]
fn sees(broken: &[Inconsistency], message: &str) {
    assert!(broken.iter().any(|one| one.message.contains(message)), "{message} is not among {broken:?}");
}

#[track_caller]
fn check_spoilt_processes(spoil: impl FnOnce(&mut ProcessPlan), message: &str) {
    let machine = ObservedMachine { state_directory: PathBuf::from("/state"), ..ObservedMachine::default() };
    let mut plan = plan_processes(&quickstart(), &machine).expect("ports are free");
    assert_eq!(check_processes(&plan, &quickstart(), &machine), []);
    spoil(&mut plan);
    sees(&check_processes(&plan, &quickstart(), &machine), message);
}

#[track_caller]
fn check_spoilt_objects(spoil: impl FnOnce(&mut NetworkPlan), message: &str) {
    let network = quickstart();
    let mut plan = plan(&network, &ObservedNetwork::empty(&network)).expect("a cluster can hold it");
    assert_eq!(check_network(&plan, &network), []);
    spoil(&mut plan);
    sees(&check_network(&plan, &network), message);
}

#[test]
fn the_checker_rejects_inconsistent_process_plans() {
    check_spoilt_processes(|plan| plan.peers.truncate(4), "4 peers are planned and 5 wanted");
    check_spoilt_processes(
        |plan| plan.peers[1].ports.api = plan.peers[0].ports.api,
        "its port 7451 is given twice",
    );
    check_spoilt_processes(|plan| plan.peers[1].name = "Peer".to_owned(), "not a DNS label");
    check_spoilt_processes(|plan| plan.peers[1].uri.push('x'), "is not made of trust domain");
    check_spoilt_processes(|plan| plan.peers[1].directory = "/elsewhere".into(), "outside the network's");
    check_spoilt_processes(|plan| plan.peers.swap(0, 1), "it stands at place");
    let set = |plan: &mut ProcessPlan, key: &str, value: Value| {
        plan.peers[0].config = plan.peers[0].config.clone().with(key, value);
    };
    check_spoilt_processes(|plan| set(plan, "listen.admin", Value::Null), "listen.admin");
    check_spoilt_processes(
        |plan| set(plan, "bootstrap.addresses", vec!["127.0.0.1:1"].into()),
        "where no peer listens",
    );
}

#[test]
fn the_checker_rejects_inconsistent_objects() {
    check_spoilt_objects(
        |plan| of_pool(plan, "ConfigMap")["metadata"]["namespace"] = "other".into(),
        "in another namespace",
    );
    check_spoilt_objects(
        |plan| of_pool(plan, "ConfigMap")["metadata"]["name"] = "other".into(),
        "mounts a ConfigMap that is not planned",
    );
    check_spoilt_objects(|plan| service(plan)["metadata"]["labels"] = Value::Null, "lacks the labels");
    check_spoilt_objects(
        |plan| {
            let name = of_pool(plan, "Service")["metadata"]["name"].clone();
            service(plan)["metadata"]["name"] = name;
        },
        "is planned twice",
    );
    check_spoilt_objects(
        |plan| of_pool(plan, "Service")["spec"]["publishNotReadyAddresses"] = Value::Null,
        "names pods before they are ready",
    );
    check_spoilt_objects(
        |plan| {
            plan.objects.pools[0].stateful_set["spec"]["template"]["spec"]["securityContext"] = Value::Null;
        },
        "restricted Pod Security",
    );
    check_spoilt_objects(
        |plan| plan.objects.pools[0].stateful_set["spec"]["template"]["metadata"] = Value::Null,
        "does not select the peers' pods",
    );
}

#[test]
fn each_spoilt_field_of_a_stateful_set_is_seen() {
    let pod = "/template/spec";
    let peer = "/template/spec/containers/0";
    for (parent, field, value, message) in [
        ("", "podManagementPolicy", Value::from("OrderedReady"), "lets its controller replace pods"),
        ("", "serviceName", "other".into(), "has no headless Service"),
        ("/selector/matchLabels", "other", "label".into(), "does not select its own pods"),
        (pod, "hostNetwork", true.into(), "its pods do not meet"),
        (pod, "volumes", Value::Null, "mounts a volume that does not exist"),
        (peer, "name", "other".into(), "has no peer container"),
        (peer, "ports", Value::Null, "probes a port"),
        ("/template/spec/securityContext", "runAsUser", 0.into(), "its pods do not meet"),
        ("/template/spec/containers/0/volumeMounts/0", "subPath", "a".into(), "by subPath"),
        ("/template/spec/containers/0/securityContext", "privileged", true.into(), "its peers do not meet"),
        (
            "/template/spec/containers/0/securityContext",
            "allowPrivilegeEscalation",
            true.into(),
            "its peers do not meet",
        ),
    ] {
        let spoil = |plan: &mut NetworkPlan| {
            plan.objects.pools[0].stateful_set["spec"].pointer_mut(parent).expect(parent)[field] = value;
        };
        check_spoilt_objects(spoil, message);
    }
    for (list, message) in [("containers", "has no peer container"), ("initContainers", "does not name")] {
        let spoil = |plan: &mut NetworkPlan| {
            let list = &mut plan.objects.pools[0].stateful_set["spec"]["template"]["spec"][list];
            let mut containers = list.as_array().cloned().unwrap_or_default();
            containers.push(serde_json::json!({"name": "other"}));
            *list = containers.into();
        };
        check_spoilt_objects(spoil, message);
    }
}

#[test]
fn each_spoilt_field_of_a_shared_object_is_seen() {
    for (kind, parent, field, message) in [
        ("Service", "/metadata/labels", "app.kubernetes.io/managed-by", "lacks the labels"),
        ("Service", "/spec/selector", "statefulset.kubernetes.io/pod-name", "does not select"),
        ("Service", "/spec/ports/0", "targetPort", "does not lead to the peers' TLS port"),
        ("NetworkPolicy", "/spec/ingress/0", "from", "blocks connections"),
        ("NetworkPolicy", "/spec/ingress/0", "ports", "blocks connections"),
    ] {
        let spoil = |plan: &mut NetworkPlan| {
            let object = plan.objects.shared.iter_mut().find(|it| it["kind"] == kind).expect(kind);
            object.pointer_mut(parent).expect(parent)[field] = "other".into();
        };
        check_spoilt_objects(spoil, message);
    }
}

#[test]
fn a_spoilt_configuration_file_is_seen() {
    for (key, value, message) in [
        ("networkId", Value::from("other"), "another identity"),
        ("name", "other".into(), "another identity"),
        ("bootstrap.addresses", Value::Array(Vec::new()), "contacts the wrong peers"),
    ] {
        let spoil = |plan: &mut NetworkPlan| {
            let file = &mut of_pool(plan, "ConfigMap")["data"]["peer.yaml"];
            let config: sorcha_config::ConfigFile =
                serde_saphyr::from_str(file.as_str().expect("text")).expect("YAML");
            *file = config.with(key, value).to_yaml().into();
        };
        check_spoilt_objects(spoil, message);
    }
    check_spoilt_processes(|plan| plan.peers[1].ordinal = 7, "it stands at place");
}
