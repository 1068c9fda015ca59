//! Chooses the links that a transaction is pushed to (docs/internals/dissemination.md). Works on ids, rows
//! and links only; `Sender` sends the pushes.
//!
//! In hop 1 the origin pushes to its own row and to a head in every other row; in hop 2 each head relays to
//! its row. A small network has no grid, and the origin pushes to every peer. Each peer derives the row count
//! from its own view of the membership, so the counts of two peers may differ.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::dissemination::neighbours::Neighbour;
use crate::network::grid::{self, Grid};
use crate::network::site::SiteId;
use crate::types::{LinkId, PeerId, TxId};

/// How many established peers a newcomer (see `is_newcomer`) asks to spread its transactions, in addition to
/// its own pushes. Guess: one may be down.
const HAND_OFFS: usize = 2;

/// Heads in each sibling row. If the sender uses 8 rows and its head uses 16, one row of the sender is two
/// rows for the head: its own and a sibling. Sibling rows get the transaction one hop later, and the faster
/// of two heads beats a single one (simulated, 1,000 peers of differing views at 60 ms).
const SIBLING_HEADS: f64 = 2.0;

/// The nearest peers of a row are its heads, so that the way through a head is hardly longer than the direct
/// one. Peers count as equally near, and take turns, if their round trip is at most `shortest + shortest /
/// NEAR_DIVISOR + NEAR_MARGIN`. Guesses: both allow for the noise of the measurement.
const NEAR_DIVISOR: u32 = 8;
const NEAR_MARGIN: Duration = Duration::from_millis(5);

/// One push to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) link: LinkId,
    /// The receiver must relay the push to its row.
    pub(crate) head: bool,
    /// The row count to put in the frame, from which a head learns which row it is to serve.
    pub(crate) rows: u32,
    /// Sites that the receiver must push to.
    pub(crate) onward: Box<[SiteId]>,
}

impl Target {
    pub(super) fn plain(link: LinkId, rows: u32) -> Self {
        Self { link, head: false, rows, onward: Box::default() }
    }

    pub(super) fn head(link: LinkId, rows: u32) -> Self {
        Self { head: true, ..Self::plain(link, rows) }
    }
}

/// The peer that sends a transaction first, and its inputs for choosing targets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin<'a> {
    pub(crate) me: &'a PeerId,
    /// Other peers can dial it, so its whole row is linked to it.
    pub(crate) reachable: bool,
    pub(crate) grid: &'a Grid,
    /// Heads in each row, on average over rows.
    pub(crate) heads: f64,
}

/// The targets of hop 1: the origin's whole row, and `heads` peers in every other row. An origin that cannot
/// be dialled is linked only to the reachable part of its row, so it uses heads there too. If the origin's
/// view of the network is incomplete, it also hands the transaction off to established peers.
pub(crate) fn from_origin(origin: &Origin<'_>, tx: &TxId, neighbours: &[Neighbour]) -> Vec<Target> {
    let Origin { me, reachable, grid, heads } = *origin;
    let in_own_row = if reachable { Row::All } else { Row::Heads };
    let mut targets = if grid.rows <= 1 {
        let helpers = if reachable { 0 } else { heads.ceil() as usize };
        to_all(tx, neighbours, helpers)
    } else {
        let own_row = grid.row(me);
        to_rows(grid, heads, tx, neighbours, |row| if row == own_row { in_own_row } else { Row::Heads })
    };
    if is_newcomer(grid, neighbours) {
        hand_off(neighbours, &mut targets);
    }
    targets
}

/// Without a grid: pushes to every neighbour. `helpers` of them relay it to the peers that the origin has no
/// link to.
fn to_all(tx: &TxId, neighbours: &[Neighbour], helpers: usize) -> Vec<Target> {
    let mut ranked: Vec<&Neighbour> = neighbours.iter().collect();
    if helpers > 0 {
        ranked.sort_by_key(|to| (!to.live, !to.reachable, grid::rank(tx, &to.peer)));
    }
    let target = |(at, to): (usize, &&Neighbour)| Target { head: at < helpers, ..Target::plain(to.link, 1) };
    ranked.iter().enumerate().map(target).collect()
}

