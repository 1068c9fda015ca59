//! The few counters of the metrics from which the dashboard draws its charts.

/// What a peer has done since its start.
#[derive(Debug, Clone, Default)]
pub struct ActivityTotals {
    /// Transactions submitted to this peer.
    pub submitted: u64,
    /// Transactions received from other peers.
    pub received: u64,
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// Ascending bounds in seconds, each with the number of transactions that arrived within that time. The
    /// last bound is infinite.
    pub latency_buckets: Vec<(f64, u64)>,
    /// The longest time in seconds that a transaction has taken since the previous reading.
    pub recent_latency_max: f64,
}

impl ActivityTotals {
    /// The time in seconds within which `share` of the transactions since the previous reading arrived;
    /// `None` if none arrived.
    ///
    /// Interpolates within a bucket, like Prometheus' `histogram_quantile`, but only up to the longest time
    /// that a transaction has taken.
    pub fn latency_since(&self, earlier: &Self, share: f64) -> Option<f64> {
        let pairs = self.latency_buckets.iter().zip(&earlier.latency_buckets);
        let buckets = pairs.map(|(&(bound, now), &(_, before))| (bound, now.saturating_sub(before) as f64));
        let (_, total) = buckets.clone().next_back().filter(|(_, total)| *total > 0.0)?;
        let rank = share * total;
        let mut lower_bound = 0.0;
        let mut count_below = 0.0;
        for (bound, count) in buckets {
            if count >= rank {
                let bound = bound.min(self.recent_latency_max).max(lower_bound);
                return Some(
                    lower_bound + (bound - lower_bound) * (rank - count_below) / (count - count_below),
                );
            }
            lower_bound = bound;
            count_below = count;
        }
        Some(lower_bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(counts: [u64; 3]) -> ActivityTotals {
        let latency_buckets = [1.0, 2.0, f64::INFINITY].into_iter().zip(counts).collect();
        ActivityTotals { latency_buckets, recent_latency_max: 7.0, ..ActivityTotals::default() }
    }

    #[test]
    fn latency_counts_only_the_transactions_of_the_interval() {
        let earlier = totals([100, 100, 100]);
        assert_eq!(earlier.latency_since(&earlier, 0.5), None);
        let later = totals([102, 106, 108]);
        assert_eq!(later.latency_since(&earlier, 0.5), Some(1.5));
        assert_eq!(later.latency_since(&earlier, 1.0), Some(7.0));
    }

    #[test]
    fn no_latency_exceeds_that_of_the_slowest_transaction() {
        let read = |count| ActivityTotals {
            latency_buckets: vec![(60.0, 0), (3_600.0, count), (f64::INFINITY, count)],
            recent_latency_max: 105.0,
            ..ActivityTotals::default()
        };
        assert_eq!(read(100).latency_since(&read(0), 0.95), Some(102.75));
    }
}
