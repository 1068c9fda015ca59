//! The checks of the operator simulator: no pod or volume is removed with the only copy of a transaction,
//! work on nodes loses no confirmed transaction, peers keep their way of getting certificates, the status
//! conditions are true, and the network recovers after the last disturbance.

use std::collections::BTreeSet;

use serde_json::Value;
use sorcha_crds::{Delivery, Placement, Pool};
use sorcha_operator_plan::names;
use sorcha_operator_plan::observed::RootChange;
use sorcha_operator_plan::problems::PARTITION_DELAY;

use super::World;
use super::evictions::{EvictionAnswer, is_pod_ready, judge_eviction};
use super::peers::{has_just_begun, is_split};
use crate::cluster::{NETWORK, NodeState};
use crate::ledger::{Transactions, Volume};
use crate::objects::{BackupWriter, Claim, Manifest, Pod, StatefulSet};

/// How long a condition may be wrong. The operator reconciles every minute.
const LATE_MS: i64 = 150_000;
/// How long the backup's writer stays with a peer at least, unless the manifest changes.
const WRITER_STAYS_MS: i64 = 300_000;

/// For each check, the time since which the status has contradicted the cluster, in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct WrongConditions {
    falsely_ready: Option<i64>,
    silent_on_dead_pod: Option<i64>,
    falsely_working: Option<i64>,
}

/// Updates `since_ms` and returns how long something has been wrong.
fn lasts(since_ms: &mut Option<i64>, is_wrong: bool, now_ms: i64) -> i64 {
    *since_ms = is_wrong.then_some(since_ms.unwrap_or(now_ms));
    since_ms.map_or(0, |since_ms| now_ms - since_ms)
}

/// Called when a StatefulSet's controller deletes a pod above `replicas`.
pub(crate) fn check_scaled_away(world: &mut World, set: &StatefulSet, pod: &Pod) {
    // A stopped network keeps its volumes.
    if pod.ordinal >= set.stopped && !has_just_begun(world, pod.uid) {
        check_removed(world, pod);
    }
}

/// Called when a pod is deleted for good. Reports a violation if its volume has the only copy of a
/// transaction.
pub(crate) fn check_removed(world: &mut World, pod: &Pod) {
    let Some(claim) = world.cluster.claim_of(pod).filter(|claim| !claim.is_deleting) else { return };
    let alone = world.cluster.held_alone(&world.ledger, claim.volume).count();
    if alone > 0 {
        let message = format!("{} goes, which alone holds {alone} accepted transactions", pod.name);
        world.violate("nobodyGoesWithTransactions", message);
    }
}

/// Records the transactions that a person has given up: those only on volumes that are deleted by hand or
/// with a StatefulSet. Copies on leaving peers do not count.
pub(crate) fn record_given_up_volumes(world: &mut World) {
    let is_given_up = |claim: &&Claim| {
        let given_up = &world.cluster.given_up_sets;
        claim.is_given_up || claim.is_deleting && claim.set_owner.is_some_and(|set| given_up.contains(&set))
    };
    let claims = world.cluster.claims.values().filter(is_given_up);
    let given_up = world.ledger.held_by(claims.map(|claim| claim.volume));
    let stays = |claim: &&Claim| {
        let pod = world.cluster.pods.get(&names::peer(NETWORK, &claim.pool, claim.ordinal));
        let process = pod.and_then(|pod| world.peers.get(&pod.uid));
        let is_leaving = process.is_some_and(|process| process.drain.is_some());
        !claim.is_deleting && !claim.is_handed_over && !is_leaving
    };
    let kept = world.cluster.claims.values().filter(stays).map(|claim| claim.volume);
    let lost = given_up.without(&world.ledger.held_by(kept));
    world.ledger.given_up.add(&lost);
}

/// Called when a claim is deleted with its volume. Reports a violation if that has the only copy of a
/// transaction.
pub(crate) fn check_volume_deleted(world: &mut World, claim: &Claim) {
    let alone = world.cluster.held_alone(&world.ledger, claim.volume).count();
    if alone > 0 {
        let message = format!("{} goes with the only copy of {alone} accepted transactions", claim.name);
        world.violate("noVolumeGoesWithTransactions", message);
    }
}

