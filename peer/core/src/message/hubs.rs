//! `Hubs`: the list of hubs that a peer is linked to (docs/internals/dissemination.md#thin-lines).

use crate::types::PeerId;

/// Most hubs that a peer uses. A peer that is linked to more peers with a configured address uses none: it is
/// part of a large network, in which a hub would only add a hop. Guess: a head office and its spares.
pub const HUBS_MAX: usize = 5;

/// At most [`HUBS_MAX`] hubs, each named by the [prefix](PeerId::prefix) of its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Hubs {
    /// The unused places are at the end, and are 0.
    prefixes: [u64; HUBS_MAX],
}

impl Hubs {
    /// Lists the first `HUBS_MAX` of these prefixes that are not 0.
    pub fn from_prefixes(prefixes: impl IntoIterator<Item = u64>) -> Self {
        let mut hubs = Self::default();
        for (place, prefix) in
            hubs.prefixes.iter_mut().zip(prefixes.into_iter().filter(|prefix| *prefix != 0))
        {
            *place = prefix;
        }
        hubs
    }

    /// The prefixes of the hubs' ids.
    pub fn prefixes(self) -> impl Iterator<Item = u64> {
        self.prefixes.into_iter().take_while(|prefix| *prefix != 0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.prefixes[0] == 0
    }

    pub(crate) fn contains(&self, peer: &PeerId) -> bool {
        self.prefixes().any(|prefix| prefix == peer.prefix())
    }

    /// Whether a hub is in both lists.
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        self.prefixes().any(|prefix| other.prefixes.contains(&prefix))
    }

    /// Whether every hub of this list is in the `other` list too.
    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        self.prefixes().all(|prefix| other.prefixes.contains(&prefix))
    }
}
