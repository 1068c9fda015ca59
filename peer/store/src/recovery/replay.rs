//! Replays the records after the last snapshot to rebuild the store's state, and works out which records are
//! missing.
//!
//! Damaged records are taken from the segment's outline (`apply_outline`). Without an outline, the lost
//! transactions can still be counted, because positions are consecutive between two starts of the peer. If
//! position 7 is followed by damage and then by position 10, the damaged bytes held 8 and 9. For the end of
//! the log, the file `tail` gives the last position. The replay *claims* such positions (`claim_up_to`): it
//! notes them as held, and the caller finds them lost because no segment has their records.
//!
//! A crash can leave the last group incomplete, which looks like damage. Bytes are known to have been synced,
//! and perhaps acknowledged, only if `tail` includes them or a later group follows (`assess_damage`).
//!
//! In the findings, `FaultKind::Envelope` stands for the records of transactions, `Journal` for the end of
//! the log, and `Database` for the snapshot.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::findings::Findings;
use super::listing::Listing;
use super::segment_scan::{ScannedSegment, scan_segment};
use crate::error::StoreError;
use crate::folder::Folder;
use crate::log::change::Change;
use crate::log::name::{FileName, SEGMENT};
use crate::log::outline::Outline;
use crate::log::padding::is_padding;
use crate::log::record::Placement;
use crate::log::scan::Scanned;
use crate::log::tail::Tail;
use crate::report::FaultKind;
use crate::state::State;

/// A lower bound on the length of a transaction's record, whose header alone has two hashes.
const RECORD_BYTES_MIN: u64 = 100;
/// An upper bound on the transactions in a missing segment. It exceeds `Limits::segment_entries` plus one
/// group.
const SEGMENT_TRANSACTIONS_MAX: u64 = 1 << 17;
/// Stands for a head if no position may be dismissed as part of an interrupted write.
const ALL_SYNCED: u64 = u64::MAX;

pub(super) struct Ending {
    /// Whether the writer can append to the last segment: it has no damage, except perhaps an incomplete end,
    /// which is cut off.
    pub(super) continues_last_segment: bool,
    pub(super) next_segment: u64,
    /// Transactions at higher positions were never acknowledged, as far as the files tell.
    pub(super) confirmed_head: u64,
}

/// A transaction that has got a record at a new position. Before, it was missing or set aside.
struct Move {
    from: u64,
    to: u64,
    was_in_outbox: bool,
    was_missing: bool,
}

/// A replay in progress. The caller passes each segment to `replay_segment` in order, and then calls
/// `finish`.
pub(super) struct Replay<'a> {
    pub(super) findings: &'a mut Findings,
    folder: &'a Arc<Folder>,
    outlines: &'a BTreeSet<FileName>,
    cached_outline: Option<(FileName, Arc<Outline>)>,
    state: State,
    tail: Option<Tail>,
    /// Whether the replay starts from a snapshot or from the untouched beginning of the log. Otherwise a gap
    /// in the positions proves no loss, because retention may have removed those transactions.
    has_history: bool,
    last_segment: Option<FileName>,
    next_segment: u64,
    /// The length of the segment that was read before, if that is the one before `next_segment`.
    previous_bytes: Option<u64>,
    /// How many transactions the damaged or missing bytes since the last known position can have held. Each
    /// damage adds to it. `claim_up_to` claims no more positions than this, and resets it to 0.
    claim_budget: u64,
    /// The offset at which the group that is being read begins.
    group_offset: u64,
    /// The positions up to this one were synced: the head before the group that is being read, or
    /// [`ALL_SYNCED`]. `finish` derives [`Ending::confirmed_head`] from it.
    synced_head: u64,
    /// The moves whose new record lacks its body, certificate or signature.
    incomplete_moves: Vec<Move>,
    continues_last_segment: bool,
}

impl<'a> Replay<'a> {
    pub(super) fn new(
        folder: &'a Arc<Folder>,
        listing: &'a Listing,
        snapshot: Option<(u64, State)>,
        findings: &'a mut Findings,
    ) -> Self {
        let first =
            listing.segments.keys().next().map(|name| name.number).or(listing.tail.map(|tail| tail.segment));
        let is_rewritten = listing.segments.keys().any(|name| name.revision > 0);
        let has_whole_log = first.is_none_or(|first| first <= 1) && !is_rewritten;
        let has_history = snapshot.is_some() || has_whole_log;
        if !has_history {
            findings.add_unknown_loss(
                FaultKind::Database,
                "no snapshot is left: cursors may start again, members send their registers again, and removed transactions may be back until retention runs".to_owned(),
            );
        }
        let (next_segment, state) = snapshot.unwrap_or_else(|| (1, State::default()));
        Self {
            findings,
            folder,
            outlines: &listing.outlines,
            cached_outline: None,
            group_offset: 0,
            synced_head: state.positions.head,
            state,
            tail: listing.tail,
            has_history,
            last_segment: listing.segments.keys().next_back().copied(),
            next_segment,
            previous_bytes: None,
            claim_budget: 0,
            incomplete_moves: Vec::new(),
            continues_last_segment: false,
        }
    }

