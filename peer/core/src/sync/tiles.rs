//! Tracks the progress of a sweep (`sweeps.rs`). The transactions are divided into adjacent ranges, called
//! *tiles*, which are compared from first to last.
//!
//! A tile that differs is split until the remote peer can list its ids in one message. Each tile then stores
//! a fingerprint of the remote transactions that this peer already holds or has refused. The next sweep skips
//! the tile if the remote peer still has that fingerprint. So memory and traffic do not grow with the number
//! of refused transactions.
//!
//! In each step, `ask` makes the *question* for the remote peer, `queries` reads the store for the ranges of
//! its answer, and `apply` updates the tiles.

use super::ranges::without;
use super::round::MISSING_REMOTELY_MAX;
use crate::event::{RangeDetail, RangeQuery, RangeView};
use crate::message::{Fingerprint, SyncBound, SyncContent, SyncRange};
use crate::types::TxId;
use crate::types::bounds::{SYNC_IDS_MAX, SYNC_RANGES_MAX};

/// Most compared tiles that are kept. Beyond it, adjacent tiles are merged, so that four messages can check
/// them all.
const COMPARED_MAX: usize = 4 * SYNC_RANGES_MAX;
/// Most tiles of any state. Beyond it, the sweep is abandoned. Each level of splitting adds at most
/// `SYNC_RANGES_MAX` tiles, so only a lying peer can cause that.
const TILES_MAX: usize = 8 * COMPARED_MAX;
/// Most transactions in a tile that the remote peer is asked to list.
const LISTED_MAX: u64 = SYNC_IDS_MAX as u64;
/// If this peer holds too many transactions in a listed tile to compare the ids, the tile is split into this
/// many parts.
const PARTS_PER_TILE: u32 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TileState {
    /// The tile's fingerprint has yet to be sent to the remote peer.
    Unchecked,
    /// The peers differ, so the remote peer will be asked to list the tile. Holds the larger of the two
    /// peers' transaction counts.
    Differs(u64),
    Compared,
}

/// A range that begins where the previous tile ends.
#[derive(Debug, Clone, Copy)]
struct Tile {
    upper: SyncBound,
    /// The fingerprint of the remote peer's transactions that this peer holds or refuses.
    settled: Fingerprint,
    state: TileState,
}

impl Tile {
    fn new(upper: SyncBound, state: TileState) -> Self {
        Self { upper, settled: Fingerprint::default(), state }
    }

    /// The tile of a range that the remote peer has described. `ours`: what this peer holds there. If the two
    /// differ and the remote peer has too many ids for one list, the tile is `Unchecked`, so that the next
    /// question makes the remote peer split it further.
    fn comparing(range: &SyncRange, ours: Fingerprint) -> Self {
        let theirs = match &range.content {
            SyncContent::Fingerprint(theirs) => *theirs,
            SyncContent::Ids(ids) => fingerprint_of(ids),
        };
        if theirs == ours {
            Self { upper: range.upper, settled: ours, state: TileState::Compared }
        } else if theirs.count > LISTED_MAX {
            Self::new(range.upper, TileState::Unchecked)
        } else {
            Self::new(range.upper, TileState::Differs(theirs.count.max(ours.count)))
        }
    }
}

fn fingerprint_of(ids: &[TxId]) -> Fingerprint {
    let mut fingerprint = Fingerprint::default();
    for id in ids {
        fingerprint.add(id);
    }
    fingerprint
}

/// All tiles, and how far the sweep has come.
#[derive(Debug, Clone)]
pub(super) struct Tiles {
    all: Vec<Tile>,
    /// The first tile of the last question. All before it are compared.
    next: usize,
    /// The number of tiles in the last question. After `apply`, the number of tiles that replaced them.
    asked: usize,
    /// Transactions in the compared tiles that the remote peer lacks; `None` if they are not all known. Only
    /// a complete list lets the sweep prove that the remote peer holds this peer's other transactions, which
    /// the outbox and a drain wait for.
    pub(super) missing_remotely: Option<Vec<TxId>>,
}

impl Default for Tiles {
    fn default() -> Self {
        let all = vec![Tile::new(SyncBound::MAX, TileState::Unchecked)];
        Self { all, next: 0, asked: 0, missing_remotely: None }
    }
}

impl Tiles {
    /// Begins again at the first tile.
    pub(super) fn restart(&mut self) {
        self.next = self.all.len();
        self.merge_compared();
        for tile in &mut self.all {
            tile.state = TileState::Unchecked;
        }
        self.next = 0;
        self.missing_remotely = Some(Vec::new());
    }

