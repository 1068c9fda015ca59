//! Arranges the peers that cannot be dialled in a ring by id, to choose which of them link to each other. The
//! ring keeps them connected with two links each. *Chords*, which are links across the ring, shorten the way
//! to a logarithmic number of hops. A peer that joins or leaves changes only the links next to it.

use crate::types::PeerId;

/// The successors among which a peer looks for one that it can link to. Guess: if half of all pairs fail, one
/// peer in 65,000 finds none.
const SUCCESSORS_MAX: usize = 16;

/// The peers that one peer may ask for a link.
#[derive(Debug, Default)]
pub(super) struct Ring {
    /// The peers with the next ids, nearest first.
    pub(super) successors: Vec<PeerId>,
    /// The peer across the ring that this peer asks for a link, if any.
    pub(super) chord: Option<PeerId>,
}

impl Ring {
    /// Computes the view of `me`. `others` are the other peers of the ring, sorted by id.
    pub(super) fn new(me: PeerId, others: &[PeerId]) -> Self {
        let (before, after) = others.split_at(others.partition_point(|peer| *peer < me));
        let successors = after.iter().chain(before).copied().take(SUCCESSORS_MAX).collect();
        // Two peers have a chord if each is nearest to the other, so no peer has two. The lower id asks for
        // it.
        let nearest_to = |one: PeerId| {
            let candidates = others.iter().copied().chain([me]).filter(|peer| *peer != one);
            candidates.min_by_key(|peer| chord_distance(one, *peer))
        };
        let chord = nearest_to(me).filter(|peer| me < *peer && nearest_to(*peer) == Some(me));
        Self { successors, chord }
    }
}

/// A distance that is independent of the order of the ring: the ring sorts by the first bits of the ids, and
/// the rotation makes later bits count most. For about seven peers in ten, being nearest is mutual, so they
/// have a chord.
fn chord_distance(one: PeerId, other: PeerId) -> u64 {
    (one.prefix() ^ other.prefix()).rotate_left(32)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn three_links_a_peer_connect_two_hundred_peers_in_few_hops() {
        let all: BTreeSet<PeerId> = (0..200).map(|number| PeerId::of_uri(&number.to_string())).collect();
        let mut links = BTreeSet::new();
        for me in &all {
            let others: Vec<PeerId> = all.iter().copied().filter(|peer| peer != me).collect();
            let ring = Ring::new(*me, &others);
            for peer in ring.chord.into_iter().chain([ring.successors[0]]) {
                links.extend([(*me, peer), (peer, *me)]);
            }
        }
        assert!(all.iter().all(|me| links.iter().filter(|(from, _)| from == me).count() <= 3));
        let mut reached = BTreeSet::from([PeerId::of_uri("0")]);
        for _ in 0..16 {
            let next: Vec<PeerId> =
                links.iter().filter(|(from, _)| reached.contains(from)).map(|(_, to)| *to).collect();
            reached.extend(next);
        }
        assert_eq!(reached, all);
    }
}
