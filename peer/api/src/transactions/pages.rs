//! Reads pages of transaction headers by position.
//!
//! The client keeps its position. A page reports missing positions as gaps. A position beyond the end of the
//! store gets an empty page with a warning: only the client can decide whether to read everything again.

use schemars::JsonSchema;
use serde::Serialize;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_store::{LogItem, Store, StoredTransaction};
use sorcha_proto::v1::{Gap, Transaction};

use crate::store_reads::position_before_time;
use crate::transactions::register_filter::RegisterFilter;
use crate::view;

/// A page of the transactions in the store.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Page {
    /// In arrival order.
    transactions: Vec<Transaction>,
    /// The value of `after` for the next page.
    next: u64,
    /// Highest position in the store, or `after` if that is higher; equal to `next` on the last page.
    head: u64,
    /// Missing positions between `after` and `next`. If `after` is beyond the end of the store: the positions from there up to `after`.
    gaps: Vec<Gap>,
    /// If `after` is beyond the end of the store: what that means, and what to do. Otherwise empty.
    warning: String,
}

/// Reads `limit` transactions after a position, and returns those that match the filter. Blocks the thread.
pub(crate) fn read_after(
    store: &Store,
    position: u64,
    limit: usize,
    registers: &RegisterFilter,
) -> Result<Page, StoreFault> {
    let head = *store.head().borrow();
    if position > head {
        let warning = format!(
            "position {position} is beyond the end of this store, {head}: if it is of another peer or an earlier store, start again with after=0"
        );
        let gaps = vec![Gap { from: head + 1, to: position, ..Gap::default() }];
        return Ok(Page { transactions: Vec::new(), next: position, head: position, gaps, warning });
    }
    // A client that starts at 0 has missed nothing before the earliest transaction.
    let position = if position == 0 { store.position_before_oldest()? } else { position };
    let mut page = Page { next: position, head, ..Page::default() };
    for item in store.log_after(position, limit)? {
        page.next = match item {
            LogItem::Transaction(stored) => {
                if registers.matches_stored(&stored) {
                    page.transactions.push(view::transaction(&stored));
                }
                stored.position
            }
            LogItem::Removed { from, to } => {
                if registers.matches_all() || store.may_have_removed(from, &registers.for_store())? {
                    page.gaps.push(Gap { from, to, ..Gap::default() });
                }
                to
            }
            // No transaction ever had these positions, so they are no gap.
            LogItem::Unassigned { to, .. } => to,
        };
    }
    // Transactions may have arrived since `head` was read.
    page.head = page.head.max(page.next);
    Ok(page)
}

/// The last transactions of these registers that arrived before `until_unix_ms`. Blocks the thread.
pub(crate) fn read_latest(
    store: &Store,
    count: usize,
    registers: &RegisterFilter,
    until_unix_ms: Option<u64>,
) -> Result<Page, StoreFault> {
    let head = *store.head().borrow();
    let end = until_unix_ms.map_or(Ok(head), |until| position_before_time(store, until, head))?;
    let held = if registers.matches_all() {
        store.transactions_around(end, count, 0)?
    } else {
        read_last_matching(store, end, count, registers)?
    };
    Ok(Page {
        transactions: held.iter().map(view::transaction).collect(),
        next: head,
        head,
        ..Page::default()
    })
}

/// The last `count` transactions of these registers up to `end`, by position.
fn read_last_matching(
    store: &Store,
    mut end: u64,
    count: usize,
    registers: &RegisterFilter,
) -> Result<Vec<StoredTransaction>, StoreFault> {
    let filter = registers.for_store();
    let mut found = Vec::new();
    // For the store an empty filter matches everything.
    while found.len() < count && !filter.matches_all() {
        let candidates = store.last_matching(end, count, &filter)?;
        let Some(first) = candidates.first() else { break };
        end = first.position - 1;
        let matching = candidates.into_iter().rev().filter(|stored| registers.matches_stored(stored));
        found.extend(matching.take(count - found.len()));
    }
    found.reverse();
    Ok(found)
}
