//! Decides when to ask each linked peer what its retention has removed.
//!
//! The remote peer's retention may run later than this peer's, so one request is not enough. The pauses grow:
//! for example, a link is asked 5, 10, 20 and 40 s after its first request.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::types::{LinkId, Time};
use sorcha_peer_core::view::{LagCause, LinkedPeer};

use super::observation::Observation;

/// Peers that are asked at a time. Guess.
const REQUESTS_MAX: usize = 4;
/// The longest time between two requests on a link.
const REPEAT_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone, Copy)]
struct RequestTimes {
    first: Time,
    next: Time,
}

#[derive(Debug, Default)]
pub(super) struct RequestSchedule {
    links: BTreeMap<LinkId, RequestTimes>,
    /// This field and the two counts below are from the previous observation, to notice a change.
    lag: Option<LagCause>,
    quarantined_origins: usize,
    retentions: usize,
}

impl RequestSchedule {
    /// Returns the peers to ask now. A peer that is catching up asks none, because a third peer may still
    /// supply what they have removed.
    pub(super) fn take_due(&mut self, observation: &Observation, now: Time) -> Vec<LinkedPeer> {
        let lag = observation.sync.lag_cause();
        let has_fetched = match lag {
            None => true,
            // This can last for good, for example after a body that did not fit on the disk. The
            // administrator must still learn what the peer has missed.
            Some(LagCause::Store) => observation.sync.is_caught_up,
            Some(LagCause::Unlinked | LagCause::CatchingUp) => false,
        };
        let may_ask = has_fetched && !observation.retentions.is_empty();
        // A lag or a quarantine can keep transactions away while the links stay up, and a new register has
        // its own losses. After each of these, all links are asked as if they were new.
        if !may_ask
            || self.lag != lag
            || self.quarantined_origins != observation.quarantined.len()
            || self.retentions != observation.retentions.len()
        {
            self.links.clear();
        }
        self.lag = lag;
        self.quarantined_origins = observation.quarantined.len();
        self.retentions = observation.retentions.len();
        if !may_ask {
            return Vec::new();
        }

        let new = RequestTimes { first: now, next: now };
        let find_times = |peer: &LinkedPeer| (peer.link, self.links.get(&peer.link).copied().unwrap_or(new));
        self.links = observation.linked.iter().map(find_times).collect();
        let mut due = observation.linked.clone();
        due.retain(|peer| self.links[&peer.link].next <= now);
        due.sort_unstable_by_key(|peer| (self.links[&peer.link].next, peer.link));
        due.truncate(REQUESTS_MAX);
        for peer in &due {
            self.links.entry(peer.link).and_modify(|times| {
                // The pause equals the time since the first request, so the pauses double.
                times.next = now + now.since(times.first).min(REPEAT_INTERVAL_MAX);
            });
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use sorcha_peer_core::sequence::Series;
    use sorcha_peer_core::types::{PeerId, WallTime};
    use sorcha_peer_core::view::{LagCause, SeriesRetention, SyncPhase, SyncState};

    use super::*;

    fn observe(phase: SyncPhase) -> Observation {
        let retention = SeriesRetention { age: Duration::from_secs(60), held_since: WallTime::default() };
        Observation {
            sync: SyncState { phase, is_caught_up: true },
            retentions: BTreeMap::from([(Series::AllOpen, retention)]),
            linked: vec![LinkedPeer { link: LinkId(1), id: PeerId::of_uri("other"), is_partial: false }],
            quarantined: BTreeSet::new(),
            held_back: Some(Vec::new()),
            latest_time: None,
        }
    }

    #[test]
    fn a_link_is_asked_ever_more_seldom_and_anew_after_a_lag() {
        let mut schedule = RequestSchedule::default();
        let is_asked = |second: &u64| {
            let phase =
                if *second == 50 { SyncPhase::Behind(LagCause::CatchingUp) } else { SyncPhase::Synced };
            !schedule.take_due(&observe(phase), Time::from_micros(second * 1_000_000)).is_empty()
        };
        let asked: Vec<u64> = (0..=70).step_by(5).filter(is_asked).collect();
        assert_eq!(asked, [0, 5, 10, 20, 40, 55, 60, 65]);
    }

    #[test]
    fn a_peer_whose_disk_refuses_a_transaction_still_asks_and_begins_anew_when_it_has_room() {
        let mut schedule = RequestSchedule::default();
        let is_asked = |second: &u64| {
            let phase = if *second < 50 { SyncPhase::Behind(LagCause::Store) } else { SyncPhase::Synced };
            !schedule.take_due(&observe(phase), Time::from_micros(second * 1_000_000)).is_empty()
        };
        let asked: Vec<u64> = (0..=65).step_by(5).filter(is_asked).collect();
        assert_eq!(asked, [0, 5, 10, 20, 40, 50, 55, 60]);
    }
}
