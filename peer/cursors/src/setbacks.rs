//! Notices that the consumers of a cursor achieve nothing, although they keep taking batches.
//!
//! A *setback* is a batch in which nothing was processed, and a transaction has failed at its last attempt or
//! later. Earlier failures are part of the retries that the consumer has asked for.
//!
//! It is also a setback if a worker returns a batch untouched or lets its lease expire. An anonymous consumer
//! may do both while it is healthy: it may only look at a batch, and need not renew its lease.

use std::time::Duration;

use sorcha_peer_core::types::Time;

/// So many setbacks in a row, over at least `STUCK_AFTER`, mean that the cursor is stuck. Both are guesses:
/// a restart of the consumers' database stays below them.
const STUCK_COUNT: u32 = 10;
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// An expired lease counts as this many setbacks, because each takes the whole time of a lease.
const EXPIRY_WEIGHT: u32 = 4;

/// The setbacks since the last progress.
#[derive(Debug, Default)]
pub(crate) struct Setbacks {
    count: u32,
    /// The times of the first and of the latest setback.
    span: Option<(Time, Time)>,
}

impl Setbacks {
    pub(crate) fn note_batch(&mut self, now: Time) {
        self.add(1, now);
    }

    pub(crate) fn note_expiry(&mut self, now: Time) {
        self.add(EXPIRY_WEIGHT, now);
    }

    fn add(&mut self, weight: u32, now: Time) {
        self.count = self.count.saturating_add(weight);
        self.span = Some((self.span.map_or(now, |(first, _)| first), now));
    }

    /// Forgets the setbacks, because the cursor has made progress.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Whether there were enough setbacks, for long enough, to tell an administrator.
    pub(crate) fn are_lasting(&self) -> bool {
        self.count >= STUCK_COUNT && self.span.is_some_and(|(first, last)| last.since(first) >= STUCK_AFTER)
    }
}
