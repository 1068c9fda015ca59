//! A network that runs with a refused value keeps its pods, gets certificates, and can still withdraw access.

use serde_json::Value;
use sorcha_operator_plan::check::check_network;
use sorcha_operator_plan::{ObservedNetwork, hold, validate, validate_stored};

use super::{DAY_MS, State, three_peers};
use crate::decisions::manifest;

const APPLICATION: &str = "podTemplate: {spec: {containers: [{name: app, image: app, \
                           ports: [{containerPort: 8080}, {containerPort: 53, protocol: UDP}]}]}}";

impl State {
    /// As the controller reads a manifest from the API server.
    fn stored(&self, spec: &str) -> Self {
        let network = validate_stored(&manifest(spec)).expect(spec);
        let network = Box::new(hold::review(network, &self.observed).expect(spec));
        Self { network, observed: self.observed.clone() }
    }

    fn objects(&self) -> Vec<Value> {
        let plan = self.plan();
        assert_eq!(check_network(&plan, &self.network), []);
        plan.objects.to_json()
    }

    /// The ports that the NetworkPolicy opens besides those of the peer.
    fn further_ports(&self) -> Vec<i64> {
        let objects = self.objects();
        let policy = objects.iter().find(|object| object["kind"] == "NetworkPolicy").expect("it is planned");
        let ports = policy["spec"]["ingress"][2]["ports"].as_array().into_iter().flatten();
        ports.filter_map(|port| port["port"].as_i64()).collect()
    }
}

#[test]
fn a_refused_value_creates_no_network_and_holds_one_that_runs() {
    let running = three_peers();
    for (value, cure) in [
        ("retention: {age: '60'}", "60d"),
        ("retention: {age: 6m}", "6mo"),
        ("hold: [all]\npools: [{name: full}]", "'*'"),
        ("revoked: [{peer: 192.0.2.7}]", "spec.revoked[0].peer"),
        ("revoked: [{peer: peers-4}]", "did you mean net-peers-4?"),
        ("bans: [net-peres-0]", "did you mean net-peers-0?"),
        ("registers: [{name: a, members: [net-peers-0, berlin.]}]", "no peer can have the name 'berlin.'"),
        ("registers: [{name: b, members: ['net-*', peers-0]}]", "such as net-peers-0"),
        (
            "registers: [{name: wages, members: ['*']}]\napplications: [{name: a, tokenSecret: a, write: [wages]}]",
            "write sorcha.local/wages",
        ),
        (
            "backup: {to: s3://a, credentialsSecret: b, keySecret: c, restore: {from: s3://a/}}",
            "remove spec.backup.to",
        ),
        ("backup: {claimName: copies}", "spec.backup.unencrypted"),
        (
            "podTemplate: {spec: {containers: [{name: app, image: app, volumeMounts: [{name: state, mountPath: /data}]}]}}",
            "spec.podTemplate.spec.containers[0].volumeMounts[0]",
        ),
        (
            "podTemplate: {spec: {initContainers: [{name: a, image: a, volumeMounts: [{name: state, subPath: ./, mountPath: /a}]}]}}",
            "subPath: app",
        ),
    ] {
        let spec = format!("replicas: 1\nimage: sorcha-peer:2\n{value}");
        assert!(validate(&manifest(&spec)).expect_err(value).to_string().contains(cure), "{value}");
        let new = validate_stored(&manifest(&spec)).expect(value);
        assert!(hold::review(new, &ObservedNetwork::default()).is_err(), "{value}");

        let held = running.stored(&spec);
        assert!(held.objects().iter().all(|object| object["kind"] == "ConfigMap"), "{value}");
        assert!(!held.steps().contains("drain") && !held.steps().contains("replace"), "{value}");
        held.shows("Ready", "False InvalidManifest");
        held.shows("Progressing", "False InvalidManifest");
        held.shows("Stalled", "True InvalidManifest");
        held.shows("Degraded", cure);
    }
}

#[test]
fn a_ban_or_revocation_is_refused_only_if_its_name_is_probably_mistaken() {
    const PARTNER: &str =
        "partners: [{trustDomain: b.test, roots: ['-----BEGIN CERTIFICATE-----'], shareOpenRegisters: true}]";
    let refusal = |name: &str, more: &str| {
        let spec = format!("replicas: 3\npools: [{{name: edge}}]\nrevoked: [{{peer: '{name}'}}]\n{more}");
        validate(&manifest(&spec)).err().map_or_default(|invalid| invalid.to_string())
    };
    for name in ["net-peers-1", "net-edge-0", "backup.operator", "spiffe://sorcha.local/net/peers-4"] {
        assert_eq!(refusal(name, "") + &refusal(name, PARTNER), "", "{name}");
    }
    for scaled_away_removed_or_joined in ["net-peers-9", "net-archive-0", "laptop", "shop-7"] {
        let name = scaled_away_removed_or_joined;
        assert_eq!(refusal(name, ""), "", "{name}");
        assert!(refusal(name, PARTNER).contains(&format!("spiffe://b.test/net/{name}")), "{name}");
    }
    for name in ["4", "peer-4", "net-4", "nte-peers-4", "net-peers-04"] {
        assert!(refusal(name, "").contains("did you mean net-peers-4?"), "{name}");
    }
}

