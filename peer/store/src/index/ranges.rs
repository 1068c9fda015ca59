//! Answers the range queries of reconciliation.
//!
//! A query asks about the transactions between two bounds. The answer is their fingerprint, and usually
//! details: the ids of a small range, or the subranges of a large one, each with its own fingerprint. The
//! peers then continue with the subranges whose fingerprints differ.
//!
//! The range is broken down in two steps. It is first divided into a `Span` for each selected register, or
//! one for all open registers together. The transactions of a span may lie in any segment, so the span is
//! then divided into a `Slice` for each `Part` of the index.
//!
//! If a `Part` lies wholly in a span, its totals give the fingerprint. If a bound cuts through the `Part`,
//! the fingerprint is the difference of two running sums from its table. The cost therefore grows with the
//! number of segments that a bound cuts, and not with the number of transactions.
//!
//! In `RangeQuery::parts` and `RangeDetail::Parts`, the word "part" means a subrange, and not a `Part`.

use std::ops::Range;

use sorcha_peer_core::envelope::SyncKey;
use sorcha_peer_core::event::{RangeDetail, RangeQuery, RangeView};
use sorcha_peer_core::message::{Fingerprint, SyncBound};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{TxId, WallTime};

use super::entry::{RegisterKey, Row};
use super::listed::ListedPositions;
use super::part::{Part, first_key_at};
use super::private_totals::PrivateTotal;
use super::table::{Order, Table};
use super::view::View;
use crate::error::StoreError;

/// The most subranges in one answer, however many the query asks for.
const SUBRANGES_MAX: u32 = 1024;

/// A register that a query selects.
pub(crate) struct Selected {
    pub(crate) register: RegisterKey,
    /// The register's transactions that were published before this time are left out.
    pub(crate) floor: WallTime,
    /// The register's cached totals, if it is private and they are known. They can save reading the index.
    pub(crate) total: Option<PrivateTotal>,
}

/// The share of a query's range that lies in one register, or in all open registers together: the
/// transactions whose keys are at least `from` and less than `to`. A key is a publication time and an id.
#[derive(Clone, Copy)]
struct Span {
    /// `None`: all open registers.
    register: Option<RegisterKey>,
    from: SyncKey,
    /// `None`: up to the end.
    to: Option<SyncKey>,
}

/// The rows of a span in one `Part`. Some rows may belong to transactions that were removed or set aside.
struct Slice<'a> {
    part: &'a Part,
    order: Order,
    ranks: Range<u32>,
    /// No held transaction of the slice was published before this time.
    oldest: WallTime,
    /// The fingerprint of the slice's held transactions.
    fingerprint: Fingerprint,
}

/// Answers a query about the registers in `selection`, which must be sorted by id, or about all open
/// transactions if `selection` is `None`. Caches the positions of the ids that it lists in `listed`.
pub(crate) fn inspect(
    view: &View,
    query: &RangeQuery,
    selection: Option<&[Selected]>,
    listed: &ListedPositions,
) -> Result<RangeView, StoreError> {
    let spans = find_spans(view, query, selection)?;
    let mut fingerprint = Fingerprint::default();
    for (_, span_fingerprint) in &spans {
        fingerprint.merge(span_fingerprint);
    }
    let list = |rows: &[(Span, Row)]| {
        listed.add(rows.iter().map(|(_, row)| (row.key.id, row.position)));
        rows.iter().map(|(_, row)| row.key.id).collect()
    };
    // A caller that already has this fingerprint gets no details. `parts == 0` asks for the first ids only.
    let detail = if query.unless == Some(fingerprint) {
        RangeDetail::Parts(Vec::new())
    } else if fingerprint.count <= u64::from(query.ids_max) {
        RangeDetail::Ids(list(&first_rows(view, &spans, query.ids_max as usize)?))
    } else if query.parts == 0 {
        // Read one more row than is listed, to find the bound at which the list ends.
        let mut rows = first_rows(view, &spans, query.ids_max as usize + 1)?;
        let until = rows.pop().map_or(query.upper, |(span, next)| {
            let previous = rows.last().filter(|(other, _)| other.register == span.register);
            span.bound(separator(previous.map_or(span.from, |(_, row)| row.key), next.key))
        });
        RangeDetail::First { ids: list(&rows), until }
    } else {
        RangeDetail::Parts(split(view, query, &spans, fingerprint.count)?)
    };
    Ok(RangeView { fingerprint, detail })
}

