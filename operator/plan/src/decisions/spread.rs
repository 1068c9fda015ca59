//! Spreads peers again that share a node or a zone. The operator deletes one pod whose volume can move, and
//! the scheduler puts the new pod on a free node.
//!
//! The scheduler may choose otherwise, for example because the free node is full. The peer's volume claim
//! therefore records the free nodes, and no peer of the pool is restarted for the same nodes again.

use sorcha_crds::Pool;

use crate::model::copies::Copies;
use crate::model::members::{Member, Members};
use crate::model::network::Validated;
use crate::model::observed::{ObservedClaim, ObservedNetwork, ObservedNode};
use crate::model::sharing::{self, Sharing};
use crate::model::step::Step;
use crate::sha256;

/// Every peer must have been ready this long before one moves, in milliseconds (a guess: longer than the
/// pause between the drains of two nodes).
const SETTLED_MS: i64 = 60 * 1000;
const DIGEST_CHARACTERS: usize = 16;

/// At most one move. The caller makes sure that no rollout is under way.
pub(crate) fn decide(
    network: &Validated,
    observed: &ObservedNetwork,
    members: &Members<'_>,
    copies: &Copies<'_>,
) -> Vec<Step> {
    let Some(nodes) = observed.nodes.as_deref() else { return Vec::new() };
    if !copies.is_whole() {
        return Vec::new();
    }
    let is_settled = |member: &Member<'_>| {
        let node = member.pod.and_then(|pod| nodes.get(pod.node.as_ref()?));
        member.readiness_age_ms(observed.now_unix_ms) >= SETTLED_MS
            && !member.has_unready_application()
            && node.is_some_and(ObservedNode::is_in_service)
    };
    let may_move = members.wanted().all(is_settled) && observed.pools.values().all(|pool| pool.is_settled);
    let mut steps = Vec::new();
    let mut first_move = None;
    for pool in &network.pools {
        let mut shared = sharing::find(pool, observed, members);
        shared.retain(|sharing| !sharing.free_nodes.is_empty());
        if shared.is_empty() {
            let marked = list_claims(pool, observed).filter(|claim| claim.moved_for.is_some());
            steps.extend(marked.map(|claim| Step::MarkMoved { claim: claim.name.clone(), free_nodes: None }));
        } else if may_move && first_move.is_none() {
            first_move = plan_move(pool, observed, &shared);
        }
    }
    steps.extend(first_move.into_iter().flatten());
    steps
}

fn list_claims<'a>(pool: &'a Pool, observed: &'a ObservedNetwork) -> impl Iterator<Item = &'a ObservedClaim> {
    observed.claims.iter().filter(|claim| claim.pool == pool.name)
}

/// The pod is deleted before the attempt is recorded, so that a failed request does not use up the attempt.
fn plan_move(pool: &Pool, observed: &ObservedNetwork, shared: &[Sharing<'_>]) -> Option<[Step; 2]> {
    let names: Vec<&str> =
        shared.iter().flat_map(|sharing| &sharing.free_nodes).map(|(name, _)| *name).collect();
    let digest = sha256(names.join(" "))[..DIGEST_CHARACTERS].to_owned();
    if list_claims(pool, observed).any(|claim| claim.moved_for.as_ref() == Some(&digest)) {
        return None;
    }
    let (sharing, member) = shared.iter().find_map(|sharing| Some((sharing, sharing.find_movable()?)))?;
    let pod = member.pod?;
    let why = format!(
        "Peer {} is restarted so that it can move: it shares {} {} with another peer.",
        member.name,
        sharing.domain.as_str(),
        sharing.place
    );
    Some([
        Step::ReplacePod { pod: pod.name.clone(), uid: pod.uid.clone(), why },
        Step::MarkMoved { claim: member.claim?.name.clone(), free_nodes: Some(digest) },
    ])
}
