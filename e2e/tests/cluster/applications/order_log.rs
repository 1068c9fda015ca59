//! Reads what the program of `../shop/` prints about its orders. Times are Unix milliseconds of the node's
//! clock.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The lines of all replicas.
#[derive(Default)]
pub(super) struct OrderLog {
    /// By order: from the call of `Submit` to its return, with all retries.
    submissions: BTreeMap<i64, Range<i64>>,
    /// By order: when its database transaction was committed.
    handled: BTreeMap<i64, i64>,
    /// Retries that a peer has answered with the id of the first attempt.
    pub(super) recognised_retries: usize,
    /// Deliveries, with repeated ones.
    pub(super) deliveries: usize,
    /// The different transactions among them.
    pub(super) transactions: BTreeSet<String>,
    /// The client's warnings and errors.
    pub(super) other_lines: Vec<String>,
}

impl OrderLog {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut log = Self::default();
        for line in text.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["published", order, began, ended, is_duplicate] => {
                    log.submissions.insert(order.parse()?, began.parse()?..ended.parse()?);
                    log.recognised_retries += usize::from(is_duplicate == "true");
                }
                ["delivered", id] => {
                    log.deliveries += 1;
                    log.transactions.insert(id.to_owned());
                }
                ["handled", order, at] => drop(log.handled.insert(order.parse()?, at.parse()?)),
                _ => log.other_lines.push(line.to_owned()),
            }
        }
        Ok(log)
    }

    /// The submissions that began in this time.
    pub(super) fn published(&self, phase: &Range<i64>) -> usize {
        self.submissions.values().filter(|call| phase.contains(&call.start)).count()
    }

    /// The longest of them.
    pub(super) fn publishing_pause_ms(&self, phase: &Range<i64>) -> i64 {
        let calls = self.submissions.values().filter(|call| phase.contains(&call.start));
        calls.map(|call| call.end - call.start).max().unwrap_or_default()
    }

    /// The longest time in which no replica handled an order, of those that overlap this time.
    pub(super) fn consuming_pause_ms(&self, phase: &Range<i64>) -> i64 {
        let times: Vec<i64> = self.handled.values().copied().collect::<BTreeSet<_>>().into_iter().collect();
        let pauses = times.windows(2).filter(|pair| pair[1] > phase.start && pair[0] < phase.end);
        pauses.map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// The longest time from the call of `Submit` until the order was handled.
    pub(super) fn slowest_order_ms(&self, phase: &Range<i64>) -> i64 {
        let calls = self.submissions.iter().filter(|(_, call)| phase.contains(&call.start));
        calls
            .filter_map(|(order, call)| Some(self.handled.get(order)? - call.start))
            .max()
            .unwrap_or_default()
    }
}
