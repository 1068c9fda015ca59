//! What all simulated workers of a run share: their parameters, their random generator, the keepers that they
//! cannot reach, and the transactions at which they fail. A *keeper* is a peer that stores their cursors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::types::TxId;

use crate::queue::Micros;
use crate::random;
use crate::worker_mix::{KeeperFaults, WorkerMix};

/// Share of the transactions at which the workers keep failing, in a usual run and in one with thousands.
const POISON_SHARE: f64 = 0.03;
const POISON_SHARE_IN_LARGE_RUNS: f64 = 0.002;
/// If more transactions fail at once, the cursor service assumes an outage of the workers, and parks nothing.
const POISONED_MAX: usize = 8;
/// One transaction in so many kills the named workers that begin it, in a usual run and in one with
/// thousands.
const KILLER_EVERY: u64 = 60;
const KILLER_EVERY_IN_LARGE_RUNS: u64 = 2_000;
/// How often one transaction kills a worker: more often than any run allows attempts.
const KILLS_MAX: u32 = 4;

/// The part of a run that the workers are in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkerPhase {
    /// They work, and sometimes fail.
    Faulty,
    /// They make no requests.
    Resting,
    /// They work without faults, and read the last registers of their cursor.
    Healed,
}

#[derive(Debug)]
pub(super) struct Workload {
    pub(super) mix: WorkerMix,
    pub(super) phase: WorkerPhase,
    pub(super) rng: ChaCha8Rng,
    /// The keepers that no worker can reach.
    pub(super) unreachable: BTreeSet<usize>,
    /// The transactions at which the workers fail until an administrator cures them.
    pub(super) poisoned: BTreeSet<TxId>,
    /// The transactions of which it is decided whether they are poisoned.
    seen: BTreeSet<TxId>,
    /// How often each transaction has killed a worker.
    kills: BTreeMap<TxId, u32>,
}

impl Workload {
    pub(super) fn new(seed: u64, mix: WorkerMix) -> Self {
        Self {
            mix,
            phase: WorkerPhase::Faulty,
            rng: random::child(seed, "workers", 0),
            unreachable: BTreeSet::new(),
            poisoned: BTreeSet::new(),
            seen: BTreeSet::new(),
            kills: BTreeMap::new(),
        }
    }

    /// A random duration.
    pub(super) fn draw(&mut self, range: Range<Micros>) -> Micros {
        self.rng.random_range(range)
    }

    /// A random index below `count`.
    pub(super) fn pick(&mut self, count: usize) -> usize {
        self.rng.random_range(0..count)
    }

    /// Whether something with this probability happens.
    pub(super) fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability)
    }

    /// As [`Self::chance`], for a fault of a request. Only runs with all faults have those.
    pub(super) fn request_fails(&mut self, probability: f64) -> bool {
        self.mix.faults() == KeeperFaults::Any && self.worker_fails(probability)
    }

    /// As [`Self::chance`], for a fault of a worker.
    pub(super) fn worker_fails(&mut self, probability: f64) -> bool {
        self.mix.faults() != KeeperFaults::Isolation
            && self.phase != WorkerPhase::Healed
            && self.chance(probability)
    }

    /// Whether a transaction kills the worker that begins it now.
    pub(super) fn kills_worker(&mut self, id: TxId) -> bool {
        let every = if self.mix.is_large() { KILLER_EVERY_IN_LARGE_RUNS } else { KILLER_EVERY };
        if !id.prefix().is_multiple_of(every) || !self.worker_fails(1.0) {
            return false;
        }
        let kills = self.kills.entry(id).or_default();
        *kills += 1;
        *kills <= KILLS_MAX
    }

    /// Whether the workers fail at a transaction. That is decided when the first of them gets it.
    pub(super) fn is_poisoned(&mut self, id: TxId) -> bool {
        let share = if self.mix.is_large() { POISON_SHARE_IN_LARGE_RUNS } else { POISON_SHARE };
        let may_poison = self.mix.park_after > 0 && self.poisoned.len() < POISONED_MAX;
        if self.seen.insert(id) && may_poison && self.worker_fails(share) {
            self.poisoned.insert(id);
        }
        self.poisoned.contains(&id)
    }
}
