//! Finds the cursors that have parked, failing or unread transactions, and notes for how long each has not
//! been catching up.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_cursors::failover::ParkedState;
use sorcha_peer_store::{CursorLag, Store};
use sorcha_problems::OwnerView;
use sorcha_proto::v1;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout};

use crate::problems::facts::{Backlog, CursorFacts, LARGE_BACKLOG, has_private_registers};
use crate::state::LocalApi;

/// Counting a backlog may read the index of all transactions. Above this product of cursors and transactions,
/// the backlogs are counted only once in `SAMPLE_INTERVAL`. Both are guesses.
const CHEAP_COUNT_MAX: u64 = 100_000;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// A later check takes the result of a slower count, so that the peer does not seem stuck. Guess.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// The backlogs at the last count. The store limits the number of cursors.
#[derive(Debug, Default)]
pub(super) struct CursorSampler {
    counted_at: Option<Instant>,
    /// `None` if the last count has failed.
    cursors: Option<u64>,
    backlogs: BTreeMap<String, Backlog>,
    /// A count whose result has not been taken yet.
    counting: Option<JoinHandle<Option<Vec<CursorLag>>>>,
}

impl CursorSampler {
    pub(super) async fn sample(
        &mut self,
        api: &LocalApi,
        status: &v1::Status,
    ) -> BTreeMap<String, CursorFacts> {
        let is_cheap = self.cursors.is_some_and(|cursors| cursors * status.transactions <= CHEAP_COUNT_MAX);
        if is_cheap || self.counted_at.is_none_or(|at| at.elapsed() >= SAMPLE_INTERVAL) {
            self.count_backlogs(api).await;
        }
        let store = api.node.store();
        let mut cursors: BTreeMap<String, CursorFacts> = BTreeMap::new();
        for (name, backlog) in &self.backlogs {
            cursors.entry(name.clone()).or_default().backlog = Some(*backlog);
        }
        for (name, replica) in store.replicas().iter().filter(|(_, replica)| !replica.identity.is_deleted()) {
            if let parked @ 1.. = replica.parked.present().count() as u64 {
                let cursor = cursors.entry(name.clone()).or_default();
                cursor.parked = parked;
                cursor.awaits_retry =
                    replica.parked.present().all(|(_, entry)| entry.state == ParkedState::Retrying);
            }
        }
        let consumed: Vec<String> =
            api.cursors.inspect(|service| service.consumed_cursors().map(str::to_owned).collect());
        for name in consumed {
            let consumers = api.cursors.status(&name).consumers;
            if let Some(cursor) = cursors.get_mut(&name) {
                cursor.oldest_lease =
                    consumers.leases.iter().map(|lease| lease.age).max().unwrap_or_default();
            }
            if consumers.stuck.is_some() {
                let cursor = cursors.entry(name).or_default();
                cursor.is_stuck = true;
                cursor.are_consumers_failing = consumers.are_consumers_failing;
            }
        }
        for (name, cursor) in &mut cursors {
            cursor.is_private = asks_for_private_register(store, name)
                || (has_private_registers(status) && !names_its_registers(store, name));
            cursor.owner_view = choose_owner_view(store, name);
        }
        cursors
    }

    async fn count_backlogs(&mut self, api: &LocalApi) {
        let store = api.node.store().clone();
        // A store that cannot be read is a problem of its own, which an error here must not hide.
        let counting =
            self.counting.get_or_insert_with(|| spawn_blocking(move || store.cursor_lags(None).ok()));
        let Ok(counted) = timeout(COUNT_TIMEOUT, counting).await else { return };
        self.counting = None;
        let lags = counted.ok().flatten();
        let elapsed_ms =
            self.counted_at.replace(Instant::now()).map_or(0, |at| at.elapsed().as_millis() as u64);
        self.cursors = lags.as_ref().map(|lags| lags.len() as u64);
        let Some(mut lags) = lags else { return };
        // Only the peer that serves a cursor is sure to know its filter and its progress.
        let own = api.node.identity().id;
        lags.retain(|lag| (lag.behind > 0 || lag.has_gap) && lag.server.is_none_or(|server| server == own));
        let earlier = std::mem::take(&mut self.backlogs);
        for lag in lags {
            let position = lag.state.position;
            let transactions = lag.behind;
            let stalled = earlier.get(&lag.name).filter(|before| !keeps_up(before, position, transactions));
            let stalled_ms = stalled.map_or(0, |before| before.stalled_ms + elapsed_ms);
            let unmoved = earlier.get(&lag.name).filter(|before| before.position == position);
            let unmoved_ms = unmoved.map_or(0, |before| before.unmoved_ms + elapsed_ms);
            let backlog = Backlog { position, transactions, has_gap: lag.has_gap, stalled_ms, unmoved_ms };
            self.backlogs.insert(lag.name, backlog);
        }
    }
}

/// A large backlog has to shrink. With a small one, it is enough that the cursor advances.
fn keeps_up(before: &Backlog, position: u64, transactions: u64) -> bool {
    transactions < before.transactions
        || (position != before.position && before.transactions <= LARGE_BACKLOG)
}

/// Any other cursor may also get transactions of private registers.
fn names_its_registers(store: &Store, cursor: &str) -> bool {
    store
        .cursor_filter(cursor)
        .is_some_and(|filter| !filter.registers.is_empty() && filter.patterns.is_empty())
}

fn asks_for_private_register(store: &Store, cursor: &str) -> bool {
    store.cursor_filter(cursor).is_some_and(|filter| {
        // The name of a private register has a slash after its trust domain.
        filter.patterns.iter().any(|pattern| pattern.contains('/'))
            || filter.registers.iter().any(|name| store.private_id(name).is_some())
    })
}

/// The name of a cursor with a pattern, or without a filter, may hint at any register that it reads.
fn choose_owner_view(store: &Store, cursor: &str) -> OwnerView {
    let filter = store.cursor_filter(cursor).unwrap_or_default();
    if !filter.patterns.is_empty() {
        OwnerView::Code([filter.registers, filter.patterns].concat())
    } else if filter.registers.is_empty() {
        OwnerView::code_for_any()
    } else {
        OwnerView::Whole(filter.registers.into_iter().filter(|name| name.contains('/')).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_backlog_may_grow_while_the_cursor_advances_and_a_large_one_must_shrink() {
        let backlog = |transactions| Backlog { position: 7, transactions, ..Backlog::default() };
        assert!(keeps_up(&backlog(10), 8, 20));
        assert!(!keeps_up(&backlog(10), 7, 10));
        assert!(keeps_up(&backlog(5_000), 8, 4_999));
        assert!(!keeps_up(&backlog(5_000), 8, 5_000));
    }
}
