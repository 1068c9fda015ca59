//! Counts the complete copies of a network's data, which evictions and the condition `Ready` follow.
//!
//! An eviction may be the end of a disk. It loses nothing if every confirmed transaction has a second copy.
//! That is known only when the network is *whole*: every peer is linked to the others and has caught up with
//! them, and no peer is leaving. See docs/internals/operator.md#evictions.

use crate::model::members::{Member, Members};
use crate::model::observed::ObservedPod;

/// With fewer peers, a peer that is down leaves no two peers that could compare their stores.
const PEERS_TO_SPARE_ONE: usize = 3;

pub(crate) struct Copies<'a> {
    members: &'a Members<'a>,
    /// The peers that keep the network from being whole.
    pub(crate) obstacles: Vec<CopyObstacle<'a>>,
}

/// A peer that is not known to be a complete copy, or is leaving.
pub(crate) struct CopyObstacle<'a> {
    pub(crate) member: &'a Member<'a>,
    /// The rest of a sentence that begins with the peer's name.
    pub(crate) description: String,
}

impl<'a> Copies<'a> {
    pub(crate) fn count(members: &'a Members<'a>) -> Self {
        let is_alone = list_present(members).count() == 1;
        let describe = |member: &Member<'_>| {
            if !member.is_wanted {
                Some("is leaving".to_owned())
            } else if member.claim.is_some_and(|claim| claim.is_terminating) {
                Some("has a volume claim that is being deleted".to_owned())
            } else if is_alone && member.report().is_some() {
                // It can lack only the transactions of partners, which may be unreachable for days.
                None
            } else {
                members.health_problem(member).map(|problem| problem.description)
            }
        };
        let obstacles = list_present(members)
            .filter_map(|member| Some(CopyObstacle { member, description: describe(member)? }))
            .collect();
        Self { members, obstacles }
    }

    pub(crate) fn is_whole(&self) -> bool {
        self.obstacles.is_empty()
    }

    /// The pods that lack [`crate::names::LABEL_COPY`].
    pub(crate) fn unlabelled_pods(&self) -> impl Iterator<Item = &'a ObservedPod> + use<'a> {
        self.members.all.iter().filter_map(|member| member.pod).filter(|pod| !pod.has_copy_label)
    }

    /// Why the data does not allow the condition `Ready`: a peer is copying, or a new pod cannot be
    /// confirmed as a copy. `None` if no peer answers, because nothing is known about the data then.
    pub(crate) fn find_incomplete(&self) -> Option<&CopyObstacle<'a>> {
        let is_copying = |obstacle: &&CopyObstacle<'_>| {
            obstacle.member.report().is_some_and(|report| !report.is_caught_up)
        };
        let is_awaited = self.unlabelled_pods().next().is_some() && !self.members.reports().is_empty();
        self.obstacles.iter().find(is_copying).or(self.obstacles.first().filter(|_| is_awaited))
    }

    /// The peer of a network of one peer, if its volume would be lost with its node.
    pub(crate) fn find_only_local_copy(&self) -> Option<&'a Member<'a>> {
        let mut present = list_present(self.members);
        present.next().filter(|member| present.next().is_none() && member.local_host().is_some())
    }

    /// The ready, labelled pods that an eviction must leave: all but one, or all.
    pub(crate) fn min_available(&self) -> usize {
        let peers = list_present(self.members).count();
        let spares_one = match self.obstacles.as_slice() {
            [] => self.find_only_local_copy().is_none(),
            // Kubernetes does not count this pod, so it is the only one that can be evicted.
            [CopyObstacle { member, .. }] => {
                member.is_wanted && !is_counted_by_budget(member) && peers >= PEERS_TO_SPARE_ONE
            }
            _ => false,
        };
        peers.saturating_sub(usize::from(spares_one))
    }

    /// Whether the budgets refuse to evict this peer's running pod because of an obstacle.
    pub(crate) fn holds_back(&self, member: &Member<'_>) -> bool {
        let is_spared = self.min_available() < list_present(self.members).count()
            && member.pod.is_some_and(|pod| pod.has_copy_label && !pod.is_ready);
        !self.is_whole() && !is_spared
    }
}

/// The peers that are wanted, or have not left yet.
fn list_present<'a>(members: &'a Members<'a>) -> impl Iterator<Item = &'a Member<'a>> {
    members.all.iter().filter(|member| member.is_wanted || member.is_in_set || member.pod.is_some())
}

fn is_counted_by_budget(member: &Member<'_>) -> bool {
    member.pod.is_some_and(|pod| pod.has_copy_label && pod.is_ready && !pod.is_terminating)
}
