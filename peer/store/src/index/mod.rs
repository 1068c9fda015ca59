//! The indices of the log. All of them are computed from the segments, and can be deleted and rebuilt.
//!
//! - An *entry* (`entry`) is what the index knows about one transaction. It consists of a label and a row.
//!   The entries of the open segment are in memory.
//! - Each sealed segment has a table (`table`), which lists its rows by position, by publication time and by
//!   register. A table never changes, and is deleted with its segment.
//! - A part (`part`) is a table, or a list of entries in memory for a stretch of the open segment. It also
//!   has the set of its transactions that are still in the store. A view (`view`) has the parts in the order
//!   of the log.
//! - `ranges` answers reconciliation's queries over a view, and `matching` those of subscribers.
//! - `open_totals` and `private_totals` keep totals for each register over all segments.
//! - Ids and idempotency keys are random, so one index covers all segments (`lookup`). `listed` caches the
//!   positions of the ids that another peer is about to request.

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
