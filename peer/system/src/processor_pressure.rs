//! Measures how short the processor is, by how long finished work waits for the peer's main loop. That
//! includes the wait for a processor that other programs use, a container's quota, and a main loop that is
//! busy itself, and needs nothing from the system.

use std::time::Duration;

/// Waking a thread takes up to this long on an idle machine (measured in a virtual machine).
const IDLE_DELAY: Duration = Duration::from_micros(100);
/// A longer delay counts as this one: it comes from a single pause, and not from a load that lasts.
const DELAY_MAX: Duration = Duration::from_millis(5);
/// A new delay has this share in the mean (guess: a change of the load shows within some dozens of groups).
const NEW_DELAY_SHARE: f64 = 1.0 / 32.0;

/// The mean of the recent delays.
#[derive(Debug, Default)]
pub struct ProcessorPressure {
    mean_delay: Duration,
}

impl ProcessorPressure {
    /// Notes how long a result has waited for the main loop.
    pub fn note_delay(&mut self, delay: Duration) {
        self.mean_delay =
            self.mean_delay.mul_f64(1.0 - NEW_DELAY_SHARE) + delay.min(DELAY_MAX).mul_f64(NEW_DELAY_SHARE);
    }

    /// How long work waits for the processor on average; zero while that is not short.
    pub fn wait(&self) -> Duration {
        self.mean_delay.saturating_sub(IDLE_DELAY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_delays_that_last_count_and_they_are_forgotten_afterwards() {
        let mut pressure = ProcessorPressure::default();
        let mut wait_after = |count: usize, delay: Duration| {
            (0..count).for_each(|_| pressure.note_delay(delay));
            pressure.wait()
        };
        assert_eq!(wait_after(1000, IDLE_DELAY / 2), Duration::ZERO);
        assert!(wait_after(1, Duration::from_secs(10)) < 2 * IDLE_DELAY, "a single pause");
        assert!(wait_after(100, Duration::from_millis(2)) > Duration::from_micros(1500));
        assert_eq!(wait_after(200, IDLE_DELAY / 2), Duration::ZERO);
    }
}
