//! One step of retention: finds the oldest transactions by publication time, and records that they are
//! removed. Their bytes leave the disk later, with their segment or its compaction.
//!
//! The peer accepts nothing that was published before the floor, so a removed transaction needs no tombstone
//! to stay away. Transactions in the outbox are never removed. For the others, the rule depends on their
//! register:
//!
//! - A private register has its own expiry time. Its transactions from before that time are removed.
//! - The open registers share the floor. An open transaction is removed if it is below the floor, or if it is
//!   the oldest while the open transactions exceed `limits.bytes_max`. `limits.keep_from` protects recent
//!   transactions from both.

use std::collections::BTreeMap;
use std::ops::Range;

use roaring::RoaringTreemap;
use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::event::{RetentionLimits, RetentionStep};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};

use super::group::Group;
use super::removal::describe_removal;
use crate::error::StoreError;
use crate::index::entry::{Entry, RegisterKey, Row};
use crate::index::part::{LabelReader, Part, first_key_at};
use crate::index::table::{Order, Table};
use crate::index::table_format::{TableRow, Times};
use crate::index::view::View;
use crate::log::change::{Change, Removal};
use crate::shared::Shared;

/// One step removes at most this many open transactions, and as many private ones (guess: delays the next
/// group of writes by a few milliseconds).
pub(crate) const STEP_TRANSACTIONS_MAX: usize = 4096;

/// Adds the record of one step to an empty group. `private` lists private registers, each with the time
/// before which its transactions are removed. A private transaction stays unless `may_remove` is true for it.
pub(super) fn plan_step(
    shared: &Shared,
    group: &mut Group,
    limits: &RetentionLimits,
    private: &[(RegisterId, WallTime)],
    may_remove: impl Fn(&TxId) -> bool,
) -> Result<RetentionStep, StoreError> {
    let contents = shared.contents.lock();
    let view = contents.view.clone();
    let outbox = contents.state.outbox.clone();
    let old_floor = contents.state.floor;
    // For each register with something to remove: the times from its oldest transaction to its expiry time.
    let due: BTreeMap<RegisterId, Range<WallTime>> = private
        .iter()
        .map(|(register, before)| (*register, contents.private.get(*register).oldest..*before))
        .filter(|(_, times)| !times.is_empty())
        .collect();
    drop(contents);

    let mut step = RetentionStep { floor: limits.floor(old_floor), removed: 0, more: false };
    let mut expired = find_open(&view, &outbox, limits, &mut step)?;
    let open_count = expired.len();
    let mut oldest_private = Vec::new();
    let is_spared = |row: &Row| outbox.contains(row.position) || !may_remove(&row.key.id);
    for (register, times) in due {
        let limit = STEP_TRANSACTIONS_MAX - (expired.len() - open_count);
        let found = find_private(&view, is_spared, register, times, limit)?;
        expired.extend(found.expired);
        oldest_private.push((register, found.oldest_left));
        if found.has_more {
            step.more = true;
            break;
        }
    }

    if expired.is_empty() && step.floor >= old_floor {
        // Nothing is removed, so nothing is written. The raised floor is recorded when the store closes.
        // After a crash, the next step raises it again. A floor that falls, because a clock had been ahead,
        // is recorded at once below.
        let mut contents = shared.contents.lock();
        contents.state.is_floor_unrecorded |= step.floor > old_floor;
        contents.state.floor = step.floor;
        for (register, oldest) in oldest_private {
            contents.private.set_oldest(register, oldest);
        }
        return Ok(step);
    }

    let is_visible = |entry: &&Entry| {
        view.part_at(entry.row.position).is_some_and(|part| part.held.contains(entry.row.position))
    };
    let visible: Vec<&Entry> = expired.iter().filter(is_visible).collect();
    step.removed = visible.len() as u64;
    let removal = describe_removal(&view, &expired, &visible, step.floor, shared.is_partial);
    group.add_change(Change::Remove(Box::new(removal)));
    // The index changes once the record is durable. No further operation may join the group, because it would
    // be planned as if these transactions were still there.
    group.index.unindexed = expired;
    group.index.oldest_private = oldest_private;
    group.index.expired = step.removed;
    group.is_closed = true;
    Ok(step)
}

/// Adds a record of the floor to a group, if the floor has risen since it was last recorded.
pub(super) fn plan_floor(shared: &Shared, group: &mut Group) {
    let state = &shared.contents.lock().state;
    if state.is_floor_unrecorded {
        let removal = Removal { floor_unix_ms: state.floor.as_unix_ms(), ..Removal::default() };
        group.add_change(Change::Remove(Box::new(removal)));
    }
}

