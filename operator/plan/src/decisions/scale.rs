//! Decides how many replicas the StatefulSet of each pool has, and which peers to drain before they are
//! removed.
//!
//! Scaling up happens at once. Scaling down waits until the leaving peers are drained. If a drain does not
//! end, the status says so, and the user decides whether to give up the data.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_problems::Command;

use crate::decisions::Decision;
use crate::model::finding::{Finding, FindingKind, NextStep};
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::{ObjectName, ObservedClaim, ObservedNetwork};
use crate::model::reason::Reason;
use crate::model::step::Step;
use crate::names;
use crate::wording::{count_peers, in_parentheses, without_full_stop};

const REQUEUE_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of drain calls in one reconcile; later reconciles handle the rest (a guess).
const DRAINS_MAX: usize = 64;
/// Time for a failing pod of a removed pool to recover by itself, in milliseconds (a guess).
const FAILING_POD_MS: u64 = 2 * 60 * 1000;

/// Returns the replicas that each pool's StatefulSet should have now; 0 for a removed pool that can be
/// deleted.
pub(crate) fn decide(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> (BTreeMap<String, u32>, Decision) {
    let mut decision = Decision::default();
    let no_peer_stays = network.peers() == 0;
    let mut replicas = BTreeMap::new();
    for pool in &network.pools {
        let current = members.set_size(&pool.name);
        let size = if current <= pool.peers() || no_peer_stays {
            pool.peers()
        } else {
            replicas_still_needed(members, &pool.name).clamp(pool.peers(), current)
        };
        replicas.insert(pool.name.clone(), size);
    }
    for (pool, current) in observed.pools.iter().filter(|(name, _)| network.pool(name).is_none()) {
        let needed = replicas_still_needed(members, pool);
        let holds = |claim: &ObservedClaim| {
            claim.pool == *pool
                && (current.replicas..current.stopped).contains(&claim.ordinal)
                && claim.may_hold_unique_data()
        };
        let size = if current.uid.is_none() {
            // The set was deleted by hand and its pods were kept, so no controller deletes them.
            let orphans = members.leaving().filter(|it| it.pool == pool && it.ordinal >= needed);
            decision.steps.extend(orphans.filter_map(remove));
            needed
        } else if needed == 0 && !observed.claims.iter().any(holds) {
            let name = names::pool(&network.name, pool);
            decision.steps.push(Step::Prune(ObjectName { kind: "StatefulSet".to_owned(), name }));
            0
        } else {
            current.replicas
        };
        replicas.insert(pool.clone(), size);
        if needed > 0 && no_peer_stays {
            let facts = format!("Pool {pool} is removed, but no peer stays to take over its transactions.");
            let step = "Raise spec.replicas, or put the pool back.";
            let last_resort =
                format!("To give up the data, delete the volume claims state-{}-{pool}-*.", network.name);
            decision
                .report(Finding::degraded(Reason::NobodyStays, facts, step).with_last_resort(last_resort));
        }
    }
    if !no_peer_stays {
        drain(&mut decision, network, observed, members);
    }
    decision.findings.extend(find_removed_owner(network, observed, members));
    (replicas, decision)
}

/// Warns if the manifest has removed all owners of a private register that a command has created. The status
/// names no such register.
fn find_removed_owner(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
) -> Option<Finding> {
    let is_removed = |peer: &String| {
        // Only its volume claim tells the peer of a removed pool from a peer outside the cluster.
        let mut claims = observed.claims.iter().filter(|claim| network.pool(&claim.pool).is_none());
        network.is_scaled_away(peer)
            || claims.any(|claim| names::peer(&network.name, &claim.pool, claim.ordinal) == *peer)
    };
    let (member, owner) = members.wanted().find_map(|member| {
        let owners = member.report()?.absent_owners.iter().find(|owners| owners.iter().all(is_removed))?;
        Some((&member.name, owners.first()?))
    })?;
    let facts = format!(
        "A private register of {member} cannot be changed any more, because the manifest has removed its last owner, {owner}."
    );
    let words = format!(
        "Put {owner} back, run `sorcha-peer register add NAME {member} --owner` in its pod, and scale down again. Find the register's name"
    );
    let list = ["exec", member, "-c", names::CONTAINER, "--", "sorcha-peer", "register", "list"];
    let step = NextStep::run(words, Command::kubectl(list));
    Some(Finding::new(FindingKind::Warning, Reason::OwnerRemoved, facts).with_step(step))
}

/// One more than the highest ordinal in a pool whose peer is leaving and may hold the only copy of a
/// transaction.
fn replicas_still_needed(members: &Members<'_>, pool: &str) -> u32 {
    members.to_drain().filter(|it| it.pool == pool).map(|it| it.ordinal + 1).max().unwrap_or(0)
}

fn drain(decision: &mut Decision, network: &Validated, observed: &ObservedNetwork, members: &Members<'_>) {
    let draining: Vec<&Member<'_>> = members.to_drain().collect();
    if draining.is_empty() {
        return;
    }
    decision.requeue_after = Some(REQUEUE_AFTER);
    let leaving: Vec<String> = members.leaving().map(|it| it.uri.clone()).collect();
    let mut stuck = Vec::new();
    for member in draining.iter().take(DRAINS_MAX) {
        if let Some(peer) = member.address().filter(|_| member.report().is_some()) {
            decision.steps.push(Step::Drain { peer, leaving: leaving.clone(), leave: true });
        }
        let why = why_stuck(member, observed, choose_deadline_ms(network, member));
        stuck.extend(why.map(|why| (*member, why)));
    }
    let peers = count_peers(draining.len());
    let mut message =
        format!("Before leaving, {peers} must hand over the transactions that no other peer holds.");
    if !network.has_full_peer() {
        message += " Every pool that stays has a list in hold, so the other registers can only be handed over to a linked peer of another installation.";
    }
    if let Some(Member { name, .. }) = draining.iter().find(|member| member.pod.is_none()) {
        message = format!(
            "{message} Peer {name} needs a pod for that; if it cannot get one, deleting the volume claim state-{name} gives up its data."
        );
    }
    decision.report(Finding::progressing(Reason::Draining, message));
    if let Some((first, why)) = stuck.first() {
        // Pods of a removed pool keep their template, which may be the reason why they do not start.
        let undo = match network.pool(first.pool) {
            Some(_) => "raise replicas again".to_owned(),
            None => format!(
                "put pool {} back with replicas: {} until its peers are ready",
                first.pool,
                members.set_size(first.pool)
            ),
        };
        let peers = count_peers(stuck.len());
        let facts =
            format!("{peers} cannot leave yet, because no other peer holds all that they hold: {why}.");
        let last_resort = format!(
            "To give up a peer's unreplicated transactions, delete its volume claim, such as state-{}.",
            first.name
        );
        let finding = Finding::degraded(Reason::DrainStuck, facts, format!("Fix that, or {undo}."));
        decision.report(finding.with_last_resort(last_resort));
    }
}

/// The step that deletes the peer's pod if no StatefulSet owns it; `None` for any other pod.
fn remove(member: &Member<'_>) -> Option<Step> {
    let pod = member.pod.filter(|pod| pod.is_orphan && !pod.is_terminating)?;
    let why = format!("Peer {} has left: the manifest no longer has its pool.", member.name);
    Some(Step::RemovePod { pod: pod.name.clone(), uid: pod.uid.clone(), why })
}

/// A corrected manifest does not reach the pods of a removed pool, so the user is told early if one of them
/// cannot start.
fn choose_deadline_ms(network: &Validated, member: &Member<'_>) -> u64 {
    let is_failing = member.pod.is_some_and(|pod| pod.trouble.is_some());
    if is_failing && network.pool(member.pool).is_none() {
        network.drain_deadline_ms.min(FAILING_POD_MS)
    } else {
        network.drain_deadline_ms
    }
}

/// Why a peer does not finish its drain. `None` before the deadline, and for a peer whose StatefulSet is
/// about to create its pod.
fn why_stuck(member: &Member<'_>, observed: &ObservedNetwork, deadline_ms: u64) -> Option<String> {
    let is_late =
        |since_unix_ms: i64| observed.now_unix_ms > since_unix_ms.saturating_add_unsigned(deadline_ms);
    let name = &member.name;
    let Some(pod) = member.pod else {
        let why = without_full_stop(&observed.pools.get(member.pool)?.trouble.as_ref()?.message);
        return Some(format!("peer {name} may have run before, and gets no pod now: {why}"));
    };
    match (&pod.drain, &pod.peer) {
        (Some(drain), Some(Ok(_))) => is_late(drain.since_unix_ms).then(|| {
            let why = in_parentheses(&drain.reason);
            format!("peer {name} still holds transactions that no staying peer holds{why}")
        }),
        (None, Some(Ok(_))) => None,
        (_, answer) => is_late(pod.created_unix_ms).then(|| {
            let trouble = pod.trouble.as_ref().map(|trouble| &trouble.message);
            let call_error = answer.as_ref().and_then(|answer| answer.as_ref().err());
            let why = trouble.or(call_error).map_or("its pod is not ready", String::as_str);
            format!("peer {name} does not answer: {}", without_full_stop(why))
        }),
    }
}