/// Picks a replacement for a head that does not acknowledge, for the pushes that are retried: without a grid,
/// or on the way to another site. It is the last-ranked peer that can be dialled, because the first-ranked
/// ones are heads already.
pub(crate) fn another_head(tx: &TxId, neighbours: &[Neighbour], silent: LinkId) -> Option<LinkId> {
    let serves = |to: &&Neighbour| to.live && to.reachable && to.link != silent;
    neighbours.iter().filter(serves).max_by_key(|to| grid::rank(tx, &to.peer)).map(|to| to.link)
}

/// The targets of hop 2, at a head: its own row, and heads of the sibling rows that a sender with fewer rows
/// did not see. In a grid, a peer that is not `live` is skipped; if it is running after all, it learns of the
/// transaction from announcements.
///
/// `grid` is this peer's grid, and `sender_grid` has the sender's row count. `holders` have the transaction
/// already.
pub(crate) fn from_head(
    me: &PeerId,
    grid: &Grid,
    sender_grid: &Grid,
    tx: &TxId,
    neighbours: &[Neighbour],
    holders: &[PeerId],
) -> Vec<Target> {
    let lacks = |to: &&Neighbour| !holders.contains(&to.peer);
    if grid.rows <= 1 && sender_grid.rows <= 1 {
        // The sender cannot be dialled, so it has no link to other peers that cannot be dialled. Those that
        // are not `live` are included: they may be running, and have few other sources.
        let undialable = neighbours.iter().filter(lacks).filter(|to| !to.reachable);
        return undialable.map(|to| Target::plain(to.link, 1)).collect();
    }
    let recipients: Vec<Neighbour> = neighbours.iter().filter(lacks).filter(|to| to.live).copied().collect();
    let assigned_row = sender_grid.row(me);
    if grid.rows < sender_grid.rows {
        // The sender has more rows than this peer, so this peer serves only the smaller row that the sender
        // assigned to it.
        let in_row = recipients.iter().filter(|to| sender_grid.row(&to.peer) == assigned_row);
        return in_row.map(|to| Target::plain(to.link, sender_grid.rows)).collect();
    }
    let own_row = grid.row(me);
    // If this peer has more rows than the sender, the assigned row consists of several of this peer's rows:
    // the sender's row 3 of 8 is this peer's rows 3 and 11 of 16. Rows with too few dialable peers are
    // merged, and `joined` gives the row that a row is merged into.
    let finer = if grid.rows > sender_grid.rows { 0..grid.rows } else { 0..0 };
    let siblings: BTreeSet<u32> = finer
        .filter(|row| sender_grid.joined(row % sender_grid.rows) == assigned_row)
        .map(|row| grid.joined(row))
        .collect();
    to_rows(grid, SIBLING_HEADS, tx, &recipients, |row| {
        if row == own_row {
            Row::All
        } else if siblings.contains(&row) {
            Row::Heads
        } else {
            Row::None
        }
    })
}

/// Which peers of a row are sent a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Row {
    All,
    Heads,
    None,
}

/// Chooses targets row by row. `serves` tells which peers of a row get the transaction, and `heads` is the
/// mean number of heads in a row. Heads are preferably live, then dialable, then near.
fn to_rows(
    grid: &Grid,
    heads: f64,
    tx: &TxId,
    neighbours: &[Neighbour],
    serves: impl Fn(u32) -> Row,
) -> Vec<Target> {
    let rows = grid.rows;
    let mut candidates = Vec::with_capacity(neighbours.len());
    let mut targets = Vec::new();
    for to in neighbours {
        let row = grid.row(&to.peer);
        match serves(row) {
            Row::All => targets.push(Target::plain(to.link, rows)),
            Row::Heads => candidates.push((row, to)),
            Row::None => {}
        }
    }
    candidates.sort_unstable_by_key(|(row, to)| (*row, !to.live, !to.reachable, to.round_trip, to.link));
    for row in candidates.chunk_by_mut(|one, other| one.0 == other.0) {
        // Round trips up to `near` count as equal. Among those peers, a rank that depends on the transaction
        // decides.
        let (row_number, nearest) = row[0];
        let near = nearest.round_trip.saturating_add(nearest.round_trip / NEAR_DIVISOR + NEAR_MARGIN);
        row.sort_by_key(|(_, to)| {
            (!to.live, !to.reachable, to.round_trip.max(near), grid::rank(tx, &to.peer))
        });
        let best = row.iter().take(grid::heads(tx, row_number, heads));
        targets.extend(best.map(|(_, to)| Target::head(to.link, rows)));
    }
    targets
}

