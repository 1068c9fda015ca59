//! Decides whether the pod template and configuration file of a pool are rendered again or reused.
//!
//! The last rendered pair is stored in an annotation of the pool's StatefulSet, with a digest of the manifest
//! fields that it depends on. It is reused while that digest stays the same, so that a new version of the
//! operator replaces no pod.

use serde_json::{Value, json};
use sorcha_crds::{Pool, SorchaPeerNetworkSpec};

use super::{config_map, merge, pod_template};
use crate::model::delivery;
use crate::model::exposure::gateway_networks;
use crate::model::network::{Validated, pools};
use crate::model::observed::{ObservedNetwork, RenderedPool};
use crate::{applications, sha256};

/// Paths of the fields of the spec that the template or file of every pool depends on. A test checks that
/// none is missing.
const OF_SPEC: &[&str] = &[
    "/image",
    "/commonLabels",
    "/commonAnnotations",
    "/openRegisters",
    "/onlyListedRegisters",
    "/site",
    "/bootstrap",
    "/discovery",
    "/retention",
    "/links",
    "/proxy",
    "/limits",
    "/tls/trustDomain",
    "/tls/delivery",
    "/log",
    "/traces",
    "/shutdown/deadline",
];

/// Length of the configuration hash in a pod's annotation, in hex characters: 64 bits, enough to tell two
/// files apart.
const HASH_CHARACTERS: usize = 16;

/// Returns the last template and file if their inputs are the same, and renders new ones otherwise.
pub(super) fn reuse_or_render(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> RenderedPool {
    let inputs = inputs(network, observed, pool);
    let before = observed.pools.get(&pool.name).and_then(|pool| pool.rendered.as_ref());
    let is_current = |before: &&RenderedPool| {
        let delivery = delivery::of_template(network, &pool.name, &before.template);
        // The first entry of `spec.registers` adds the setting `declaredBy`. The setting stays when the last
        // entry is removed, so that the removal replaces no pod.
        let lacks_setting = !network.spec.registers.is_empty() && !before.config.contains("declaredBy:");
        // The same holds for the first application of a pool, which adds a port and a volume.
        let lacks_port =
            applications::has_port(&network.spec, &pool.name) && !applications::is_served_by(before);
        before.inputs == inputs
            && !lacks_setting
            && !lacks_port
            && !is_refused(observed, pool, before)
            && delivery == delivery::of(network, observed)
    };
    let closes_container_ports =
        pool.pod_template.iter().any(|template| merge::container_ports(&template.0).next().is_some());
    if let Some(current) = before.filter(is_current) {
        return RenderedPool { closes_container_ports, ..current.clone() };
    }
    let default = default_image(observed, &pool.name);
    let image = network.spec.image.as_ref().unwrap_or(&default);
    let config = config_map::config(network, observed, pool).to_yaml();
    // The pod template carries a hash of the file, so that a changed file replaces the pods.
    let hash = &sha256(&config)[..HASH_CHARACTERS];
    let template = pod_template::build(network, observed, pool, image, hash);
    let image_default = network.spec.image.is_none().then_some(default);
    RenderedPool { inputs, image_default, template, config, closes_container_ports }
}

/// The image of a pool whose manifest names none.
pub(crate) fn default_image(observed: &ObservedNetwork, pool: &str) -> String {
    let pinned = match observed.pools.get(pool).and_then(|pool| pool.rendered.as_ref()) {
        Some(before) => before.image_default.clone(),
        // Without a StatefulSet, the pods that are left keep their image.
        None => newest_image(observed, pool),
    };
    pinned.unwrap_or_else(|| observed.image_default.clone())
}

/// Whether the cluster refuses the pods of a template, because it names user or group ids that the cluster
/// assigns.
fn is_refused(observed: &ObservedNetwork, pool: &Pool, before: &RenderedPool) -> bool {
    let has_pods = observed.pools.get(&pool.name).is_some_and(|pool| !pool.pods.is_empty());
    let context = &before.template["spec"]["securityContext"];
    observed.assigns_ids && !has_pods && ["runAsUser", "fsGroup"].iter().any(|id| !context[*id].is_null())
}

/// The image of the pool's newest working pod; ready pods are preferred. `has_served` alone is not enough: it
/// is also true for a container that crashes repeatedly.
fn newest_image(observed: &ObservedNetwork, pool: &str) -> Option<String> {
    let pods = observed.pools.get(pool)?.pods.values().filter(|pod| pod.image.is_some());
    pods.filter(|pod| pod.is_ready || (pod.has_served && pod.trouble.is_none()))
        .max_by_key(|pod| (pod.is_ready, pod.created_unix_ms))?
        .image
        .clone()
}

/// Digest of everything that template and file depend on. Default values are left out, so that a new field
/// with its default changes nothing.
fn inputs(network: &Validated, observed: &ObservedNetwork, pool: &Pool) -> String {
    let of_spec = |spec: &SorchaPeerNetworkSpec| {
        let spec = serde_json::to_value(spec).expect("a spec is made of maps, lists and scalars");
        let value = |path: &&str| ((*path).to_owned(), spec.pointer(path).cloned().unwrap_or_default());
        OF_SPEC.iter().map(value).collect::<Value>()
    };
    let of_pool = |pool: &Pool| {
        let Pool {
            name: _,
            replicas: _,
            resources,
            storage: _,
            placement,
            pod_template,
            expose,
            hold,
            retention: _,
        } = pool;
        let address = expose.as_ref().and_then(|expose| expose.address.as_ref());
        json!({
            "resources": resources, "placement": placement, "podTemplate": pod_template, "address": address, "hold": hold,
            "gateways": gateway_networks(pool), "privateAge": pool.private_age(),
        })
    };
    let default = SorchaPeerNetworkSpec::default();
    let mut spec = of_spec(&network.spec);
    let mut own = of_pool(pool);
    remove_defaults(&mut spec, &of_spec(&default));
    remove_defaults(&mut own, &of_pool(&pools(&default)[0]));
    sha256(json!([network.name, network.network_id, observed.namespace, pool.name, spec, own]).to_string())
}

/// Removes default values, and groups that contain only defaults.
pub(crate) fn remove_defaults(value: &mut Value, default: &Value) {
    let (Some(fields), Some(defaults)) = (value.as_object_mut(), default.as_object()) else { return };
    for (name, default) in defaults {
        if let Some(field) = fields.get_mut(name) {
            remove_defaults(field, default);
        }
    }
    fields.retain(|name, field| Some(&*field) != defaults.get(name) && *field != json!({}));
}
