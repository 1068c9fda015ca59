//! A scenario in which a new site (a group of nearby peers) joins a network that already holds transactions.
//! It measures how many copies of those transactions are sent into the site. Ideally there is only one.

use sorcha_peer_core::KnownRecords;

use super::{Figures, LINKED, MS, Outcome, store_transactions};
use crate::network::Conditions;
use crate::network::geography::Geography;
use crate::peers::WALL_START_MS;
use crate::queue::Micros;
use crate::world::{Settings, World};

const BODY_BYTES: usize = 1024;
/// Between the starts of two new peers, as of pods that are scheduled together.
const START_SPACING: Micros = 100 * MS;

/// The peers of the last region start empty, and know only one address in the first region and one in their
/// own.
#[derive(Debug, Clone)]
pub struct NewSite {
    /// In all regions.
    pub peers: usize,
    /// At least two regions.
    pub geography: Geography,
    /// Transactions that the other regions hold.
    pub history: usize,
    /// Timeout for catching up.
    pub most: Micros,
}

impl NewSite {
    /// Runs it.
    pub fn run(&self) -> Outcome {
        let conditions = Conditions { geography: self.geography, ..Conditions::default() };
        let mut world = World::new(Settings { conditions, ..Settings::default() });
        let last = usize::from(self.geography.regions) - 1;
        let (new, old): (Vec<usize>, Vec<usize>) =
            (0..self.peers).partition(|peer| self.geography.region(*peer) == last);
        for peer in 0..self.peers {
            world.add(vec![0, self.geography.region(peer)]);
        }
        let published = |number| WALL_START_MS - (self.history as u64 - number) * 1_000;
        let ids: Vec<_> = (0..self.history as u64)
            .map(|number| {
                store_transactions(&mut world, number, BODY_BYTES, published(number), old.iter().copied())
            })
            .collect();
        for peer in old {
            world.start(peer, &KnownRecords::default());
        }
        world.run_until(LINKED);
        for peer in new.iter().rev() {
            world.start(*peer, &KnownRecords::default());
            world.run_until(world.state.now + START_SPACING);
        }
        let count_missing = |world: &World| -> usize {
            let stores = new.iter().map(|peer| &world.state.machines[*peer].disk.store);
            stores.map(|store| ids.iter().filter(|id| !store.holds(id)).count()).sum()
        };
        while count_missing(&world) > 0 && world.state.now < LINKED + self.most {
            world.run_until(world.state.now + 250 * MS);
        }
        let figures = Figures::from([
            ("caughtUpS", (world.state.now - LINKED) as f64 / 1e6),
            (
                "copiesBetweenRegions",
                world.state.ledger.payload_between_regions as f64 / (self.history * BODY_BYTES) as f64,
            ),
            ("missing", count_missing(&world) as f64),
        ]);
        Outcome { figures, trace: world.state.trace.digest() }
    }
}