    pub(super) fn replay_segment(
        &mut self,
        name: FileName,
        length: u64,
    ) -> Result<ScannedSegment, StoreError> {
        self.note_missing_segments(name.number);
        self.begin_group(0);
        let mut damage_end = 0;
        let mut moves = Vec::new();
        let scanned = scan_segment(self.folder, name, length, |scanned| match scanned {
            Scanned::GroupBegin(at) => self.begin_group(*at),
            Scanned::Damage(range) => {
                self.claim_budget += (range.end - range.start).div_ceil(RECORD_BYTES_MIN);
                damage_end = range.end;
                self.apply_outline(name, range.clone());
            }
            Scanned::Transaction(found) => {
                let to = found.record.position;
                let placement = found.record.placement();
                self.claim_up_to(to.saturating_sub(1), damage_end);
                moves.extend(placement.moved_from.and_then(|from| self.describe_move(from, to)));
                self.state.add_transaction(to, placement);
            }
            Scanned::Change(change, _) => self.apply(change, name, damage_end),
            Scanned::IdempotencyKey(_) => {}
        })?;
        // If the file was truncated, the outline may still have the records beyond its end.
        self.apply_outline(name, length..u64::MAX);
        self.next_segment = name.number + 1;
        self.previous_bytes = Some(length);
        let incomplete: BTreeSet<u64> = scanned.incomplete.iter().map(|row| row.position).collect();
        self.incomplete_moves.extend(moves.into_iter().filter(|moved| incomplete.contains(&moved.to)));
        self.assess_damage(name, length, &scanned);
        Ok(scanned)
    }

    /// Tells the damage in a replayed segment from an interrupted write, reports both, and decides whether
    /// the writer can continue the segment.
    fn assess_damage(&mut self, name: FileName, length: u64, scanned: &ScannedSegment) {
        let has_read_errors = !scanned.unreadable_pages.is_empty();
        let tail = self.tail.filter(|tail| tail.segment >= name.number);
        let had_successor = tail.is_some_and(|tail| tail.segment > name.number);
        let is_last = Some(name) == self.last_segment && !had_successor;
        let synced_bytes =
            if is_last { self.group_offset.max(tail.map_or(0, |tail| tail.segment_bytes)) } else { length };
        // Damage in synced bytes is certain. Damage after them may be a write that a crash has interrupted.
        let (certain, doubtful): (Vec<_>, Vec<_>) =
            scanned.damage.iter().cloned().partition(|range| range.start < synced_bytes || has_read_errors);
        self.findings.add_damage(name, &certain, scanned);
        let is_final_padding = |range: &Range<u64>| {
            range.end == length && is_padding(&self.folder.reader(name.with_extension(SEGMENT)), range)
        };
        if let Some(first) = doubtful.first()
            && !is_final_padding(first)
        {
            self.findings.notes.push(format!(
                "the last write to segment {} is incomplete from byte {} on, as after a crash; the peer cannot tell that from damage, but has no record of having acknowledged it",
                name.number, first.start
            ));
        }
        if let Some(tail) = tail.filter(|tail| tail.segment == name.number) {
            self.note_truncation(name.number, length, tail.segment_bytes);
        }
        if !is_last || has_read_errors {
            self.synced_head = ALL_SYNCED;
        }
        let is_only_end_damaged = doubtful.iter().all(|range| range.start == scanned.intact_bytes);
        let has_all_synced_bytes = certain.is_empty() && synced_bytes <= length;
        let is_intact = has_all_synced_bytes && is_only_end_damaged && scanned.incomplete.is_empty();
        let is_rewritten = name.revision > 0;
        self.continues_last_segment = is_last && !is_rewritten && is_intact;
    }

    /// Describes a move before it is applied. Returns `None` if the transaction was neither missing nor set
    /// aside.
    fn describe_move(&self, from: u64, to: u64) -> Option<Move> {
        let was_missing = self.state.losses.missing.contains(from);
        let was_set_aside = self.state.positions.set_aside.contains(from);
        let was_in_outbox = self.state.outbox.contains(from);
        (was_missing || was_set_aside).then_some(Move { from, to, was_in_outbox, was_missing })
    }

    /// Notes that a group begins at this offset, which proves that all earlier records were synced.
    fn begin_group(&mut self, offset: u64) {
        self.group_offset = offset;
        self.synced_head = self.state.positions.head;
    }

