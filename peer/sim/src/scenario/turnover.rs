//! Churn for the `reach` and `discovery` scenarios: at a fixed interval a random peer leaves or dies, and a
//! new one joins. `audience` says which peers must get a transaction despite the churn.

use std::collections::BTreeSet;

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::KnownRecords;

use crate::queue::Micros;
use crate::random::{self, Purpose};
use crate::world::World;

/// Number of bootstrap peers; they never leave, can be dialled, and are honest.
pub(crate) const BOOTSTRAP_PEERS: usize = 3;
/// A peer that started this long ago counts as a receiver: it has had time to join. Guess: a few round trips
/// and dials.
pub(crate) const JOINED_AFTER: Micros = 5_000_000;

/// Replaces peers while transactions are measured.
#[derive(Debug)]
pub(crate) struct Turnover {
    rng: ChaCha8Rng,
    seed: u64,
    /// Share of the placed machines that are behind a NAT.
    pub(crate) nat: f64,
    /// Number of bootstrap peers: the first ones, which are never replaced.
    addresses: usize,
    /// Interval between replacements; 0: no churn.
    interval: Micros,
    next: Micros,
    /// Origins of measured transactions; they are never replaced.
    pub(crate) origins: BTreeSet<usize>,
    /// Replaced so far.
    pub(crate) replaced: usize,
    /// Peers that are shutting down, each with the time at which it is killed.
    ending: Vec<(Micros, usize)>,
}

/// Grace period between telling a peer to stop and killing it.
const STOP_GRACE_PERIOD: Micros = 1_000_000;

impl Turnover {
    pub(crate) fn new(per_minute: f64, peers: usize, addresses: usize, seed: u64) -> Self {
        let each = per_minute * peers as f64;
        Self {
            rng: random::child(seed, "churn", 0),
            seed,
            nat: 0.0,
            addresses,
            interval: if each > 0.0 { (60e6 / each) as Micros } else { 0 },
            next: Micros::MAX,
            origins: BTreeSet::new(),
            replaced: 0,
            ending: Vec::new(),
        }
    }

    /// Puts a machine behind a NAT with probability `nat`. Call before its peer is started.
    pub(crate) fn place(&self, world: &mut World, peer: usize) {
        if random::unit(self.seed, Purpose::Nat, peer as u64, 0, 0) < self.nat {
            world.put_behind_nat(peer);
        }
    }

    /// Starts replacing peers.
    pub(crate) fn begin(&mut self, now: Micros) {
        if self.interval > 0 {
            self.next = now + self.interval;
        }
    }

    /// Stops replacing peers.
    pub(crate) fn end(&mut self) {
        self.next = Micros::MAX;
    }

    /// Runs the world until `until`, replacing peers on schedule.
    pub(crate) fn run_until(&mut self, world: &mut World, until: Micros) {
        loop {
            let ending = self.ending.first().map_or(Micros::MAX, |(at, _)| *at);
            let next = self.next.min(ending);
            if next > until {
                break;
            }
            world.run_until(next);
            if ending <= self.next {
                let (_, peer) = self.ending.remove(0);
                world.crash(peer, false);
            } else {
                self.replace(world);
                self.next += self.interval;
            }
        }
        world.run_until(until);
    }

    fn replace(&mut self, world: &mut World) {
        let machines = &world.state.machines;
        let may_go: Vec<usize> = (self.addresses..machines.len())
            .filter(|peer| machines[*peer].runs() && !self.origins.contains(peer))
            .filter(|peer| !self.ending.iter().any(|(_, ending)| ending == peer))
            .collect();
        let Some(at) = may_go.len().checked_sub(1).map(|last| self.rng.random_range(0..=last)) else {
            return;
        };
        if self.rng.random_bool(0.5) {
            world.shut_down(may_go[at], true);
            self.ending.push((world.state.now + STOP_GRACE_PERIOD, may_go[at]));
        } else {
            world.crash(may_go[at], true);
        }
        self.join(world);
        self.replaced += 1;
    }

    /// Adds and starts a peer; returns its number.
    pub(crate) fn join(&self, world: &mut World) -> usize {
        let peer = world.add((0..self.addresses.min(world.state.machines.len())).collect());
        self.place(world, peer);
        world.start(peer, &KnownRecords::default());
        peer
    }
}

/// The honest peers that had joined by `at` and are still running.
pub(crate) fn audience(world: &World, at: Micros) -> Vec<usize> {
    let joined = |peer: &usize| {
        let machine = &world.state.machines[*peer];
        let in_time = machine.started == 0 || machine.started + JOINED_AFTER <= at;
        machine.runs() && machine.withholds.is_none() && in_time
    };
    (0..world.state.machines.len()).filter(joined).collect()
}