/// Empties the volumes of these claims at once. Reports a violation if a confirmed transaction had no other
/// copy.
pub(crate) fn check_disks_lost(world: &mut World, claims: &[String]) {
    let mut lost = Transactions::default();
    for claim in claims.iter().filter_map(|name| world.cluster.claims.get(name)) {
        lost.add(&world.cluster.held_alone(&world.ledger, claim.volume));
        *world.ledger.volume(claim.volume) = Volume::default();
    }
    let confirmed = lost.shared_with(&world.ledger.confirmed).count();
    if confirmed > 0 {
        let message = format!("{confirmed} confirmed transactions are lost with {}", claims.join(" and "));
        world.violate("confirmedSurvives", message);
    }
    world.ledger.given_up.add(&lost);
}

/// Called when the network has converged. Reports a violation if peers of a pool share a node while another
/// node has none of them, and the status does not say so.
pub(crate) fn check_sharing_reported(world: &mut World) {
    let cluster = &world.cluster;
    let Some(manifest) = cluster.manifest.as_ref().filter(|_| cluster.shows_nodes) else { return };
    let nodes_up = cluster.nodes.iter().filter(|node| node.state == NodeState::Up).count();
    let is_crowded = |pool: &&Pool| {
        let nodes: BTreeSet<_> =
            cluster.pods.values().filter(|pod| pod.pool == pool.name).map(|pod| pod.node).collect();
        pool.placement == Placement::default() && nodes.len() < nodes_up.min(pool.peers() as usize)
    };
    if let Some(pool) = manifest.validated.pools.iter().find(is_crowded)
        && !manifest.warns_of_shared_node
    {
        world.violate(
            "sharingIsReported",
            format!("peers of pool {} share a node without a warning", pool.name),
        );
    }
}

/// Called for each request of the operator. Reports a violation if the chart's role does not allow it.
pub(crate) fn authorize(world: &mut World, verb: &str, kind: &str) {
    if !crate::role::allows(verb, kind) || world.injected.forbids(verb, kind) {
        world.violate(
            "requestsAreAllowed",
            format!("the chart's role does not allow the operator to {verb} a {kind}"),
        );
    }
}

/// Called when the operator has had time to act. Reports a violation if a StatefulSet is kept larger for a
/// peer that never ran.
pub(crate) fn check_unused_peers_left(world: &mut World) {
    let Some(manifest) = &world.cluster.manifest else { return };
    let kept = manifest.validated.pools.iter().find_map(|pool| {
        let last =
            world.cluster.set_of(&pool.name)?.replicas.checked_sub(1).filter(|last| *last >= pool.peers())?;
        let claim = world.cluster.claims.get(&names::claim(NETWORK, &pool.name, last))?;
        (!claim.was_mounted).then(|| names::peer(NETWORK, &pool.name, last))
    });
    if let Some(peer) = kept {
        world.violate("unusedPeersGo", format!("the operator waits for {peer}, which never ran"));
    }
}

/// Without a setting in the manifest, the way in which peers get their certificates must not change.
pub(crate) fn check_delivery(world: &mut World, manifest: &Manifest, set: &StatefulSet) {
    let before = world.delivery.replace(set.delivery);
    // During a change of delivery, pods differ from each other.
    let pods = || world.cluster.pods.values().filter(|pod| pod.ends_ms.is_none());
    let is_there = pods().next().is_some() && pods().all(|pod| pod.delivery != set.delivery);
    if manifest.resource.spec.tls.delivery.is_none()
        && is_there
        && before.is_some_and(|it| it != set.delivery)
    {
        let way = if set.delivery == Delivery::Secret { "a Secret" } else { "the enrolment" };
        let message =
            format!("peers of {} are to get certificates from {way}, with tls.delivery unset", set.name);
        world.violate("deliveryStays", message);
    }
}

