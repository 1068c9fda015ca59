//! Bounds the processor time of work that callers without a token can cause: TLS handshakes and checks of
//! signatures.

use std::time::Duration;

use sorcha_rate_limit::RateLimit;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The work gets one part in so many of one processor. Guess: thousands of handshakes a second, and the peer
/// keeps its speed.
const PROCESSOR_PARTS: u32 = 4;
/// How far the work may be ahead of its share, so that a few hundred callers that come together do not wait.
/// Guess.
const BURST: Duration = Duration::from_millis(200);
/// No signature takes longer; more is time in which the thread did not run.
const COST_MAX: Duration = Duration::from_millis(10);

/// Runs short pieces of work one at a time, in the order of arrival, within a share of one processor.
#[derive(Debug)]
pub(crate) struct Throttle {
    limit: Mutex<RateLimit>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self { limit: Mutex::new(RateLimit::new(Duration::ZERO, Instant::now().into_std())) }
    }
}

impl Throttle {
    pub(crate) async fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut limit = self.limit.lock().await;
        let wait = limit.wait_for(Duration::ZERO, BURST, Instant::now().into_std());
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        let began = std::time::Instant::now();
        let result = work();
        limit.charge(began.elapsed().min(COST_MAX) * PROCESSOR_PARTS, Instant::now().into_std());
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_beyond_the_burst_waits_for_its_share() {
        let throttle = Throttle::default();
        let began = Instant::now();
        throttle.run(|| ()).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        for _ in 0..=20 {
            throttle.run(|| std::thread::sleep(COST_MAX)).await;
        }
        assert!(began.elapsed() + BURST >= COST_MAX * 20 * PROCESSOR_PARTS, "{:?}", began.elapsed());
    }
}
