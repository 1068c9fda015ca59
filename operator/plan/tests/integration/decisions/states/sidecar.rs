//! The peer and the application in its pod are judged apart.

use serde_json::Value;
use sorcha_operator_plan::names::LABEL_PEER_READY;
use sorcha_operator_plan::observed::{FaultyContainer, ObservedApplication, ObservedPod};

use super::{State, failure, outdated, silent, terminating, three_peers};

fn working(pod: &mut ObservedPod) {
    pod.application = Some(ObservedApplication { is_ready: true, ..ObservedApplication::default() });
    pod.has_ready_label = true;
}

fn unready(pod: &mut ObservedPod) {
    pod.application = Some(ObservedApplication::default());
    pod.culprit = Some(FaultyContainer { name: "shop".into(), is_out_of_memory: false });
}

fn crashing(pod: &mut ObservedPod) {
    unready(pod);
    pod.application.get_or_insert_default().trouble =
        Some(failure("CrashLoopBackOff", "container shop exits"));
}

fn three_shops() -> State {
    three_peers().pool(|pool| pool.pods.values_mut().for_each(working))
}

fn spec_of(state: &State, kind: &str) -> Value {
    state.plan().objects.shared.iter().find(|object| object["kind"] == kind).expect(kind)["spec"].clone()
}

#[test]
fn a_rollout_continues_only_after_the_new_application_has_stayed_ready() {
    let state = three_shops().pod(0, outdated).pod(1, outdated);
    assert_eq!([9_999, 10_000].map(|ms| state.after(ms).steps()), ["", "replace 1"]);
    let restarted = state.pod(2, |pod| pod.application.get_or_insert_default().has_restarted = true);
    assert_eq!([119_999, 120_000].map(|ms| restarted.after(ms).steps()), ["", "replace 1"]);
    for broken in [state.pod(2, crashing), state.pod(2, unready).after(300_001)] {
        assert_eq!(broken.steps(), "");
        broken.shows("Degraded", "RolloutStopped");
    }
}

#[test]
fn pods_whose_application_fails_are_replaced_first_and_one_at_a_time() {
    let state = three_shops().pod(0, outdated).pod(1, outdated).pod(0, crashing);
    assert_eq!(state.steps(), "replace 0");
    assert_eq!(state.pod(1, crashing).pod(2, crashing).steps(), "replace 1");
    assert_eq!(state.peer(2, |peer| peer.is_caught_up = false).steps(), "");
}

#[test]
fn the_status_names_the_container_that_fails() {
    let state = three_shops().pod(1, crashing);
    assert_eq!(state.status().peers_ready, 3);
    state.shows("Ready", "False ApplicationNotReady");
    state.shows("Degraded", "kubectl logs net-peers-1 -c shop --previous");
    let starved = state.pod(1, |pod| pod.culprit.get_or_insert_default().is_out_of_memory = true);
    starved.shows("Degraded", "Raise resources.limits.memory of container shop");
    three_shops().pod(1, unready).degrades_after(120_000, "the drain of a node may wait");
    three_shops().pod(1, unready).degrades_after(120_000, "kubectl describe pod net-peers-1");
}

#[test]
fn services_select_ready_peers_only_while_an_application_is_unready() {
    assert_eq!(spec_of(&three_shops(), "Service"), spec_of(&three_peers(), "Service"));
    let state = three_shops().pod(1, unready);
    let service = spec_of(&state, "Service");
    assert!(service["publishNotReadyAddresses"] == true && service["selector"][LABEL_PEER_READY] == "true");
    assert_eq!(spec_of(&state, "PodDisruptionBudget")["unhealthyPodEvictionPolicy"], "IfHealthyBudget");
    assert_eq!(state.pod(0, terminating).pod(1, silent).steps(), "label 0 false, label 1 false");
    assert_eq!(state.paused().pod(2, |pod| pod.has_ready_label = false).steps(), "label 2 true");
}