fn key_of(bound: SyncBound) -> SyncKey {
    SyncKey { published: bound.published, id: TxId::from_bytes(bound.id) }
}

/// Divides the range of a query into spans, and returns them in ascending order, each with its fingerprint.
/// Selected registers without transactions in the range are left out.
fn find_spans(
    view: &View,
    query: &RangeQuery,
    selection: Option<&[Selected]>,
) -> Result<Vec<(Span, Fingerprint)>, StoreError> {
    let lower = query.lower;
    let upper = query.upper;
    let Some(selection) = selection else {
        let span = Span {
            register: None,
            from: key_of(lower),
            to: (upper != SyncBound::MAX).then(|| key_of(upper)),
        };
        return Ok(vec![(span, span.fingerprint(view)?)]);
    };
    let first = selection.partition_point(|selected| selected.register.id < lower.register);
    let mut spans = Vec::new();
    for Selected { register, floor, total } in
        selection[first..].iter().take_while(|selected| selected.register.id <= upper.register)
    {
        let from = if register.id == lower.register {
            key_of(lower).max(first_key_at(*floor))
        } else {
            first_key_at(*floor)
        };
        let span = Span {
            register: Some(*register),
            from,
            to: (register.id == upper.register).then(|| key_of(upper)),
        };
        let covers_all = |total: &PrivateTotal| span.covers_from(total.oldest) && span.to.is_none();
        let fingerprint = match total {
            Some(total) if total.held.count == 0 || covers_all(total) => total.held,
            _ => span.fingerprint(view)?,
        };
        if fingerprint.count > 0 {
            spans.push((span, fingerprint));
        }
    }
    Ok(spans)
}

impl Span {
    fn bound(&self, key: SyncKey) -> SyncBound {
        let register = self.register.map_or(RegisterId::MIN, |register| register.id);
        SyncBound { register, published: key.published, id: *key.id.as_bytes() }
    }

    /// Whether the span begins at or before the first transaction that could be published at `oldest`.
    fn covers_from(&self, oldest: WallTime) -> bool {
        self.from <= first_key_at(oldest)
    }

    /// Whether the span ends after every transaction that is published at `newest`.
    fn covers_until(&self, newest: WallTime) -> bool {
        self.to.is_none_or(|to| newest < to.published)
    }

    fn may_overlap(&self, part: &Part) -> bool {
        let oldest = if self.register.is_some() { part.times.oldest } else { part.times.oldest_open };
        !part.held.is_empty()
            && self.from.published <= part.times.newest
            && self.to.is_none_or(|to| self.from < to && first_key_at(oldest) < to)
    }

    fn fingerprint(&self, view: &View) -> Result<Fingerprint, StoreError> {
        let mut fingerprint = Fingerprint::default();
        for part in view.parts().iter().filter(|part| self.may_overlap(part)) {
            // Use the totals where possible: making a slice would force a part in memory to sort its entries.
            if self.register.is_none()
                && self.covers_from(part.times.oldest_open)
                && self.covers_until(part.times.newest)
            {
                fingerprint.merge(&part.totals.open);
            } else {
                fingerprint.merge(&self.slice(part)?.fingerprint);
            }
        }
        Ok(fingerprint)
    }

    /// The span's slices that have held transactions, sorted by `Slice::oldest`.
    fn slices<'a>(&self, view: &'a View) -> Result<Vec<Slice<'a>>, StoreError> {
        let slices = view.parts().iter().filter(|part| self.may_overlap(part)).map(|part| self.slice(part));
        let mut slices = slices.collect::<Result<Vec<_>, _>>()?;
        slices.retain(|slice| slice.fingerprint.count > 0);
        slices.sort_by_key(|slice| slice.oldest);
        Ok(slices)
    }

    fn slice<'a>(&self, part: &'a Part) -> Result<Slice<'a>, StoreError> {
        // Begin with the ranks of the span's register, or of all open registers, and then narrow them to the
        // span's bounds. `total` is the fingerprint before the narrowing, if it is known without reading
        // rows.
        let (order, mut ranks, oldest, total) = match self.register {
            None => (Order::Time, part.open_ranks()?, part.times.oldest_open, Some(part.totals.open)),
            Some(register) => {
                let labels = part.labels_of(register)?;
                let mut total = Fingerprint::default();
                for label in &labels {
                    total.merge(&label.fingerprint);
                }
                let oldest = labels.iter().map(|label| label.oldest).min().unwrap_or(part.times.newest);
                (Order::Register, Table::ranks_of(&labels), oldest, part.is_whole().then_some(total))
            }
        };
        let all = ranks.clone();
        if !self.covers_from(oldest) {
            ranks.start = part.table().rank_of(order, ranks.clone(), self.from)?;
        }
        if let Some(to) = self.to.filter(|_| !self.covers_until(part.times.newest)) {
            ranks.end = part.table().rank_of(order, ranks.clone(), to)?;
        }
        let fingerprint = match total.filter(|_| ranks == all) {
            Some(total) => total,
            None => part.fingerprint(order, ranks.clone())?,
        };
        Ok(Slice { part, order, ranks, oldest, fingerprint })
    }
}

