//! Plans a rolling update: which pod is replaced next, until every peer runs the newest pod template. Pods
//! are replaced one at a time in the whole network, and only while all other peers report that they are
//! healthy. Peers that have stopped are replaced at once.
//!
//! A peer that holds the only copy of a transaction (its `outbox` is not empty) is drained first. The only
//! peer of a network is not drained.
//!
//! An application in a peer's pod is judged apart from the peer. If it fails with the newest template, the
//! pods of that pool in which the application still works are kept. Pods in which it fails are always
//! replaced, so that a correction rolls out.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::decisions::Decision;
use crate::model::finding::Finding;
use crate::model::members::{HealthProblem, Member, Members};
use crate::model::observed::ObservedPeer;
use crate::model::peer_state::PeerState;
use crate::model::reason::Reason;
use crate::model::step::Step;
use crate::names;
use crate::wording::{count_peers, in_parentheses, without_full_stop};

/// A peer that is unhealthy this long after its pod became ready or unready stops the rollout, in
/// milliseconds (a guess: opening a store and catching up take far less).
const UNHEALTHY_MS: i64 = 5 * 60 * 1000;
/// A pod that is not ready for this long has failed, even without a known reason, in milliseconds (a guess).
const STARTING_MS: i64 = 2 * 60 * 1000;
/// How long a peer tries to hand over private transactions while a partner is down, in milliseconds (a guess:
/// linked members take them within a second).
const PRIVATE_DRAIN_MS: i64 = 10 * 1000;
/// A new application must stay ready this long before the rollout continues, in milliseconds. Without a
/// readiness probe, a container is ready from its start until its crash (a guess: a wrong argument ends a
/// program within seconds).
const APPLICATION_STEADY_MS: i64 = 10 * 1000;

/// Time to the next reconcile while peers are replaced: each wait takes seconds.
const REQUEUE_AFTER: Duration = Duration::from_secs(2);

pub(crate) fn decide(members: &Members<'_>, now_unix_ms: i64, drain_deadline_ms: u64) -> Decision {
    let outdated: Vec<&Member<'_>> =
        members.all.iter().filter(|member| member.is_outdated && !is_being_deleted(member)).collect();
    let total = members.wanted().count();
    let remaining = members.wanted().filter(|it| it.is_outdated).count();
    if outdated.is_empty() && remaining == 0 {
        return Decision::default();
    }
    let mut rollout = Decision { requeue_after: Some(REQUEUE_AFTER), ..Decision::default() };
    let done = total - remaining;
    let peers = count_peers(total);
    let facts = format!("{done} of {peers} run the newest template; the others are replaced one at a time.");
    rollout.report(Finding::progressing(Reason::ReplacingPeers, facts));

    // No application can be using a stopped peer, so all are replaced at once.
    let stopped = outdated.iter().filter(|it| has_stopped(it, now_unix_ms));
    rollout.steps.extend(stopped.filter_map(|it| replace(it, "it does not run")));
    if !rollout.steps.is_empty() {
        return rollout;
    }

    let hangs = |it: &Member<'_>| it.is_outdated && is_unresponsive(it, now_unix_ms);
    // A peer that the manifest no longer asks for is drained by the scaling decision. It is replaced here
    // only if it does not respond.
    let candidates = outdated.into_iter().filter(|it| it.is_wanted || hangs(it));
    // A pool whose new application fails must not hold up the other pools.
    let is_failing = |member: &&Member<'_>| !member.is_outdated && member.has_unready_application();
    let failing_pools: BTreeSet<&str> =
        members.wanted().filter(is_failing).map(|member| member.pool).collect();
    let order = |member: &&Member<'_>| {
        let is_kept = failing_pools.contains(member.pool) && !member.has_unready_application();
        (!hangs(member), is_kept, replacement_order(member, members))
    };
    let Some(candidate) = candidates.min_by_key(order) else {
        return rollout;
    };
    let others = members.wanted().filter(|it| !(hangs(candidate) && hangs(it)));
    let failing = members.leaving().filter(|it| fails_with_newest(it, candidate.pool));
    let mut others = others.chain(failing).filter(|it| it.name != candidate.name);
    let find_obstacle = |other: &Member<'_>| {
        members.health_problem(other).or_else(|| doubt_application(other, candidate, now_unix_ms))
    };
    if let Some((member, problem)) = others.find_map(|other| Some((other, find_obstacle(other)?))) {
        if problem.is_persistent || is_overdue(member, now_unix_ms) {
            stop(&mut rollout, member, &problem.description, done, total);
        } else {
            let facts = format!("Peer {} {}; the rollout waits for it.", member.name, problem.description);
            rollout.report(Finding::progressing(Reason::ReplacingPeers, facts));
        }
    } else if hangs(candidate) {
        rollout.steps.extend(replace(candidate, "it has been unready and unresponsive for several minutes"));
    } else if members.has_partners && holds_only_private(candidate, now_unix_ms) {
        let because = "its unreplicated transactions are waiting for a partner, and stay on its volume";
        rollout.steps.extend(replace(candidate, because));
    } else {
        drain_or_replace(&mut rollout, candidate, now_unix_ms, drain_deadline_ms, done, total);
    }
    rollout
}

