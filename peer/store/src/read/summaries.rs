//! The reads that count or summarise transactions. They use only the state and the index, and never read the
//! log.
//!
//! They serve reconciliation, the list of open registers, the declarations of private registers, and the
//! status of cursors. Where removed transactions count too, a read combines the index with `State::removed`,
//! which has what the store remembers of them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use parking_lot::MutexGuard;
use sorcha_peer_core::event::{RangeQuery, RangeView};
use sorcha_peer_core::register::{RegisterId, Selection, TransactionNumber};
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_cursors::delivery::CursorState;
use sorcha_peer_cursors::failover::EarlierTrack;

use crate::contents::Contents;
use crate::error::StoreError;
use crate::filter::CursorFilter;
use crate::index::entry::RegisterKey;
use crate::index::matching::{Matcher, UnreadCounts};
use crate::index::open_totals::{OpenRegisterList, OpenTotals, OpenTotalsCache};
use crate::index::ranges::{Selected, inspect};
use crate::index::table_format::Times;
use crate::shared::Shared;
use crate::state::State;
use crate::types::CursorLag;

/// Answers the range queries of a reconciliation with another peer. They cover the registers in `selection`,
/// or else all open transactions.
pub(crate) fn inspect_ranges(
    shared: &Shared,
    queries: &[RangeQuery],
    selection: Option<&Selection>,
) -> Result<Vec<RangeView>, StoreError> {
    let contents = shared.contents.lock();
    let selected = selection.map(|Selection { is_open, registers }| {
        let select = |&(id, floor): &(RegisterId, _)| Selected {
            register: RegisterKey { is_private: !is_open, id },
            floor,
            // After the disk has lost a private transaction, the cached totals still include it until the
            // maintenance thread has counted again. They must not be used meanwhile.
            total: (!is_open && !contents.is_private_stale).then(|| contents.private.get(id)),
        };
        let mut selected: Vec<Selected> = registers.iter().map(select).collect();
        selected.sort_by_key(|selected| selected.register);
        selected.dedup_by_key(|selected| selected.register);
        selected
    });
    let view = contents.view.clone();
    drop(contents);
    queries.iter().map(|query| inspect(&view, query, selected.as_deref(), &shared.listed)).collect()
}

/// Lists the open registers with their totals. The first call counts them from the index; the writer then
/// keeps the cached totals up to date.
pub(crate) fn list_open_registers(shared: &Shared) -> Result<OpenRegisterList, StoreError> {
    let _one_count_at_a_time = shared.open_count.lock();
    let mut contents = shared.contents.lock();
    if let Some(list) = contents.open_totals.list() {
        return Ok(list);
    }
    // The count runs without the lock. The cache collects the writer's changes meanwhile.
    contents.open_totals = OpenTotalsCache::Counting(Vec::new());
    let view = contents.view.clone();
    drop(contents);
    let totals = OpenTotals::count(&view)
        .inspect_err(|_| shared.contents.lock().open_totals = OpenTotalsCache::Empty)?;
    let list = totals.list();
    shared.contents.lock().open_totals.finish_count(totals);
    Ok(list)
}

/// The time from which the store keeps transactions, for the open registers (key `None`) and for each private
/// register that this peer has not left.
pub(crate) fn read_kept_from(shared: &Shared) -> BTreeMap<Option<RegisterId>, WallTime> {
    let contents = shared.contents.lock();
    // `NEVER` is later than any real time. It is the result if the store has no open transaction.
    let open = contents.view.oldest_open().unwrap_or(Times::NEVER).max(contents.state.floor);
    let private = contents.state.registers.joined().map(|id| (Some(id), contents.private.get(id).oldest));
    private.chain([(None, open)]).collect()
}

/// The highest valid number of each origin in a private register, sorted by origin. Transactions that
/// retention has removed count too.
///
/// A number is valid if the register's declarations allow it. For example, if a writer was removed after its
/// number 40, its numbers from 41 on are invalid. `RegisterUpdate::last_valid` has this limit for each
/// origin. An origin that it does not list has no valid number, and is left out of the result.
pub(crate) fn read_last_numbers(
    shared: &Shared,
    register: RegisterId,
) -> Result<Vec<(PeerId, TransactionNumber)>, StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let mut highest = contents.state.removed.numbers_of(register);
    let update = contents.state.registers.last_update(register);
    let is_empty = contents.private.get(register).is_empty();
    drop(contents);
    let stored = if is_empty { BTreeMap::new() } else { view.highest_numbers(register)? };
    for (origin, number) in stored {
        let known = highest.entry(origin).or_default();
        *known = number.max(*known);
    }
    let Some(update) = update else { return Ok(highest.into_iter().collect()) };
    // The held transactions are all valid. But retention may have removed a transaction that became invalid
    // afterwards, so cap each number at the origin's last valid one.
    let valid = highest.into_iter().filter_map(|(origin, number)| {
        let (_, last) = update.last_valid.iter().find(|(peer, _)| *peer == origin)?;
        Some((origin, number.min(*last)))
    });
    Ok(valid.collect())
}

