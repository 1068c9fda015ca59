//! Round-trip time estimate of one link with the timeouts derived from it, and the mean over all links.

use std::time::Duration;

/// One-way delay that is assumed while nothing is measured. Guess: one continent.
const DELAY_UNMEASURED: Duration = Duration::from_millis(25);

/// The smoothed round-trip time and its variation, as in RFC 6298 § 2. Both are zero until the first
/// measurement.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Rtt {
    smoothed_us: u64,
    variation_us: u64,
}

impl Rtt {
    pub(crate) fn sample(&mut self, rtt: Duration) {
        let us = rtt.as_micros() as u64;
        if self.smoothed_us == 0 {
            self.smoothed_us = us.max(1);
            self.variation_us = us / 2;
        } else {
            self.variation_us = (3 * self.variation_us + self.smoothed_us.abs_diff(us)) / 4;
            self.smoothed_us = ((7 * self.smoothed_us + us) / 8).max(1);
        }
    }

    /// The smoothed round-trip time; `None` until the first measurement.
    pub(crate) fn smoothed(&self) -> Option<Duration> {
        (self.smoothed_us > 0).then(|| Duration::from_micros(self.smoothed_us))
    }

    /// How long to wait before also asking another peer. Shorter than `timeout`, because a second request is
    /// cheap. Guess: three in four responses arrive within 1.5 times the mean (lognormal delays, sigma 0.5).
    pub(crate) fn answer(&self) -> Duration {
        self.smoothed().map_or_else(|| self.timeout(), |smoothed| smoothed * 3 / 2)
    }

    /// How long to wait for an answer: smoothed + 4 variations; 1 s while nothing is measured (RFC 6298 §
    /// 2.1).
    pub(crate) fn timeout(&self) -> Duration {
        if self.smoothed_us == 0 {
            Duration::from_secs(1)
        } else {
            Duration::from_micros(self.smoothed_us + 4 * self.variation_us)
        }
    }
}

/// Moving averages of the round-trip times of all links, in microseconds; zero while nothing is measured.
#[derive(Debug, Default)]
pub(super) struct MeanRtt {
    current_us: u64,
    /// The average of each link's shortest recent round trip, which includes no time in queues.
    idle_us: u64,
}

impl MeanRtt {
    /// Adds a measurement. `shortest`: the shortest recent round trip of its link.
    pub(super) fn sample(&mut self, rtt: Duration, shortest: Duration) {
        for (mean_us, sample) in [(&mut self.current_us, rtt), (&mut self.idle_us, shortest)] {
            let us = sample.as_micros() as u64;
            *mean_us = if *mean_us == 0 { us } else { (15 * *mean_us + us) / 16 };
        }
    }

    pub(super) fn idle(&self) -> Duration {
        Duration::from_micros(self.idle_us)
    }

    pub(super) fn one_way_delay(&self) -> Duration {
        if self.current_us == 0 { DELAY_UNMEASURED } else { Duration::from_micros(self.current_us / 2) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_are_smoothed_after_rfc_6298() {
        let mut rtt = Rtt::default();
        assert_eq!(rtt.timeout(), Duration::from_secs(1));
        rtt.sample(Duration::from_millis(100));
        assert_eq!(rtt.timeout(), Duration::from_millis(300));
        rtt.sample(Duration::from_millis(200));
        assert_eq!(rtt.smoothed(), Some(Duration::from_micros(112_500)));
    }
}
