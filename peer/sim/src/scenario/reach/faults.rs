//! The faults of the `reach` scenario, which measures how fast transactions spread. Frames can be lost, and
//! peers can be dead, behind a NAT, dishonest, or unaware of some other peers.

use std::sync::Arc;

use clap::Args;
use rand::RngExt;
use rand::seq::SliceRandom;
use serde::{Deserialize, Serialize};
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::envelope::SignedRecord;

use super::super::files::number;
use super::super::turnover::BOOTSTRAP_PEERS;
use crate::peers::Withholding;
use crate::random;
use crate::world::World;

/// Shares of peers, unless said otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Default, Args, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Faults {
    /// Share of peers that die silently once all are linked (0 to 0.9)
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = number(0.0, 0.9))]
    pub dead: f64,
    /// Share of peers behind a NAT: they dial and cannot be dialled (0 to 0.9)
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = number(0.0, 0.9))]
    pub nat: f64,
    /// Make each NAT a home router, through which peers can link to each other
    #[arg(long)]
    pub routers: bool,
    /// Share of the network that each peer does not know. The same share of peers assumes half as many relay
    /// groups, and another such share twice as many (0 to 0.3)
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = number(0.0, 0.3))]
    pub views: f64,
    /// Share of peers that accept transactions but relay none; half of them still announce transactions (0 to
    /// 0.9)
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = number(0.0, 0.9))]
    pub withholding: f64,
    /// Share of peers replaced per minute while transactions are measured (0 to 5)
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = number(0.0, 5.0))]
    pub churn_per_minute: f64,
    /// Share of peers that join just before the measurement; they submit half of the transactions (0 to 1)
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = number(0.0, 1.0))]
    pub newcomers: f64,
    /// Share of TCP segments lost: lost frames arrive late and delay later ones (0 to 0.9)
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = number(0.0, 0.9))]
    pub tcp_loss: f64,
    /// Warm up without dead peers or TCP loss, and start these faults with the first measured transaction
    #[arg(long)]
    pub sudden: bool,
}

impl Faults {
    /// Assigns NATs and withholding to machines. Call before any is started.
    pub(super) fn cast(&self, world: &mut World, seed: u64) {
        let peers = world.state.machines.len();
        let some = |kind: &str, share: f64| {
            let mut all: Vec<usize> = (BOOTSTRAP_PEERS.min(peers)..peers).collect();
            all.shuffle(&mut random::child(seed, kind, 0));
            all.truncate((peers as f64 * share) as usize);
            all
        };
        for peer in some("nat", self.nat) {
            world.put_behind_nat(peer);
        }
        for (at, peer) in some("withholding", self.withholding).into_iter().enumerate() {
            let how = if at % 2 == 0 { Withholding::Lying } else { Withholding::Silent };
            world.set_withholding(peer, how);
        }
    }

    /// The random subset of all records that a peer knows at its start, for scenarios in which views differ.
    pub(super) fn known(&self, peer: usize, all: &[Arc<SignedRecord>], seed: u64) -> KnownRecords {
        let mut rng = random::child(seed, "views", peer as u64);
        all.iter().filter(|_| !rng.random_bool(self.views)).cloned().collect::<Vec<_>>().into()
    }

    /// A wrong row count for this peer, given the correct `rows`. `None`: the peer derives it from the
    /// members that it knows.
    pub(super) fn rows(&self, peer: usize, rows: u32, seed: u64) -> Option<u32> {
        if self.views <= 0.0 || rows <= 1 {
            return None;
        }
        let lot: f64 = random::child(seed, "rows", peer as u64).random();
        if lot < self.views {
            Some((rows / 2).max(1))
        } else if lot < 2.0 * self.views {
            Some(rows * 2)
        } else {
            None
        }
    }

    /// Kills the configured share of peers, and returns the live, honest ones.
    pub(super) fn kill(&self, world: &mut World, seed: u64) -> Vec<usize> {
        let peers = world.state.machines.len();
        let mut all: Vec<usize> = (0..peers).collect();
        all.shuffle(&mut random::child(seed, "dead", 0));
        let dead = ((peers as f64 * self.dead) as usize).min(peers - 1);
        for peer in all.drain(..dead) {
            world.crash(peer, true);
        }
        all.retain(|peer| world.state.machines[*peer].withholds.is_none());
        all.sort_unstable();
        all
    }
}
