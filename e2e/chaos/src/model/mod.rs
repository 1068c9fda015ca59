//! The model: a pure function from a journal to a verdict on each documented promise. It shares no code with
//! the product.
//!
//! `facts` indexes the journal, and each promise has a file. An *excuse* is a documented exception to a
//! promise. It must follow from what the product reported or from what the harness did. The journal's size
//! limits every collection here.

mod available;
mod bounded;
mod careful;
mod facts;
mod kept;
mod once;
mod private;
mod restorable;
#[cfg(test)]
mod script;
mod truthful;
mod verdict;

pub(crate) use available::{Availability, availability};
use facts::Facts;
pub(crate) use verdict::Verdict;

use crate::journal::{Entry, Event};

pub(crate) fn judge(entries: &[Entry]) -> Vec<Verdict> {
    let facts = Facts::new(entries);
    vec![
        kept::check(&facts),
        once::check(&facts),
        private::check(&facts),
        restorable::check(&facts),
        truthful::check(&facts),
        careful::check(&facts),
        available::check(&facts),
        bounded::check_peaks(&facts),
        bounded::check_trends(&facts),
        bounded::check_retention(&facts),
    ]
}

/// Counts the deliveries that the consumers may still get of the orders that were answered before this time.
/// Lost orders count for ever.
pub(crate) fn outstanding(entries: &[Entry], orders_before_ms: u64) -> usize {
    kept::count_outstanding(&Facts::new(entries), orders_before_ms)
}

/// Whether the promise "kept" would hold if a calm check found these holdings now.
pub(crate) fn is_all_accounted_for(
    mut entries: Vec<Entry>,
    orders_before_ms: u64,
    holdings: Vec<Event>,
) -> bool {
    let at_ms = entries.last().map_or(0, |entry| entry.at_ms);
    let survey =
        [Event::CalmBegan { orders_before_ms }].into_iter().chain(holdings).chain([Event::CalmEnded]);
    entries.extend(survey.map(|event| Entry { at_ms, event }));
    kept::check(&Facts::new(&entries)).broken == 0
}
