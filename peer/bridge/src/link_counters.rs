//! Counts failures and round-trip times for each remote peer since the bridge started. Sorcha shows these
//! statistics in its list of peers.

use std::collections::HashMap;

use sorcha_proto::v1::PeerInfo;

/// Of one peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LinkCounts {
    /// Links that have ended, and outages in which dials have failed.
    pub(crate) failures: u32,
    /// The lowest and the highest smoothed round trip; 0: none was measured.
    pub(crate) rtt_min_us: u64,
    pub(crate) rtt_max_us: u64,
    linked_since_unix_ms: u64,
    is_failing: bool,
}

/// By SPIFFE URI.
#[derive(Debug, Default)]
pub(crate) struct LinkCounters(HashMap<String, LinkCounts>);

impl LinkCounters {
    /// Takes the peer's current list, and forgets peers that it no longer has.
    pub(crate) fn observe(&mut self, peers: &[PeerInfo]) {
        let before = std::mem::take(&mut self.0);
        for peer in peers {
            let mut counts = before.get(&peer.uri).copied().unwrap_or_default();
            let has_ended = ![0, peer.linked_since_unix_ms].contains(&counts.linked_since_unix_ms);
            let is_refused = !peer.linked && !peer.last_error.is_empty();
            counts.failures += u32::from(has_ended || is_refused && !counts.is_failing);
            counts.is_failing = !peer.linked && (counts.is_failing || has_ended || is_refused);
            counts.linked_since_unix_ms = peer.linked_since_unix_ms;
            if peer.rtt_us > 0 {
                counts.rtt_min_us =
                    if counts.rtt_min_us == 0 { peer.rtt_us } else { counts.rtt_min_us.min(peer.rtt_us) };
                counts.rtt_max_us = counts.rtt_max_us.max(peer.rtt_us);
            }
            self.0.insert(peer.uri.clone(), counts);
        }
    }

    pub(crate) fn of(&self, peer: &PeerInfo) -> LinkCounts {
        self.0.get(&peer.uri).copied().unwrap_or_default()
    }

    /// Returns the failures so far.
    pub(crate) fn reset_failures(&mut self, peer: &PeerInfo) -> u32 {
        self.0.get_mut(&peer.uri).map_or(0, |counts| std::mem::take(&mut counts.failures))
    }
}