/// Called when the backup's writer gets another peer. Reports a violation if it leaves a peer early that the
/// manifest still allows.
pub(crate) fn check_backup_move(
    world: &mut World,
    manifest: &Manifest,
    before: &BackupWriter,
    after: &BackupWriter,
) {
    let records = before.record.as_ref().zip(after.record.as_ref());
    let has_old_peer = |pool: &Pool| {
        (0..pool.peers()).any(|ordinal| names::peer(NETWORK, &pool.name, ordinal) == before.peer)
    };
    let could_stay = records.is_some_and(|(before, after)| before.preferred == after.preferred)
        && manifest.validated.pools.iter().any(has_old_peer);
    let stayed_ms = after.since_ms - before.since_ms;
    if could_stay && stayed_ms < WRITER_STAYS_MS {
        world.violate(
            "backupStays",
            format!("the backup leaves {} after {} s", before.peer, stayed_ms / 1000),
        );
    }
}

/// Finds conditions that are wrong for too long. `operator_began_ms` is `None` while the operator is down.
pub(crate) fn check_conditions(world: &mut World, operator_began_ms: Option<i64>) {
    let now_ms = world.cluster.now_ms;
    if operator_began_ms.is_none_or(|began_ms| now_ms - began_ms < LATE_MS) {
        world.wrong_conditions = WrongConditions::default();
        return;
    }
    let is_ready = condition(world, "Ready").0 == "True";
    let falsely = is_ready && !is_complete(world);
    if lasts(&mut world.wrong_conditions.falsely_ready, falsely, now_ms) > LATE_MS {
        world.violate(
            "conditionsAreTrue",
            "Ready is True, and not every peer is as the manifest says".to_owned(),
        );
    }
    let is_hidden = is_shown_working(world) && is_complete(world) && is_split(world);
    if lasts(&mut world.wrong_conditions.falsely_working, is_hidden, now_ms)
        > PARTITION_DELAY.as_millis() as i64 + LATE_MS
    {
        world.violate(
            "workingMeansConnected",
            "the network is shown as working, and its peers are apart".to_owned(),
        );
    }
    let is_dead = |pod: &Pod| pod.ends_ms.is_some_and(|ends| now_ms - ends > 40_000);
    let silent = world.cluster.pods.values().any(is_dead) && condition(world, "Degraded").0 != "True";
    let is_paused = world.cluster.manifest.as_ref().is_some_and(|manifest| manifest.resource.spec.paused);
    if lasts(&mut world.wrong_conditions.silent_on_dead_pod, silent && !is_paused, now_ms) > LATE_MS {
        world.violate("conditionsAreTrue", "a pod never ends, and Degraded is not True".to_owned());
    }
}

fn is_shown_working(world: &World) -> bool {
    let status = world.cluster.manifest.as_ref().and_then(|manifest| manifest.status.as_deref());
    status.is_some_and(|status| status.health.as_deref() == Some("working"))
}

/// Called when the network has converged. Warnings about the manifest are the only problems that it may have.
pub(crate) fn check_healthy(world: &mut World) {
    let status = world.cluster.manifest.as_ref().and_then(|manifest| manifest.status.clone());
    let problem =
        status.iter().flat_map(|status| &status.problems).find(|problem| problem.code != "ConfigFaulty");
    if problem.is_some() || !is_shown_working(world) {
        world.violate("healthyHasNoProblem", format!("a healthy network is not shown as such: {problem:?}"));
    }
}

/// Status and reason of a condition of the live manifest.
pub(crate) fn condition<'a>(world: &'a World, type_: &str) -> (&'a str, &'a str) {
    let status = world.cluster.manifest.as_ref().and_then(|manifest| manifest.status.as_deref());
    let found = status.and_then(|status| status.condition(type_));
    found.map_or(("", ""), |condition| (&condition.status, &condition.reason))
}

