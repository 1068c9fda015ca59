//! Peers in real cloud regions. The round trips are those of `data/azure-rtt-ms.csv` (Microsoft and
//! contributors, CC BY 4.0).

use std::sync::LazyLock;

use clap::Args;
use serde::{Deserialize, Serialize};

use super::delay::Delay;
use crate::queue::Micros;

/// Regions in the table.
pub const REGIONS_MAX: usize = 16;
/// Within a region. Guess: between its zones.
const LOCAL_DELAY: Delay = Delay { mean_ms: 0.5, sigma: 0.3 };

/// Each region's name, and its round trips to all, in ms.
static TABLE: LazyLock<Vec<(&str, Vec<Micros>)>> = LazyLock::new(|| {
    let rows =
        include_str!("../../data/azure-rtt-ms.csv").lines().skip(1).filter_map(|line| line.split_once(','));
    rows.map(|(name, times)| (name, times.split(',').map(|ms| ms.parse().unwrap_or_default()).collect()))
        .collect()
});

/// Where the peers are. They are dealt to the regions in turn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Geography {
    /// Spread the peers over N cloud regions, and use the real delays between those regions instead of random
    /// ones (0 to 16)
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=REGIONS_MAX as i64))]
    pub regions: u8,
    /// Leave the `site` setting empty, so that peers do not know their region
    #[arg(long)]
    pub unlabelled: bool,
    /// Make each region a cluster in which only N peers can be dialled from outside. With 0, every peer has a
    /// public address
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub exposed: u16,
    /// With --exposed, the last N regions accept no connections from outside
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub closed: u8,
}

impl Geography {
    /// Whether there are no regions.
    pub fn is_none(&self) -> bool {
        self.regions == 0
    }

    /// The region of a peer.
    pub fn region(&self, peer: usize) -> usize {
        peer % usize::from(self.regions.max(1))
    }

    /// The `site` of a peer.
    pub fn label(&self, peer: usize) -> &'static str {
        if self.is_none() || self.unlabelled { "" } else { TABLE[self.region(peer)].0 }
    }

    /// Whether peers have names that resolve only in their own region.
    pub fn has_clusters(&self) -> bool {
        !self.is_none() && self.exposed > 0
    }

    /// Whether other regions can dial a peer.
    pub fn is_exposed(&self, peer: usize) -> bool {
        let is_closed = self.region(peer) + usize::from(self.closed) >= usize::from(self.regions);
        !self.has_clusters() || !is_closed && peer / usize::from(self.regions) < usize::from(self.exposed)
    }

    /// The delay from one peer to another; `None` without regions.
    pub(super) fn delay(self, seed: u64, from: usize, to: usize) -> Option<Micros> {
        let between = || TABLE[self.region(from)].1[self.region(to)] * 500;
        (!self.is_none()).then(|| LOCAL_DELAY.base(seed, from, to) + between())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_are_half_the_round_trips_of_the_table() {
        let world = Geography { regions: 16, ..Geography::default() };
        assert!(TABLE.len() == REGIONS_MAX && TABLE.iter().all(|(_, times)| times.len() == REGIONS_MAX));
        assert_eq!((world.label(16), world.label(12)), ("East US", "Southeast Asia"));
        let [far, near] = [12, 16].map(|to| world.delay(1, 0, to).expect("there are regions"));
        assert!((117_500..119_500).contains(&far) && near < 2_000, "{far} and {near} us");
    }
}
