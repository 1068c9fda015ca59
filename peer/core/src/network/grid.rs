//! The grid: how many rows there are, which peer is in which, and which peers to dial
//! (docs/internals/dissemination.md).
//!
//! A peer links to all peers of its own row and to a few of every other row. So an origin can push to a head
//! in each row, and each head can reach the rest of its row.
//!
//! A peer's row is its id modulo the row count, a power of two near the square root of the number of peers,
//! as in Kelips' affinity groups. `Grid` merges the rows that have too few dialable members. `Tally` counts a
//! peer's links into each row, and `Picker` chooses the peers to dial for the links that are missing.

use crate::network::site::{Location, Sites};
use crate::types::bounds::{GRID_PEERS_MIN, ROWS_MAX};
use crate::types::{PeerId, TxId};

/// An existing grid is dissolved below this many peers, so that a few leaving peers do not make it flap.
/// Guess.
const GRID_PEERS_KEEP: usize = 20;
/// Rows change when the number of peers is this many percent beyond the middle between two counts. Guess.
const HYSTERESIS_PERCENT: usize = 15;
/// Links into every other row, whichever side dialled (docs/internals/dissemination.md).
pub(crate) const LINKS_PER_ROW: usize = 2;

/// The row count for this many peers (including this one), given the current count `current_rows`.
pub(crate) fn rows(peers: usize, current_rows: u32) -> u32 {
    let peers_min = if current_rows > 1 { GRID_PEERS_KEEP } else { GRID_PEERS_MIN };
    if peers < peers_min {
        return 1;
    }
    // R rows suit R² peers and 2R rows suit 4R². The count changes around their geometric mean, 2R² peers.
    // The smallest grid has 4 rows.
    let mut rows = if current_rows > 1 { current_rows } else { 4 };
    while rows < ROWS_MAX && peers * 100 > 2 * (rows as usize).pow(2) * (100 + HYSTERESIS_PERCENT) {
        rows *= 2;
    }
    while rows > 4 && peers * (100 + HYSTERESIS_PERCENT) < 2 * (rows as usize / 2).pow(2) * 100 {
        rows /= 2;
    }
    rows
}

/// Dialable members that a row needs. With only one, its failure would cut off the other members.
const DIALABLE_MIN: u16 = 2;

/// The rows as one peer sees them. Members that cannot be dialled have no links to each other, so every row
/// needs dialable members. Doubling the row count splits each row by the next bit of the ids, unless one half
/// would have too few dialable members. So the rows of peers with different row counts are equal or nested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Grid {
    /// The row count before merging: a power of two; 1 while there is no grid.
    pub(crate) rows: u32,
    /// For each row, the row that it is merged into, or itself. Empty if no rows are merged.
    merged_into: Vec<u16>,
}

impl Grid {
    /// A grid without merged rows.
    pub(crate) const fn of(rows: u32) -> Self {
        Self { rows, merged_into: Vec::new() }
    }

    /// Builds a grid of `rows` rows, and merges those with too few dialable members. `others`: the number of
    /// dialable members in each of `ROWS_MAX` rows, summed here for fewer rows; empty if there are none.
    /// `me`: this peer, if it can be dialled.
    pub(crate) fn new(rows: u32, others: &[u16], me: Option<&PeerId>) -> Self {
        if rows <= 1 {
            return Self::of(1);
        }
        // `dialable` has the counts for the grids of 1, 2, 4, ... `rows` rows. Index n + r holds the number
        // of dialable members in row r of the grid with n rows. The largest grid is filled in first.
        let count = rows as usize;
        let mut dialable = vec![0; 2 * rows as usize];
        for counts in others.chunks(count) {
            dialable[count..].iter_mut().zip(counts).for_each(|(sum, members)| *sum += members);
        }
        if let Some(me) = me {
            dialable[count + row(me, rows) as usize] += 1;
        }
        // When the row count doubles from n, row r splits into the rows r and n + r. These are their indices.
        let halves = |rows: usize, row: usize| [2 * rows + row, 3 * rows + row];
        // In each smaller grid, a row has the sum of its two halves.
        for at in (1..count).rev() {
            let rows = 1 << at.ilog2();
            dialable[at] = halves(rows, at - rows).iter().map(|half| dialable[*half]).sum();
        }
        // Starting from one row, keep splitting while both halves have enough dialable members.
        let find_merged_row = |row: usize| {
            let mut rows = 1;
            while rows < count && halves(rows, row % rows).iter().all(|half| dialable[*half] >= DIALABLE_MIN)
            {
                rows *= 2;
            }
            (row % rows) as u16
        };
        let merged_into: Vec<u16> = (0..count).map(find_merged_row).collect();
        let is_unmerged = merged_into.iter().zip(0..).all(|(target, row)| *target == row);
        Self { rows, merged_into: if is_unmerged { Vec::new() } else { merged_into } }
    }

    /// The row of a peer, after merging.
    pub(crate) fn row(&self, peer: &PeerId) -> u32 {
        self.joined(row(peer, self.rows))
    }

