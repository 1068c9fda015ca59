//! The recent rate at which a link has sent bytes.

use std::time::{Duration, Instant};

/// The length of the average. Guess: several bursts on the slowest line.
const SECONDS: u64 = 8;

#[derive(Debug)]
pub(super) struct SendRate {
    start: Instant,
    /// A ring of seconds since `start`, each with its bytes.
    seconds: [(u64, u64); SECONDS as usize],
}

impl SendRate {
    pub(super) fn new(now: Instant) -> Self {
        Self { start: now, seconds: Default::default() }
    }

    pub(super) fn add(&mut self, bytes: usize, now: Instant) {
        let second = now.duration_since(self.start).as_secs();
        let slot = &mut self.seconds[(second % SECONDS) as usize];
        let earlier = if slot.0 == second { slot.1 } else { 0 };
        *slot = (second, earlier + bytes as u64);
    }

    /// `None` in the first second.
    pub(super) fn bytes_per_second(&self, now: Instant) -> Option<u64> {
        let age = now.duration_since(self.start);
        let first = age.as_secs().saturating_sub(SECONDS - 1);
        let bytes: u64 =
            self.seconds.iter().filter(|(second, _)| *second >= first).map(|(_, bytes)| bytes).sum();
        let period = age.saturating_sub(Duration::from_secs(first));
        (age.as_secs() > 0).then(|| (bytes as f64 / period.as_secs_f64()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_follows_the_last_seconds() {
        let start = Instant::now();
        let at = |tenths: u64| start + Duration::from_millis(100 * tenths);
        let mut rate = SendRate::new(start);
        assert_eq!(rate.bytes_per_second(at(9)), None);
        (0..25).for_each(|tenth| rate.add(1_000, at(tenth)));
        assert_eq!(rate.bytes_per_second(at(25)), Some(10_000));
        (25..205).for_each(|tenth| rate.add(400, at(tenth)));
        assert_eq!(rate.bytes_per_second(at(205)), Some(4_000));
        assert_eq!(rate.bytes_per_second(at(290)), Some(0));
    }
}
