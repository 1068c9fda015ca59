//! Records which volumes of removed peers may still hold the only copy of a transaction. A peer has "handed
//! over" once other peers hold all its transactions; until then its volume must not be forgotten.
//!
//! A volume claim outlives pod, StatefulSet and operator, so the claim is annotated once its peer has handed
//! over. If a network is scaled to 0, no peer is left to take the transactions; an annotation of the
//! StatefulSet then records how many peers there were.

use std::collections::{BTreeMap, BTreeSet};

use crate::decisions::Decision;
use crate::model::finding::Finding;
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::{ObservedClaim, ObservedNetwork};
use crate::model::reason::Reason;
use crate::model::step::Step;
use crate::names;
use crate::wording::{count_peers, first_and_count};

/// Maximum number of claims to look up, or to annotate as unused, in one reconcile. Later reconciles handle
/// the rest.
const CLAIMS_MAX: usize = 64;

/// `replicas` is the new size of each pool's StatefulSet. Returns the value for each StatefulSet's
/// `stopped-peers` annotation: one more than the highest ordinal beyond that size whose volume may hold the
/// only copy of a transaction.
///
/// The returned steps run before the StatefulSets are applied: a claim is annotated before its pod is
/// deleted, and the annotation is removed before the peer returns. Watches may lag, so a pod that is to be
/// deleted because it was never used is read again first.
pub(crate) fn decide(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
    replicas: &BTreeMap<String, u32>,
) -> (BTreeMap<String, u32>, Decision) {
    let mut decision = Decision::default();
    let no_peer_stays = network.peers() == 0;
    let mut marked = BTreeSet::new();
    for member in &members.all {
        let is_removed = replicas.get(member.pool).is_some_and(|size| member.ordinal >= *size);
        let is_marked = is_removed
            && member.claim.is_some_and(ObservedClaim::may_hold_unique_data)
            && member.can_be_removed();
        if is_removed && member.is_unused() && (is_marked || member.is_in_set && !no_peer_stays) {
            let uid = member.pod.map_or_else(String::new, |pod| pod.uid.clone());
            decision.steps.push(Step::ConfirmUnused { pod: member.name.clone(), uid });
        }
        let Some(claim) = member.claim.filter(|claim| !claim.is_terminating) else { continue };
        if is_marked {
            marked.insert(claim.name.as_str());
            decision.steps.push(Step::MarkClaim { claim: claim.name.clone(), is_handed_over: true });
        } else if !is_removed && claim.is_handed_over {
            decision.steps.push(Step::MarkClaim { claim: claim.name.clone(), is_handed_over: false });
        }
    }
    let is_left = |it: &&ObservedClaim| it.may_hold_unique_data() && !marked.contains(it.name.as_str());
    let mut left: Vec<&ObservedClaim> = observed.claims.iter().filter(is_left).collect();
    left.sort_by_key(|claim| claim.ordinal);
    let mut stopped = BTreeMap::new();
    for (pool, size) in replicas {
        let recorded = observed.pools.get(pool).map_or(0, |current| current.stopped);
        let above = *size..recorded.max(members.set_size(pool));
        let left: Vec<&ObservedClaim> =
            left.iter().copied().filter(|it| it.pool == *pool && above.contains(&it.ordinal)).collect();
        // When the whole network stops, count every peer: its claim may not have been observed yet.
        let stopping = if no_peer_stays { members.set_size(pool) } else { 0 };
        let mut count = left.last().map_or(0, |last| last.ordinal + 1).max(stopping);
        let has_claim = |ordinal: &u32| {
            observed.claims.iter().any(|claim| claim.pool == *pool && claim.ordinal == *ordinal)
        };
        let mut unseen = (count.max(*size)..recorded).rev().filter(|ordinal| !has_claim(ordinal));
        for ordinal in unseen.by_ref().take(CLAIMS_MAX) {
            decision.steps.push(Step::ConfirmGone { claim: names::claim(&network.name, pool, ordinal) });
        }
        if let Some(next) = unseen.next() {
            count = next + 1;
        }
        if count > 0 {
            stopped.insert(pool.clone(), count);
        }
        if !no_peer_stays && !left.is_empty() {
            decision.report(left_behind(network, pool, &left));
        }
    }
    let abandoned =
        observed.claims.iter().filter(|claim| !no_peer_stays && is_abandoned(network, observed, claim));
    let pools: BTreeSet<&str> = abandoned.map(|claim| claim.pool.as_str()).collect();
    for pool in pools {
        let left: Vec<&ObservedClaim> = left.iter().copied().filter(|claim| claim.pool == pool).collect();
        decision.report(left_behind(network, pool, &left));
    }
    (stopped, decision)
}

/// Annotates the unused claims of peers that cannot start, so that the next operator process knows them too.
/// A peer that starts normally causes no write.
pub(crate) fn mark_unused(observed: &ObservedNetwork, members: &Members<'_>) -> Vec<Step> {
    let mark = |member: &Member<'_>| {
        let claim = member.claim.filter(|claim| !claim.is_terminating)?;
        let set = observed.pools.get(member.pool).filter(|set| set.uid.is_some() && set.is_settled)?;
        let is_blocked = member.is_in_set
            && member.pod.is_none_or(|pod| pod.trouble.is_some() && !claim.was_created_with(pod));
        let set_version = claim.is_unused.then(|| set.version.clone());
        let is_due = set_version != claim.unused_at_version && (is_blocked || !claim.is_unused);
        is_due.then(|| Step::MarkUnused { claim: claim.name.clone(), set_version })
    };
    members.all.iter().filter_map(mark).take(CLAIMS_MAX).collect()
}

/// Whether a volume's pool is gone, including StatefulSet and pods, although its peer did not hand over. The
/// pool's ConfigMap is kept while such a volume exists, to distinguish it from volumes that an earlier
/// version left.
fn is_abandoned(network: &Validated, observed: &ObservedNetwork, claim: &ObservedClaim) -> bool {
    claim.may_hold_unique_data()
        && network.pool(&claim.pool).is_none()
        && !observed.pools.contains_key(&claim.pool)
        && observed.owns("ConfigMap", &names::pool(&network.name, &claim.pool))
}

/// Whether the ConfigMap of this name is kept because of abandoned volumes.
pub(crate) fn keeps_config_map(network: &Validated, observed: &ObservedNetwork, config_map: &str) -> bool {
    let of_name = |claim: &&ObservedClaim| names::pool(&network.name, &claim.pool) == config_map;
    observed.claims.iter().filter(of_name).any(|claim| is_abandoned(network, observed, claim))
}

/// Explains how to recover or discard the transactions on these volumes.
fn left_behind(network: &Validated, pool: &str, left: &[&ObservedClaim]) -> Finding {
    let count = left.last().map_or(0, |last| last.ordinal + 1);
    let claims: Vec<&str> = left.iter().map(|claim| claim.name.as_str()).collect();
    let bring_back = match network.pool(pool) {
        Some(_) if pool == names::POOL => format!("set spec.replicas to {count}"),
        Some(_) => format!("set replicas of pool {pool} to {count}"),
        None => format!("put pool {pool} back with replicas: {count}"),
    };
    let facts = format!(
        "{} of pool {pool} stopped before handing over the transactions that only they hold, and the manifest no longer asks for them: \
         volume claim {}.",
        count_peers(left.len()),
        first_and_count(&claims)
    );
    let step =
        format!("To recover the transactions, {bring_back}, and scale down again once all peers are ready.");
    Finding::degraded(Reason::PeersLeftBehind, facts, step)
        .with_last_resort("To give them up, delete the volume claims.")
}
