//! Peers' volumes: they grow in place, never shrink, are retained or deleted as the manifest says, and are
//! repaired after damage.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, check, kill_peer};
use sorcha_e2e::{figure, require};
use sorcha_e2e::{store_files, wait};

/// Timeout for each step.
const DONE_MAX: Duration = Duration::from_secs(240);

/// The fields of a claim that tests check.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Claim {
    /// Changes when the claim is recreated.
    uid: String,
    requested: String,
    capacity: String,
}

/// The network's claims that are not being deleted, by name.
fn claims(network: &ClusterNetwork) -> anyhow::Result<BTreeMap<String, Claim>> {
    let list = network.cluster.json(&["-n", &network.namespace, "get", "pvc"])?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let all = list["items"].as_array().into_iter().flatten();
    let stay = all.filter(|item| item["metadata"]["deletionTimestamp"].is_null());
    Ok(stay
        .map(|item| {
            let claim = Claim {
                uid: text(&item["metadata"]["uid"]),
                requested: text(&item["spec"]["resources"]["requests"]["storage"]),
                capacity: text(&item["status"]["capacity"]["storage"]),
            };
            (text(&item["metadata"]["name"]), claim)
        })
        .collect())
}

fn await_claims(
    network: &ClusterNetwork,
    description: &str,
    holds: impl Fn(&BTreeMap<String, Claim>) -> bool,
) -> anyhow::Result<BTreeMap<String, Claim>> {
    let found = wait::until(description, DONE_MAX, || claims(network).ok().filter(|claims| holds(claims)));
    found.with_context(|| network.story())
}

/// The claims of peers of the default pool.
fn names(network: &ClusterNetwork, count: u32) -> Vec<String> {
    network.peers(count).iter().map(|peer| format!("state-{peer}")).collect()
}

/// Where the test cluster keeps the volume of a peer of the default pool.
fn directory(network: &ClusterNetwork, peer: &str) -> anyhow::Result<PathBuf> {
    let claim = network.cluster.json(&["-n", &network.namespace, "get", "pvc", &format!("state-{peer}")])?;
    let volume = claim["spec"]["volumeName"].as_str().context("the claim has no volume")?;
    let volume = network.cluster.json(&["get", "pv", volume])?;
    Ok(volume["spec"]["local"]["path"].as_str().context("the volume is no directory")?.into())
}

#[test]
fn a_peer_whose_store_is_cut_in_half_repairs_it_without_help() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, "damaged", 3)?;
    let peers = network.peers(3);
    let ids = (0..30).map(|number| network.submit(&peers[number % 3], &format!("order {number}")));
    let ids = ids.collect::<anyhow::Result<Vec<_>>>()?;
    network.await_held(&peers, &ids)?;

    let store = store_files::last_segment(&directory(&network, &peers[2])?)?;
    let file = std::fs::File::options().write(true).open(&store)?;
    let began = Instant::now();
    kill_peer(&peers[2])?;
    file.set_len(file.metadata()?.len() / 2)?;

    network.await_held(&peers, &ids).with_context(|| network.story())?;
    network.await_ready()?;
    figure(&format!("all {} transactions are back after {:.1} s", ids.len(), began.elapsed().as_secs_f64()))
}