    /// The row that this one is merged into, or itself.
    pub(crate) fn joined(&self, row: u32) -> u32 {
        self.merged_into.get(row as usize).map_or(row, |target| u32::from(*target))
    }

    /// Number of rows after merging.
    pub(crate) fn len(&self) -> usize {
        (0..self.rows).filter(|row| self.joined(*row) == *row).count()
    }
}

/// The row of a peer before merging; `rows` is a power of two.
pub fn row(peer: &PeerId, rows: u32) -> u32 {
    (peer.prefix() & u64::from(rows.max(1) - 1)) as u32
}

/// Average number of links of a peer in a grid of this size: those in its row, plus outgoing and incoming
/// links to other rows.
pub(crate) fn links_expected(peers: usize, rows: u32) -> usize {
    let rows = rows.max(1) as usize;
    // The factor 2 counts the links that this peer dials and those that it accepts. The 3/4 is a guess.
    peers / rows + 2 * LINKS_PER_ROW * (rows - 1) * 3 / 4
}

/// The rank of a peer as head for this transaction: among equally near peers of a row, the smallest rank
/// wins.
pub fn rank(tx: &TxId, peer: &PeerId) -> u64 {
    mix(tx.prefix() ^ peer.prefix().rotate_left(32))
}

/// The number of heads for a transaction in a row: `mean` rounded up or down. With a `mean` of 1.3, three
/// rows in ten get two heads. It depends only on ids, so every peer can recompute it.
pub(crate) fn heads(tx: &TxId, row: u32, mean: f64) -> usize {
    // A pseudo-random number from 0 to 1. 53 bits fill a double's mantissa.
    let lot = (mix(tx.prefix() ^ u64::from(row).rotate_left(48)) >> 11) as f64 / (1_u64 << 53) as f64;
    mean.floor() as usize + usize::from(lot < mean.fract())
}

/// Sort key by which `me` prefers the peers of a row, smallest first. It differs from peer to peer, which
/// spreads links evenly.
pub(crate) fn preference(me: &PeerId, other: &PeerId) -> u64 {
    mix(me.prefix() ^ other.prefix().rotate_left(17))
}

/// Finalizer of SplitMix64 (Steele, Lea, Flood 2014).
fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// The rows that a peer needs links into: those of its grid, and after them one for each site. Each other
/// site counts as a single row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LinkRows<'a> {
    pub(crate) grid: &'a Grid,
    pub(crate) sites: &'a Sites,
}

impl LinkRows<'_> {
    pub(crate) fn row(&self, peer: &PeerId, location: Location) -> u32 {
        self.sites
            .foreign_index(location.site)
            .map_or_else(|| self.grid.row(peer), |site| self.grid.rows + site as u32)
    }

    /// Whether there is only the peer's own row, so that it links to every member.
    pub(crate) fn is_single(&self) -> bool {
        self.len() == 1
    }

    fn len(&self) -> usize {
        self.grid.rows as usize + self.sites.len()
    }
}

/// Links per row, counted towards `LINKS_PER_ROW`. All links to undialable peers of a row count as one at
/// most, because such a peer reaches only part of its row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Tally {
    links: Vec<usize>,
    has_undialable: Vec<bool>,
}

impl Tally {
    pub(crate) fn new(rows: LinkRows<'_>) -> Self {
        Self { links: vec![0; rows.len()], has_undialable: vec![false; rows.len()] }
    }

    pub(crate) fn add(&mut self, row: u32, is_dialable: bool) {
        let is_counted = is_dialable || !std::mem::replace(&mut self.has_undialable[row as usize], true);
        self.links[row as usize] += usize::from(is_counted);
    }

    /// Number of links still needed into a row other than this peer's.
    pub(crate) fn missing(&self, row: u32) -> usize {
        LINKS_PER_ROW.saturating_sub(self.links[row as usize])
    }
}

/// Picks peers to dial from a sequence of candidates: all in this peer's row, and as many as each other row
/// lacks. Without a grid it picks all.
#[derive(Debug, Clone)]
pub(crate) struct Picker<'a> {
    me: PeerId,
    grid: &'a Grid,
    own_row: u32,
    in_own_row: Vec<PeerId>,
    /// Links that are up or being opened.
    linked: &'a Tally,
    /// By row: the preferred candidates, each with its `preference`, the best first.
    best: Vec<[Option<(u64, PeerId)>; LINKS_PER_ROW]>,
}

impl<'a> Picker<'a> {
    pub(crate) fn new(me: PeerId, grid: &'a Grid, linked: &'a Tally) -> Self {
        let best = vec![[None; LINKS_PER_ROW]; linked.links.len()];
        Self { me, grid, own_row: grid.row(&me), in_own_row: Vec::new(), linked, best }
    }

    /// Offers a peer that may be dialled. `row` is its index in [`LinkRows`].
    pub(crate) fn candidate(&mut self, peer: &PeerId, row: u32) {
        if row == self.own_row {
            self.in_own_row.push(*peer);
            return;
        }
        // An insertion sort: each displaced candidate moves one slot down, and the worst drops out.
        let mut new = Some((preference(&self.me, peer), *peer));
        for slot in &mut self.best[row as usize] {
            if slot.is_none() || new.is_some_and(|new| slot.is_some_and(|old| new < old)) {
                std::mem::swap(slot, &mut new);
            }
        }
    }