    pub(super) fn is_finished(&self) -> bool {
        self.all[self.next..].iter().all(|tile| tile.state == TileState::Compared)
    }

    pub(super) fn is_overgrown(&self) -> bool {
        self.all.len() > TILES_MAX
    }

    fn lower(&self, index: usize) -> SyncBound {
        index.checked_sub(1).map_or(SyncBound::MIN, |previous| self.all[previous].upper)
    }

    /// Merges the smallest adjacent tiles until at most `COMPARED_MAX` compared ones are left. The last tile
    /// of a register stays separate if possible, because new transactions keep changing it.
    fn merge_compared(&mut self) {
        while self.next > COMPARED_MAX {
            let merge_cost = |index: &usize| {
                let one = &self.all[*index];
                let other = &self.all[index + 1];
                let spans_registers = self.lower(*index).register != other.upper.register;
                (spans_registers, one.settled.count + other.settled.count)
            };
            let index = (0..self.next - 1).min_by_key(merge_cost).unwrap_or(0);
            let merged = self.all.remove(index);
            self.all[index].settled.merge(&merged.settled);
            self.next -= 1;
        }
    }

    /// The ranges of the next message: fingerprints, or one request for a list. The sweep must not be
    /// finished.
    pub(super) fn ask(&mut self) -> Vec<SyncRange> {
        self.next +=
            self.all[self.next..].iter().take_while(|tile| tile.state == TileState::Compared).count();
        self.merge_compared();
        // Join adjacent tiles that differ, as long as one list has room for them.
        while let [one, other, ..] = &mut self.all[self.next..]
            && let (TileState::Differs(first), TileState::Differs(second)) = (one.state, other.state)
            && first + second <= LISTED_MAX
        {
            other.state = TileState::Differs(first + second);
            self.all.remove(self.next);
        }
        let unchecked = self.all[self.next..].iter().take_while(|tile| tile.state == TileState::Unchecked);
        self.asked = unchecked.count().clamp(1, SYNC_RANGES_MAX);
        (self.next..self.next + self.asked).map(|index| self.question(index)).collect()
    }

    /// What to send for one tile. An empty list of ids makes the remote peer list all that it holds there.
    fn question(&self, index: usize) -> SyncRange {
        let Tile { upper, settled, state } = self.all[index];
        let content = match state {
            TileState::Differs(_) => SyncContent::Ids(Vec::new()),
            // A count of 0 would ask for a list.
            _ if settled.count == 0 => SyncContent::Fingerprint(Fingerprint::UNEQUAL),
            _ => SyncContent::Fingerprint(settled),
        };
        SyncRange { lower: self.lower(index), upper, content }
    }

    fn has_asked_for_list(&self) -> bool {
        matches!(self.all[self.next].state, TileState::Differs(_))
    }

    /// Whether the answer is the requested list. A peer whose floor lies within the tile may answer with
    /// fingerprints instead.
    pub(super) fn is_list(&self, answer: &[SyncRange]) -> bool {
        self.has_asked_for_list() && matches!(answer, [SyncRange { content: SyncContent::Ids(_), .. }])
    }

    /// The store queries for the remote peer's answer. `None`: its ranges are not in order, or not within
    /// single tiles of the question.
    pub(super) fn queries(&self, answer: &mut Vec<SyncRange>) -> Option<Vec<RangeQuery>> {
        if answer.is_empty() && self.has_asked_for_list() {
            // The remote peer does not send an empty list, so supply it here.
            answer.push(self.question(self.next));
        }
        // A list is compared id by id. For any other answer, `(0, 1)` reads only the fingerprint of each
        // range.
        let (ids_max, parts) =
            if self.is_list(answer) { (2 * LISTED_MAX as u32, PARTS_PER_TILE) } else { (0, 1) };
        let asked = &self.all[self.next..self.next + self.asked];
        let mut from = self.lower(self.next);
        let query = |&SyncRange { lower, upper, .. }: &SyncRange| {
            let tile = asked.iter().find(|tile| lower < tile.upper)?;
            let is_valid = from <= lower && lower < upper && upper <= tile.upper;
            from = upper;
            is_valid.then_some(RangeQuery { lower, upper, ids_max, parts, unless: None })
        };
        answer.iter().map(query).collect()
    }

