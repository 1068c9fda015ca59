//! Decides how the peers of a network get their certificates: mounted from a Secret that the operator fills
//! (`Delivery::Secret`), or requested from the operator by each peer for a key of its own
//! (`Delivery::Enrol`).

use serde_json::Value;
use sorcha_crds::Delivery;

use crate::model::network::Validated;
use crate::model::observed::ObservedNetwork;
use crate::names;

/// The delivery that the manifest names, else the one that the StatefulSets or pods already use, else this
/// operator's default. So it does not change with a new version or setting of the operator, or when a
/// StatefulSet is deleted.
pub fn of(network: &Validated, observed: &ObservedNetwork) -> Delivery {
    // The default pool is asked first: other pools may have had no peers while the delivery changed.
    let of_rendered = || {
        observed.pools_with_removed(network).find_map(|(name, _)| {
            let rendered = observed.pools.get(name)?.rendered.as_ref()?;
            Some(of_template(network, name, &rendered.template))
        })
    };
    let of_newest_pod = || {
        observed.pods().filter(|pod| pod.delivery.is_some()).max_by_key(|pod| pod.created_unix_ms)?.delivery
    };
    // The pools' Secrets hold certificates only if delivery is by Secret.
    let has_secrets = !observed.authority.certificates.is_empty();
    let can_enrol = !observed.enrolment_server.is_empty();
    let default = if has_secrets || !can_enrol { Delivery::Secret } else { Delivery::Enrol };
    network.spec.tls.delivery.or_else(of_rendered).or_else(of_newest_pod).unwrap_or(default)
}

/// The delivery of a pod template, by whether it mounts the pool's Secret.
pub(crate) fn of_template(network: &Validated, pool: &str, template: &Value) -> Delivery {
    let secret = names::tls_secret(&network.name, pool);
    let mut volumes = template["spec"]["volumes"].as_array().into_iter().flatten();
    let is_mounted = volumes.any(|volume| volume["secret"]["secretName"] == secret);
    if is_mounted { Delivery::Secret } else { Delivery::Enrol }
}
