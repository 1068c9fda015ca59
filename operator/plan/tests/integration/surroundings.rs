//! Tests of how a network's objects depend on the cluster.

use serde_json::{Value, json};
use sorcha_crds::{PodTemplate, QUICKSTART, ServiceType, SorchaPeerNetwork, TrafficPolicy, load};
use sorcha_operator_plan::check::check_network;
use sorcha_operator_plan::observed::{ObservedNetwork, ObservedPool, RenderedPool};
use sorcha_operator_plan::{plan, validate};

fn quickstart() -> SorchaPeerNetwork {
    load(QUICKSTART).expect("the example is right")
}

/// The objects of a network, planned after `change` is applied to an empty cluster.
fn objects(manifest: &SorchaPeerNetwork, change: impl FnOnce(&mut ObservedNetwork)) -> Vec<Value> {
    let network = validate(manifest).expect("the manifest is right");
    let mut seen = ObservedNetwork::empty(&network);
    change(&mut seen);
    let plan = plan(&network, &seen).expect("a cluster can hold it");
    assert_eq!(check_network(&plan, &network), []);
    plan.objects.to_json()
}

fn of_kind(objects: &[Value], kind: &str) -> Value {
    objects.iter().find(|object| object["kind"] == kind).expect("it is planned").clone()
}

fn pod(manifest: &SorchaPeerNetwork, change: impl FnOnce(&mut ObservedNetwork)) -> Value {
    of_kind(&objects(manifest, change), "StatefulSet")["spec"]["template"]["spec"].clone()
}

#[test]
fn pods_name_no_ids_where_the_cluster_gives_them() {
    let ids = |pod: &Value| {
        let context = &pod["securityContext"];
        ["runAsUser", "runAsGroup", "fsGroup"].map(|id| context[id].as_i64())
    };
    assert_eq!(ids(&pod(&quickstart(), |_| {})), [Some(65_532); 3]);
    let given = pod(&quickstart(), |seen| seen.assigns_ids = true);
    assert_eq!(ids(&given), [None; 3]);
    assert_eq!(given["securityContext"]["runAsNonRoot"], true);
    // A user who grants more than restricted-v2 may choose the ids.
    let mut chosen = quickstart();
    chosen.spec.pod_template = Some(PodTemplate(json!({"spec": {"securityContext": {"fsGroup": 7}}})));
    assert_eq!(ids(&pod(&chosen, |seen| seen.assigns_ids = true)), [None, None, Some(7)]);
}

#[test]
fn a_template_of_which_no_pod_can_be_made_is_rendered_anew() {
    let set = of_kind(&objects(&quickstart(), |_| {}), "StatefulSet");
    let kept = set["metadata"]["annotations"]["sorcha.org/rendered"].as_str().expect("it is kept");
    let rendered: RenderedPool = serde_json::from_str(kept).expect("it can be read back");
    let with_before = |assigns_ids: bool| {
        pod(&quickstart(), |seen| {
            seen.assigns_ids = assigns_ids;
            let pool = ObservedPool { replicas: 5, rendered: Some(rendered), ..ObservedPool::default() };
            seen.pools.insert("peers".to_owned(), pool);
        })
    };
    assert_eq!(with_before(true)["securityContext"]["runAsUser"], Value::Null);
}

#[test]
fn peers_run_on_nodes_for_which_their_image_is_made() {
    let arch = "kubernetes.io/arch";
    let on = |manifest: &SorchaPeerNetwork, architectures: &[&str]| {
        let architectures = architectures.iter().map(|it| (*it).to_owned()).collect();
        let pod = pod(manifest, |seen| seen.architectures = architectures);
        (pod["nodeSelector"][arch].clone(), pod["affinity"].clone())
    };
    assert_eq!(on(&quickstart(), &["amd64"]), (json!("amd64"), Value::Null));
    assert_eq!(on(&quickstart(), &[]), (Value::Null, Value::Null));
    let (selector, affinity) = on(&quickstart(), &["amd64", "arm64"]);
    let terms =
        &affinity["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"];
    assert_eq!(
        terms[0]["matchExpressions"][0],
        json!({"key": arch, "operator": "In", "values": ["amd64", "arm64"]})
    );
    assert_eq!(selector, Value::Null);
    let mut chosen = quickstart();
    chosen.spec.placement.node_selector = [(arch.to_owned(), "riscv64".to_owned())].into();
    for architectures in [&["amd64"][..], &["amd64", "arm64"]] {
        assert_eq!(on(&chosen, architectures), (json!("riscv64"), Value::Null), "the manifest is right");
    }
}

