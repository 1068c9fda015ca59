//! Disrupts pods and the control plane under continuous load. No acknowledged transaction may be lost, and
//! some peer must always accept submissions.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, OPERATOR_NAMESPACE, Traffic, check, kill_peer};
use sorcha_e2e::wait;
use sorcha_e2e::{figure, require};

/// Peers of each network.
const PEERS: u32 = 3;

/// Timeout for each step.
const DONE_MAX: Duration = Duration::from_secs(240);

/// Runs `disturb` on a network under load, then checks that nothing was lost and that some peer always
/// accepted.
fn under_traffic(
    cluster: &'static Cluster,
    name: &str,
    disturb: impl FnOnce(&ClusterNetwork) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, name, PEERS)?;
    let peers = network.peers(PEERS);
    let traffic = Traffic::start(&network, &peers)?;
    let warm = wait::until("traffic flows", DONE_MAX, || (traffic.count() > 10).then_some(()));
    let done = warm.and_then(|()| disturb(&network));
    // Traffic must also flow after the disruption.
    std::thread::sleep(Duration::from_secs(2));
    let report = traffic.stop();
    figure(&report.to_string())?;
    done.with_context(|| network.story())?;
    network.await_held(&peers, &report.ids).with_context(|| network.story())?;
    figure(&format!("0 of {} acknowledged lost at {PEERS} peers", report.ids.len()))?;
    check(report.seconds_without == 0, "there were seconds in which no peer accepted")
}

/// A second tag of the peer image on the test cluster.
const NEXT_IMAGE: &str = "sorcha-peer:next";

fn give_next_image(cluster: &Cluster) -> anyhow::Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    let whole = |name: &str| format!("docker.io/library/{name}");
    cluster.tag_image(&whole(&format!("sorcha-peer:{version}")), &whole(NEXT_IMAGE))
}

#[test]
fn a_change_of_the_image_replaces_one_pod_after_the_other() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    give_next_image(cluster)?;
    under_traffic(cluster, "image", |network| {
        let before = network.pods()?;
        let began = Instant::now();
        network.change(&json!({"image": NEXT_IMAGE}))?;
        let after = network.await_pods(PEERS as usize, &before)?;
        network.await_ready()?;
        figure(&format!("{PEERS} pods replaced in {:.1} s", began.elapsed().as_secs_f64()))?;
        let all = after.iter().all(|pod| pod.images.values().any(|image| image == NEXT_IMAGE));
        check(all, "every pod runs the new image")
    })
}

#[test]
fn a_change_of_the_configuration_replaces_one_pod_after_the_other() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    under_traffic(cluster, "config", |network| {
        let before = network.pods()?;
        let began = Instant::now();
        network.change(&json!({"discovery": {"heartbeatInterval": "2s"}}))?;
        network.await_pods(PEERS as usize, &before)?;
        network.await_ready()?;
        figure(&format!("{PEERS} pods replaced in {:.1} s", began.elapsed().as_secs_f64()))
    })
}

#[test]
fn pods_are_evicted_one_at_a_time() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    under_traffic(cluster, "evicted", |network| {
        let before = network.pods()?;
        let mut refused = 0_u32;
        // Evict all pods at once, as a node drain does. The disruption budget allows one at a time.
        let mut left: Vec<String> = before.iter().map(|pod| pod.name.clone()).collect();
        wait::until("every pod has been evicted", DONE_MAX, || {
            left.retain(|pod| match evict(network, pod) {
                Ok(taken) => {
                    refused += u32::from(!taken);
                    !taken
                }
                Err(_) => true,
            });
            left.is_empty().then_some(())
        })?;
        network.await_pods(PEERS as usize, &before)?;
        network.await_ready()?;
        figure(&format!("{refused} evictions had to wait for the budget"))?;
        check(refused > 0, "the disruption budget held nothing back")
    })
}

/// Requests an eviction. Returns false if the disruption budget refuses it.
fn evict(network: &ClusterNetwork, pod: &str) -> anyhow::Result<bool> {
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": pod, "namespace": network.namespace},
    });
    let path = format!("/api/v1/namespaces/{}/pods/{pod}/eviction", network.namespace);
    let output = network.cluster.kubectl_with(&["create", "--raw", &path], &eviction)?;
    if output.code != Some(0) && output.err.contains("disruption budget") {
        return Ok(false);
    }
    output.ok()?;
    Ok(true)
}

#[test]
fn killed_and_deleted_pods_come_back_with_their_data() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    under_traffic(cluster, "killed", |network| {
        for (at, pod) in network.pods()?.into_iter().enumerate() {
            // On the test cluster, crash the process. For the last pod, and on other clusters, delete the pod
            // without a grace period.
            if cluster.is_own() && at + 1 < PEERS as usize {
                kill_peer(&pod.name)?;
                wait::until("the container is started again", DONE_MAX, || {
                    let pods = network.pods().ok()?;
                    let now = pods.into_iter().find(|now| now.name == pod.name)?;
                    (now.restarts > pod.restarts && now.is_ready).then_some(())
                })?;
            } else {
                network.kubectl(&["delete", "pod", &pod.name, "--grace-period=0", "--force"])?;
                network.await_pods(PEERS as usize, &[pod])?;
            }
        }
        network.await_ready()
    })
}

#[test]
fn an_operator_that_is_killed_goes_on_where_it_was() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    under_traffic(cluster, "operatorless", |network| {
        let before = network.pods()?;
        network.change(&json!({"discovery": {"heartbeatInterval": "3s"}}))?;
        wait::until("the first pod is replaced", DONE_MAX, || {
            let pods = network.pods().ok()?;
            pods.iter().any(|pod| before.iter().all(|old| old.uid != pod.uid)).then_some(())
        })?;
        let began = Instant::now();
        let select = "app.kubernetes.io/name=sorcha-operator";
        let kill = ["delete", "pods", "-n", OPERATOR_NAMESPACE, "-l", select, "--grace-period=0", "--force"];
        cluster.kubectl(&kill)?.ok()?;
        network.await_pods(PEERS as usize, &before)?;
        network.await_ready()?;
        figure(&format!("done {:.1} s after the operator was killed", began.elapsed().as_secs_f64()))
    })
}

#[test]
fn a_killed_api_server_disturbs_no_peer() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    under_traffic(cluster, "serverless", |network| {
        let before = network.pods()?;
        cluster.kill_program("kube-apiserver")?;
        let after = wait::until("the API server is back", DONE_MAX, || network.pods().ok())?;
        check(after == before, "pods changed while the API server was down")?;
        // The operator still works: it rolls out a change.
        network.change(&json!({"discovery": {"heartbeatInterval": "2s"}}))?;
        network.await_pods(PEERS as usize, &before)?;
        network.await_ready()
    })
}

#[test]
fn a_restart_of_etcd_disturbs_no_peer() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    under_traffic(cluster, "storeless", |network| {
        let before = network.pods()?;
        cluster.kill_program("etcd")?;
        let after = wait::until("etcd is back", DONE_MAX, || network.pods().ok())?;
        check(after == before, "pods changed while etcd was down")?;
        network.change(&json!({"discovery": {"heartbeatInterval": "2s"}}))?;
        network.await_pods(PEERS as usize, &before)?;
        network.await_ready()
    })
}