impl Slice<'_> {
    fn key_at(&self, rank: u32) -> Result<SyncKey, StoreError> {
        Ok(self.part.table().row_at(self.order, rank)?.row.key)
    }

    /// The fingerprint of the slice's held transactions before the rank `end`.
    fn fingerprint_before(&self, end: u32) -> Result<Fingerprint, StoreError> {
        if end == self.ranks.end {
            Ok(self.fingerprint)
        } else {
            self.part.fingerprint(self.order, self.ranks.start..end)
        }
    }

    fn count_before(&self, end: u32) -> Result<u64, StoreError> {
        let has_all_rows = self.fingerprint.count == self.ranks.len() as u64;
        Ok(if has_all_rows { u64::from(end - self.ranks.start) } else { self.fingerprint_before(end)?.count })
    }
}

/// The rows of the first `limit` held transactions of the spans, sorted by span and then by key.
fn first_rows(
    view: &View,
    spans: &[(Span, Fingerprint)],
    limit: usize,
) -> Result<Vec<(Span, Row)>, StoreError> {
    let mut all = Vec::new();
    for (span, _) in spans.iter().filter(|(_, fingerprint)| fingerprint.count > 0) {
        let wanted = limit - all.len();
        let mut rows = Vec::<Row>::new();
        if wanted == 0 {
            break;
        }
        for Slice { part, order, mut ranks, oldest, .. } in span.slices(view)? {
            // Once `rows` is full, a further row is wanted only if its key is below the last key in `rows`.
            // The slices are sorted by `oldest`, so the first slice that is too new ends the search.
            let last_wanted = rows.get(wanted - 1).map(|row| row.key);
            if last_wanted.is_some_and(|last| last.published < oldest) {
                break;
            }
            for _ in 0..wanted {
                match part.next_row(order, &mut ranks, |position| part.held.contains(position))? {
                    Some(next) if last_wanted.is_none_or(|last| next.row.key < last) => rows.push(next.row),
                    _ => break,
                }
            }
            rows.sort_by_key(|row| row.key);
            rows.truncate(wanted);
        }
        all.extend(rows.into_iter().map(|row| (*span, row)));
    }
    Ok(all)
}

/// Splits the spans, which together have `count` transactions, into subranges with about equally many
/// transactions. Returns the upper bound and the fingerprint of each subrange. No subrange is empty.
fn split(
    view: &View,
    query: &RangeQuery,
    spans: &[(Span, Fingerprint)],
    count: u64,
) -> Result<Vec<(SyncBound, Fingerprint)>, StoreError> {
    let wanted = u64::from(query.parts.clamp(1, SUBRANGES_MAX)).min(count);
    // A cut may miss its ideal place by this many transactions, a quarter of a subrange. That saves most
    // steps of the search in `find_pivot`.
    let tolerance = count / (4 * wanted);
    // The number of transactions before each cut: 25, 50 and 75 for 100 transactions in four subranges.
    let mut ends = (1..wanted).map(|cut| count * cut / wanted).peekable();
    let mut finished = Vec::new();
    let mut current = Fingerprint::default();
    // The number of transactions in the `finished` subranges and in the `current` one.
    let mut assigned = 0;
    for (span, fingerprint) in spans {
        let mut unassigned = *fingerprint;
        let mut slices = None;
        while let Some(end) = ends.next_if(|end| end + tolerance < assigned + unassigned.count) {
            // A cut within `tolerance` of the span's beginning is made there, which needs no search.
            let bound = if end <= assigned + tolerance {
                span.from
            } else {
                let slices = match &mut slices {
                    Some(slices) => slices,
                    None => slices.insert(span.slices(view)?),
                };
                let (bound, taken) = take_first(slices, end - assigned, tolerance)?;
                current.merge(&taken);
                unassigned.subtract(&taken);
                assigned += taken.count;
                bound
            };
            finished.push((span.bound(bound), std::mem::take(&mut current)));
        }
        current.merge(&unassigned);
        assigned += unassigned.count;
    }
    finished.push((query.upper, current));
    Ok(finished)
}