/// Says how far a cursor lags under the filter of its last subscriber. `None`: there is no such cursor.
///
/// A cursor has acknowledged every position up to `cursor.position`, and some later ones out of order. If it
/// has acknowledged 1 to 10 and 13, and the store holds 1 to 15, then `ahead` is 1, and `behind` is 4 if the
/// filter matches them all.
///
/// An *earlier track* is the cursor's progress under a previous filter. A transaction that such a track has
/// passed is not delivered again. It therefore counts as `ahead` instead of `behind`, and its removal is no
/// gap.
pub(crate) fn read_cursor_lag(shared: &Shared, name: &str) -> Result<Option<CursorLag>, StoreError> {
    let contents = shared.contents.lock();
    let state = &contents.state;
    let Some(cursor) = state.cursors.current_state(name) else { return Ok(None) };
    let filter = state.cursors.get(name).and_then(|cursor| cursor.filter.clone()).unwrap_or_default();
    let earlier = state.cursors.earlier_tracks(name);
    let has_gap = has_gap(state, &filter, &cursor, &earlier);
    let count_held = |(from, to): (u64, u64)| state.positions.held.range_cardinality(from..=to);
    let ahead: u64 = cursor.ahead.iter().map(|(from, to)| count_held((*from, *to))).sum();
    let replica = state.cursors.replica(name);
    let parked = replica.map_or(0, |replica| replica.parked.present().count() as u32);
    let server = replica.and_then(|replica| replica.claim).map(|claim| claim.server);
    // `lacks` returns the unacknowledged parts of a run.
    let unread = cursor.lacks((cursor.position.saturating_add(1), state.positions.head));
    let is_passed_earlier = |&run| earlier.iter().any(|track: &EarlierTrack| track.state.lacks(run) != [run]);
    let wants_all_unread = filter.matches_all() && !unread.iter().any(is_passed_earlier);
    let counts = if wants_all_unread {
        UnreadCounts { waiting: unread.into_iter().map(count_held).sum(), passed_earlier: 0 }
    } else {
        count_unread(contents, &filter, &cursor, &earlier)?
    };
    let ahead = ahead + counts.passed_earlier;
    let behind = counts.waiting;
    Ok(Some(CursorLag { name: name.to_owned(), state: cursor, behind, has_gap, ahead, parked, server }))
}

/// Whether the oldest unacknowledged transactions are gone, through retention or damage, and the subscriber
/// may have wanted one of them.
fn has_gap(state: &State, filter: &CursorFilter, cursor: &CursorState, earlier: &[EarlierTrack]) -> bool {
    let has_lost = state.positions.count_unacknowledged(cursor, state.positions.before_oldest()) > 0;
    // Whether an earlier track has passed all removed transactions of this origin and register. `last` is the
    // highest position among them.
    let is_passed = |origin: &PeerId, register: &str, last: u64| {
        earlier.iter().any(|track| track.state.position >= last && track.selection.matches(origin, register))
    };
    let is_unfiltered = filter.matches_all() && earlier.is_empty();
    has_lost && (is_unfiltered || state.may_have_removed_except(cursor.position + 1, filter, is_passed))
}

/// Counts the transactions that match `filter` and that `cursor` has not acknowledged. Those that an
/// `earlier` track has passed are counted separately. Resolves the names of private registers under the
/// caller's lock, and releases that lock before it reads the index.
fn count_unread(
    contents: MutexGuard<'_, Contents>,
    filter: &CursorFilter,
    cursor: &CursorState,
    earlier: &[EarlierTrack],
) -> Result<UnreadCounts, StoreError> {
    let view = contents.view.clone();
    let private_id = |register: &str| contents.state.registers.id_of(register);
    let matcher = Matcher::exact(filter, private_id);
    let filters: Vec<CursorFilter> =
        earlier.iter().map(|track| CursorFilter::from(&track.selection)).collect();
    let matchers = filters.iter().map(|filter| Matcher::wide(filter, private_id));
    let earlier: Vec<_> = matchers.zip(earlier.iter().map(|track| &track.state)).collect();
    drop(contents);
    matcher.count_unacknowledged(&view, cursor, &earlier)
}

/// Counts the transactions that match a filter and that a cursor has still to deliver; 0 if there is no such
/// cursor.
pub(crate) fn count_unacknowledged(
    shared: &Shared,
    name: &str,
    filter: &CursorFilter,
) -> Result<u64, StoreError> {
    let contents = shared.contents.lock();
    let Some(cursor) = contents.state.cursors.current_state(name) else { return Ok(0) };
    let earlier = contents.state.cursors.earlier_tracks(name);
    Ok(count_unread(contents, filter, &cursor, &earlier)?.waiting)
}

/// Whether the store has a transaction of this open register, or remembers having removed one. If `origin` is
/// given, only the transactions of that origin count.
pub(crate) fn has_open_register(
    shared: &Shared,
    name: &str,
    origin: Option<PeerId>,
) -> Result<bool, StoreError> {
    let is_wanted = |publisher: PeerId| origin.is_none_or(|origin| origin == publisher);
    let contents = shared.contents.lock();
    if contents.state.removed.publishers_of(name).any(is_wanted) {
        return Ok(true);
    }
    let view = contents.view.clone();
    drop(contents);
    let register = RegisterKey { is_private: false, id: RegisterId::of_open(name) };
    for part in view.parts().iter().rev() {
        if part.labels_of(register)?.iter().any(|label| is_wanted(label.origin)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Calls `visit` with the name of each open register in which `origin` has published, until `visit` breaks.
/// Transactions that retention has removed count too. A name may be visited several times.
pub(crate) fn visit_open_registers_of(
    shared: &Shared,
    origin: PeerId,
    visit: &mut impl FnMut(&str) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let removed = contents.state.removed.open_registers_of(origin);
    drop(contents);
    if removed.iter().try_for_each(|name| visit(name)).is_break() {
        return Ok(());
    }
    // A segment's index table lists the labels of open registers before those of private ones.
    for table in view.parts().iter().rev().map(|part| part.table()) {
        for label in
            table.label_rows(0..table.private_labels()?.start)?.iter().filter(|label| label.origin == origin)
        {
            if visit(&table.name_of(label)?).is_break() {
                return Ok(());
            }
        }
    }
    Ok(())
}
