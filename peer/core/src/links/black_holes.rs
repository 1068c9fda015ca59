//! Handles path MTU black holes: the connection is up and small frames pass, but a large frame, such as a
//! chunk of a body, never arrives and blocks everything behind it. The cause is a firewall or tunnel that
//! silently drops oversized packets (RFC 2923 § 2.1).
//!
//! Counts, per peer, the consecutive links that ended this way. The next link starts with small frames, one
//! at a time, and tries one large frame after a pause.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::PeerId;
use crate::view::Size;

/// A frame of more bytes proves that large data passes. Guess: more than any packet of a path that drops
/// large ones.
pub(super) const LARGE_BYTES: u32 = 4 * 1024;
/// Pause before the first large frame after a link was broken by large data; doubles with each further such
/// link. Guess: the backlog needs a few seconds.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Upper bound of that pause. Guess: paths are repaired within minutes.
const PAUSE_MAX: Duration = Duration::from_secs(160);
/// Maximum number of peers tracked. Further ones are ignored.
const PEERS_MAX: usize = 1024;

/// Consecutive links broken by large data, per peer.
#[derive(Debug, Default)]
pub(crate) struct BlackHoles(BTreeMap<PeerId, u32>);

impl BlackHoles {
    pub(crate) fn size(&self) -> Size {
        Size { name: "peers whose path drops large data", len: self.0.len(), max: PEERS_MAX }
    }

    /// Records that a link to this peer has ended while a large frame on it was unacknowledged.
    pub(super) fn note_dropped(&mut self, peer: PeerId) {
        if self.0.len() < PEERS_MAX || self.0.contains_key(&peer) {
            let broken_links = self.0.entry(peer).or_default();
            *broken_links = broken_links.saturating_add(1);
        }
    }

    /// Forgets the peer's broken links, because a large frame has reached the peer.
    pub(super) fn note_passed(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    /// How long a new link to this peer carries only small frames; `None` if no link to it was broken by
    /// large data.
    pub(super) fn pause(&self, peer: &PeerId) -> Option<Duration> {
        let broken_links = self.0.get(peer)?;
        Some(PAUSE_MIN.saturating_mul(1 << (broken_links - 1).min(8)).min(PAUSE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_each_link_that_breaks_and_ends_when_large_data_passes() {
        let mut black_holes = BlackHoles::default();
        let peer = PeerId::of_uri("a");
        let pauses: Vec<u64> = (0..7)
            .map(|_| {
                black_holes.note_dropped(peer);
                black_holes.pause(&peer).map_or(0, |pause| pause.as_secs())
            })
            .collect();
        assert_eq!(pauses, [10, 20, 40, 80, 160, 160, 160]);
        black_holes.note_passed(&peer);
        assert_eq!(black_holes.pause(&peer), None);
        for number in 0..2 * PEERS_MAX {
            black_holes.note_dropped(PeerId::of_uri(&number.to_string()));
        }
        assert_eq!(black_holes.size().len, PEERS_MAX);
    }
}