    /// The peers to dial, best first: this peer's row, then the other rows.
    pub(crate) fn wanted(mut self) -> Vec<PeerId> {
        if self.grid.rows > 1 {
            self.in_own_row.sort_by_cached_key(|peer| preference(&self.me, peer));
        }
        let mut others: Vec<(u64, PeerId)> = Vec::new();
        for (best, row) in self.best.iter().zip(0..) {
            others.extend(best.iter().flatten().take(self.linked.missing(row)));
        }
        others.sort_unstable();
        self.in_own_row.extend(others.into_iter().map(|(_, peer)| peer));
        self.in_own_row
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_near_the_square_root_and_change_late() {
        let table = [
            (1, 1, 1),
            (23, 1, 1),
            (24, 1, 4),
            (23, 4, 4),
            (19, 4, 1),
            (36, 4, 4),
            (37, 4, 8),
            (33, 8, 8),
            (27, 8, 4),
            (100, 1, 8),
            (1000, 1, 32),
            (10_000, 1, 128),
            (16_384, 128, 128),
        ];
        for (peers, current_rows, expected) in table {
            assert_eq!(rows(peers, current_rows), expected, "{peers} peers, {current_rows} rows");
        }
    }

    #[test]
    fn the_heads_of_rows_average_to_the_given_mean() {
        for mean in [1.0, 1.25, 2.4, 3.0] {
            let all = (0..4000_u64).map(|number| {
                let tx = TxId::of_header(&(number / 32).to_le_bytes());
                heads(&tx, (number % 32) as u32, mean)
            });
            let (sum, least, most) = all.fold((0, usize::MAX, 0), |(sum, least, most), heads| {
                (sum + heads, heads.min(least), heads.max(most))
            });
            assert!((sum as f64 / 4000.0 - mean).abs() < 0.03, "{mean}: {sum}");
            assert_eq!((least, most), (mean.floor() as usize, mean.ceil() as usize), "{mean}");
        }
    }

    #[test]
    fn rows_part_where_both_parts_have_two_that_can_be_dialled() {
        let peers: Vec<PeerId> = (0..200).map(|number: u32| PeerId::of_uri(&number.to_string())).collect();
        let in_row = |at: u32| peers.iter().find(|peer| row(peer, 8) == at).expect("each row has some");
        let grid = |dialable: [u16; 8], me: Option<u32>| {
            let mut others = [0; ROWS_MAX as usize];
            others[512..520].copy_from_slice(&dialable);
            let grid = Grid::new(8, &others, me.map(in_row));
            ((0..8).map(|at| grid.row(in_row(at))).collect::<Vec<u32>>(), grid.len())
        };
        let each = (0..8).collect::<Vec<u32>>();
        assert_eq!(grid([2; 8], None), (each.clone(), 8));
        assert_eq!(grid([2, 2, 2, 1, 2, 2, 2, 2], Some(3)), (each, 8));
        assert_eq!(grid([2, 2, 2, 1, 2, 2, 2, 2], None), (vec![0, 1, 2, 3, 4, 5, 6, 3], 7));
        assert_eq!(grid([9, 9, 0, 9, 9, 9, 1, 9], None), (vec![0, 1, 0, 3, 0, 5, 0, 7], 5));
        assert_eq!(grid([1, 0, 0, 0, 0, 0, 0, 0], None), (vec![0; 8], 1));
    }

    #[test]
    fn a_grid_asks_for_its_own_row_and_two_of_every_other() {
        let peers: Vec<PeerId> = (0..200).map(|number: u32| PeerId::of_uri(&number.to_string())).collect();
        let (me, others) = peers.split_first().expect("there are peers");
        let grid = Grid::of(8);
        let pick = |linked: &[PeerId], candidates: &[PeerId]| {
            let mut rows = Tally::new(LinkRows { grid: &grid, sites: &Sites::default() });
            for peer in linked {
                rows.add(row(peer, 8), true);
            }
            let mut picker = Picker::new(*me, &grid, &rows);
            for peer in candidates {
                picker.candidate(peer, row(peer, 8));
            }
            picker.wanted()
        };
        let wanted = pick(&[], others);
        for at in 0..8 {
            let there = |list: &[PeerId]| list.iter().filter(|peer| row(peer, 8) == at).count();
            let expected = if at == row(me, 8) { there(others) } else { LINKS_PER_ROW };
            assert_eq!(there(&wanted), expected, "row {at}");
        }
        let rest: Vec<PeerId> = others.iter().filter(|peer| !wanted.contains(peer)).copied().collect();
        assert_eq!(pick(&wanted, &rest), []);
        // One link is missing: the row's best that is not linked, whatever the order they are shown in.
        let (lost, kept) = wanted.split_last().expect("it asks for links");
        let mut shown = [rest.as_slice(), &[*lost]].concat();
        assert_eq!(pick(kept, &shown), [*lost]);
        shown.reverse();
        assert_eq!(pick(kept, &shown), [*lost]);
    }
}
