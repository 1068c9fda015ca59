//! Finds low-latency links in a widely spread network whose peers have no `site` setting
//! (docs/internals/dissemination.md).
//!
//! This peer has two links into each other row of the grid, and sends transactions over the faster one. By
//! chance, both links may lead to the other side of the world.
//!
//! This peer is linked to every peer of its own row, so it knows what round-trip time is achievable. If all
//! links into another row are much slower, it opens a visit to one more peer of that row. It keeps the link
//! if it is the fastest into that row. The search ends after a few rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::seq::IndexedRandom as _;

use super::directory::Directory;
use crate::context::Context;
use crate::context::timers::Timer;
use crate::event::TransportKind;
use crate::links::{Links, Session};
use crate::types::{PeerId, Time};

/// Rounds of one search. In a model of 1,000 peers in 16 regions, further rounds gain less than 1 %.
const ROUNDS: u8 = 7;
/// Guess: time for a handshake and a ping across the world.
const ROUND_INTERVAL: Duration = Duration::from_secs(10);
/// The achievable round trip is the one that the nearest eighth of this peer's row stays within. In the model
/// of `ROUNDS`, a quarter halves both the visits and the gain.
const NEAR_SHARE: usize = 8;
/// A row is far if its nearest link takes this much longer than the achievable round trip. The margin keeps
/// the peers of one region or continent from searching.
const FAR_MARGIN: Duration = Duration::from_millis(40);

/// The search, and the links that it has found.
#[derive(Debug, Default)]
pub(super) struct NearLinks {
    /// The row count of the current search. The search starts again when the count changes.
    rows: u32,
    rounds_left: u8,
    next_round: Time,
    /// Visits that are the nearest link of their row.
    kept: BTreeSet<PeerId>,
    /// Visits of the last round, which are not measured yet.
    trying: BTreeSet<PeerId>,
}

impl NearLinks {
    /// Whether a visit to this peer is to stay open.
    pub(super) fn wants(&self, peer: &PeerId) -> bool {
        self.kept.contains(peer) || self.trying.contains(peer)
    }

    /// Runs the next round of the search if it is due. Returns the peers to visit now.
    pub(super) fn advance(&mut self, directory: &Directory, links: &Links, ctx: &mut Context) -> Vec<PeerId> {
        let now = ctx.now.time;
        let rows = directory.wanted_grid.rows;
        if rows <= 1 {
            *self = Self::default();
            return Vec::new();
        }
        if std::mem::replace(&mut self.rows, rows) != rows {
            self.rounds_left = ROUNDS;
            self.next_round = now + ROUND_INTERVAL;
        } else if self.rounds_left == 0 && self.kept.iter().any(|peer| !links.is_linked(peer)) {
            // A link that the search had found is lost. Replacing it takes one round to visit, and one to
            // measure.
            self.rounds_left = 2;
            self.next_round = now + ROUND_INTERVAL;
        }
        let mut visits = Vec::new();
        if self.rounds_left > 0 && self.next_round <= now {
            self.rounds_left -= 1;
            self.next_round = now + ROUND_INTERVAL;
            let far_rows = self.evaluate_links(directory, links, ctx);
            if self.rounds_left > 0 && !far_rows.is_empty() {
                visits = choose_members(&far_rows, directory, links, ctx);
            }
            self.trying = visits.iter().copied().collect();
        }
        ctx.wake_at(Timer::Dial, (self.rounds_left > 0).then_some(self.next_round));
        visits
    }

    /// Keeps the visits that are nearest in their rows. Returns the rows that are still far, the farthest
    /// first.
    fn evaluate_links(&mut self, directory: &Directory, links: &Links, ctx: &Context) -> Vec<u32> {
        let grid = &directory.wanted_grid;
        let can_be_head = |session: &&Session| {
            session.reachable
                && session.transport != TransportKind::Relayed
                && !ctx.sites.is_foreign(session.location)
        };
        let own_row = grid.row(&ctx.me);
        let mut in_own_row = Vec::new();
        let mut nearest = BTreeMap::new();
        for session in links.active().filter(can_be_head) {
            let Some(round_trip) = session.rtt.smoothed() else { continue };
            let peer = session.peer.id;
            if grid.row(&peer) == own_row {
                in_own_row.push(round_trip);
            } else {
                let best = nearest.entry(grid.row(&peer)).or_insert((round_trip, peer));
                *best = (round_trip, peer).min(*best);
            }
        }
        self.kept = nearest.values().map(|(_, peer)| *peer).filter(|peer| self.wants(peer)).collect();
        in_own_row.sort_unstable();
        let Some(achievable) = in_own_row.get(in_own_row.len() / NEAR_SHARE) else { return Vec::new() };
        let mut far: Vec<(Duration, u32)> =
            nearest.into_iter().map(|(row, (round_trip, _))| (round_trip, row)).collect();
        far.retain(|(round_trip, _)| *round_trip > *achievable + FAR_MARGIN);
        far.sort_unstable();
        far.into_iter().rev().map(|(_, row)| row).collect()
    }
}

/// Chooses a random unlinked member in each of these rows. The result is in the order of `rows`, because the
/// limit on concurrent dials may leave out the last ones. A quarter of `links_max` stays free for the regular
/// links.
fn choose_members(rows: &[u32], directory: &Directory, links: &Links, ctx: &mut Context) -> Vec<PeerId> {
    let grid = &directory.wanted_grid;
    let mut candidates: Vec<Option<Vec<&PeerId>>> = vec![None; grid.rows as usize];
    for row in rows {
        candidates[*row as usize] = Some(Vec::new());
    }
    // Links and members are both sorted by id.
    let mut linked = links.active_links().iter().map(|(peer, _)| peer).peekable();
    for (peer, member) in directory.members.iter() {
        let Some(in_row) = &mut candidates[grid.row(peer) as usize] else { continue };
        while linked.next_if(|other| *other < peer).is_some() {}
        if member.is_reachable && !ctx.sites.is_foreign(member.location) && linked.peek() != Some(&peer) {
            in_row.push(peer);
        }
    }
    let room = (ctx.config.limits.links_max / 4 * 3).saturating_sub(links.len());
    let chosen = rows.iter().filter_map(|row| candidates[*row as usize].as_ref()?.choose(&mut ctx.rng));
    chosen.map(|peer| **peer).take(room).collect()
}
