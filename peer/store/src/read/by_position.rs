//! Reads the log by position. A *gap* here is any range of positions without transactions; `Positions` says
//! whether a subscriber has missed transactions there.
//!
//! A gap may contain a damaged transaction that is being fetched from other peers. `check_gap` then fails the
//! read with `Refetching`, and `Shared::read` waits and retries. Once that wait is over, `check_gap` lets the
//! reader pass, and the transaction gets a new position if it returns later.
//!
//! A filtered read returns what *may* match: a name in the filter selects both the open and the private
//! register of that name (`Matcher::wide`), and the caller filters the result again.

use sorcha_peer_cursors::delivery::SkippedNumbers;

use crate::error::StoreError;
use crate::filter::CursorFilter;
use crate::index::matching::{Direction, Matcher};
use crate::index::view::View;
use crate::shared::Shared;
use crate::state::positions::{after, up_to};
use crate::types::{FilteredLog, LogItem, StoredTransaction};

/// One filtered read ends after about this many sealed segments, so that it returns soon and its list of
/// skipped numbers stays small.
const FILTERED_SEGMENTS_MAX: usize = 32;

fn read(view: &View, positions: &[u64]) -> Result<Vec<StoredTransaction>, StoreError> {
    Ok(view.read(positions)?.into_iter().map(StoredTransaction::from).collect())
}

/// The last `before` transactions up to a position, and the first `count` of those that follow it.
pub(crate) fn read_around(
    shared: &Shared,
    position: u64,
    before: usize,
    count: usize,
) -> Result<Vec<StoredTransaction>, StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let held = &contents.state.positions.held;
    let mut positions: Vec<u64> = up_to(held, position).take(before).collect();
    positions.reverse();
    positions.extend(after(held, position).take(count));
    drop(contents);
    read(&view, &positions)
}

/// The position before the oldest transaction. A reader that starts there passes the positions of all older
/// lost transactions, so they are checked as a gap.
pub(crate) fn read_before_oldest(shared: &Shared) -> Result<u64, StoreError> {
    let position = shared.contents.lock().state.positions.before_oldest();
    shared.damage.check_gap((0, position)).map(|()| position)
}

/// At most `limit` transactions after `position`, without descriptions of the gaps.
pub(crate) fn read_after(
    shared: &Shared,
    position: u64,
    limit: usize,
) -> Result<Vec<StoredTransaction>, StoreError> {
    let found = read_around(shared, position, 0, limit)?;
    // With fewer than `limit` results, the reader passes all positions up to the end of the log.
    let last = found.last().filter(|_| found.len() == limit).map_or(u64::MAX, |last| last.position);
    shared.damage.check_gap((position.saturating_add(1), last)).map(|()| found)
}

/// At most `limit` transactions after `position`, and the gaps before, between and after them.
pub(crate) fn read_items(shared: &Shared, position: u64, limit: usize) -> Result<Vec<LogItem>, StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let state = &contents.state.positions;
    let positions: Vec<u64> = after(&state.held, position).take(limit).collect();
    // The gap before each transaction, and the one at the end of the log. For transactions at 11 and 15 after
    // position 10, the gaps are 11..=10, which is empty, 12..=14, and 16..=head if `limit` is not reached.
    let end_of_log = (positions.len() < limit).then_some(state.head);
    let ends = positions.iter().map(|position| position - 1).chain(end_of_log);
    let starts = [position].into_iter().chain(positions.iter().copied()).map(|last| last.saturating_add(1));
    let describe = |(from, to)| {
        if from > to {
            Ok(Vec::new())
        } else {
            shared.damage.check_gap((from, to)).map(|()| state.describe_gap((from, to)))
        }
    };
    let gaps = starts.zip(ends).map(describe).collect::<Result<Vec<_>, _>>()?;
    drop(contents);
    let mut items = Vec::with_capacity(positions.len());
    let mut gaps = gaps.into_iter();
    for transaction in read(&view, &positions)? {
        items.extend(gaps.next().into_iter().flatten());
        items.push(LogItem::Transaction(transaction));
    }
    items.extend(gaps.flatten());
    Ok(items)
}

/// Reads at most `limit` transactions that may match `filter`, after `position` and up to `end_max`. With
/// `with_numbers`, also returns the sequence numbers of the skipped transactions.
///
/// The result cannot describe gaps, so the read ends before any gap that may concern the reader. Returns
/// `None` if that leaves fewer than `limit` positions; the caller then reads without a filter.
pub(crate) fn read_filtered(
    shared: &Shared,
    position: u64,
    end_max: u64,
    limit: usize,
    filter: &CursorFilter,
    with_numbers: bool,
) -> Result<Option<FilteredLog>, StoreError> {
    let contents = shared.contents.lock();
    let from = position + 1;
    let view = contents.view.clone();
    let state = &contents.state;
    // The read ends before the next positions that a start of the peer has skipped.
    let before_next_jump =
        state.positions.unassigned((from, u64::MAX)).next().map_or(u64::MAX, |(first, _)| first - 1);
    // Find the sealed segment at which the read ends. Only the parts in memory have `entries`.
    let last_part = view
        .parts()
        .iter()
        .filter(|part| part.last >= from && part.entries().is_none())
        .nth(FILTERED_SEGMENTS_MAX);
    let mut to = end_max.min(before_next_jump).min(last_part.map_or(u64::MAX, |part| part.last));
    // If a matching transaction may be gone, the read also ends before the first empty position.
    if to > position && state.may_have_removed(from, filter) {
        to = state.positions.held_until(position, to);
    }
    if to < position + limit as u64 {
        return Ok(None);
    }
    let matcher = Matcher::wide(filter, |name| state.registers.id_of(name));
    drop(contents);
    let positions = matcher.find(&view, (from, to), limit, Direction::Ascending)?;
    if positions.len() == limit {
        to = positions[limit - 1];
    }
    let skipped =
        if with_numbers { matcher.skipped_numbers(&view, (from, to))? } else { SkippedNumbers::default() };
    Ok(Some(FilteredLog { to, transactions: read(&view, &positions)?, skipped }))
}

/// The last `limit` transactions up to a position that may match a filter, by position.
pub(crate) fn read_last_matching(
    shared: &Shared,
    position: u64,
    limit: usize,
    filter: &CursorFilter,
) -> Result<Vec<StoredTransaction>, StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let matcher = Matcher::wide(filter, |name| contents.state.registers.id_of(name));
    drop(contents);
    let mut positions = matcher.find(&view, (0, position), limit, Direction::Descending)?;
    positions.reverse();
    read(&view, &positions)
}
