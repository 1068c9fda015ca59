//! Labels the pods whose peer is ready, in a network with applications in its pods. Kubernetes knows only the
//! readiness of a whole pod, so the Services select by this label while an application is not ready
//! (`kubernetes/endpoints.rs`).

use crate::model::members::Members;
use crate::model::observed::ObservedPod;
use crate::model::step::Step;

/// Maximum number of pods that one reconcile labels; later reconciles handle the rest (a guess).
const PODS_MAX: usize = 64;

pub(crate) fn decide(members: &Members<'_>) -> Vec<Step> {
    let pods = || members.all.iter().filter_map(|member| member.pod);
    if pods().all(|pod| pod.application.is_none()) {
        return Vec::new();
    }
    let outdated = pods().filter(|pod| pod.has_ready_label != is_serving(pod)).take(PODS_MAX);
    outdated.map(|pod| Step::LabelPod { pod: pod.name.clone(), is_peer_ready: is_serving(pod) }).collect()
}

fn is_serving(pod: &ObservedPod) -> bool {
    // The status of a pod that is unready already does not change when its node fails.
    let is_lost = pod.unready_application().is_some() && matches!(pod.peer, Some(Err(_)));
    pod.is_ready && !pod.is_terminating && !is_lost
}