    /// Applies a state change. The records that begin a segment or a run of the peer also state the last
    /// position before them, which reveals lost records.
    fn apply(&mut self, change: &Change, segment: FileName, damage_end: u64) {
        match change {
            Change::BeginSegment(begin) => {
                if let Some(length) = self.previous_bytes.take() {
                    self.note_truncation(segment.number - 1, length, begin.previous_segment_bytes);
                }
                self.claim_up_to(begin.head, damage_end);
            }
            Change::BeginRun(run) => self.claim_up_to(run.last_position, damage_end),
            _ => {}
        }
        self.state.apply(change);
    }

    /// Applies what the outline has of the records in these bytes of a segment, as far as `tail` confirms
    /// that they were synced.
    fn apply_outline(&mut self, name: FileName, bytes: Range<u64>) {
        let Some(tail) = self.tail.filter(|tail| self.has_history && tail.segment >= name.number) else {
            return;
        };
        let synced_bytes = if tail.segment == name.number { tail.segment_bytes } else { u64::MAX };
        if bytes.start >= synced_bytes {
            return;
        }
        let outline = self.read_outline(name, synced_bytes);
        let first = outline.items.partition_point(|item| item.offset < bytes.start);
        let budget_before = self.claim_budget;
        for item in outline.items[first..].iter().take_while(|item| item.offset < bytes.end) {
            // The outline may lack records: those that an older store wrote without an outline, or the last
            // ones before a power failure. So allow a whole segment's positions to be claimed before an item.
            self.claim_budget = budget_before.max(SEGMENT_TRANSACTIONS_MAX);
            if let Some(change) = item.as_change() {
                self.apply(change, name, bytes.end);
            } else if item.transaction_id().is_some() {
                self.claim_up_to(item.position.saturating_sub(1), bytes.end);
                let mut placement = item.placement();
                // If the damaged record moved a set-aside transaction, the old record is still there. Ignore
                // the move, so that the transaction keeps that record.
                placement.moved_from.take_if(|from| self.state.positions.set_aside.contains(*from));
                self.state.add_transaction(item.position, placement);
            }
        }
        self.claim_budget = budget_before;
    }

    /// The outline of the first `synced_bytes` of a segment. Consecutive calls for one segment read it once.
    fn read_outline(&mut self, name: FileName, synced_bytes: u64) -> Arc<Outline> {
        if let Some((cached_name, outline)) = &self.cached_outline
            && *cached_name == name
        {
            return Arc::clone(outline);
        }
        let outline = Arc::new(Outline::read(self.folder, name, synced_bytes));
        self.cached_outline = Some((name, Arc::clone(&outline)));
        outline
    }

    /// Reports the segments that are missing before segment `number`, and applies their outlines.
    fn note_missing_segments(&mut self, number: u64) {
        let count = number.saturating_sub(self.next_segment);
        if count > 0 && self.has_history {
            let first = self.next_segment;
            let last = number - 1;
            let message = if count == 1 {
                format!("segment {first} is missing")
            } else {
                format!("the segments {first} to {last} are missing")
            };
            self.findings.add_fault(FaultKind::Envelope, message);
            self.claim_budget += count.saturating_mul(SEGMENT_TRANSACTIONS_MAX);
            for name in self.outlines.iter().filter(|name| (first..=last).contains(&name.number)) {
                self.apply_outline(*name, 0..u64::MAX);
            }
        }
        if count > 0 {
            self.previous_bytes = None;
        }
    }

    /// Reports a segment that is shorter than the next segment or `tail` says.
    fn note_truncation(&mut self, segment: u64, length: u64, expected: u64) {
        if length < expected && self.has_history {
            self.findings.add_fault(
                FaultKind::Envelope,
                format!("segment {segment} has {length} of its {expected} bytes"),
            );
            self.claim_budget += (expected - length).div_ceil(RECORD_BYTES_MIN);
        }
    }