/// Whether exactly the peers of the manifest exist, ready and with the newest template.
fn is_complete(world: &World) -> bool {
    let Some(manifest) = &world.cluster.manifest else { return false };
    let pools = &manifest.validated.pools;
    let wanted: u32 = pools.iter().map(Pool::peers).sum();
    let is_right = |pod: &Pod| {
        let set = world.cluster.set_of(&pod.pool);
        let is_wanted = manifest.validated.pool(&pod.pool).is_some_and(|pool| pod.ordinal < pool.peers());
        is_wanted
            && is_pod_ready(pod)
            && pod.ends_ms.is_none()
            && set.is_some_and(|set| set.revision == pod.revision)
    };
    let has_sets =
        pools.iter().all(|pool| world.cluster.set_of(&pool.name).map_or(0, |it| it.replicas) == pool.peers());
    has_sets && world.cluster.pods.len() == wanted as usize && world.cluster.pods.values().all(is_right)
}

/// Names a part beside the pods that is not as the manifest says.
pub(crate) fn find_outdated(world: &World) -> Option<&'static str> {
    let cluster = &world.cluster;
    let spec = &cluster.manifest.as_ref()?.resource.spec;
    let authority = cluster.authority.as_ref()?;
    let has_directory = cluster.has_secret(names::application_service(NETWORK, names::POOL));
    let directory = cluster.applications.directories.get(names::POOL).filter(|_| has_directory);
    let list: Value = directory.and_then(|it| serde_json::from_str(&it.list).ok()).unwrap_or_default();
    let listed = list["applications"].as_array().into_iter().flatten().map(|it| &it["name"]);
    if !listed.eq(spec.applications.iter().map(|it| &it.name)) {
        return Some("the applications");
    }
    let certificate =
        cluster.backup_certificate.as_ref().filter(|_| cluster.has_secret(names::backup_secret(NETWORK)));
    if cluster.backup_writer.is_some() != spec.backup.is_some()
        || certificate.map(|it| &it.bundle) != spec.backup.as_ref().map(|_| &authority.bundle)
        || spec.backup.is_some() && condition(world, "BackedUp").0 != "True"
    {
        return Some("the backup's writer");
    }
    (authority.change != RootChange::None).then_some("the rotation of the root")
}

/// Whether the network is complete, and its conditions say so.
pub(crate) fn has_converged(world: &World) -> bool {
    let expected = [("Ready", "True"), ("Progressing", "False"), ("Degraded", "False"), ("Linked", "True")];
    is_complete(world)
        && !is_split(world)
        && find_outdated(world).is_none()
        && allows_evictions(world)
        && expected.iter().all(|(type_, status)| condition(world, type_).0 == *status)
}

/// Whether a drain could begin at any node. The only peer of a network may be protected.
fn allows_evictions(world: &World) -> bool {
    let cluster = &world.cluster;
    cluster.pods.len() == 1 && cluster.has_local_disks
        || cluster.pods.values().all(|pod| judge_eviction(cluster, pod) == EvictionAnswer::Allowed)
}

/// The transactions on volumes of an earlier network of this name, whose pool the present manifest never had.
fn left_by_earlier_network(world: &World) -> Transactions {
    let Some(manifest) = &world.cluster.manifest else { return Transactions::default() };
    let is_left = |claim: &&Claim| {
        let config_map = names::pool(NETWORK, &claim.pool);
        !world.cluster.configured.contains(&(manifest.uid, config_map))
    };
    world.ledger.held_by(world.cluster.claims.values().filter(is_left).map(|claim| claim.volume))
}

/// The peers that lack accepted transactions, with their number. Transactions that a person gave up do not
/// count.
pub(crate) fn missing_transactions(world: &World) -> Vec<(&str, u64)> {
    let owed = world.ledger.owed().without(&left_by_earlier_network(world));
    let missing_transactions = world.cluster.pods.values().filter_map(|pod| {
        let held = world.ledger.held(world.cluster.claim_of(pod)?.volume);
        Some((pod.name.as_str(), owed.without(held).count()))
    });
    missing_transactions.filter(|(_, count)| *count > 0).collect()
}