/// Why the application of `other` suggests that the newest template would break the pod of `candidate`.
fn doubt_application(other: &Member<'_>, candidate: &Member<'_>, now_unix_ms: i64) -> Option<HealthProblem> {
    if other.is_outdated || other.pool != candidate.pool || candidate.has_unready_application() {
        return None;
    }
    let application = other.pod?.application.as_ref()?;
    let steady_ms = if application.has_restarted { STARTING_MS } else { APPLICATION_STEADY_MS };
    let description = match &application.trouble {
        Some(trouble) => {
            format!("runs, but its application does not: {}", without_full_stop(&trouble.message))
        }
        None if !application.is_ready => "runs, but its application is not ready".to_owned(),
        None if other.readiness_age_ms(now_unix_ms) < steady_ms => {
            "has an application that has just started".to_owned()
        }
        None => return None,
    };
    Some(HealthProblem { description, is_persistent: application.trouble.is_some() })
}

/// Whether the peer has drained for a while, and what is left is of private registers. All own peers are
/// linked to it by then, so the other members of those registers belong to partners.
fn holds_only_private(member: &Member<'_>, now_unix_ms: i64) -> bool {
    let drain = member.pod.and_then(|pod| pod.drain.as_ref());
    let is_left = |report: &ObservedPeer| {
        report.state == PeerState::Draining
            && report.outbox > 0
            && report.own_peers.is_some_and(|own| own.outbox_open == 0)
    };
    drain.is_some_and(|drain| now_unix_ms - drain.since_unix_ms >= PRIVATE_DRAIN_MS)
        && member.report().is_some_and(is_left)
}

fn is_being_deleted(member: &Member<'_>) -> bool {
    member.pod.is_none_or(|pod| pod.is_terminating)
}

/// Whether the peer's container has ended or cannot start. A container that has never started and has no
/// known failure counts as starting until `STARTING_MS` has passed.
fn has_stopped(member: &Member<'_>, now_unix_ms: i64) -> bool {
    let is_late = member.readiness_age_ms(now_unix_ms) > STARTING_MS;
    let does_not_run = member.pod.is_some_and(|pod| {
        !pod.is_ready && !pod.is_running && (pod.has_started || pod.trouble.is_some() || is_late)
    });
    does_not_run && member.report().is_none()
}

/// Whether a leaving peer shows that peers of this pool do not start with the newest template.
fn fails_with_newest(member: &Member<'_>, pool: &str) -> bool {
    // A peer that crashes repeatedly still runs at times, so the check does not use `is_running`.
    let cannot_start =
        member.pod.is_some_and(|pod| pod.node.is_some() && !pod.is_ready && pod.trouble.is_some());
    member.pool == pool && !member.is_outdated && !is_being_deleted(member) && cannot_start
}

