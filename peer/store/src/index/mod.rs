//! The indices of the log. All of them are computed from the segments, and can be deleted and rebuilt.
//!
//! - An *entry* (`entry`) is what the index knows about one transaction. Its *label* has what many
//!   transactions share: the register, the origin and the incarnation. Its *row* has the rest. The entries of
//!   the open segment are in memory.
//! - Each sealed segment has a *table* (`table`): a file that lists its rows by position, by publication time
//!   and by register. A *slot* is the index of a row in the order by position, and a *rank* is its index in
//!   one of the other two orders. A table never changes, and is deleted with its segment.
//! - A *part* (`part`) indexes one sealed segment, or a stretch of the open segment. It is a table or a list
//!   of entries in memory, together with the set of its transactions that are still in the store. A *view*
//!   (`view`) is all parts at one moment, in the order of the log.
//! - `ranges` answers reconciliation's queries over a view, and `matching` those of subscribers.
//!   Reconciliation compares *fingerprints*: the count and the sum of a set of ids.
//! - `open_totals` and `private_totals` keep totals for each register over all segments.
//! - The *lookup* (`lookup`) finds ids and idempotency keys. These are random, so one index covers all
//!   segments. `listed` caches the positions of the ids that another peer is about to request.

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
