//! Builds the StatefulSet of a pool. Pods start in parallel, and only the operator replaces them (OnDelete),
//! one at a time in the whole network.

use serde_json::{Value, json};
use sorcha_crds::Pool;

use super::{Sizes, pool_metadata};
use crate::model::common_metadata::CommonMetadata;
use crate::model::network::Validated;
use crate::model::observed::{ObservedNetwork, RenderedPool};
use crate::names::{self, ANNOTATION_RENDERED, ANNOTATION_STOPPED};

pub(super) fn build(
    network: &Validated,
    observed: &ObservedNetwork,
    pool: &Pool,
    rendered: &RenderedPool,
    sizes: &Sizes,
) -> Value {
    let mut metadata = pool_metadata(&names::pool(&network.name, &pool.name), network, observed, pool);
    let kept = serde_json::to_string(rendered).expect("what was rendered is JSON");
    metadata["annotations"] = json!({ANNOTATION_RENDERED: kept});
    let stopped = sizes.stopped.get(&pool.name);
    if let Some(count) = stopped {
        metadata["annotations"][ANNOTATION_STOPPED] = count.to_string().into();
    }
    let retention = |keep| if keep { "Retain" } else { "Delete" };
    let retain = &pool.storage.retain;
    // Scaling down always retains volumes while the network is scaled to 0 or stopped peers have not
    // returned: they may hold the only copy of a transaction.
    let keep_scaled = retain.on_scale_down || stopped.is_some() || network.peers() == 0;
    let mut spec = immutable(network, pool);
    spec["replicas"] = sizes.replicas.get(&pool.name).copied().unwrap_or(pool.peers()).into();
    spec["updateStrategy"] = json!({"type": "OnDelete"});
    spec["persistentVolumeClaimRetentionPolicy"] =
        json!({"whenDeleted": retention(retain.on_delete), "whenScaled": retention(keep_scaled)});
    spec["template"] = rendered.template.clone();
    json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec})
}

pub(crate) fn immutable(network: &Validated, pool: &Pool) -> Value {
    let labels = names::pool_selector(&network.name, &pool.name);
    let mut claim = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": pool.storage.size}},
    });
    if let Some(class) = &pool.storage.class_name {
        claim["storageClassName"] = class.as_str().into();
    }
    let template = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "state", "labels": labels},
        "spec": claim,
    });
    json!({
        "selector": {"matchLabels": labels},
        "serviceName": names::pool(&network.name, &pool.name),
        "podManagementPolicy": "Parallel",
        "volumeClaimTemplates": [CommonMetadata::of(network).add_to(template)],
    })
}