#[test]
fn a_right_may_name_the_short_name_of_a_private_register_that_is_listed_as_open() {
    let spec = "registers: [{name: wages, members: ['*']}]\nopenRegisters: [wages]\n\
                applications: [{name: a, tokenSecret: a, write: [wages]}]";
    assert_eq!(validate(&manifest(spec)).err(), None);
}

#[test]
fn a_held_network_gets_bans_and_revocations_and_keeps_its_configuration() {
    let running = three_peers();
    let held = running.stored("retention: {age: '60'}\nbans: [laptop]\nrevoked: [{peer: till}]");
    let files = |state: &State| {
        let mut objects = state.objects().into_iter();
        objects.find(|object| object["data"]["peer.yaml"].is_string()).expect("it is planned")["data"].take()
    };
    assert_eq!(files(&held)["peer.yaml"], files(&running)["peer.yaml"]);
    assert_eq!(
        files(&held)["denied"],
        "ban spiffe://sorcha.local/net/laptop\nrevoke spiffe://sorcha.local/net/till\n"
    );
    assert_eq!(held.steps(), "reload 0, reload 1, reload 2");
}

#[test]
fn a_held_network_renews_its_certificates_and_its_authority() {
    let held =
        State::at_rest("tls: {delivery: secret}").stored("tls: {delivery: secret}\nretention: {age: '60'}");
    assert_eq!(held.after(25 * DAY_MS).plan().certificates[0].issue.len(), 3);
    let mut asked = held;
    asked.network.rotate_authority = "now".into();
    assert!(asked.plan().authority.rotation.is_some());
}

#[test]
fn a_held_network_leaves_no_peer_drained() {
    assert_eq!(three_peers().draining(2).stored("retention: {age: '60'}").steps(), "resume 2");
}

#[test]
fn a_backup_without_a_key_keeps_its_writer_and_gets_certificates() {
    let running = three_peers().owning("Secret", "net-backup-identity");
    let plan = running.stored("backup: {claimName: copies}").plan().backup;
    assert!(!plan.remove && plan.deployment.is_none() && plan.issue.is_some(), "{plan:?}");
    assert!(
        running.stored("backup: {claimName: copies, unencrypted: true}").plan().backup.deployment.is_some()
    );
}

#[test]
fn the_ports_of_an_application_are_open_only_if_the_manifest_says_so() {
    let running = State::at_rest(APPLICATION);
    for (rules, open, is_warned) in [
        ("", &[][..], true),
        ("openPorts: [8080]", &[8080][..], true),
        ("openContainerPorts: false", &[][..], false),
        ("openContainerPorts: true", &[53, 8080][..], false),
    ] {
        let state = running.stored(&format!("{APPLICATION}\nnetworkPolicy: {{{rules}}}"));
        assert_eq!(state.further_ports(), open, "{rules}");
        assert_eq!(state.status().condition("Warnings").is_some(), is_warned, "{rules}");
    }
}

#[test]
fn ports_that_an_earlier_operator_has_opened_stay_open_until_the_manifest_decides() {
    let upgrade = |state: State| {
        state.pool(|pool| pool.rendered.as_mut().expect("it was applied").closes_container_ports = false)
    };
    let upgraded = upgrade(State::at_rest(APPLICATION));
    let held = upgraded.stored(APPLICATION);
    assert!(held.objects().iter().all(|object| object["kind"] == "ConfigMap") && held.steps().is_empty());
    held.shows("Degraded", "has opened 53/UDP, 8080/TCP of your containers");
    for rules in ["openContainerPorts: true", "openContainerPorts: false", "enabled: false"] {
        let decided = upgraded.stored(&format!("{APPLICATION}\nnetworkPolicy: {{{rules}}}"));
        decided.shows("Degraded", "False AsWanted");
        assert!(!decided.steps().contains("replace"), "{rules}");
    }
    assert!(!upgrade(three_peers()).stored(APPLICATION).network.is_held(), "these ports were never open");
}
