//! The indices of the log. All of them are computed from the log's files (*segments*), and can be deleted and
//! rebuilt.
//!
//! - `entry` defines what the index knows about one transaction. The entries of the open (last) segment are
//!   in memory.
//! - Each sealed (completed) segment has a `table`: a file that lists its transactions by position, by
//!   publication time and by register, with the sums of ids that reconciliation compares. A table never
//!   changes, and is deleted with its segment.
//! - A `part` is a table or a list of entries in memory, together with the set of its transactions that are
//!   still in the store. A `view` is all parts at one moment.
//! - `ranges` answers reconciliation's queries over a view, and `matching` those of subscribers.
//! - `open_totals` and `private_totals` keep totals for each register over all segments.
//! - `lookup` finds ids and idempotency keys. These are random, so one index covers all segments. `listed`
//!   caches the positions of the ids that another peer is about to request.

pub(crate) mod entry;
pub(crate) mod listed;
pub(crate) mod lookup;
pub(crate) mod matching;
pub(crate) mod open_totals;
mod pages;
pub(crate) mod part;
pub(crate) mod private_totals;
pub(crate) mod ranges;
mod skipped_runs;
pub(crate) mod table;
mod table_builder;
pub(crate) mod table_format;
pub(crate) mod view;

#[cfg(test)]
mod tests;