/// Whether the peer hangs or its node is unreachable. Its container may still be running, and may recover by
/// itself.
fn is_unresponsive(member: &Member<'_>, now_unix_ms: i64) -> bool {
    member.report().is_none()
        && member.pod.is_some_and(|pod| !pod.is_ready && pod.is_running && !pod.is_terminating)
        && member.readiness_age_ms(now_unix_ms) > STARTING_MS
}

fn is_overdue(member: &Member<'_>, now_unix_ms: i64) -> bool {
    member.pod.is_some() && member.readiness_age_ms(now_unix_ms) > UNHEALTHY_MS
}

/// Sort key for the order of replacement: unhealthy peers, then a peer whose drain has begun, then pods whose
/// application fails, then pools other than the default pool, then the highest ordinals. The lowest ordinals
/// come last, because they are the bootstrap addresses of all other peers.
fn replacement_order(member: &Member<'_>, members: &Members<'_>) -> impl Ord + use<> {
    let is_unhealthy = member.is_wanted && members.health_problem(member).is_some();
    let drained = member.pod.is_some_and(|pod| pod.drain.is_some());
    let first = is_unhealthy && (drained || member.report().is_some());
    (
        !first,
        !drained,
        !member.has_unready_application(),
        member.pool == names::POOL,
        u32::MAX - member.ordinal,
    )
}

fn replace(member: &Member<'_>, because: &str) -> Option<Step> {
    let pod = member.pod?;
    Some(Step::ReplacePod {
        pod: pod.name.clone(),
        uid: pod.uid.clone(),
        why: format!("Peer {} is restarted with the newest template: {because}.", member.name),
    })
}

/// Reports that the rollout has stopped until a person fixes this peer.
fn stop(rollout: &mut Decision, member: &Member<'_>, problem: &str, done: usize, total: usize) {
    let remedy = if member.is_outdated {
        "Fix that, or delete the pod, and the rollout continues."
    } else {
        "Correct the manifest or fix the reported error, and the rollout continues."
    };
    let facts = format!(
        "The rollout has stopped after {done} of {total} peers: peer {} {problem}. The other peers are not replaced.",
        member.name
    );
    rollout.findings.clear();
    rollout.report(Finding::degraded(Reason::RolloutStopped, facts, remedy).with_cause_at(&member.name));
}

/// Called when all other peers are healthy. Replaces the candidate if they hold all its transactions, and
/// drains it otherwise. A candidate that does not answer stops the rollout, and the only peer of a network is
/// replaced without a drain.
fn drain_or_replace(
    rollout: &mut Decision,
    candidate: &Member<'_>,
    now_unix_ms: i64,
    drain_deadline_ms: u64,
    done: usize,
    total: usize,
) {
    let Some(report) = candidate.report() else {
        let problem = "does not answer, so the operator cannot tell whether it has unreplicated transactions";
        return stop(rollout, candidate, problem, done, total);
    };
    if total == 1 {
        rollout
            .steps
            .extend(replace(candidate, "it is the only peer, and its volume keeps its transactions"));
        return;
    }
    if report.outbox == 0 {
        let because = "the other peers are healthy and hold all its transactions";
        rollout.steps.extend(replace(candidate, because));
        return;
    }
    if candidate.is_drained() {
        rollout.steps.extend(replace(candidate, "it has handed over the transactions that only it held"));
        return;
    }
    let drain = |peer| Step::Drain { peer, leaving: Vec::new(), leave: false };
    rollout.steps.extend(candidate.address().map(drain));
    let Some(drain) = candidate.pod.and_then(|pod| pod.drain.as_ref()) else { return };
    let name = &candidate.name;
    if now_unix_ms > drain.since_unix_ms.saturating_add_unsigned(drain_deadline_ms) {
        let facts = format!(
            "The rollout has stopped: peer {name} still holds transactions that no other peer holds{}.",
            in_parentheses(&drain.reason)
        );
        let step = "It keeps trying to hand them over; check the links between the peers.";
        rollout.report(Finding::degraded(Reason::RolloutStopped, facts, step).with_cause_at(name));
    } else {
        let facts = format!("Peer {name} hands over transactions that only it holds before it is replaced.");
        rollout.report(Finding::progressing(Reason::ReplacingPeers, facts));
    }
}
