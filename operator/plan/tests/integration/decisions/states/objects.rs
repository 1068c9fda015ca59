//! Which objects are planned, kept or pruned, and when the directory for applications is written.

use sorcha_operator_plan::applications::{ApplicationRootSecret, serving_pools};
use sorcha_operator_plan::names;
use sorcha_operator_plan::observed::RootSecret;

use super::{DAY_MS, NOW_MS, State, outdated, terminating, three_peers, unstarted};

const APPLICATION: &str = "applications: [{name: shop, serviceAccount: {name: web}}]";

#[test]
fn roots_are_kept_and_other_unwanted_objects_are_pruned() {
    let state = three_peers();
    for (kind, name, steps) in [
        ("Secret", "net-ca", ""),
        ("Secret", "net-applications-root", ""),
        ("Secret", "net-other", "prune net-other"),
        ("ConfigMap", "net-applications", "prune net-applications"),
        ("Service", "net-peers-0", "prune 0"),
        ("PodMonitor", "net", "prune net"),
        ("StatefulSet", "net-other", ""),
    ] {
        assert_eq!(state.owning(kind, name).steps(), steps, "{kind} {name}");
    }
    let rootless = state.with(|it| it.authority.root = RootSecret::Absent);
    assert_eq!(rootless.owning("ConfigMap", "net-other").steps(), "prune net-other");
    assert_eq!(names::keep_annotations()["kustomize.toolkit.fluxcd.io/prune"], "disabled");
}

#[test]
fn a_removed_pool_keeps_its_objects_while_it_has_pods() {
    let mut state = State::at_rest("pools: [{name: more, replicas: 1}]").spec("replicas: 3");
    state = state.owning("Secret", "net-more-tls").owning("Service", "net-other");
    assert_eq!(state.steps(), "drain net-more-0, prune net-other");
    state.observed.pools.get_mut("more").expect("it runs").uid = None;
    assert_eq!(state.steps(), "drain net-more-0, prune net-other");
}

#[test]
fn a_pod_monitor_needs_both_the_kind_and_the_manifest() {
    let is_planned = |state: &State| state.plan().objects.shared.iter().any(|it| it["kind"] == "PodMonitor");
    let state = three_peers().with(|it| it.has_pod_monitors = true);
    assert!(is_planned(&state.spec("monitoring: {podMonitor: true}")));
    assert!(!is_planned(&state.spec("monitoring: {podMonitor: false}")));
}

#[test]
fn a_volume_grows_until_it_has_the_requested_capacity() {
    let state = three_peers().claim(1, |it| it.capacity = Some("1023Mi".into()));
    state.shows("Progressing", "Volumes grow to 1Gi: state-net-peers-1.");
    state.claim(1, |it| it.is_terminating = true).shows("Progressing", "Settled");
}

#[test]
fn the_template_is_rendered_again_for_the_first_register_but_not_for_assigned_ids_while_pods_run() {
    let state = three_peers();
    let template = |state: &State| state.plan().objects.pools[0].stateful_set["spec"]["template"].clone();
    assert_ne!(template(&state.spec("registers: [{name: a, members: [net-*]}]")), template(&state));
    assert_eq!(template(&state.with(|it| it.assigns_ids = true)), template(&state));
}

#[test]
fn a_directory_is_needed_while_an_older_pod_may_mount_it() {
    let is_serving = |state: &State| !serving_pools(&state.network, &state.observed).is_empty();
    let state = three_peers();
    assert!(!is_serving(&state.pod(0, outdated).owning("Secret", "net-ca")));
    let state = state.owning("Secret", "net-peers-api");
    assert!(!is_serving(&state));
    assert!(is_serving(&state.pod(0, outdated)));
    assert!(is_serving(&state.pool(|it| it.is_settled = false)));
    assert!(state.spec(APPLICATION).paused().plan().applications.root.is_none());
}

#[test]
fn a_directory_is_written_when_it_is_due_and_only_running_pods_are_refreshed() {
    let mut state = State::at_rest(APPLICATION);
    let directory = state.observed.applications.directories.get_mut("peers").expect("it is written");
    directory.digest = "next".into();
    directory.certificate.as_mut().expect("it is issued").not_after_unix_ms = NOW_MS + 120 * DAY_MS;
    assert_eq!(state.pod(0, terminating).pod(1, unstarted).steps(), "refresh 2");
    assert_eq!([0, 1].map(|ms| state.after(ms).plan().applications.writes.len()), [0, 1]);
    state.observed.applications.directories.get_mut("peers").expect("it is written").is_complete = false;
    assert_eq!(state.plan().applications.writes.len(), 1);
}

#[test]
fn an_expiring_root_for_applications_is_reported() {
    let state = State::at_rest(APPLICATION);
    let root =
        ApplicationRootSecret::Usable { bundle: "root".into(), not_after_unix_ms: NOW_MS + 90 * DAY_MS };
    state.with(|it| it.applications.root = root).degrades_after(0, "expires within 90 days");
    three_peers().spec(APPLICATION).shows("Degraded", "AsWanted");
}

#[test]
fn both_roots_outlive_the_network_if_the_manifest_retains_them() {
    let mut state = State::at_rest(APPLICATION);
    for retain in [false, true] {
        state.network.spec.tls.retain_authority = retain;
        let plan = state.plan();
        let roots = [plan.authority, plan.applications.root.expect("it is planned")];
        assert_eq!(roots.map(|it| it.is_deleted_with_network), [!retain; 2]);
    }
}

#[test]
fn a_pool_gets_the_seeds_of_new_and_leaving_pools_and_keeps_its_pods() {
    let plan_pool =
        |state: &State| state.plan().objects.pools.into_iter().find(|pool| pool.pool == "a").expect("pool a");
    let before = State::at_rest("replicas: 0\npools: [{name: a, replicas: 2}, {name: old, replicas: 1}]");
    let after =
        plan_pool(&before.spec("replicas: 0\npools: [{name: a, replicas: 2}, {name: b, replicas: 5}]"));
    assert_eq!(
        after.referenced[0]["data"]["partners"],
        "sorcha.local net-b-0.net-b.here.svc:7450 net-b-1.net-b.here.svc:7450 net-b-2.net-b.here.svc:7450 \
         net-old-0.net-old.here.svc:7450\n"
    );
    assert_eq!(after.stateful_set, plan_pool(&before).stateful_set);
}

#[test]
fn only_a_lone_peer_is_told_that_its_seeds_are_vacant() {
    let state = State::at_rest("replicas: 1");
    let list_vacant = |spec: &str| {
        let pools = state.spec(spec).plan().objects.pools;
        let files = pools.iter().flat_map(|pool| &pool.referenced).map(|object| &object["data"]["vacant"]);
        files.filter_map(serde_json::Value::as_str).collect::<String>()
    };
    assert_eq!(
        list_vacant("replicas: 1"),
        "net-peers-1.net-peers.here.svc:7450\nnet-peers-2.net-peers.here.svc:7450\n"
    );
    assert_eq!(list_vacant("replicas: 0\npools: [{name: a, replicas: 1}]").lines().count(), 5);
    for spec in [
        "replicas: 2",
        "replicas: 1\npools: [{name: a, replicas: 1}]",
        "replicas: 1\nbootstrap: {addresses: ['office.example:7450']}",
    ] {
        assert_eq!(list_vacant(spec), "", "{spec}");
    }
}
