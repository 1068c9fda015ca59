//! The LANs of a `soak` run: which machines share one, and what kind of router each has.

use std::ops::Range;

use rand::RngExt;
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;

use super::mix::RouterMix;
use crate::network::lans::{Ports, Router};
use crate::random;
use crate::world::World;

/// Machines in one LAN at most.
const LAN_MACHINES_MAX: usize = 3;

/// Groups the `hidden` machines of each region into LANs, and makes some machines old. Call before any is
/// started.
pub(super) fn cast(world: &mut World, shares: RouterMix, hidden: Range<usize>, seed: u64) {
    let rng = &mut random::child(seed, "soak lans", 0);
    let geography = world.state.network.conditions.geography;
    let mut hidden: Vec<usize> = hidden.collect();
    hidden.sort_by_key(|peer| geography.region(*peer));
    for mut rest in hidden.chunk_by(|one, other| geography.region(*one) == geography.region(*other)) {
        while !rest.is_empty() {
            let (lan, others) = rest.split_at(rng.random_range(1..=LAN_MACHINES_MAX.min(rest.len())));
            world.add_lan(choose_router(rng), lan);
            rest = others;
        }
    }
    for machine in &mut world.state.machines {
        if rng.random_bool(shares.old) {
            machine.traversal = None;
        }
    }
}

/// The shares are guesses, which let about half of all pairs link.
pub(super) fn choose_router(rng: &mut ChaCha8Rng) -> Router {
    let kinds = [Ports::Preserved, Ports::Preserved, Ports::Preserved, Ports::Translated, Ports::Random];
    Router {
        ports: *kinds.choose(rng).expect("there are some"),
        resets_early_syn: rng.random_bool(0.2),
        idle_timeout: rng.random_bool(0.5).then(|| rng.random_range(50_000_000..120_000_000)),
        blocks_beacons: rng.random_bool(0.3),
        carrier: rng.random_bool(0.3).then(|| rng.random_range(1..=2)),
    }
}