/// The open transactions of one part that retention may remove, the oldest first.
struct Candidates<'a> {
    part: &'a Part,
    /// The rows after `next`, as indices into the part's order by publication time. `None` until the part is
    /// first read.
    ranks: Option<Range<u32>>,
    /// The oldest remaining candidate.
    next: Option<TableRow>,
    labels: LabelReader,
}

/// Finds the open transactions that this step removes, the oldest first, by merging the candidates of all
/// parts. Raises the floor of `step` above them, and sets `step.more` if further ones are due.
fn find_open(
    view: &View,
    outbox: &RoaringTreemap,
    limits: &RetentionLimits,
    step: &mut RetentionStep,
) -> Result<Vec<Entry>, StoreError> {
    let mut bytes = view.totals().open_bytes;
    let is_due = |part: &Part| {
        limits.removes(part.times.oldest_open, step.floor, bytes) && !part.held.is_subset(outbox)
    };
    // Each part is sorted by the key of its next candidate. Until a part is first read, a lower bound stands
    // in for that key, so most parts are never read.
    let mut parts: BTreeMap<(SyncKey, usize), Candidates<'_>> = BTreeMap::new();
    let mut expired = Vec::new();
    for (index, part) in view.open_parts().enumerate().filter(|(_, part)| is_due(part)) {
        let candidates = Candidates { part, ranks: None, next: None, labels: LabelReader::default() };
        parts.insert((first_key_at(part.times.oldest_open), index), candidates);
    }
    while let Some(((key, index), mut candidates)) = parts.pop_first() {
        if !limits.removes(key.published, step.floor, bytes) {
            break;
        }
        let part = candidates.part;
        if let Some(found) = candidates.next.take() {
            if expired.len() == STEP_TRANSACTIONS_MAX {
                step.more = true;
                break;
            }
            // The floor has a resolution of one millisecond, so it moves past all transactions of this
            // millisecond.
            step.floor = step.floor.max(WallTime::from_unix_ms(key.published.as_unix_ms() + 1));
            bytes -= u64::from(found.row.bytes);
            expired.push(candidates.labels.entry(part.table(), found)?);
        }
        let ranks = match &mut candidates.ranks {
            Some(ranks) => ranks,
            None => candidates.ranks.insert(part.open_ranks()?),
        };
        candidates.next = part.next_row(Order::Time, ranks, |position| {
            part.held.contains(position) && !outbox.contains(position)
        })?;
        if let Some(TableRow { row, .. }) = candidates.next {
            parts.insert((row.key, index), candidates);
        }
    }
    Ok(expired)
}

struct PrivateStep {
    expired: Vec<Entry>,
    /// A lower bound for the publication times of the transactions that stay.
    oldest_left: WallTime,
    /// The limit was reached before all expired transactions were found.
    has_more: bool,
}

/// Finds at most `limit` transactions of a private register that were published within `times` and are not
/// spared. Transactions that are set aside count too. The register must have none from before `times`.
fn find_private(
    view: &View,
    is_spared: impl Fn(&Row) -> bool,
    register: RegisterId,
    times: Range<WallTime>,
    limit: usize,
) -> Result<PrivateStep, StoreError> {
    let mut step = PrivateStep { expired: Vec::new(), oldest_left: Times::NEVER, has_more: false };
    for part in view.parts() {
        let mut ranks = Table::ranks_of(&part.labels_of(RegisterKey::private(register))?);
        let mut labels = LabelReader::default();
        if !ranks.is_empty() {
            ranks.start = part.table().rank_of(Order::Register, ranks.clone(), first_key_at(times.start))?;
        }
        while let Some(found) = part.next_row(Order::Register, &mut ranks, |position| part.keeps(position))? {
            let published = found.row.key.published;
            let has_expired = published < times.end;
            let must_stay = is_spared(&found.row);
            if has_expired && !must_stay && step.expired.len() < limit {
                step.expired.push(labels.entry(part.table(), found)?);
                continue;
            }
            step.oldest_left = step.oldest_left.min(published);
            // Rows are sorted by time, so only a spared one can be followed by further rows to remove.
            if !has_expired || !must_stay {
                step.has_more |= has_expired;
                break;
            }
        }
    }
    Ok(step)
}