#[test]
fn the_manifest_opens_more_ports() {
    let ingress = |ports: Vec<i32>| {
        let mut manifest = quickstart();
        manifest.spec.network_policy.open_ports = ports;
        of_kind(&objects(&manifest, |_| {}), "NetworkPolicy")["spec"]["ingress"].clone()
    };
    let usual = ingress(Vec::new());
    assert_eq!(usual.as_array().map(Vec::len), Some(2));
    let other = ingress(vec![9000, 9001]);
    assert_eq!(
        other[2],
        json!({"ports": [{"port": 9000, "protocol": "TCP"}, {"port": 9001, "protocol": "TCP"}]})
    );
    assert_eq!(other[1], usual[1]);
    let ambient = ingress(vec![15_008]);
    assert_eq!(ambient[2]["ports"][0]["port"], 15_008);
    for cidr in ["169.254.7.127/32", "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"] {
        let probes = json!({"ipBlock": {"cidr": cidr}});
        assert!(ambient[1]["from"].as_array().is_some_and(|from| from.contains(&probes)), "{ambient}");
    }
}

#[test]
fn services_follow_the_external_traffic_policy_of_the_manifest() {
    let mut manifest = quickstart();
    let expose = |manifest: &mut SorchaPeerNetwork, policy, address: Option<&str>| {
        manifest.spec.expose = Some(sorcha_crds::Expose {
            service_type: ServiceType::LoadBalancer,
            address: address.map(str::to_owned),
            external_traffic_policy: policy,
            ..Default::default()
        });
    };
    let policies = |manifest: &SorchaPeerNetwork| {
        let services =
            objects(manifest, |_| {}).into_iter().filter(|it| it["spec"]["type"] == "LoadBalancer");
        services.map(|service| service["spec"]["externalTrafficPolicy"].clone()).collect::<Vec<_>>()
    };
    expose(&mut manifest, None, None);
    assert_eq!(policies(&manifest), [Value::Null], "the cluster decides, as before");
    expose(&mut manifest, Some(TrafficPolicy::Local), None);
    assert_eq!(policies(&manifest), ["Local"]);
    expose(&mut manifest, Some(TrafficPolicy::Cluster), Some("peer-{ordinal}.ledger.example:7450"));
    assert_eq!(policies(&manifest), ["Cluster"; 5]);
    manifest.spec.expose.as_mut().expect("it is there").service_type = ServiceType::ClusterIP;
    let wrong = validate(&manifest).expect_err("it has no effect").to_string();
    assert!(wrong.contains("spec.expose.externalTrafficPolicy: has no effect for type ClusterIP"), "{wrong}");
}

#[test]
fn peers_behind_a_gateway_know_its_networks_and_a_ban_by_address_gets_a_warning() {
    let mut manifest = quickstart();
    manifest.spec.bans = vec!["mallory".to_owned(), "192.0.2.7".to_owned()];
    manifest.spec.expose = Some(sorcha_crds::Expose {
        address: Some("peer-{ordinal}.ledger.example:443".to_owned()),
        gateway: Some(sorcha_crds::Gateway {
            name: "edge".to_owned(),
            source_ranges: vec!["10.244.0.0/16".to_owned()],
            ..Default::default()
        }),
        ..Default::default()
    });
    let planned = objects(&manifest, |_| {});
    assert_eq!(planned.iter().filter(|it| it["kind"] == "TLSRoute").count(), 5);
    let file = planned.iter().find_map(|it| it["data"]["peer.yaml"].as_str()).expect("it is planned");
    assert!(file.contains("gateways:") && file.contains("10.244.0.0/16"), "{file}");
    let warnings = sorcha_operator_plan::warnings::find(&validate(&manifest).expect("it is valid"));
    assert_eq!(warnings.iter().map(|it| it.path.as_str()).collect::<Vec<_>>(), ["spec.bans[1]"]);
}