#[test]
fn volumes_grow_under_running_peers_and_do_not_shrink() -> anyhow::Result<()> {
    // An external cluster's storage class may not support expansion, or be too slow for a test.
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "grown")?;
    network.apply(&json!({"replicas": 2, "storage": {"size": "64Mi"}}))?;
    network.await_ready()?;
    let pods = network.pods()?;
    let before = claims(&network)?;
    check(before.values().all(|claim| claim.capacity == "64Mi"), "volumes have the size that was asked for")?;
    let mut ids = vec![network.submit("grown-peers-0", "before it grows")?];

    let began = Instant::now();
    network.change(&json!({"storage": {"size": "128Mi"}}))?;
    let after = await_claims(&network, "both volumes have grown", |claims| {
        claims.values().all(|claim| claim.requested == "128Mi" && claim.capacity == "128Mi")
    })?;
    network.await_ready()?;
    figure(&format!("two volumes of 64Mi have 128Mi after {:.1} s", began.elapsed().as_secs_f64()))?;
    let same = before.iter().all(|(name, claim)| after.get(name).is_some_and(|now| now.uid == claim.uid));
    check(same && after.len() == 2, "a claim was made anew instead of growing")?;
    check(network.pods()? == pods, "growing changed the pods")?;
    ids.push(network.submit("grown-peers-1", "after it has grown")?);

    // The recreated StatefulSet creates larger volumes, and still owns the existing pods.
    network.change(&json!({"replicas": 3}))?;
    let now = network.await_pods(3, &[])?;
    network.await_ready()?;
    check(now[..2] == pods[..], "a third peer changed the other pods")?;
    check(claims(&network)?["state-grown-peers-2"].capacity == "128Mi", "a new peer has a smaller volume")?;
    network.await_held(&network.peers(3), &ids)?;

    network.change(&json!({"storage": {"size": "64Mi"}}))?;
    network.await_condition("Warnings", "VolumesDiffer")?;
    network.await_ready()?;
    check(claims(&network)?.values().all(|claim| claim.capacity == "128Mi"), "a volume has changed its size")
}

#[test]
fn volumes_stay_when_peers_and_networks_go() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::start(cluster, "retained", 3)?;
    let before = claims(&network)?;
    check(before.keys().eq(&names(&network, 3)), "every peer has a volume")?;
    let mut ids = vec![network.submit("retained-peers-2", "at the one that leaves")?];
    network.await_held(&network.peers(3), &ids)?;

    network.kubectl(&["scale", "spn/retained", "--replicas=2"])?;
    network.await_pods(2, &[])?;
    network.await_ready()?;
    check(claims(&network)? == before, "scaling down took a volume that was to stay")?;
    ids.push(network.submit("retained-peers-0", "while it is away")?);
    network.kubectl(&["scale", "spn/retained", "--replicas=3"])?;
    network.await_pods(3, &[])?;
    network.await_ready()?;
    check(claims(&network)? == before, "the third peer did not take its own volume again")?;
    network.await_held(&network.peers(3), &ids)?;

    network.kubectl(&["delete", "spn", "retained", "--timeout=120s"])?;
    wait::until("no pod is left", DONE_MAX, || network.pods().ok().filter(Vec::is_empty))?;
    check(claims(&network)? == before, "the network took its volumes with it")?;
    let began = Instant::now();
    network.apply(&json!({"replicas": 3}))?;
    network.await_ready()?;
    check(claims(&network)? == before, "the new network did not take the volumes that were there")?;
    network.await_held(&network.peers(3), &ids)?;
    figure(&format!(
        "deleted and applied again: ready with all it held after {:.1} s",
        began.elapsed().as_secs_f64()
    ))
}

#[test]
fn volumes_are_deleted_with_peers_and_networks_if_configured() -> anyhow::Result<()> {
    let cluster = require!(Cluster::any());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "released")?;
    let retain = json!({"onDelete": false, "onScaleDown": false});
    network.apply(&json!({"replicas": 3, "storage": {"retain": retain}}))?;
    network.await_ready()?;
    let before = claims(&network)?;
    let id = network.submit("released-peers-2", "at the one that leaves")?;

    let began = Instant::now();
    network.kubectl(&["scale", "spn/released", "--replicas=2"])?;
    let left = await_claims(&network, "the third volume has gone", |claims| claims.len() == 2)?;
    let scaled = began.elapsed();
    check(left.iter().all(|(name, claim)| before.get(name) == Some(claim)), "another volume was touched")?;
    network.await_ready()?;
    // No data is lost with the volume: the peer handed over its transactions before it left.
    network.await_held(&network.peers(2), &[id])?;

    let began = Instant::now();
    network.kubectl(&["delete", "spn", "released", "--timeout=120s"])?;
    await_claims(&network, "all volumes have gone", BTreeMap::is_empty)?;
    figure(&format!(
        "volume gone {:.1} s after scaling down, the others {:.1} s after the network's end",
        scaled.as_secs_f64(),
        began.elapsed().as_secs_f64()
    ))
}
