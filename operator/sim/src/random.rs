//! Every random choice of a run, from one seed.

use std::collections::BTreeMap;
use std::ops::Range;

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;

/// A generator; the same seed gives the same choices.
#[derive(Debug)]
pub(crate) struct RandomSource(ChaCha8Rng);

impl RandomSource {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// True with this probability.
    pub(crate) fn happens(&mut self, probability: f64) -> bool {
        self.0.random::<f64>() < probability
    }

    pub(crate) fn within(&mut self, range: Range<i64>) -> i64 {
        self.0.random_range(range)
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0.random_range(0..end)
    }

    /// A random element. The slice must not be empty.
    pub(crate) fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }

    /// A random key; none if the map is empty.
    pub(crate) fn pick_key<T>(&mut self, from: &BTreeMap<String, T>) -> Option<String> {
        if from.is_empty() { None } else { from.keys().nth(self.below(from.len())).cloned() }
    }
}
