//! Checks the peers' configuration file (`peer.yaml`) in a planned ConfigMap by parsing it as a peer would.
//! `check_network` calls this for the ConfigMap of each pool.

use serde_json::Value;
use sorcha_config::ConfigFile;
use sorcha_crds::Delivery;

use super::Inconsistency;
use super::json::{name, text};
use crate::model::network::Validated;
use crate::plan::NetworkPlan;

pub(super) fn check(config_map: &Value, plan: &NetworkPlan, network: &Validated) -> Vec<Inconsistency> {
    let broken = |message: &str| Inconsistency::new(name(config_map), message);
    let file = config_map["data"]["peer.yaml"].as_str().unwrap_or_default();
    let Ok(config) = serde_saphyr::from_str::<ConfigFile>(file) else {
        return vec![broken("its peer.yaml cannot be read back.")];
    };
    let mut found = Vec::new();
    let mut require = |holds: bool, message: &str| found.extend((!holds).then(|| broken(message)));
    let identity = config.text("networkId") == Some(&network.network_id)
        && config.text("trustDomain") == Some(&network.spec.tls.trust_domain)
        && config.get("name").is_none();
    require(identity, "its peer.yaml gives peers another identity.");
    let delivery = if config.get("tls.enrolment").is_some() { Delivery::Enrol } else { Delivery::Secret };
    let is_asked = network.spec.tls.delivery.is_none_or(|asked| asked == delivery);
    require(is_asked, "its peer.yaml gets certificates in another way.");
    // Add the name that each pod gets from its environment.
    let set = text(config_map, "/metadata/name");
    if let Err(problems) = config.clone().with("name", format!("{set}-0")).check() {
        require(false, &format!("peers would not start with its peer.yaml: {problems}"));
    }
    // Bootstrap addresses may name only peers of the default pool and of this pool, or come from the
    // manifest, so that adding or removing other pools does not change the file.
    let own = [format!("{}-peers", plan.network), set.to_owned()]
        .map(|set| format!(".{set}.{}.svc:7450", plan.namespace));
    let given = &network.spec.bootstrap.addresses;
    let addresses = config.texts("bootstrap.addresses");
    let known = addresses
        .iter()
        .all(|address| own.iter().any(|end| address.ends_with(end)) || given.contains(address));
    let complete = given.iter().all(|address| addresses.contains(address))
        && own.iter().all(|end| addresses.iter().any(|address| address.ends_with(end)));
    require(known && complete, "its peer.yaml contacts the wrong peers first.");
    found
}
