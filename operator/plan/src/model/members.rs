//! Joins the manifest and the observed pods and volume claims into one list of peers, for the planner's
//! decisions and the status.
//!
//! A peer is "wanted" if the manifest asks for it, and "leaving" otherwise. A leaving peer that may hold the
//! only copy of a transaction is drained before it is removed, unless no peer stays.

use std::collections::BTreeMap;

use crate::model::network::Validated;
use crate::model::observed::{ObservedClaim, ObservedNetwork, ObservedPeer, ObservedPod};
use crate::model::peer_state::PeerState;
use crate::model::step::PeerAddress;
use crate::names;
use crate::wording::without_full_stop;
use sorcha_peer_core::types::bounds::GRID_PEERS_MIN;

/// Highest ordinal of a pod or claim that is considered; it follows from the CRD's limit on `replicas`.
const ORDINAL_MAX: u32 = 9_999;
/// A pod may be unscheduled this long while its volume is created, in milliseconds (a guess).
pub(crate) const SCHEDULING_MS: i64 = 15 * 1000;
/// A peer may fail to answer this long before it is reported, in milliseconds (a guess: a start takes
/// seconds).
pub(crate) const SILENT_MS: i64 = 30 * 1000;

#[derive(Debug, Clone)]
pub(crate) struct Member<'a> {
    pub(crate) pool: &'a str,
    pub(crate) ordinal: u32,
    /// Its name, also that of its pod.
    pub(crate) name: String,
    pub(crate) uri: String,
    pub(crate) pod: Option<&'a ObservedPod>,
    pub(crate) claim: Option<&'a ObservedClaim>,
    /// The manifest asks for it.
    pub(crate) is_wanted: bool,
    /// Its StatefulSet includes it, or will once the missing set is created again.
    pub(crate) is_in_set: bool,
    /// Its pod was created from an older template than the StatefulSet has now.
    pub(crate) is_outdated: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Members<'a> {
    /// By pool, first those of the manifest in its order, then by ordinal.
    pub(crate) all: Vec<Member<'a>>,
    /// Number of wanted peers that answer.
    answering: usize,
    has_silent_peer: bool,
    /// By pool: replicas that its StatefulSet has or needs ([`set_size`]).
    sizes: BTreeMap<&'a str, u32>,
    /// No peer has a link to one of the partners.
    pub(crate) has_unlinked_partner: bool,
    /// Retired ones included.
    pub(crate) has_partners: bool,
    now_unix_ms: i64,
}

/// Replicas that a pool's StatefulSet has, or needs to keep every peer that may hold the only copy of a
/// transaction.
///
/// A quota can block the StatefulSet controller, so that pods above `replicas` remain for a long time. If
/// such a pod restarts, it accepts transactions again, so it is counted.
///
/// If the StatefulSet is missing, the controller of a new one adopts the existing pods and deletes those
/// above its size at once. So the size must cover all existing pods, and all volumes whose transactions were
/// not handed over.
fn set_size(observed: &ObservedNetwork, pool: &str) -> u32 {
    let current = observed.pools.get(pool);
    if let Some(set) = current.filter(|current| current.uid.is_some()) {
        let accepting = set.pods.iter().filter(|(ordinal, pod)| **ordinal <= ORDINAL_MAX && accepts(pod));
        return accepting.map(|(ordinal, _)| ordinal + 1).max().unwrap_or(0).max(set.replicas);
    }
    let pods = current.into_iter().flat_map(|current| &current.pods);
    let pods = pods.filter(|(_, pod)| !pod.is_terminating).map(|(ordinal, _)| *ordinal);
    let claims = observed.claims.iter().filter(|claim| claim.pool == pool && claim.may_hold_unique_data());
    let ordinals = pods.chain(claims.map(|claim| claim.ordinal)).filter(|ordinal| *ordinal <= ORDINAL_MAX);
    ordinals.max().map_or(0, |last| last + 1)
}

/// Whether the peer in a pod answers, and accepts transactions.
fn accepts(pod: &ObservedPod) -> bool {
    let report = pod.report();
    !pod.is_terminating && report.is_some_and(|report| report.state != PeerState::Draining)
}

