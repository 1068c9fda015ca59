//! A peer with a new disk is no copy until it has caught up. Until then, no other peer may be evicted.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde_json::json;
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::random::noise;
use sorcha_e2e::space::condition_message;
use sorcha_e2e::{figure, require, wait};

use super::three_nodes::{DONE_MAX, ThreeNodes, count_transactions, submit_lines};

/// With the network's download limit, a peer takes about 15 s to copy this many lines of this size.
const LINES: usize = 150;
const LINE_BYTES: usize = 20_000;

#[test]
fn smoke_8_no_peer_is_evicted_while_another_copies_to_a_new_disk() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    let nodes = ThreeNodes::prepare(cluster)?;
    let network = ClusterNetwork::new(cluster, "copies")?;
    nodes.start_network(&network, json!({"links": {"downloadMax": "192Ki"}}))?;
    replace_disk(&network).with_context(|| network.story())
}

fn replace_disk(network: &ClusterNetwork) -> anyhow::Result<()> {
    let peers = network.peers(3);
    // Random letters, which compression cannot shrink much.
    let line = |seed| noise(seed, LINE_BYTES).into_iter().map(|byte| char::from(b'0' + byte % 64)).collect();
    submit_lines(network, "orders", (0..LINES).map(line))?;
    let is_complete = |peer: &String| anyhow::Ok(count_transactions(network, peer)? >= LINES as u64);
    let await_complete_copies = || {
        wait::until("every peer holds everything, and one may be evicted", DONE_MAX, || {
            let is_whole = peers.iter().all(|peer| is_complete(peer).unwrap_or(false));
            (is_whole && may_evict(network, &peers[0]).ok()?).then_some(())
        })?;
        network.await_ready()
    };
    await_complete_copies()?;

    let before = network.pods()?;
    network.kubectl(&["delete", "pvc", &format!("state-{}", peers[1]), "--wait=false"])?;
    network.kubectl(&["delete", "pod", &peers[1]])?;
    network.await_pods(3, &before[1..2])?;
    let began = Instant::now();
    let mut refusals = 0;
    wait::until("the new peer has copied everything", DONE_MAX, || {
        let mut observe = || {
            let is_ready = condition_message(&network.object()?, "Ready", "True", None).is_some();
            let is_evictable = may_evict(network, &peers[0])? || may_evict(network, &peers[2])?;
            // Counted last, so that the copy was incomplete during the other two observations.
            let held = count_transactions(network, &peers[1])?;
            if held >= LINES as u64 {
                return Ok(Some(()));
            }
            ensure!(!is_evictable, "a peer may be evicted while the new one holds {held} of {LINES}");
            ensure!(!is_ready, "the network is Ready while the new peer holds {held} of {LINES}");
            refusals += 1;
            Ok(None)
        };
        observe().transpose()
    })??;
    ensure!(refusals > 0, "the copy was complete before the new pod was ready: store more lines");
    let copied = began.elapsed();
    await_complete_copies()?;
    figure(&format!(
        "{refusals} evictions refused in {:.1} s of copying, and one allowed {:.1} s later",
        copied.as_secs_f64(),
        began.elapsed().saturating_sub(copied).as_secs_f64()
    ))
}

/// Whether the disruption budgets allow the request that `kubectl drain` sends.
fn may_evict(network: &ClusterNetwork, pod: &str) -> anyhow::Result<bool> {
    let path = format!("/api/v1/namespaces/{}/pods/{pod}/eviction?dryRun=All", network.namespace);
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
    let answer = network.cluster.kubectl_with(&["create", "--raw", &path], &eviction)?;
    if answer.err.contains("disruption budget") {
        return Ok(false);
    }
    answer.ok().map(|_| true)
}
