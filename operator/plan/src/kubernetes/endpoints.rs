//! Keeps a ready peer in its Services while the application in its pod is not ready.

use serde_json::Value;

use crate::model::observed::ObservedPool;
use crate::names::LABEL_PEER_READY;

/// While an application in these pools is not ready, makes a Service select by the operator's label, and
/// ignore the readiness of pods. At all other times Kubernetes chooses the endpoints, which also works while
/// the operator is down.
pub(super) fn keep_ready_peers<'a>(spec: &mut Value, pools: impl IntoIterator<Item = &'a ObservedPool>) {
    let mut pods = pools.into_iter().flat_map(|pool| pool.pods.values());
    if pods.any(|pod| pod.has_ready_label && pod.unready_application().is_some()) {
        spec["selector"][LABEL_PEER_READY] = "true".into();
        spec["publishNotReadyAddresses"] = true.into();
    }
}