/// Whether this peer's view is incomplete: most neighbours see at least four times as many rows, or a quarter
/// of the rows has no link yet. Twice as many rows is normal for slightly different views, and heads cover
/// for that.
fn is_newcomer(grid: &Grid, neighbours: &[Neighbour]) -> bool {
    let with_far_more_rows = neighbours.iter().filter(|to| to.rows / 4 >= grid.rows).count();
    if with_far_more_rows * 2 > neighbours.len() {
        return true;
    }
    let mut reached: Vec<u32> = neighbours.iter().map(|to| grid.row(&to.peer)).collect();
    reached.sort_unstable();
    reached.dedup();
    grid.rows > 1 && reached.len() * 4 < grid.len() * 3
}

/// Hands a transaction to established peers. The receiver of a push with `rows: 1` and `head: true` relays it
/// to every row that it knows.
fn hand_off(neighbours: &[Neighbour], targets: &mut Vec<Target>) {
    let mut established: Vec<&Neighbour> = neighbours.iter().filter(|to| to.rows > 1).collect();
    established.sort_by_key(|to| (!to.live, std::cmp::Reverse(to.rows), to.link));
    for to in established.into_iter().take(HAND_OFFS) {
        targets.retain(|target| target.link != to.link);
        targets.push(Target::head(to.link, 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::bounds::ROWS_MAX;

    static ONE: Grid = Grid::of(1);
    static EIGHT: Grid = Grid::of(8);

    fn peers(count: u64) -> Vec<PeerId> {
        (0..count).map(|number| PeerId::of_uri(&number.to_string())).collect()
    }

    fn origin<'a>(me: &'a PeerId, grid: &'a Grid, heads: u32) -> Origin<'a> {
        Origin { me, reachable: true, grid, heads: f64::from(heads) }
    }

    /// A full mesh; each link has the index of its peer.
    fn neighbours(peers: &[PeerId], me: usize, rows: u32) -> Vec<Neighbour> {
        let link = |at: usize| LinkId(at as u64);
        let all = peers.iter().enumerate().filter(|(at, _)| *at != me);
        all.map(|(at, peer)| Neighbour::answering(*peer, link(at), rows)).collect()
    }

    /// Passes a transaction through two hops and counts what every peer gets.
    fn spread(rows_of: impl Fn(usize) -> u32, count: u64, tx: &TxId) -> Vec<u32> {
        let peers = peers(count);
        let mut copies = vec![0; peers.len()];
        let mut queue: Vec<(usize, usize, Target)> = Vec::new();
        let origin =
            from_origin(&origin(&peers[0], &Grid::of(rows_of(0)), 1), tx, &neighbours(&peers, 0, rows_of(0)));
        queue.extend(origin.into_iter().map(|target| (0, target.link.0 as usize, target)));
        while let Some((from, at, target)) = queue.pop() {
            copies[at] += 1;
            if target.head && copies[at] == 1 {
                let rows = rows_of(at);
                let holders = [peers[0], peers[from]];
                let next = from_head(
                    &peers[at],
                    &Grid::of(rows),
                    &Grid::of(target.rows),
                    tx,
                    &neighbours(&peers, at, rows),
                    &holders,
                );
                queue.extend(next.into_iter().map(|target| (at, target.link.0 as usize, target)));
            }
        }
        copies
    }

    #[test]
    fn every_peer_gets_a_push_exactly_once() {
        for (count, rows) in [(5, 1), (23, 1), (100, 8), (1000, 32)] {
            let copies = spread(|_| rows, count, &TxId::from_bytes([7; 32]));
            assert_eq!(copies[0], 0, "not the origin");
            assert!(copies[1..].iter().all(|copies| *copies == 1), "{count} peers: {copies:?}");
        }
    }

    #[test]
    fn every_peer_gets_a_push_when_views_differ() {
        for pattern in [[8, 16], [16, 8]] {
            let copies = spread(|at| pattern[usize::from(at % 3 == 1)], 300, &TxId::from_bytes([9; 32]));
            assert!(copies[1..].iter().all(|copies| *copies >= 1), "{pattern:?}: {copies:?}");
            assert!(copies.iter().sum::<u32>() < 2 * 300);
        }
    }

    /// Four of five peers can only dial out, and reach one another through those that can be dialled.
    #[test]
    fn every_peer_gets_a_push_when_rows_have_no_dialable_peer_and_views_differ() {
        let peers = peers(100);
        let is_dialable = |at: usize| at.is_multiple_of(5);
        let mut dialable = [0; ROWS_MAX as usize];
        (0..100)
            .filter(|at| is_dialable(*at))
            .for_each(|at| dialable[grid::row(&peers[at], ROWS_MAX) as usize] += 1);
        for (pattern, copies_max) in
            [([8, 8], 100), ([16, 16], 100), ([8, 16], 120), ([16, 8], 120), ([4, 16], 130)]
        {
            let rows_of = |at: usize| pattern[usize::from(at % 3 == 1)];
            let grid = |rows| Grid::new(rows, &dialable, None);
            let near = |me: usize| -> Vec<Neighbour> {
                let mut all = neighbours(&peers, me, 8);
                all.retain(|to| is_dialable(me) || is_dialable(to.link.0 as usize));
                for to in &mut all {
                    to.reachable = is_dialable(to.link.0 as usize);
                }
                all
            };
            for (origin, byte) in (0..20).zip(0..) {
                let tx = TxId::from_bytes([byte; 32]);
                let mut copies = vec![0; 100];
                let own = grid(rows_of(origin));
                let from =
                    Origin { me: &peers[origin], reachable: is_dialable(origin), grid: &own, heads: 1.0 };
                let mut queue: Vec<(usize, Target)> = from_origin(&from, &tx, &near(origin))
                    .into_iter()
                    .map(|target| (origin, target))
                    .collect();
                copies[origin] = 1;
                let mut relayed = BTreeSet::from([origin]);
                while let Some((from, target)) = queue.pop() {
                    let at = target.link.0 as usize;
                    copies[at] += 1;
                    if target.head && relayed.insert(at) {
                        let own = grid(rows_of(at));
                        let sender_grid = grid(target.rows);
                        let holders = [peers[origin], peers[from]];
                        let next = from_head(&peers[at], &own, &sender_grid, &tx, &near(at), &holders);
                        queue.extend(next.into_iter().map(|target| (at, target)));
                    }
                }
                let sent: u32 = copies.iter().sum();
                assert!(
                    copies.iter().all(|copies| *copies > 0) && sent <= copies_max,
                    "{pattern:?}: {copies:?}"
                );
            }
        }
    }

    #[test]
    fn a_newcomer_hands_off() {
        let peers = peers(100);
        let known: Vec<Neighbour> = neighbours(&peers, 0, 8).into_iter().take(3).collect();
        let targets = from_origin(&origin(&peers[0], &ONE, 1), &TxId::from_bytes([3; 32]), &known);
        assert_eq!(targets.iter().filter(|target| target.head && target.rows == 1).count(), HAND_OFFS);
        let reached: BTreeSet<LinkId> = targets.iter().map(|target| target.link).collect();
        assert_eq!(reached.len(), 3);
    }

    #[test]
    fn views_that_differ_by_one_doubling_make_no_newcomer() {
        let peers = peers(100);
        for (others, newcomer) in [(8, false), (16, false), (32, true)] {
            let all = neighbours(&peers, 0, others);
            let targets = from_origin(&origin(&peers[0], &EIGHT, 1), &TxId::from_bytes([3; 32]), &all);
            assert_eq!(targets.iter().any(|target| target.rows == 1), newcomer, "{others}");
        }
    }

    #[test]
    fn an_origin_that_cannot_be_dialled_uses_a_head_in_its_own_row() {
        let peers = peers(200);
        let mut all = neighbours(&peers, 0, 8);
        let own = grid::row(&peers[0], 8);
        all.retain(|to| !to.link.0.is_multiple_of(2));
        for reachable in [true, false] {
            let from = Origin { reachable, ..origin(&peers[0], &EIGHT, 2) };
            let targets = from_origin(&from, &TxId::from_bytes([5; 32]), &all);
            let mates =
                targets.iter().filter(|target| grid::row(&peers[target.link.0 as usize], 8) == own).count();
            let heads = targets.iter().filter(|target| target.head).count();
            if reachable {
                assert!(mates > 2 && heads == 14, "{mates} mates, {heads} heads");
            } else {
                assert_eq!((mates, heads), (2, 16));
            }
        }
    }

    #[test]
    fn below_the_grid_a_helper_serves_those_that_cannot_be_dialled() {
        let peers = peers(10);
        let mut all = neighbours(&peers, 0, 1);
        for to in all.iter_mut().filter(|to| to.link.0 >= 6) {
            to.reachable = false;
        }
        let tx = TxId::from_bytes([5; 32]);
        let from = Origin { reachable: false, ..origin(&peers[0], &ONE, 1) };
        let targets = from_origin(&from, &tx, &all[..5]);
        assert_eq!((targets.len(), targets.iter().filter(|target| target.head).count()), (5, 1));
        let passed = from_head(&peers[1], &ONE, &ONE, &tx, &all, &[peers[0]]);
        let passed: Vec<u64> = passed.iter().map(|target| target.link.0).collect();
        assert_eq!(passed, [6, 7, 8, 9]);
    }

    #[test]
    fn below_the_grid_a_silent_helper_is_replaced() {
        let peers = peers(10);
        let mut all = neighbours(&peers, 0, 1);
        all[4].reachable = false;
        all[5].live = false;
        let tx = TxId::from_bytes([5; 32]);
        let from = Origin { reachable: false, ..origin(&peers[0], &ONE, 2) };
        let mut heads = from_origin(&from, &tx, &all).into_iter().filter(|target| target.head);
        let silent = heads.next().expect("two").link;
        let other = another_head(&tx, &all, silent).expect("many can be dialled");
        assert!(other != silent && heads.all(|head| head.link != other), "it was none before");
        assert!(all.iter().any(|to| to.link == other && to.live && to.reachable));
        assert_eq!(another_head(&tx, &all[..1], all[0].link), None);
    }

    #[test]
    fn heads_differ_from_transaction_to_transaction() {
        let peers = peers(100);
        let all = neighbours(&peers, 0, 8);
        let heads = |byte| -> BTreeSet<LinkId> {
            let targets = from_origin(&origin(&peers[0], &EIGHT, 1), &TxId::from_bytes([byte; 32]), &all);
            targets.iter().filter(|target| target.head).map(|target| target.link).collect()
        };
        assert_eq!(heads(1), heads(1));
        assert_ne!(heads(1), heads(2));
    }

    #[test]
    fn each_row_gets_as_many_heads_as_asked_for_reachable_ones_first() {
        let peers = peers(200);
        let mut all = neighbours(&peers, 0, 8);
        for to in all.iter_mut().filter(|to| to.link.0.is_multiple_of(3)) {
            to.reachable = false;
        }
        let own = grid::row(&peers[0], 8);
        for heads in 1..=3 {
            let targets = from_origin(&origin(&peers[0], &EIGHT, heads), &TxId::from_bytes([5; 32]), &all);
            for row in (0..8).filter(|row| *row != own) {
                let there = targets
                    .iter()
                    .filter(|target| target.head && grid::row(&peers[target.link.0 as usize], 8) == row);
                let links: Vec<u64> = there.map(|target| target.link.0).collect();
                assert_eq!(links.len(), heads as usize, "row {row}");
                assert!(links.iter().all(|link| !link.is_multiple_of(3)), "row {row}: {links:?}");
            }
        }
    }
}