/// Removes the first `count` transactions, give or take `tolerance`, from the slices. The slices must have
/// more than `count + tolerance` transactions. Returns a key that separates the removed transactions from the
/// remaining ones, and the fingerprint of the removed ones.
fn take_first(
    slices: &mut Vec<Slice<'_>>,
    count: u64,
    tolerance: u64,
) -> Result<(SyncKey, Fingerprint), StoreError> {
    let (pivot, cuts) = find_pivot(slices, count, tolerance)?;
    let mut taken = Fingerprint::default();
    let mut last_taken = first_key_at(WallTime::default());
    for (slice, cut) in slices.iter_mut().zip(cuts).filter(|(slice, cut)| *cut > slice.ranks.start) {
        let fingerprint = slice.fingerprint_before(cut)?;
        last_taken = last_taken.max(slice.key_at(cut - 1)?);
        taken.merge(&fingerprint);
        slice.fingerprint.subtract(&fingerprint);
        slice.ranks.start = cut;
    }
    slices.retain(|slice| slice.fingerprint.count > 0);
    Ok((separator(last_taken, pivot), taken))
}

/// Finds a key, the *pivot*, that has `count` transactions below it, give or take `tolerance`. Also returns
/// each slice's *cut*: its first rank whose key is at least the pivot.
///
/// This is a binary search in all slices at once. A slice's *window* is the range of ranks in which its final
/// cut may still lie. Each step halves at least half of the windows.
fn find_pivot(slices: &[Slice<'_>], count: u64, tolerance: u64) -> Result<(SyncKey, Vec<u32>), StoreError> {
    let mut windows: Vec<Range<u32>> = slices.iter().map(|slice| slice.ranks.clone()).collect();
    loop {
        let pivot = pick_median_key(slices, &windows)?;
        let mut cuts = Vec::with_capacity(slices.len());
        let mut below = 0;
        for (slice, window) in slices.iter().zip(&windows) {
            let cut = slice.part.table().rank_of(slice.order, window.clone(), pivot)?;
            below += slice.count_before(cut)?;
            cuts.push(cut);
        }
        if below.abs_diff(count) <= tolerance {
            return Ok((pivot, cuts));
        }
        for ((slice, window), cut) in slices.iter().zip(&mut windows).zip(cuts) {
            if below > count {
                window.end = cut;
            } else {
                // Skip every row with the pivot's key: a transaction that was restored at a new position has
                // two rows with the same key.
                window.start = cut;
                while window.start < window.end && slice.key_at(window.start)? == pivot {
                    window.start += 1;
                }
            }
        }
    }
}

/// Takes the middle key of each window that is not empty, and returns the median of those keys.
fn pick_median_key(slices: &[Slice<'_>], windows: &[Range<u32>]) -> Result<SyncKey, StoreError> {
    let open = slices.iter().zip(windows).filter(|(_, window)| !window.is_empty());
    let middles = open.map(|(slice, window)| slice.key_at(window.start.midpoint(window.end)));
    let mut middles = middles.collect::<Result<Vec<_>, _>>()?;
    let median = middles.len() / 2;
    let (_, &mut key, _) = middles.select_nth_unstable(median);
    Ok(key)
}

/// The shortest key that is greater than `left` and at most `right`. The rest of its id is zeros, which makes
/// it short on the wire.
fn separator(left: SyncKey, right: SyncKey) -> SyncKey {
    if left.published < right.published {
        return first_key_at(right.published);
    }
    let mut id = *right.id.as_bytes();
    let common = left.id.as_bytes().iter().zip(&id).take_while(|(left, right)| left == right).count();
    id.iter_mut().skip(common + 1).for_each(|byte| *byte = 0);
    SyncKey { id: TxId::from_bytes(id), ..right }
}