impl<'a> Members<'a> {
    pub(crate) fn new(network: &'a Validated, observed: &'a ObservedNetwork) -> Self {
        let claims: BTreeMap<(&str, u32), &ObservedClaim> =
            observed.claims.iter().map(|claim| ((claim.pool.as_str(), claim.ordinal), claim)).collect();
        let mut all = Vec::new();
        let mut sizes = BTreeMap::new();
        for (pool, wanted) in observed.pools_with_removed(network) {
            let current = observed.pools.get(pool);
            let size = set_size(observed, pool);
            sizes.insert(pool, size);
            let is_made_again =
                network.pool(pool).is_some() || current.is_some_and(|current| current.uid.is_some());
            let pods = current.into_iter().flat_map(|current| current.pods.keys());
            let last = pods.filter(|ordinal| **ordinal <= ORDINAL_MAX).max().map_or(0, |last| last + 1);
            let newest = current.filter(|current| current.is_settled && current.uid.is_some());
            let newest = newest.and_then(|current| current.update_revision.as_ref());
            for ordinal in 0..wanted.max(last).max(size) {
                let name = names::peer(&network.name, pool, ordinal);
                let pod = current.and_then(|current| current.pods.get(&ordinal));
                let revision = pod.and_then(|pod| pod.revision.as_ref());
                all.push(Member {
                    uri: network.peer_uri(&name),
                    claim: claims.get(&(pool, ordinal)).copied(),
                    is_wanted: ordinal < wanted,
                    is_in_set: ordinal < size && (is_made_again || pod.is_some()),
                    pool,
                    ordinal,
                    name,
                    pod,
                    is_outdated: revision.zip(newest).is_some_and(|(revision, newest)| revision != newest),
                });
            }
        }
        let answering = all.iter().filter(|it| it.is_wanted && it.report().is_some()).count();
        let is_linked = |domain: &str| {
            all.iter()
                .filter_map(|member| member.report()?.partner(domain))
                .any(|partner| partner.is_linked || partner.is_linked_indirectly)
        };
        let has_unlinked_partner = network.active_partners().any(|partner| !is_linked(&partner.trust_domain));
        let has_partners = network.partners().next().is_some();
        let has_silent_peer = answering < network.peers() as usize;
        Self {
            all,
            answering,
            has_silent_peer,
            sizes,
            has_unlinked_partner,
            has_partners,
            now_unix_ms: observed.now_unix_ms,
        }
    }

