//! Rate-limits the log lines and events about refused declarations. The driver needs this because other peers
//! offer a refused declaration again at every exchange, at any rate.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use sorcha_peer_core::types::PeerId;

/// The same refusal is reported once in this time (guess: a person who looks at the log finds a recent line).
const PERIOD: Duration = Duration::from_secs(600);
/// Refusals that are reported in one period, in all and of one peer. The metrics count all.
const REPORTED_MAX: usize = 32;
const REPORTED_PER_PEER_MAX: usize = 8;

/// The refusals that were reported in the current period.
#[derive(Debug, Default)]
pub(super) struct RefusalFilter {
    began: Option<Instant>,
    reported: BTreeSet<(PeerId, String)>,
}

impl RefusalFilter {
    /// Whether to report that a declaration of this register from this peer was refused.
    pub(super) fn admit(&mut self, register: &str, from: PeerId, now: Instant) -> bool {
        if self.began.is_none_or(|began| now.duration_since(began) >= PERIOD) {
            self.began = Some(now);
            self.reported.clear();
        }
        self.reported.len() < REPORTED_MAX
            && self.reported.iter().filter(|(peer, _)| *peer == from).count() < REPORTED_PER_PEER_MAX
            && self.reported.insert((from, register.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_reported_once_in_a_period_and_one_peer_does_not_silence_the_others() {
        let mut filter = RefusalFilter::default();
        let now = Instant::now();
        let bob = PeerId::of_uri("bob");
        let carol = PeerId::of_uri("carol");
        assert!(filter.admit("a/orders", bob, now));
        assert!(!filter.admit("a/orders", bob, now + PERIOD / 2));
        let reported = (0..1000).filter(|number| filter.admit(&format!("a/{number}"), bob, now)).count();
        assert_eq!(reported, REPORTED_PER_PEER_MAX - 1);
        assert!(filter.admit("a/orders", carol, now));
        assert!(filter.admit("a/orders", bob, now + PERIOD));
    }
}