    /// Replaces the tiles of the question by what the answer and the store's `views` of it show. Returns the
    /// ids that this peer lacks. A tile that differs is replaced by the answer's ranges within it. A tile
    /// that the answer does not mention counts as compared, unless the answer `is_partial` and may have left
    /// it out. The tile is then asked again.
    pub(super) fn apply(
        &mut self,
        answer: &[SyncRange],
        views: Vec<RangeView>,
        is_partial: bool,
    ) -> Vec<TxId> {
        let asked = self.next..self.next + self.asked;
        let is_list = self.is_list(answer);
        let mut new = Vec::new();
        let mut missing = Vec::new();
        let mut parts = answer.iter().zip(views).peekable();
        for index in asked.clone() {
            let tile = self.all[index];
            let mut from = self.lower(index);
            while let Some((range, view)) = parts.next_if(|(range, _)| range.upper <= tile.upper) {
                if from < range.lower {
                    new.push(self.skip_gap(range.lower));
                }
                match &range.content {
                    SyncContent::Ids(theirs) if is_list => {
                        missing = self.compare_list(range.upper, theirs, view.detail, &mut new);
                    }
                    _ => new.push(Tile::comparing(range, view.fingerprint)),
                }
                from = range.upper;
            }
            let is_in_answer = from > self.lower(index);
            // A partial answer omits the differences that did not fit into its frame. The first one always
            // fits, so only the tiles before it are known to be equal.
            let may_be_left_out = is_partial && answer.first().is_none_or(|first| first.lower < tile.upper);
            if is_in_answer {
                // The answer may end within the tile. The rest is then asked again.
                new.extend((from < tile.upper).then(|| Tile::new(tile.upper, TileState::Unchecked)));
            } else if may_be_left_out {
                new.push(tile);
            } else {
                new.push(self.accept_unchanged(tile));
            }
        }
        self.asked = new.len();
        self.all.splice(asked, new);
        missing
    }

    /// Returns the tile for a gap in the answer, which the remote peer has skipped because it lies below a
    /// floor. In a private register, the remote peer has only erased transactions there, while this peer may
    /// have others, so `missing_remotely` is no longer complete.
    fn skip_gap(&mut self, upper: SyncBound) -> Tile {
        let is_private = upper.register != SyncBound::MIN.register;
        self.missing_remotely.take_if(|_| is_private);
        Tile::new(upper, TileState::Compared)
    }

    /// Returns the tile as compared, because the remote peer has the expected fingerprint. This peer's own
    /// transactions in the tile were not examined, so `missing_remotely` may be incomplete.
    fn accept_unchanged(&mut self, tile: Tile) -> Tile {
        self.missing_remotely.take_if(|_| tile.settled.count > 0);
        Tile { state: TileState::Compared, ..tile }
    }

    /// Adds the tiles of a listed range to `new`. Returns the ids that this peer lacks. If this peer holds
    /// too many transactions there for the store to list them, the range is split and asked again. If the
    /// remote list is empty, there is nothing to fetch, so the range is not split.
    fn compare_list(
        &mut self,
        upper: SyncBound,
        theirs: &[TxId],
        ours: RangeDetail,
        new: &mut Vec<Tile>,
    ) -> Vec<TxId> {
        let missing = match ours {
            RangeDetail::Parts(parts) if !theirs.is_empty() => {
                new.extend(parts.into_iter().map(|(upper, _)| Tile::new(upper, TileState::Unchecked)));
                return Vec::new();
            }
            RangeDetail::Ids(ours) => {
                let missing = without(theirs.to_vec(), &ours);
                if let Some(missing_remotely) = &mut self.missing_remotely {
                    missing_remotely.extend(without(ours, theirs));
                }
                self.missing_remotely
                    .take_if(|missing_remotely| missing_remotely.len() > MISSING_REMOTELY_MAX);
                missing
            }
            RangeDetail::Parts(_) | RangeDetail::First { .. } => {
                self.missing_remotely = None;
                theirs.to_vec()
            }
        };
        let mut settled = fingerprint_of(theirs);
        settled.subtract(&fingerprint_of(&missing));
        new.push(Tile { upper, settled, state: TileState::Compared });
        missing
    }

    /// Records that a missing transaction of the last list has been stored or refused.
    pub(super) fn settle(&mut self, id: &TxId) {
        let answered = &mut self.all[self.next..self.next + self.asked];
        if let Some(listed) = answered.iter_mut().rfind(|tile| tile.state == TileState::Compared) {
            listed.settled.add(id);
        }
    }
}