    /// The reports of all peers that answer.
    pub(crate) fn reports(&self) -> Vec<&'a ObservedPeer> {
        self.all.iter().filter_map(Member::report).collect()
    }

    /// Replicas that the StatefulSet of a pool has, or needs when it is created again.
    pub(crate) fn set_size(&self, pool: &str) -> u32 {
        self.sizes.get(pool).copied().unwrap_or_default()
    }

    pub(crate) fn wanted(&self) -> impl Iterator<Item = &Member<'a>> {
        self.all.iter().filter(|member| member.is_wanted)
    }

    pub(crate) fn leaving(&self) -> impl Iterator<Item = &Member<'a>> {
        self.all.iter().filter(|member| !member.is_wanted)
    }

    /// Leaving peers that may hold the only copy of a transaction.
    pub(crate) fn to_drain(&self) -> impl Iterator<Item = &Member<'a>> {
        self.leaving().filter(|member| member.is_in_set && !member.can_be_removed())
    }

    /// Why a peer is not healthy; `None` if it is. A healthy peer is ready, connected to the other peers and
    /// caught up with them.
    pub(crate) fn health_problem(&self, member: &Member<'_>) -> Option<HealthProblem> {
        let unchanged_ms = member.readiness_age_ms(self.now_unix_ms);
        let temporary = |description: &str| (description.to_owned(), false);
        let (description, is_persistent) = match member.pod {
            None => temporary("has no pod"),
            Some(pod) if pod.is_terminating => temporary("is being stopped"),
            Some(ObservedPod { is_ready: false, trouble: Some(trouble), .. }) => {
                let why = without_full_stop(&trouble.message);
                (format!("does not run: {why}"), unchanged_ms > SCHEDULING_MS)
            }
            Some(pod) if !pod.is_ready => temporary("is not ready"),
            Some(pod) => match &pod.peer {
                None => temporary("was not asked yet"),
                Some(Err(why)) => {
                    (format!("does not answer: {}", without_full_stop(why)), unchanged_ms > SILENT_MS)
                }
                Some(Ok(ObservedPeer { store_fault: Some(fault), .. })) => {
                    (format!("cannot store: {}", without_full_stop(fault)), true)
                }
                Some(Ok(report)) => match self.missing_links(report) {
                    Some(links) => (links, false),
                    None if report.is_caught_up => return None,
                    None => temporary("catches up with the others"),
                },
            },
        };
        Some(HealthProblem { description, is_persistent })
    }

    /// Describes a peer's missing links; `None` if it has enough. Below `GRID_PEERS_MIN` peers it needs a
    /// link to every other peer. In a larger network it must be online and know all of them.
    ///
    /// Peers of partners neither count nor are missed. A peer's `state` depends on them, so it is not used if
    /// there are any.
    pub(crate) fn missing_links(&self, report: &ObservedPeer) -> Option<String> {
        let others = self.answering.saturating_sub(1);
        if let Some(own) = report.own_peers.filter(|own| own.known < report.peers_known) {
            let is_linked = if own.is_full_mesh && others + 1 < GRID_PEERS_MIN {
                own.linked as usize >= others
            } else {
                own.reachable as usize >= others && (others == 0 || report.peers_linked > 0)
            };
            return (!is_linked).then(|| format!("is linked to {} of {others} others", own.linked));
        }
        let linked = if others + 1 < GRID_PEERS_MIN {
            report.peers_linked as usize >= others
        } else {
            // A peer is degraded while one of its neighbours is down. That must not keep a rollout from
            // replacing the neighbour.
            let is_excused = report.state == PeerState::Degraded && self.has_silent_peer;
            (report.state == PeerState::Online || is_excused) && report.peers_known as usize >= others
        };
        (!linked).then(|| format!("is linked to {} of {others} others", report.peers_linked))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HealthProblem {
    /// The rest of a sentence that begins with the peer's name.
    pub(crate) description: String,
    /// The problem is unlikely to resolve without intervention.
    pub(crate) is_persistent: bool,
}

impl<'a> Member<'a> {
    /// The address at which the operator calls the peer; `None` while its pod has no address or is being
    /// deleted.
    pub(crate) fn address(&self) -> Option<PeerAddress> {
        let pod = self.pod.filter(|pod| !pod.is_terminating)?;
        PeerAddress::of(pod, self.uri.clone())
    }

    /// Its own report, if it answers.
    pub(crate) fn report(&self) -> Option<&'a ObservedPeer> {
        self.pod?.report()
    }

    /// The host that its volume is tied to; `None` if the volume can move, or if that is unknown.
    pub(crate) fn local_host(&self) -> Option<&'a str> {
        self.claim?.volume_nodes.as_ref()?.local_host()
    }

    /// Whether the peer is ready, and the application in its pod is not.
    pub(crate) fn has_unready_application(&self) -> bool {
        self.pod.is_some_and(|pod| pod.unready_application().is_some())
    }

    /// Whether its peer is ready, in a pod that is not being deleted.
    pub(crate) fn is_available(&self) -> bool {
        self.pod.is_some_and(|pod| pod.is_ready && !pod.is_terminating)
    }

    /// Whether the peer has finished a drain and has not restarted since. A restart ends the drain.
    pub(crate) fn is_drained(&self) -> bool {
        let has_finished = self.pod.and_then(|pod| pod.drain.as_ref()).is_some_and(|drain| drain.is_drained);
        has_finished && self.report().is_none_or(|report| report.state == PeerState::Draining)
    }

    /// Whether removing the peer loses no transaction: it has handed over, never held any, or the user has
    /// deleted its volume claim.
    pub(crate) fn can_be_removed(&self) -> bool {
        let Some(pod) = self.pod else { return self.is_unused() };
        let has_handed_over = pod.drain.as_ref().is_some_and(|drain| drain.is_leaving) && self.is_drained();
        let is_given_up = self.claim.is_some_and(|claim| claim.is_terminating);
        has_handed_over || is_given_up || self.is_unused()
    }

    /// Its pod, if it has one, has never accepted a transaction, and no earlier pod has left one on its
    /// volume.
    ///
    /// A running container does not count as unused, however long it has not served: its node may be
    /// unreachable and its status outdated.
    pub(crate) fn is_unused(&self) -> bool {
        let Some(pod) = self.pod else {
            return self.claim.is_none_or(|claim| claim.is_unused || !claim.may_hold_unique_data());
        };
        let is_empty = |claim: &ObservedClaim| {
            claim.is_unused || claim.capacity.is_none() || claim.was_created_with(pod)
        };
        !pod.may_have_run() && self.report().is_none() && self.claim.is_none_or(is_empty)
    }

    /// Time since its pod became ready or unready, in milliseconds.
    pub(crate) fn readiness_age_ms(&self, now_unix_ms: i64) -> i64 {
        let since = self.pod.map(|pod| pod.ready_changed_unix_ms.unwrap_or(pod.created_unix_ms));
        since.map_or(0, |since| now_unix_ms.saturating_sub(since))
    }

    pub(crate) fn age_ms(&self, now_unix_ms: i64) -> i64 {
        self.pod.map_or(0, |pod| now_unix_ms.saturating_sub(pod.created_unix_ms))
    }
}