    /// Claims the positions after the head up to `last`, if damaged or missing bytes may have held them. If
    /// there are more positions than those bytes can explain, reports a loss of unknown size instead.
    /// `damage_end` is the offset at which the last damage ends.
    fn claim_up_to(&mut self, last: u64, damage_end: u64) {
        let positions = &mut self.state.positions;
        if last < positions.head {
            return;
        }
        let claim_budget = std::mem::take(&mut self.claim_budget);
        if last == positions.head || claim_budget == 0 || !self.has_history {
            return;
        }
        // Positions jump ahead at each start of the peer, so that a store that was restored from a copy does
        // not assign a position again. If the damage has taken the record of the last start, `run_head` in
        // `tail` still tells where the jump ended.
        if let Some(Tail { run_head, .. }) = self.tail
            && (positions.head + 1..=last).contains(&run_head)
        {
            let message = format!(
                "the record of the last start is missing: an unknown number of transactions between position {} and that start may be lost too",
                positions.head
            );
            self.findings.add_unknown_loss(FaultKind::Envelope, message);
            // Any subscriber may have missed a transaction up to this position, whatever its filter.
            self.state.removed.add_unknown(run_head);
            positions.raise_head(run_head);
        }
        if last - positions.head <= claim_budget {
            positions.held.insert_range(positions.head + 1..=last);
        } else {
            let message = format!(
                "an unknown number of transactions between the positions {} and {last} is lost",
                positions.head
            );
            self.findings.add_unknown_loss(FaultKind::Envelope, message);
            self.state.removed.add_unknown(last);
        }
        positions.raise_head(last);
        // The damage lies before the current group, so the claimed positions were synced.
        if damage_end <= self.group_offset {
            self.synced_head = last;
        }
    }

    /// Checks the end of the log against `tail`, and returns the rebuilt state.
    pub(super) fn finish(mut self) -> (State, Ending) {
        let mut confirmed_head = self.synced_head;
        match self.tail {
            Some(tail) => {
                self.note_missing_segments(tail.segment + 1);
                self.next_segment = self.next_segment.max(tail.segment + 1);
                // `u64::MAX`: the damage, if any, reaches to the end of the log.
                self.claim_up_to(tail.head, u64::MAX);
                self.state.positions.raise_head(tail.head);
                self.state.incarnation = self.state.incarnation.max(tail.incarnation);
                confirmed_head = confirmed_head.max(tail.head);
            }
            None => self.findings.add_unknown_loss(
                FaultKind::Journal,
                "the file `tail` is missing or damaged, so the peer cannot tell whether the end of the log is complete".to_owned(),
            ),
        }
        if !self.has_history {
            self.state.removed.add_unknown(self.state.positions.head);
            confirmed_head = ALL_SYNCED;
        }
        // Undo the moves that a crash has interrupted. Their new records are incomplete and were never
        // acknowledged, so each transaction is missing or set aside again at its old position.
        for moved in self.incomplete_moves.iter().filter(|moved| moved.to > confirmed_head) {
            if moved.was_missing {
                self.state.positions.vacated.remove(moved.from);
                self.state.lose(&[moved.from].into_iter().collect());
                continue;
            }
            let placement =
                Placement { enters_outbox: moved.was_in_outbox, is_set_aside: true, moved_from: None };
            self.state.add_transaction(moved.from, placement);
        }
        let ending = Ending {
            continues_last_segment: self.continues_last_segment,
            next_segment: self.next_segment,
            confirmed_head,
        };
        (self.state, ending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replays a log of which nothing is left after the snapshot before segment 3, at position 10.
    fn replay_without_records(tail: Tail, cut_bytes: u64) -> (State, Ending, Findings) {
        let directory = tempfile::tempdir().expect("a directory");
        let folder = Arc::new(Folder::new(directory.path().to_owned(), 0, None));
        let listing =
            Listing { tail: Some(tail), ..Listing::read(&folder, directory.path()).expect("listed") };
        let mut state = State::default();
        let mut findings = Findings::default();
        state.positions.raise_head(10);
        let mut replay = Replay::new(&folder, &listing, Some((3, state)), &mut findings);
        replay.note_truncation(2, 1000, 1000 + cut_bytes);
        let (state, ending) = replay.finish();
        (state, ending, findings)
    }

    #[test]
    fn positions_are_claimed_only_if_the_missing_bytes_can_have_held_them() {
        for case @ (cut_bytes, run_head, head, claimed, is_uncounted) in [
            (0, 0, 13, 0, false),
            (300, 0, 10, 0, false),
            (300, 10, 13, 3, false),
            (300, 0, 14, 0, true),
            (300, 500, 502, 2, true),
        ] {
            let (state, ending, findings) =
                replay_without_records(Tail { segment: 2, head, run_head, ..Tail::default() }, cut_bytes);
            assert_eq!(
                (state.positions.held.len(), findings.more_may_be_lost),
                (claimed, is_uncounted),
                "{case:?}"
            );
            assert_eq!((ending.confirmed_head, findings.has_damage()), (head, cut_bytes > 0));
        }
    }

    #[test]
    fn missing_segments_are_named_and_their_numbers_are_not_used_again() {
        for (segment, message) in [(3, "segment 3 is missing"), (5, "the segments 3 to 5 are missing")] {
            let (state, ending, findings) =
                replay_without_records(Tail { segment, head: 1010, ..Tail::default() }, 0);
            assert_eq!(findings.faults[0].message, message);
            assert_eq!((state.positions.held.len(), ending.next_segment), (1000, segment + 1));
        }
    }
}
